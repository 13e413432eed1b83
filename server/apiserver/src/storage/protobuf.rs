//! Transcodes objects from JSON to protobuf, which Kubernetes' own clients prefer. Objects are stored as JSON, and no
//! tree is built in between.

use std::sync::Arc;

use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::serializer::encode::protobuf;
use holdfast_machinery::serializer::encode::protobuf::{EncodeError, Encoder, MessageType};
use parking_lot::Mutex;

use super::codec::Encoded;
use super::{KeyValue, codec};

/// Encodes one object. Returns `None` if its kind has no protobuf form, in which case clients get JSON.
pub(crate) fn encode_object(json: &[u8]) -> Option<Vec<u8>> {
    let encoded = encode(
        &mut Encoder::default(),
        MessageType::for_object(json)?,
        json,
    )
    .ok()?;
    Some(Arc::try_unwrap(encoded).map_or_else(|shared| shared.protobuf.clone(), |own| own.protobuf))
}

struct CachedObject {
    message_type: &'static MessageType,
    /// Empty if the object is too large to be cached.
    json: Vec<u8>,
    protobuf: Vec<u8>,
}

/// Encodes an object. A change is sent to its writer and to several watchers at about the same time, so recent results
/// are cached.
fn encode(
    encoder: &mut Encoder,
    message_type: &'static MessageType,
    json: &[u8],
) -> Result<Arc<CachedObject>, EncodeError> {
    const MAX_CACHED_BYTES: usize = 16 * 1024;
    static RECENT: [Mutex<Option<Arc<CachedObject>>>; 64] = [const { Mutex::new(None) }; 64];
    // The resourceVersion is near the start.
    let slot = (json.len() <= MAX_CACHED_BYTES)
        .then(|| &RECENT[crc32c::crc32c(&json[..json.len().min(128)]) as usize % RECENT.len()]);
    let cached = slot.and_then(|slot| slot.lock().clone());
    if let Some(cached) = cached
        .filter(|cached| std::ptr::eq(cached.message_type, message_type) && cached.json == json)
    {
        return Ok(cached);
    }
    let mut protobuf = Vec::new();
    encoder.encode(message_type, json, &mut protobuf)?;
    let json = slot.map(|_| json.to_vec()).unwrap_or_default();
    let encoded = Arc::new(CachedObject {
        message_type,
        json,
        protobuf,
    });
    if let Some(slot) = slot {
        *slot.lock() = Some(encoded.clone());
    }
    Ok(encoded)
}

/// Encodes many objects of one kind.
pub(crate) struct ObjectEncoder {
    message_type: &'static MessageType,
    pub(crate) encoder: Encoder,
    json: Vec<u8>,
}

impl ObjectEncoder {
    /// Creates an encoder for the objects of a resource, or for their `PartialObjectMetadata`.
    pub(crate) fn new(resource: &ApiResource, is_metadata_only: bool) -> Result<Self, Status> {
        let message_type = match is_metadata_only {
            true => MessageType::for_kind("meta.k8s.io/v1", "PartialObjectMetadata"),
            false => MessageType::for_kind(&resource.api_version(), &resource.kind),
        };
        message_type
            .map(Self::from_type)
            .ok_or_else(|| no_protobuf_form(&resource.kind))
    }

    /// Creates an encoder for the kind that a JSON object names.
    pub(crate) fn for_json(json: &[u8]) -> Result<Self, Status> {
        let message_type = MessageType::for_object(json);
        message_type
            .map(Self::from_type)
            .ok_or_else(|| no_protobuf_form("an unknown kind"))
    }

    fn from_type(message_type: &'static MessageType) -> Self {
        Self {
            message_type,
            encoder: Encoder::default(),
            json: Vec::new(),
        }
    }

    /// Appends a watch event for a JSON object.
    pub(crate) fn event(
        &mut self,
        event_type: &str,
        json: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Status> {
        let encoded = encode(&mut self.encoder, self.message_type, json)
            .map_err(|error| encode_error(&error))?;
        protobuf::encode_watch_event(event_type, &encoded.protobuf, out);
        Ok(())
    }

    /// Appends a watch event for a stored object.
    pub(crate) fn stored_event(
        &mut self,
        event_type: &str,
        (value, revision): (&Encoded, i64),
        resource: &ApiResource,
        out: &mut Vec<u8>,
    ) -> Result<(), Status> {
        let mut json = Vec::new();
        codec::write_json(value, revision, resource, &mut json)?;
        self.event(event_type, &json, out)
    }

    pub(crate) fn item(
        &mut self,
        record: &KeyValue,
        resource: &ApiResource,
        out: &mut Vec<u8>,
    ) -> Result<(), Status> {
        self.json.clear();
        codec::write_list_item(&record.value, record.mod_revision, resource, &mut self.json)?;
        let written = self
            .encoder
            .encode_list_item(self.message_type, &self.json, out);
        written.map_err(|error| encode_error(&error))
    }
}

pub(crate) fn no_protobuf_form(kind: &str) -> Status {
    let message = format!("{kind} cannot be encoded as protobuf");
    Status::new(Reason::NotAcceptable, message)
}

pub(crate) fn encode_error(error: &EncodeError) -> Status {
    let message = format!("a stored object cannot be sent as protobuf: {error}");
    Status::new(Reason::InternalError, message)
}
