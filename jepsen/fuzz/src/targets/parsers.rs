//! Small parsers: JWTs, selectors, gRPC timeouts, and the files that operators edit.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_etcd::grpc::parse_timeout;
use holdfast_machinery::json::json;
use holdfast_machinery::selector::Selector;
use holdfast_net::jwt::{PublicKey, Token};
use holdfast_server::Config;
use holdfast_store::data_dir::{DataDir, DataDirError, Identity};

use super::{Harness, kubernetes};
use crate::seeds::{from_directory, input, parse, resource_of};

pub(super) const HARNESSES: &[(&str, Harness)] = &[
    ("jwt", jwt),
    ("selector", selector),
    ("timeout", timeout),
    ("config", config),
    ("identity", identity),
];

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let number = "A".repeat(43);
    let keys = json!([
        { "kty": "EC", "crv": "P-256", "kid": "a", "x": number, "y": number },
        { "kty": "RSA", "use": "sig", "alg": "RS256", "n": number, "e": "AQAB" },
    ]);
    let account =
        json!({ "namespace": "default", "serviceaccount": { "name": "default", "uid": "a" } });
    let claims = json!({ "iss": "https://kubernetes.default.svc", "aud": ["a"], "exp": 1, "nbf": 1, "kubernetes.io": account });
    let token = json!({ "header": { "alg": "ES256", "kid": "a" }, "claims": claims, "signature": number.repeat(2), "keys": keys });
    let mut seeds = ["timeout", "config", "identity"]
        .map(from_directory)
        .concat();
    seeds.extend([
        input("jwt", token.to_string()),
        input("selector", "a in (b, c),!d,example.com/e!=f,g>1,h notin ()"),
        input("selector", r"metadata.name==a\,b,spec.nodeName!="),
    ]);
    seeds
}

fn jwt(input: &[u8]) -> usize {
    let parts = parse(input);
    let encode = |name: &str| URL_SAFE_NO_PAD.encode(parts[name].to_string());
    let text = format!(
        "{}.{}.{}",
        encode("header"),
        encode("claims"),
        parts["signature"].text()
    );
    let keys = PublicKey::from_jwks(&serde_json::from_slice(input).unwrap_or_default());
    if let Some(token) = <Token>::parse(&text) {
        token.is_signed_by(&keys);
    }
    let review = json!({ "spec": { "token": text } });
    let request = kubernetes::write(
        "POST",
        "/apis/authentication.k8s.io/v1/tokenreviews",
        "application/json",
        &review,
    );
    kubernetes::run(&json!([request]))
}

fn selector(input: &[u8]) -> usize {
    let text = String::from_utf8_lossy(input);
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "a", "labels": { "a": "b", "g": "2" } } });
    for (labels, fields) in [(&*text, ""), ("", &*text)] {
        if let Ok(selector) = Selector::parse(resource_of(&pod).unwrap(), labels, fields) {
            assert!(selector.matches(&pod) || !selector.is_everything());
        }
    }
    0
}

fn timeout(input: &[u8]) -> usize {
    let text = String::from_utf8_lossy(input);
    assert!(parse_timeout(&text).is_none() || text.len() <= 9);
    0
}

fn config(input: &[u8]) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let path = dir
        .path()
        .join(["config.json", "config.yaml"][input.len() % 2]);
    std::fs::write(&path, input).unwrap();
    let loaded = Config::load(&[("config-file", path.to_str().unwrap())], &[]);
    loaded.err().map_or(0, |error| error.to_string().len())
}

fn identity(input: &[u8]) -> usize {
    let dir = tempfile::tempdir().unwrap();
    let member = dir.path().join("member");
    std::fs::create_dir(&member).unwrap();
    std::fs::write(member.join("identity.json"), input).unwrap();
    let bootstrap = || -> Result<Identity, DataDirError> {
        panic!("an existing identity file must not trigger a bootstrap")
    };
    // Skip input that could point the log directory outside the temporary directory.
    let text = String::from_utf8_lossy(input);
    let has_path = text.contains("..") || text.contains('/') || text.contains('\\');
    if has_path {
        return 0;
    }
    match DataDir::open(dir.path(), None, None, bootstrap) {
        Ok(opened) => {
            assert!(opened.boot() > 0 && !opened.is_new());
            let Identity {
                cluster_id,
                member_id,
            } = opened.identity();
            assert!(cluster_id != 0 && member_id != 0);
            0
        }
        Err(error) => error.to_string().len(),
    }
}
