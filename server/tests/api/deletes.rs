//! Deletion: preconditions, finalizers, grace periods, collections and propagation to dependents.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::http;
use serde_json::{Value, json};

use super::harness::{Api, CONFIG_MAPS, config_map, config_map_with, error_tests, pod};
use super::http_client::{JSON, MERGE, Request, delete, get, patch, post, post_raw};

const EXISTING: &str = "/api/v1/namespaces/default/configmaps/not-deleted";

fn delete_with(path: impl Into<String>, options: &Value) -> Request {
    delete(path).with(JSON, options.to_string())
}

fn options(text: &str) -> String {
    format!("DeleteOptions.meta.k8s.io \"\" is invalid: {text}")
}

error_tests! {
    unknown_propagation_policy_is_invalid: delete_with(EXISTING, &json!({ "propagationPolicy": "Foo" }))
        => 422 "Invalid" &options("propagationPolicy: Unsupported value: \"Foo\": supported values: \"Foreground\", \"Background\", \
            \"Orphan\", \"nil\"");
    unknown_propagation_policy_in_the_query_is_invalid: delete(format!("{EXISTING}?propagationPolicy=Foo"))
        => 422 "Invalid" &options("propagationPolicy: Unsupported value: \"Foo\": supported values: \"Foreground\", \"Background\", \
            \"Orphan\", \"nil\"");
    orphan_dependents_and_propagation_policy_are_mutually_exclusive:
        delete_with(EXISTING, &json!({ "propagationPolicy": "Orphan", "orphanDependents": true }))
        => 422 "Invalid" &options("propagationPolicy: Invalid value: \"Orphan\": orphanDependents and deletionPropagation cannot \
            be both set");
    unknown_dry_run_value_in_the_body_is_invalid: delete_with(EXISTING, &json!({ "dryRun": ["Foo"] }))
        => 422 "Invalid" &options("dryRun: Unsupported value: [\"Foo\"]: supported values: \"All\"");
    non_numeric_grace_period_is_a_bad_request: delete(format!("{EXISTING}?gracePeriodSeconds=abc"))
        => 400 "BadRequest" "strconv.ParseInt: parsing \"abc\": invalid syntax";
    truncated_delete_options_are_a_bad_request: delete(EXISTING).with(JSON, "{")
        => 400 "BadRequest" "the object provided is unrecognized (must be of type DeleteOptions): couldn't get version/kind; \
            json parse error: unexpected end of JSON input ({)";
}

#[test]
fn invalid_delete_options_are_rejected() {
    let api = Api::shared();
    api.send(&delete_with(
        EXISTING,
        &json!({ "kind": "Pod", "apiVersion": "v1" }),
    ))
    .assert_error_contains(400, "BadRequest", "");
    let response = api.send(&delete_with(
        EXISTING,
        &json!({ "gracePeriodSeconds": "x" }),
    ));
    response.assert_error_contains(
        400,
        "BadRequest",
        "cannot unmarshal string into Go struct field DeleteOptions.gracePeriodSeconds",
    );
    let response = api.send(&delete(EXISTING).with("text/plain", "x"));
    response.assert_error_contains(
        415,
        "UnsupportedMediaType",
        "the body of the request was in an unknown format",
    );
    api.read(EXISTING);
}

#[test]
fn a_failed_precondition_is_a_conflict() {
    let api = Api::shared();
    let existing = api.read(EXISTING);
    let text = |name: &str| existing["metadata"][name].as_str().unwrap();
    let uid = api.send(&delete_with(
        EXISTING,
        &json!({ "preconditions": { "uid": "other" } }),
    ));
    uid.assert_error_contains(409, "Conflict", text("uid"));
    let version = api.send(&delete_with(
        EXISTING,
        &json!({ "preconditions": { "resourceVersion": "1" } }),
    ));
    version.assert_error_contains(409, "Conflict", text("resourceVersion"));

    let path = api.namespace("preconditions");
    let created = api.create(&path, &config_map("a"));
    let matching = json!({ "preconditions": {
        "uid": created["metadata"]["uid"], "resourceVersion": created["metadata"]["resourceVersion"] } });
    api.send(&delete_with(format!("{path}/a"), &matching))
        .ok(200);
}

