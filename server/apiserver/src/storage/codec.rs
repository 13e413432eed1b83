//! The storage codec: the only module that reads or writes stored bytes. Everywhere else they are an opaque
//! [`Encoded`].
//!
//! Objects are stored as JSON. The resourceVersion is not stored, because it is the mod revision of the key. It is
//! spliced into the bytes when an object is sent, without decoding the object.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use bytestring::ByteString;
use holdfast_machinery::apiextensions::{Conversion, CrdInfo};
use holdfast_machinery::json::{Map, Text, Value};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MAX_DEPTH, MediaType, is_within};
use holdfast_machinery::{apiextensions, conversion, serializer};
use parking_lot::Mutex;
use serde::de::{DeserializeOwned, DeserializeSeed, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::KeyValue;
use crate::meta;

/// The prefix of a value that kube-apiserver stored as protobuf.
const PROTOBUF_MAGIC: &[u8] = b"k8s\0";

/// The prefix of an encrypted value. The provider, a version and the name of the key follow, each with a colon.
pub(super) const ENCRYPTED_PREFIX: &str = "k8s:enc:";

/// The first field of the stored metadata, if the object has it.
const MANAGED_FIELDS_KEY: &[u8] = b"\"managedFields\":";

const UNSTORED_METADATA: [&str; 2] = ["resourceVersion", "selfLink"];

/// A value in its stored form. Only this module interprets the bytes.
#[derive(Clone, Debug, Default)]
pub struct Encoded(Bytes);

impl Encoded {
    /// Wraps bytes that were read from the store. For implementations of [`Storage`](super::Storage).
    pub fn from_storage(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// Returns the bytes to write to the store. For implementations of [`Storage`](super::Storage).
    pub fn into_storage(self) -> Bytes {
        self.0
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> usize {
        self.0.len()
    }
}

/// An object at a revision.
#[derive(Clone, Debug)]
pub(crate) struct StoredObject {
    pub(crate) encoded: Encoded,
    pub(crate) revision: i64,
    pub(crate) lease: i64,
}

impl From<KeyValue> for StoredObject {
    fn from(record: KeyValue) -> Self {
        Self {
            encoded: record.value,
            revision: record.mod_revision,
            lease: record.lease,
        }
    }
}

impl StoredObject {
    /// Decodes the object, and sets its resourceVersion.
    pub(crate) fn value(&self, resource: &ApiResource) -> Result<Value, Status> {
        decode(&self.encoded, self.revision, resource)
    }

    /// Decodes the object, but keeps `managedFields` as unparsed JSON.
    pub(crate) fn decode_object(&self, resource: &ApiResource) -> Result<Object, Status> {
        let mut managed_fields = None;
        if let Ok(json) = str::from_utf8(&self.encoded.0)
            && let Ok(value) = (SplitManagedFields {
                is_metadata: false,
                managed_fields: &mut managed_fields,
            })
            .deserialize(&mut serde_json::Deserializer::from_str(json))
        {
            check_converted(resource, &value)?;
            let as_stored = || {
                decode_stored(&self.encoded, resource).map(|value| Object::from_value(value).value)
            };
            let value = to_served_version(value, self.revision, resource, as_stored)?;
            let raw = managed_fields.map_or_else(Bytes::new, |raw| {
                self.encoded.0.slice_ref(raw.get().as_bytes())
            });
            return Ok(Object {
                value,
                managed_fields: raw.try_into().unwrap_or_default(),
            });
        }
        // The object is stored as protobuf, or is corrupt.
        self.value(resource).map(Object::from_value)
    }

    /// Appends the object as JSON, with its resourceVersion.
    pub(crate) fn write_json(
        &self,
        resource: &ApiResource,
        out: &mut Vec<u8>,
    ) -> Result<(), Status> {
        write_json(&self.encoded, self.revision, resource, out)
    }
}

/// A decoded object during a write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object {
    /// The object without `managedFields`.
    pub(crate) value: Value,
    /// `managedFields` as unparsed JSON, or empty.
    pub(crate) managed_fields: ByteString,
}

impl Object {
    /// Wraps a value that has no `managedFields`.
    pub(crate) fn unmanaged(value: Value) -> Self {
        Self {
            value,
            managed_fields: ByteString::new(),
        }
    }

    fn from_value(mut value: Value) -> Self {
        let managed_fields =
            meta::take_managed_fields(&mut value).map(|managed_fields| managed_fields.to_string());
        Self {
            value,
            managed_fields: managed_fields.unwrap_or_default().into(),
        }
    }

    /// Returns the object including `managedFields`.
    pub(crate) fn into_value(mut self) -> Value {
        if let Ok(managed_fields) = serde_json::from_str(&self.managed_fields) {
            meta::metadata_mut(&mut self.value).insert("managedFields", managed_fields);
        }
        self.value
    }

    /// Fails if the object, as it would be stored, is nested more deeply than a request may be. That leaves room for the
    /// lists, tables and reviews that will contain it.
    pub(crate) fn check_depth(&self) -> Result<(), Status> {
        if is_within(&self.value, MAX_DEPTH) && is_json_within(&self.managed_fields, MAX_DEPTH - 2)
        {
            return Ok(());
        }
        Err(Status::bad_request(format!(
            "exceeded max depth: with its defaults and managedFields, the object has more than {MAX_DEPTH} levels"
        )))
    }

    /// Encodes the object for storage. If it may need a conversion webhook, use `StorageClient::encode`.
    pub(crate) fn encode(&self, resource: &ApiResource) -> Encoded {
        encode_with_managed_fields(resource, &self.value, &self.managed_fields)
    }
}

/// Like [`is_within`], for unparsed JSON.
fn is_json_within(json: &str, max_depth: usize) -> bool {
    let (mut bytes, mut depth, mut is_in_string) = (json.bytes(), 0_usize, false);
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => drop(bytes.next()),
            _ if is_in_string => {}
            b'{' | b'[' if depth == max_depth => return false,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    true
}

/// Adds the key to an error about one item of a list, so that an administrator can find the object.
pub(crate) fn with_key(record: &KeyValue) -> impl FnOnce(Status) -> Status {
    |mut error| {
        error.message += &format!(" (key {})", record.key.escape_ascii());
        error
    }
}

/// Returns whether the stored bytes can be served as they are, apart from the resourceVersion. A custom resource that
/// is older than its CRD may need defaulting and pruning, and so may the result of a conversion webhook.
fn is_servable_as_stored(resource: &ApiResource, revision: i64) -> bool {
    let is_current = |crd_info: &Arc<CrdInfo>| match crd_info.conversion {
        Conversion::None => revision > crd_info.revision,
        Conversion::Webhook(_) => false,
        Conversion::Skip => true,
    };
    resource.stored_as.is_none() && resource.custom.as_ref().is_none_or(is_current)
}

/// Appends a stored value as JSON, with its resourceVersion.
pub(crate) fn write_json(
    encoded: &Encoded,
    revision: i64,
    resource: &ApiResource,
    out: &mut Vec<u8>,
) -> Result<(), Status> {
    let bytes = &*encoded.0;
    let offset = metadata_offset(bytes).filter(|_| is_servable_as_stored(resource, revision));
    let Some(offset) = offset else {
        let value = decode(encoded, revision, resource)?;
        out.extend_from_slice(&to_json(&value));
        return Ok(());
    };
    out.reserve(bytes.len() + 48);
    out.extend_from_slice(&bytes[..offset]);
    splice_resource_version(&bytes[offset..], revision, out);
    Ok(())
}

/// Appends a stored value as a list item, with its resourceVersion. As in kube-apiserver, only the items of custom
/// resources have `kind` and `apiVersion`.
pub(crate) fn write_list_item(
    encoded: &Encoded,
    revision: i64,
    resource: &ApiResource,
    out: &mut Vec<u8>,
) -> Result<(), Status> {
    const METADATA: &[u8] = b"{\"metadata\":{";
    if resource.custom.is_some() {
        return write_json(encoded, revision, resource, out);
    }
    let bytes = &*encoded.0;
    match metadata_offset(bytes).filter(|_| is_servable_as_stored(resource, revision)) {
        Some(offset) => {
            out.extend_from_slice(METADATA);
            splice_resource_version(&bytes[offset..], revision, out);
        }
        None => out.extend_from_slice(&to_list_item(
            resource,
            &decode(encoded, revision, resource)?,
        )),
    }
    Ok(())
}

/// Serializes an object as a list item.
pub(crate) fn to_list_item(resource: &ApiResource, value: &Value) -> Vec<u8> {
    if resource.custom.is_some() {
        return to_json(value);
    }
    let mut value = value.clone();
    if let Some(fields) = value.as_object_mut() {
        fields.remove("kind");
        fields.remove("apiVersion");
    }
    to_json(&value)
}

/// Appends the resourceVersion, and then `rest`: the JSON that begins with the first field of the metadata.
fn splice_resource_version(rest: &[u8], revision: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(b"\"resourceVersion\":\"");
    out.extend_from_slice(itoa::Buffer::new().format(revision).as_bytes());
    out.push(b'"');
    if rest.first() != Some(&b'}') {
        out.push(b',');
    }
    out.extend_from_slice(rest);
}

/// Decodes a stored value into the served version of `resource`, and sets its resourceVersion.
pub fn decode(encoded: &Encoded, revision: i64, resource: &ApiResource) -> Result<Value, Status> {
    to_served_version(
        decode_stored(encoded, resource)?,
        revision,
        resource,
        || decode_stored(encoded, resource),
    )
}

/// Prunes, defaults and converts a decoded object. `as_stored` decodes it again if pruning or defaulting fails.
fn to_served_version(
    mut value: Value,
    revision: i64,
    resource: &ApiResource,
    as_stored: impl FnOnce() -> Result<Value, Status>,
) -> Result<Value, Status> {
    if let Some(crd_info) = resource
        .custom
        .as_ref()
        .filter(|_| !is_servable_as_stored(resource, revision))
        && let Err(message) = apiextensions::prune_and_default(crd_info, &mut value)
    {
        // An error would fail every list of the resource, for all users.
        value = as_stored()?;
        warn_once_a_minute(resource, &value, &message);
    }
    conversion::to_served_version(resource, &mut value);
    set_resource_version(&mut value, revision);
    Ok(value)
}

fn warn_once_a_minute(resource: &ApiResource, object: &Value, message: &str) {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.lock();
    if last.is_none_or(|last| last.elapsed() >= Duration::from_secs(60)) {
        *last = Some(Instant::now());
        tracing::warn!(
            resource = resource.plural,
            namespace = meta::field(object, "namespace"),
            name = meta::field(object, "name"),
            error = message,
            "a custom resource does not fit its CRD, and is served as stored, without pruning and defaults; update or delete it"
        );
    }
}

/// Returns false for a value whose encryption key is missing.
pub(crate) fn is_decrypted(encoded: &Encoded) -> bool {
    !encoded.0.starts_with(ENCRYPTED_PREFIX.as_bytes())
}

/// Explains why a value is still encrypted, if it is.
pub(super) fn decryption_error(encoded: &Encoded) -> Option<String> {
    let rest = encoded.0.strip_prefix(ENCRYPTED_PREFIX.as_bytes())?;
    let mut parts = rest
        .split(|byte| *byte == b':')
        .map(String::from_utf8_lossy);
    Some(match (parts.next()?, parts.nth(1).unwrap_or_default()) {
        (provider, _) if provider == "identity" => {
            "it is not encrypted; add the provider `identity: {}` to --encryption-provider-config"
                .to_owned()
        }
        (provider, name) => format!(
            "it needs the {provider} key {name:?}, which is missing or wrong in --encryption-provider-config; restore \
             that file from another member or from a backup"
        ),
    })
}

/// Decodes a stored value without converting it.
fn decode_stored(encoded: &Encoded, resource: &ApiResource) -> Result<Value, Status> {
    let bytes = &*encoded.0;
    let value = if let Some(error) = decryption_error(encoded) {
        Err(Status::bad_request(error))
    } else if bytes.starts_with(PROTOBUF_MAGIC) {
        let decoded = serializer::decode::decode(
            MediaType::Protobuf,
            bytes,
            Models::builtin(),
            resource.schema,
        );
        decoded.map(|decoded| decoded.value)
    } else {
        // Validating UTF-8 once is faster than validating each string.
        let text = str::from_utf8(bytes).map_err(|error| error.to_string());
        text.and_then(|text| serde_json::from_str(text).map_err(|error| error.to_string()))
            .map_err(Status::bad_request)
    };
    let value: Value = value.map_err(|error| {
        let message = format!(
            "a stored object of kind {} cannot be read: {}",
            resource.kind, error.message
        );
        Status::new(Reason::InternalError, message)
    })?;
    check_converted(resource, &value)?;
    Ok(value)
}

/// Fails if an object still needs its conversion webhook.
fn check_converted(resource: &ApiResource, value: &Value) -> Result<(), Status> {
    if resource.webhook().is_some() && value["apiVersion"] != resource.api_version() {
        let message = format!(
            "a stored object of kind {} is in another version, and was not converted",
            resource.kind
        );
        return Err(Status::new(Reason::InternalError, message));
    }
    Ok(())
}

/// Sets the resourceVersion of an object.
pub(crate) fn set_resource_version(value: &mut Value, revision: i64) {
    if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.insert(
            "resourceVersion",
            itoa::Buffer::new().format(revision).into(),
        );
    }
}

/// Encodes an object for storage. If it may need a conversion webhook, use `StorageClient::encode`.
pub(crate) fn encode(resource: &ApiResource, value: &Value) -> Encoded {
    encode_with_managed_fields(resource, value, "")
}

fn encode_with_managed_fields(
    resource: &ApiResource,
    value: &Value,
    managed_fields: &str,
) -> Encoded {
    let mut value = Cow::Borrowed(value);
    if let Some(stored_as) = &resource.stored_as {
        conversion::to_storage_version(resource, value.to_mut());
        // The fields that `autoscaling/v1` keeps in annotations have no defaults yet, and controllers rely on them.
        if stored_as.group == "autoscaling" {
            let stored = meta::builtin(&stored_as.group, &stored_as.version, &resource.plural);
            defaulting::set_defaults(stored, value.to_mut());
        }
    }
    Encoded(serialize(&value, managed_fields, &UNSTORED_METADATA).into())
}

/// Encodes an object that is already in its storage version.
pub(crate) fn encode_unconverted(value: &Value) -> Encoded {
    Encoded(serialize(value, "", &UNSTORED_METADATA).into())
}

/// Serializes a value for a response, with `kind`, `apiVersion` and `metadata` first.
pub(crate) fn to_json(value: &Value) -> Vec<u8> {
    serialize(value, "", &[])
}

/// Serializes an object without the `omitted` metadata fields.
fn serialize(value: &Value, managed_fields: &str, omitted: &[&str]) -> Vec<u8> {
    const LEADING_FIELDS: [&str; 3] = ["kind", "apiVersion", "metadata"];
    let empty = Map::new();
    let fields = value.as_object().unwrap_or(&empty);
    let mut out = Vec::with_capacity(2048 + 2 * managed_fields.len());
    let first = LEADING_FIELDS
        .iter()
        .filter_map(|name| fields.get_key_value(name));
    let others = fields
        .iter()
        .filter(|(name, _)| !LEADING_FIELDS.contains(&name.as_str()));
    out.push(b'{');
    for (position, (name, field)) in first.chain(others).enumerate() {
        if position > 0 {
            out.push(b',');
        }
        write_value(name, &mut out);
        out.push(b':');
        match field {
            Value::Object(metadata) if name == "metadata" => {
                out.push(b'{');
                if !managed_fields.is_empty() {
                    out.extend_from_slice(MANAGED_FIELDS_KEY);
                    out.extend_from_slice(managed_fields.as_bytes());
                    out.push(b',');
                }
                for (name, field) in metadata
                    .iter()
                    .filter(|(name, _)| !omitted.contains(&name.as_str()))
                {
                    write_value(name, &mut out);
                    out.push(b':');
                    write_value(field, &mut out);
                    out.push(b',');
                }
                out.pop_if(|last| *last == b',');
                out.push(b'}');
            }
            _ => write_value(field, &mut out),
        }
    }
    out.push(b'}');
    out
}

fn write_value(value: &(impl Serialize + ?Sized), out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("serializing JSON to a Vec cannot fail");
}

/// Returns the offset of the first metadata field, or `None` if `kind`, `apiVersion` and `metadata` do not come first.
fn metadata_offset(bytes: &[u8]) -> Option<usize> {
    let version = api_version_range(bytes)?;
    skip_literal(bytes, version.end, b"\",\"metadata\":{")
}

/// Returns whether an object is stored in a version. Returns false if its fields are not in the order that this server
/// writes.
pub(crate) fn is_in_version(encoded: &Encoded, api_version: &str) -> bool {
    let bytes = &*encoded.0;
    api_version_range(bytes).is_some_and(|range| bytes[range] == *api_version.as_bytes())
}

/// Returns the position of the `apiVersion` value, or `None` if `kind` and `apiVersion` do not come first.
fn api_version_range(bytes: &[u8]) -> Option<Range<usize>> {
    let offset = skip_literal(bytes, 0, b"{\"kind\":\"")?;
    let offset = skip_literal(bytes, end_of_name(bytes, offset)?, b"\",\"apiVersion\":\"")?;
    Some(offset..end_of_name(bytes, offset)?)
}

/// Returns the offset after `literal`, if it occurs at `offset`.
fn skip_literal(bytes: &[u8], offset: usize, literal: &[u8]) -> Option<usize> {
    bytes[offset..]
        .starts_with(literal)
        .then_some(offset + literal.len())
}

/// Returns the end of a string that contains only name characters, and therefore no escapes.
fn end_of_name(bytes: &[u8], from: usize) -> Option<usize> {
    let rest = &bytes[from..];
    let end = rest
        .iter()
        .position(|byte| !(byte.is_ascii_alphanumeric() || b"./-".contains(byte)))?;
    (rest[end] == b'"').then_some(from + end)
}

/// Decodes the `kind`, `apiVersion` and `metadata` of an object that is stored as JSON.
pub fn decode_metadata<T: DeserializeOwned>(encoded: &Encoded) -> Option<(String, String, T)> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Partial<T> {
        #[serde(default)]
        kind: String,
        #[serde(default)]
        api_version: String,
        metadata: T,
    }
    let bytes = &*encoded.0;
    // If these three fields come first, the rest of the object need not be read.
    let from_prefix = || {
        let kind = skip_literal(bytes, 0, b"{\"kind\":\"")?;
        let string = |range| Some(str::from_utf8(bytes.get(range)?).ok()?.to_owned());
        let mut deserializer =
            serde_json::Deserializer::from_slice(&bytes[metadata_offset(bytes)? - 1..]);
        Some((
            string(kind..end_of_name(bytes, kind)?)?,
            string(api_version_range(bytes)?)?,
            T::deserialize(&mut deserializer).ok()?,
        ))
    };
    from_prefix().or_else(|| {
        let partial: Partial<T> = serde_json::from_slice(bytes).ok()?;
        Some((partial.kind, partial.api_version, partial.metadata))
    })
}

