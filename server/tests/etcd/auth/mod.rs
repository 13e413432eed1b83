//! Users, roles and tokens in the etcd API.
//!
//! - `matrix` compares the authorization of every RPC with the real etcd.

mod matrix;

use std::path::Path;
use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::AuthenticateRequest;
use holdfast_proto::etcd::etcdserverpb::auth_client::AuthClient;
use holdfast_testkit::http::{self, Response};
use holdfast_testkit::raw::StreamError;
use holdfast_testkit::raw::{Client, Keys, Options};
use holdfast_testkit::upstream_etcd;
use holdfast_testkit::upstream_etcd::Etcd;
use holdfast_testkit::upstream_etcd::run_tool;
use holdfast_testkit::{Node, Signal, etcdctl, eventually, eventually_async, free_port};
use serde_json::{Value, json};

const PASSWORD: &str = "pass-w0rd-of-all";

/// Makes hashing a password take less than a millisecond.
const LOW_BCRYPT_COST: &str = "--bcrypt-cost=4";

/// Sends a request to the JSON gateway, with or without a token.
fn send(endpoint: &str, token: &str, path: &str, request: &Value) -> Response {
    let headers = [("authorization", token)];
    let headers = &headers[usize::from(token.is_empty())..];
    let path = format!("/v3/{path}");
    http::call(endpoint, "POST", &path, headers, &request.to_string())
}

/// Like [`send`], but asserts success and returns the parsed body.
fn send_ok(endpoint: &str, token: &str, path: &str, request: Value) -> Value {
    let response = send(endpoint, token, path, &request);
    assert_eq!(response.status, 200, "{path} {request}: {response:?}");
    serde_json::from_str(&response.body).unwrap()
}

fn base64(text: &str) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(text)
}

/// Adds a user, optionally with a role that grants a permission on a key range.
fn add_user(endpoint: &str, token: &str, name: &str, permission: Option<(&str, [&str; 2])>) {
    let user = json!({"name": name, "password": PASSWORD});
    send_ok(endpoint, token, "auth/user/add", user);
    if let Some((kind, [key, end])) = permission {
        let permission = json!({"permType": kind, "key": base64(key), "range_end": base64(end)});
        send_ok(endpoint, token, "auth/role/add", json!({"name": name}));
        let grant = json!({"name": name, "perm": permission});
        send_ok(endpoint, token, "auth/role/grant", grant);
        let role = json!({"user": name, "role": name});
        send_ok(endpoint, token, "auth/user/grant", role);
    }
}

/// Adds the user `root`, enables authentication and returns root's token.
fn enable_auth(endpoint: &str) -> String {
    add_user(endpoint, "", "root", None);
    let role = json!({"user": "root", "role": "root"});
    send_ok(endpoint, "", "auth/user/grant", role);
    send_ok(endpoint, "", "auth/enable", json!({}));
    log_in(endpoint, "root")
}

fn log_in(endpoint: &str, name: &str) -> String {
    let request = json!({"name": name, "password": PASSWORD});
    let response = send_ok(endpoint, "", "auth/authenticate", request);
    response["token"].as_str().unwrap().to_owned()
}

/// Returns the code and message of an error response.
fn error_of(response: &Response) -> (i64, String) {
    let body: Value = serde_json::from_str(&response.body).unwrap();
    let text = body["message"].as_str().unwrap_or_default();
    (body["code"].as_i64().unwrap_or_default(), text.to_owned())
}

