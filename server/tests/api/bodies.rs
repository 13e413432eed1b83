//! Malformed, oversized, deeply nested and slow request bodies, in every format.

use std::time::Duration;

use serde_json::{Value, json};

use super::harness::{Api, CONFIG_MAPS, config_map, error_tests};
use super::http_client::{
    JSON, MERGE, PROTOBUF, Request, STRATEGIC, YAML, get, patch, post, post_raw, put,
};

const MAX_BODY_SIZE: usize = 3 * 1024 * 1024;
const TOO_LARGE: &str = "Request entity too large: limit is 3145728";
const EXISTING: &str = "/api/v1/namespaces/default/configmaps/there";

/// Returns a ConfigMap body padded with spaces to `length` bytes.
fn padded_body(length: usize) -> Vec<u8> {
    let mut body = config_map("long").to_string().into_bytes();
    body.resize(length, b' ');
    body
}

error_tests! {
    a_create_of_more_than_3_mib_is_too_large: post_raw(CONFIG_MAPS, padded_body(MAX_BODY_SIZE + 1))
        => 413 "RequestEntityTooLarge" TOO_LARGE;
    an_update_of_more_than_3_mib_is_too_large: Request::new("PUT", EXISTING).with(JSON, padded_body(MAX_BODY_SIZE + 1))
        => 413 "RequestEntityTooLarge" TOO_LARGE;
    a_patch_of_more_than_3_mib_is_too_large: patch(MERGE, EXISTING, padded_body(MAX_BODY_SIZE + 1))
        => 413 "RequestEntityTooLarge" TOO_LARGE;
    a_create_in_yaml_of_more_than_3_mib_is_too_large: Request::new("POST", CONFIG_MAPS).with(YAML, padded_body(MAX_BODY_SIZE + 1))
        => 413 "RequestEntityTooLarge" TOO_LARGE;
    a_delete_of_more_than_3_mib_is_too_large: Request::new("DELETE", format!("{CONFIG_MAPS}/not-deleted")).with(JSON, padded_body(MAX_BODY_SIZE + 1))
        => 413 "RequestEntityTooLarge" TOO_LARGE;
}

#[test]
fn a_body_of_3_mib_is_read() {
    let api = Api::shared();
    let path = api.namespace("three-mib");
    api.send(&post_raw(path.as_str(), padded_body(MAX_BODY_SIZE)))
        .ok(201);
    // An object that is too large for the store is rejected before it is written.
    let secret =
        json!({ "metadata": { "name": "a" }, "data": { "a": "A".repeat(2 * 1024 * 1024) } });
    let response = api.send(&post(path.replace("configmaps", "secrets"), &secret));
    response.assert_error_contains(
        422,
        "Invalid",
        "Too long: may not be more than 1048576 bytes",
    );
    // Validation does not limit the number of rules, so this role may be too large for the store.
    let rules: Vec<Value> = (0..60_000)
        .map(|_| json!({ "apiGroups": [""], "resources": ["pods"], "verbs": ["get"] }))
        .collect();
    let role = json!({ "metadata": { "name": "a" }, "rules": rules });
    let response = api.send(&post(
        "/apis/rbac.authorization.k8s.io/v1/namespaces/three-mib/roles",
        &role,
    ));
    assert!(
        matches!(response.status, 201 | 413),
        "{} {}",
        response.status,
        response.text().chars().take(300).collect::<String>()
    );
    api.read("/apis/rbac.authorization.k8s.io/v1/namespaces/three-mib/roles");
}

