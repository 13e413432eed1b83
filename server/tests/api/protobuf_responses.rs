//! Protobuf responses are equivalent to JSON responses. The encoder's own tests cover the exact bytes.

use holdfast_machinery::serializer::encode::protobuf::{Encoder, MessageType};
use serde_json::{Value, json};

use super::harness::{Api, config_map};
use super::http_client::{PROTOBUF, Response, Watch, delete, get, post};
use super::manifests::Manifest;

const METADATA: &str = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";

fn to_protobuf(json: &[u8]) -> Vec<u8> {
    let message_type = MessageType::for_object(json).unwrap();
    let mut out = Vec::new();
    Encoder::default()
        .encode(message_type, json, &mut out)
        .unwrap();
    out
}

/// Asserts that `response` is the protobuf encoding of the object in `json`.
#[track_caller]
pub(crate) fn assert_same(response: &Response, json: &Response) {
    assert_eq!(response.status, json.status, "{}", response.text());
    assert_eq!(response.header("content-type"), Some(PROTOBUF));
    assert!(
        response.body == to_protobuf(&json.body),
        "{}\nis not\n{}",
        response.body.escape_ascii(),
        json.text()
    );
}

/// Reads the next length-prefixed frame of a watch.
fn frame(watch: &mut Watch) -> Vec<u8> {
    let length = watch.bytes(4).unwrap();
    let length = u32::from_be_bytes(length.try_into().unwrap());
    watch.bytes(length as usize).unwrap()
}

/// Encodes a watch event as [`frame`] returns it.
fn event(event_type: &str, object: &Value) -> Vec<u8> {
    let json = object.to_string();
    let message_type = MessageType::for_object(json.as_bytes()).unwrap();
    let (mut encoded, mut out) = (Vec::new(), Vec::new());
    let mut encoder = Encoder::default();
    encoder
        .encode(message_type, json.as_bytes(), &mut encoded)
        .unwrap();
    holdfast_machinery::serializer::encode::protobuf::encode_watch_event(
        event_type, &encoded, &mut out,
    );
    out.split_off(4)
}

#[test]
fn every_resource_is_the_same_in_protobuf_and_in_json() {
    let api = Api::start();
    api.namespace("protobuf");
    for manifest in Manifest::all("protobuf") {
        let collection = manifest.collection("protobuf");
        api.create(&collection, &manifest.object);
        let path = format!("{collection}/{}", manifest.name());
        // A controller may still be updating the object.
        let (json, response) = loop {
            let before = api.send(&get(path.as_str()));
            let response = api.send(&get(path.as_str()).accept(PROTOBUF));
            if api.send(&get(path.as_str())).body == before.body {
                break (before, response);
            }
        };
        assert_same(&response, &json);
        let version = json.json()["metadata"]["resourceVersion"].clone();
        let version = version.as_str().unwrap();
        let list = format!("{collection}?resourceVersion={version}&resourceVersionMatch=Exact");
        let json = api.send(&get(list.as_str()));
        assert_same(&api.send(&get(list.as_str()).accept(PROTOBUF)), &json);
        let metadata = METADATA.replace(PROTOBUF, "application/json");
        let json = api.send(&get(list.as_str()).accept(&metadata));
        assert_eq!(json.json()["kind"], "PartialObjectMetadataList");
        assert_same(&api.send(&get(list.as_str()).accept(METADATA)), &json);
    }
}

#[test]
fn large_lists_use_chunked_encoding() {
    let api = Api::shared();
    let path = api.namespace("protobuf-chunks");
    let mut version = String::new();
    for number in 0..40 {
        let mut object = config_map(&format!("a{number:02}"));
        object["data"] = json!({ "text": "é".repeat(5000) });
        let created = api.create(&path, &object);
        version = created["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .to_owned();
    }
    let list = format!("{path}?resourceVersion={version}&resourceVersionMatch=Exact");
    let json = api.send(&get(list.as_str()));
    let response = api.send(&get(list.as_str()).accept(PROTOBUF));
    assert_eq!(response.header("transfer-encoding"), Some("chunked"));
    assert_same(&response, &json);
}

#[test]
fn write_responses_and_errors_are_encoded_as_protobuf() {
    let api = Api::shared();
    let path = api.namespace("protobuf-writes");
    let created = api.send(&post(path.as_str(), &config_map("a")).accept(PROTOBUF));
    let at = format!("{path}/a");
    let json = api.send(&get(at.as_str()));
    assert_eq!(created.status, 201);
    assert!(created.body == to_protobuf(&json.body));
    let missing = format!("{path}/b");
    let json = api.send(&get(missing.as_str()));
    assert_eq!(json.status, 404);
    let accept = format!("{PROTOBUF},application/json");
    assert_same(&api.send(&get(missing.as_str()).accept(&accept)), &json);
    // A Status has no object metadata, so this Accept clause does not apply to it.
    let response = api.send(&get(missing.as_str()).accept(METADATA));
    assert_eq!(response.body, json.body);
    let deleted = api.send(&delete(at.as_str()).accept(PROTOBUF));
    assert_eq!(deleted.status, 200);
    assert!(
        deleted
            .body
            .starts_with(b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Status")
    );
}

#[test]
fn protobuf_watches_deliver_the_same_events() {
    let api = Api::shared();
    let path = api.namespace("protobuf-watch");
    let first = api.create(&path, &config_map("a"));
    // The first watch shares encoded events with other watches, the second does not, and the third is metadata-only.
    for (query, accept) in [
        ("", PROTOBUF),
        ("&fieldSelector=metadata.name%21%3Dx", PROTOBUF),
        ("", METADATA),
    ] {
        let seen = |object: &Value| match accept {
            METADATA => json!({
                "kind": "PartialObjectMetadata",
                "apiVersion": "meta.k8s.io/v1",
                "metadata": object["metadata"],
            }),
            _ => object.clone(),
        };
        let request = get(format!("{path}?watch=true&timeoutSeconds=20{query}")).accept(accept);
        let mut watch = Watch::open(&api.endpoint, &request).unwrap();
        let media = watch
            .headers
            .iter()
            .find(|(name, _)| name == "content-type");
        assert_eq!(media.unwrap().1, format!("{PROTOBUF};stream=watch"));
        assert_eq!(frame(&mut watch), event("ADDED", &seen(&first)));
        let second = api.create(&path, &config_map("b"));
        assert_eq!(frame(&mut watch), event("ADDED", &seen(&second)));
        api.send(&delete(format!("{path}/b"))).ok(200);
        assert!(frame(&mut watch).starts_with(b"\x0a\x07DELETED"));
    }
}
