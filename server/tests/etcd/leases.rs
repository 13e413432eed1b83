//! Leases, locks and elections on a single node: expiry, and parity with etcd through `etcdctl` and the gateway.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use holdfast_testkit::http::{self, post};
use holdfast_testkit::upstream_etcd;
use holdfast_testkit::upstream_etcd::Etcd;
use holdfast_testkit::{Node, etcdctl, eventually};
use serde_json::{Value, json};

fn start() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    (dir, node)
}

fn call(endpoint: &str, path: &str, request: &Value) -> Value {
    let response = post(endpoint, &format!("/v3/{path}"), &request.to_string());
    assert_eq!(response.status, 200, "{path} {request}: {response:?}");
    serde_json::from_str(&response.body).unwrap()
}

fn base64(text: &str) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(text)
}

fn grant(endpoint: &str, id: i64, ttl: i64) {
    let granted = call(endpoint, "lease/grant", &json!({"ID": id, "TTL": ttl}));
    assert_eq!(granted["TTL"], ttl.to_string());
}

fn put(endpoint: &str, key: &str, lease: i64) {
    let request = json!({"key": base64(key), "lease": lease});
    call(endpoint, "kv/put", &request);
}

fn exists(endpoint: &str, key: &str) -> bool {
    call(endpoint, "kv/range", &json!({"key": base64(key)}))["count"] == "1"
}

/// Returns the remaining TTL in seconds, or -1 if the lease does not exist.
fn remaining_ttl(endpoint: &str, id: i64) -> i64 {
    let response = call(endpoint, "lease/timetolive", &json!({"ID": id}));
    let ttl = response["TTL"].as_str().unwrap_or("0");
    ttl.parse().unwrap()
}

fn keep_alive(endpoint: &str, id: i64) -> String {
    let response = call(endpoint, "lease/keepalive", &json!({"ID": id}));
    response["result"]["TTL"].as_str().unwrap_or("0").to_owned()
}

fn run(endpoint: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(etcdctl())
        .args(["--endpoints", endpoint])
        .args(arguments)
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr = stderr.lines().filter(|line| !line.starts_with('{'));
    let printed = String::from_utf8_lossy(&output.stdout).into_owned()
        + &stderr.collect::<Vec<_>>().join("\n");
    (output.status.code(), printed.replace(endpoint, "ADDRESS"))
}

/// A command that runs until it is dropped.
struct Running {
    child: Child,
    lines: BufReader<std::process::ChildStdout>,
}

impl Running {
    fn start(endpoint: &str, arguments: &[&str]) -> Self {
        let mut child = Command::new(etcdctl())
            .args(["--endpoints", endpoint])
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self { child, lines }
    }

