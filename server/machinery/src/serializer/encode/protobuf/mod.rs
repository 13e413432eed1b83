//! Encodes JSON objects as protobuf, byte for byte like Kubernetes' encoder.
//!
//! `plan` describes the layout of each message, and `fields` transcodes it. This module adds the framing: the envelope
//! with the kind, and watch event frames.
//!
//! The input must be JSON as the server stores or sends it: compact, with canonical quantities. Map entries keep their
//! order, which is sorted in that JSON as in upstream's encoding.

mod fields;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;

pub(crate) use fields::bytes;
use fields::{Buffers, PendingMessage, bytes_length};
pub(crate) use plan::varint;
use plan::{Plan, varint_length};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};

use crate::budget::Lazy;
use crate::scheme::schema::Models;
use crate::serializer::decode::protobuf::MAGIC;
use crate::serializer::decode::protobuf::table::Table;

/// The end of an envelope: empty `contentEncoding` and `contentType` fields.
pub const ENVELOPE_SUFFIX: [u8; 4] = [0x1a, 0, 0x22, 0];

/// The protobuf message type of a kind.
#[derive(Debug)]
pub struct MessageType {
    /// The envelope prefix: the magic number and the type metadata.
    head: Box<[u8]>,
    plan: &'static Plan,
}

impl MessageType {
    /// Looks up a kind. Returns `None` if it has no message type: custom resources and tables are only served as JSON.
    #[must_use]
    pub fn for_kind(api_version: &str, kind: &str) -> Option<&'static Self> {
        static KNOWN: Lazy<HashMap<String, MessageType>> = Lazy::new(|| {
            let listed = Models::builtin().kinds();
            let known = listed.map(|[group, version, kind, name]| match group {
                "" => (version.to_owned(), kind, name.to_owned()),
                _ => (format!("{group}/{version}"), kind, name.to_owned()),
            });
            // Upstream publishes no schemas for these.
            let metadata = ["PartialObjectMetadata", "PartialObjectMetadataList"].map(|kind| {
                let name = format!("io.k8s.apimachinery.pkg.apis.meta.v1.{kind}");
                ("meta.k8s.io/v1".to_owned(), kind, name)
            });
            let typed = |(version, kind, name): (String, &str, String)| {
                let index = Table::builtin().named(&name)?;
                Some((
                    format!("{version} {kind}"),
                    MessageType::new(&version, kind, index),
                ))
            };
            known.chain(metadata).filter_map(typed).collect()
        });
        KNOWN.get(&[api_version, " ", kind].concat())
    }

    fn new(api_version: &str, kind: &str, index: usize) -> Self {
        let mut type_meta = Vec::new();
        bytes(0x0a, api_version.as_bytes(), &mut type_meta);
        bytes(0x12, kind.as_bytes(), &mut type_meta);
        let mut head = MAGIC.to_vec();
        bytes(0x0a, &type_meta, &mut head);
        Self {
            head: head.into(),
            plan: Plan::get(index),
        }
    }

    /// Looks up the kind that an object declares.
    #[must_use]
    pub fn for_object(json: &[u8]) -> Option<&'static Self> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct TypeMeta {
            api_version: String,
            kind: String,
        }
        if let Some((version, kind)) = leading_type_meta(json) {
            return Self::for_kind(version, kind);
        }
        let type_meta: TypeMeta = serde_json::from_slice(json).ok()?;
        Self::for_kind(&type_meta.api_version, &type_meta.kind)
    }

    /// Returns the length of the envelope for a message of this length.
    fn envelope_length(&self, length: usize) -> usize {
        self.head.len() + 1 + varint_length(length as u64) + length + ENVELOPE_SUFFIX.len()
    }

    /// Appends the part of the envelope that precedes the message.
    fn begin(&self, length: usize, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.head);
        out.push(0x12);
        varint(length as u64, out);
    }
}

