//! Discovery and OpenAPI documents, and their cache validation.

use serde_json::{Value, json};

use super::harness::Api;
use super::http_client::get;

const AGGREGATED: &str =
    "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";

#[test]
fn aggregated_discovery_is_cached_by_its_etag() {
    let api = Api::shared();
    for path in ["/api", "/apis"] {
        let response = api.send(&get(path).accept(AGGREGATED));
        let document = response.ok(200);
        assert_eq!(
            (&document["kind"], &document["apiVersion"]),
            (
                &json!("APIGroupDiscoveryList"),
                &json!("apidiscovery.k8s.io/v2")
            )
        );
        assert_eq!(
            response.header("content-type"),
            Some("application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList")
        );
        assert_eq!(response.header("vary"), Some("Accept"));
        assert_eq!(response.header("cache-control"), Some("public"));
        let tag = response.header("etag").unwrap();
        let hash = tag.trim_matches('"');
        assert_eq!((hash.len(), tag.len()), (128, 130));
        assert!(
            hash.bytes()
                .all(|digit| digit.is_ascii_digit() || (b'A'..=b'F').contains(&digit))
        );

        let again = api.send(&get(path).accept(AGGREGATED).header("if-none-match", tag));
        assert_eq!((again.status, again.body.len()), (304, 0));
        // Clients would overwrite the content type of their cached document with this one.
        assert_eq!(again.header("content-type"), None);
        assert_eq!(again.header("etag"), Some(tag));
        let other = api.send(
            &get(path)
                .accept(AGGREGATED)
                .header("if-none-match", "\"OTHER\""),
        );
        assert_eq!(other.ok(200), document);
        let several = api.send(
            &get(path)
                .accept(AGGREGATED)
                .header("if-none-match", format!("\"OTHER\", {tag}")),
        );
        assert_eq!(several.status, 304);
    }
}

#[test]
fn older_clients_get_unaggregated_discovery() {
    let api = Api::shared();
    for accept in [
        "application/json",
        "*/*",
        "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json",
    ] {
        assert_eq!(
            api.send(&get("/api").accept(accept)).ok(200)["kind"],
            "APIVersions",
            "{accept}"
        );
        assert_eq!(
            api.send(&get("/apis").accept(accept)).ok(200)["kind"],
            "APIGroupList",
            "{accept}"
        );
    }
    assert_eq!(
        api.read("/apis/apps")["preferredVersion"]["groupVersion"],
        "apps/v1"
    );
    assert_eq!(api.send(&get("/apis/none")).status, 404);
}

#[test]
fn unaggregated_discovery_shows_the_kinds_of_subresources() {
    let api = Api::shared();
    let subresource_gvk = |path: &str, name: &str| {
        let list = api.read(path);
        let found = list["resources"]
            .as_array()
            .unwrap()
            .iter()
            .find(|one| one["name"] == name);
        let found = found.unwrap_or_else(|| panic!("no {name}"));
        let text = |field: &str| found[field].as_str().unwrap_or_default().to_owned();
        [text("group"), text("version"), text("kind")]
    };
    assert_eq!(
        subresource_gvk("/api/v1", "pods/eviction"),
        ["policy", "v1", "Eviction"]
    );
    assert_eq!(
        subresource_gvk("/api/v1", "serviceaccounts/token"),
        ["authentication.k8s.io", "v1", "TokenRequest"]
    );
    assert_eq!(subresource_gvk("/api/v1", "pods/binding")[2], "Binding");
    assert_eq!(
        subresource_gvk("/apis/apps/v1", "deployments/scale"),
        ["autoscaling", "v1", "Scale"]
    );
    assert_eq!(
        subresource_gvk("/api/v1", "replicationcontrollers/scale"),
        ["autoscaling", "v1", "Scale"]
    );
}

