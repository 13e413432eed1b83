//! Other servers that know users and rights: an issuer of tokens, and webhooks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use holdfast_testkit::eventually;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Signer, flag, now, whoami};
use crate::hook::Hook;
use crate::shared::{Api, PODS};
use crate::wire::get;

/// An issuer, and the key that it publishes.
fn issuer() -> (Hook, Arc<Mutex<Signer>>) {
    let signer = Arc::new(Mutex::new(Signer::new()));
    let key = signer.clone();
    let hook = Hook::start(move |url, path, _| match path {
        "/.well-known/openid-configuration" => {
            json!({ "issuer": url, "jwks_uri": format!("{url}/keys?now") })
        }
        _ => key.lock().unwrap().key_set(),
    });
    (hook, signer)
}

#[test]
fn the_token_of_another_issuer_names_the_user_that_the_rules_make_of_it() {
    let (folder, (hook, signer)) = (TempDir::new().unwrap(), issuer());
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": [{
            "issuer": { "url": hook.url, "audiences": ["cluster"], "certificateAuthority": hook.authority() },
            "claimMappings": { "username": { "expression": "'sso:' + claims.sub" }, "groups": { "claim": "teams", "prefix": "sso:" } },
            "claimValidationRules": [{ "expression": "claims.sub != 'banned'" }],
        }],
    });
    let api = Api::start_with(&[flag(
        folder.path(),
        "authentication-config",
        &config.to_string(),
    )]);
    let token = |claim: &str, value: Value| {
        let mut claims = json!({ "iss": hook.url, "aud": "cluster", "sub": "ann", "teams": ["a"], "exp": now() + 600 });
        claims[claim] = value;
        signer.lock().unwrap().sign(&claims)
    };
    let user = json!({ "username": "sso:ann", "groups": ["sso:a", "system:authenticated"] });
    let good = token("more", json!(1));
    assert_eq!(
        api.send(&whoami().by(&good)).ok(201)["status"]["userInfo"],
        user
    );
    for (claim, value) in [
        ("aud", json!("other")),
        ("exp", json!(1)),
        ("nbf", json!((now() + 1_000).to_string())),
        ("sub", json!("banned")),
        ("iss", json!("https://a.example")),
    ] {
        assert_eq!(api.name_of(&token(claim, value)), None, "{claim}");
    }
    assert_eq!(
        api.name_of(&Signer::new().sign(&super::claims_of(&good))),
        None
    );
    *signer.lock().unwrap() = Signer::new();
    eventually("the new key of the issuer", || {
        api.name_of(&token("more", json!(2))).is_some()
    });
}

#[test]
fn flags_name_an_issuer_as_well() {
    let (folder, (hook, signer)) = (TempDir::new().unwrap(), issuer());
    let api = Api::start_with(&[
        format!("--oidc-issuer-url={}", hook.url),
        "--oidc-client-id=cluster".to_owned(),
        flag(folder.path(), "oidc-ca-file", &hook.authority()),
    ]);
    let token = signer
        .lock()
        .unwrap()
        .sign(&json!({ "iss": hook.url, "aud": ["cluster"], "sub": "ann", "exp": now() + 600 }));
    assert_eq!(api.name_of(&token), Some(format!("{}#ann", hook.url)));
}

#[test]
fn webhooks_are_asked_each_time_and_one_that_is_down_allows_nothing() {
    let is_kind = Arc::new(AtomicBool::new(true));
    let mood = is_kind.clone();
    let hook = Hook::start(move |_, _, review| {
        let (spec, is_kind) = (&review["spec"], mood.load(Ordering::SeqCst));
        let is_for_pods =
            spec["resourceAttributes"]["resource"] == "pods" && spec["groups"][0] == "team";
        json!({ "status": match review["kind"].as_str().unwrap() {
            "TokenReview" => json!({ "authenticated": spec["token"] == "sesame", "user": { "username": "ann", "groups": ["team"] } }),
            _ => json!({ "allowed": is_kind && is_for_pods, "denied": !is_kind, "reason": "so we say" }),
        }})
    });
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("hook.crt"), hook.authority()).unwrap();
    let config = json!({ "clusters": [{ "name": "a", "cluster": { "server": hook.url, "certificate-authority": "hook.crt" } }] }).to_string();
    let api = Api::start_with(&[
        flag(
            folder.path(),
            "authentication-token-webhook-config-file",
            &config,
        ),
        flag(folder.path(), "authorization-webhook-config-file", &config),
        "--authorization-mode=Webhook,RBAC".to_owned(),
    ]);
    assert_eq!(
        [
            api.name_of("sesame").as_deref(),
            api.name_of("other").as_deref()
        ],
        [Some("ann"), None]
    );
    api.send(&get(PODS).by("sesame")).ok(200);
    is_kind.store(false, Ordering::SeqCst);
    api.send(&get(PODS).by("sesame"))
        .refuses_with(403, "Forbidden", ": so we say");
    api.send(&whoami().by("sesame"))
        .refuses_with(403, "Forbidden", ": so we say");
    let token = api.account("robot");
    drop(hook);
    assert_eq!(api.name_of("sesame"), None);
    api.send(&get(PODS).by(&token))
        .refuses_with(500, "InternalError", "nobody could decide");
}
