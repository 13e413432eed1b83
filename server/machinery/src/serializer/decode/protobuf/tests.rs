//! Tests of the protobuf decoder, with hand-built and recorded bodies.

use super::*;
use crate::json::json;
use crate::meta::status::Status;
use crate::serializer::decode::{Decoded, MediaType, decode};

/// Encodes a length-delimited field.
fn bytes(number: u32, content: &[u8]) -> Vec<u8> {
    let mut field = varint(u64::from(number) << 3 | 2);
    field.extend(varint(content.len() as u64));
    field.extend(content);
    field
}

/// Encodes a varint field.
fn number(number: u32, value: i64) -> Vec<u8> {
    let mut field = varint(u64::from(number) << 3);
    field.extend(varint(value.cast_unsigned()));
    field
}

fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    bytes.push(value.to_le_bytes()[0]);
    bytes
}

fn envelope(version: &str, kind: &str, message: &[u8]) -> Vec<u8> {
    let type_meta = [bytes(1, version.as_bytes()), bytes(2, kind.as_bytes())].concat();
    let rest = [
        bytes(1, &type_meta),
        bytes(2, message),
        bytes(3, b""),
        bytes(4, b""),
    ];
    [MAGIC.to_vec(), rest.concat()].concat()
}

fn read_as(definition: &str, body: &[u8]) -> Result<Decoded, Status> {
    let schemas = Models::builtin();
    let definition = schemas.by_name(definition).unwrap();
    decode(MediaType::Protobuf, body, schemas, Some(definition))
}

fn value(definition: &str, version: &str, kind: &str, message: &[u8]) -> Value {
    let decoded = read_as(definition, &envelope(version, kind, message)).unwrap();
    assert_eq!(decoded.strict_errors, Vec::<String>::new());
    decoded.value
}

const DEPLOYMENT: &str = "io.k8s.api.apps.v1.Deployment";
const POD: &str = "io.k8s.api.core.v1.Pod";

#[test]
fn zeros_are_kept_only_for_pointers() {
    let metadata = [bytes(1, b"web"), bytes(2, b""), number(7, 0), bytes(8, b"")].concat();
    let spec = [
        number(1, 0),
        bytes(2, b""),
        bytes(3, b""),
        bytes(4, b""),
        number(5, 0),
        number(7, 0),
    ]
    .concat();
    let message = [bytes(1, &metadata), bytes(2, &spec), bytes(3, b"")].concat();
    let expected = json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {"replicas": 0, "selector": {}, "template": {}},
    });
    assert_eq!(
        value(DEPLOYMENT, "apps/v1", "Deployment", &message),
        expected
    );
}

#[test]
fn delete_options_keep_a_grace_period_of_zero() {
    let preconditions = bytes(1, b"some-uid");
    let message = [
        number(1, 0),
        bytes(2, &preconditions),
        bytes(4, b"Foreground"),
        bytes(5, b"All"),
    ]
    .concat();
    let options = "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions";
    let expected = json!({
        "apiVersion": "policy/v1beta1",
        "kind": "DeleteOptions",
        "gracePeriodSeconds": 0,
        "preconditions": {"uid": "some-uid"},
        "propagationPolicy": "Foreground",
        "dryRun": ["All"],
    });
    assert_eq!(
        value(options, "policy/v1beta1", "DeleteOptions", &message),
        expected
    );
}

#[test]
fn embedded_go_structs_are_flattened_in_json() {
    let probe = bytes(
        1,
        &bytes(2, &[bytes(1, b"/"), bytes(2, &number(2, 80))].concat()),
    );
    let container = [bytes(1, b"a"), bytes(10, &[probe, number(2, 5)].concat())].concat();
    let volume = [bytes(1, b"data"), bytes(2, &bytes(2, b""))].concat();
    let spec = [bytes(1, &volume), bytes(2, &container)].concat();
    let read = value(POD, "v1", "Pod", &bytes(2, &spec));
    let probe = json!({"httpGet": {"path": "/", "port": 80}, "initialDelaySeconds": 5});
    assert_eq!(
        read["spec"]["containers"],
        json!([{"name": "a", "livenessProbe": probe}])
    );
    assert_eq!(
        read["spec"]["volumes"],
        json!([{"name": "data", "emptyDir": {}}])
    );
}

