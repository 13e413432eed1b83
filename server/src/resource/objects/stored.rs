//! Stored objects: JSON under kube-apiserver's keys. The resourceVersion is not stored, because it is the revision of
//! the key. It is inserted into the bytes when an object is sent, without decoding the object.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use bytestring::ByteString;
use holdfast_machinery::apiextensions::{Conversion, Custom};
use holdfast_machinery::json::{Map, Value};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::scheme::schema::Schemas;
use holdfast_machinery::scheme::{conversion, defaulting};
use holdfast_machinery::serializer::decode::{Media, decode};
use holdfast_machinery::{apiextensions, fieldmanager};
use holdfast_state::Record;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Serialize};
use serde_json::value::RawValue;

use crate::resource::meta;

/// A value begins with this if a kube-apiserver wrote it in protobuf.
const PROTOBUF: &[u8] = b"k8s\0";

/// Stored metadata begins with this if its object has owners.
const OWNERS: &[u8] = b"\"managedFields\":";

const NOT_STORED: [&str; 2] = ["resourceVersion", "selfLink"];

/// An object at a revision.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) bytes: Bytes,
    pub(crate) revision: i64,
    pub(crate) lease: i64,
}

impl Stored {
    pub(crate) fn of(record: &Record) -> Self {
        let shared = record.to_key_value();
        Self {
            bytes: shared.value,
            revision: shared.mod_revision,
            lease: shared.lease,
        }
    }

    /// As a tree, with its resourceVersion.
    pub(crate) fn value(&self, kind: &Kind) -> Result<Value, Status> {
        parse(&self.bytes, self.revision, kind)
    }

    /// The same without `managedFields`, which stay text.
    pub(crate) fn apart(&self, kind: &Kind) -> Result<Object, Status> {
        if let Some((before, owners, after)) = split(&self.bytes)
            && let Ok(owners) = self.bytes.slice_ref(owners).try_into()
        {
            let value = joined(before, after, |json| parse(json, self.revision, kind))?;
            return Ok(Object { value, owners });
        }
        self.value(kind).map(Object::of)
    }

    /// Appends it as JSON, with its resourceVersion.
    pub(crate) fn write_json(&self, kind: &Kind, out: &mut Vec<u8>) -> Result<(), Status> {
        write_json(&self.bytes, self.revision, kind, out)
    }
}

/// An object on its way through a write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object {
    /// Without `managedFields`.
    pub(crate) value: Value,
    /// `managedFields` as JSON, or empty.
    pub(crate) owners: ByteString,
}

impl Object {
    fn of(mut value: Value) -> Self {
        let owners = take_owners(&mut value).map(|owners| owners.to_string());
        Self {
            value,
            owners: owners.unwrap_or_default().into(),
        }
    }

    /// As one tree.
    pub(crate) fn whole(mut self) -> Value {
        if let Ok(owners) = serde_json::from_str(&self.owners) {
            meta::of(&mut self.value).insert("managedFields", owners);
        }
        self.value
    }

    /// The bytes that are stored. If a webhook must convert it, use `Registry::keep`.
    pub(crate) fn keep(&self, kind: &Kind) -> Bytes {
        keep_with(kind, &self.value, &self.owners)
    }
}

/// Takes `managedFields` out of a tree.
pub(crate) fn take_owners(value: &mut Value) -> Option<Value> {
    value
        .get_mut("metadata")?
        .as_object_mut()?
        .remove("managedFields")
}

/// Stored bytes before `managedFields`, its value, and the bytes after it. `None` unless it begins the metadata.
fn split(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let place = metadata(bytes)?;
    let rest = &bytes[after(bytes, place, OWNERS)?..];
    let owners = match fieldmanager::length(rest) {
        Some(length) => &rest[..length],
        None => <&RawValue>::deserialize(&mut serde_json::Deserializer::from_slice(rest))
            .ok()?
            .get()
            .as_bytes(),
    };
    Some((
        &bytes[..place],
        owners,
        rest.strip_prefix(owners)?.strip_prefix(b",")?,
    ))
}

/// Reads two pieces as one text. A thread uses one buffer for that, which stays in the processor's cache.
fn joined<T>(first: &[u8], second: &[u8], read: impl FnOnce(&[u8]) -> T) -> T {
    const LONGEST_KEPT: usize = 32 * 1024;
    thread_local!(static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) });
    let mut buffer = BUFFER.take();
    buffer.clear();
    buffer.extend_from_slice(first);
    buffer.extend_from_slice(second);
    let result = read(&buffer);
    if buffer.capacity() <= LONGEST_KEPT {
        BUFFER.set(buffer);
    }
    result
}

