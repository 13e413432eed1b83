//! The bytes are those of Kubernetes' own encoder.

use std::io::Read as _;

use super::*;
use crate::json::{Value, json};
use crate::serializer::decode::{Media, decode};

/// JSON of objects, and the protobuf that apimachinery 0.37.2 made of it. Of each kind there is one object with nothing
/// set, one whose pointers point to zeros, one with half of its fields, and one with all of them; then come metadata
/// and events of a watch. Each part has its length in front.
const WRITTEN: &[u8] = include_bytes!("written.gz");

fn written() -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut all = Vec::new();
    let mut source = flate2::read::GzDecoder::new(WRITTEN);
    source.read_to_end(&mut all).unwrap();
    let mut rest = &all[..];
    let mut part = || {
        let (length, behind) = rest.split_first_chunk::<4>()?;
        let (part, behind) = behind.split_at(u32::from_be_bytes(*length) as usize);
        rest = behind;
        Some(part.to_vec())
    };
    std::iter::from_fn(|| Some((part()?, part()?))).collect()
}

fn write(json: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let of = Typed::named_by(json).unwrap();
    Writer::default().object(of, json, &mut out).unwrap();
    out
}

#[test]
fn the_bytes_are_the_same_as_upstreams() {
    #[derive(Deserialize)]
    struct Event<'j> {
        r#type: String,
        #[serde(borrow)]
        object: &'j serde_json::value::RawValue,
    }
    let written = written();
    assert_eq!(written.len(), 77 * 4 + 4);
    let mut writer = Writer::default();
    let mut wrong = Vec::new();
    for (json, bytes) in &written {
        let mut out = Vec::new();
        if json.starts_with(b"{\"type\"") {
            let event: Event<'_> = serde_json::from_slice(json).unwrap();
            let object = event.object.get().as_bytes();
            let of = Typed::named_by(object).unwrap();
            let mut encoded = Vec::new();
            writer.object(of, object, &mut encoded).unwrap();
            super::event(&event.r#type, &encoded, &mut out);
        } else {
            let text = String::from_utf8_lossy(json);
            let of = Typed::named_by(json).unwrap_or_else(|| panic!("{text}"));
            let done = writer.object(of, json, &mut out);
            done.unwrap_or_else(|why| panic!("{why}: {text}"));
        }
        if out != *bytes {
            let pairs = out.iter().zip(bytes);
            let same = pairs.take_while(|(mine, theirs)| mine == theirs).count();
            let near = |bytes: &[u8]| {
                let end = bytes.len().min(same + 40);
                bytes[same.saturating_sub(60).min(end)..end]
                    .escape_ascii()
                    .to_string()
            };
            let start = String::from_utf8_lossy(&json[..json.len().min(60)]).into_owned();
            wrong.push(format!(
                "{start} at {same}\n  {}\n  {}",
                near(&out),
                near(bytes)
            ));
        }
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn what_is_written_can_be_read_again() {
    let schemas = Schemas::builtin();
    for (json, _) in written() {
        let Some(kind) = Typed::named_by(&json) else {
            continue;
        };
        let object: Value = serde_json::from_slice(&json).unwrap();
        let text = |name: &str| object[name].as_str().unwrap_or_default();
        let (group, version) = text("apiVersion")
            .split_once('/')
            .unwrap_or(("", text("apiVersion")));
        let Some(definition) = schemas.of_kind(group, version, text("kind")) else {
            continue;
        };
        let mut out = Vec::new();
        Writer::default().object(kind, &json, &mut out).unwrap();
        let read = decode(Media::Protobuf, &out, schemas, Some(definition)).unwrap();
        assert_eq!(read.faults, Vec::<String>::new());
        let again = write(read.value.to_string().as_bytes());
        assert!(again == out, "{object}\nbecame\n{}", read.value);
    }
}

#[test]
fn a_list_in_pieces_is_the_same_as_a_whole_one() {
    let item = json!({"metadata": {"name": "a", "labels": {"b": "c"}}, "data": {"d": "é\n"}});
    let mut list = json!({
        "kind": "ConfigMapList",
        "apiVersion": "v1",
        "metadata": {"resourceVersion": "7", "remainingItemCount": 2},
    });
    let mut writer = Writer::default();
    let mut items = Vec::new();
    let of = Typed::of("v1", "ConfigMap").unwrap();
    for _ in 0..3 {
        writer
            .item(of, item.to_string().as_bytes(), &mut items)
            .unwrap();
    }
    let mut out = Vec::new();
    let of = Typed::of("v1", "ConfigMapList").unwrap();
    let head = list.to_string();
    writer
        .begin_list(of, head.as_bytes(), items.len(), &mut out)
        .unwrap();
    out.extend(items);
    out.extend(END);
    list["items"] = json!([item, item, item]);
    assert_eq!(out, write(list.to_string().as_bytes()));
}

#[test]
fn metadata_is_written_from_whole_objects() {
    let object = json!({"kind": "Pod", "metadata": {"name": "a"}, "spec": {"nodeName": "n"}});
    let of = Typed::of("meta.k8s.io/v1", "PartialObjectMetadata").unwrap();
    let mut out = Vec::new();
    let mut writer = Writer::default();
    writer
        .object(of, object.to_string().as_bytes(), &mut out)
        .unwrap();
    let partial = json!({
        "kind": "PartialObjectMetadata",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": {"name": "a"},
    });
    assert_eq!(out, write(partial.to_string().as_bytes()));
}

#[test]
fn values_of_wrong_types_are_left_out() {
    let of = Typed::of("v1", "Pod").unwrap();
    let mut writer = Writer::default();
    let mut write = |json: &str| {
        let mut out = Vec::new();
        let written = writer.object(of, json.as_bytes(), &mut out);
        written.map(|()| out)
    };
    for json in ["[]", "", r#"{"metadata":"#, r#"{"metadata":{"name":"a"}"#] {
        assert!(write(json).is_err(), "{json}");
    }
    let good = write(r#"{"metadata":{"name":"a"}}"#).unwrap();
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
        assert_eq!(write(&json).unwrap(), good, "{json}");
    }
}

#[test]
fn kinds_without_a_message_are_not_typed() {
    for (version, kind) in [
        ("v1", "Foo"),
        ("example.com/v1", "Pod"),
        ("meta.k8s.io/v1", "Table"),
    ] {
        assert!(Typed::of(version, kind).is_none());
    }
    for kind in crate::scheme::kind::Kinds::builtin().all() {
        let version = kind.api_version();
        assert!(Typed::of(&version, &kind.kind).is_some(), "{}", kind.kind);
        let is_listed = Typed::of(&version, &kind.list_kind()).is_some();
        assert!(is_listed || !kind.offers("list"), "{}", kind.kind);
    }
}
