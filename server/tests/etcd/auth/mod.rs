//! Users, roles and tokens, as clients of etcd see them.
//!
//! - `matrix`: who may call what; each answer is compared with that of the real etcd.

mod matrix;

use std::path::Path;
use std::time::Duration;

use holdfast_client::raw::End;
use holdfast_client::{Client, Code, Error, Keys, Options};
use holdfast_proto::etcd::etcdserverpb::AuthenticateRequest;
use holdfast_proto::etcd::etcdserverpb::auth_client::AuthClient;
use holdfast_testkit::http::{self, Answer};
use holdfast_testkit::real::{self, Etcd, says};
use holdfast_testkit::{Node, Signal, etcdctl, eventually, eventually_async, free_port};
use serde_json::{Value, json};

const PASSWORD: &str = "pass-w0rd-of-all";

/// Hashing a password takes less than a millisecond.
const CHEAP: &str = "--bcrypt-cost=4";

/// Sends a request to the JSON gateway, with or without a token.
fn ask(endpoint: &str, token: &str, path: &str, request: &Value) -> Answer {
    let headers = [("authorization", token)];
    let headers = &headers[usize::from(token.is_empty())..];
    let path = format!("/v3/{path}");
    http::call(endpoint, "POST", &path, headers, &request.to_string())
}

/// The same for a request that must succeed.
fn done(endpoint: &str, token: &str, path: &str, request: Value) -> Value {
    let answer = ask(endpoint, token, path, &request);
    assert_eq!(answer.status, 200, "{path} {request}: {answer:?}");
    serde_json::from_str(&answer.body).unwrap()
}

fn base64(text: &str) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(text)
}

/// Adds a user who may do something with the keys of a range.
fn add_user(endpoint: &str, token: &str, name: &str, right: Option<(&str, [&str; 2])>) {
    let user = json!({"name": name, "password": PASSWORD});
    done(endpoint, token, "auth/user/add", user);
    if let Some((kind, [key, end])) = right {
        let permission = json!({"permType": kind, "key": base64(key), "range_end": base64(end)});
        done(endpoint, token, "auth/role/add", json!({"name": name}));
        let grant = json!({"name": name, "perm": permission});
        done(endpoint, token, "auth/role/grant", grant);
        let role = json!({"user": name, "role": name});
        done(endpoint, token, "auth/user/grant", role);
    }
}

/// Adds the user `root` and enforces rights; returns its token.
fn enable(endpoint: &str) -> String {
    add_user(endpoint, "", "root", None);
    let role = json!({"user": "root", "role": "root"});
    done(endpoint, "", "auth/user/grant", role);
    done(endpoint, "", "auth/enable", json!({}));
    log_in(endpoint, "root")
}

fn log_in(endpoint: &str, name: &str) -> String {
    let request = json!({"name": name, "password": PASSWORD});
    let answer = done(endpoint, "", "auth/authenticate", request);
    answer["token"].as_str().unwrap().to_owned()
}

/// The code and text of a refusal.
fn refusal(answer: &Answer) -> (i64, String) {
    let body: Value = serde_json::from_str(&answer.body).unwrap();
    let text = body["message"].as_str().unwrap_or_default();
    (body["code"].as_i64().unwrap_or_default(), text.to_owned())
}