async fn connect(node: &Node) -> Client {
    holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_ends_when_its_permission_is_revoked() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(&dir.path().join("data"), &[LOW_BCRYPT_COST]);
    add_user(&node.endpoint, "", "ann", Some(("READ", ["a", "b"])));
    let open = connect(&node).await;
    let mut anonymous_watch = open.stream("x", 0).await.unwrap();
    let root = enable_auth(&node.endpoint);
    let ended = anonymous_watch.next().await;
    assert!(
        matches!(&ended, Err(StreamError::Canceled(reason)) if reason.ends_with("user name is empty")),
        "{ended:?}"
    );

    let ann = open.authenticate("ann", PASSWORD).await.unwrap();
    let admin = open.authenticate("root", PASSWORD).await.unwrap();
    let mut watch = ann.stream(Keys::prefix("a"), 0).await.unwrap();
    let mut other = admin.stream(Keys::prefix("a"), 0).await.unwrap();
    let rejected = ann.stream(Keys::all(), 0).await;
    assert!(
        matches!(&rejected, Err(StreamError::Canceled(reason)) if reason.ends_with("permission denied")),
        "{rejected:?}"
    );
    admin.put("a1", "seen").await.unwrap();
    for watch in [&mut watch, &mut other] {
        assert_eq!(watch.next().await.unwrap().events.len(), 1);
    }
    let role = json!({"name": "ann", "role": "ann"});
    send_ok(&node.endpoint, &root, "auth/user/revoke", role);
    admin.put("a2", "not for ann").await.unwrap();
    let ended = watch.next().await;
    assert!(
        matches!(&ended, Err(StreamError::Canceled(reason)) if reason.ends_with("permission denied")),
        "{ended:?}"
    );
    assert_eq!(other.next().await.unwrap().events.len(), 1);
}

#[test]
fn lock_waiter_leaves_the_queue_when_its_permission_is_revoked() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(&dir.path().join("data"), &[LOW_BCRYPT_COST]);
    let endpoint = node.endpoint.clone();
    add_user(&endpoint, "", "ann", Some(("READWRITE", ["a", "b"])));
    let root = enable_auth(&endpoint);
    let ann = log_in(&endpoint, "ann");
    let lock = json!({"name": base64("a")});
    send_ok(&endpoint, &root, "lock/lock", lock.clone());
    let waiting = std::thread::spawn(move || send(&endpoint, &ann, "lock/lock", &lock));
    let wait_for_keys = |expected: &str| {
        let keys = json!({"key": base64("a/"), "range_end": base64("a0")});
        eventually(&format!("{expected} keys"), || {
            send_ok(&node.endpoint, &root, "kv/range", keys.clone())["count"] == expected
        });
    };
    wait_for_keys("2");
    let role = json!({"name": "ann", "role": "ann"});
    send_ok(&node.endpoint, &root, "auth/user/revoke", role);
    assert_ne!(waiting.join().unwrap().status, 200);
    wait_for_keys("1");
}

#[tokio::test(flavor = "multi_thread")]
async fn client_reauthenticates_when_its_token_is_invalidated() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start_with(&data, &[LOW_BCRYPT_COST]);
    let open = holdfast_client::Client::connect(&node.endpoint)
        .await
        .unwrap();
    // Authentication is still disabled, so any name works.
    let early = open.authenticate("ann", PASSWORD).await.unwrap();
    early.put("a1", "1").await.unwrap();
    add_user(&node.endpoint, "", "ann", Some(("READWRITE", ["a", "b"])));
    let root = enable_auth(&node.endpoint);
    early.put("a1", "2").await.unwrap();
    // Setting a password invalidates all tokens of the user, even if the password is unchanged.
    let password = json!({"name": "ann", "password": PASSWORD});
    send_ok(&node.endpoint, &root, "auth/user/changepw", password);
    early.put("a1", "3").await.unwrap();
    let again = json!({"name": "ann", "password": "another"});
    send_ok(&node.endpoint, &root, "auth/user/changepw", again);
    let rejected = early.put("a1", "4").await;
    let rejected = rejected.unwrap_err().to_string();
    assert!(
        rejected.ends_with("invalid user ID or password"),
        "{rejected}"
    );
    assert!(open.authenticate("ann", PASSWORD).await.is_err());
    let ann = open.authenticate("ann", "another").await.unwrap();
    assert_eq!(ann.get("a1").await.unwrap().unwrap().value, "3");

    // No file contains a password or token.
    drop(ann);
    assert!(node.terminate().success());
    let log = std::process::Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["dump", "log", "--data-dir"])
        .arg(&data)
        .output()
        .unwrap();
    assert!(
        String::from_utf8(log.stdout)
            .unwrap()
            .contains("change_password")
    );
    let mut dirs = vec![data];
    while let Some(dir) = dirs.pop() {
        for file in std::fs::read_dir(dir).unwrap() {
            let path = file.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
                continue;
            }
            let content = std::fs::read(&path).unwrap();
            for secret in [PASSWORD, &root] {
                let mut parts = content.windows(secret.len());
                assert!(!parts.any(|part| part == secret.as_bytes()), "{path:?}");
            }
        }
    }
}

