//! Runs the real kube-controller-manager and kube-scheduler with kubeadm's flags. The test acts as the kubelet, and
//! obtains its certificate through TLS bootstrapping.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::{eventually, free_port};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{RBAC, binding, events_until, send, username_in, whoami};
use crate::api::differential::upstream::Component;
use crate::api::harness::{Api, NAMESPACES, deployment};
use crate::api::http_client::{MERGE, delete, get, patch, post};
use crate::api::tls_proxy;

const BOOTSTRAP_TOKEN: &str = "abcdef.0123456789abcdef";
const CSRS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";

/// Starts a control plane component with its own client certificate. Also returns the address it serves on.
fn start(
    name: &str,
    api: &Api,
    ca: &CertificateAuthority,
    extra_flags: &str,
) -> (Component, String) {
    let user = format!("system:{name}");
    ca.issue(&user, &[]);
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "a",
        "contexts": [{ "name": "a", "context": { "cluster": "a", "user": "a" } }],
        "clusters": [{ "name": "a", "cluster": { "server": format!("https://{}", api.secure), "certificate-authority": "ca.crt" } }],
        "users": [{ "name": "a", "user": { "client-certificate": format!("{user}.crt"), "client-key": format!("{user}.key") } }],
    });
    std::fs::write(ca.file(&format!("{name}.conf")), config.to_string()).unwrap();
    let port = free_port();
    let flags = format!(
        "--kubeconfig={name}.conf --authentication-kubeconfig={name}.conf --authorization-kubeconfig={name}.conf \
         --bind-address=127.0.0.1 --leader-elect=true --secure-port={port} --tls-cert-file=apiserver.crt \
         --tls-private-key-file=apiserver.key {extra_flags}"
    );
    (
        Component::start(name, &flags, Path::new(&ca.file(""))),
        format!("127.0.0.1:{port}"),
    )
}

/// Obtains a client certificate for node `n1` with a bootstrap token, using kubeadm's RBAC setup.
fn join(api: &Api, dir: &Path) {
    let data = json!({ "token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true" });
    let secret = json!({ "metadata": { "name": "bootstrap-token-abcdef" }, "type": "bootstrap.kubernetes.io/token", "stringData": data });
    api.create("/api/v1/namespaces/kube-system/secrets", &secret);
    for role in [
        "system:node-bootstrapper",
        "system:certificates.k8s.io:certificatesigningrequests:nodeclient",
    ] {
        let mut binding = binding(&format!("join:{role}"), role);
        binding["subjects"] = json!([{ "kind": "Group", "name": "system:bootstrappers" }]);
        api.create(&format!("{RBAC}/clusterrolebindings"), &binding);
    }
    let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::OrganizationName, "system:nodes");
    params
        .distinguished_name
        .push(DnType::CommonName, "system:node:n1");
    let spec = json!({
        "request": STANDARD.encode(params.serialize_request(&key).unwrap().pem().unwrap()),
        "signerName": "kubernetes.io/kube-apiserver-client-kubelet", "usages": ["digital signature", "client auth"],
    });
    api.send(
        &post(CSRS, &json!({ "metadata": { "name": "n1" }, "spec": spec })).bearer(BOOTSTRAP_TOKEN),
    )
    .ok(201);
    api.wait(&format!("{CSRS}/n1"), |response| {
        response.json()["status"]["certificate"].is_string()
    });
    let issued = api.read(&format!("{CSRS}/n1"));
    std::fs::write(
        dir.join("n1.crt"),
        STANDARD
            .decode(issued["status"]["certificate"].as_str().unwrap())
            .unwrap(),
    )
    .unwrap();
    std::fs::write(dir.join("n1.key"), key.serialize_pem()).unwrap();
}

