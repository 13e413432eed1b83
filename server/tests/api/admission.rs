//! What `differential::admission` cannot compare: consistency across members, misbehaving webhooks and policies, retries,
//! the audit log, and flags.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, RwLock};
use std::thread;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::eventually;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::api::auth::{RBAC, binding, events_until, flag};
use crate::api::cluster::{self, Requests as _};
use crate::api::harness::{
    Api, CONFIG_MAPS, NAMESPACES, PODS, config_map, config_map_with, deployment, pod,
};
use crate::api::http_client::{Connection, MERGE, delete, get, patch, post};
use crate::api::json_server::JsonServer;

const GROUP: &str = "/apis/admissionregistration.k8s.io/v1";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

/// Returns the AdmissionReview with a response. A `patch` is given as JSON.
pub(crate) fn respond(review: &Value, mut response: Value) -> Value {
    let fields = response.as_object_mut().unwrap();
    fields
        .entry("uid")
        .or_insert(review["request"]["uid"].clone());
    if let Some(patch) = fields.get_mut("patch") {
        *patch = json!(STANDARD.encode(patch.to_string()));
        fields.entry("patchType").or_insert(json!("JSONPatch"));
    }
    json!({ "kind": "AdmissionReview", "apiVersion": review["apiVersion"], "response": response })
}

fn rules(operation: &str, resource: &str) -> Value {
    json!([{ "operations": [operation], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource] }])
}

/// Returns a webhook that receives the creates of a resource.
fn webhook(server: &JsonServer, resource: &str) -> Value {
    json!({
        "name": "hook.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
        "clientConfig": { "url": server.url, "caBundle": STANDARD.encode(server.ca_pem()) },
        "rules": rules("CREATE", resource),
    })
}

/// Returns a policy for the creates of ConfigMaps, and its binding.
fn policy(name: &str, mut spec: Value, actions: &[&str]) -> [Value; 2] {
    spec["matchConstraints"] = json!({ "resourceRules": rules("CREATE", "configmaps") });
    let mut binding = json!({ "policyName": name });
    if !actions.is_empty() {
        binding["validationActions"] = json!(actions);
    }
    [spec, binding].map(|spec| json!({ "metadata": { "name": name }, "spec": spec }))
}

impl Api {
    /// Creates or replaces the one configuration of a phase, which is `mutating` or `validating`.
    fn set_webhook(&self, phase: &str, webhook: &Value) {
        let path = format!("{GROUP}/{phase}webhookconfigurations");
        self.send(&delete(format!("{path}/test")));
        self.create(
            &path,
            &json!({ "metadata": { "name": "test" }, "webhooks": [webhook] }),
        );
    }

    fn add_validating_policy(&self, [policy, binding]: [Value; 2]) -> Value {
        self.create(
            &format!("{GROUP}/validatingadmissionpolicybindings"),
            &binding,
        );
        self.create(&format!("{GROUP}/validatingadmissionpolicies"), &policy)
    }
}

#[test]
fn a_policy_applies_on_every_member_from_its_creation_until_its_deletion() {
    let cluster = cluster::start();
    let mutation = json!({ "patchType": "ApplyConfiguration", "applyConfiguration": { "expression": "Object{data: {'key': 'mutated'}}" } });
    let validating = policy(
        "test",
        json!({ "validations": [{ "expression": "false" }] }),
        &["Deny"],
    );
    let mutating = policy(
        "test",
        json!({ "reinvocationPolicy": "Never", "mutations": [mutation] }),
        &[],
    );
    for (phase, [policy, binding]) in [("validating", validating), ("mutating", mutating)] {
        cluster.send_until(
            0,
            &post(format!("{GROUP}/{phase}admissionpolicies"), &policy),
            201,
        );
        let bindings = format!("{GROUP}/{phase}admissionpolicybindings");
        for round in 0..12 {
            let (writer, other) = (round % 3, (round + 1 + round / 3 % 2) % 3);
            let is_applied = || {
                let object =
                    json!({ "metadata": { "generateName": "a-" }, "data": { "key": "value" } });
                let response = cluster.send_to_leader(other, &post(CONFIG_MAPS, &object));
                response.status == 422 || response.ok(201)["data"]["key"] == "mutated"
            };
            cluster.send_to_leader(writer, &post(&bindings, &binding));
            assert!(is_applied(), "{phase} in round {round}");
            cluster.send_to_leader(writer, &delete(format!("{bindings}/test")));
            assert!(!is_applied(), "{phase} in round {round}");
        }
    }
}

