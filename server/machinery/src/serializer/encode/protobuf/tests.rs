//! Checks that the output matches Kubernetes' encoder byte for byte.

use std::io::Read as _;

use super::*;
use crate::json::{Value, json};
use crate::serializer::decode::{MediaType, decode};

/// Pairs of JSON and the protobuf that apimachinery 0.37.2 produced from it, each length-prefixed. Every kind has four
/// objects: empty, with pointers to zero values, half populated, and fully populated. Metadata and watch events follow.
const RECORDED: &[u8] = include_bytes!("recorded.gz");

fn recorded() -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut all = Vec::new();
    let mut source = flate2::read::GzDecoder::new(RECORDED);
    source.read_to_end(&mut all).unwrap();
    let mut rest = &all[..];
    let mut part = || {
        let (length, tail) = rest.split_first_chunk::<4>()?;
        let (part, tail) = tail.split_at(u32::from_be_bytes(*length) as usize);
        rest = tail;
        Some(part.to_vec())
    };
    std::iter::from_fn(|| Some((part()?, part()?))).collect()
}

fn encode(json: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let message_type = MessageType::for_object(json).unwrap();
    Encoder::default()
        .encode(message_type, json, &mut out)
        .unwrap();
    out
}

#[test]
fn encoding_matches_upstream_byte_for_byte() {
    #[derive(Deserialize)]
    struct Event<'j> {
        r#type: String,
        #[serde(borrow)]
        object: &'j serde_json::value::RawValue,
    }
    let recorded = recorded();
    assert_eq!(recorded.len(), 77 * 4 + 4);
    let mut encoder = Encoder::default();
    let mut mismatches = Vec::new();
    for (json, bytes) in &recorded {
        let mut out = Vec::new();
        if json.starts_with(b"{\"type\"") {
            let event: Event<'_> = serde_json::from_slice(json).unwrap();
            let object = event.object.get().as_bytes();
            let message_type = MessageType::for_object(object).unwrap();
            let mut encoded = Vec::new();
            encoder.encode(message_type, object, &mut encoded).unwrap();
            encode_watch_event(&event.r#type, &encoded, &mut out);
        } else {
            let text = String::from_utf8_lossy(json);
            let message_type = MessageType::for_object(json).unwrap_or_else(|| panic!("{text}"));
            let done = encoder.encode(message_type, json, &mut out);
            done.unwrap_or_else(|error| panic!("{error}: {text}"));
        }
        if out != *bytes {
            let pairs = out.iter().zip(bytes);
            let same = pairs.take_while(|(ours, theirs)| ours == theirs).count();
            let near = |bytes: &[u8]| {
                let end = bytes.len().min(same + 40);
                bytes[same.saturating_sub(60).min(end)..end]
                    .escape_ascii()
                    .to_string()
            };
            let start = String::from_utf8_lossy(&json[..json.len().min(60)]).into_owned();
            mismatches.push(format!(
                "{start} at {same}\n  {}\n  {}",
                near(&out),
                near(bytes)
            ));
        }
    }
    assert!(
        mismatches.is_empty(),
        "{}:\n{}",
        mismatches.len(),
        mismatches.join("\n")
    );
}

#[test]
fn encoding_round_trips() {
    let schemas = Models::builtin();
    for (json, _) in recorded() {
        let Some(message_type) = MessageType::for_object(&json) else {
            continue;
        };
        let object: Value = serde_json::from_slice(&json).unwrap();
        let text = |name: &str| object[name].as_str().unwrap_or_default();
        let (group, version) = text("apiVersion")
            .split_once('/')
            .unwrap_or(("", text("apiVersion")));
        let Some(definition) = schemas.by_gvk(group, version, text("kind")) else {
            continue;
        };
        let mut out = Vec::new();
        Encoder::default()
            .encode(message_type, &json, &mut out)
            .unwrap();
        let read = decode(MediaType::Protobuf, &out, schemas, Some(definition)).unwrap();
        assert_eq!(read.strict_errors, Vec::<String>::new());
        let again = encode(read.value.to_string().as_bytes());
        assert!(again == out, "{object}\nbecame\n{}", read.value);
    }
}