/// Runs one iteration of a fake kubelet: starts pending pods, completes job pods and removes terminating pods.
fn sync_fake_kubelet(port: &str) {
    let status = r#"{"status":{"allocatable":{"cpu":"8","memory":"8Gi","pods":"110"},"conditions":[{"type":"Ready","status":"True"}]}}"#;
    send(port, &patch(MERGE, "/api/v1/nodes/n1/status", status)).ok(200);
    for pod in send(port, &get("/api/v1/pods?fieldSelector=spec.nodeName=n1")).ok(200)["items"]
        .as_array()
        .unwrap()
    {
        let metadata = &pod["metadata"];
        let namespace_path = format!("{NAMESPACES}/{}", metadata["namespace"].as_str().unwrap());
        let path = format!(
            "{namespace_path}/pods/{}",
            metadata["name"].as_str().unwrap()
        );
        let mut requests = Vec::new();
        if metadata["deletionTimestamp"].is_string() {
            requests.push(delete(format!("{path}?gracePeriodSeconds=0")));
        } else if pod["status"]["phase"] == "Pending" {
            let bound = json!({ "apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"] });
            requests.push(post(
                format!("{namespace_path}/serviceaccounts/default/token"),
                &json!({ "spec": { "boundObjectRef": bound } }),
            ));
            requests.push(get(format!("{namespace_path}/configmaps/kube-root-ca.crt")));
            let phase = if pod["spec"]["restartPolicy"] == "Never" {
                "Succeeded"
            } else {
                "Running"
            };
            let status = json!({ "status": { "phase": phase, "conditions": [{ "type": "Ready", "status": "True" }] } });
            requests.push(patch(MERGE, format!("{path}/status"), status.to_string()));
        }
        for request in requests {
            let response = send(port, &request);
            assert!(
                response.status < 300 || response.status == 404,
                "{}: {}",
                request.path,
                response.text()
            );
        }
    }
}