/// Aggregated and unaggregated discovery list the same resources, and all of them are served.
#[test]
fn every_resource_in_discovery_is_served() {
    let api = Api::shared();
    let mut count = 0;
    for path in ["/api", "/apis"] {
        let document = api.send(&get(path).accept(AGGREGATED)).ok(200);
        for group in document["items"].as_array().unwrap() {
            let name = group["metadata"]["name"].as_str().unwrap_or_default();
            for version in group["versions"].as_array().unwrap() {
                assert_eq!(version["freshness"], "Current");
                let root = if name.is_empty() {
                    format!("/api/{}", version["version"].as_str().unwrap())
                } else {
                    format!("/apis/{name}/{}", version["version"].as_str().unwrap())
                };
                let plain = api.read(&root);
                let names: Vec<&Value> = plain["resources"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|one| &one["name"])
                    .collect();
                for resource in version["resources"].as_array().unwrap() {
                    assert!(names.contains(&&resource["resource"]), "{resource}");
                    let is_listable = resource["verbs"]
                        .as_array()
                        .unwrap()
                        .contains(&json!("list"));
                    let response = api.send(&get(format!(
                        "{root}/{}",
                        resource["resource"].as_str().unwrap()
                    )));
                    assert_eq!(
                        response.status,
                        if is_listable { 200 } else { 405 },
                        "{resource}"
                    );
                    count += usize::from(is_listable);
                }
            }
        }
    }
    assert!(count > 50, "{count}");
}

#[test]
fn an_openapi_document_can_be_cached_under_its_hash() {
    let api = Api::shared();
    let index = api.read("/openapi/v3");
    let url = index["paths"]["apis/apps/v1"]["serverRelativeURL"]
        .as_str()
        .unwrap()
        .to_owned();
    let hash = url
        .strip_prefix("/openapi/v3/apis/apps/v1?hash=")
        .unwrap()
        .to_owned();
    let response = api.send(&get(url.as_str()));
    response.ok(200);
    assert_eq!(response.header("cache-control"), Some("public, immutable"));
    assert_eq!(response.header("vary"), Some("Accept"));
    assert!(response.header("expires").unwrap().ends_with(" GMT"));
    let tag = response.header("etag").unwrap();
    assert_eq!(tag.trim_matches('"'), hash);
    let again = api.send(&get(url.as_str()).header("if-none-match", tag));
    assert_eq!(
        (again.status, again.body.len(), again.header("content-type")),
        (304, 0, None)
    );

    let wrong = api.send(&get("/openapi/v3/apis/apps/v1?hash=wrong"));
    assert_eq!(
        (wrong.status, wrong.header("location")),
        (301, Some(url.as_str()))
    );
    let without = api.send(&get("/openapi/v3/apis/apps/v1"));
    assert_eq!(without.body, response.body);
    assert_ne!(without.header("cache-control"), Some("public, immutable"));
    assert_eq!(without.header("expires"), None);
    api.send(&get("/openapi/v3/apis/none/v1")).assert_error(
        404,
        "NotFound",
        "the server could not find the requested resource",
    );
}

#[test]
fn every_group_version_has_an_openapi_document() {
    let api = Api::shared();
    let index = api.read("/openapi/v3");
    let paths = index["paths"].as_object().unwrap();
    assert!(paths.contains_key("api/v1"));
    for group in api.read("/apis")["groups"].as_array().unwrap() {
        for version in group["versions"].as_array().unwrap() {
            let name = format!("apis/{}", version["groupVersion"].as_str().unwrap());
            assert!(paths.contains_key(&name), "{name}");
        }
    }
    let core = api.read(paths["api/v1"]["serverRelativeURL"].as_str().unwrap());
    let change = &core["paths"]["/api/v1/namespaces/{namespace}/configmaps/{name}"]["patch"];
    let parameters = change["parameters"].as_array().unwrap();
    for name in ["dryRun", "fieldManager", "fieldValidation", "force"] {
        assert!(parameters.iter().any(|one| one["name"] == name), "{name}");
    }
    assert_eq!(
        change["x-kubernetes-group-version-kind"],
        json!({ "group": "", "version": "v1", "kind": "ConfigMap" })
    );
}

#[test]
fn major_and_minor_version_are_integers() {
    let api = Api::shared();
    let version = api.read("/version");
    assert_eq!(
        (&version["major"], &version["minor"]),
        (&json!("1"), &json!("37"))
    );
    assert!(
        version["gitVersion"]
            .as_str()
            .unwrap()
            .starts_with("v1.37.")
    );
    for path in [
        "/healthz",
        "/livez",
        "/readyz",
        "/readyz/ping",
        "/livez/ping",
    ] {
        let response = api.send(&get(path));
        assert_eq!(
            (response.status, response.text().as_str()),
            (200, "ok"),
            "{path}"
        );
    }
}