#[test]
fn a_delete_returns_a_success_status_or_the_deleted_object() {
    let api = Api::shared();
    let path = api.namespace("success");
    let created = api.create(&path, &config_map("a"));
    let response = api.send(&delete(format!("{path}/a"))).ok(200);
    assert_eq!(
        response,
        json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success",
            "details": { "name": "a", "kind": "configmaps", "uid": created["metadata"]["uid"] } })
    );
    // Some resources return the deleted object instead.
    let pods = path.replace("configmaps", "pods");
    let created = api.create(&pods, &pod("a"));
    let response = api.send(&delete(format!("{pods}/a"))).ok(200);
    assert_eq!(
        (&response["kind"], &response["metadata"]["uid"]),
        (&json!("Pod"), &created["metadata"]["uid"])
    );
    api.send(&get(format!("{pods}/a")))
        .assert_error(404, "NotFound", "pods \"a\" not found");
}

#[test]
fn finalizer_blocks_deletion_until_it_is_removed() {
    let api = Api::shared();
    let path = api.namespace("finalizers");
    let at = format!("{path}/a");
    api.create(
        &path,
        &config_map_with(
            "a",
            "finalizers",
            json!(["example.com/one", "example.com/two"]),
        ),
    );
    let marked = api.send(&delete(at.as_str())).ok(200);
    assert_eq!(marked["kind"], "ConfigMap");
    assert!(marked["metadata"]["deletionTimestamp"].is_string());
    assert_eq!(marked["metadata"]["deletionGracePeriodSeconds"], 0);
    // A second delete changes nothing.
    assert_eq!(api.send(&delete(at.as_str())).ok(200), marked);
    let again = api.send(&post(path.as_str(), &config_map("a")));
    let message = "object is being deleted: configmaps \"a\" already exists";
    again.assert_error(409, "AlreadyExists", message);
    let set = |finalizers: Value| {
        let text = json!({ "metadata": { "finalizers": finalizers } }).to_string();
        api.send(&patch(MERGE, at.as_str(), text))
    };
    set(json!(["example.com/one", "example.com/two", "example.com/new"])).assert_error(
        422,
        "Invalid",
        "ConfigMap \"a\" is invalid: metadata.finalizers: Forbidden: no new finalizers can be added if the object is being \
         deleted, found new finalizers []string{\"example.com/new\"}",
    );
    assert_eq!(
        set(json!(["example.com/two"])).ok(200)["metadata"]["finalizers"],
        json!(["example.com/two"])
    );
    // The deletion cannot be undone, but other changes are allowed.
    let undelete = r#"{"metadata":{"deletionTimestamp":null,"labels":{"still":"here"}}}"#;
    let kept = api.send(&patch(MERGE, at.as_str(), undelete)).ok(200);
    assert_eq!(
        kept["metadata"]["deletionTimestamp"],
        marked["metadata"]["deletionTimestamp"]
    );
    assert_eq!(kept["metadata"]["labels"]["still"], "here");
    set(Value::Null).ok(200);
    api.send(&get(at.as_str()))
        .assert_error(404, "NotFound", "configmaps \"a\" not found");
}