#[test]
fn streamed_list_equals_list_encoded_at_once() {
    let item = json!({"metadata": {"name": "a", "labels": {"b": "c"}}, "data": {"d": "é\n"}});
    let mut list = json!({
        "kind": "ConfigMapList",
        "apiVersion": "v1",
        "metadata": {"resourceVersion": "7", "remainingItemCount": 2},
    });
    let mut encoder = Encoder::default();
    let mut items = Vec::new();
    let message_type = MessageType::for_kind("v1", "ConfigMap").unwrap();
    for _ in 0..3 {
        encoder
            .encode_list_item(message_type, item.to_string().as_bytes(), &mut items)
            .unwrap();
    }
    let mut out = Vec::new();
    let message_type = MessageType::for_kind("v1", "ConfigMapList").unwrap();
    let head = list.to_string();
    encoder
        .begin_list(message_type, head.as_bytes(), items.len(), &mut out)
        .unwrap();
    out.extend(items);
    out.extend(ENVELOPE_SUFFIX);
    list["items"] = json!([item, item, item]);
    assert_eq!(out, encode(list.to_string().as_bytes()));
}

#[test]
fn metadata_is_encoded_from_whole_objects() {
    let object = json!({"kind": "Pod", "metadata": {"name": "a"}, "spec": {"nodeName": "n"}});
    let message_type = MessageType::for_kind("meta.k8s.io/v1", "PartialObjectMetadata").unwrap();
    let mut out = Vec::new();
    let mut encoder = Encoder::default();
    encoder
        .encode(message_type, object.to_string().as_bytes(), &mut out)
        .unwrap();
    let partial = json!({
        "kind": "PartialObjectMetadata",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": {"name": "a"},
    });
    assert_eq!(out, encode(partial.to_string().as_bytes()));
}

#[test]
fn values_of_the_wrong_type_are_omitted() {
    let message_type = MessageType::for_kind("v1", "Pod").unwrap();
    let mut encoder = Encoder::default();
    let mut encode = |json: &str| {
        let mut out = Vec::new();
        let encoded = encoder.encode(message_type, json.as_bytes(), &mut out);
        encoded.map(|()| out)
    };
    for json in ["[]", "", r#"{"metadata":"#, r#"{"metadata":{"name":"a"}"#] {
        assert!(encode(json).is_err(), "{json}");
    }
    let good = encode(r#"{"metadata":{"name":"a"}}"#).unwrap();
    for other in [
        r#""namespace":1"#,
        r#""labels":null"#,
        r#""labels":["a",{"b":[]}]"#,
        r#""finalizers":{"a":"b","c":{}}"#,
        r#""generation":1.5"#,
        r#""generation":18446744073709551615"#,
        r#""creationTimestamp":{}"#,
        r#""creationTimestamp":"now""#,
        r#""other":[{"a":1}]"#,
    ] {
        let json = format!(r#"{{"metadata":{{"name":"a",{other}}},"spec":[1]}}"#);
        assert_eq!(encode(&json).unwrap(), good, "{json}");
    }
}

#[test]
fn only_builtin_kinds_have_a_message_type() {
    for (version, kind) in [
        ("v1", "Foo"),
        ("example.com/v1", "Pod"),
        ("meta.k8s.io/v1", "Table"),
    ] {
        assert!(MessageType::for_kind(version, kind).is_none());
    }
    for resource in crate::scheme::api_resource::Scheme::builtin().all() {
        let version = resource.api_version();
        assert!(
            MessageType::for_kind(&version, &resource.kind).is_some(),
            "{}",
            resource.kind
        );
        let is_listed = MessageType::for_kind(&version, &resource.list_kind()).is_some();
        assert!(
            is_listed || !resource.supports_verb("list"),
            "{}",
            resource.kind
        );
    }
}
