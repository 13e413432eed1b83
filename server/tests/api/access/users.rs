//! Who a client is: tokens, certificates and the headers of a proxy, with their forgeries.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::certificates::Authority;
use holdfast_testkit::eventually;
use rcgen::DnType;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{ACCOUNTS, Signer, claims_of, events_until, flag, name_in, now, part, send, whoami};
use crate::relay;
use crate::shared::{Api, PODS, pod};
use crate::wire::{MERGE, delete, get, patch};

const ROBOT: Option<&str> = Some("system:serviceaccount:default:robot");

#[test]
fn each_forged_token_gets_401_and_a_line_in_the_audit_log() {
    let (folder, own) = (TempDir::new().unwrap(), Signer::new());
    let log = folder.path().join("audit.log");
    let api = Api::start_with(&[
        flag(folder.path(), "service-account-signing-key-file", &own.pem),
        format!("--audit-log-path={}", log.display()),
    ]);
    let good = api.account("robot");
    let claims = claims_of(&good);
    let with = |claim: &str, value: Value| {
        let mut claims = claims.clone();
        claims[claim] = value;
        own.sign(&claims)
    };
    assert_eq!(api.name_of(&good).as_deref(), ROBOT);
    assert_eq!(api.name_of(&own.sign(&claims)).as_deref(), ROBOT);
    let gone = api.account("gone");
    assert!(api.name_of(&gone).is_some());
    api.send(&delete(format!("{ACCOUNTS}/gone"))).ok(200);
    let former = api.account("again");
    api.send(&delete(format!("{ACCOUNTS}/again"))).ok(200);
    api.account("again");
    for (number, (token, why)) in [
        (
            format!("{}.{}.", part(&json!({ "alg": "none" })), part(&claims)),
            "signature",
        ),
        (Signer::new().sign(&claims), "signature"),
        (
            good.replace(good.split('.').nth(1).unwrap(), &part(&claims_of(&gone))),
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
        (former, "invalidated"),
        ("abcdef.0123456789abcdef".to_owned(), "invalid bearer token"),
    ]
    .into_iter()
    .enumerate()
    {
        let id = format!("forged-{number}");
        // Even a path that is open to everybody is refused.
        let answer = api.send(&get("/version").by(&token).header("audit-id", &id));
        assert_eq!(
            (name_in(&answer), answer.header("audit-id")),
            (None, Some(&*id))
        );
        let events = events_until(&log, |event| event["auditID"] == *id);
        let event = events.last().unwrap();
        assert_eq!(event["responseStatus"]["code"], 401);
        let noted = event["annotations"]["holdfast/authentication-failure"]
            .as_str()
            .unwrap();
        assert!(
            noted.contains(why) && !event.to_string().contains(&token),
            "{number}: {event}"
        );
    }
}

#[test]
fn a_remembered_token_ends_on_time() {
    let (folder, own) = (TempDir::new().unwrap(), Signer::new());
    let api = Api::start_with(&[flag(
        folder.path(),
        "service-account-signing-key-file",
        &own.pem,
    )]);
    let mut claims = claims_of(&api.account("robot"));
    let ends = now() + 2;
    claims["exp"] = json!(ends);
    let token = own.sign(&claims);
    loop {
        let is_over = now() >= ends;
        match api.name_of(&token) {
            Some(_) => assert!(!is_over),
            None => break assert!(now() >= ends),
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}

#[test]
fn the_token_of_a_pod_outlives_its_changes_and_ends_with_it() {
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
    assert!(api.name_of(&token).is_some());
    api.send(&patch(
        MERGE,
        format!("{PODS}/p"),
        r#"{"metadata":{"labels":{"a":"b"}}}"#,
    ))
    .ok(200);
    assert!(api.name_of(&token).is_some());
    api.send(&delete(format!("{PODS}/p"))).ok(200);
    assert_eq!(api.name_of(&token), None);
}

#[test]
fn tokens_outlive_a_restart_and_a_change_of_the_key_until_the_old_key_is_withdrawn() {
    let api = Api::start();
    let old = api.account("robot");
    let api = api.restart();
    assert_eq!(api.name_of(&old).as_deref(), ROBOT);
    let folder = TempDir::new().unwrap();
    let published = api.read("/openid/v1/jwks");
    assert!(!published.to_string().contains("\"d\""));
    let former = flag(
        folder.path(),
        "service-account-key-file",
        &published.to_string(),
    );
    let signing = flag(
        folder.path(),
        "service-account-signing-key-file",
        &Signer::new().pem,
    );

    let api = api.restart_with(&[signing.clone(), former]);
    let new = api.token("robot", &json!({}));
    assert_eq!(
        [api.name_of(&old).as_deref(), api.name_of(&new).as_deref()],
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
        [api.name_of(&old).as_deref(), api.name_of(&new).as_deref()],
        [None, ROBOT]
    );

    // The old key may be stolen, so it does not come back when somebody forgets the flags.
    eventually("the end of the old key", || {
        api.stored("/registry/holdfast/signing-key").is_empty()
    });
    assert_eq!(api.restart_with(&[]).name_of(&old), None);
}

#[test]
fn an_old_token_counts_while_its_secret_holds_it() {
    let (folder, own) = (TempDir::new().unwrap(), Signer::new());
    let api = Api::start_with(&[flag(folder.path(), "service-account-key-file", &own.pem)]);
    let account = api.create(ACCOUNTS, &json!({ "metadata": { "name": "robot" } }));
    let claims = json!({
        "iss": "kubernetes/serviceaccount", "sub": ROBOT, "kubernetes.io/serviceaccount/namespace": "default",
        "kubernetes.io/serviceaccount/secret.name": "s", "kubernetes.io/serviceaccount/service-account.name": "robot",
        "kubernetes.io/serviceaccount/service-account.uid": account["metadata"]["uid"],
    });
    let token = own.sign(&claims);
    assert_eq!(api.name_of(&token), None);
    let secrets = "/api/v1/namespaces/default/secrets";
    api.create(
        secrets,
        &json!({ "metadata": { "name": "s" }, "data": { "token": STANDARD.encode(&token) } }),
    );
    assert_eq!(api.name_of(&token).as_deref(), ROBOT);
    assert_eq!(
        api.name_of(&own.sign(&claims)),
        None,
        "another signature makes another token"
    );
    api.send(&delete(format!("{secrets}/s"))).ok(200);
    assert_eq!(api.name_of(&token), None);
}

#[test]
fn only_a_trusted_certificate_names_a_user_and_only_the_proxy_names_others() {
    let folder = TempDir::new().unwrap();
    let path = folder.path();
    let (clients, proxies) = (
        Authority::new(path, "clients"),
        Authority::new(path, "proxies"),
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
    Authority::new(path, "other").issue_with("foreign", &[], master);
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
    let port = |user| relay::open(&api.secure, path, user);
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
        send(&port(user), &request).refuses_with(
            403,
            "Forbidden",
            "User \"system:anonymous\" cannot create",
        );
    }
    let token = api.account("robot");
    for user in ["foreign", "expired", "another-proxy"] {
        let port = port(Some(user));
        assert_eq!(
            name_in(&send(&port, &smuggled().header("audit-id", user))),
            None,
            "{user}"
        );
        assert_eq!(
            name_in(&send(&port, &smuggled().by(&token))).as_deref(),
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
    send(&port(Some("ann")), &request).refuses_with(
        403,
        "Forbidden",
        "User \"ann\" cannot impersonate",
    );
    events_until(&log, |event| {
        event["user"]["username"] == "ann" && event["responseStatus"]["code"] == 403
    });
    let told =
        api.read("/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication");
    assert_eq!(
        told["data"]["client-ca-file"]
            .as_str()
            .unwrap()
            .matches("BEGIN CERTIFICATE")
            .count(),
        2
    );
    assert_eq!(told["data"]["requestheader-allowed-names"], r#"["proxy"]"#);
}

#[test]
fn flags_open_the_server_to_all_users_or_close_it_to_strangers() {
    let api = Api::start_with(&["--authorization-mode=AlwaysAllow".to_owned()]);
    api.send(&get(PODS).by(&api.account("robot"))).ok(200);
    let stranger = relay::open(&api.secure, &api.pki(), None);
    assert_eq!(
        [PODS, "/healthz"].map(|path| send(&stranger, &get(path)).status),
        [403, 200]
    );
    let api = api.restart_with(&["--anonymous-auth=false".to_owned()]);
    assert_eq!(
        send(
            &relay::open(&api.secure, &api.pki(), None),
            &get("/healthz")
        )
        .status,
        401
    );
}
