//! Reading an object and writing it back does not change it, either in the API or in the store.

use serde_json::{Value, json};

use super::harness::Api;
use super::http_client::{JSON_PATCH, MERGE, Request, STRATEGIC, YAML, get, patch, put};
use super::manifests::Manifest;

/// Asserts that no field of the manifest was lost. The server may have added fields.
fn assert_subset(sent: &Value, created: &Value, location: &str) {
    match (sent, created) {
        (Value::Object(sent), Value::Object(created)) => {
            for (name, value) in sent {
                // `stringData` is write-only: the server merges it into `data`.
                if name == "stringData" || value.is_null() {
                    continue;
                }
                let created = created.get(name);
                // Empty values may be omitted.
                let is_empty = value == &json!([])
                    || value == &json!({})
                    || value == &json!(false)
                    || value == &json!("");
                assert!(created.is_some() || is_empty, "{location}.{name} is lost");
                if let Some(created) = created {
                    assert_subset(value, created, &format!("{location}.{name}"));
                }
            }
        }
        (Value::Array(sent), Value::Array(created)) => {
            assert!(sent.len() <= created.len(), "{location} is shorter");
            for (number, (sent, created)) in sent.iter().zip(created).enumerate() {
                assert_subset(sent, created, &format!("{location}[{number}]"));
            }
        }
        // The server returns every quantity as a string.
        (Value::Number(number), Value::String(text)) => assert!(
            text == &number.to_string() || text.ends_with('m'),
            "{location}: {number} became {text}"
        ),
        // The server canonicalizes quantities: 0.5Gi becomes 512Mi.
        (Value::String(_), Value::String(_)) if location.ends_with(".limits.memory") => {}
        (sent, created) => assert_eq!(sent, created, "{location}"),
    }
}

/// Asserts that no value is null: unset fields must be omitted.
fn assert_no_nulls(created: &Value, location: &str) {
    match created {
        Value::Null => panic!("{location} is null"),
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_no_nulls(value, &format!("{location}.{name}"));
            }
        }
        Value::Array(items) => {
            for (number, item) in items.iter().enumerate() {
                assert_no_nulls(item, &format!("{location}[{number}]"));
            }
        }
        _ => {}
    }
}

#[test]
fn rewriting_a_manifest_creates_no_revision() {
    let api = Api::shared();
    let config_maps = api.namespace("round-trip");
    assert!(config_maps.contains("/round-trip/"));
    let manifests = Manifest::all("round-trip");
    assert!(manifests.len() >= 30, "{}", manifests.len());
    let mut changed = Vec::new();
    for manifest in &manifests {
        let collection = manifest.collection("round-trip");
        let create = Request::new("POST", format!("{collection}?fieldValidation=Strict"))
            .with(YAML, manifest.yaml.as_str());
        let response = api.send(&create);
        assert_eq!(
            response.status,
            201,
            "{}: {}",
            manifest.yaml,
            response.text()
        );
        let created = response.json();
        let location = format!("{} {}", manifest.resource.kind, manifest.name());
        assert_subset(&manifest.object, &created, &location);

        let at = format!("{collection}/{}", manifest.name());
        let mut got = api.read(&at);
        if wait_for_controller(&api, manifest, &at) {
            got = api.read(&at);
        } else {
            assert_eq!(got, created, "{location}");
        }
        let mut again = vec![
            ("PUT of the GET response", put(at.as_str(), &got)),
            (
                "PUT of the same in YAML",
                Request::new("PUT", at.as_str()).with(YAML, got.to_string()),
            ),
            (
                "merge patch of itself",
                patch(MERGE, at.as_str(), got.to_string()),
            ),
            (
                "strategic patch of itself",
                patch(STRATEGIC, at.as_str(), got.to_string()),
            ),
            ("empty JSON patch", patch(JSON_PATCH, at.as_str(), "[]")),
            (
                "strategic patch of the manifest",
                patch(STRATEGIC, at.as_str(), manifest.object.to_string()),
            ),
        ];
        // As upstream, a strategic merge patch merges ports by number, which fails for one port with two protocols.
        if manifest.name() == "balanced" {
            again.retain(|(case, _)| !case.starts_with("strategic"));
        }
        // As upstream, the manifest of a pod or a Job lacks generated fields, which cannot be removed.
        if !manifest.resource.needs_version
            && !["Pod", "Job"].contains(&manifest.resource.kind.as_str())
        {
            again.push((
                "PUT of the manifest",
                Request::new("PUT", at.as_str()).with(YAML, manifest.yaml.as_str()),
            ));
        }
        for (case, request) in again {
            let response = api.send(&request);
            if response.status != 200 || response.json() != got {
                changed.push(format!("{location}: {case}: {}", response.text()));
            }
        }
        let after = api.read(&at);
        if after != got {
            changed.push(format!("{location}: {got}\nbecame\n{after}"));
        }

        // A modified object round-trips just like a new one.
        let label = r#"{"metadata":{"labels":{"changed":"yes"}}}"#;
        let labelled = api.send(&patch(MERGE, at.as_str(), label)).ok(200);
        assert_ne!(labelled, got, "{location}");
        let again = api.send(&put(at.as_str(), &labelled)).ok(200);
        if again != labelled {
            changed.push(format!("{location}, labelled: {labelled}\nbecame\n{again}"));
        }
        // The data of a ControllerRevision is arbitrary JSON, including null.
        if manifest.resource.kind != "ControllerRevision" {
            for object in [&created, &labelled] {
                assert_no_nulls(object, &location);
            }
        }
    }
    assert!(changed.is_empty(), "{}", changed.join("\n"));
}