#[test]
#[ignore = "make test-long PARTS=control-plane"]
fn control_plane_controllers_run_with_their_own_service_accounts() {
    let dir = TempDir::new().unwrap();
    let path = dir.path();
    let (ca, front_proxy_ca) = (
        CertificateAuthority::new(path, "ca"),
        CertificateAuthority::new(path, "front-proxy-ca"),
    );
    ca.write_key("ca");
    // kubeadm generates RSA keys.
    std::fs::write(
        path.join("sa.key"),
        include_str!("../../../../jepsen/testkit/keys/rsa_test_key.pem"),
    )
    .unwrap();
    let api = Api::start_with(&[
        format!("--api-cert-dir={}", path.display()),
        format!("--service-account-signing-key-file={}", ca.file("sa.key")),
        format!(
            "--requestheader-client-ca-file={}",
            front_proxy_ca.file("front-proxy-ca.crt")
        ),
        "--enable-bootstrap-token-auth".to_owned(),
        "--enable-admission-plugins=NodeRestriction".to_owned(),
        format!("--audit-log-path={}", ca.file("audit.log")),
    ]);
    let flags = "--client-ca-file=ca.crt --cluster-name=kubernetes --cluster-signing-cert-file=ca.crt --cluster-signing-key-file=ca.key \
                 --controllers=*,bootstrapsigner,tokencleaner --requestheader-client-ca-file=front-proxy-ca.crt --root-ca-file=ca.crt \
                 --service-account-private-key-file=sa.key --use-service-account-credentials=true";
    let (manager, manager_port) = start("kube-controller-manager", &api, &ca, flags);
    let (scheduler, scheduler_port) = start("kube-scheduler", &api, &ca, "");
    api.node
        .lock()
        .unwrap()
        .wait_for_log("kube-controller-manager holds its lease");
    join(&api, path);
    let kubelet = tls_proxy::open(&api.secure, path, Some("n1"));
    send(
        &kubelet,
        &post("/api/v1/nodes", &json!({ "metadata": { "name": "n1" } })),
    )
    .ok(201);
    let wait = |path: &str, is_done: &dyn Fn(&Value) -> bool| {
        eventually(path, || {
            let object = api.send(&get(path)).json();
            if is_done(&object) {
                return Ok(());
            }
            sync_fake_kubelet(&kubelet);
            Err(format!("{object}\n{}\n{}", manager.log(), scheduler.log()))
        });
    };

    api.namespace("team");
    let path_in = |group: &str, rest: &str| format!("{group}/namespaces/team/{rest}");
    wait(&path_in("/api/v1", "configmaps/kube-root-ca.crt"), &|map| {
        map["data"].is_object()
    });
    let mut web = deployment("web");
    web["spec"]["replicas"] = json!(3);
    let mut job = json!({ "template": web["spec"]["template"] });
    job["template"]["metadata"] = json!({});
    job["template"]["spec"]["restartPolicy"] = json!("Never");
    let token_metadata =
        json!({ "name": "a", "annotations": { "kubernetes.io/service-account.name": "default" } });
    let named = |spec: &Value| json!({ "metadata": { "name": "a" }, "spec": spec });
    let objects = [
        (
            "/apis/apps/v1",
            "deployments",
            named(&web["spec"]),
            "/status/readyReplicas",
            json!(3),
        ),
        (
            "/apis/apps/v1",
            "statefulsets",
            named(&deployment("set")["spec"]),
            "/status/readyReplicas",
            json!(1),
        ),
        (
            "/apis/apps/v1",
            "daemonsets",
            named(&deployment("daemon")["spec"]),
            "/status/numberReady",
            json!(1),
        ),
        (
            "/apis/batch/v1",
            "jobs",
            named(&job),
            "/status/succeeded",
            json!(1),
        ),
        (
            "/apis/batch/v1",
            "cronjobs",
            named(&json!({ "schedule": "* * * * *", "jobTemplate": { "spec": job } })),
            "/status/lastSuccessfulTime",
            Value::Null,
        ),
        (
            "/apis/policy/v1",
            "poddisruptionbudgets",
            named(&json!({ "minAvailable": 2, "selector": web["spec"]["selector"] })),
            "/status/disruptionsAllowed",
            json!(1),
        ),
        (
            "/api/v1",
            "resourcequotas",
            named(&json!({ "hard": { "count/deployments.apps": "5" } })),
            "/status/used/count~1deployments.apps",
            json!("1"),
        ),
        (
            "/api/v1",
            "secrets",
            json!({ "metadata": token_metadata, "type": "kubernetes.io/service-account-token" }),
            "/data/token",
            Value::Null,
        ),
    ];
    for (group, plural, object, ..) in &objects {
        api.create(&path_in(group, plural), object);
    }
    for (group, plural, _, field, value) in &objects {
        wait(&path_in(group, &format!("{plural}/a")), &|object| {
            object
                .pointer(field)
                .is_some_and(|found| value.is_null() || found == value)
        });
    }
    let old = STANDARD
        .decode(
            api.read(&path_in("/api/v1", "secrets/a"))["data"]["token"]
                .as_str()
                .unwrap(),
        )
        .unwrap();
    let old = String::from_utf8(old).unwrap();
    assert_eq!(
        api.username_for(&old).as_deref(),
        Some("system:serviceaccount:team:default")
    );

    // Both components delegate authentication and authorization of their own endpoints to the API server.
    let (allowed, denied) = (api.account("monitor"), api.account("robot"));
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("monitor", "system:monitoring"),
    );
    for port in [manager_port, scheduler_port] {
        let port = tls_proxy::open(&port, path, None);
        assert_eq!(
            [&allowed, &denied, "forged"]
                .map(|token| send(&port, &get("/metrics").bearer(token)).status),
            [200, 403, 401]
        );
    }

    api.send(&delete(path_in("/apis/apps/v1", "deployments/a")))
        .ok(200);
    wait(&path_in("/api/v1", "pods?labelSelector=app=web"), &|list| {
        list["items"] == json!([])
    });
    api.send(&delete(format!("{NAMESPACES}/team"))).ok(200);
    wait(&format!("{NAMESPACES}/team"), &|namespace| {
        namespace["code"] == 404
    });
    assert_eq!(
        username_in(&api.send(&whoami().bearer(&old).header("audit-id", "last"))),
        None
    );
    let events = events_until(&path.join("audit.log"), |event| event["auditID"] == "last");
    let is_rejected = |event: &&Value| {
        event["annotations"]["authorization.k8s.io/decision"] == "forbid"
            || event["responseStatus"]["code"] == 429
    };
    assert_eq!(events.iter().find(is_rejected), None);
    let deleter = "system:serviceaccount:kube-system:generic-garbage-collector";
    assert!(
        events
            .iter()
            .any(|event| event["user"]["username"] == deleter && event["verb"] == "delete")
    );
}