#[test]
fn passwords_and_tokens_do_not_leak_into_logs_endpoints_snapshots_or_dumps() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let api = format!("127.0.0.1:{}", free_port());
    let api_flag = format!("--listen-api-urls=http://{api}");
    // Log every request as slow.
    let slow = "--warning-unary-request-duration=1ns";
    let flags = [
        LOW_BCRYPT_COST,
        "--log-level=debug",
        "--guard-registry=false",
        slow,
        &api_flag,
    ];
    let node = Node::start_with(&data, &flags);
    let endpoint = &node.endpoint;
    add_user(endpoint, "", "ann", Some(("READ", ["a", "b"])));
    let root = enable_auth(endpoint);
    send_ok(endpoint, &root, "kv/put", json!({"key": base64("a")}));
    // A wrong password is often nearly correct, and a malformed request may contain a password too.
    let wrong = json!({"name": "ann", "password": format!("{PASSWORD}?")});
    assert_eq!(send(endpoint, "", "auth/authenticate", &wrong).status, 400);
    let truncated = format!(r#"{{"name":"ann","password":"{PASSWORD}""#);
    http::post(endpoint, "/v3/auth/authenticate", &truncated);

    let mut outputs = Vec::new();
    for path in ["/metrics", "/debug/vars", "/readyz?verbose", "/version"] {
        outputs.push((path, http::get(endpoint, path).body));
    }
    for path in ["/", "/holdfast/members", "/holdfast/counts", "/metrics"] {
        outputs.push((path, http::get(&api, path).body));
    }
    let file = dir.path().join("snapshot.db");
    let (user, path) = (format!("--user=root:{PASSWORD}"), file.to_str().unwrap());
    let save = ["--endpoints", endpoint, &user, "snapshot", "save", path];
    run_tool("etcdctl", &save);
    let snapshot = std::fs::read(&file).unwrap();
    outputs.push(("snapshot", String::from_utf8_lossy(&snapshot).into_owned()));
    node.signal(Signal::TERM);
    outputs.push(("log", node.wait().1.join("\n")));
    for dump in [&["log"][..], &["state", "--values"]] {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
            .arg("dump")
            .args(dump)
            .arg("--data-dir")
            .arg(&data)
            .output()
            .unwrap();
        assert!(output.status.success(), "{dump:?}");
        outputs.push(("dump", String::from_utf8(output.stdout).unwrap()));
    }
    for (source, text) in outputs {
        assert!(!text.is_empty(), "{source}");
        for secret in [PASSWORD, &root] {
            assert!(!text.contains(secret), "{source}");
        }
    }
}

