//! Who may do what. What kube-apiserver can be asked, too, is in `compared/rights.rs`.

mod audit;
mod control_plane;
mod doors;
mod fairness;
mod others;
mod revoked;
mod store;
mod users;

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_testkit::eventually;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};

use crate::shared::Api;
use crate::wire::{Answer, Connection, Request, post};

pub(crate) const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";

impl Request {
    pub(crate) fn by(self, token: &str) -> Self {
        self.header("authorization", format!("Bearer {token}"))
    }
}

impl Api {
    /// Makes a service account in `default`, and returns a token of it.
    fn account(&self, name: &str) -> String {
        self.create(ACCOUNTS, &json!({ "metadata": { "name": name } }));
        self.token(name, &json!({}))
    }

    fn token(&self, account: &str, spec: &Value) -> String {
        let answer = self.create(
            &format!("{ACCOUNTS}/{account}/token"),
            &json!({ "spec": spec }),
        );
        answer["status"]["token"].as_str().unwrap().to_owned()
    }

    /// The name of a token's user. None if the answer is 401.
    fn name_of(&self, token: &str) -> Option<String> {
        name_in(&self.send(&whoami().by(token)))
    }
}

/// A binding of a cluster role to a service account of `default`. It has the name of the account.
fn binding(account: &str, role: &str) -> Value {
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
fn name_in(answer: &Answer) -> Option<String> {
    if answer.status == 401 {
        answer.refuses(401, "Unauthorized", "Unauthorized");
        return None;
    }
    Some(
        answer.ok(201)["status"]["userInfo"]["username"]
            .as_str()
            .unwrap()
            .to_owned(),
    )
}

fn send(endpoint: &str, request: &Request) -> Answer {
    Connection::open(endpoint).unwrap().call(request).unwrap()
}

/// Writes a file, and returns a flag that names it.
fn flag(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    std::fs::write(&path, text).unwrap();
    format!("--{name}={}", path.display())
}

fn now() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn part(value: &Value) -> String {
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

/// Signs tokens, with no code of the server.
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
        let message = format!("{}.{}", part(&json!({ "alg": "ES256" })), part(claims));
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

/// The events of an audit log, once one is there that a test waits for.
fn events_until(path: &Path, is_last: impl Fn(&Value) -> bool) -> Vec<Value> {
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