#[test]
fn a_webhook_is_called_once_even_if_the_write_is_retried_or_rejected() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let server = JsonServer::start(move |_, _, review| {
        counter.fetch_add(1, Ordering::Relaxed);
        respond(
            review,
            json!({ "allowed": review["request"]["name"] != "denied" }),
        )
    });
    let api = Api::start();
    api.set_webhook("mutating", &webhook(&server, "pods"));
    api.set_webhook("validating", &webhook(&server, "pods"));
    // Concurrent creates conflict on the quota.
    let quota = json!({ "metadata": { "name": "pods" }, "spec": { "hard": { "pods": "1000" } } });
    api.create("/api/v1/namespaces/default/resourcequotas", &quota);
    let mut generated = pod("");
    generated["metadata"] = json!({ "generateName": "a-" });
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..5).for_each(|_| drop(api.create(PODS, &generated))));
        }
    });
    assert_eq!(calls.swap(0, Ordering::Relaxed), 2 * 20);
    assert_eq!(api.send(&post(PODS, &pod("denied"))).status, 400);
    assert_eq!(calls.load(Ordering::Relaxed), 1);
}

#[test]
fn a_webhook_that_hangs_blocks_no_other_write_and_can_be_removed() {
    /// More than the seats of all writes, and than the threads for large ones.
    const SMALL: usize = 200;
    const LARGE: usize = 2;
    let (gate, waiting) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
    let shared = (gate.clone(), waiting.clone());
    let server = JsonServer::start(move |_, _, review| {
        shared.1.fetch_add(1, Ordering::Relaxed);
        drop(shared.0.read());
        respond(review, json!({ "allowed": true }))
    });
    let api = Api::start();
    let mut hook = webhook(&server, "*");
    hook["rules"][0]["operations"] = json!(["*"]);
    hook["namespaceSelector"] =
        json!({ "matchLabels": { "kubernetes.io/metadata.name": "default" } });
    let elsewhere = api.namespace("elsewhere");
    api.set_webhook("validating", &hook);
    let sized = |size: usize| json!({ "metadata": { "generateName": "a-" }, "data": { "key": "x".repeat(size) } });
    thread::scope(|scope| {
        let closed = gate.write().unwrap();
        for (size, count, total) in [(100_000, LARGE, LARGE), (1, SMALL - LARGE, SMALL)] {
            for _ in 0..count {
                let (api, object) = (&api, sized(size));
                scope.spawn(move || api.send(&post(CONFIG_MAPS, &object)));
            }
            eventually("the webhook calls", || {
                waiting.load(Ordering::Relaxed) >= total
            });
        }
        api.create(&elsewhere, &sized(1));
        api.create(&elsewhere, &sized(100_000));
        api.send(&delete(format!(
            "{GROUP}/validatingwebhookconfigurations/test"
        )))
        .ok(200);
        api.create(SECRETS, &json!({ "metadata": { "name": "after" } }));
        // None of the waiting writes has completed or timed out in the meantime.
        assert_eq!(
            api.read(CONFIG_MAPS)["items"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|item| item["data"]["key"].is_string())
                .count(),
            0
        );
        drop(closed);
    });
}

