//! Access to objects through the etcd port and the web UI, and flags that configure admission.

use std::process::Command;

use holdfast_testkit::{Node, etcdctl, http};
use serde_json::json;
use tempfile::TempDir;

use super::{RBAC, binding};
use crate::api::harness::{Api, PODS, pod};
use crate::api::http_client::{get, post};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

/// Runs etcdctl and returns its stdout and stderr.
pub(super) fn run_etcdctl(flags: &[String], arguments: &str) -> String {
    let output = Command::new(etcdctl())
        .args(flags)
        .args(arguments.split(' '))
        .output()
        .unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn etcd_port_requires_a_certificate_or_user_to_read_objects() {
    let api = Api::start();
    api.node
        .lock()
        .unwrap()
        .wait_for_log("reading /registry/ needs a user or a client certificate");
    api.create(
        SECRETS,
        &json!({ "metadata": { "name": "s", "labels": { "word": "sesame" } } }),
    );
    let (anonymous, admin) = ([format!("--endpoints={}", api.etcd)], api.etcdctl_flags());
    let dir = TempDir::new().unwrap();
    let save = format!("snapshot save {}/db", dir.path().display());
    let read = "get /registry/secrets/default/s";
    for arguments in [
        read,
        "get --prefix / --count-only -w fields",
        "get --from-key ! --consistency=s",
        "watch --prefix /reg --rev=1",
        &save,
        "user add root:a",
        "auth enable",
        "member add spy --learner --peer-urls=http://127.0.0.1:1",
    ] {
        let output = run_etcdctl(&anonymous, arguments);
        let expected = if arguments == save {
            "a snapshot contains Secrets"
        } else {
            "with every Secret"
        };
        assert!(
            output.contains(expected) && !output.contains("sesame"),
            "{arguments}: {output}"
        );
    }
    let key = "L3JlZ2lzdHJ5L3NlY3JldHMvZGVmYXVsdC9z";
    for (path, body) in [
        ("kv/range", json!({ "key": key })),
        (
            "kv/txn",
            json!({ "compare": [{ "key": key, "target": "VALUE", "result": "GREATER", "value": "YQ==" }] }),
        ),
        (
            "kv/txn",
            json!({ "success": [{ "request_put": { "key": "YQ==" } }, { "request_txn": { "failure": [{ "request_range": { "key": key } }] } }] }),
        ),
        (
            "election/leader",
            json!({ "name": "L3JlZ2lzdHJ5L3NlY3JldHM=" }),
        ),
        (
            "election/observe",
            json!({ "name": "L3JlZ2lzdHJ5L3NlY3JldHM=" }),
        ),
    ] {
        let response = http::call(
            &api.etcd,
            "POST",
            &format!("/v3/{path}"),
            &[],
            &body.to_string(),
        );
        assert!(
            response.body.contains("with every Secret"),
            "{path}: {}",
            response.body
        );
    }
    assert_eq!(
        [
            run_etcdctl(&anonymous, "put a b"),
            run_etcdctl(&anonymous, "get a")
        ],
        ["OK\n", "a\nb\n"]
    );
    assert!(
        run_etcdctl(&admin, read).contains("sesame")
            && run_etcdctl(&admin, &save).contains("Snapshot saved")
    );

    // The API server's CA also issues certificates to unprivileged users.
    let (certificate, key) = (
        std::fs::read_to_string(api.pki().join("ca.crt")).unwrap(),
        std::fs::read_to_string(api.pki().join("ca.key")).unwrap(),
    );
    let issuer =
        rcgen::Issuer::from_ca_cert_pem(&certificate, rcgen::KeyPair::from_pem(&key).unwrap())
            .unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    std::fs::write(
        api.pki().join("tenant.crt"),
        rcgen::CertificateParams::default()
            .signed_by(&key, &issuer)
            .unwrap()
            .pem(),
    )
    .unwrap();
    std::fs::write(api.pki().join("tenant.key"), key.serialize_pem()).unwrap();
    let tenant: Vec<_> = admin
        .iter()
        .map(|flag| flag.replace("/admin.", "/tenant."))
        .collect();
    assert!(run_etcdctl(&tenant, read).contains("with every Secret"));

    for arguments in ["user add root:a", "user add ann:b", "auth enable"] {
        assert!(
            !run_etcdctl(&admin, arguments).contains("Error"),
            "{arguments}"
        );
    }
    assert!(run_etcdctl(&anonymous, &format!("--user=root:a {read}")).contains("sesame"));
    assert!(run_etcdctl(&anonymous, &format!("--user=ann:b {read}")).contains("permission denied"));
}

#[test]
fn web_ui_requires_cluster_wide_list_permission_and_hides_the_signing_key() {
    let api = Api::start();
    let token = api.account("robot");
    let roles = format!("{RBAC}/clusterroles");
    api.create(&roles, &json!({ "metadata": { "name": "paths" }, "rules": [{ "verbs": ["*"], "nonResourceURLs": ["*"] }] }));
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("robot", "paths"),
    );
    assert_eq!(api.send(&get("/metrics").bearer(&token)).status, 200);
    for path in [
        "/holdfast/counts",
        "//holdfast/counts/",
        "/%68oldfast/counts",
        "/holdfast/history?key=/registry/secrets/default/s",
    ] {
        assert_eq!(api.send(&get(path).bearer(&token)).status, 403, "{path}");
    }
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("boss", "cluster-admin"),
    );
    api.send(&get("/holdfast/counts").bearer(&api.account("boss")))
        .ok(200);
    api.send(&get("/holdfast/history?key=/registry/holdfast/signing-key"))
        .assert_error_contains(403, "Forbidden", "is not shown");
}