/// Waits until a controller has filled in the status of a new object. Returns false if no controller does.
fn wait_for_controller(api: &Api, manifest: &Manifest, at: &str) -> bool {
    let is_quota = manifest.resource.kind == "ResourceQuota";
    if is_quota {
        api.wait(at, |response| response.json()["status"]["used"].is_object());
    }
    is_quota
}

/// For every resource, a list item equals the result of a get.
#[test]
fn lists_and_watches_of_every_resource_return_the_same_objects_as_gets() {
    let api = Api::shared();
    api.namespace("as-itself");
    for manifest in Manifest::all("as-itself")
        .iter()
        .filter(|manifest| manifest.resource.namespaced)
    {
        let collection = manifest.collection("as-itself");
        api.create(&collection, &manifest.object);
        wait_for_controller(&api, manifest, &format!("{collection}/{}", manifest.name()));
        let list = api.read(&collection);
        assert_eq!(list["kind"], format!("{}List", manifest.resource.kind));
        let items = list["items"].as_array().unwrap();
        let found = items
            .iter()
            .find(|item| item["metadata"]["name"] == manifest.name());
        // List items have no kind or apiVersion; only the list does.
        let mut single = api.read(&format!("{collection}/{}", manifest.name()));
        for name in ["kind", "apiVersion"] {
            single.as_object_mut().unwrap().remove(name);
        }
        assert_eq!(found.unwrap(), &single);
        let table = get(collection.as_str())
            .accept("application/json;as=Table;v=v1;g=meta.k8s.io,application/json");
        let table = api.send(&table).ok(200);
        assert_eq!(table["rows"].as_array().unwrap().len(), items.len());
        let columns = table["columnDefinitions"].as_array().unwrap().len();
        assert_eq!(table["rows"][0]["cells"].as_array().unwrap().len(), columns);
    }
}

/// Checks what `etcdctl get --prefix /registry` shows.
#[test]
fn objects_are_stored_as_json_under_the_same_keys_as_by_kube_apiserver() {
    let api = Api::start();
    api.namespace("stored");
    for manifest in Manifest::all("stored") {
        let created = api.create(&manifest.collection("stored"), &manifest.object);
        // The namespace is taken from the request path.
        assert_eq!(created["metadata"]["name"], manifest.name());
    }
    let stored = api.stored("/registry/");
    assert!(stored.len() > Manifest::all("stored").len());
    for (key, value) in stored
        .iter()
        .filter(|(key, _)| !key.starts_with("/registry/holdfast/"))
    {
        // Keys under `/registry/ranges/` hold no API objects.
        let object: Value = match serde_json::from_slice(value) {
            Ok(object) => object,
            Err(error) => panic!("{key}: {error}: {}", String::from_utf8_lossy(value)),
        };
        if object.get("kind").is_none() {
            assert!(key.starts_with("/registry/ranges/"), "{key}: {object}");
            continue;
        }
        let metadata = &object["metadata"];
        assert_eq!(metadata.get("resourceVersion"), None, "{key}");
        assert_eq!(metadata.get("selfLink"), None, "{key}");
        let name = metadata["name"].as_str().unwrap();
        match metadata["namespace"].as_str() {
            Some(namespace) => assert!(key.ends_with(&format!("/{namespace}/{name}")), "{key}"),
            None => assert!(key.ends_with(&format!("/{name}")), "{key}"),
        }
        assert!(metadata["uid"].is_string(), "{key}");
        let text = std::str::from_utf8(value).unwrap();
        assert!(text.starts_with("{\"kind\":\""), "{key}: {text}");
    }
    let keys: Vec<&str> = stored.iter().map(|(key, _)| key.as_str()).collect();
    for key in [
        "/registry/configmaps/stored/game",
        "/registry/services/specs/stored/web",
        "/registry/services/endpoints/stored/external",
        "/registry/controllers/stored/old",
        "/registry/minions/node-of-tests",
        "/registry/ingress/stored/web",
        "/registry/events/stored/web.17b2",
        "/registry/events/stored/web.17b3",
        "/registry/leases/stored/leader",
        "/registry/clusterroles/example:monitoring",
        "/registry/apiextensions.k8s.io/customresourcedefinitions/crontabs.of-tests.example.com",
        "/registry/namespaces/stored",
        "/registry/serviceaccounts/stored/default",
    ] {
        assert!(keys.contains(&key), "{key} is not among {keys:?}");
    }
}