    fn interrupt(&self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, holdfast_testkit::Signal::INT).unwrap();
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn an_expired_lease_deletes_its_keys() {
    let (_dir, node) = start();
    let endpoint = &node.endpoint;
    let granted = Instant::now();
    grant(endpoint, 7, 2);
    grant(endpoint, 8, 1_000);
    put(endpoint, "b", 7);
    put(endpoint, "a", 7);
    put(endpoint, "c", 8);
    assert!(remaining_ttl(endpoint, 7) <= 2);
    eventually("the lease to expire", || !exists(endpoint, "a"));
    assert!(
        granted.elapsed() >= Duration::from_secs(2),
        "the lease expired early"
    );
    assert!(!exists(endpoint, "b") && exists(endpoint, "c"));
    // Three puts, and one revision for deleting both keys.
    let status = call(endpoint, "maintenance/status", &json!({}));
    assert_eq!(status["header"]["revision"], "5");
    assert_eq!(remaining_ttl(endpoint, 7), -1);
    assert_eq!(keep_alive(endpoint, 7), "0");
    assert_eq!(keep_alive(endpoint, 8), "1000");
    let metrics = http::get(endpoint, "/metrics").body;
    for (name, count) in [
        ("etcd_debugging_lease_granted_total", 2),
        ("etcd_debugging_lease_revoked_total", 1),
        ("etcd_debugging_lease_renewed_total", 1),
        ("etcd_debugging_server_lease_expired_total", 1),
    ] {
        let line = format!("\n{name} {count}\n");
        assert!(metrics.contains(&line), "{line} is not in {metrics}");
    }
}

#[test]
fn lease_lives_while_kept_alive_until_it_is_revoked() {
    let (_dir, node) = start();
    let endpoint = &node.endpoint;
    grant(endpoint, 0x1f, 5);
    put(endpoint, "a", 0x1f);
    let mut keep_alive_command = Running::start(endpoint, &["lease", "keep-alive", "1f"]);
    assert_eq!(
        keep_alive_command.line(),
        "lease 000000000000001f keepalived with TTL(5)"
    );
    let until = Instant::now() + Duration::from_secs(9);
    while Instant::now() < until {
        assert!(exists(endpoint, "a"));
        std::thread::sleep(Duration::from_millis(100));
    }
    drop(keep_alive_command);
    let (code, printed) = run(endpoint, &["lease", "revoke", "1f"]);
    assert_eq!(
        (code, printed.as_str()),
        (Some(0), "lease 000000000000001f revoked\n")
    );
    assert!(!exists(endpoint, "a"));
}

#[test]
fn leases_survive_a_restart() {
    let (dir, node) = start();
    grant(&node.endpoint, 7, 1_000);
    put(&node.endpoint, "a", 7);
    grant(&node.endpoint, 8, 2);
    put(&node.endpoint, "b", 8);
    node.kill();
    let node = Node::start(&dir.path().join("data"));
    let endpoint = &node.endpoint;
    let response = call(
        endpoint,
        "lease/timetolive",
        &json!({"ID": 7, "keys": true}),
    );
    assert_eq!(
        (&response["grantedTTL"], &response["keys"]),
        (&json!("1000"), &json!([base64("a")]))
    );
    eventually("the lease to expire", || !exists(endpoint, "b"));
    assert!(exists(endpoint, "a"));
}

#[test]
fn commands_on_leases_and_locks_print_the_same() {
    upstream_etcd::check_version();
    let (_dir, node) = start();
    let etcd = Etcd::start();
    for endpoint in [&node.endpoint, &etcd.endpoint] {
        grant(endpoint, 0x1f, 1_000);
        grant(endpoint, 0x2f, 10_000);
    }
    let commands: &[&[&str]] = &[
        &["lease", "list"],
        &["lease", "list", "-w", "json"],
        &["put", "a", "1", "--lease=1f"],
        &["put", "b", "1", "--lease=99"],
        &["get", "a", "-w", "fields"],
        &["lease", "timetolive", "99"],
        &["lease", "timetolive", "99", "-w", "json"],
        &["lease", "timetolive", "nonsense"],
        &["lease", "keep-alive", "--once", "1f"],
        &["lease", "keep-alive", "99"],
        &["lease", "revoke", "99"],
        &["lease", "grant", "9000000001"],
        &["lease", "grant", "nonsense"],
        &["lease", "revoke", "1f"],
        &["get", "a"],
        &["lock", "l", "--ttl=30", "echo", "held"],
        &["lock", "l", "false"],
        &["get", "--prefix", "l"],
    ];
    let normalize = |printed: (Option<i32>, String)| {
        // Remove the cluster ID, member ID and term.
        let text = printed.1.lines().map(|line| {
            let is_header = ["\"ClusterID\"", "\"MemberID\"", "\"RaftTerm\""]
                .iter()
                .any(|name| line.starts_with(name));
            if is_header {
                return String::new();
            }
            match serde_json::from_str::<Value>(line) {
                Ok(mut value) if value.is_object() => {
                    for name in ["cluster_id", "member_id", "raft_term"] {
                        value.as_object_mut().unwrap().remove(name);
                        if let Some(header) = value["header"].as_object_mut() {
                            header.remove(name);
                        }
                    }
                    value.to_string()
                }
                _ => line.to_owned(),
            }
        });
        (printed.0, text.collect::<Vec<_>>())
    };
    for command in commands {
        let ours = normalize(run(&node.endpoint, command));
        let theirs = normalize(run(&etcd.endpoint, command));
        assert_eq!(
            ours, theirs,
            "etcdctl {command:?}; left: Holdfast, right: etcd"
        );
    }
}

#[test]
fn etcdctl_elects_and_observes() {
    let (_dir, node) = start();
    let endpoint = &node.endpoint;
    let mut observer = Running::start(endpoint, &["elect", "-l", "e"]);
    let mut first = Running::start(endpoint, &["elect", "e", "one"]);
    let key = first.line();
    assert!(key.starts_with("e/"), "{key}");
    assert_eq!(first.line(), "one");
    assert_eq!((observer.line(), observer.line()), (key, "one".to_owned()));
    let mut second = Running::start(endpoint, &["elect", "e", "two"]);
    // The leader resigns when it is interrupted.
    first.interrupt();
    let key = second.line();
    assert_eq!(second.line(), "two");
    assert_eq!((observer.line(), observer.line()), (key, "two".to_owned()));
}

#[test]
fn lock_is_exclusive_and_a_timed_out_waiter_leaves_no_key() {
    let (_dir, node) = start();
    let endpoint = node.endpoint.clone();
    for id in 1..=3 {
        grant(&endpoint, id, 1_000);
    }
    let name = base64("l");
    let lock = |lease: i64| {
        let endpoint = endpoint.clone();
        let request = json!({"name": name, "lease": lease});
        std::thread::spawn(move || call(&endpoint, "lock/lock", &request))
    };
    let first = lock(1).join().unwrap();
    assert_eq!(first["key"], base64("l/1"));
    // This client times out before it gets the lock.
    let request = json!({"name": name, "lease": 2}).to_string();
    let timeout = [("Grpc-Timeout", "500m")];
    let late = http::call(&endpoint, "POST", "/v3/lock/lock", &timeout, &request);
    assert_eq!(late.status, 504, "{late:?}");
    let third = lock(3);
    std::thread::sleep(Duration::from_millis(700));
    assert!(!third.is_finished(), "two clients hold the same lock");
    call(&endpoint, "lock/unlock", &json!({"key": first["key"]}));
    assert_eq!(third.join().unwrap()["key"], base64("l/3"));
    eventually("the waiter to leave", || !exists(&endpoint, "l/2"));
}

#[test]
fn timed_out_lock_waiter_does_not_delete_a_key_written_by_another_client() {
    let (_dir, node) = start();
    let endpoint = node.endpoint.clone();
    for id in 1..=3 {
        grant(&endpoint, id, 1_000);
    }
    let name = base64("l");
    call(&endpoint, "lock/lock", &json!({"name": name, "lease": 1}));
    let lock_with_timeout = |lease: i64, timeout: &'static str| {
        let (endpoint, name) = (endpoint.clone(), name.clone());
        std::thread::spawn(move || {
            let request = json!({"name": name, "lease": lease}).to_string();
            let timeout = [("Grpc-Timeout", timeout)];
            http::call(&endpoint, "POST", "/v3/lock/lock", &timeout, &request).status
        })
    };
    let wait_for = |key: &str, should_exist: bool| {
        eventually(key, || exists(&endpoint, key) == should_exist);
    };
    let second = lock_with_timeout(2, "3S");
    wait_for("l/2", true);
    call(&endpoint, "kv/deleterange", &json!({"key": base64("l/2")}));
    put(&endpoint, "l/2", 0);
    assert_eq!(second.join().unwrap(), 504);
    // Once this client's key is gone, the server has also cleaned up after the previous client.
    assert_eq!(lock_with_timeout(3, "500m").join().unwrap(), 504);
    wait_for("l/3", false);
    assert!(exists(&endpoint, "l/2"));
}

