//! `--encryption-provider-config`.

use holdfast_testkit::Node;
use serde_json::json;
use tempfile::TempDir;

use crate::api::harness::Api;
use crate::api::http_client::{get, put};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
const PASSWORD: &str = "c2VzYW1l";

/// Writes a configuration with one key for each provider, and returns its flag.
fn flags(dir: &TempDir, providers: &[&str]) -> Vec<String> {
    let provider = |name: &&str| match *name {
        "identity" => json!({ "identity": {} }),
        name => json!({ name: { "keys": [{ "name": "one", "secret": KEY }] } }),
    };
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{ "resources": ["secrets"], "providers": providers.iter().map(provider).collect::<Vec<_>>() }],
    });
    let path = dir.path().join("encryption.json");
    std::fs::write(&path, config.to_string()).unwrap();
    vec![format!("--encryption-provider-config={}", path.display())]
}

#[test]
fn secrets_are_rewritten_with_each_new_key_and_a_missing_key_stops_the_start() {
    let dir = TempDir::new().unwrap();
    let mut api = Api::start();
    let path = format!("{SECRETS}/vault");
    api.create(
        SECRETS,
        &json!({ "metadata": { "name": "vault" }, "data": { "password": PASSWORD } }),
    );
    for providers in [
        ["aesgcm", "identity"],
        ["aescbc", "aesgcm"],
        ["secretbox", "aescbc"],
    ] {
        api = api.restart_with(&flags(&dir, &providers));
        let secret = api.read(&path);
        assert_eq!(secret["data"]["password"], PASSWORD);
        // As in kube-apiserver, an update without changes rewrites the object once.
        let version = &secret["metadata"]["resourceVersion"];
        let mut watch = api.watch(format!(
            "{SECRETS}?watch=1&resourceVersion={}",
            version.as_str().unwrap()
        ));
        let rewritten = api.send(&put(&path, &secret)).ok(200);
        assert_ne!(rewritten["metadata"]["resourceVersion"], *version);
        assert_eq!(api.send(&put(&path, &rewritten)).ok(200), rewritten);
        assert_eq!(
            watch.next().unwrap().unwrap().object["data"]["password"],
            PASSWORD
        );
        let prefix = format!("k8s:enc:{}:v1:one:", providers[0]);
        for key in [
            "/registry/secrets/default/vault",
            "/registry/holdfast/signing-key",
        ] {
            holdfast_testkit::eventually(key, || {
                api.stored(key)[0].1.starts_with(prefix.as_bytes())
            });
        }
    }

    let data = api.stop();
    for (providers, expected) in [(&["aescbc"][..], "secretbox key"), (&[], "secretbox key")] {
        let mut arguments = if providers.is_empty() {
            Vec::new()
        } else {
            flags(&dir, providers)
        };
        arguments.push("--listen-api-urls=https://127.0.0.1:0".to_owned());
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        let (code, log) = Node::launch(&[], data.path(), &arguments).wait();
        assert!(
            code == Some(1) && log.last().unwrap().contains(expected),
            "{log:?}"
        );
    }
    let api = Api::start_in(data, &flags(&dir, &["secretbox"]));
    assert_eq!(api.read(SECRETS)["items"][0]["data"]["password"], PASSWORD);
}

#[test]
fn the_web_ui_gets_no_values_of_secrets() {
    let api = Api::start();
    let metadata = json!({ "name": "vault", "annotations": { "copy": PASSWORD } });
    api.create(
        SECRETS,
        &json!({ "metadata": metadata, "data": { "password": PASSWORD } }),
    );
    for path in [
        "history?key=/registry/secrets/default/vault",
        "objects?prefix=/registry/secrets/",
        "objects?search=vau",
    ] {
        let body = api
            .send(&get(format!("/holdfast/{path}")))
            .ok(200)
            .to_string();
        assert!(body.contains("vault") && !body.contains(PASSWORD), "{body}");
    }
}