async fn connect(node: &Node) -> Client {
    holdfast_client::raw::connect(node.endpoint.clone())
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_ends_when_the_right_to_its_keys_is_taken_away() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(&folder.path().join("data"), &[CHEAP]);
    add_user(&node.endpoint, "", "ann", Some(("READ", ["a", "b"])));
    let open = connect(&node).await;
    let mut nobodys = open.stream("x", 0).await.unwrap();
    let root = enable(&node.endpoint);
    let ended = nobodys.next().await;
    assert!(
        matches!(&ended, Err(End::Refused(why)) if why.ends_with("user name is empty")),
        "{ended:?}"
    );

    let ann = open.log_in("ann", PASSWORD).await.unwrap();
    let boss = open.log_in("root", PASSWORD).await.unwrap();
    let mut watch = ann.stream(Keys::prefix("a"), 0).await.unwrap();
    let mut other = boss.stream(Keys::prefix("a"), 0).await.unwrap();
    let refused = ann.stream(Keys::all(), 0).await;
    assert!(
        matches!(&refused, Err(End::Refused(why)) if why.ends_with("permission denied")),
        "{refused:?}"
    );
    boss.put("a1", "seen").await.unwrap();
    for watch in [&mut watch, &mut other] {
        assert_eq!(watch.next().await.unwrap().events.len(), 1);
    }
    let role = json!({"name": "ann", "role": "ann"});
    done(&node.endpoint, &root, "auth/user/revoke", role);
    boss.put("a2", "not for ann").await.unwrap();
    let ended = watch.next().await;
    assert!(
        matches!(&ended, Err(End::Refused(why)) if why.ends_with("permission denied")),
        "{ended:?}"
    );
    assert_eq!(other.next().await.unwrap().events.len(), 1);
}