/// Decodes a JSON value exactly as it is stored, without conversion or a resourceVersion.
pub fn decode_json(encoded: &Encoded) -> serde_json::Result<Value> {
    serde_json::from_slice(&encoded.0)
}

/// Decodes the parts of a JSON value that a seed selects.
pub(crate) fn decode_with<'de, S: DeserializeSeed<'de>>(
    encoded: &'de Encoded,
    seed: S,
) -> Option<S::Value> {
    seed.deserialize(&mut serde_json::Deserializer::from_slice(&encoded.0))
        .ok()
}

/// Decodes a CRD without its schemas, which are most of it, and builds the resources that it serves. If there are
/// none, it builds the storage version instead.
pub(crate) fn decode_crd(
    encoded: &Encoded,
    revision: i64,
) -> Result<(Value, Vec<ApiResource>, Option<ApiResource>), Status> {
    let (rest, schemas) = apiextensions::extract_schemas(&encoded.0);
    let crd = decode(
        &Encoded(Bytes::copy_from_slice(&rest)),
        revision,
        meta::crds(),
    )?;
    let resources = apiextensions::served_resources(&crd, &schemas, revision);
    let unserved = resources
        .is_empty()
        .then(|| apiextensions::storage_resource(&crd, &schemas, revision));
    Ok((crd, resources, unserved.flatten()))
}

