//! The real controller manager and scheduler with the flags that kubeadm gives them. The test plays the kubelet, with a
//! certificate that it gets as a joining node does.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::certificates::Authority;
use holdfast_testkit::{eventually, free_port};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{RBAC, binding, events_until, name_in, send, whoami};
use crate::compared::upstream::Program;
use crate::relay;
use crate::shared::{Api, NAMESPACES, deployment};
use crate::wire::{MERGE, delete, get, patch, post};

const JOINING: &str = "abcdef.0123456789abcdef";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";

/// Starts a program with its own certificate, and returns its port, too.
fn start(name: &str, api: &Api, authority: &Authority, more: &str) -> (Program, String) {
    let user = format!("system:{name}");
    authority.issue(&user, &[]);
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "a",
        "contexts": [{ "name": "a", "context": { "cluster": "a", "user": "a" } }],
        "clusters": [{ "name": "a", "cluster": { "server": format!("https://{}", api.secure), "certificate-authority": "ca.crt" } }],
        "users": [{ "name": "a", "user": { "client-certificate": format!("{user}.crt"), "client-key": format!("{user}.key") } }],
    });
    std::fs::write(authority.file(&format!("{name}.conf")), config.to_string()).unwrap();
    let port = free_port();
    let flags = format!(
        "--kubeconfig={name}.conf --authentication-kubeconfig={name}.conf --authorization-kubeconfig={name}.conf \
         --bind-address=127.0.0.1 --leader-elect=true --secure-port={port} --tls-cert-file=apiserver.crt \
         --tls-private-key-file=apiserver.key {more}"
    );
    (
        Program::start(name, &flags, Path::new(&authority.file(""))),
        format!("127.0.0.1:{port}"),
    )
}

/// Gets the certificate of node `n1` with a bootstrap token, as kubeadm sets that up.
fn join(api: &Api, folder: &Path) {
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
        &post(
            REQUESTS,
            &json!({ "metadata": { "name": "n1" }, "spec": spec }),
        )
        .by(JOINING),
    )
    .ok(201);
    api.wait(&format!("{REQUESTS}/n1"), |answer| {
        answer.json()["status"]["certificate"].is_string()
    });
    let issued = api.read(&format!("{REQUESTS}/n1"));
    std::fs::write(
        folder.join("n1.crt"),
        STANDARD
            .decode(issued["status"]["certificate"].as_str().unwrap())
            .unwrap(),
    )
    .unwrap();
    std::fs::write(folder.join("n1.key"), key.serialize_pem()).unwrap();
}

/// Does once what a kubelet does: starts its pods, finishes those of jobs, and removes those that are deleted.
fn play_kubelet(port: &str) {
    let status = r#"{"status":{"allocatable":{"cpu":"8","memory":"8Gi","pods":"110"},"conditions":[{"type":"Ready","status":"True"}]}}"#;
    send(port, &patch(MERGE, "/api/v1/nodes/n1/status", status)).ok(200);
    for pod in send(port, &get("/api/v1/pods?fieldSelector=spec.nodeName=n1")).ok(200)["items"]
        .as_array()
        .unwrap()
    {
        let metadata = &pod["metadata"];
        let home = format!("{NAMESPACES}/{}", metadata["namespace"].as_str().unwrap());
        let path = format!("{home}/pods/{}", metadata["name"].as_str().unwrap());
        let mut requests = Vec::new();
        if metadata["deletionTimestamp"].is_string() {
            requests.push(delete(format!("{path}?gracePeriodSeconds=0")));
        } else if pod["status"]["phase"] == "Pending" {
            let bound = json!({ "apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"] });
            requests.push(post(
                format!("{home}/serviceaccounts/default/token"),
                &json!({ "spec": { "boundObjectRef": bound } }),
            ));
            requests.push(get(format!("{home}/configmaps/kube-root-ca.crt")));
            let phase = if pod["spec"]["restartPolicy"] == "Never" {
                "Succeeded"
            } else {
                "Running"
            };
            let status = json!({ "status": { "phase": phase, "conditions": [{ "type": "Ready", "status": "True" }] } });
            requests.push(patch(MERGE, format!("{path}/status"), status.to_string()));
        }
        for request in requests {
            let answer = send(port, &request);
            assert!(
                answer.status < 300 || answer.status == 404,
                "{}: {}",
                request.path,
                answer.text()
            );
        }
    }
}

