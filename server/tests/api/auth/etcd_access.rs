//! The etcd API cannot bypass RBAC: not after a restart with the Kubernetes API disabled, not from a restored backup,
//! and not with an etcd client certificate.

use std::process::Command;

use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::{Node, eventually, http};
use serde_json::json;
use tempfile::TempDir;

use super::endpoints::run_etcdctl;
use super::{RBAC, binding};
use crate::api::cluster::Requests as _;
use crate::api::harness::{Api, CONFIG_MAPS, config_map, etcdctl_flags};
use crate::api::http_client::{Connection, get};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const READ_SECRET: &str = "get /registry/secrets/default/s";

fn anonymous(endpoint: &str) -> [String; 1] {
    [format!("--endpoints={endpoint}")]
}

/// Takes a snapshot of a node that serves the Kubernetes API, and restores it into `restored` under `dir`.
fn restore(api: &Api, dir: &TempDir, flags: &[&str]) -> std::path::PathBuf {
    let (backup, restored) = (dir.path().join("backup"), dir.path().join("restored"));
    if !backup.exists() {
        let saved = run_etcdctl(
            &api.etcdctl_flags(),
            &format!("snapshot save {}", backup.display()),
        );
        assert!(saved.contains("Snapshot saved"), "{saved}");
    }
    let mut command = Command::new(holdfast_testkit::holdfast());
    command
        .args(["snapshot", "restore"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(&restored)
        .args(flags);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    restored
}

#[test]
fn registry_stays_protected_with_the_api_disabled_and_after_a_restore() {
    let (api, dir) = (Api::start(), TempDir::new().unwrap());
    api.create(
        SECRETS,
        &json!({ "metadata": { "name": "s", "labels": { "word": "sesame" } } }),
    );
    let restored = restore(&api, &dir, &[]);
    let original = api.stop();
    for data_dir in [original.path(), &restored] {
        let mut node = Node::start(data_dir);
        for arguments in [READ_SECRET, "put /registry/a b", "del --prefix /"] {
            let output = run_etcdctl(&anonymous(&node.endpoint), arguments);
            assert!(
                output.contains("Error") && !output.contains("sesame"),
                "{arguments}: {output}"
            );
        }
        assert_eq!(run_etcdctl(&anonymous(&node.endpoint), "put a b"), "OK\n");
        node.wait_for_log("the Kubernetes API is off");
    }
}

#[test]
fn keys_written_by_kube_apiserver_do_not_enable_registry_protection() {
    let dir = TempDir::new().unwrap();
    for _ in 0..2 {
        let node = Node::start(dir.path());
        let flags = anonymous(&node.endpoint);
        assert_eq!(
            run_etcdctl(&flags, "put /registry/secrets/default/s sesame"),
            "OK\n"
        );
        assert!(run_etcdctl(&flags, READ_SECRET).contains("sesame"));
    }
}

#[test]
fn member_with_the_api_disabled_still_protects_the_registry() {
    let mut cluster = crate::api::cluster::start();
    cluster
        .send_to_leader(
            0,
            &crate::api::http_client::post(SECRETS, &json!({ "metadata": { "name": "s" } })),
        )
        .ok(201);
    cluster.kill(2);
    cluster.apis.truncate(2);
    cluster.restart(2);
    let endpoint = cluster.node(2).endpoint.clone();
    let output = run_etcdctl(&anonymous(&endpoint), READ_SECRET);
    assert!(output.contains("permission denied"), "{output}");
}

#[test]
fn only_an_administrator_can_read_the_signing_key() {
    let dir = TempDir::new().unwrap();
    let ca = CertificateAuthority::new(dir.path(), "ca");
    ca.issue("server", &["127.0.0.1"]);
    for name in ["backup", "root"] {
        ca.issue(name, &[]);
    }
    let (etcd, api) = (holdfast_testkit::free_port(), holdfast_testkit::free_port());
    let url = format!("https://127.0.0.1:{etcd}");
    let mut command = Command::new(holdfast_testkit::holdfast());
    command.current_dir(dir.path()).args([
        &format!("--listen-client-urls={url}"),
        &format!("--advertise-client-urls={url}"),
        &format!("--listen-api-urls=http://127.0.0.1:{api}"),
        "--cert-file=server.crt",
        "--key-file=server.key",
        "--trusted-ca-file=ca.crt",
        "--client-cert-auth",
    ]);
    let _node = Node::spawn(&mut command, url, dir.path());
    let client = |name: &str| -> Vec<String> {
        let flags = etcdctl_flags(&format!("127.0.0.1:{etcd}"), dir.path()).into_iter();
        flags
            .map(|flag| flag.replace("/admin.", &format!("/{name}.")))
            .collect()
    };
    let read = "get /registry/holdfast/signing-key";
    eventually("the signing key", || {
        run_etcdctl(&client("root"), read).contains("PRIVATE KEY")
    });
    let save = format!("snapshot save {}/db", dir.path().display());
    for arguments in [
        read,
        "get --prefix /",
        "get --from-key /registry/h --rev=9",
        &save,
        "user add root:a",
        "watch --rev=1 --prefix /registry/",
    ] {
        let output = run_etcdctl(&client("backup"), arguments);
        assert!(
            output.contains("/registry/holdfast/signing-key"),
            "{arguments}: {output}"
        );
    }
    assert!(
        run_etcdctl(
            &client("backup"),
            "get --keys-only --prefix /registry/namespaces/"
        )
        .contains("default")
    );
}

#[test]
fn anonymous_client_cannot_compact_or_raise_alarms() {
    let api = Api::start();
    for (path, body) in [
        ("kv/compaction", r#"{"revision":2}"#),
        (
            "maintenance/alarm",
            r#"{"action":"ACTIVATE","alarm":"NOSPACE","memberID":1}"#,
        ),
        ("maintenance/defragment", "{}"),
        ("maintenance/hashkv", "{}"),
    ] {
        let response = http::post(&api.etcd, &format!("/v3/{path}"), body);
        assert!(
            response.body.contains("permission denied"),
            "{path}: {}",
            response.body
        );
    }
    assert_eq!(
        http::post(&api.etcd, "/v3/maintenance/alarm", "{}").status,
        200
    );
    api.create(CONFIG_MAPS, &config_map("still-writable"));
}

#[test]
fn history_endpoint_does_not_bypass_etcd_roles() {
    let api = Api::start();
    let admin = api.etcdctl_flags();
    assert_eq!(run_etcdctl(&admin, "put plain sesame"), "OK\n");
    let token = api.account("boss");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("boss", "cluster-admin"),
    );
    let history = get("/holdfast/history?key=plain");
    api.send(&history).ok(200);
    api.send(&history.clone().bearer(&token)).ok(403);
    for arguments in ["user add root:a", "auth enable"] {
        assert!(
            !run_etcdctl(&admin, arguments).contains("Error"),
            "{arguments}"
        );
    }
    api.send(&history).ok(403);
}

#[test]
fn a_member_without_a_leader_serves_no_secrets() {
    let mut cluster = crate::api::cluster::start();
    let secret = json!({ "metadata": { "name": "s" } });
    let created = cluster
        .send_to_leader(0, &crate::api::http_client::post(SECRETS, &secret))
        .ok(201);
    let version = created["metadata"]["resourceVersion"].as_str().unwrap();
    cluster.nodes.truncate(1);
    let endpoint = &cluster.apis[0];
    let status = |path: String| {
        Connection::open(endpoint)
            .unwrap()
            .call(&get(path))
            .unwrap()
            .status
    };
    let queries = [
        "/s?resourceVersion=0".to_owned(),
        "?resourceVersion=0".to_owned(),
        format!("/s?resourceVersion={version}"),
        format!("?resourceVersion={version}&resourceVersionMatch=Exact"),
        "?watch=1&resourceVersion=0&timeoutSeconds=1".to_owned(),
        "?watch=1&resourceVersion=1&timeoutSeconds=1".to_owned(),
    ];
    // All at once, because the member soon refuses to read any resource.
    std::thread::scope(|scope| {
        for query in queries {
            scope.spawn(move || {
                assert!(
                    matches!(status(format!("{SECRETS}{query}")), 503 | 504),
                    "{query}"
                )
            });
        }
    });
}

#[test]
fn watch_from_before_a_restore_gets_410() {
    let (api, dir) = (Api::start(), TempDir::new().unwrap());
    let restored = restore(&api, &dir, &[]);
    let lost = api.create(CONFIG_MAPS, &config_map("after-the-backup"));
    let version = |object: &serde_json::Value| -> i64 {
        object["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    };
    let other = Api::start_in(
        TempDir::new().unwrap(),
        &[format!("--data-dir={}", restored.display())],
    );
    assert!(version(&other.create(CONFIG_MAPS, &config_map("new"))) > version(&lost));
    let watch = format!(
        "{CONFIG_MAPS}?watch=1&timeoutSeconds=5&resourceVersion={}",
        version(&lost)
    );
    assert_eq!(other.watch(watch).status, 410);

    drop(other);
    std::fs::remove_dir_all(&restored).unwrap();
    let node = Node::start(&restore(&api, &dir, &["--bump-revision=0"]));
    let response = http::post(&node.endpoint, "/v3/kv/range", r#"{"key":"YQ=="}"#).body;
    let response: serde_json::Value = serde_json::from_str(&response).unwrap();
    assert!(
        response["header"]["revision"]
            .as_str()
            .unwrap()
            .parse::<i64>()
            .unwrap()
            < version(&lost)
    );
}

#[test]
fn a_watch_of_the_signing_key_ends_when_its_user_loses_the_role_root() {
    let api = Api::start();
    for arguments in [
        "user add root:a",
        "user add ann:b",
        "role add root",
        "role add reader",
        "role grant-permission reader read --prefix /",
        "user grant-role ann reader",
        "user grant-role ann root",
        "user grant-role root root",
        "auth enable",
    ] {
        assert!(
            !run_etcdctl(&api.etcdctl_flags(), arguments).contains("Error"),
            "{arguments}"
        );
    }
    let login = http::post(
        &api.etcd,
        "/v3/auth/authenticate",
        r#"{"name":"ann","password":"b"}"#,
    );
    let login: serde_json::Value = serde_json::from_str(&login.body).unwrap();
    let token = [("Authorization", login["token"].as_str().unwrap())];
    // All keys with the prefix `/registry/holdfast/`.
    let create = r#"{"create_request":{"key":"L3JlZ2lzdHJ5L2hvbGRmYXN0Lw==","range_end":"L3JlZ2lzdHJ5L2hvbGRmYXN0MA=="}}"#;
    let mut watch = http::open(&api.etcd, "POST", "/v3/watch", &token, create);
    assert_eq!(http::head(&mut watch).0, 200);
    assert!(!http::chunk(&mut watch).unwrap().contains("canceled"));
    assert!(
        !run_etcdctl(
            &anonymous(&api.etcd),
            "--user=root:a user revoke-role ann root"
        )
        .contains("Error")
    );
    assert!(
        http::chunk(&mut watch)
            .unwrap()
            .contains("permission denied")
    );
}
