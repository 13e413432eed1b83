//! Answers in protobuf say the same as those in JSON. What their bytes are for a given JSON is tested where they are made.

use holdfast_machinery::serializer::encode::protobuf::{Typed, Writer};
use serde_json::{Value, json};

use super::manifests::Manifest;
use super::shared::{Api, config_map};
use super::wire::{Answer, PROTOBUF, Watch, delete, get, post};

const METADATA: &str = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";

fn binary(json: &[u8]) -> Vec<u8> {
    let of = Typed::named_by(json).unwrap();
    let mut out = Vec::new();
    Writer::default().object(of, json, &mut out).unwrap();
    out
}

/// Checks that an answer has the same object, and is protobuf.
#[track_caller]
fn assert_same(answer: &Answer, json: &Answer) {
    assert_eq!(answer.status, json.status, "{}", answer.text());
    assert_eq!(answer.header("content-type"), Some(PROTOBUF));
    assert!(
        answer.body == binary(&json.body),
        "{}\nis not\n{}",
        answer.body.escape_ascii(),
        json.text()
    );
}

/// The next event of a watch: its length, and so many bytes.
fn frame(watch: &mut Watch) -> Vec<u8> {
    let length = watch.bytes(4).unwrap();
    let length = u32::from_be_bytes(length.try_into().unwrap());
    watch.bytes(length as usize).unwrap()
}

/// What [`frame`] returns for an event.
fn event(what: &str, object: &Value) -> Vec<u8> {
    let json = object.to_string();
    let of = Typed::named_by(json.as_bytes()).unwrap();
    let (mut encoded, mut out) = (Vec::new(), Vec::new());
    let mut writer = Writer::default();
    writer.object(of, json.as_bytes(), &mut encoded).unwrap();
    holdfast_machinery::serializer::encode::protobuf::event(what, &encoded, &mut out);
    out.split_off(4)
}

#[test]
fn every_kind_is_the_same_in_protobuf_and_in_json() {
    let api = Api::start();
    api.namespace("typed");
    for manifest in Manifest::all("typed") {
        let collection = manifest.collection("typed");
        api.create(&collection, &manifest.object);
        let path = format!("{collection}/{}", manifest.name());
        // The server may still be adding its own part to the object.
        let (json, answer) = loop {
            let before = api.send(&get(path.as_str()));
            let answer = api.send(&get(path.as_str()).accept(PROTOBUF));
            if api.send(&get(path.as_str())).body == before.body {
                break (before, answer);
            }
        };
        assert_same(&answer, &json);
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
fn long_lists_are_sent_in_pieces() {
    let api = Api::shared();
    let path = api.namespace("typed-pieces");
    let mut version = String::new();
    for number in 0..40 {
        let mut object = config_map(&format!("a{number:02}"));
        object["data"] = json!({ "text": "é".repeat(5000) });
        let made = api.create(&path, &object);
        version = made["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .to_owned();
    }
    let list = format!("{path}?resourceVersion={version}&resourceVersionMatch=Exact");
    let json = api.send(&get(list.as_str()));
    let answer = api.send(&get(list.as_str()).accept(PROTOBUF));
    assert_eq!(answer.header("transfer-encoding"), Some("chunked"));
    assert_same(&answer, &json);
}

#[test]
fn writes_and_errors_are_answered_in_protobuf() {
    let api = Api::shared();
    let path = api.namespace("typed-writes");
    let made = api.send(&post(path.as_str(), &config_map("a")).accept(PROTOBUF));
    let at = format!("{path}/a");
    let json = api.send(&get(at.as_str()));
    assert_eq!(made.status, 201);
    assert!(made.body == binary(&json.body));
    let missing = format!("{path}/b");
    let json = api.send(&get(missing.as_str()));
    assert_eq!(json.status, 404);
    let accept = format!("{PROTOBUF},application/json");
    assert_same(&api.send(&get(missing.as_str()).accept(&accept)), &json);
    // A status has no metadata of an object, so this clause does not count for it.
    let answer = api.send(&get(missing.as_str()).accept(METADATA));
    assert_eq!(answer.body, json.body);
    let deleted = api.send(&delete(at.as_str()).accept(PROTOBUF));
    assert_eq!(deleted.status, 200);
    assert!(
        deleted
            .body
            .starts_with(b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Status")
    );
}

#[test]
fn watches_in_protobuf_tell_the_same_events() {
    let api = Api::shared();
    let path = api.namespace("typed-watch");
    let first = api.create(&path, &config_map("a"));
    // The first shares its events with others, the second has its own, and the third has metadata only.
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
        let watched = get(format!("{path}?watch=true&timeoutSeconds=20{query}")).accept(accept);
        let mut watch = Watch::open(&api.endpoint, &watched).unwrap();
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