#[test]
#[ignore = "make test-long PARTS=control-plane"]
fn the_controllers_of_kubernetes_work_with_accounts_of_their_own() {
    let folder = TempDir::new().unwrap();
    let path = folder.path();
    let (authority, proxies) = (
        Authority::new(path, "ca"),
        Authority::new(path, "front-proxy-ca"),
    );
    authority.write_key("ca");
    // kubeadm makes keys of RSA.
    std::fs::write(
        path.join("sa.key"),
        include_str!("../../../src/login/rsa_test_key.pem"),
    )
    .unwrap();
    let api = Api::start_with(&[
        format!("--api-cert-dir={}", path.display()),
        format!(
            "--service-account-signing-key-file={}",
            authority.file("sa.key")
        ),
        format!(
            "--requestheader-client-ca-file={}",
            proxies.file("front-proxy-ca.crt")
        ),
        "--enable-bootstrap-token-auth".to_owned(),
        "--enable-admission-plugins=NodeRestriction".to_owned(),
        format!("--audit-log-path={}", authority.file("audit.log")),
    ]);
    let flags = "--client-ca-file=ca.crt --cluster-name=kubernetes --cluster-signing-cert-file=ca.crt --cluster-signing-key-file=ca.key \
                 --controllers=*,bootstrapsigner,tokencleaner --requestheader-client-ca-file=front-proxy-ca.crt --root-ca-file=ca.crt \
                 --service-account-private-key-file=sa.key --use-service-account-credentials=true";
    let (manager, manager_port) = start("kube-controller-manager", &api, &authority, flags);
    let (scheduler, scheduler_port) = start("kube-scheduler", &api, &authority, "");
    api.node
        .lock()
        .unwrap()
        .wait_for_log("kube-controller-manager holds its lease");
    join(&api, path);
    let kubelet = relay::open(&api.secure, path, Some("n1"));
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
            play_kubelet(&kubelet);
            Err(format!("{object}\n{}\n{}", manager.log(), scheduler.log()))
        });
    };

    api.namespace("team");
    let at = |group: &str, rest: &str| format!("{group}/namespaces/team/{rest}");
    wait(&at("/api/v1", "configmaps/kube-root-ca.crt"), &|map| {
        map["data"].is_object()
    });
    let mut web = deployment("web");
    web["spec"]["replicas"] = json!(3);
    let mut job = json!({ "template": web["spec"]["template"] });
    job["template"]["metadata"] = json!({});
    job["template"]["spec"]["restartPolicy"] = json!("Never");
    let of_account =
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
            json!({ "metadata": of_account, "type": "kubernetes.io/service-account-token" }),
            "/data/token",
            Value::Null,
        ),
    ];
    for (group, plural, object, ..) in &objects {
        api.create(&at(group, plural), object);
    }
    for (group, plural, _, field, value) in &objects {
        wait(&at(group, &format!("{plural}/a")), &|object| {
            object
                .pointer(field)
                .is_some_and(|found| value.is_null() || found == value)
        });
    }
    let old = STANDARD
        .decode(
            api.read(&at("/api/v1", "secrets/a"))["data"]["token"]
                .as_str()
                .unwrap(),
        )
        .unwrap();
    let old = String::from_utf8(old).unwrap();
    assert_eq!(
        api.name_of(&old).as_deref(),
        Some("system:serviceaccount:team:default")
    );

    // Both programs ask the API who calls their own ports, and whether that user may.
    let (allowed, refused) = (api.account("monitor"), api.account("robot"));
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("monitor", "system:monitoring"),
    );
    for port in [manager_port, scheduler_port] {
        let port = relay::open(&port, path, None);
        assert_eq!(
            [&allowed, &refused, "forged"]
                .map(|token| send(&port, &get("/metrics").by(token)).status),
            [200, 403, 401]
        );
    }

    api.send(&delete(at("/apis/apps/v1", "deployments/a")))
        .ok(200);
    wait(&at("/api/v1", "pods?labelSelector=app=web"), &|list| {
        list["items"] == json!([])
    });
    api.send(&delete(format!("{NAMESPACES}/team"))).ok(200);
    wait(&format!("{NAMESPACES}/team"), &|namespace| {
        namespace["code"] == 404
    });
    assert_eq!(
        name_in(&api.send(&whoami().by(&old).header("audit-id", "last"))),
        None
    );
    let events = events_until(&path.join("audit.log"), |event| event["auditID"] == "last");
    let is_refused = |event: &&Value| {
        event["annotations"]["authorization.k8s.io/decision"] == "forbid"
            || event["responseStatus"]["code"] == 429
    };
    assert_eq!(events.iter().find(is_refused), None);
    let deleter = "system:serviceaccount:kube-system:generic-garbage-collector";
    assert!(
        events
            .iter()
            .any(|event| event["user"]["username"] == deleter && event["verb"] == "delete")
    );
}