#[test]
fn the_failure_policy_applies_to_a_timeout_a_redirect_and_a_huge_response() {
    let gate = Arc::new(RwLock::new(()));
    let shared = gate.clone();
    let server = JsonServer::start_raw(move |url, _, review| {
        let (response, allowed) = (
            http::Response::builder(),
            respond(review, json!({ "allowed": true })).to_string(),
        );
        let response = match review["request"]["name"].as_str().unwrap() {
            "redirect" => response.status(307).header("location", url).body(allowed),
            "huge" => response.body(allowed + &" ".repeat(100 << 20)),
            "garbage" => response.body("<html>".to_owned()),
            _ => shared.read().map(|_| response.body(allowed)).unwrap(),
        };
        response.unwrap()
    });
    let _closed = gate.write().unwrap();
    let api = Api::start();
    let mut hook = webhook(&server, "configmaps");
    hook["timeoutSeconds"] = json!(1);
    for (failure_policy, code) in [("Fail", 500), ("Ignore", 201)] {
        hook["failurePolicy"] = json!(failure_policy);
        api.set_webhook("mutating", &hook);
        for name in ["timeout", "redirect", "huge", "garbage"] {
            let response = api.send(&post(CONFIG_MAPS, &config_map(name)));
            assert_eq!(response.status, code, "{name}: {}", response.text());
            assert_eq!(
                code == 500,
                response.text().contains("failed calling webhook"),
                "{name}"
            );
        }
    }
}

#[test]
fn a_webhook_can_write_through_the_api_while_it_is_called() {
    let endpoint = Arc::new(OnceLock::<String>::new());
    let shared = endpoint.clone();
    let server = JsonServer::start(move |_, _, review| {
        let secret = json!({ "metadata": { "name": review["request"]["name"] } });
        let response = Connection::open(shared.get().unwrap())
            .unwrap()
            .call(&post(SECRETS, &secret));
        respond(
            review,
            json!({ "allowed": response.unwrap().status == 201 }),
        )
    });
    let api = Api::start();
    endpoint.set(api.endpoint.clone()).unwrap();
    api.set_webhook("validating", &webhook(&server, "configmaps"));
    api.create(CONFIG_MAPS, &config_map("a"));
    api.read(&format!("{SECRETS}/a"));
}

#[test]
fn a_webhook_is_reached_through_a_service_and_may_be_its_own_ca() {
    let server = JsonServer::start(|_, path, review| {
        respond(review, json!({ "allowed": true, "warnings": [path] }))
    });
    let api = Api::start();
    let service = json!({ "metadata": { "name": "hook" }, "spec": { "type": "ExternalName", "externalName": "localhost" } });
    api.create("/api/v1/namespaces/default/services", &service);
    let port: u16 = server.url.rsplit(':').next().unwrap().parse().unwrap();
    let mut hook = webhook(&server, "configmaps");
    hook["clientConfig"] = json!({
        "service": { "namespace": "default", "name": "hook", "path": "/check", "port": port },
        "caBundle": STANDARD.encode(server.certificate_pem()),
    });
    api.set_webhook("validating", &hook);
    let response = api.send(&post(CONFIG_MAPS, &config_map("a")));
    assert_eq!(
        response.warnings(),
        [r#"299 - "/check?timeout=30s""#],
        "{}",
        response.text()
    );
    // The certificate of another server is no CA for this one.
    let other = JsonServer::start(|_, _, _| Value::Null);
    hook["clientConfig"]["caBundle"] = json!(STANDARD.encode(other.certificate_pem()));
    api.set_webhook("validating", &hook);
    api.send(&post(CONFIG_MAPS, &config_map("b")))
        .assert_error_contains(500, "InternalError", "certificate");
}

#[test]
fn permissions_and_pod_security_are_checked_after_mutation() {
    let server = JsonServer::start(|_, _, review| {
        let (path, value) = match review["request"]["kind"]["kind"].as_str().unwrap() {
            "Role" => (
                "/rules",
                json!([{ "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"] }]),
            ),
            _ => ("/spec/hostPID", json!(true)),
        };
        respond(
            review,
            json!({ "allowed": true, "patch": [{ "op": "add", "path": path, "value": value }] }),
        )
    });
    let api = Api::start();
    let token = api.account("tenant");
    api.create(
        &format!("{RBAC}/namespaces/default/rolebindings"),
        &binding("tenant", "admin"),
    );
    let labels =
        json!({ "metadata": { "labels": { "pod-security.kubernetes.io/enforce": "baseline" } } });
    api.send(&patch(
        MERGE,
        format!("{NAMESPACES}/default"),
        labels.to_string(),
    ))
    .ok(200);
    let mut hook = webhook(&server, "pods");
    hook["rules"][0]["resources"] = json!(["pods", "roles"]);
    api.set_webhook("mutating", &hook);
    let role = post(
        format!("{RBAC}/namespaces/default/roles"),
        &json!({ "metadata": { "name": "empty" } }),
    );
    api.send(&role.bearer(&token))
        .assert_error_contains(403, "Forbidden", "not currently held");
    api.send(&post(PODS, &pod("a")))
        .assert_error_contains(403, "Forbidden", "hostPID=true");
}

