//! External authenticators and authorizers: an OIDC issuer and webhooks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use holdfast_testkit::eventually;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Signer, flag, now, whoami};
use crate::api::harness::{Api, PODS};
use crate::api::http_client::get;
use crate::api::json_server::JsonServer;

/// Starts an OIDC issuer. Also returns the signer whose key it publishes.
fn issuer() -> (JsonServer, Arc<Mutex<Signer>>) {
    let signer = Arc::new(Mutex::new(Signer::new()));
    let key = signer.clone();
    let hook = JsonServer::start(move |url, path, _| match path {
        "/.well-known/openid-configuration" => {
            json!({ "issuer": url, "jwks_uri": format!("{url}/keys?now") })
        }
        _ => key.lock().unwrap().key_set(),
    });
    (hook, signer)
}

#[test]
fn jwt_authenticator_validates_and_maps_claims() {
    let (dir, (hook, signer)) = (TempDir::new().unwrap(), issuer());
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": [{
            "issuer": { "url": hook.url, "audiences": ["cluster"], "certificateAuthority": hook.ca_pem() },
            "claimMappings": { "username": { "expression": "'sso:' + claims.sub" }, "groups": { "claim": "teams", "prefix": "sso:" } },
            "claimValidationRules": [{ "expression": "claims.sub != 'banned'" }],
        }],
    });
    let api = Api::start_with(&[flag(
        dir.path(),
        "authentication-config",
        &config.to_string(),
    )]);
    let token = |claim: &str, value: Value| {
        let mut claims = json!({ "iss": hook.url, "aud": "cluster", "sub": "ann", "teams": ["a"], "exp": now() + 600 });
        claims[claim] = value;
        signer.lock().unwrap().sign(&claims)
    };
    let user = json!({ "username": "sso:ann", "groups": ["sso:a", "system:authenticated"] });
    let valid = token("more", json!(1));
    assert_eq!(
        api.send(&whoami().bearer(&valid)).ok(201)["status"]["userInfo"],
        user
    );
    for (claim, value) in [
        ("aud", json!("other")),
        ("exp", json!(1)),
        ("nbf", json!((now() + 1_000).to_string())),
        ("sub", json!("banned")),
        ("iss", json!("https://a.example")),
    ] {
        assert_eq!(api.username_for(&token(claim, value)), None, "{claim}");
    }
    assert_eq!(
        api.username_for(&Signer::new().sign(&super::claims_of(&valid))),
        None
    );
    *signer.lock().unwrap() = Signer::new();
    eventually("the new key of the issuer", || {
        api.username_for(&token("more", json!(2))).is_some()
    });
}

#[test]
fn oidc_flags_configure_an_issuer() {
    let (dir, (hook, signer)) = (TempDir::new().unwrap(), issuer());
    let api = Api::start_with(&[
        format!("--oidc-issuer-url={}", hook.url),
        "--oidc-client-id=cluster".to_owned(),
        flag(dir.path(), "oidc-ca-file", &hook.ca_pem()),
    ]);
    let token = signer
        .lock()
        .unwrap()
        .sign(&json!({ "iss": hook.url, "aud": ["cluster"], "sub": "ann", "exp": now() + 600 }));
    assert_eq!(api.username_for(&token), Some(format!("{}#ann", hook.url)));
}

#[test]
fn auth_webhooks_are_not_cached_and_fail_closed() {
    let is_allowing = Arc::new(AtomicBool::new(true));
    let shared_flag = is_allowing.clone();
    let hook = JsonServer::start(move |_, _, review| {
        let (spec, is_allowing) = (&review["spec"], shared_flag.load(Ordering::SeqCst));
        let is_for_pods =
            spec["resourceAttributes"]["resource"] == "pods" && spec["groups"][0] == "team";
        json!({ "status": match review["kind"].as_str().unwrap() {
            "TokenReview" => json!({ "authenticated": spec["token"] == "sesame", "user": { "username": "ann", "groups": ["team"] } }),
            _ => json!({ "allowed": is_allowing && is_for_pods, "denied": !is_allowing, "reason": "so we say" }),
        }})
    });
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("hook.crt"), hook.ca_pem()).unwrap();
    let config = json!({ "clusters": [{ "name": "a", "cluster": { "server": hook.url, "certificate-authority": "hook.crt" } }] }).to_string();
    let api = Api::start_with(&[
        flag(
            dir.path(),
            "authentication-token-webhook-config-file",
            &config,
        ),
        flag(dir.path(), "authorization-webhook-config-file", &config),
        "--authorization-mode=Webhook,RBAC".to_owned(),
    ]);
    assert_eq!(
        [
            api.username_for("sesame").as_deref(),
            api.username_for("other").as_deref()
        ],
        [Some("ann"), None]
    );
    api.send(&get(PODS).bearer("sesame")).ok(200);
    is_allowing.store(false, Ordering::SeqCst);
    api.send(&get(PODS).bearer("sesame"))
        .assert_error_contains(403, "Forbidden", ": so we say");
    api.send(&whoami().bearer("sesame"))
        .assert_error_contains(403, "Forbidden", ": so we say");
    let token = api.account("robot");
    drop(hook);
    assert_eq!(api.username_for("sesame"), None);
    api.send(&get(PODS).bearer(&token)).assert_error_contains(
        500,
        "InternalError",
        "could not be authorized",
    );
}