#[test]
fn a_waiter_whose_lease_is_gone_does_not_get_the_lock() {
    let (_dir, node) = start();
    let endpoint = node.endpoint.clone();
    for id in 1..=2 {
        grant(&endpoint, id, 1_000);
    }
    let name = base64("l");
    let first = call(&endpoint, "lock/lock", &json!({"name": name, "lease": 1}));
    let waiting = {
        let endpoint = endpoint.clone();
        let request = json!({"name": name, "lease": 2}).to_string();
        std::thread::spawn(move || post(&endpoint, "/v3/lock/lock", &request))
    };
    eventually("the waiter's key", || exists(&endpoint, "l/2"));
    call(&endpoint, "lease/revoke", &json!({"ID": 2}));
    call(&endpoint, "lock/unlock", &json!({"key": first["key"]}));
    let rejected = waiting.join().unwrap();
    assert_eq!(rejected.status, 500);
    assert!(
        rejected.body.contains("mutex: session is expired"),
        "{rejected:?}"
    );
}

#[test]
fn a_long_lock_queue_is_scanned_outside_the_connection_threads() {
    let (_dir, node) = start();
    let endpoint = node.endpoint.clone();
    for first in (0..12_000).step_by(120) {
        let waiter =
            |number| json!({"request_put": {"key": base64(&format!("l/waiter-{number}"))}});
        let waiters: Vec<Value> = (first..first + 120).map(waiter).collect();
        call(&endpoint, "kv/txn", &json!({"success": waiters}));
    }
    grant(&endpoint, 1, 1_000);
    let request = json!({"name": base64("l"), "lease": 1});
    let last = std::thread::spawn(move || call(&endpoint, "lock/lock", &request));
    eventually("one scan of the queue", || {
        let metrics = http::get(&node.endpoint, "/metrics").body;
        metrics.contains("\nholdfast_lock_queue_scans_total 1\n")
    });
    let others = json!({"key": base64("l/w"), "range_end": base64("l/x")});
    call(&node.endpoint, "kv/deleterange", &others);
    assert_eq!(last.join().unwrap()["key"], base64("l/1"));
}

#[test]
fn a_proclaim_without_a_key_is_rejected_and_the_node_restarts() {
    let (dir, node) = start();
    let request = json!({"leader": {"name": base64("a")}, "value": base64("1")});
    let response = post(
        &node.endpoint,
        "/v3/election/proclaim",
        &request.to_string(),
    );
    assert!(
        response.body.contains("key is not provided"),
        "{response:?}"
    );
    node.kill();
    put(&Node::start(&dir.path().join("data")).endpoint, "a", 0);
}