/// Returns `apiVersion` and `kind` if the object starts with them, as stored objects do. This avoids parsing the rest.
fn leading_type_meta(json: &[u8]) -> Option<(&str, &str)> {
    fn name(text: &[u8]) -> Option<(&str, &[u8])> {
        let end = text.iter().position(|byte| b"\"\\".contains(byte))?;
        let (name, rest) = text.split_at(end);
        Some((std::str::from_utf8(name).ok()?, rest))
    }
    let (kind, rest) = name(json.strip_prefix(b"{\"kind\":\"")?)?;
    let (version, rest) = name(rest.strip_prefix(b"\",\"apiVersion\":\"")?)?;
    rest.starts_with(b"\"").then_some((version, kind))
}

/// The input is malformed JSON or not an object.
#[derive(Debug)]
pub struct EncodeError(serde_json::Error);

impl fmt::Display for EncodeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl std::error::Error for EncodeError {}

/// A protobuf encoder. Reuse it to avoid reallocating its buffers.
#[derive(Debug, Default)]
pub struct Encoder {
    buffers: Buffers,
}

impl Encoder {
    /// Appends an object in its envelope, as a complete response body.
    ///
    /// # Errors
    ///
    /// Fails if the JSON is malformed or not an object.
    pub fn encode(
        &mut self,
        message_type: &MessageType,
        json: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        let open = self.read(message_type, json)?;
        let length = self.buffers.length(open);
        out.reserve(message_type.envelope_length(length));
        message_type.begin(length, out);
        self.buffers.write(open, out);
        out.extend_from_slice(&ENVELOPE_SUFFIX);
        Ok(())
    }

    /// Appends an object as an item of a list.
    ///
    /// # Errors
    ///
    /// Fails if the JSON is malformed or not an object.
    pub fn encode_list_item(
        &mut self,
        message_type: &MessageType,
        json: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        let open = self.read(message_type, json)?;
        out.push(0x12);
        varint(self.buffers.length(open) as u64, out);
        self.buffers.write(open, out);
        Ok(())
    }

    /// Appends everything that precedes the items of a list. `json` is the list without its items, and `items` their
    /// encoded length. The caller appends the items and then [`ENVELOPE_SUFFIX`].
    ///
    /// # Errors
    ///
    /// Fails if the JSON is malformed or not an object.
    pub fn begin_list(
        &mut self,
        message_type: &MessageType,
        json: &[u8],
        items: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        let open = self.read(message_type, json)?;
        message_type.begin(self.buffers.length(open) + items, out);
        self.buffers.write(open, out);
        Ok(())
    }

    fn read(
        &mut self,
        message_type: &MessageType,
        json: &[u8],
    ) -> Result<PendingMessage, EncodeError> {
        self.buffers.clear();
        // Validating UTF-8 once is faster than validating each string.
        let json = std::str::from_utf8(json)
            .map_err(|error| EncodeError(serde_json::Error::custom(error)))?;
        let mut source = serde_json::Deserializer::from_str(json);
        let root = Root(&mut self.buffers, message_type.plan);
        root.deserialize(&mut source).map_err(EncodeError)
    }
}

/// Appends a length-prefixed watch event. `object` is the output of [`Encoder::encode`].
pub fn encode_watch_event(event_type: &str, object: &[u8], out: &mut Vec<u8>) {
    let raw = bytes_length(object);
    let event = bytes_length(event_type.as_bytes()) + 1 + varint_length(raw as u64) + raw;
    out.reserve(4 + event);
    // No object is longer than a few megabytes.
    out.extend(u32::try_from(event).unwrap_or(u32::MAX).to_be_bytes());
    bytes(0x0a, event_type.as_bytes(), out);
    out.push(0x12);
    varint(raw as u64, out);
    bytes(0x0a, object, out);
}

/// Deserializes the top-level object.
struct Root<'b>(&'b mut Buffers, &'static Plan);

impl<'de> DeserializeSeed<'de> for Root<'_> {
    type Value = PendingMessage;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<PendingMessage, D::Error> {
        source.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Root<'_> {
    type Value = PendingMessage;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<PendingMessage, A::Error> {
        self.0.read(self.1, 0, map)
    }
}