/// Reads JSON without `managedFields`, if that can be cut out. A copy takes less time than a parser needs to skip it.
pub(crate) fn without_owners<T>(json: &[u8], read: impl FnOnce(&[u8]) -> T) -> T {
    match split(json) {
        Some((before, _, after)) => joined(before, after, read),
        None => read(json),
    }
}

/// Kind, apiVersion and metadata of stored bytes, without a look at the owners or at anything else. `None` unless these come first.
pub(crate) fn head<T: DeserializeOwned>(bytes: &[u8]) -> Option<(&str, &str, T)> {
    let kind = after(bytes, 0, b"{\"kind\":\"")?;
    let text = |place| str::from_utf8(bytes.get(place)?).ok();
    let fields = split(bytes)
        .map(|(.., after)| after)
        .or_else(|| bytes.get(metadata(bytes)?..))?;
    let read = |json: &[u8]| T::deserialize(&mut serde_json::Deserializer::from_slice(json));
    let metadata = joined(b"{", fields, read).ok()?;
    Some((
        text(kind..end_of_name(bytes, kind)?)?,
        text(version(bytes)?)?,
        metadata,
    ))
}

/// Whether stored bytes are what clients get, but for the resourceVersion. A custom object that is older than the
/// definition of its kind may lack defaults of a new schema, or have fields that are gone. The same goes for what a webhook
/// has converted.
fn is_served(kind: &Kind, revision: i64) -> bool {
    let is_complete = |custom: &Arc<Custom>| match custom.conversion {
        Conversion::Rename => revision > custom.revision,
        Conversion::Webhook(_) => false,
        Conversion::Stay => true,
    };
    kind.stored_as.is_none() && kind.custom.as_ref().is_none_or(is_complete)
}

/// Appends a stored value as JSON, with its resourceVersion.
pub(crate) fn write_json(
    bytes: &[u8],
    revision: i64,
    kind: &Kind,
    out: &mut Vec<u8>,
) -> Result<(), Status> {
    let place = metadata(bytes).filter(|_| is_served(kind, revision));
    let Some(place) = place else {
        let value = parse(bytes, revision, kind)?;
        out.extend_from_slice(&write(&value));
        return Ok(());
    };
    out.reserve(bytes.len() + 48);
    out.extend_from_slice(&bytes[..place]);
    put_revision(&bytes[place..], revision, out);
    Ok(())
}

/// Appends a stored value as an item of a list, with its resourceVersion. The list names the kind, so items leave it out;
/// but as in upstream, those of custom kinds have it.
pub(crate) fn write_item(
    bytes: &[u8],
    revision: i64,
    kind: &Kind,
    out: &mut Vec<u8>,
) -> Result<(), Status> {
    const METADATA: &[u8] = b"{\"metadata\":{";
    if kind.custom.is_some() {
        return write_json(bytes, revision, kind, out);
    }
    match metadata(bytes).filter(|_| is_served(kind, revision)) {
        Some(place) => {
            out.extend_from_slice(METADATA);
            put_revision(&bytes[place..], revision, out);
        }
        None => out.extend_from_slice(&write_typed(kind, &parse(bytes, revision, kind)?)),
    }
    Ok(())
}

/// An object as an item of a list.
pub(crate) fn write_typed(kind: &Kind, value: &Value) -> Vec<u8> {
    if kind.custom.is_some() {
        return write(value);
    }
    let mut value = value.clone();
    if let Some(fields) = value.as_object_mut() {
        fields.remove("kind");
        fields.remove("apiVersion");
    }
    write(&value)
}

/// Appends the resourceVersion, and then `rest`: the JSON that begins with the first field of the metadata.
fn put_revision(rest: &[u8], revision: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(b"\"resourceVersion\":\"");
    out.extend_from_slice(itoa::Buffer::new().format(revision).as_bytes());
    out.push(b'"');
    if rest.first() != Some(&b'}') {
        out.push(b',');
    }
    out.extend_from_slice(rest);
}

