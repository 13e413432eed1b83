//! Deletion: preconditions, finalizers, grace, collections, and what becomes of dependents.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::http;
use serde_json::{Value, json};

use super::shared::{Api, CONFIG_MAPS, config_map, config_map_with, pod, rules};
use super::wire::{JSON, MERGE, Request, delete, get, patch, post, post_text};

const THERE: &str = "/api/v1/namespaces/default/configmaps/not-deleted";

fn delete_with(path: impl Into<String>, options: &Value) -> Request {
    delete(path).with(JSON, options.to_string())
}

fn options(text: &str) -> String {
    format!("DeleteOptions.meta.k8s.io \"\" is invalid: {text}")
}

rules! {
    a_policy_that_there_is_not_is_invalid: delete_with(THERE, &json!({ "propagationPolicy": "Foo" }))
        => 422 "Invalid" &options("propagationPolicy: Unsupported value: \"Foo\": supported values: \"Foreground\", \"Background\", \
            \"Orphan\", \"nil\"");
    a_policy_that_there_is_not_is_invalid_in_the_query: delete(format!("{THERE}?propagationPolicy=Foo"))
        => 422 "Invalid" &options("propagationPolicy: Unsupported value: \"Foo\": supported values: \"Foreground\", \"Background\", \
            \"Orphan\", \"nil\"");
    the_old_and_the_new_way_to_orphan_exclude_each_other:
        delete_with(THERE, &json!({ "propagationPolicy": "Orphan", "orphanDependents": true }))
        => 422 "Invalid" &options("propagationPolicy: Invalid value: \"Orphan\": orphanDependents and deletionPropagation cannot \
            be both set");
    a_dry_run_in_the_body_is_of_all_stages: delete_with(THERE, &json!({ "dryRun": ["Foo"] }))
        => 422 "Invalid" &options("dryRun: Unsupported value: [\"Foo\"]: supported values: \"All\"");
    a_grace_period_that_is_no_number_is_a_bad_request: delete(format!("{THERE}?gracePeriodSeconds=abc"))
        => 400 "BadRequest" "strconv.ParseInt: parsing \"abc\": invalid syntax";
    options_that_end_early_are_a_bad_request: delete(THERE).with(JSON, "{")
        => 400 "BadRequest" "the object provided is unrecognized (must be of type DeleteOptions): couldn't get version/kind; \
            json parse error: unexpected end of JSON input ({)";
}

#[test]
fn invalid_delete_options_are_refused() {
    let api = Api::shared();
    api.send(&delete_with(
        THERE,
        &json!({ "kind": "Pod", "apiVersion": "v1" }),
    ))
    .refuses_with(400, "BadRequest", "");
    let answer = api.send(&delete_with(THERE, &json!({ "gracePeriodSeconds": "x" })));
    answer.refuses_with(
        400,
        "BadRequest",
        "cannot unmarshal string into Go struct field DeleteOptions.gracePeriodSeconds",
    );
    let answer = api.send(&delete(THERE).with("text/plain", "x"));
    answer.refuses_with(
        415,
        "UnsupportedMediaType",
        "the body of the request was in an unknown format",
    );
    api.read(THERE);
}

#[test]
fn a_failed_precondition_is_a_conflict() {
    let api = Api::shared();
    let there = api.read(THERE);
    let text = |name: &str| there["metadata"][name].as_str().unwrap();
    let uid = api.send(&delete_with(
        THERE,
        &json!({ "preconditions": { "uid": "other" } }),
    ));
    uid.refuses_with(409, "Conflict", text("uid"));
    let version = api.send(&delete_with(
        THERE,
        &json!({ "preconditions": { "resourceVersion": "1" } }),
    ));
    version.refuses_with(409, "Conflict", text("resourceVersion"));

    let path = api.namespace("preconditions");
    let made = api.create(&path, &config_map("a"));
    let holds = json!({ "preconditions": {
        "uid": made["metadata"]["uid"], "resourceVersion": made["metadata"]["resourceVersion"] } });
    api.send(&delete_with(format!("{path}/a"), &holds)).ok(200);
}