/// Encodes a value that is not an object, such as the service account signing key.
pub(crate) fn encode_opaque(bytes: impl Into<Bytes>) -> Encoded {
    Encoded(bytes.into())
}

/// Decodes a value that is not an object.
pub fn decode_opaque(encoded: &Encoded) -> Bytes {
    encoded.0.clone()
}

/// Returns whether a string occurs anywhere in a stored object. Use it to skip objects without decoding them.
pub(crate) fn contains(encoded: &Encoded, needle: &str) -> bool {
    String::from_utf8_lossy(&encoded.0).contains(needle)
}

/// Deserializes an object, but sets `metadata.managedFields` aside unparsed.
struct SplitManagedFields<'a, 'de> {
    is_metadata: bool,
    managed_fields: &'a mut Option<&'de RawValue>,
}

impl<'de> DeserializeSeed<'de> for SplitManagedFields<'_, 'de> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for SplitManagedFields<'_, 'de> {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<Text>()? {
            let value = match (self.is_metadata, name.as_str()) {
                (true, "managedFields") => {
                    *self.managed_fields = Some(map.next_value()?);
                    continue;
                }
                (false, "metadata") => map.next_value_seed(SplitManagedFields {
                    is_metadata: true,
                    managed_fields: self.managed_fields,
                })?,
                _ => map.next_value()?,
            };
            fields.insert(name, value);
        }
        Ok(Value::Object(fields))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::json::json;
    use holdfast_machinery::scheme::api_resource::{GroupVersion, Scheme};

