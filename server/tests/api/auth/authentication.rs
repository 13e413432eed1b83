//! Authentication with tokens, client certificates and front proxy headers, including forged credentials.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::eventually;
use rcgen::DnType;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    SERVICE_ACCOUNTS, Signer, claims_of, encode_segment, events_until, flag, now, send,
    username_in, whoami,
};
use crate::api::harness::{Api, PODS, pod};
use crate::api::http_client::{MERGE, delete, get, patch};
use crate::api::tls_proxy;

const ROBOT: Option<&str> = Some("system:serviceaccount:default:robot");

#[test]
fn invalid_tokens_get_401_and_are_audited() {
    let (dir, signer) = (TempDir::new().unwrap(), Signer::new());
    let log = dir.path().join("audit.log");
    let api = Api::start_with(&[
        flag(dir.path(), "service-account-signing-key-file", &signer.pem),
        format!("--audit-log-path={}", log.display()),
    ]);
    let valid = api.account("robot");
    let claims = claims_of(&valid);
    let with = |claim: &str, value: Value| {
        let mut claims = claims.clone();
        claims[claim] = value;
        signer.sign(&claims)
    };
    assert_eq!(api.username_for(&valid).as_deref(), ROBOT);
    assert_eq!(api.username_for(&signer.sign(&claims)).as_deref(), ROBOT);
    let gone = api.account("gone");
    assert!(api.username_for(&gone).is_some());
    api.send(&delete(format!("{SERVICE_ACCOUNTS}/gone")))
        .ok(200);
    let previous = api.account("again");
    api.send(&delete(format!("{SERVICE_ACCOUNTS}/again")))
        .ok(200);
    api.account("again");
    for (number, (token, expected)) in [
        (
            format!(
                "{}.{}.",
                encode_segment(&json!({ "alg": "none" })),
                encode_segment(&claims)
            ),
            "signature",
        ),
        (Signer::new().sign(&claims), "signature"),
        (
            valid.replace(
                valid.split('.').nth(1).unwrap(),
                &encode_segment(&claims_of(&gone)),
            ),
            "signature",
        ),
        (with("aud", json!(["vault"])), "audiences"),
        (
            api.token("robot", &json!({ "audiences": ["vault"] })),
            "audiences",
        ),
        (
            with("iss", json!("https://elsewhere.example")),
            "invalid bearer token",
        ),
        (with("exp", json!(now() - 1)), "has expired"),
        (with("exp", Value::Null), "has expired"),
        (with("nbf", json!(now() + 3600)), "not valid yet"),
        (gone, "not found"),
        (previous, "invalidated"),
        ("abcdef.0123456789abcdef".to_owned(), "invalid bearer token"),
    ]
    .into_iter()
    .enumerate()
    {
        let id = format!("forged-{number}");
        // An invalid token is rejected even on a public path.
        let response = api.send(&get("/version").bearer(&token).header("audit-id", &id));
        assert_eq!(
            (username_in(&response), response.header("audit-id")),
            (None, Some(&*id))
        );
        let events = events_until(&log, |event| event["auditID"] == *id);
        let event = events.last().unwrap();
        assert_eq!(event["responseStatus"]["code"], 401);
        let failure = event["annotations"]["holdfast/authentication-failure"]
            .as_str()
            .unwrap();
        assert!(
            failure.contains(expected) && !event.to_string().contains(&token),
            "{number}: {event}"
        );
    }
}

