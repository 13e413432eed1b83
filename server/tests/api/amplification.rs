//! Requests within the size limit that would make the server build gigabytes, compute for minutes, or overflow its stack.

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};

use crate::api::harness::{Api, CONFIG_MAPS, PODS, config_map, pod};
use crate::api::http_client::{MERGE, Request, YAML, get, patch, post};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/widgets";

/// Starts a server that aborts before it can exhaust the machine's memory.
fn start() -> Api {
    let api = Api::start();
    let pid = Pid::from_raw(api.node.lock().unwrap().pid().cast_signed());
    let limit = Rlimit {
        current: Some(4 << 30),
        maximum: Some(4 << 30),
    };
    prlimit(pid, Resource::Data, limit).unwrap();
    api
}

fn list(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

fn long(length: usize) -> String {
    "a".repeat(length)
}

fn object(spec: Value) -> Value {
    json!({ "metadata": { "name": "a" }, "spec": spec })
}

fn widget(spec: Value) -> Value {
    json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": "a" }, "spec": spec })
}

fn crd(spec: Value) -> Value {
    let schema = json!({ "openAPIV3Schema": { "type": "object", "properties": { "spec": spec } } });
    json!({
        "metadata": { "name": "widgets.example.com" },
        "spec": {
            "group": "example.com", "scope": "Cluster", "names": { "plural": "widgets", "kind": "Widget" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
        },
    })
}

fn any() -> Value {
    json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// Asserts that the response has this status, contains `part`, and is not much larger than a request may be.
#[track_caller]
fn assert_responds(api: &Api, request: &Request, status: u16, part: &str) {
    let response = api.send(request);
    let text = response.text();
    assert!(
        response.status == status && text.contains(part),
        "{}: {text:.500}",
        response.status
    );
    assert!(text.len() < 16 << 20, "{} bytes", text.len());
}

#[test]
fn a_long_string_is_not_copied_for_each_item_of_a_list() {
    let api = start();
    let mounts = object(json!({
        "containers": list(20_000, |_| json!({})),
        "volumes": [{ "name": format!("kube-api-access-{}", long(100_000)) }],
    }));
    let mut claims = pod(&long(500_000));
    claims["spec"]["volumes"] = list(
        20_000,
        |n| json!({ "name": format!("v{n}"), "ephemeral": {} }),
    );
    let nulls = format!(
        "metadata: {{name: a}}\nspec:\n  containers: [{}]",
        "~,".repeat(1_000_000)
    );
    api.create(PODS, &pod("a"));
    let status = json!({ "status": {
        "containerStatuses": [{ "name": "main", "allocatedResourcesStatus": [{ "name": "claim:a" }] }],
        "extendedResourceClaimStatus": {
            "resourceClaimName": long(1_000_000),
            "requestMappings": list(10_000, |n| json!({ "containerName": "main", "requestName": format!("r{n}") })),
        },
    } });
    for request in [
        post(format!("{PODS}?dryRun=All"), &mounts),
        post(PODS, &claims),
        Request::new("POST", PODS).with(YAML, nulls),
        patch(MERGE, format!("{PODS}/a/status"), status.to_string()),
    ] {
        assert_responds(&api, &request, 413, "takes too much");
    }
}

#[test]
fn the_largest_ordinary_objects_fit_the_budget() {
    let api = start();
    let mut pod = pod("a");
    pod["spec"]["containers"][0]["env"] =
        list(40_000, |n| json!({ "name": format!("v{n}"), "value": "a" }));
    let mut map = config_map("a");
    map["data"] = (0..100_000)
        .map(|n| (format!("k{n}"), json!("a")))
        .collect();
    api.create(CRDS, &crd(any()));
    let widget = widget(json!({ "items": list(90_000, |_| json!({ "a": 1, "b": 2 })) }));
    for (path, object) in [(PODS, pod), (CONFIG_MAPS, map), (WIDGETS, widget)] {
        assert_responds(&api, &post(path, &object), 201, "");
        let labels = r#"{"metadata":{"labels":{"a":"b"}}}"#;
        assert_responds(&api, &patch(MERGE, format!("{path}/a"), labels), 200, "");
    }
}

#[test]
fn errors_do_not_repeat_a_long_value() {
    let api = start();
    let limits = |cpu: &str| json!({ "limits": { "cpu": cpu } });
    let quantity = object(json!({
        "resources": limits(&("0".repeat(1_000_000) + "1")),
        "containers": list(2000, |n| json!({ "name": format!("c{n}"), "image": "a", "resources": limits("2") })),
    }));
    assert_responds(&api, &post(PODS, &quantity), 422, "");

    let mut service = object(json!({}));
    let ranges = " ".repeat(1_000_000) + &",".repeat(100_000);
    service["metadata"]["annotations"] =
        json!({ "service.beta.kubernetes.io/load-balancer-source-ranges": ranges });
    assert_responds(
        &api,
        &post("/api/v1/namespaces/default/services", &service),
        422,
        "",
    );

    let term = json!({ "key": long(500_000), "operator": "In", "values": list(20_000, |n| json!(format!("!{n}"))) });
    let hooks = json!({ "metadata": { "name": "a" }, "webhooks": [{
        "clientConfig": { "service": { "path": "/".repeat(1_000_000) } }, "objectSelector": { "matchExpressions": [term] },
    }] });
    assert_responds(
        &api,
        &post(
            "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
            &hooks,
        ),
        422,
        "",
    );

    let either = json!({ "x-kubernetes-int-or-string": true, "anyOf": [{ "type": "integer" }, { "type": "string" }] });
    api.create(CRDS, &crd(json!({ "type": "object", "additionalProperties": { "type": "array", "items": either } })));
    let invalid = widget(json!({ long(500_000): list(100_000, |_| json!(true)) }));
    assert_responds(&api, &post(WIDGETS, &invalid), 422, "");
}

#[test]
fn a_wide_schema_or_a_large_pattern_runs_out_of_steps() {
    let api = start();
    api.create(CRDS, &crd(json!({ "type": "object", "properties": {
        "numbers": { "type": "array", "items": { "type": "integer", "enum": list(50_000, |n| json!(n)) } },
        "text": { "type": "string", "pattern": "[ab]*a[ab]{1000}[ab]{1000}c" },
    } })));
    for spec in [
        json!({ "numbers": list(200_000, |_| json!(49_999)) }),
        json!({ "text": long(1_000_000) }),
    ] {
        assert_responds(
            &api,
            &post(WIDGETS, &widget(spec)),
            413,
            "too much CPU time",
        );
    }
}

#[test]
fn cel_is_bounded_in_depth_and_size() {
    let api = start();
    let doubling = format!(
        "optional.of('{}'){} || [{}]",
        long(6000),
        ".optMap(x,x)".repeat(13),
        "1,".repeat(900)
    );
    for (expression, error) in [
        ("a||a&&a<a+a*!a.f(".repeat(249), "recursion limit"),
        (doubling, "too large"),
    ] {
        let exactly = json!({ "deviceClassName": "a", "selectors": [{ "cel": { "expression": expression } }] });
        let claim =
            object(json!({ "devices": { "requests": [{ "name": "a", "exactly": exactly }] } }));
        assert_responds(
            &api,
            &post(
                "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims",
                &claim,
            ),
            422,
            error,
        );
    }
    // The deepest expression in a deep schema.
    let rule = format!("{}true{} == true", "dyn(".repeat(245), ")".repeat(245));
    let (mut schema, mut spec) = (
        json!({ "type": "integer", "x-kubernetes-validations": [{ "rule": rule }] }),
        json!(1),
    );
    for _ in 0..40 {
        (schema, spec) = (
            json!({ "type": "object", "properties": { "a": schema } }),
            json!({ "a": spec }),
        );
    }
    api.create(CRDS, &crd(schema));
    api.create(WIDGETS, &widget(spec));
}

#[test]
fn a_crd_cannot_multiply_or_deepen_its_objects() {
    let api = start();
    let with = |field: &str, value: Value| {
        let mut crd = crd(any());
        crd["spec"]["versions"][0][field] = value;
        post(CRDS, &crd)
    };
    let scale = json!({ "specReplicasPath": format!(".spec{}", ".a".repeat(100_000)), "statusReplicasPath": ".status.a" });
    assert_responds(
        &api,
        &with("subresources", json!({ "scale": scale })),
        422,
        "at most 100 segments",
    );
    let columns = |count| {
        with(
            "additionalPrinterColumns",
            list(
                count,
                |_| json!({ "name": "a", "type": "string", "jsonPath": ".spec" }),
            ),
        )
    };
    assert_responds(&api, &columns(20_000), 422, "at most 128 items");
    assert_responds(&api, &columns(128), 201, "");
    api.create(WIDGETS, &widget(json!({ "a": long(1_000_000) })));
    assert_responds(
        &api,
        &get(WIDGETS).accept("application/json;as=Table;v=v1;g=meta.k8s.io"),
        200,
        "aaa...",
    );
}

#[test]
fn tokens_and_access_reviews_are_bounded() {
    let api = start();
    let account = "/api/v1/namespaces/default/serviceaccounts/default";
    api.wait_for(account);
    let token = json!({ "spec": { "audiences": list(11_000, |_| json!("a")) } });
    assert_responds(
        &api,
        &post(format!("{account}/token"), &token),
        400,
        "spec.audiences",
    );

    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rule = json!({ "verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": list(200_000, |_| json!("a")) });
    api.create(
        &format!("{rbac}/clusterroles"),
        &json!({ "metadata": { "name": "a" }, "rules": [rule] }),
    );
    let binding = json!({ "metadata": { "name": "a" }, "roleRef": { "kind": "ClusterRole", "name": "a" }, "subjects": [{ "kind": "Group", "name": "g" }] });
    api.create(&format!("{rbac}/clusterrolebindings"), &binding);
    let review = json!({ "spec": { "groups": list(300_000, |_| json!("g")), "resourceAttributes": { "verb": "get", "resource": "pods", "name": "b" } } });
    assert_responds(
        &api,
        &post(
            "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            &review,
        ),
        201,
        r#""allowed":false"#,
    );
}

#[test]
fn requests_of_a_node_do_not_each_hold_its_decoded_pods() {
    let api = start();
    let claim = json!({
        "metadata": { "name": "large", "finalizers": list(40_000, |number| json!(format!("a.b/{number}"))) },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    api.create("/api/v1/namespaces/default/persistentvolumeclaims", &claim);
    let mut large = pod("large");
    large["spec"]["nodeName"] = json!("n1");
    large["spec"]["containers"][0]["args"] = json!(vec![""; 400_000]);
    large["spec"]["volumes"] =
        json!([{ "name": "a", "persistentVolumeClaim": { "claimName": "large" } }]);
    api.create(PODS, &large);
    let secret = get("/api/v1/namespaces/default/secrets/unrelated")
        .header("impersonate-user", "system:node:n1")
        .header("impersonate-group", "system:nodes");
    let mut connections: Vec<_> = (0..600).map(|_| api.connect()).collect();
    for connection in &mut connections {
        connection.write(&secret).unwrap();
    }
    for _ in 0..4 {
        api.read(CONFIG_MAPS);
    }
}