#[test]
fn who_loses_the_right_to_a_lock_leaves_its_queue() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(&folder.path().join("data"), &[CHEAP]);
    let endpoint = node.endpoint.clone();
    add_user(&endpoint, "", "ann", Some(("READWRITE", ["a", "b"])));
    let root = enable(&endpoint);
    let ann = log_in(&endpoint, "ann");
    let lock = json!({"name": base64("a")});
    done(&endpoint, &root, "lock/lock", lock.clone());
    let waiting = std::thread::spawn(move || ask(&endpoint, &ann, "lock/lock", &lock));
    let wait_for_keys = |expected: &str| {
        let keys = json!({"key": base64("a/"), "range_end": base64("a0")});
        eventually(&format!("{expected} keys"), || {
            done(&node.endpoint, &root, "kv/range", keys.clone())["count"] == expected
        });
    };
    wait_for_keys("2");
    let role = json!({"name": "ann", "role": "ann"});
    done(&node.endpoint, &root, "auth/user/revoke", role);
    assert_ne!(waiting.join().unwrap().status, 200);
    wait_for_keys("1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_logs_in_again_when_its_token_has_ended() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let node = Node::start_with(&data, &[CHEAP]);
    let open = connect(&node).await;
    // Nobody needs to log in yet, so this works with any name.
    let early = open.log_in("ann", PASSWORD).await.unwrap();
    early.put("a1", "1").await.unwrap();
    add_user(&node.endpoint, "", "ann", Some(("READWRITE", ["a", "b"])));
    let root = enable(&node.endpoint);
    early.put("a1", "2").await.unwrap();
    // A new password ends all tokens of the user, even if it is the same one.
    let password = json!({"name": "ann", "password": PASSWORD});
    done(&node.endpoint, &root, "auth/user/changepw", password);
    early.put("a1", "3").await.unwrap();
    let again = json!({"name": "ann", "password": "another"});
    done(&node.endpoint, &root, "auth/user/changepw", again);
    let refused = early.put("a1", "4").await;
    assert!(
        matches!(
            &refused,
            Err(Error::Refused { code: Code::InvalidArgument, message })
                if message.ends_with("invalid user ID or password")
        ),
        "{refused:?}"
    );
    let wrong = open.log_in("ann", PASSWORD).await;
    assert!(matches!(wrong, Err(Error::Refused { .. })), "{wrong:?}");
    let ann = open.log_in("ann", "another").await.unwrap();
    assert_eq!(ann.get("a1").await.unwrap().unwrap().value, "3");

    // Passwords and tokens are in no file.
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
    let mut folders = vec![data];
    while let Some(folder) = folders.pop() {
        for file in std::fs::read_dir(folder).unwrap() {
            let path = file.unwrap().path();
            if path.is_dir() {
                folders.push(path);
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
fn passwords_and_tokens_appear_in_no_log_page_snapshot_or_dump() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let api = format!("127.0.0.1:{}", free_port());
    let serves = format!("--listen-api-urls=http://{api}");
    // Every request takes long enough to be logged.
    let slow = "--warning-unary-request-duration=1ns";
    let flags = [
        CHEAP,
        "--log-level=debug",
        "--guard-registry=false",
        slow,
        &serves,
    ];
    let node = Node::start_with(&data, &flags);
    let endpoint = &node.endpoint;
    add_user(endpoint, "", "ann", Some(("READ", ["a", "b"])));
    let root = enable(endpoint);
    done(endpoint, &root, "kv/put", json!({"key": base64("a")}));
    // A wrong password is often nearly right, and a request that cannot be read may hold one, too.
    let wrong = json!({"name": "ann", "password": format!("{PASSWORD}?")});
    assert_eq!(ask(endpoint, "", "auth/authenticate", &wrong).status, 400);
    let cut_off = format!(r#"{{"name":"ann","password":"{PASSWORD}""#);
    http::post(endpoint, "/v3/auth/authenticate", &cut_off);

    let mut shown = Vec::new();
    for path in ["/metrics", "/debug/vars", "/readyz?verbose", "/version"] {
        shown.push((path, http::get(endpoint, path).body));
    }
    for path in ["/", "/holdfast/members", "/holdfast/counts", "/metrics"] {
        shown.push((path, http::get(&api, path).body));
    }
    let file = folder.path().join("snapshot.db");
    let (user, path) = (format!("--user=root:{PASSWORD}"), file.to_str().unwrap());
    let save = ["--endpoints", endpoint, &user, "snapshot", "save", path];
    says("etcdctl", &save);
    let snapshot = std::fs::read(&file).unwrap();
    shown.push(("snapshot", String::from_utf8_lossy(&snapshot).into_owned()));
    node.signal(Signal::TERM);
    shown.push(("log", node.wait().1.join("\n")));
    for dump in [&["log"][..], &["state", "--values"]] {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
            .arg("dump")
            .args(dump)
            .arg("--data-dir")
            .arg(&data)
            .output()
            .unwrap();
        assert!(output.status.success(), "{dump:?}");
        shown.push(("dump", String::from_utf8(output.stdout).unwrap()));
    }
    for (place, text) in shown {
        assert!(!text.is_empty(), "{place}");
        for secret in [PASSWORD, &root] {
            assert!(!text.contains(secret), "{place}");
        }
    }
}

#[test]
fn nobody_logs_in_with_an_empty_password() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(&folder.path().join("data"), &[CHEAP]);
    done(&node.endpoint, "", "auth/user/add", json!({"name": "ann"}));
    enable(&node.endpoint);
    let login = json!({"name": "ann", "password": ""});
    let refused = refusal(&ask(&node.endpoint, "", "auth/authenticate", &login));
    let text = "etcdserver: authentication failed, invalid user ID or password";
    assert_eq!(refused, (3, text.to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn other_requests_overtake_a_flood_of_logins() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    // One login takes about a second, and ten times as long beside other tests: its thread has a low priority.
    let node = Node::start_with(&data, &["--bcrypt-cost=14"]);
    enable(&node.endpoint);
    let options = Options {
        request_timeout: Duration::from_secs(60),
        ..Options::default()
    };
    let open = options
        .clone()
        .connect(node.endpoint.clone())
        .await
        .unwrap();
    let boss = open.log_in("root", PASSWORD).await.unwrap();
    // Each of these comes again after its answer. Of one connection, 100 may wait; the others are refused.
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
    let refused = || logins.iter().filter(|login| login.is_finished()).count();
    eventually_async("50 refused logins", async || refused() >= 50).await;
    for number in 0..100 {
        boss.put("a", number.to_string()).await.unwrap();
    }
    // A right login of another connection gets its turn. With two processors, it would wait minutes for all the others.
    let other = options.connect(node.endpoint.clone()).await.unwrap();
    other.log_in("root", PASSWORD).await.unwrap();
    let waiting = logins.iter().filter(|login| !login.is_finished()).count();
    assert_eq!(waiting, 100);
    logins.iter().for_each(|login| login.abort());
}

/// [`PASSWORD`] with the cost 17: to check it takes longer than the 7 s that a request may take.
const DEAR: &str = "$2a$17$abcdefghijklmnopqrstuuv9Bt2kJgoInmJ8neqlXgUCtMkWU6NcG";

#[test]
fn a_login_that_has_waited_long_gets_its_token() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(&folder.path().join("data"), &[CHEAP]);
    add_user(&node.endpoint, "", "ann", None);
    let password = json!({"name": "ann", "hashedPassword": base64(DEAR)});
    done(&node.endpoint, "", "auth/user/changepw", password);
    enable(&node.endpoint);
    log_in(&node.endpoint, "ann");
}

#[test]
fn signed_tokens_of_etcd_and_holdfast_are_good_for_each_other() {
    real::check_version();
    let folder = tempfile::tempdir().unwrap();
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("../src/login");
    let token = format!(
        "--auth-token=jwt,sign-method=RS256,priv-key={},pub-key={},ttl=10m",
        keys.join("rsa_test_key.pem").display(),
        keys.join("rsa_test_public.pem").display()
    );
    let flags = [&*token, CHEAP];
    let node = Node::start_with(&folder.path().join("data"), &flags);
    let etcd = Etcd::start_with(&flags);
    let endpoints = [&node.endpoint, &etcd.endpoint];
    let tokens = endpoints.map(|endpoint| {
        add_user(endpoint, "", "ann", Some(("READ", ["a", "b"])));
        enable(endpoint);
        log_in(endpoint, "ann")
    });
    for endpoint in endpoints {
        for token in &tokens {
            let get = |key: &str| ask(endpoint, token, "kv/range", &json!({"key": base64(key)}));
            assert_eq!(get("a").status, 200);
            assert_eq!(
                refusal(&get("x")),
                (7, "etcdserver: permission denied".to_owned())
            );
            let forged = format!("{token}x");
            let get = ask(endpoint, &forged, "kv/range", &json!({"key": base64("a")}));
            assert_eq!(
                refusal(&get),
                (16, "etcdserver: invalid auth token".to_owned())
            );
        }
        // A token counts only for the rights of its time.
        let root = log_in(endpoint, "root");
        done(endpoint, &root, "auth/role/add", json!({"name": "new"}));
        let get = json!({"key": base64("a")});
        assert_eq!(
            refusal(&ask(endpoint, &tokens[0], "kv/range", &get)),
            (3, "etcdserver: revision of auth store is old".to_owned())
        );
    }
}

/// Ann may still read her keys and nothing else, and root everything.
fn check_rights(endpoint: &str) {
    let get = |token: &str, key: &str| {
        let request = json!({"key": base64(key)});
        refusal(&ask(endpoint, token, "kv/range", &request))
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
fn snapshots_carry_users_and_rights_to_etcd_and_back() {
    real::check_version();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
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
        says("etcdctl", &arguments);
    };
    let etcd = Etcd::start_with(&[CHEAP]);
    add_user(&etcd.endpoint, "", "ann", Some(("READ", ["a", "b"])));
    enable(&etcd.endpoint);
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
    let said = String::from_utf8(restored.stderr).unwrap();
    assert!(restored.status.success(), "{said}");
    let node = Node::start_with(Path::new(&path("node")), &[CHEAP]);
    check_rights(&node.endpoint);
    save(&node.endpoint, &path("of_holdfast.db"));

    let (peer, data) = (real::peer_url(), path("etcd"));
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
    says("etcdutl", &arguments);
    let etcd = Etcd::start_on(Path::new(&data), &peer, &[CHEAP]);
    check_rights(&etcd.endpoint);
}

#[test]
fn rights_hold_on_every_path_and_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let node = Node::start_with(&data, &[CHEAP]);
    add_user(&node.endpoint, "", "ann", Some(("READ", ["a", "b"])));
    enable(&node.endpoint);
    check_rights(&node.endpoint);
    node.kill();
    let node = Node::start_with(&data, &[CHEAP]);
    check_rights(&node.endpoint);
    let output = std::process::Command::new(etcdctl())
        .args(["--endpoints", &node.endpoint, "get", "a"])
        .output()
        .unwrap();
    assert!(!output.status.success());
}