#[test]
fn empty_password_cannot_authenticate() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(&dir.path().join("data"), &[LOW_BCRYPT_COST]);
    send_ok(&node.endpoint, "", "auth/user/add", json!({"name": "ann"}));
    enable_auth(&node.endpoint);
    let login = json!({"name": "ann", "password": ""});
    let rejected = error_of(&send(&node.endpoint, "", "auth/authenticate", &login));
    let text = "etcdserver: authentication failed, invalid user ID or password";
    assert_eq!(rejected, (3, text.to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn login_flood_does_not_block_other_requests() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    // One login takes about a second, or ten times as long alongside other tests, because its thread has a low
    // priority.
    let node = Node::start_with(&data, &["--bcrypt-cost=14"]);
    enable_auth(&node.endpoint);
    let options = Options {
        timeout: Duration::from_secs(60),
        ..Options::default()
    };
    let open = options
        .clone()
        .connect(node.endpoint.clone())
        .await
        .unwrap();
    let admin = open.authenticate("root", PASSWORD).await.unwrap();
    // Each task retries after every response. 100 logins per connection may queue, and the rest are rejected.
    let logins: Vec<_> = (0..150)
        .map(|_| {
            let mut auth = AuthClient::new(open.channel());
            tokio::spawn(async move {
                loop {
                    let request = AuthenticateRequest {
                        name: "root".to_owned(),
                        password: "wrong".to_owned(),
                    };
                    let status = auth.authenticate(request).await.unwrap_err();
                    if status.message() == "etcdserver: too many requests" {
                        break;
                    }
                    let wrong = "etcdserver: authentication failed, invalid user ID or password";
                    assert_eq!(status.message(), wrong);
                }
            })
        })
        .collect();
    let rejected = || logins.iter().filter(|login| login.is_finished()).count();
    eventually_async("50 rejected logins", async || rejected() >= 50).await;
    for number in 0..100 {
        admin.put("a", number.to_string()).await.unwrap();
    }
    // A valid login on another connection is scheduled fairly. On two cores it would otherwise wait for minutes.
    let other = options.connect(node.endpoint.clone()).await.unwrap();
    other.authenticate("root", PASSWORD).await.unwrap();
    let waiting = logins.iter().filter(|login| !login.is_finished()).count();
    assert_eq!(waiting, 100);
    logins.iter().for_each(|login| login.abort());
}

/// A cost-17 hash of [`PASSWORD`]. Verifying it takes longer than the 7 s request timeout.
const EXPENSIVE_HASH: &str = "$2a$17$abcdefghijklmnopqrstuuv9Bt2kJgoInmJ8neqlXgUCtMkWU6NcG";

#[test]
fn login_slower_than_the_request_timeout_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(&dir.path().join("data"), &[LOW_BCRYPT_COST]);
    add_user(&node.endpoint, "", "ann", None);
    let password = json!({"name": "ann", "hashedPassword": base64(EXPENSIVE_HASH)});
    send_ok(&node.endpoint, "", "auth/user/changepw", password);
    enable_auth(&node.endpoint);
    log_in(&node.endpoint, "ann");
}

#[test]
fn jwt_tokens_are_interchangeable_between_etcd_and_holdfast() {
    upstream_etcd::check_version();
    let dir = tempfile::tempdir().unwrap();
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../jepsen/testkit/keys");
    let token = format!(
        "--auth-token=jwt,sign-method=RS256,priv-key={},pub-key={},ttl=10m",
        keys.join("rsa_test_key.pem").display(),
        keys.join("rsa_test_public.pem").display()
    );
    let flags = [&*token, LOW_BCRYPT_COST];
    let node = Node::start_with(&dir.path().join("data"), &flags);
    let etcd = Etcd::start_with(&flags);
    let endpoints = [&node.endpoint, &etcd.endpoint];
    let tokens = endpoints.map(|endpoint| {
        add_user(endpoint, "", "ann", Some(("READ", ["a", "b"])));
        enable_auth(endpoint);
        log_in(endpoint, "ann")
    });
    for endpoint in endpoints {
        for token in &tokens {
            let get = |key: &str| send(endpoint, token, "kv/range", &json!({"key": base64(key)}));
            assert_eq!(get("a").status, 200);
            assert_eq!(
                error_of(&get("x")),
                (7, "etcdserver: permission denied".to_owned())
            );
            let forged = format!("{token}x");
            let get = send(endpoint, &forged, "kv/range", &json!({"key": base64("a")}));
            assert_eq!(
                error_of(&get),
                (16, "etcdserver: invalid auth token".to_owned())
            );
        }
        // A token is only valid for the auth revision at which it was issued.
        let root = log_in(endpoint, "root");
        send_ok(endpoint, &root, "auth/role/add", json!({"name": "new"}));
        let get = json!({"key": base64("a")});
        assert_eq!(
            error_of(&send(endpoint, &tokens[0], "kv/range", &get)),
            (3, "etcdserver: revision of auth store is old".to_owned())
        );
    }
}