#[test]
fn cached_token_expires_on_time() {
    let (dir, signer) = (TempDir::new().unwrap(), Signer::new());
    let api = Api::start_with(&[flag(
        dir.path(),
        "service-account-signing-key-file",
        &signer.pem,
    )]);
    let mut claims = claims_of(&api.account("robot"));
    let expiry = now() + 2;
    claims["exp"] = json!(expiry);
    let token = signer.sign(&claims);
    loop {
        let is_expired = now() >= expiry;
        match api.username_for(&token) {
            Some(_) => assert!(!is_expired),
            None => break assert!(now() >= expiry),
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}

#[test]
fn pod_bound_token_survives_pod_updates_but_not_deletion() {
    let api = Api::start();
    api.create(PODS, &pod("p"));
    let bound = json!({ "apiVersion": "v1", "kind": "Pod", "name": "p" });
    let token = api.token(
        "default",
        &json!({ "boundObjectRef": bound, "expirationSeconds": 3607 }),
    );
    let claims = claims_of(&token);
    assert!(
        claims["exp"].as_u64().unwrap() > now() + 300 * 24 * 3600
            && claims["kubernetes.io"]["warnafter"].is_u64()
    );
    assert!(api.username_for(&token).is_some());
    api.send(&patch(
        MERGE,
        format!("{PODS}/p"),
        r#"{"metadata":{"labels":{"a":"b"}}}"#,
    ))
    .ok(200);
    assert!(api.username_for(&token).is_some());
    api.send(&delete(format!("{PODS}/p"))).ok(200);
    assert_eq!(api.username_for(&token), None);
}

#[test]
fn tokens_survive_restart_and_key_rotation_until_the_old_key_is_removed() {
    let api = Api::start();
    let old = api.account("robot");
    let api = api.restart();
    assert_eq!(api.username_for(&old).as_deref(), ROBOT);
    let dir = TempDir::new().unwrap();
    let published = api.read("/openid/v1/jwks");
    assert!(!published.to_string().contains("\"d\""));
    let previous = flag(
        dir.path(),
        "service-account-key-file",
        &published.to_string(),
    );
    let signing = flag(
        dir.path(),
        "service-account-signing-key-file",
        &Signer::new().pem,
    );

    let api = api.restart_with(&[signing.clone(), previous]);
    let new = api.token("robot", &json!({}));
    assert_eq!(
        [
            api.username_for(&old).as_deref(),
            api.username_for(&new).as_deref()
        ],
        [ROBOT, ROBOT]
    );
    assert_eq!(
        api.read("/openid/v1/jwks")["keys"]
            .as_array()
            .unwrap()
            .len(),
        2
    );

    let api = api.restart_with(&[signing]);
    assert_eq!(
        [
            api.username_for(&old).as_deref(),
            api.username_for(&new).as_deref()
        ],
        [None, ROBOT]
    );

    // The old key may be compromised, so a restart without the flags must not bring it back.
    eventually("the old key to be deleted", || {
        api.stored("/registry/holdfast/signing-key").is_empty()
    });
    assert_eq!(api.restart_with(&[]).username_for(&old), None);
}

#[test]
fn legacy_token_is_valid_only_while_its_secret_contains_it() {
    let (dir, signer) = (TempDir::new().unwrap(), Signer::new());
    let api = Api::start_with(&[flag(dir.path(), "service-account-key-file", &signer.pem)]);
    let account = api.create(
        SERVICE_ACCOUNTS,
        &json!({ "metadata": { "name": "robot" } }),
    );
    let claims = json!({
        "iss": "kubernetes/serviceaccount", "sub": ROBOT, "kubernetes.io/serviceaccount/namespace": "default",
        "kubernetes.io/serviceaccount/secret.name": "s", "kubernetes.io/serviceaccount/service-account.name": "robot",
        "kubernetes.io/serviceaccount/service-account.uid": account["metadata"]["uid"],
    });
    let token = signer.sign(&claims);
    assert_eq!(api.username_for(&token), None);
    let secrets = "/api/v1/namespaces/default/secrets";
    api.create(
        secrets,
        &json!({ "metadata": { "name": "s" }, "data": { "token": STANDARD.encode(&token) } }),
    );
    assert_eq!(api.username_for(&token).as_deref(), ROBOT);
    assert_eq!(
        api.username_for(&signer.sign(&claims)),
        None,
        "a token with a different signature is a different token"
    );
    api.send(&delete(format!("{secrets}/s"))).ok(200);
    assert_eq!(api.username_for(&token), None);
}

#[test]
fn only_trusted_certificates_authenticate_and_only_the_front_proxy_sets_the_user() {
    let dir = TempDir::new().unwrap();
    let path = dir.path();
    let (clients, proxies) = (
        CertificateAuthority::new(path, "clients"),
        CertificateAuthority::new(path, "proxies"),
    );
    let master = |params: &mut rcgen::CertificateParams| {
        params
            .distinguished_name
            .push(DnType::OrganizationName, "system:masters")
    };
    clients.issue_with("ann", &[], |params| {
        params
            .distinguished_name
            .push(DnType::OrganizationName, "team");
        params
            .distinguished_name
            .push(DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 57683, 2]), "17");
    });
    clients.issue_with("expired", &[], |params| {
        params.not_after = rcgen::date_time_ymd(2020, 1, 1)
    });
    CertificateAuthority::new(path, "other").issue_with("foreign", &[], master);
    proxies.issue_with("proxy", &[], master);
    proxies.issue_with("another-proxy", &[], master);
    let log = path.join("audit.log");
    let api = Api::start_with(&[
        format!("--client-ca-file={}", clients.file("clients.crt")),
        format!(
            "--requestheader-client-ca-file={}",
            clients.file("proxies.crt")
        ),
        "--requestheader-allowed-names=proxy".to_owned(),
        format!("--audit-log-path={}", log.display()),
    ]);
    std::fs::copy(api.pki().join("ca.crt"), path.join("ca.crt")).unwrap();
    let port = |user| tls_proxy::open(&api.secure, path, user);
    let smuggled = || {
        whoami()
            .header("x-remote-user", "boss")
            .header("x-remote-group", "system:masters")
            .header("x-remote-extra-a%2fb", "c")
    };

    let ann = &send(&port(Some("ann")), &smuggled()).ok(201)["status"]["userInfo"];
    assert_eq!(
        [&ann["username"], &ann["uid"], &ann["groups"]],
        [
            &json!("ann"),
            &json!("17"),
            &json!(["team", "system:authenticated"])
        ]
    );
    let boss = json!({ "username": "boss", "groups": ["system:masters", "system:authenticated"], "extra": { "a/b": ["c"] } });
    assert_eq!(
        send(&port(Some("proxy")), &smuggled()).ok(201)["status"]["userInfo"],
        boss
    );
    for user in [None, Some("proxy")] {
        let request = if user.is_none() { smuggled() } else { whoami() };
        send(&port(user), &request).assert_error_contains(
            403,
            "Forbidden",
            "User \"system:anonymous\" cannot create",
        );
    }
    let token = api.account("robot");
    for user in ["foreign", "expired", "another-proxy"] {
        let port = port(Some(user));
        assert_eq!(
            username_in(&send(&port, &smuggled().header("audit-id", user))),
            None,
            "{user}"
        );
        assert_eq!(
            username_in(&send(&port, &smuggled().bearer(&token))).as_deref(),
            ROBOT,
            "{user}"
        );
        events_until(&log, |event| {
            event["auditID"] == user && event["responseStatus"]["code"] == 401
        });
    }
    let request = whoami()
        .header("impersonate-user", "boss")
        .header("impersonate-group", "system:masters");
    send(&port(Some("ann")), &request).assert_error_contains(
        403,
        "Forbidden",
        "User \"ann\" cannot impersonate",
    );
    events_until(&log, |event| {
        event["user"]["username"] == "ann" && event["responseStatus"]["code"] == 403
    });
    let published_config =
        api.read("/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication");
    assert_eq!(
        published_config["data"]["client-ca-file"]
            .as_str()
            .unwrap()
            .matches("BEGIN CERTIFICATE")
            .count(),
        2
    );
    assert_eq!(
        published_config["data"]["requestheader-allowed-names"],
        r#"["proxy"]"#
    );
}

#[test]
fn always_allow_and_anonymous_auth_flags_are_honored() {
    let api = Api::start_with(&["--authorization-mode=AlwaysAllow".to_owned()]);
    api.send(&get(PODS).bearer(&api.account("robot"))).ok(200);
    let anonymous = tls_proxy::open(&api.secure, &api.pki(), None);
    assert_eq!(
        [PODS, "/healthz"].map(|path| send(&anonymous, &get(path)).status),
        [403, 200]
    );
    let with_password = get(PODS).header("Authorization", "Basic dXNlcjp3cm9uZw==");
    assert_eq!(send(&anonymous, &with_password).status, 401);
    let api = api.restart_with(&["--anonymous-auth=false".to_owned()]);
    assert_eq!(
        send(
            &tls_proxy::open(&api.secure, &api.pki(), None),
            &get("/healthz")
        )
        .status,
        401
    );
}