#[test]
fn a_delete_returns_a_success_status_or_the_deleted_object() {
    let api = Api::shared();
    let path = api.namespace("success");
    let made = api.create(&path, &config_map("a"));
    let answer = api.send(&delete(format!("{path}/a"))).ok(200);
    assert_eq!(
        answer,
        json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success",
            "details": { "name": "a", "kind": "configmaps", "uid": made["metadata"]["uid"] } })
    );
    // For some kinds, the answer is the deleted object.
    let pods = path.replace("configmaps", "pods");
    let made = api.create(&pods, &pod("a"));
    let answer = api.send(&delete(format!("{pods}/a"))).ok(200);
    assert_eq!(
        (&answer["kind"], &answer["metadata"]["uid"]),
        (&json!("Pod"), &made["metadata"]["uid"])
    );
    api.send(&get(format!("{pods}/a")))
        .refuses(404, "NotFound", "pods \"a\" not found");
}

#[test]
fn a_finalizer_holds_an_object_until_it_is_removed() {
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
    let why = "object is being deleted: configmaps \"a\" already exists";
    again.refuses(409, "AlreadyExists", why);
    let set = |finalizers: Value| {
        let text = json!({ "metadata": { "finalizers": finalizers } }).to_string();
        api.send(&patch(MERGE, at.as_str(), text))
    };
    set(json!(["example.com/one", "example.com/two", "example.com/new"])).refuses(
        422,
        "Invalid",
        "ConfigMap \"a\" is invalid: metadata.finalizers: Forbidden: no new finalizers can be added if the object is being \
         deleted, found new finalizers []string{\"example.com/new\"}",
    );
    assert_eq!(
        set(json!(["example.com/two"])).ok(200)["metadata"]["finalizers"],
        json!(["example.com/two"])
    );
    // The deletion cannot be taken back, but other changes are allowed.
    let back = r#"{"metadata":{"deletionTimestamp":null,"labels":{"still":"here"}}}"#;
    let kept = api.send(&patch(MERGE, at.as_str(), back)).ok(200);
    assert_eq!(
        kept["metadata"]["deletionTimestamp"],
        marked["metadata"]["deletionTimestamp"]
    );
    assert_eq!(kept["metadata"]["labels"]["still"], "here");
    set(Value::Null).ok(200);
    api.send(&get(at.as_str()))
        .refuses(404, "NotFound", "configmaps \"a\" not found");
}