#[test]
fn a_webhook_can_protect_an_object_from_the_garbage_collector() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let server = JsonServer::start(move |_, _, review| {
        counter.fetch_add(1, Ordering::Relaxed);
        // The collector must not take this to mean that the object is gone.
        respond(
            review,
            json!({ "allowed": false, "status": { "code": 404, "reason": "NotFound" } }),
        )
    });
    let api = Api::start();
    let mut hook = webhook(&server, "configmaps");
    hook["rules"] = rules("DELETE", "configmaps");
    api.set_webhook("validating", &hook);
    let owners = json!([{ "apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "1" }]);
    api.create(
        CONFIG_MAPS,
        &config_map_with("dependent", "ownerReferences", owners),
    );
    eventually("a second attempt", || calls.load(Ordering::Relaxed) > 1);
    api.read(&format!("{CONFIG_MAPS}/dependent"));
    api.send(&delete(format!(
        "{GROUP}/validatingwebhookconfigurations/test"
    )))
    .ok(200);
    api.wait_until_gone(&format!("{CONFIG_MAPS}/dependent"));
}

#[test]
fn the_controllers_delete_as_their_service_accounts_and_report_a_denial() {
    let api = Api::start();
    let validation = json!({ "expression": "'system:masters' in request.userInfo.groups", "messageExpression": "request.userInfo.username" });
    let [mut policy, binding] =
        policy("protect", json!({ "validations": [validation] }), &["Deny"]);
    policy["spec"]["matchConstraints"]["resourceRules"] = rules("DELETE", "configmaps");
    api.add_validating_policy([policy, binding]);
    let maps = api.namespace("protected");
    let owners = json!([{ "apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "1" }]);
    api.create(
        &maps,
        &config_map_with("dependent", "ownerReferences", owners),
    );
    api.send(&delete("/api/v1/namespaces/protected")).ok(200);
    api.wait("/api/v1/namespaces/protected", |namespace| {
        namespace
            .text()
            .contains("denied request: system:serviceaccount:kube-system:namespace-controller")
    });
    api.read(&format!("{maps}/dependent"));
}

#[test]
fn a_webhook_that_hangs_does_not_stop_the_controllers() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let server = JsonServer::start(move |_, _, _| {
        counter.fetch_add(1, Ordering::Relaxed);
        loop {
            thread::park();
        }
    });
    let api = Api::start();
    let mut hook = webhook(&server, "configmaps");
    hook["rules"] = rules("DELETE", "configmaps");
    api.set_webhook("validating", &hook);
    let owners = json!([{ "apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "1" }]);
    for name in ["a", "b", "c", "d", "e", "f"] {
        api.create(
            CONFIG_MAPS,
            &config_map_with(name, "ownerReferences", owners.clone()),
        );
    }
    eventually("concurrent calls", || calls.load(Ordering::Relaxed) >= 6);
    api.namespace("other");
    api.send(&delete("/api/v1/namespaces/other")).ok(200);
    api.wait_until_gone("/api/v1/namespaces/other");
}

#[test]
fn the_limit_on_work_does_not_let_a_client_skip_a_policy() {
    let api = Api::start();
    let validations = json!([{ "expression": "object.data.all(key, object == object) && false" }]);
    api.add_validating_policy(policy(
        "ignored",
        json!({ "failurePolicy": "Ignore", "validations": validations }),
        &["Deny"],
    ));
    let data: serde_json::Map<_, _> = (0..20_000)
        .map(|key| (key.to_string(), json!("")))
        .collect();
    let map = json!({ "metadata": { "name": "large" }, "data": data });
    api.send(&post(CONFIG_MAPS, &map)).ok(422);
}

#[test]
fn a_mutation_cannot_add_an_unknown_field_or_change_the_kind() {
    for (patch, message) in [
        (
            "path: '/dta', value: 'a'",
            r#"strict decoding error: unknown field "dta""#,
        ),
        ("path: '/kind', value: 'Secret'", "kind cannot be changed"),
    ] {
        let api = Api::start();
        let mutation = json!({ "patchType": "JSONPatch", "jsonPatch": { "expression": format!("[JSONPatch{{op: 'add', {patch}}}]") } });
        let [policy, binding] = policy(
            "typo",
            json!({ "reinvocationPolicy": "Never", "mutations": [mutation] }),
            &[],
        );
        api.create(&format!("{GROUP}/mutatingadmissionpolicies"), &policy);
        api.create(
            &format!("{GROUP}/mutatingadmissionpolicybindings"),
            &binding,
        );
        api.send(&post(CONFIG_MAPS, &config_map("a")))
            .assert_error_contains(403, "Invalid", message);
    }
}

#[test]
fn a_policy_sees_the_name_of_a_token_request() {
    let api = Api::start();
    let validations = json!([{ "expression": "object.metadata.name != 'default'" }]);
    let [mut policy, binding] = policy("tokens", json!({ "validations": validations }), &["Deny"]);
    policy["spec"]["matchConstraints"]["resourceRules"] = rules("CREATE", "serviceaccounts/token");
    api.add_validating_policy([policy, binding]);
    api.account("allowed");
    let request = post(
        "/api/v1/namespaces/default/serviceaccounts/default/token",
        &json!({ "spec": {} }),
    );
    api.send(&request)
        .assert_error_contains(422, "Invalid", "failed expression");
}

#[test]
fn a_policy_that_runs_long_completes_or_exhausts_its_budget() {
    let api = Api::start();
    let validation =
        json!({ "expression": "variables.keys.all(a, variables.keys.all(b, a + b != ''))" });
    let variables = json!([{ "name": "keys", "expression": "object.data.map(key, key)" }]);
    api.add_validating_policy(policy(
        "long",
        json!({ "variables": variables, "validations": vec![validation; 30] }),
        &["Deny"],
    ));
    let with_keys = |count: usize| {
        let data: serde_json::Map<_, _> =
            (0..count).map(|key| (key.to_string(), json!(""))).collect();
        post(
            CONFIG_MAPS,
            &json!({ "metadata": { "generateName": "a-" }, "data": data }),
        )
    };
    api.send(&with_keys(60)).ok(201);
    api.send(&with_keys(300))
        .assert_error_contains(422, "Invalid", "running out of cost budget");
}

#[test]
fn a_policy_is_type_checked_when_it_is_written() {
    let api = Api::start();
    let validations = json!([{ "expression": "object.data.size() < 9" }, { "expression": "object.spec.replicas < 9" }]);
    let [mut policy, binding] = policy("typed", json!({ "validations": validations }), &["Deny"]);
    policy["spec"]["matchConstraints"]["resourceRules"] = json!([{ "operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"] }]);
    let status = &api.add_validating_policy([policy, binding])["status"];
    let warnings = status["typeChecking"]["expressionWarnings"]
        .as_array()
        .unwrap();
    assert_eq!(
        (warnings.len(), &warnings[0]["fieldRef"]),
        (1, &json!("spec.validations[1].expression"))
    );
    assert!(
        warnings[0]["warning"]
            .as_str()
            .unwrap()
            .starts_with("/v1, Kind=ConfigMap: ERROR: <input>:1:7: undefined field 'spec'")
    );
    let fixed = json!({ "spec": { "validations": [validations[0]] } }).to_string();
    let updated = api
        .send(&patch(
            MERGE,
            format!("{GROUP}/validatingadmissionpolicies/typed"),
            fixed,
        ))
        .ok(200);
    assert_eq!(
        updated["status"],
        json!({ "observedGeneration": 2, "typeChecking": {} })
    );
}

#[test]
fn the_author_of_a_policy_must_be_able_to_read_its_parameters() {
    let api = Api::start();
    let token = api.account("author");
    let rules = json!([
        { "verbs": ["*"], "apiGroups": ["admissionregistration.k8s.io"], "resources": ["*"] },
        { "verbs": ["get"], "apiGroups": [""], "resources": ["configmaps"] },
    ]);
    api.create(
        &format!("{RBAC}/clusterroles"),
        &json!({ "metadata": { "name": "author" }, "rules": rules }),
    );
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("author", "author"),
    );
    for (name, kind, code) in [("maps", "ConfigMap", 201), ("secrets", "Secret", 422)] {
        let spec = json!({ "paramKind": { "apiVersion": "v1", "kind": kind }, "validations": [{ "expression": "true" }] });
        let [policy, mut binding] = policy(name, spec, &["Deny"]);
        let request = post(format!("{GROUP}/validatingadmissionpolicies"), &policy);
        assert_eq!(api.send(&request.clone().bearer(&token)).status, code);
        api.send(&request);
        binding["spec"]["paramRef"] = json!({ "name": "a", "parameterNotFoundAction": "Allow" });
        let request = post(
            format!("{GROUP}/validatingadmissionpolicybindings"),
            &binding,
        );
        assert_eq!(api.send(&request.bearer(&token)).status, code);
    }
}

#[test]
fn admission_annotates_the_audit_event_even_if_it_rejects() {
    let server = JsonServer::start(|_, _, review| {
        let patch = json!([{ "op": "add", "path": "/data/secret", "value": "sesame" }]);
        respond(
            review,
            json!({ "allowed": true, "patch": patch, "auditAnnotations": { "note": "seen" } }),
        )
    });
    let dir = TempDir::new().unwrap();
    let log = dir.path().join("audit.log");
    let api = Api::start_with(&[format!("--audit-log-path={}", log.display())]);
    api.set_webhook("mutating", &webhook(&server, "configmaps"));
    let spec = json!({
        "validations": [{ "expression": "false", "message": "no" }],
        "auditAnnotations": [{ "key": "name", "valueExpression": "string(object.metadata.name)" }],
    });
    api.add_validating_policy(policy("audited", spec, &["Deny", "Audit"]));
    assert_eq!(api.send(&post(CONFIG_MAPS, &config_map("a"))).status, 422);
    let events = events_until(&log, |event| event["responseStatus"]["code"] == 422);
    let annotations = &events
        .iter()
        .find(|event| event["responseStatus"]["code"] == 422)
        .unwrap()["annotations"];
    assert_eq!(
        (
            &annotations["hook.example.com/note"],
            &annotations["audited/name"]
        ),
        (&json!("seen"), &json!("a"))
    );
    let parsed =
        |key: &str| serde_json::from_str::<Value>(annotations[key].as_str().unwrap()).unwrap();
    assert_eq!(
        parsed("mutation.webhook.admission.k8s.io/round_0_index_0")["mutated"],
        true
    );
    assert_eq!(
        parsed("validation.policy.admission.k8s.io/validation_failure")[0]["message"],
        "no"
    );
    assert!(
        !annotations.to_string().contains("sesame"),
        "the level is Metadata"
    );
}

#[test]
fn pod_security_has_defaults_and_exemptions() {
    let configuration = "
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: restricted, enforce-version: v1.30}
    exemptions: {namespaces: [exempt], runtimeClasses: [sandbox], usernames: [trusted]}
";
    let dir = TempDir::new().unwrap();
    let api = Api::start_with(&[flag(
        dir.path(),
        "admission-control-config-file",
        configuration,
    )]);
    api.send(&post(PODS, &pod("a")))
        .assert_error_contains(403, "Forbidden", "restricted:v1.30");
    api.namespace("exempt");
    api.create("/api/v1/namespaces/exempt/pods", &pod("a"));
    api.create(
        "/apis/node.k8s.io/v1/runtimeclasses",
        &json!({ "metadata": { "name": "sandbox" }, "handler": "kata" }),
    );
    let mut sandboxed = pod("b");
    sandboxed["spec"]["runtimeClassName"] = json!("sandbox");
    api.create(PODS, &sandboxed);
    let trusted = post(PODS, &pod("c")).header("impersonate-user", "trusted");
    api.send(&trusted.header("impersonate-group", "system:masters"))
        .ok(201);
}

#[test]
fn flags_disable_plugins_and_privileged_containers() {
    let flags = [
        "--allow-privileged=false",
        "--disable-admission-plugins=ValidatingAdmissionPolicy,TaintNodesByCondition",
    ];
    let api = Api::start_with(&flags.map(str::to_owned));
    api.add_validating_policy(policy(
        "off",
        json!({ "validations": [{ "expression": "false" }] }),
        &["Deny"],
    ));
    api.create(CONFIG_MAPS, &config_map("a"));
    assert!(
        api.create("/api/v1/nodes", &json!({ "metadata": { "name": "a" } }))["spec"]["taints"]
            .is_null()
    );
    let mut privileged = deployment("a");
    privileged["spec"]["template"]["spec"]["containers"][0]["securityContext"] =
        json!({ "privileged": true });
    api.send(&post("/apis/apps/v1/namespaces/default/deployments", &privileged)).assert_error_contains(
        422,
        "Invalid",
        "spec.template.spec.containers[0].securityContext.privileged: Forbidden: disallowed by cluster policy",
    );
}

#[test]
fn a_volume_attributes_class_is_deleted_once_no_claim_uses_it() {
    let api = Api::start();
    let (classes, claims) = (
        "/apis/storage.k8s.io/v1/volumeattributesclasses",
        "/api/v1/namespaces/default/persistentvolumeclaims",
    );
    for name in ["used", "unused"] {
        api.create(classes, &json!({ "metadata": { "name": name }, "driverName": "a.io", "parameters": { "a": "b" } }));
    }
    let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } }, "volumeAttributesClassName": "used" });
    api.create(
        claims,
        &json!({ "metadata": { "name": "a" }, "spec": spec }),
    );
    for name in ["used", "unused"] {
        api.send(&delete(format!("{classes}/{name}"))).ok(200);
    }
    api.wait_until_gone(&format!("{classes}/unused"));
    api.send(&get(format!("{classes}/used"))).ok(200);
    api.send(&delete(format!("{claims}/a"))).ok(200);
    api.wait_until_gone(&format!("{classes}/used"));
}