/// A stored value as a tree, with its resourceVersion.
pub(crate) fn parse(bytes: &[u8], revision: i64, kind: &Kind) -> Result<Value, Status> {
    let mut value = read(bytes, kind)?;
    if let Some(custom) = kind.custom.as_ref().filter(|_| !is_served(kind, revision))
        && let Err(why) = apiextensions::refresh(custom, &mut value)
    {
        // An error would fail every list of the kind, for all users.
        value = read(bytes, kind)?;
        warn_once_a_minute(kind, &value, &why);
    }
    conversion::to_served(kind, &mut value);
    set_revision(&mut value, revision);
    Ok(value)
}

fn warn_once_a_minute(kind: &Kind, object: &Value, why: &str) {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.lock();
    if last.is_none_or(|last| last.elapsed() >= Duration::from_secs(60)) {
        *last = Some(Instant::now());
        tracing::warn!(
            resource = kind.plural,
            namespace = meta::text(object, "namespace"),
            name = meta::text(object, "name"),
            why,
            "a custom resource does not fit its CRD, and is served as stored, without pruning and defaults; update or delete it"
        );
    }
}

/// A stored value as a tree, as it is.
fn read(bytes: &[u8], kind: &Kind) -> Result<Value, Status> {
    let value = if bytes.starts_with(PROTOBUF) {
        let decoded = decode(Media::Protobuf, bytes, Schemas::builtin(), kind.schema);
        decoded.map(|decoded| decoded.value)
    } else {
        // One check of all the text is quicker than one of each string.
        let text = str::from_utf8(bytes).map_err(|error| error.to_string());
        text.and_then(|text| serde_json::from_str(text).map_err(|error| error.to_string()))
            .map_err(Status::bad_request)
    };
    let value: Value = value.map_err(|error| {
        let message = format!(
            "a stored object of kind {} cannot be read: {}",
            kind.kind, error.message
        );
        Status::new(Reason::InternalError, message)
    })?;
    if kind.webhook().is_some() && value["apiVersion"] != kind.api_version() {
        let message = format!(
            "a stored object of kind {} is in another version, and was not converted",
            kind.kind
        );
        return Err(Status::new(Reason::InternalError, message));
    }
    Ok(value)
}

/// Fills in the defaults of an object.
pub(crate) fn complete(kind: &Kind, value: &mut Value) -> Result<(), Status> {
    defaulting::fill(kind, value);
    let custom = kind.custom.as_ref();
    if custom.is_none_or(|custom| apiextensions::fill(custom, value)) {
        return Ok(());
    }
    let message = format!(
        "the defaults in the definition of {} make {} larger than objects may be",
        kind.plural,
        meta::text(value, "name")
    );
    Err(Status::new(Reason::RequestEntityTooLarge, message))
}

/// Gives an object its resourceVersion.
pub(crate) fn set_revision(value: &mut Value, revision: i64) {
    if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.insert(
            "resourceVersion",
            itoa::Buffer::new().format(revision).into(),
        );
    }
}

/// The bytes that are stored for an object. If a webhook must convert it, use `Registry::keep`.
pub(crate) fn keep(kind: &Kind, value: &Value) -> Bytes {
    keep_with(kind, value, "")
}

fn keep_with(kind: &Kind, value: &Value, owners: &str) -> Bytes {
    let mut value = Cow::Borrowed(value);
    if kind.stored_as.is_some() {
        conversion::to_stored(kind, value.to_mut());
    }
    write_without(&value, owners, &NOT_STORED).into()
}

/// An object as it is stored. Kind, apiVersion and metadata come first, as people read them.
pub(crate) fn encode(value: &Value) -> Bytes {
    write_without(value, "", &NOT_STORED).into()
}

/// An object as JSON: kind, apiVersion and metadata come first.
pub(crate) fn write(value: &Value) -> Vec<u8> {
    write_without(value, "", &[])
}