/// A new leader reads all objects page by page.
#[test]
fn after_a_restart_the_last_of_many_objects_still_goes_with_its_owner() {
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
fn a_deleted_claim_stays_until_no_pod_on_a_node_uses_it() {
    let api = Api::shared();
    let pods = api.namespace("claims").replace("configmaps", "pods");
    let claims = pods.replace("pods", "persistentvolumeclaims");
    let claim = |name: &str| {
        json!({ "metadata": { "name": name }, "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } } })
    };
    // The keeper looks at them in this order.
    for name in ["a-used", "b-free"] {
        let made = api.create(&claims, &claim(name));
        let protected = json!(["kubernetes.io/pvc-protection"]);
        assert_eq!(made["metadata"]["finalizers"], protected);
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
fn the_pods_of_a_job_stay_unless_the_client_says_otherwise() {
    let api = Api::shared();
    let pods = api.namespace("jobs").replace("configmaps", "pods");
    let jobs = "/apis/batch/v1/namespaces/jobs/jobs";
    let template = json!({ "spec": {
        "restartPolicy": "Never", "containers": [{ "name": "main", "image": "example/app:1" }] } });
    let job = json!({ "metadata": { "name": "a" }, "spec": { "template": template } });
    let make = |name: &str| {
        let owner = &api.create(jobs, &job)["metadata"]["uid"];
        let owner = json!([{ "apiVersion": "batch/v1", "kind": "Job", "name": "a", "uid": owner }]);
        let mut owned = pod(name);
        owned["metadata"]["ownerReferences"] = owner;
        api.create(&pods, &owned);
    };
    make("stays");
    let deleted = api.send(&delete(format!("{jobs}/a")));
    deleted.ok(200);
    let warning = "299 - \"child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to \
                   remove them or set propagationPolicy=Orphan to suppress this warning\"";
    assert_eq!(deleted.warnings(), [warning]);
    api.wait_until_gone(&format!("{jobs}/a"));
    let left = api.read(&format!("{pods}/stays"));
    assert_eq!(left["metadata"].get("ownerReferences"), None);

    make("goes");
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
    let left = api.read(&format!("{path}?labelSelector=goes"));
    assert_eq!(left["items"].as_array().unwrap().len(), 1);
    api.send(&delete(format!("{path}?labelSelector=%3D%3D")))
        .refuses_with(400, "BadRequest", "");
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
        let answer = api.send(&delete(format!("{path}/a{query}"))).ok(200);
        answer["metadata"]["deletionGracePeriodSeconds"]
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
        .refuses(404, "NotFound", "pods \"a\" not found");
}

/// An owner with two dependents, one of which has another owner, too.
fn family(api: &Api, namespace: &str) -> String {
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
fn deleting_in_the_background_takes_dependents_later() {
    let api = Api::shared();
    let path = family(&api, "background");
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
fn deleting_in_the_foreground_takes_dependents_first() {
    let api = Api::shared();
    let path = family(&api, "foreground");
    // As long as a finalizer holds a dependent, the owner stays.
    let hold = |finalizers: Value| {
        let text = json!({ "metadata": { "finalizers": finalizers } }).to_string();
        api.send(&patch(MERGE, format!("{path}/child"), text))
            .ok(200);
    };
    hold(json!(["example.com/held"]));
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
    api.wait(&format!("{path}/child"), |answer| {
        answer.json()["metadata"]["deletionTimestamp"].is_string()
    });
    api.read(&format!("{path}/owner"));
    hold(Value::Null);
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
        let path = family(&api, namespace);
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
    // The name is free again.
    api.namespace("goes");
}

#[test]
fn the_name_of_a_deleted_object_can_be_reused_at_once() {
    let api = Api::shared();
    let path = api.namespace("free");
    let mut uids = Vec::new();
    for _ in 0..5 {
        let made = api.create(&path, &config_map("a"));
        api.send(&post_text(path.as_str(), config_map("a").to_string()))
            .refuses(409, "AlreadyExists", "configmaps \"a\" already exists");
        api.send(&delete(format!("{path}/a"))).ok(200);
        assert!(!uids.contains(&made["metadata"]["uid"]));
        uids.push(made["metadata"]["uid"].clone());
    }
    assert!(api.read(CONFIG_MAPS)["items"].is_array());
}

/// The minute may end between two of them, but not between all.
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
fn clients_of_etcd_cannot_end_an_event_by_its_lease() {
    let api = Api::shared();
    let events = "/api/v1/namespaces/default/events";
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": { "name": "leased" }, "reason": "Seen",
        "involvedObject": { "kind": "Pod", "name": "there", "namespace": "default" },
    });
    api.create(events, &event);
    let ask = |call: &str, request: &Value| {
        http::post(
            &api.etcd_as_admin(),
            &format!("/v3/{call}"),
            &request.to_string(),
        )
    };
    let key = STANDARD.encode("/registry/events/default/leased");
    let found = ask("kv/range", &json!({ "key": key }));
    let found: Value = serde_json::from_str(&found.body).unwrap();
    let lease = json!({ "ID": found["kvs"][0]["lease"] });
    for call in ["lease/keepalive", "lease/revoke", "lease/grant"] {
        let refused = ask(call, &lease);
        assert_eq!(refused.status, 403, "{call} {lease}: {refused:?}");
        assert!(refused.body.contains("belong to the resource API here"));
    }
    api.read(&format!("{events}/leased"));

    let own = json!({ "ID": 7, "TTL": 1000 });
    assert_eq!(ask("lease/grant", &own).status, 200);
    assert_eq!(ask("lease/revoke", &json!({ "ID": 7 })).status, 200);
}
