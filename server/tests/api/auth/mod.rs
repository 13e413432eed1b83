//! Authentication and authorization. Cases that also run against kube-apiserver are in `differential/authorization.rs`.

mod audit;
mod authentication;
mod control_plane;
mod endpoints;
mod etcd_access;
mod external;
mod flow_control;
mod revocation;
mod secrets;

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_testkit::eventually;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};

use crate::api::harness::Api;
use crate::api::http_client::{Connection, Request, Response, post};

pub(crate) const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const SERVICE_ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";

impl Request {
    pub(crate) fn bearer(self, token: &str) -> Self {
        self.header("authorization", format!("Bearer {token}"))
    }
}

impl Api {
    /// Creates a service account in `default` and returns a token for it.
    pub(crate) fn account(&self, name: &str) -> String {
        self.create(SERVICE_ACCOUNTS, &json!({ "metadata": { "name": name } }));
        self.token(name, &json!({}))
    }

    fn token(&self, account: &str, spec: &Value) -> String {
        let response = self.create(
            &format!("{SERVICE_ACCOUNTS}/{account}/token"),
            &json!({ "spec": spec }),
        );
        response["status"]["token"].as_str().unwrap().to_owned()
    }

    /// Returns the user that a token authenticates as, or `None` on 401.
    fn username_for(&self, token: &str) -> Option<String> {
        username_in(&self.send(&whoami().bearer(token)))
    }
}

/// Returns a binding of a ClusterRole to a service account in `default`, named after the account.
pub(crate) fn binding(account: &str, role: &str) -> Value {
    json!({
        "metadata": { "name": account }, "roleRef": { "kind": "ClusterRole", "name": role },
        "subjects": [{ "kind": "ServiceAccount", "namespace": "default", "name": account }],
    })
}

fn whoami() -> Request {
    post(
        "/apis/authentication.k8s.io/v1/selfsubjectreviews",
        &json!({}),
    )
}

#[track_caller]
fn username_in(response: &Response) -> Option<String> {
    if response.status == 401 {
        response.assert_error(401, "Unauthorized", "Unauthorized");
        return None;
    }
    Some(
        response.ok(201)["status"]["userInfo"]["username"]
            .as_str()
            .unwrap()
            .to_owned(),
    )
}

fn send(endpoint: &str, request: &Request) -> Response {
    Connection::open(endpoint).unwrap().call(request).unwrap()
}

/// Writes a file and returns a flag that points to it.
pub(crate) fn flag(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    format!("--{name}={}", path.display())
}

fn now() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn encode_segment(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

fn claims_of(token: &str) -> Value {
    serde_json::from_slice(
        &URL_SAFE_NO_PAD
            .decode(token.split('.').nth(1).unwrap())
            .unwrap(),
    )
    .unwrap()
}

/// A JWT signer that shares no code with the server.
struct Signer {
    pem: String,
    pair: EcdsaKeyPair,
}

impl Signer {
    fn new() -> Self {
        let key = rcgen::KeyPair::generate().unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(
            &ECDSA_P256_SHA256_FIXED_SIGNING,
            &key.serialize_der(),
            &SystemRandom::new(),
        );
        Self {
            pem: key.serialize_pem(),
            pair: pair.unwrap(),
        }
    }

    fn sign(&self, claims: &Value) -> String {
        let message = format!(
            "{}.{}",
            encode_segment(&json!({ "alg": "ES256" })),
            encode_segment(claims)
        );
        let signature = self
            .pair
            .sign(&SystemRandom::new(), message.as_bytes())
            .unwrap();
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    fn key_set(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({ "keys": [{ "kty": "EC", "crv": "P-256", "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y) }] })
    }
}

/// Waits until the audit log contains an event that matches `is_last`, and returns all events.
pub(crate) fn events_until(path: &Path, is_last: impl Fn(&Value) -> bool) -> Vec<Value> {
    let mut events = Vec::new();
    eventually("an event in the audit log", || {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let lines = text
            .split_inclusive('\n')
            .filter(|line| line.ends_with('\n'));
        events = lines
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        events.iter().any(&is_last)
    });
    events
}