#[test]
fn special_types_are_decoded_to_their_json_form() {
    let time = [number(1, 1_708_470_000), number(2, 123_456_789)].concat();
    let entry = [bytes(1, b"cpu"), bytes(2, &bytes(1, b"500m"))].concat();
    let resources = bytes(1, &entry);
    let container = [bytes(1, b"a"), bytes(8, &resources)].concat();
    let security = [number(2, 0), number(4, 1), number(4, 2), bytes(4, &[3, 4])].concat();
    let spec = [bytes(2, &container), bytes(14, &security)].concat();
    let message = [bytes(1, &bytes(8, &time)), bytes(2, &spec)].concat();
    let read = value(POD, "v1", "Pod", &message);
    assert_eq!(
        read["metadata"]["creationTimestamp"],
        "2024-02-20T23:00:00Z"
    );
    assert_eq!(
        read["spec"]["containers"][0]["resources"]["limits"],
        json!({"cpu": "500m"})
    );
    let security = json!({"runAsUser": 0, "supplementalGroups": [1, 2, 3, 4]});
    assert_eq!(read["spec"]["securityContext"], security);

    let lease = bytes(2, &bytes(4, &time));
    let read = value(
        "io.k8s.api.coordination.v1.Lease",
        "coordination.k8s.io/v1",
        "Lease",
        &lease,
    );
    assert_eq!(read["spec"]["renewTime"], "2024-02-20T23:00:00.123456Z");

    let entry = [bytes(1, b"a"), bytes(2, &[0xff, 0])].concat();
    let read = value(
        "io.k8s.api.core.v1.Secret",
        "v1",
        "Secret",
        &bytes(2, &entry),
    );
    assert_eq!(read["data"], json!({"a": "/wA="}));

    let raw = bytes(1, br#"{"a":[1,null]}"#);
    let message = [bytes(2, &raw), number(3, 0)].concat();
    let read = value(
        "io.k8s.api.apps.v1.ControllerRevision",
        "apps/v1",
        "ControllerRevision",
        &message,
    );
    assert_eq!(read["data"], json!({"a": [1, null]}));
    assert_eq!(read["revision"], 0);

    let extra = [
        bytes(1, b"a"),
        bytes(2, &[bytes(1, b"b"), bytes(1, b"c")].concat()),
    ]
    .concat();
    let review = "io.k8s.api.authorization.v1.SubjectAccessReview";
    let message = bytes(2, &bytes(5, &extra));
    let read = value(
        review,
        "authorization.k8s.io/v1",
        "SubjectAccessReview",
        &message,
    );
    assert_eq!(read["spec"]["extra"], json!({"a": ["b", "c"]}));

    let port = [
        number(3, 80),
        bytes(4, &[number(1, 1), number(2, 0), bytes(3, b"http")].concat()),
    ]
    .concat();
    let ports = [
        bytes(1, &port),
        bytes(
            1,
            &[
                number(3, 81),
                bytes(4, &[number(1, 0), number(2, 0)].concat()),
            ]
            .concat(),
        ),
    ];
    let read = value(
        "io.k8s.api.core.v1.Service",
        "v1",
        "Service",
        &bytes(2, &ports.concat()),
    );
    assert_eq!(
        read["spec"]["ports"],
        json!([{"port": 80, "targetPort": "http"}, {"port": 81}])
    );
}

#[test]
fn schemas_of_custom_resources_decode() {
    let items = bytes(24, &bytes(1, &bytes(5, b"string")));
    let additional = bytes(30, &[number(1, 1), bytes(2, &[])].concat());
    let closed = bytes(33, &number(1, 0));
    let default = bytes(8, &bytes(1, b"{\"x\":1}"));
    let preserve = number(38, 1);
    let schema = [items, additional, closed, default, preserve].concat();
    let version = [bytes(1, b"v1"), bytes(4, &bytes(1, &schema))].concat();
    let message = bytes(2, &bytes(7, &version));
    let definition =
        "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition";
    let read = value(
        definition,
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        &message,
    );
    let expected = json!({
        "items": {"type": "string"},
        "additionalProperties": {},
        "additionalItems": false,
        "default": {"x": 1},
        "x-kubernetes-preserve-unknown-fields": true,
    });
    assert_eq!(
        read["spec"]["versions"][0]["schema"]["openAPIV3Schema"],
        expected
    );
}

#[test]
fn unknown_fields_are_reported() {
    let message = [
        bytes(99, b"x"),
        bytes(2, &[number(98, 1), number(1, 2)].concat()),
    ]
    .concat();
    let decoded = read_as(DEPLOYMENT, &envelope("apps/v1", "Deployment", &message)).unwrap();
    let strict_errors = [
        "unknown protobuf field 99 of io.k8s.api.apps.v1.Deployment",
        "unknown protobuf field 98 of io.k8s.api.apps.v1.DeploymentSpec",
    ];
    assert_eq!(decoded.strict_errors, strict_errors);
    assert_eq!(decoded.value["spec"], json!({"replicas": 2}));
}

#[test]
fn body_without_an_envelope_is_rejected() {
    let status = read_as(DEPLOYMENT, b"{\"kind\":\"Deployment\"}").unwrap_err();
    assert_eq!(
        status.message,
        "the object provided is unrecognized (must be of type Deployment): provided data does not appear to be a \
         protobuf message, expected prefix [107 56 115 0] ({\"kind\":\"Deployment\"})"
    );
    assert_eq!(status.reason.code(), 400);
}

#[test]
fn a_body_is_decoded_as_the_kind_that_it_names() {
    let read = value(DEPLOYMENT, "v1", "Pod", &bytes(1, &bytes(1, b"a")));
    assert_eq!(
        read,
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}})
    );
    let read = value(DEPLOYMENT, "", "", &bytes(1, &bytes(1, b"a")));
    assert_eq!(read, json!({"metadata": {"name": "a"}}));
    let status = read_as(DEPLOYMENT, &envelope("v1", "Foo", b"")).unwrap_err();
    assert!(
        status
            .message
            .contains("no kind \"Foo\" is registered for version \"v1\""),
        "{}",
        status.message
    );
}