/// Asserts that ann can read only her keys, and root can read all.
fn check_permissions(endpoint: &str) {
    let get = |token: &str, key: &str| {
        let request = json!({"key": base64(key)});
        error_of(&send(endpoint, token, "kv/range", &request))
    };
    let (ann, root) = (log_in(endpoint, "ann"), log_in(endpoint, "root"));
    assert_eq!(get(&ann, "a").0, 0);
    assert_eq!(get(&root, "x").0, 0);
    assert_eq!(
        get(&ann, "x"),
        (7, "etcdserver: permission denied".to_owned())
    );
    assert_eq!(
        get("", "a"),
        (3, "etcdserver: user name is empty".to_owned())
    );
}

#[test]
fn snapshots_carry_users_and_permissions_to_etcd_and_back() {
    upstream_etcd::check_version();
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let save = |endpoint: &str, file: &str| {
        let user = format!("root:{PASSWORD}");
        let arguments = [
            "--endpoints",
            endpoint,
            "--user",
            &user,
            "snapshot",
            "save",
            file,
        ];
        run_tool("etcdctl", &arguments);
    };
    let etcd = Etcd::start_with(&[LOW_BCRYPT_COST]);
    add_user(&etcd.endpoint, "", "ann", Some(("READ", ["a", "b"])));
    enable_auth(&etcd.endpoint);
    save(&etcd.endpoint, &path("of_etcd.db"));

    let restored = std::process::Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args([
            "snapshot",
            "restore",
            &path("of_etcd.db"),
            "--data-dir",
            &path("node"),
        ])
        .output()
        .unwrap();
    let stderr = String::from_utf8(restored.stderr).unwrap();
    assert!(restored.status.success(), "{stderr}");
    let node = Node::start_with(Path::new(&path("node")), &[LOW_BCRYPT_COST]);
    check_permissions(&node.endpoint);
    save(&node.endpoint, &path("of_holdfast.db"));

    let (peer, data) = (upstream_etcd::peer_url(), path("etcd"));
    let members = format!("default={peer}");
    let file = path("of_holdfast.db");
    let arguments = [
        "snapshot",
        "restore",
        &file,
        "--data-dir",
        &data,
        "--initial-cluster",
        &members,
        "--initial-advertise-peer-urls",
        &peer,
    ];
    run_tool("etcdutl", &arguments);
    let etcd = Etcd::start_on(Path::new(&data), &peer, &[LOW_BCRYPT_COST]);
    check_permissions(&etcd.endpoint);
}

#[test]
fn permissions_are_enforced_on_every_endpoint_and_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start_with(&data, &[LOW_BCRYPT_COST]);
    add_user(&node.endpoint, "", "ann", Some(("READ", ["a", "b"])));
    enable_auth(&node.endpoint);
    check_permissions(&node.endpoint);
    node.kill();
    let node = Node::start_with(&data, &[LOW_BCRYPT_COST]);
    check_permissions(&node.endpoint);
    let output = std::process::Command::new(etcdctl())
        .args(["--endpoints", &node.endpoint, "get", "a"])
        .output()
        .unwrap();
    assert!(!output.status.success());
}
