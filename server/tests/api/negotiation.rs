//! Content negotiation for responses and request bodies.

use std::io::Read as _;

use flate2::read::GzDecoder;
use serde_json::json;

use super::harness::{Api, CONFIG_MAPS, DEPLOYMENTS, config_map};
use super::http_client::{Request, YAML, get, post};

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json";
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
const EXISTING: &str = "/api/v1/namespaces/default/configmaps/there";

/// Accept headers sent by kubectl and other clients, and the kind returned for a single object.
#[test]
fn first_supported_media_type_wins() {
    let api = Api::shared();
    for (accept, kind) in [
        ("application/json", "ConfigMap"),
        ("*/*", "ConfigMap"),
        ("application/*", "ConfigMap"),
        ("application/json, */*", "ConfigMap"),
        (TABLE, "Table"),
        ("application/json;g=meta.k8s.io;v=v1;as=Table", "Table"),
        ("application/json; as=Table; v=v1; g=meta.k8s.io", "Table"),
        (
            "application/json,application/json;as=Table;v=v1;g=meta.k8s.io",
            "ConfigMap",
        ),
        (
            "application/json;as=Unknown;v=v1;g=meta.k8s.io,application/json",
            "ConfigMap",
        ),
        (
            "application/json;as=Table;v=v9;g=meta.k8s.io,application/json",
            "ConfigMap",
        ),
        (METADATA, "PartialObjectMetadata"),
        ("text/html, application/json", "ConfigMap"),
    ] {
        let response = api.send(&get(EXISTING).accept(accept));
        assert_eq!(response.ok(200)["kind"], kind, "{accept}");
        assert_eq!(
            response.header("content-type"),
            Some("application/json"),
            "{accept}"
        );
    }
    assert_eq!(api.send(&get(EXISTING)).ok(200)["kind"], "ConfigMap");
}

#[test]
fn json_is_indented_on_request_and_for_curl() {
    let api = Api::shared();
    let expected = api.send(&get(EXISTING)).json();
    for (query, agent, is_indented) in [
        ("", "kubectl", false),
        ("?pretty=true", "kubectl", true),
        ("", "curl/8", true),
        ("?pretty=false", "curl/8", false),
    ] {
        let response = api.send(&get(format!("{EXISTING}{query}")).header("User-Agent", agent));
        assert_eq!(
            (response.text().starts_with("{\n  \""), response.json()),
            (is_indented, expected.clone())
        );
    }
}

#[test]
fn objects_and_long_lists_are_sent_as_yaml() {
    let api = Api::start();
    for name in ["a", "b", "c"] {
        let data = json!({ "long": "x ".repeat(40_000), "bool": "yes", "number": "010", "lines": " a\nb\n", "null": "~" });
        api.send(&post(
            CONFIG_MAPS,
            &json!({ "metadata": { "name": name }, "data": data }),
        ))
        .ok(201);
    }
    for (path, pointer) in [
        (format!("{CONFIG_MAPS}/a"), ""),
        (CONFIG_MAPS.to_owned(), "/items"),
    ] {
        let response = api.send(&get(&path).accept(YAML));
        assert_eq!(response.header("content-type"), Some(YAML));
        let parsed: serde_json::Value = serde_saphyr::from_str(&response.text()).unwrap();
        assert_eq!(
            parsed.pointer(pointer),
            api.send(&get(path)).json().pointer(pointer)
        );
    }
    assert_eq!(
        api.send(&get(format!("{CONFIG_MAPS}?watch=true")).accept(YAML))
            .status,
        406
    );
}

#[test]
fn a_review_has_no_table() {
    let request = post(
        "/apis/authentication.k8s.io/v1/selfsubjectreviews",
        &json!({}),
    );
    assert_eq!(
        Api::shared()
            .send(&request.accept("application/json;as=Table;v=v1;g=meta.k8s.io"))
            .status,
        406
    );
}

#[test]
fn an_unsupported_media_type_is_not_acceptable() {
    let api = Api::shared();
    for accept in [
        "text/html",
        "application/xml",
        "application/json;as=Unknown;v=v1;g=meta.k8s.io",
        "image/*",
    ] {
        for path in [EXISTING, CONFIG_MAPS] {
            let response = api.send(&get(path).accept(accept));
            response.assert_error_contains(
                406,
                "NotAcceptable",
                "only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf",
            );
        }
    }
}