#[test]
fn malformed_messages_are_rejected() {
    for (message, reason) in [
        (number(2, 1), "proto: wrong wireType = 0 for field spec"),
        (vec![0x12, 5, 1], "unexpected EOF"),
        (vec![0x12], "unexpected EOF"),
        (vec![0xff; 11], "proto: integer overflow"),
        (vec![0x13], "proto: illegal wireType 3"),
    ] {
        let status = read_as(DEPLOYMENT, &envelope("apps/v1", "Deployment", &message)).unwrap_err();
        let start = "Deployment in version \"v1\" cannot be handled as a Deployment: ";
        assert_eq!(status.message.strip_prefix(start), Some(reason));
    }
    let mut schema = Vec::new();
    for _ in 0..5_000 {
        schema = bytes(28, &schema);
    }
    let version = bytes(2, &bytes(7, &bytes(4, &bytes(1, &schema))));
    let definition =
        "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition";
    let body = envelope(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        &version,
    );
    let status = read_as(definition, &body).unwrap_err();
    assert!(
        status.message.ends_with("exceeded max depth"),
        "{}",
        status.message
    );
}

#[test]
fn protobuf_may_not_be_nested_deeper_than_json() {
    let definition =
        "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition";
    let not: fn(&[u8]) -> Vec<u8> = |schema| bytes(28, schema);
    let all_of: fn(&[u8]) -> Vec<u8> = |schema| bytes(25, schema);
    let properties: fn(&[u8]) -> Vec<u8> =
        |schema| bytes(29, &[bytes(1, b"a"), bytes(2, schema)].concat());
    for (nest, levels) in [(not, 1), (all_of, 2), (properties, 2)] {
        let mut deepest = 0;
        let mut schema = Vec::new();
        for count in 0..MAX_DEPTH + 5 {
            let version = bytes(2, &bytes(7, &bytes(4, &bytes(1, &schema))));
            let body = envelope(
                "apiextensions.k8s.io/v1",
                "CustomResourceDefinition",
                &version,
            );
            schema = nest(&schema);
            let Ok(read) = read_as(definition, &body) else {
                continue;
            };
            deepest = count;
            let text = read.value.to_string();
            let schemas = Models::builtin();
            let named = schemas.by_name(definition);
            let again = decode(MediaType::Json, text.as_bytes(), schemas, named);
            assert_eq!(again.unwrap().value, read.value, "{text}");
        }
        // A CRD has five levels above its schema: the root, `spec`, `versions`, the version, and `schema`.
        let max = (MAX_DEPTH - 5) / levels;
        assert!((max - 2..=max).contains(&deepest), "{deepest} of {max}");
    }
    // JSON embedded in protobuf: a ControllerRevision's `data` is one level deep.
    let revision = "io.k8s.api.apps.v1.ControllerRevision";
    for (levels, fits) in [(MAX_DEPTH - 1, true), (MAX_DEPTH, false)] {
        let data = "[".repeat(levels) + &"]".repeat(levels);
        let body = envelope(
            "apps/v1",
            "ControllerRevision",
            &bytes(2, &bytes(1, data.as_bytes())),
        );
        assert_eq!(read_as(revision, &body).is_ok(), fits, "{levels}");
        let json =
            format!(r#"{{"apiVersion":"apps/v1","kind":"ControllerRevision","data":{data}}}"#);
        let schemas = Models::builtin();
        let named = schemas.by_name(revision);
        let read = decode(MediaType::Json, json.as_bytes(), schemas, named);
        assert_eq!(read.is_ok(), fits, "{levels} in JSON");
    }
}

#[test]
fn protobuf_may_not_have_more_maps_and_lists_than_json() {
    let containers = bytes(2, b"").repeat(200_000);
    let body = envelope("v1", "Pod", &bytes(2, &containers));
    let text = read_as(POD, &body).unwrap_err().message;
    let reason = "exceeded max count of 200000 maps and lists";
    assert!(text.ends_with(reason), "{text}");
}

#[test]
fn decoding_a_truncated_body_never_panics() {
    let spec = [
        number(1, -1),
        bytes(3, &bytes(2, &bytes(2, &bytes(1, b"a")))),
    ]
    .concat();
    let body = envelope("apps/v1", "Deployment", &bytes(2, &spec));
    for length in 0..body.len() {
        drop(read_as(DEPLOYMENT, &body[..length]));
    }
    assert_eq!(
        read_as(DEPLOYMENT, &body).unwrap().value["spec"]["replicas"],
        -1
    );
}

#[test]
fn recorded_bodies_of_kubectl_are_decoded() {
    // Bodies sent by `kubectl create` and `kubectl auth can-i` 1.37.1, each with the expected JSON.
    let recorded = include_str!("recorded.txt");
    for line in recorded.lines() {
        let mut parts = line.splitn(3, ' ');
        let definition = parts.next().unwrap();
        let body = STANDARD.decode(parts.next().unwrap()).unwrap();
        let expected: Value = serde_json::from_str(parts.next().unwrap()).unwrap();
        let decoded = read_as(definition, &body).unwrap();
        assert_eq!(decoded.strict_errors, Vec::<String>::new(), "{definition}");
        assert_eq!(decoded.value, expected);
    }
    assert_eq!(recorded.lines().count(), 11);
}