    use super::*;

    #[test]
    fn object_that_needs_a_conversion_webhook_is_not_converted_locally() {
        let mut resource = ApiResource::clone(
            Scheme::builtin()
                .find_resource("", "v1", "configmaps")
                .unwrap(),
        );
        resource.group = "example.com".to_owned();
        resource.stored_as = Some(GroupVersion {
            group: "example.com".to_owned(),
            version: "v2".to_owned(),
        });
        resource.custom = Some(Arc::new(CrdInfo {
            conversion: Conversion::Webhook(Value::Null),
            ..CrdInfo::default()
        }));
        let object =
            |version: &str| json!({ "kind": "Widget", "apiVersion": version, "metadata": {} });
        let stored = encode_unconverted(&object("example.com/v2"));
        assert!(decode(&stored, 3, &resource).is_err());
        assert!(is_in_version(
            &encode(&resource, &object("example.com/v1")),
            "example.com/v1"
        ));
        let in_place = decode(
            &stored,
            3,
            &apiextensions::without_conversion(&Arc::new(resource)),
        )
        .unwrap();
        assert_eq!(in_place["apiVersion"], "example.com/v2");
    }

    #[test]
    fn the_revision_is_inserted_without_decoding_the_object() {
        let resource = Scheme::builtin()
            .find_resource("", "v1", "configmaps")
            .unwrap();
        let round_trip = |value: &Value| {
            let encoded = encode(resource, value);
            assert!(
                metadata_offset(&encoded.0).is_some()
                    && is_in_version(&encoded, "v1")
                    && !is_in_version(&encoded, "v")
            );
            let mut out = Vec::new();
            write_json(&encoded, 7, resource, &mut out).unwrap();
            let spliced: Value = serde_json::from_slice(&out).unwrap();
            assert_eq!(spliced, decode(&encoded, 7, resource).unwrap());
            spliced
        };
        let object = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "data": {"metadata": "{\"metadata\":{"},
            "metadata": {"name": "a", "resourceVersion": "3"},
        });
        assert_eq!(round_trip(&object)["metadata"]["resourceVersion"], "7");
        round_trip(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}}));
        let mut out = Vec::new();
        let others = br#"{"metadata":{"name":"a"},"kind":"ConfigMap","apiVersion":"v1"}"#;
        write_json(&Encoded(Bytes::from_static(others)), 9, resource, &mut out).unwrap();
        let others: Value = serde_json::from_slice(&out).unwrap();
        assert_eq!(others["metadata"]["resourceVersion"], "9");
    }
}