#[test]
fn flags_disable_admission_plugins_and_set_the_service_cidr() {
    let flags = [
        "--disable-admission-plugins=ServiceAccount,PodSecurity",
        "--disable-admission-plugins=Priority",
        "--service-cluster-ip-range=172.20.0.0/29",
    ];
    let api = Api::start_with(&flags.map(str::to_owned));
    let spec = &api.create(PODS, &pod("p"))["spec"];
    assert!(
        spec["serviceAccountName"].is_null()
            && spec["priority"].is_null()
            && spec["tolerations"].is_array()
    );
    let services = "/api/v1/namespaces/default/services";
    api.wait_for(&format!("{services}/kubernetes"));
    let service =
        json!({ "metadata": { "generateName": "s" }, "spec": { "ports": [{ "port": 80 }] } });
    let codes = [(); 6].map(|()| api.send(&post(services, &service)).status);
    assert_eq!(codes, [201, 201, 201, 201, 201, 500]);
    assert_eq!(
        api.read(&format!("{services}/kubernetes"))["spec"]["clusterIP"],
        "172.20.0.1"
    );
}

#[test]
fn startup_fails_on_unsupported_security_flags() {
    for (flag, expected) in [
        (
            "--enable-admission-plugins=ImagePolicyWebhook",
            "a supported plugin",
        ),
        (
            "--encryption-provider-config=a",
            "encryption-provider-config",
        ),
        ("--authorization-mode=ABAC", "Node, RBAC"),
        ("--authorization-mode=Webhook", "must be set together"),
        (
            "--token-auth-file=absent",
            "--token-auth-file: absent cannot be used",
        ),
        ("--service-cluster-ip-range=fd00::/108", "one IPv4 network"),
    ] {
        let dir = TempDir::new().unwrap();
        let (code, log) = Node::launch(&[], dir.path(), &[flag]).wait();
        assert!(
            code != Some(0) && log.concat().contains(expected),
            "{flag}: {log:?}"
        );
    }
}