/// Nests 10,000 levels, both in fields that accept any value and in fields that do not.
#[test]
fn bodies_that_are_nested_too_deeply_are_rejected() {
    let api = Api::shared();
    let path = api.namespace("deep");
    let (lists, maps) = (
        format!("{}{}", "[".repeat(10_000), "]".repeat(10_000)),
        format!("{}1{}", "{\"a\":".repeat(10_000), "}".repeat(10_000)),
    );
    for deep in [&lists, &maps] {
        for body in [
            deep.clone(),
            format!(r#"{{"metadata":{{"name":"a"}},"data":{deep}}}"#),
            format!(r#"{{"metadata":{{"name":"a"}},"none":{deep}}}"#),
            format!(r#"{{"metadata":{{"name":"a","managedFields":[{{"fieldsV1":{deep}}}]}}}}"#),
        ] {
            for media in [JSON, YAML] {
                let response =
                    api.send(&Request::new("POST", path.as_str()).with(media, body.clone()));
                response.assert_error_contains(400, "BadRequest", "");
            }
        }
        for media in [MERGE, STRATEGIC] {
            api.send(&patch(media, EXISTING, format!(r#"{{"data":{deep}}}"#)))
                .assert_error_contains(400, "BadRequest", "");
        }
        let raw = format!(r#"{{"metadata":{{"name":"a"}},"data":{deep},"revision":1}}"#);
        let revisions = "/apis/apps/v1/namespaces/deep/controllerrevisions";
        api.send(&post_raw(revisions, raw))
            .assert_error_contains(400, "BadRequest", "");
    }
    // Depths around the limit, in a field that stores arbitrary JSON.
    for depth in [50, 90, 96, 97, 98, 99, 100, 101, 110, 126, 127, 128] {
        let raw = format!(
            r#"{{"metadata":{{"name":"d{depth}"}},"data":{}{},"revision":1}}"#,
            "[".repeat(depth),
            "]".repeat(depth)
        );
        let revisions = "/apis/apps/v1/namespaces/deep/controllerrevisions";
        let response = api.send(&post_raw(revisions, raw));
        assert!(
            matches!(response.status, 201 | 400),
            "{} {}",
            response.status,
            response.text()
        );
        if response.status == 201 {
            let created = api.read(&format!("{revisions}/d{depth}"));
            assert_eq!(
                api.send(&put(format!("{revisions}/d{depth}"), &created))
                    .ok(200),
                created
            );
            let same = patch(MERGE, format!("{revisions}/d{depth}"), created.to_string());
            assert_eq!(api.send(&same).ok(200), created);
        }
    }
    assert!(
        !api.read("/apis/apps/v1/namespaces/deep/controllerrevisions")["items"]
            .as_array()
            .unwrap()
            .is_empty()
    );
    // A patch must not nest an object so deeply that it can no longer be read.
    for (at, more) in [("d50", 60), ("d90", 9), ("d90", 60)] {
        let text = format!(
            r#"{{"data":{}1{}}}"#,
            "{\"a\":".repeat(more),
            "}".repeat(more)
        );
        let response = api.send(&patch(
            MERGE,
            format!("/apis/apps/v1/namespaces/deep/controllerrevisions/{at}"),
            text,
        ));
        assert!(response.status < 500, "{}", response.text());
        api.read(&format!(
            "/apis/apps/v1/namespaces/deep/controllerrevisions/{at}"
        ));
    }
    let steps: String = std::iter::repeat_n("/a", 200).collect();
    let nested = (1..=200).map(|depth| json!({ "op": "add", "path": format!("/data{}", &steps[..2 * depth]), "value": {} }));
    let start = std::iter::once(json!({ "op": "replace", "path": "/data", "value": {} }));
    let operations: Vec<Value> = start.chain(nested).collect();
    let response = api.send(&patch(
        "application/json-patch+json",
        "/apis/apps/v1/namespaces/deep/controllerrevisions/d50",
        json!(operations).to_string(),
    ));
    assert!(response.status < 500, "{}", response.text());
    api.read("/apis/apps/v1/namespaces/deep/controllerrevisions/d50");
    assert!(api.read("/apis/apps/v1/namespaces/deep/controllerrevisions")["items"].is_array());
}

#[test]
fn every_truncated_body_is_rejected() {
    let api = Api::shared();
    let path = api.namespace("beginnings");
    let body = config_map("a").to_string();
    let mut connection = api.connect();
    for end in 0..body.len() {
        let response = connection
            .call(&post_raw(path.as_str(), &body[..end]))
            .unwrap();
        response.assert_error_contains(400, "BadRequest", "unexpected end of JSON input");
    }
    assert_eq!(
        connection
            .call(&post_raw(path.as_str(), body))
            .unwrap()
            .status,
        201
    );
}

#[test]
fn invalid_protobuf_is_a_bad_request() {
    let api = Api::shared();
    for body in [
        &b""[..],
        b"k8s",
        b"k8s\0",
        b"k8s\0\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
        b"k8s\0\x12\x05\x0a",
        b"{}",
        b"k8s\0\x0a\x02\x0a\x7f",
    ] {
        let response = api.send(&Request::new("POST", CONFIG_MAPS).with(PROTOBUF, body));
        // An empty envelope may decode as an empty object.
        assert!(
            matches!(response.status, 400 | 422),
            "{body:?}: {} {}",
            response.status,
            response.text()
        );
    }
}

#[test]
fn invalid_yaml_is_rejected() {
    let api = Api::shared();
    for body in [
        "a: [",
        "\t- a",
        "a: b: c",
        "- a\n- b",
        "just text",
        "&a [*a]",
        "a: *none",
        "? [a]\n: b",
        "\u{0}",
        "'",
        "%YAML 9.9\n---\na: b",
        "a: !!binary x\u{1}",
    ] {
        let response = api.send(&Request::new("POST", CONFIG_MAPS).with(YAML, body));
        // Some of these are valid YAML, but none is an object with a name.
        assert!(
            matches!(response.status, 400 | 422),
            "{body:?}: {} {}",
            response.status,
            response.text()
        );
    }
    // A YAML bomb: nine levels of aliases expand to ten billion items.
    let mut bomb = "a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n".to_owned();
    for level in 1..10 {
        let items = vec![format!("*a{}", level - 1); 10].join(",");
        bomb += &format!("a{level}: &a{level} [{items}]\n");
    }
    let response = api.send(&Request::new("POST", CONFIG_MAPS).with(YAML, bomb));
    assert!(matches!(response.status, 400 | 422), "{}", response.status);
}

#[test]
fn invalid_unicode_is_never_stored() {
    let api = Api::shared();
    let path = api.namespace("unicode");
    let raw = |middle: &[u8]| {
        [
            br#"{"metadata":{"name":"a"},"data":{"a":""#,
            middle,
            br#""}}"#,
        ]
        .concat()
    };
    for middle in [
        &b"\xff\xfe"[..],
        b"\xc3\x28",
        b"\\ud800",
        b"\\udc00\\ud800",
        b"\\u0000",
        b"\xed\xa0\x80",
    ] {
        let response = api.send(&post_raw(path.as_str(), raw(middle)));
        assert!(response.status < 500, "{}", response.text());
        if response.status == 201 {
            let read = api.read(&format!("{path}/a"));
            assert_eq!(read["data"], response.json()["data"]);
            api.send(&Request::new("DELETE", format!("{path}/a")))
                .ok(200);
        }
    }
}

#[test]
fn an_object_with_very_many_items_causes_no_server_error() {
    let api = Api::shared();
    let path = api.namespace("many");
    let owners: Vec<Value> = (0..10_000)
        .map(|number| json!({ "apiVersion": "v1", "kind": "ConfigMap", "name": format!("n{number}"), "uid": format!("u{number}") }))
        .collect();
    let mut object = config_map("a");
    object["metadata"]["ownerReferences"] = json!(owners);
    let response = api.send(&post(path.as_str(), &object));
    assert!(response.status < 500, "{}", response.status);
    let labels: serde_json::Map<String, Value> = (0..50_000)
        .map(|number| (format!("l{number}"), json!("v")))
        .collect();
    let mut object = config_map("b");
    object["metadata"]["labels"] = json!(labels);
    let response = api.send(&post(path.as_str(), &object));
    assert!(response.status < 500, "{}", response.status);
    // The response may list all errors or only the first few, but it must arrive.
    let invalid: serde_json::Map<String, Value> = (0..50_000)
        .map(|number| (format!("l {number}"), json!("v")))
        .collect();
    object["metadata"]["labels"] = json!(invalid);
    api.send(&post(path.as_str(), &object))
        .assert_error_contains(422, "Invalid", "metadata.labels");
    let unknown: serde_json::Map<String, Value> = (0..50_000)
        .map(|number| (format!("u{number}"), json!(1)))
        .collect();
    let mut object = json!({ "metadata": { "name": "c" } });
    object.as_object_mut().unwrap().extend(unknown);
    let response = api.send(&post(path.as_str(), &object));
    response.ok(201);
    assert!(
        response.warnings().len() <= 100,
        "{}",
        response.warnings().len()
    );
    api.send(&get(path.as_str())).ok(200);
}

#[test]
fn an_incomplete_body_creates_no_object() {
    let api = Api::shared();
    let path = api.namespace("breaks-off");
    let body = config_map("a").to_string();
    let head =
        format!("POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n");
    let mut connection = api.connect();
    connection
        .write_raw(format!("{head}content-length: {}\r\n\r\n{}", body.len() + 1, body).as_bytes())
        .unwrap();
    connection.shutdown_write().unwrap();
    // There may be no response, because the client has half-closed the connection.
    if let Ok(response) = connection.read() {
        assert_eq!(response.status, 400);
    }
    let mut connection = api.connect();
    connection
        .write_raw(
            format!(
                "{head}transfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n",
                body.len()
            )
            .as_bytes(),
        )
        .unwrap();
    connection.shutdown_write().unwrap();
    if let Ok(response) = connection.read() {
        assert_eq!(response.status, 400);
    }
    std::thread::sleep(Duration::from_millis(200));
    assert_eq!(api.send(&get(format!("{path}/a"))).status, 404);
}

#[test]
fn the_server_waits_for_slow_bodies_without_delaying_other_requests() {
    let api = Api::shared();
    let path = api.namespace("slow");
    let body = config_map("a").to_string();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    // Use only a few: enough slow writers would exhaust the concurrency limit for writes.
    let mut slow: Vec<_> = (0..20).map(|_| api.connect()).collect();
    for connection in &mut slow {
        connection.write_raw(head.as_bytes()).unwrap();
        connection.write_raw(&body.as_bytes()[..10]).unwrap();
    }
    api.create(&path, &config_map("quick"));
    let mut first = slow.remove(0);
    for byte in &body.as_bytes()[10..] {
        first.write_raw(&[*byte]).unwrap();
        std::thread::sleep(Duration::from_millis(2));
    }
    first.read().unwrap().ok(201);
}
