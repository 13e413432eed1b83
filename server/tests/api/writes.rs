//! Write options, and fields that the server sets.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::harness::{
    Api, CONFIG_MAPS, DEPLOYMENTS, LEASES, PODS, config_map, config_map_with, deployment,
    error_tests, lease, pod,
};
use super::http_client::{JSON_PATCH, MERGE, STRATEGIC, delete, get, patch, post, post_raw, put};

const DRY_RUN: &str = "is invalid: dryRun: Unsupported value: [\"Foo\"]: supported values: \"All\"";
const VALIDATION: &str = "is invalid: fieldValidation: Unsupported value: \"Foo\": supported values: \"\", \"Ignore\", \"Strict\", \"Warn\"";
const EXISTING: &str = "/api/v1/namespaces/default/configmaps/there";

error_tests! {
    unknown_dry_run_value_is_invalid_on_create: post(format!("{CONFIG_MAPS}?dryRun=Foo"), &config_map("a"))
        => 422 "Invalid" format!("CreateOptions.meta.k8s.io \"\" {DRY_RUN}").as_str();
    unknown_dry_run_value_is_invalid_on_update: put(format!("{EXISTING}?dryRun=Foo"), &config_map("there"))
        => 422 "Invalid" format!("UpdateOptions.meta.k8s.io \"\" {DRY_RUN}").as_str();
    unknown_dry_run_value_is_invalid_on_patch: patch(MERGE, format!("{EXISTING}?dryRun=Foo"), "{}")
        => 422 "Invalid" format!("PatchOptions.meta.k8s.io \"\" {DRY_RUN}").as_str();
    unknown_dry_run_value_is_invalid_on_delete: delete(format!("{CONFIG_MAPS}/not-deleted?dryRun=Foo"))
        => 422 "Invalid" format!("DeleteOptions.meta.k8s.io \"\" {DRY_RUN}").as_str();
    unknown_dry_run_value_is_invalid_on_delete_collection: delete(format!("{CONFIG_MAPS}?labelSelector=no%3Done&dryRun=Foo"))
        => 422 "Invalid" format!("DeleteOptions.meta.k8s.io \"\" {DRY_RUN}").as_str();
    unknown_field_validation_is_invalid_on_create: post(format!("{CONFIG_MAPS}?fieldValidation=Foo"), &config_map("a"))
        => 422 "Invalid" format!("CreateOptions.meta.k8s.io \"\" {VALIDATION}").as_str();
    unknown_field_validation_is_invalid_on_update: put(format!("{EXISTING}?fieldValidation=Foo"), &config_map("there"))
        => 422 "Invalid" format!("UpdateOptions.meta.k8s.io \"\" {VALIDATION}").as_str();
    unknown_field_validation_is_invalid_on_patch: patch(MERGE, format!("{EXISTING}?fieldValidation=Foo"), "{}")
        => 422 "Invalid" format!("PatchOptions.meta.k8s.io \"\" {VALIDATION}").as_str();
    a_field_manager_is_not_longer_than_128_bytes:
        post(format!("{CONFIG_MAPS}?fieldManager={}", "x".repeat(129)), &config_map("a"))
        => 422 "Invalid" "CreateOptions.meta.k8s.io \"\" is invalid: fieldManager: Too long: may not be more than 128 bytes";
    an_apply_must_name_its_kind: patch("application/apply-patch+yaml", format!("{EXISTING}?fieldManager=a&force=true"), "{}")
        => 400 "BadRequest" "invalid object type: /, Kind=";
    force_is_only_allowed_for_apply: patch(MERGE, format!("{EXISTING}?force=true"), "{}")
        => 422 "Invalid" "PatchOptions.meta.k8s.io \"\" is invalid: force: Forbidden: may not be specified for non-apply patch";

    // Updates that require a resourceVersion. The error names the resource.
    a_lease_is_not_updated_without_a_version: put(format!("{LEASES}/there"), &lease("there"))
        => 422 "Invalid" "leases.coordination.k8s.io \"there\" is invalid: metadata.resourceVersion: Invalid value: 0: must be \
            specified for an update";

    // Bodies that are not valid patches.
    truncated_merge_patch_is_a_bad_request: patch(MERGE, EXISTING, "{")
        => 400 "BadRequest" "error decoding patch: unexpected end of JSON input";
    a_merge_patch_that_is_a_list_is_a_bad_request: patch(MERGE, EXISTING, "[]")
        => 400 "BadRequest" "error decoding patch: json: cannot unmarshal array into Go value of type map[string]interface {}";
    null_merge_patch_is_a_bad_request: patch(MERGE, EXISTING, "null")
        => 400 "BadRequest" "Invalid JSON Patch";
    a_json_patch_that_is_an_object_is_a_bad_request: patch(JSON_PATCH, EXISTING, "{}")
        => 400 "BadRequest" "error decoding patch: json: cannot unmarshal object into Go value of type []handlers.jsonPatchOp";
    a_strategic_patch_that_is_a_list_is_a_bad_request: patch(STRATEGIC, EXISTING, "[]")
        => 400 "BadRequest" "json: cannot unmarshal array into Go value of type map[string]interface {}";
    a_strategic_patch_without_the_merge_key_is_a_bad_request:
        patch(STRATEGIC, format!("{DEPLOYMENTS}/there"), r#"{"spec":{"template":{"spec":{"containers":[{"image":"z"}]}}}}"#)
        => 400 "BadRequest" "map: map[image:z] does not contain declared merge key: name";

    // Patches that do not apply.
    failed_test_operation_is_invalid: patch(JSON_PATCH, EXISTING, r#"[{"op":"test","path":"/data/key","value":"other"}]"#)
        => 422 "Invalid" "the server rejected our request due to an error in our request";
    replacing_a_missing_path_is_invalid: patch(JSON_PATCH, EXISTING, r#"[{"op":"replace","path":"/data/none","value":"a"}]"#)
        => 422 "Invalid" "the server rejected our request due to an error in our request";
    removing_a_missing_path_is_invalid: patch(JSON_PATCH, EXISTING, r#"[{"op":"remove","path":"/data/none"}]"#)
        => 422 "Invalid" "the server rejected our request due to an error in our request";
    unknown_json_patch_operation_is_invalid: patch(JSON_PATCH, EXISTING, r#"[{"op":"none","path":"/data/key"}]"#)
        => 422 "Invalid" "the server rejected our request due to an error in our request";
    a_json_patch_has_at_most_10000_operations:
        patch(JSON_PATCH, EXISTING, json!(vec![json!({ "op": "test", "path": "/data/key", "value": "value" }); 10_001]).to_string())
        => 413 "RequestEntityTooLarge" "Request entity too large: The allowed maximum operations in a JSON patch is 10000, got 10001";
}

/// Patches whose result is not a valid object of its kind.
#[test]
fn a_patch_with_an_invalid_result_is_rejected() {
    let api = Api::shared();
    for (media, text, part) in [
        (
            MERGE,
            r#"{"data":5}"#,
            "cannot unmarshal number into Go struct field ConfigMap.data",
        ),
        (
            MERGE,
            r#"{"data":{"a":5}}"#,
            "cannot unmarshal number into Go struct field ConfigMap.data",
        ),
        (MERGE, r#"{"kind":"Secret"}"#, ""),
        (MERGE, r#"{"apiVersion":"v2"}"#, ""),
        (
            JSON_PATCH,
            r#"[{"op":"add","path":"/data","value":1}]"#,
            "cannot unmarshal number",
        ),
        (
            JSON_PATCH,
            r#"[{"op":"replace","path":"/kind","value":"Secret"}]"#,
            "",
        ),
    ] {
        let response = api.send(&patch(media, EXISTING, text));
        assert_eq!((response.status, text), (422, text), "{}", response.text());
        let details = response.assert_error_contains(
            422,
            "Invalid",
            " \"\" is invalid: patch: Invalid value: ",
        );
        assert_eq!(details["causes"][0]["field"], "patch");
        assert!(response.text().contains(part), "{}", response.text());
    }
    // As upstream: a strategic patch ignores the kind and the version.
    assert_eq!(
        api.send(&patch(
            STRATEGIC,
            EXISTING,
            r#"{"kind":"Secret","apiVersion":"v2"}"#
        ))
        .ok(200),
        api.read(EXISTING)
    );
    assert_eq!(api.read(EXISTING)["kind"], "ConfigMap");
}

#[test]
fn a_strict_patch_with_unknown_or_duplicate_fields_is_rejected() {
    let api = Api::shared();
    for (text, found) in [
        (
            r#"{"none":5}"#,
            "strict decoding error: unknown field \"none\"",
        ),
        (
            r#"{"data":{"a":"1","a":"2"}}"#,
            "strict decoding error: duplicate field \"data.a\"",
        ),
    ] {
        let response = api.send(&patch(
            MERGE,
            format!("{EXISTING}?fieldValidation=Strict"),
            text,
        ));
        response.assert_error_contains(422, "Invalid", found);
    }
}

#[test]
fn unknown_and_duplicate_fields_cause_warnings_unless_they_are_ignored() {
    let api = Api::shared();
    let path = api.namespace("warnings");
    let body =
        |name: &str| format!(r#"{{"metadata":{{"name":"{name}","name":"{name}"}},"dat":{{}}}}"#);
    let warnings = [
        r#"299 - "duplicate field \"metadata.name\"""#,
        r#"299 - "unknown field \"dat\"""#,
    ];
    for query in ["", "?fieldValidation=Warn"] {
        let response = api.send(&post_raw(
            format!("{path}{query}"),
            body(if query.is_empty() { "a" } else { "b" }),
        ));
        response.ok(201);
        assert_eq!(response.warnings(), warnings);
    }
    let ignored = api.send(&post_raw(
        format!("{path}?fieldValidation=Ignore"),
        body("c"),
    ));
    ignored.ok(201);
    assert!(ignored.warnings().is_empty());
    let patched = api.send(&patch(MERGE, format!("{path}/a"), r#"{"none":5}"#));
    patched.ok(200);
    assert_eq!(patched.warnings(), [r#"299 - "unknown field \"none\"""#]);
}

#[test]
fn a_dry_run_does_everything_but_write() {
    let api = Api::shared();
    let path = api.namespace("dry-run");
    let created = api
        .send(&post(format!("{path}?dryRun=All"), &config_map("a")))
        .ok(201);
    assert!(
        created["metadata"]["uid"].is_string()
            && created["metadata"]["creationTimestamp"].is_string()
    );
    assert_eq!(created["metadata"].get("resourceVersion"), None);
    // A resourceVersion is only rejected by a create that is not a dry run.
    let read = config_map_with("a", "resourceVersion", json!("5"));
    api.send(&post(format!("{path}?dryRun=All"), &read)).ok(201);
    assert_eq!(api.send(&get(format!("{path}/a"))).status, 404);
    let generated = json!({ "metadata": { "generateName": "a-" } });
    let generated = api
        .send(&post(format!("{path}?dryRun=All"), &generated))
        .ok(201);
    assert_eq!(generated["metadata"]["name"].as_str().unwrap().len(), 7);

    let before = api.create(&path, &config_map("b"));
    let mut changed = config_map("b");
    changed["data"] = json!({ "other": "value" });
    let response = api
        .send(&put(format!("{path}/b?dryRun=All"), &changed))
        .ok(200);
    assert_eq!(response["data"], changed["data"]);
    assert_eq!(
        response["metadata"]["resourceVersion"],
        before["metadata"]["resourceVersion"]
    );
    let patched = api
        .send(&patch(
            MERGE,
            format!("{path}/b?dryRun=All"),
            r#"{"data":{"c":"d"}}"#,
        ))
        .ok(200);
    assert_eq!(patched["data"]["c"], "d");
    assert_eq!(
        api.send(&delete(format!("{path}/b?dryRun=All"))).ok(200)["status"],
        "Success"
    );
    api.send(&delete(format!("{path}?dryRun=All"))).ok(200);
    assert_eq!(api.read(&format!("{path}/b")), before);
}

#[test]
fn an_update_without_a_version_replaces_any_existing_version() {
    let api = Api::shared();
    let path = api.namespace("unconditional");
    api.create(&path, &config_map("a"));
    for version in [json!(null), json!(""), json!("0")] {
        let mut object = config_map_with("a", "resourceVersion", version.clone());
        object["data"]["version"] = json!(version.to_string());
        assert_eq!(
            api.send(&put(format!("{path}/a"), &object)).ok(200)["data"],
            object["data"]
        );
    }
}

#[test]
fn update_creates_missing_objects_only_for_some_resources() {
    let api = Api::shared();
    api.send(&put(format!("{LEASES}/made-by-put"), &lease("made-by-put")))
        .ok(201);
    api.send(&put(format!("{DEPLOYMENTS}/none"), &deployment("none")))
        .assert_error(404, "NotFound", "deployments.apps \"none\" not found");
}

#[test]
fn generated_names_end_in_five_random_characters_without_vowels() {
    let api = Api::shared();
    let path = api.namespace("generated");
    let mut names = HashSet::new();
    for base in ["web-", &"x".repeat(80)] {
        for _ in 0..10 {
            let object = json!({ "metadata": { "generateName": base } });
            let name = api.create(&path, &object)["metadata"]["name"]
                .as_str()
                .unwrap()
                .to_owned();
            let (start, letters) = name.split_at(name.len() - 5);
            assert_eq!(start, &base[..base.len().min(58)]);
            assert!(
                letters
                    .bytes()
                    .all(|letter| b"bcdfghjklmnpqrstvwxz2456789".contains(&letter)),
                "{name}"
            );
            assert!(names.insert(name));
        }
    }
    let both = json!({ "metadata": { "name": "said", "generateName": "web-" } });
    assert_eq!(api.create(&path, &both)["metadata"]["name"], "said");
}

#[test]
fn clients_cannot_set_the_metadata_that_the_server_manages() {
    let api = Api::shared();
    let path = api.namespace("own-part");
    let mut object = config_map("a");
    let requested = json!({
        "uid": "mine", "creationTimestamp": "2001-01-01T00:00:00Z", "deletionTimestamp": "2001-01-01T00:00:00Z",
        "deletionGracePeriodSeconds": 7, "selfLink": "/mine",
    });
    object["metadata"]
        .as_object_mut()
        .unwrap()
        .extend(requested.as_object().unwrap().clone());
    let created = api.create(&path, &object);
    for field in [
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "selfLink",
    ] {
        assert_eq!(created["metadata"].get(field), None, "{field}");
    }
    assert_eq!(created["metadata"]["uid"].as_str().unwrap().len(), 36);
    assert_ne!(
        created["metadata"]["creationTimestamp"],
        "2001-01-01T00:00:00Z"
    );
    let mut again = created.clone();
    again["metadata"]["creationTimestamp"] = json!("2001-01-01T00:00:00Z");
    assert_eq!(api.send(&put(format!("{path}/a"), &again)).ok(200), created);
    again["metadata"]["deletionTimestamp"] = json!("2001-01-01T00:00:00Z");
    api.send(&put(format!("{path}/a"), &again)).ok(422);
}

#[test]
fn the_generation_counts_changes_of_the_spec() {
    let api = Api::shared();
    let path = api
        .namespace("generations")
        .replace("/api/v1", "/apis/apps/v1")
        .replace("configmaps", "deployments");
    let generation = |object: &Value| object["metadata"]["generation"].as_i64().unwrap();
    assert_eq!(generation(&api.create(&path, &deployment("a"))), 1);
    let at = |media: &str, part: &str, text: &str| {
        api.send(&patch(media, format!("{path}/a{part}"), text))
            .ok(200)
    };
    assert_eq!(
        generation(&at(MERGE, "", r#"{"metadata":{"labels":{"a":"b"}}}"#)),
        1
    );
    assert_eq!(generation(&at(MERGE, "", r#"{"spec":{"replicas":3}}"#)), 2);
    assert_eq!(
        generation(&at(MERGE, "/status", r#"{"status":{"replicas":3}}"#)),
        2
    );
    at(MERGE, "/scale", r#"{"spec":{"replicas":4}}"#);
    assert_eq!(generation(&api.read(&format!("{path}/a"))), 3);
}

#[test]
fn immutable_data_cannot_be_changed() {
    let api = Api::shared();
    let path = api.namespace("immutable");
    let mut object = config_map("a");
    object["immutable"] = json!(true);
    api.create(&path, &object);
    let change = |text: &str| api.send(&patch(MERGE, format!("{path}/a"), text));
    let detail = "Forbidden: field is immutable when `immutable` is set";
    change(r#"{"data":{"key":"other"}}"#).assert_error(
        422,
        "Invalid",
        &format!("ConfigMap \"a\" is invalid: data: {detail}"),
    );
    change(r#"{"immutable":null}"#).assert_error(
        422,
        "Invalid",
        &format!("ConfigMap \"a\" is invalid: immutable: {detail}"),
    );
    change(r#"{"metadata":{"labels":{"may":"change"}}}"#).ok(200);
}

#[test]
fn no_op_write_creates_no_revision() {
    let api = Api::shared();
    let path = api.namespace("no-op");
    let created = api.create(&path, &config_map("a"));
    let at = format!("{path}/a");
    let same = [
        put(at.as_str(), &created),
        put(at.as_str(), &config_map("a")),
        patch(MERGE, at.as_str(), "{}"),
        patch(MERGE, at.as_str(), created.to_string()),
        patch(
            MERGE,
            at.as_str(),
            r#"{"data":{"key":"value","none":null}}"#,
        ),
        patch(STRATEGIC, at.as_str(), r#"{"data":{"key":"value"}}"#),
        patch(JSON_PATCH, at.as_str(), "[]"),
        patch(
            JSON_PATCH,
            at.as_str(),
            r#"[{"op":"replace","path":"/data/key","value":"value"}]"#,
        ),
    ];
    for request in same {
        assert_eq!(api.send(&request).ok(200), created, "{request:?}");
    }
    assert_eq!(api.read(&at), created);
}

#[test]
fn health_check_node_port_is_allocated_only_while_needed() {
    let api = Api::shared();
    let path = api.namespace("health").replace("configmaps", "services");
    let service = json!({ "metadata": { "name": "a" }, "spec": {
        "type": "LoadBalancer", "externalTrafficPolicy": "Local", "allocateLoadBalancerNodePorts": false,
        "ports": [{ "port": 80 }] } });
    let created = api.create(&path, &service);
    let port = created["spec"]["healthCheckNodePort"].as_i64().unwrap();
    assert!((30_000..=32_767).contains(&port), "{port}");
    let key = format!("/registry/ranges/servicenodeports/{port}");
    assert_eq!(api.stored(&key).len(), 1);
    let at = format!("{path}/a");
    assert_eq!(api.send(&put(at.as_str(), &service)).ok(200), created);
    let everywhere = r#"{"spec":{"externalTrafficPolicy":"Cluster"}}"#;
    let changed = api.send(&patch(MERGE, at.as_str(), everywhere)).ok(200);
    assert_eq!(changed["spec"].get("healthCheckNodePort"), None);
    assert!(api.stored(&key).is_empty());
}

#[test]
fn a_pod_that_names_no_priority_class_gets_the_default_one() {
    // The default applies to all namespaces, so this test needs a dedicated node.
    let api = Api::start();
    let class = json!({
        "metadata": { "name": "usual" }, "value": 7, "globalDefault": true, "preemptionPolicy": "Never",
    });
    let created = api.create(PODS, &pod("before"));
    assert_eq!(created["spec"]["priority"], 0);
    api.create("/apis/scheduling.k8s.io/v1/priorityclasses", &class);
    let spec = api.create(PODS, &pod("after"))["spec"].take();
    let given = ["priorityClassName", "priority", "preemptionPolicy"].map(|name| &spec[name]);
    assert_eq!(given, [&json!("usual"), &json!(7), &json!("Never")]);
}

#[test]
fn pending_pod_gets_a_failed_scheduling_event_unless_a_scheduler_runs() {
    // The scheduler's lease affects all namespaces, so this test needs a dedicated node.
    let api = Api::start();
    let reasons = |name: &str| {
        let query = format!("fieldSelector=involvedObject.name%3D{name}");
        let found = api.read(&format!("/api/v1/namespaces/default/events?{query}"));
        let found = found["items"].as_array().unwrap().iter();
        found
            .map(|event| event["reason"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let created = api.create(PODS, &pod("alone"));
    assert_eq!(reasons("alone"), ["FailedScheduling"]);
    let now = created["metadata"]["creationTimestamp"].as_str().unwrap();
    let scheduler_lease = json!({
        "metadata": { "name": "kube-scheduler" },
        "spec": { "holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": now.replace('Z', ".000000Z") },
    });
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    api.create(leases, &scheduler_lease);
    api.create(PODS, &pod("scheduled"));
    assert!(reasons("scheduled").is_empty());
}

/// Creates a quota that allows `hard` ConfigMaps and returns its path.
fn quota(api: &Api, namespace: &str, path: &str, hard: usize) -> String {
    let quotas = path.replace("configmaps", "resourcequotas");
    let hard = json!({ "hard": { "configmaps": hard.to_string() } });
    let object = json!({ "metadata": { "name": "quota", "namespace": namespace }, "spec": hard });
    api.create(&quotas, &object);
    format!("{quotas}/quota")
}

#[test]
fn concurrent_creates_never_exceed_a_quota() {
    const HARD: usize = 10;
    let api = Api::shared();
    let path = api.namespace("quota-race");
    let quota = quota(&api, "quota-race", &path, HARD);
    let created: usize = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..8)
            .map(|writer| {
                let (api, path) = (&api, &path);
                scope.spawn(move || {
                    let responses = (0..5).map(|number| {
                        let object = config_map(&format!("w{writer}-{number}"));
                        api.send(&post(path.as_str(), &object)).status
                    });
                    responses.filter(|status| *status == 201).count()
                })
            })
            .collect();
        writers
            .into_iter()
            .map(|writer| writer.join().unwrap())
            .sum()
    });
    assert_eq!(created, HARD);
    let items = api.read(&path)["items"].as_array().unwrap().len();
    assert_eq!(items, HARD);
    let used = &api.read(&quota)["status"]["used"]["configmaps"];
    assert_eq!(used, &json!(HARD.to_string()));
}

#[test]
fn deleting_an_object_frees_its_quota() {
    let api = Api::shared();
    let path = api.namespace("quota-back");
    let quota = quota(&api, "quota-back", &path, 1);
    api.create(&path, &config_map("a"));
    let rejected = api.send(&post(path.as_str(), &config_map("b")));
    let message = "configmaps \"b\" is forbidden: exceeded quota: quota, requested: configmaps=1, used: configmaps=1, \
               limited: configmaps=1";
    rejected.assert_error(403, "Forbidden", message);
    api.send(&delete(format!("{path}/a"))).ok(200);
    api.wait(&quota, |response| {
        response.json()["status"]["used"]["configmaps"] == "0"
    });
    api.create(&path, &config_map("b"));
}

#[test]
fn managed_fields_are_dropped_if_they_make_an_object_too_large() {
    let api = Api::start();
    let path = "/api/v1/namespaces/default/configmaps";
    let data: serde_json::Map<_, _> = (0..4000)
        .map(|number| (format!("{number:0220}"), json!("")))
        .collect();
    let object = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "large" }, "data": data });
    assert!(api.create(path, &object)["metadata"]["managedFields"].is_null());
    let apply = patch(
        "application/apply-patch+yaml",
        format!("{path}/large?fieldManager=one"),
        object.to_string(),
    );
    api.send(&apply).ok(413);
}

#[test]
fn unsorted_managed_fields_from_a_client_still_lose_changed_fields() {
    let api = Api::shared();
    let path = format!("{CONFIG_MAPS}/unsorted");
    let text = r#"{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"1","z":"1"},"metadata":{"name":"unsorted"}}"#;
    api.send(&post_raw(CONFIG_MAPS, text)).ok(201);
    let managed_fields = r#"{"metadata":{"managedFields":[{"manager":"first","operation":"Update","apiVersion":"v1",
        "fieldsType":"FieldsV1","fieldsV1":{"f:data":{"f:z":{},"f:a":{}}}}]}}"#;
    api.send(&patch(MERGE, &path, managed_fields)).ok(200);
    let change = r#"{"data":{"a":"2"}}"#;
    let changed = api.send(&patch(MERGE, format!("{path}?fieldManager=second"), change));
    let managed_fields = &changed.ok(200)["metadata"]["managedFields"];
    assert_eq!(
        managed_fields[0]["fieldsV1"],
        json!({ "f:data": { "f:z": {} } })
    );
    assert_eq!(
        managed_fields[1]["fieldsV1"],
        json!({ "f:data": { "f:a": {} } })
    );
}