#[test]
fn lists_can_be_returned_as_tables_or_as_metadata() {
    let api = Api::shared();
    let path = api.namespace("forms");
    api.create(&path, &config_map("a"));
    let version = api.read(&format!("{path}?limit=1"))["metadata"]["resourceVersion"].clone();
    let table = api
        .send(&get(format!("{path}?limit=1&includeObject=Metadata")).accept(TABLE))
        .ok(200);
    assert_eq!(
        (&table["kind"], &table["apiVersion"]),
        (&json!("Table"), &json!("meta.k8s.io/v1"))
    );
    assert_eq!(table["columnDefinitions"][0]["name"], "Name");
    assert_eq!(table["rows"][0]["cells"][0], "a");
    assert_eq!(table["rows"][0]["object"]["kind"], "PartialObjectMetadata");
    assert!(
        table["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .parse::<i64>()
            .unwrap()
            >= version.as_str().unwrap().parse().unwrap()
    );
    let whole = api
        .send(&get(format!("{path}?includeObject=Object")).accept(TABLE))
        .ok(200);
    assert_eq!(whole["rows"][0]["object"]["kind"], "ConfigMap");
    let none = api
        .send(&get(format!("{path}?includeObject=None")).accept(TABLE))
        .ok(200);
    assert!(
        none["rows"][0]
            .get("object")
            .is_none_or(serde_json::Value::is_null)
    );
    api.send(&get(format!("{path}?includeObject=Foo")).accept(TABLE))
        .assert_error_contains(400, "BadRequest", "");

    let metadata = api.send(&get(path.as_str()).accept(METADATA_LIST)).ok(200);
    assert_eq!(
        (&metadata["kind"], &metadata["apiVersion"]),
        (
            &json!("PartialObjectMetadataList"),
            &json!("meta.k8s.io/v1")
        )
    );
    assert_eq!(metadata["items"][0]["metadata"]["name"], "a");
    assert_eq!(metadata["items"][0].get("data"), None);
}

/// The response to a write can also be a table or metadata only.
#[test]
fn write_responses_use_the_requested_media_type() {
    let api = Api::shared();
    let path = api.namespace("written-forms");
    let table = api
        .send(&post(path.as_str(), &config_map("a")).accept(TABLE))
        .ok(201);
    assert_eq!(
        (&table["kind"], &table["rows"][0]["cells"][0]),
        (&json!("Table"), &json!("a"))
    );
    let metadata = api
        .send(&post(path.as_str(), &config_map("b")).accept(METADATA))
        .ok(201);
    assert_eq!(metadata["kind"], "PartialObjectMetadata");
}

#[test]
fn errors_are_json_even_if_a_table_is_requested() {
    let api = Api::shared();
    let response = api.send(&get(format!("{CONFIG_MAPS}/none")).accept(TABLE));
    response.assert_error(404, "NotFound", "configmaps \"none\" not found");
}

#[test]
fn a_scale_can_be_returned_as_a_table() {
    let api = Api::shared();
    let scale = format!("{DEPLOYMENTS}/there/scale");
    let table = api.send(&get(scale.as_str()).accept(TABLE)).ok(200);
    assert_eq!(table["kind"], "Table");
    assert_eq!(table["rows"][0]["cells"][0], "there");
    assert_eq!(api.read(&scale)["kind"], "Scale");
}

#[test]
fn a_body_may_be_yaml() {
    let api = Api::shared();
    let path = api.namespace("yaml");
    let text = "# a comment\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\ndata:\n  text: |\n    two\n    lines\n  quoted: '5'\n";
    for (name, media) in [("a", YAML), ("b", "application/yaml; charset=utf-8")] {
        let text = text.replace("name: a", &format!("name: {name}"));
        let created = api
            .send(&Request::new("POST", path.as_str()).with(media, text))
            .ok(201);
        assert_eq!(
            created["data"],
            json!({ "text": "two\nlines\n", "quoted": "5" })
        );
    }
}

#[test]
fn large_responses_are_compressed_if_the_client_accepts_gzip() {
    let api = Api::shared();
    let path = api.namespace("gzip");
    let mut object = config_map("a");
    object["data"] = json!({ "long": "x".repeat(200_000) });
    api.create(&path, &object);
    let plain = api.send(&get(format!("{path}/a")));
    assert_eq!(plain.header("content-encoding"), None);
    let compressed = api.send(&get(format!("{path}/a")).header("accept-encoding", "deflate, gzip"));
    assert_eq!(compressed.header("content-encoding"), Some("gzip"));
    assert!(compressed.body.len() < 20_000);
    let mut decompressed = Vec::new();
    GzDecoder::new(compressed.body.as_slice())
        .read_to_end(&mut decompressed)
        .unwrap();
    assert_eq!(decompressed, plain.body);
    let short = api.send(&get(EXISTING).header("accept-encoding", "gzip"));
    assert_eq!(short.header("content-encoding"), None);
}

#[test]
fn cross_site_requests_are_forbidden() {
    let api = Api::shared();
    let object = config_map("from-a-page");
    for (name, value) in [
        ("sec-fetch-site", "cross-site"),
        ("origin", "http://evil.example"),
        ("host", "evil.example"),
    ] {
        let read = api.send(&get(EXISTING).header(name, value));
        let written = api.send(&post(CONFIG_MAPS, &object).header(name, value));
        for response in [read, written] {
            assert_eq!(response.status, 403, "{name}: {}", response.text());
            assert_eq!(response.json()["reason"], "Forbidden");
        }
    }
    let written = api.send(&get(format!("{CONFIG_MAPS}/from-a-page")));
    assert_eq!(written.status, 404);
}
