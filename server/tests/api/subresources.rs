//! Subresources: status, scale, finalize, and those that need a kubelet.

use serde_json::json;

use super::harness::{Api, DEPLOYMENTS, PODS, deployment, error_tests, pod};
use super::http_client::{MERGE, delete, get, patch, post, put};

const SCALE: &str = "/apis/apps/v1/namespaces/default/deployments/there/scale";

fn scale(name: &str, replicas: i64) -> serde_json::Value {
    json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": { "name": name }, "spec": { "replicas": replicas } })
}

error_tests! {
    negative_scale_is_invalid: patch(MERGE, SCALE, r#"{"spec":{"replicas":-3}}"#)
        => 422 "Invalid" "Scale.autoscaling \"there\" is invalid: spec.replicas: Invalid value: -3: must be greater than or equal to 0";
    a_scale_of_another_name_is_a_bad_request: put(SCALE, &scale("other", 2))
        => 400 "BadRequest" "the name of the object (other) does not match the name on the URL (there)";
    a_scale_from_an_older_version_is_a_conflict:
        put(SCALE, &json!({ "metadata": { "name": "there", "resourceVersion": "1" }, "spec": { "replicas": 2 } }))
        => 409 "Conflict" "Operation cannot be fulfilled on deployments.apps \"there\": the object has been modified; please apply \
            your changes to the latest version and try again";
    deployment_body_for_scale_is_a_bad_request: put(SCALE, &deployment("there"))
        => 400 "BadRequest" "Deployment in version \"v1\" cannot be handled as a Scale: converting (v1.Deployment) to \
            (autoscaling.Scale): unknown conversion";
    negative_status_replicas_are_invalid: patch(MERGE, format!("{DEPLOYMENTS}/there/status"), r#"{"status":{"replicas":-3}}"#)
        => 422 "Invalid" "Deployment.apps \"there\" is invalid: status.replicas: Invalid value: -3: must be greater than or equal to 0";
    finalize_with_a_mismatched_name_is_a_bad_request:
        put("/api/v1/namespaces/default/finalize", &json!({ "metadata": { "name": "other" } }))
        => 400 "BadRequest" "the name of the object (other) does not match the name on the URL (default)";
    an_eviction_of_a_missing_object_is_not_found: post(format!("{PODS}/none/eviction"), &json!({ "metadata": { "name": "none" } }))
        => 404 "NotFound" "pods \"none\" not found";
    a_binding_of_a_missing_object_is_not_found:
        post(format!("{PODS}/none/binding"), &json!({ "metadata": { "name": "none" }, "target": { "name": "n" } }))
        => 404 "NotFound" "pods \"none\" not found";
}

#[test]
fn status_is_only_writable_through_its_subresource() {
    let api = Api::shared();
    let path = api
        .namespace("status")
        .replace("/api/v1", "/apis/apps/v1")
        .replace("configmaps", "deployments");
    let mut object = deployment("a");
    object["status"] = json!({ "replicas": 9 });
    let created = api.create(&path, &object);
    assert_ne!(created["status"]["replicas"], 9);
    let at = format!("{path}/a");
    let ignored = api
        .send(&patch(MERGE, at.as_str(), r#"{"status":{"replicas":7}}"#))
        .ok(200);
    assert_eq!(ignored, created);

    let both = r#"{"status":{"replicas":3},"spec":{"replicas":9}}"#;
    let written = api
        .send(&patch(MERGE, format!("{at}/status"), both))
        .ok(200);
    assert_eq!(written["status"]["replicas"], 3);
    assert_eq!(written["spec"], created["spec"]);
    assert_eq!(
        written["metadata"]["generation"],
        created["metadata"]["generation"]
    );
    assert_eq!(api.read(&format!("{at}/status")), written);

    let mut whole = written;
    whole["status"]["replicas"] = json!(4);
    whole["spec"]["replicas"] = json!(8);
    whole["metadata"]["name"] = json!("a");
    let written = api.send(&put(format!("{at}/status"), &whole)).ok(200);
    assert_eq!(
        (&written["status"]["replicas"], &written["spec"]),
        (&json!(4), &created["spec"])
    );
    api.send(&put(format!("{at}/status"), &whole))
        .assert_error_contains(409, "Conflict", "the object has been modified");
}

#[test]
fn a_scale_shows_and_changes_only_the_replicas() {
    let api = Api::shared();
    let path = api
        .namespace("scale")
        .replace("/api/v1", "/apis/apps/v1")
        .replace("configmaps", "deployments");
    let created = api.create(&path, &deployment("a"));
    let at = format!("{path}/a/scale");
    let initial = api.read(&at);
    assert_eq!(
        (&initial["kind"], &initial["apiVersion"]),
        (&json!("Scale"), &json!("autoscaling/v1"))
    );
    for name in [
        "name",
        "namespace",
        "uid",
        "resourceVersion",
        "creationTimestamp",
    ] {
        assert_eq!(
            initial["metadata"][name], created["metadata"][name],
            "{name}"
        );
    }
    assert_eq!(initial["spec"]["replicas"], 1);
    assert_eq!(
        initial["status"],
        json!({ "replicas": 0, "selector": "app=a" })
    );
    let scaled = api
        .send(&patch(MERGE, at.as_str(), r#"{"spec":{"replicas":3}}"#))
        .ok(200);
    assert_eq!(
        (&scaled["kind"], &scaled["spec"]["replicas"]),
        (&json!("Scale"), &json!(3))
    );
    assert_eq!(
        api.send(&put(at.as_str(), &scale("a", 0))).ok(200)["spec"]
            .get("replicas")
            .unwrap_or(&json!(0)),
        0
    );
    let after = api.read(&format!("{path}/a"));
    assert_eq!(after["spec"]["replicas"], 0);
    assert_eq!(after["spec"]["template"], created["spec"]["template"]);
    // A no-op write does not create a revision.
    api.send(&put(at.as_str(), &scale("a", 0))).ok(200);
    assert_eq!(api.read(&format!("{path}/a")), after);
}

#[test]
fn bindings_resource_binds_the_named_pod() {
    let api = Api::shared();
    let pods = api.namespace("bindings").replace("configmaps", "pods");
    let bindings = "/api/v1/namespaces/bindings/bindings";
    let created = api.create(&pods, &pod("a"));
    let mut binding = json!({
        "metadata": { "name": "a", "uid": "other", "labels": { "zone": "one" } },
        "target": { "kind": "Node", "name": "n" },
    });
    let message = "Operation cannot be fulfilled on pods \"a\": Precondition failed: UID in precondition: other, UID in object meta: ";
    api.send(&post(bindings, &binding))
        .assert_error_contains(409, "Conflict", message);
    binding["metadata"]["uid"] = created["metadata"]["uid"].clone();
    api.send(&post(format!("{bindings}?dryRun=All"), &binding))
        .ok(201);
    assert_eq!(api.read(&format!("{pods}/a")), created);
    api.send(&post(bindings, &binding)).ok(201);
    let bound = api.read(&format!("{pods}/a"));
    assert_eq!(bound["spec"]["nodeName"], "n");
    assert_eq!(bound["metadata"]["labels"]["zone"], "one");
    assert_eq!(bound["status"]["conditions"][0]["type"], "PodScheduled");
    assert!(api.stored("/registry/bindings/").is_empty());
}

/// Concurrent drains evict exactly as many pods as the disruption budget allows.
#[test]
fn concurrent_evictions_respect_the_disruption_budget() {
    const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let api = Api::shared();
    let pods = api.namespace("evictions").replace("configmaps", "pods");
    let budgets = "/apis/policy/v1/namespaces/evictions/poddisruptionbudgets";
    let spec = json!({ "minAvailable": 6, "selector": { "matchLabels": { "app": "web" } } });
    api.create(
        budgets,
        &json!({ "metadata": { "name": "guard" }, "spec": spec }),
    );
    let budget = format!("{budgets}/guard");
    let status = json!({ "status": {
        "observedGeneration": 1, "disruptionsAllowed": 2, "currentHealthy": 8, "desiredHealthy": 6, "expectedPods": 8 } });
    let status = patch(MERGE, format!("{budget}/status"), status.to_string());
    let running = json!({ "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] } });
    for name in NAMES {
        let mut one = pod(name);
        one["metadata"]["labels"] = json!({ "app": "web" });
        api.create(&pods, &one);
        let path = format!("{pods}/{name}/status");
        api.send(&patch(MERGE, path, running.to_string())).ok(200);
    }
    let evict = |name: &str| {
        let eviction = json!({ "metadata": { "name": name } });
        api.send(&post(format!("{pods}/{name}/eviction"), &eviction))
    };
    let message = "Cannot evict pod as it would violate the pod's disruption budget.";
    let unseen = evict(NAMES[0]).assert_error(429, "TooManyRequests", message);
    let cause = "The disruption budget guard is still being processed by the server.";
    assert_eq!(unseen["causes"][0]["message"], cause);
    api.send(&status).ok(200);

    let codes = std::thread::scope(|scope| {
        let evictions = NAMES.map(|name| scope.spawn(move || evict(name).status));
        evictions.map(|eviction| eviction.join().unwrap())
    });
    let count = |code: u16| codes.iter().filter(|one| **one == code).count();
    assert_eq!((count(201), count(429)), (2, 6), "{codes:?}");
    assert_eq!(api.read(&pods)["items"].as_array().unwrap().len(), 6);
    let counted = &api.read(&budget)["status"];
    assert_eq!(counted["disruptionsAllowed"], 0);
    let disrupted = counted["disruptedPods"].as_object().unwrap();
    assert_eq!(disrupted.len(), 2);

    // An unready pod does not count as healthy, so it can be evicted.
    let remaining = api.read(&pods)["items"][0]["metadata"]["name"].clone();
    let remaining = remaining.as_str().unwrap();
    let unready = r#"{"status":{"conditions":[{"type":"Ready","status":"False"}]}}"#;
    api.send(&patch(MERGE, format!("{pods}/{remaining}/status"), unready))
        .ok(200);
    assert_eq!(evict(remaining).status, 201);
}

/// Discovery lists these subresources because clients look for them there, but they cannot work without nodes.
#[test]
fn subresources_that_need_a_node_are_rejected_and_change_nothing() {
    let api = Api::shared();
    let namespace = api.namespace("without-nodes");
    let pods = namespace.replace("configmaps", "pods");
    let created = api.create(&pods, &pod("a"));
    let services = namespace.replace("configmaps", "services");
    let service = json!({ "metadata": { "name": "a" }, "spec": { "ports": [{ "port": 80 }] } });
    let service = api.create(&services, &service);
    let node = api.create(
        "/api/v1/nodes",
        &json!({ "metadata": { "name": "without-nodes" } }),
    );
    let paths = [
        format!("{pods}/a/log"),
        format!("{pods}/a/exec"),
        format!("{pods}/a/attach"),
        format!("{pods}/a/portforward"),
        format!("{pods}/a/proxy"),
        format!("{services}/a/proxy"),
        "/api/v1/nodes/without-nodes/proxy".to_owned(),
    ];
    for path in &paths {
        let status = json!({ "metadata": { "name": "a" }, "status": { "phase": "Failed" } });
        for request in [
            get(path.as_str()),
            post(path.as_str(), &json!({})),
            put(path.as_str(), &status),
            patch(MERGE, path.as_str(), status.to_string()),
            delete(path.as_str()),
        ] {
            let response = api.send(&request);
            // The log of a pod without a node is empty.
            let is_empty_log =
                request.method == "GET" && path.ends_with("/log") && response.body.is_empty();
            let is_rejected = response.status > 300 || is_empty_log;
            assert!(
                is_rejected,
                "{} {path}: {} {}",
                request.method,
                response.status,
                response.text()
            );
        }
    }
    assert_eq!(api.read(&format!("{pods}/a")), created);
    assert_eq!(api.read(&format!("{services}/a")), service);
    assert_eq!(api.read("/api/v1/nodes/without-nodes"), node);
}