#[test]
fn builtin_controllers_pause_while_a_controller_manager_holds_its_lease() {
    let api = Api::start();
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    api.wait_for("/api/v1/namespaces/kube-system");
    let spec = json!({ "holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": "2100-01-01T00:00:00.000000Z" });
    api.create(
        leases,
        &json!({ "metadata": { "name": "kube-controller-manager" }, "spec": spec }),
    );
    api.node
        .lock()
        .unwrap()
        .wait_for_log("kube-controller-manager holds its lease");
    let owner = json!([{ "apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "1" }]);
    api.create(
        SECRETS,
        &json!({ "metadata": { "name": "orphan", "ownerReferences": owner } }),
    );
    // The CRD controller keeps running. Once this CRD is gone, the built-in controllers have seen the orphan.
    let crd = json!({
        "metadata": { "name": "as.example.com" },
        "spec": {
            "group": "example.com", "scope": "Cluster", "names": { "plural": "as", "kind": "A" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": { "type": "object" } } }],
        },
    });
    let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    api.create(path, &crd);
    api.send(&crate::api::http_client::delete(format!(
        "{path}/as.example.com"
    )))
    .ok(200);
    api.wait_until_gone(&format!("{path}/as.example.com"));
    api.read(&format!("{SECRETS}/orphan"));
    api.send(&crate::api::http_client::delete(format!(
        "{leases}/kube-controller-manager"
    )))
    .ok(200);
    api.wait_until_gone(&format!("{SECRETS}/orphan"));
}

#[test]
fn a_service_cidr_extends_the_range_of_cluster_ips() {
    let api = Api::start_with(&["--service-cluster-ip-range=10.0.0.0/30".to_owned()]);
    let (services, cidrs) = (
        "/api/v1/namespaces/default/services",
        "/apis/networking.k8s.io/v1/servicecidrs",
    );
    let service = |address: &str| json!({ "metadata": { "generateName": "a-" }, "spec": { "clusterIP": address, "ports": [{ "port": 80 }] } });
    assert_eq!(
        api.create(services, &service(""))["spec"]["clusterIP"],
        "10.0.0.2"
    );
    api.send(&post(services, &service(""))).ok(500);
    api.send(&post(services, &service("10.1.0.9"))).ok(422);
    api.create(
        cidrs,
        &json!({ "metadata": { "name": "more" }, "spec": { "cidrs": ["10.1.0.0/24"] } }),
    );
    api.create(services, &service("10.1.0.9"));
    api.send(&post(services, &service("10.1.0.255"))).ok(422);
    api.send(&crate::api::http_client::delete(
        "/apis/networking.k8s.io/v1/ipaddresses/10.1.0.9",
    ))
    .assert_error_contains(403, "Forbidden", "is the cluster IP of the Service");
    assert!(
        api.create(services, &service(""))["spec"]["clusterIP"]
            .as_str()
            .unwrap()
            .starts_with("10.1.0.")
    );
    api.wait(&format!("{cidrs}/kubernetes"), |cidr| {
        cidr.json()["status"]["conditions"][0]["status"] == "True"
    });
}

#[test]
fn the_serving_flags_of_kubeadm_work() {
    let (dir, port) = (TempDir::new().unwrap(), holdfast_testkit::free_port());
    let ca = holdfast_testkit::certificates::CertificateAuthority::new(dir.path(), "ca");
    ca.issue("server", &["127.0.0.1"]);
    ca.issue_with("admin", &[], |params| {
        params
            .distinguished_name
            .push(rcgen::DnType::OrganizationName, "system:masters")
    });
    let flags = format!(
        "--secure-port={port} --bind-address=127.0.0.1 --advertise-address=192.0.2.7 --etcd-servers=https://127.0.0.1:2379 \
         --tls-cert-file={} --tls-private-key-file={} --client-ca-file={}",
        ca.file("server.crt"),
        ca.file("server.key"),
        ca.file("ca.crt")
    );
    let data = dir.path().join("data");
    let _node = Node::start_with(&data, &flags.split_whitespace().collect::<Vec<_>>());
    let proxy =
        crate::api::tls_proxy::open(&format!("127.0.0.1:{port}"), dir.path(), Some("admin"));
    let endpoints = get("/api/v1/namespaces/default/endpoints/kubernetes");
    holdfast_testkit::eventually("the advertised address", || {
        crate::api::http_client::Connection::open(&proxy)
            .unwrap()
            .call(&endpoints)
            .unwrap()
            .text()
            .contains("192.0.2.7")
    });
    assert!(!data.join("pki").exists());
}