/// A new leader lists all objects in pages.
#[test]
fn garbage_collector_finds_dependents_beyond_the_first_page_after_a_restart() {
    const OTHERS: usize = 1_100;
    let api = Api::start();
    let owner = api.create(CONFIG_MAPS, &config_map("owner"));
    let mut connection = api.connect();
    for number in 0..OTHERS {
        let other = post(CONFIG_MAPS, &config_map(&format!("other-{number}")));
        assert_eq!(connection.call(&other).unwrap().status, 201);
    }
    let uid = &owner["metadata"]["uid"];
    let owners = json!([{ "apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid }]);
    api.create(
        CONFIG_MAPS,
        &config_map_with("zzz", "ownerReferences", owners),
    );
    let api = api.restart();
    api.send(&delete(format!("{CONFIG_MAPS}/owner"))).ok(200);
    api.wait_until_gone(&format!("{CONFIG_MAPS}/zzz"));
}

#[test]
fn pvc_protection_blocks_deletion_while_a_scheduled_pod_uses_the_claim() {
    let api = Api::shared();
    let pods = api.namespace("claims").replace("configmaps", "pods");
    let claims = pods.replace("pods", "persistentvolumeclaims");
    let claim = |name: &str| {
        json!({ "metadata": { "name": name }, "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } } })
    };
    // The controller processes them in this order.
    for name in ["a-used", "b-free"] {
        let created = api.create(&claims, &claim(name));
        let protected = json!(["kubernetes.io/pvc-protection"]);
        assert_eq!(created["metadata"]["finalizers"], protected);
    }
    let mut user = pod("user");
    user["spec"]["nodeName"] = json!("n");
    user["spec"]["volumes"] =
        json!([{ "name": "data", "persistentVolumeClaim": { "claimName": "a-used" } }]);
    api.create(&pods, &user);
    for name in ["a-used", "b-free"] {
        let deleted = api.send(&delete(format!("{claims}/{name}"))).ok(200);
        assert!(deleted["metadata"]["deletionTimestamp"].is_string());
    }
    api.wait_until_gone(&format!("{claims}/b-free"));
    api.read(&format!("{claims}/a-used"));
    api.send(&delete(format!("{pods}/user?gracePeriodSeconds=0")))
        .ok(200);
    api.wait_until_gone(&format!("{claims}/a-used"));
}

#[test]
fn deleting_a_job_orphans_its_pods_by_default() {
    let api = Api::shared();
    let pods = api.namespace("jobs").replace("configmaps", "pods");
    let jobs = "/apis/batch/v1/namespaces/jobs/jobs";
    let template = json!({ "spec": {
        "restartPolicy": "Never", "containers": [{ "name": "main", "image": "example/app:1" }] } });
    let job = json!({ "metadata": { "name": "a" }, "spec": { "template": template } });
    let create_job_and_pod = |name: &str| {
        let owner = &api.create(jobs, &job)["metadata"]["uid"];
        let owner = json!([{ "apiVersion": "batch/v1", "kind": "Job", "name": "a", "uid": owner }]);
        let mut owned = pod(name);
        owned["metadata"]["ownerReferences"] = owner;
        api.create(&pods, &owned);
    };
    create_job_and_pod("stays");
    let deleted = api.send(&delete(format!("{jobs}/a")));
    deleted.ok(200);
    let warning = "299 - \"child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to \
                   remove them or set propagationPolicy=Orphan to suppress this warning\"";
    assert_eq!(deleted.warnings(), [warning]);
    api.wait_until_gone(&format!("{jobs}/a"));
    let remaining = api.read(&format!("{pods}/stays"));
    assert_eq!(remaining["metadata"].get("ownerReferences"), None);

    create_job_and_pod("goes");
    let deleted = api.send(&delete(format!("{jobs}/a?propagationPolicy=Background")));
    deleted.ok(200);
    assert!(deleted.warnings().is_empty());
    api.wait_until_gone(&format!("{pods}/goes"));
}

#[test]
fn deleting_a_collection_deletes_only_the_selected_objects() {
    let api = Api::shared();
    let path = api.namespace("collection");
    for (name, label) in [("a", "yes"), ("b", "yes"), ("c", "no")] {
        api.create(
            &path,
            &config_map_with(name, "labels", json!({ "goes": label })),
        );
    }
    let deleted = api
        .send(&delete(format!("{path}?labelSelector=goes%3Dyes")))
        .ok(200);
    assert_eq!(deleted["kind"], "ConfigMapList");
    let names: Vec<&Value> = deleted["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| &item["metadata"]["name"])
        .collect();
    assert_eq!(names, ["a", "b"]);
    let remaining = api.read(&format!("{path}?labelSelector=goes"));
    assert_eq!(remaining["items"].as_array().unwrap().len(), 1);
    api.send(&delete(format!("{path}?labelSelector=%3D%3D")))
        .assert_error_contains(400, "BadRequest", "");
    api.read(&format!("{path}/c"));
}

#[test]
fn the_grace_period_of_a_pod_can_only_be_shortened() {
    let api = Api::shared();
    let path = api.namespace("grace").replace("configmaps", "pods");
    let mut with_node = pod("a");
    with_node["spec"]["nodeName"] = json!("n");
    api.create(&path, &with_node);
    let grace = |query: &str| {
        let response = api.send(&delete(format!("{path}/a{query}"))).ok(200);
        response["metadata"]["deletionGracePeriodSeconds"]
            .as_i64()
            .unwrap()
    };
    assert_eq!(grace(""), 30);
    assert_eq!(grace("?gracePeriodSeconds=10"), 10);
    assert_eq!(grace("?gracePeriodSeconds=20"), 10);
    assert_eq!(grace("?gracePeriodSeconds=-5"), 1);
    api.send(&delete(format!("{path}/a?gracePeriodSeconds=0")))
        .ok(200);
    api.send(&get(format!("{path}/a")))
        .assert_error(404, "NotFound", "pods \"a\" not found");
}

/// Creates an owner with two dependents, one of which has a second owner.
fn create_owner_with_dependents(api: &Api, namespace: &str) -> String {
    let path = api.namespace(namespace);
    let reference = |name: &str| {
        let owner = api.create(&path, &config_map(name));
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": owner["metadata"]["uid"],
            "blockOwnerDeletion": true })
    };
    let (owner, other) = (reference("owner"), reference("other"));
    api.create(
        &path,
        &config_map_with("child", "ownerReferences", json!([owner])),
    );
    api.create(
        &path,
        &config_map_with("shared", "ownerReferences", json!([owner, other])),
    );
    path
}

#[test]
fn background_deletion_deletes_dependents_after_the_owner() {
    let api = Api::shared();
    let path = create_owner_with_dependents(&api, "background");
    assert_eq!(
        api.send(&delete_with(
            format!("{path}/owner"),
            &json!({ "propagationPolicy": "Background" })
        ))
        .ok(200)["status"],
        "Success"
    );
    assert_eq!(api.send(&get(format!("{path}/owner"))).status, 404);
    api.wait_until_gone(&format!("{path}/child"));
    api.read(&format!("{path}/shared"));
}

#[test]
fn foreground_deletion_deletes_dependents_before_the_owner() {
    let api = Api::shared();
    let path = create_owner_with_dependents(&api, "foreground");
    // The owner remains for as long as a finalizer blocks a dependent.
    let set_finalizers = |finalizers: Value| {
        let text = json!({ "metadata": { "finalizers": finalizers } }).to_string();
        api.send(&patch(MERGE, format!("{path}/child"), text))
            .ok(200);
    };
    set_finalizers(json!(["example.com/held"]));
    let marked = api
        .send(&delete_with(
            format!("{path}/owner"),
            &json!({ "propagationPolicy": "Foreground" }),
        ))
        .ok(200);
    assert_eq!(
        marked["metadata"]["finalizers"],
        json!(["foregroundDeletion"])
    );
    assert!(marked["metadata"]["deletionTimestamp"].is_string());
    api.wait(&format!("{path}/child"), |response| {
        response.json()["metadata"]["deletionTimestamp"].is_string()
    });
    api.read(&format!("{path}/owner"));
    set_finalizers(Value::Null);
    api.wait_until_gone(&format!("{path}/owner"));
    assert_eq!(api.send(&get(format!("{path}/child"))).status, 404);
    api.read(&format!("{path}/shared"));
}

#[test]
fn orphaning_removes_only_the_deleted_owner_from_dependents() {
    let api = Api::shared();
    for (namespace, request) in [
        (
            "orphan",
            (String::new(), json!({ "propagationPolicy": "Orphan" })),
        ),
        (
            "orphan-by-query",
            ("?propagationPolicy=Orphan".to_owned(), Value::Null),
        ),
        (
            "orphan-the-old-way",
            (String::new(), json!({ "orphanDependents": true })),
        ),
        (
            "orphan-the-old-way-by-query",
            ("?orphanDependents=true".to_owned(), Value::Null),
        ),
    ] {
        let path = create_owner_with_dependents(&api, namespace);
        let (query, options) = request;
        let at = format!("{path}/owner{query}");
        let request = if options.is_null() {
            delete(at)
        } else {
            delete_with(at, &options)
        };
        api.send(&request).ok(200);
        api.wait_until_gone(&format!("{path}/owner"));
        let owners = |name: &str| {
            api.read(&format!("{path}/{name}"))["metadata"]["ownerReferences"]
                .as_array()
                .map_or(0, Vec::len)
        };
        assert_eq!((owners("child"), owners("shared")), (0, 1), "{namespace}");
    }
}

#[test]
fn deleting_a_namespace_deletes_all_its_objects() {
    let api = Api::shared();
    let path = api.namespace("goes");
    api.create(&path, &config_map("a"));
    api.create(&path.replace("configmaps", "pods"), &pod("a"));
    let marked = api.send(&delete("/api/v1/namespaces/goes")).ok(200);
    assert_eq!(marked["status"]["phase"], "Terminating");
    api.wait_until_gone("/api/v1/namespaces/goes");
    assert!(api.read(&path)["items"].as_array().unwrap().is_empty());
    assert!(api.stored("/registry/configmaps/goes/").is_empty());
    assert!(api.stored("/registry/pods/goes/").is_empty());
    // The name can be reused.
    api.namespace("goes");
}

#[test]
fn name_of_a_deleted_object_can_be_reused_immediately() {
    let api = Api::shared();
    let path = api.namespace("free");
    let mut uids = Vec::new();
    for _ in 0..5 {
        let created = api.create(&path, &config_map("a"));
        api.send(&post_raw(path.as_str(), config_map("a").to_string()))
            .assert_error(409, "AlreadyExists", "configmaps \"a\" already exists");
        api.send(&delete(format!("{path}/a"))).ok(200);
        assert!(!uids.contains(&created["metadata"]["uid"]));
        uids.push(created["metadata"]["uid"].clone());
    }
    assert!(api.read(CONFIG_MAPS)["items"].is_array());
}

/// The writes may span one minute boundary, but not several.
#[test]
fn events_that_are_written_in_the_same_minute_share_a_lease() {
    let api = Api::shared();
    let events = api.namespace("leases").replace("configmaps", "events");
    for name in ["a", "b", "c", "d"] {
        let event = json!({
            "metadata": { "name": name }, "reason": "Seen",
            "involvedObject": { "kind": "Pod", "name": "there", "namespace": "leases" },
        });
        api.create(&events, &event);
    }
    let (from, to) = ("/registry/events/leases/", "/registry/events/leases0");
    let range = json!({ "key": STANDARD.encode(from), "range_end": STANDARD.encode(to) });
    let found = http::post(&api.etcd_as_admin(), "/v3/kv/range", &range.to_string());
    let found: Value = serde_json::from_str(&found.body).unwrap();
    let found = found["kvs"].as_array().unwrap();
    let leases: HashSet<&str> = found.iter().filter_map(|kv| kv["lease"].as_str()).collect();
    assert_eq!(found.len(), 4);
    assert!((1..=2).contains(&leases.len()), "{leases:?}");
}

#[test]
fn etcd_clients_cannot_use_the_lease_of_an_event() {
    let api = Api::shared();
    let events = "/api/v1/namespaces/default/events";
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": { "name": "leased" }, "reason": "Seen",
        "involvedObject": { "kind": "Pod", "name": "there", "namespace": "default" },
    });
    api.create(events, &event);
    let call_gateway = |call: &str, request: &Value| {
        http::post(
            &api.etcd_as_admin(),
            &format!("/v3/{call}"),
            &request.to_string(),
        )
    };
    let key = STANDARD.encode("/registry/events/default/leased");
    let found = call_gateway("kv/range", &json!({ "key": key }));
    let found: Value = serde_json::from_str(&found.body).unwrap();
    let lease = json!({ "ID": found["kvs"][0]["lease"] });
    for call in ["lease/keepalive", "lease/revoke", "lease/grant"] {
        let rejected = call_gateway(call, &lease);
        assert_eq!(rejected.status, 403, "{call} {lease}: {rejected:?}");
        assert!(rejected.body.contains("belong to the Kubernetes API here"));
    }
    api.read(&format!("{events}/leased"));

    let client_lease = json!({ "ID": 7, "TTL": 1000 });
    assert_eq!(call_gateway("lease/grant", &client_lease).status, 200);
    assert_eq!(
        call_gateway("lease/revoke", &json!({ "ID": 7 })).status,
        200
    );
}