/// kube-apiserver also rejects this, but with status 500.
#[test]
fn an_ephemeral_container_may_only_use_mountable_secrets() {
    let api = Api::start();
    let account = json!({ "metadata": { "name": "limited", "annotations": { "kubernetes.io/enforce-mountable-secrets": "true" } } });
    api.create("/api/v1/namespaces/default/serviceaccounts", &account);
    let mut pod = pod("limited");
    pod["spec"]["serviceAccountName"] = json!("limited");
    api.create(PODS, &pod);
    let container = json!({ "name": "debug", "image": "debug", "envFrom": [{ "secretRef": { "name": "other" } }] });
    let body = json!({ "spec": { "ephemeralContainers": [container] } }).to_string();
    let request = patch(MERGE, format!("{}/limited/ephemeralcontainers", PODS), body);
    api.send(&request)
        .assert_error_contains(403, "Forbidden", "does not reference that secret");
}

#[test]
fn a_failure_of_a_webhook_for_secrets_is_logged_without_its_response() {
    let server = JsonServer::start(|_, _, review| {
        respond(
            review,
            json!({ "uid": review["request"]["object"]["data"]["a"], "allowed": true }),
        )
    });
    let (api, mut hook) = (Api::start(), webhook(&server, "secrets"));
    hook["failurePolicy"] = json!("Ignore");
    api.set_webhook("validating", &hook);
    let value = STANDARD.encode("password");
    api.create(
        SECRETS,
        &json!({ "metadata": { "name": "a" }, "data": { "a": value } }),
    );
    let line = api
        .node
        .lock()
        .unwrap()
        .wait_for_log("an admission webhook failed");
    assert!(!line.contains(&value), "{line}");
}
