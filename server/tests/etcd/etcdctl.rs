//! Runs the real `etcdctl` against the server binary.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Output, Stdio};

use holdfast_testkit::Node;

fn etcdctl(node: &Node, arguments: &[&str]) -> Output {
    Command::new(holdfast_testkit::etcdctl())
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", &node.endpoint])
        .args(arguments)
        .output()
        .unwrap()
}

/// Runs etcdctl, asserts that it succeeds, and returns its stdout.
fn run_ok(node: &Node, arguments: &[&str]) -> String {
    let output = etcdctl(node, arguments);
    assert!(
        output.status.success(),
        "etcdctl {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

/// Runs etcdctl, asserts that it fails, and returns its stderr.
fn run_err(node: &Node, arguments: &[&str]) -> String {
    let output = etcdctl(node, arguments);
    assert!(!output.status.success(), "etcdctl {arguments:?} succeeded");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn etcdctl_puts_gets_and_deletes() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    assert_eq!(run_ok(&node, &["put", "fruit/apple", "red"]), "OK\n");
    assert_eq!(run_ok(&node, &["put", "fruit/pear", "green"]), "OK\n");
    assert_eq!(
        run_ok(&node, &["put", "--prev-kv", "fruit/apple", "yellow"]),
        "OK\nfruit/apple\nred\n"
    );
    assert_eq!(
        run_ok(&node, &["get", "fruit/apple"]),
        "fruit/apple\nyellow\n"
    );
    assert_eq!(
        run_ok(&node, &["get", "--prefix", "fruit/"]),
        "fruit/apple\nyellow\nfruit/pear\ngreen\n"
    );
    assert_eq!(
        run_ok(&node, &["get", "--prefix", "fruit/", "--keys-only"]),
        "fruit/apple\n\nfruit/pear\n\n"
    );
    assert_eq!(
        run_ok(&node, &["get", "--prefix", "fruit/", "--limit", "1"]),
        "fruit/apple\nyellow\n"
    );
    assert_eq!(
        run_ok(&node, &["get", "--rev", "2", "fruit/apple"]),
        "fruit/apple\nred\n"
    );
    assert_eq!(
        run_ok(&node, &["get", "--consistency", "s", "fruit/pear"]),
        "fruit/pear\ngreen\n"
    );
    assert!(
        run_ok(
            &node,
            &["get", "--prefix", "fruit/", "--count-only", "-w", "fields"]
        )
        .contains("\"Count\" : 2\n")
    );
    assert_eq!(run_ok(&node, &["del", "--prefix", "fruit/"]), "2\n");
    assert_eq!(run_ok(&node, &["get", "--prefix", "fruit/"]), "");
}

#[test]
fn etcdctl_runs_transactions() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    run_ok(&node, &["put", "k", "1"]);
    let txn = |text: &str| {
        let mut child = Command::new(holdfast_testkit::etcdctl())
            .args(["--endpoints", &node.endpoint, "txn"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child
            .stdin
            .take()
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success());
        String::from_utf8(output.stdout).unwrap()
    };
    let succeeded = txn("value(\"k\") = \"1\"\n\nput k 2\nget k\n\nput k lost\n\n");
    assert!(
        succeeded.starts_with("SUCCESS") && succeeded.ends_with("OK\n\nk\n2\n"),
        "{succeeded:?}"
    );
    let failed = txn("mod(\"k\") = \"1\"\n\nput k lost\n\nget k\n\n");
    assert!(
        failed.starts_with("FAILURE") && failed.ends_with("k\n2\n"),
        "{failed:?}"
    );
}

#[test]
fn etcdctl_watches_from_now_and_from_the_past() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    run_ok(&node, &["put", "w/a", "1"]);
    let mut watch = Command::new(holdfast_testkit::etcdctl())
        .args([
            "--endpoints",
            &node.endpoint,
            "watch",
            "--prefix",
            "--prev-kv",
            "--rev",
            "2",
            "w/",
        ])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let mut next = |count: usize| lines.by_ref().take(count).collect::<Vec<_>>();
    assert_eq!(next(3), ["PUT", "w/a", "1"]);
    run_ok(&node, &["put", "w/a", "2"]);
    assert_eq!(next(5), ["PUT", "w/a", "1", "w/a", "2"]);
    run_ok(&node, &["del", "w/a"]);
    assert_eq!(next(5), ["DELETE", "w/a", "2", "w/a", ""]);
    watch.kill().unwrap();
    watch.wait().unwrap();
}

#[test]
fn etcdctl_compacts_and_cannot_read_compacted_revisions() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    for value in ["1", "2", "3"] {
        run_ok(&node, &["put", "k", value]);
    }
    assert_eq!(
        run_ok(&node, &["compaction", "3"]),
        "compacted revision 3\n"
    );
    assert_eq!(run_ok(&node, &["get", "--rev", "3", "k"]), "k\n2\n");
    assert!(
        run_err(&node, &["get", "--rev", "2", "k"])
            .contains("etcdserver: mvcc: required revision has been compacted")
    );
    assert!(
        run_err(&node, &["get", "--rev", "9", "k"])
            .contains("etcdserver: mvcc: required revision is a future revision")
    );
    assert!(
        run_err(&node, &["compaction", "3"])
            .contains("etcdserver: mvcc: required revision has been compacted")
    );
    assert!(
        run_err(&node, &["compaction", "9"])
            .contains("etcdserver: mvcc: required revision is a future revision")
    );
}

#[test]
fn etcdctl_reports_health_status_and_members() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    let health = etcdctl(&node, &["endpoint", "health"]);
    let text = String::from_utf8_lossy(&health.stdout).into_owned()
        + &String::from_utf8_lossy(&health.stderr);
    assert!(
        health.status.success() && text.contains("is healthy"),
        "{text}"
    );
    let status = run_ok(&node, &["endpoint", "status", "-w", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let status = &status[0]["Status"];
    assert_eq!(status["leader"], status["header"]["member_id"]);
    assert!(
        status["dbSize"].as_u64().is_some_and(|size| size > 0),
        "{status}"
    );
    assert_eq!(run_ok(&node, &["member", "list"]).lines().count(), 1);
}

#[test]
fn data_survives_a_clean_stop_and_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start(&data);
    run_ok(&node, &["put", "k", "1"]);
    assert!(
        node.terminate().success(),
        "SIGTERM should cause a clean exit"
    );
    let node = Node::start(&data);
    assert_eq!(run_ok(&node, &["get", "k"]), "k\n1\n");
    run_ok(&node, &["put", "k", "2"]);
    node.kill();
    let node = Node::start(&data);
    assert_eq!(run_ok(&node, &["get", "k"]), "k\n2\n");
}