/// An object as JSON, without some fields of its metadata.
fn write_without(value: &Value, owners: &str, left_out: &[&str]) -> Vec<u8> {
    const FIRST: [&str; 3] = ["kind", "apiVersion", "metadata"];
    let empty = Map::new();
    let fields = value.as_object().unwrap_or(&empty);
    let mut out = Vec::with_capacity(2048 + 2 * owners.len());
    let first = FIRST.iter().filter_map(|name| fields.get_key_value(name));
    let others = fields
        .iter()
        .filter(|(name, _)| !FIRST.contains(&name.as_str()));
    out.push(b'{');
    for (number, (name, field)) in first.chain(others).enumerate() {
        if number > 0 {
            out.push(b',');
        }
        write_value(name, &mut out);
        out.push(b':');
        match field {
            Value::Object(metadata) if name == "metadata" => {
                out.push(b'{');
                if !owners.is_empty() {
                    out.extend_from_slice(OWNERS);
                    out.extend_from_slice(owners.as_bytes());
                    out.push(b',');
                }
                for (name, field) in metadata
                    .iter()
                    .filter(|(name, _)| !left_out.contains(&name.as_str()))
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
    serde_json::to_writer(out, value).expect("a tree of JSON can be written, and memory takes it");
}

/// Where the first field of the metadata begins. `None` if kind, apiVersion and metadata do not come first.
fn metadata(bytes: &[u8]) -> Option<usize> {
    let version = version(bytes)?;
    after(bytes, version.end, b"\",\"metadata\":{")
}

/// Whether an object is stored in a version. If its fields are in another order than this server writes them, false.
pub(crate) fn is_in(bytes: &[u8], api_version: &str) -> bool {
    version(bytes).is_some_and(|place| bytes[place] == *api_version.as_bytes())
}

/// Where the apiVersion is. `None` if kind and apiVersion do not come first.
fn version(bytes: &[u8]) -> Option<Range<usize>> {
    let at = after(bytes, 0, b"{\"kind\":\"")?;
    let at = after(bytes, end_of_name(bytes, at)?, b"\",\"apiVersion\":\"")?;
    Some(at..end_of_name(bytes, at)?)
}

/// The place after a text, if it is here.
fn after(bytes: &[u8], at: usize, text: &[u8]) -> Option<usize> {
    bytes[at..].starts_with(text).then_some(at + text.len())
}

/// The end of a string, if it has only characters that need no escape.
fn end_of_name(bytes: &[u8], from: usize) -> Option<usize> {
    let rest = &bytes[from..];
    let end = rest
        .iter()
        .position(|byte| !(byte.is_ascii_alphanumeric() || b"./-".contains(byte)))?;
    (rest[end] == b'"').then_some(from + end)
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::json::json;
    use holdfast_machinery::scheme::kind::{GroupVersion, Kinds};

    use super::*;

    #[test]
    fn an_object_that_a_webhook_must_convert_is_neither_shown_nor_renamed_without_it() {
        let mut kind = Kind::clone(Kinds::builtin().at("", "v1", "configmaps").unwrap());
        kind.group = "example.com".to_owned();
        kind.stored_as = Some(GroupVersion {
            group: "example.com".to_owned(),
            version: "v2".to_owned(),
        });
        kind.custom = Some(Arc::new(Custom {
            conversion: Conversion::Webhook(Value::Null),
            ..Custom::default()
        }));
        let object =
            |version: &str| json!({ "kind": "Door", "apiVersion": version, "metadata": {} });
        let stored = object("example.com/v2").to_string();
        assert!(parse(stored.as_bytes(), 3, &kind).is_err());
        assert!(is_in(
            &keep(&kind, &object("example.com/v1")),
            "example.com/v1"
        ));
        let in_place = parse(
            stored.as_bytes(),
            3,
            &apiextensions::in_place(&Arc::new(kind)),
        )
        .unwrap();
        assert_eq!(in_place["apiVersion"], "example.com/v2");
    }

    #[test]
    fn the_revision_is_inserted_without_decoding_the_object() {
        let kind = Kinds::builtin().at("", "v1", "configmaps").unwrap();
        let read = |value: &Value| {
            let kept = keep(kind, value);
            assert!(metadata(&kept).is_some() && is_in(&kept, "v1") && !is_in(&kept, "v"));
            let mut out = Vec::new();
            write_json(&kept, 7, kind, &mut out).unwrap();
            let spliced: Value = serde_json::from_slice(&out).unwrap();
            assert_eq!(spliced, parse(&kept, 7, kind).unwrap());
            spliced
        };
        let object = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "data": {"metadata": "{\"metadata\":{"},
            "metadata": {"name": "a", "resourceVersion": "3"},
        });
        assert_eq!(read(&object)["metadata"]["resourceVersion"], "7");
        read(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}}));
        let mut out = Vec::new();
        let others = br#"{"metadata":{"name":"a"},"kind":"ConfigMap","apiVersion":"v1"}"#;
        write_json(others, 9, kind, &mut out).unwrap();
        let others: Value = serde_json::from_slice(&out).unwrap();
        assert_eq!(others["metadata"]["resourceVersion"], "9");
    }
}
