//! Membership changes with the real `etcdctl` on a single-member cluster, and their durability.

use std::path::PathBuf;
use std::process::Command;

use holdfast_testkit::{Node, http};
use serde_json::Value;

/// Runs etcdctl. Returns its stdout on success and its stderr on failure.
fn etcdctl(node: &Node, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(holdfast_testkit::etcdctl())
        .args(["--endpoints", &node.endpoint])
        .args(arguments)
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() {
        Ok(text(output.stdout))
    } else {
        Err(text(output.stderr))
    }
}

/// Runs a command that must fail, and returns its error message.
fn error_message(node: &Node, arguments: &[&str]) -> String {
    let stderr = etcdctl(node, arguments).unwrap_err();
    let error = stderr.lines().last().unwrap();
    error.strip_prefix("Error: ").unwrap_or(error).to_owned()
}

/// Returns the member list as JSON.
fn members(node: &Node) -> Vec<Value> {
    let list = etcdctl(node, &["member", "list", "-w", "json"]).unwrap();
    let list: Value = serde_json::from_str(&list).unwrap();
    assert_eq!(list["header"]["revision"], Value::Null, "{list}");
    list["members"].as_array().unwrap().clone()
}

fn learner(node: &Node) -> Option<Value> {
    let is_learner = |member: &Value| member["isLearner"] == true;
    members(node).into_iter().find(is_learner)
}

/// Returns a member's ID in the format that etcdctl expects.
fn id(member: &Value) -> String {
    format!("{:x}", member["ID"].as_u64().unwrap())
}

const PEER_PORT: &str = "--listen-peer-urls=http://127.0.0.1:0";

fn start(flags: &[&str]) -> (tempfile::TempDir, PathBuf, Node) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start_with(&data, &[flags, &[PEER_PORT]].concat());
    (dir, data, node)
}

const ADD: [&str; 4] = [
    "member",
    "add",
    "new",
    "--peer-urls=http://127.0.0.1:3,http://127.0.0.1:2",
];

#[test]
fn learner_add_update_and_remove_are_durable() {
    let (_dir, data, node) = start(&["--name=one"]);
    let [voter] = &members(&node)[..] else {
        panic!("one member")
    };
    assert_eq!(voter["name"], "one");
    let add = [&ADD[..], &["--learner"]].concat();
    let added = etcdctl(&node, &add).unwrap();
    assert!(added.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""));
    let member = learner(&node).unwrap();
    assert_eq!(
        member["peerURLs"],
        serde_json::json!(["http://127.0.0.1:2", "http://127.0.0.1:3"])
    );
    assert_eq!(
        member["name"],
        Value::Null,
        "an unstarted member has no name"
    );

    let update = [
        "member",
        "update",
        &id(&member),
        "--peer-urls=http://127.0.0.1:9",
    ];
    etcdctl(&node, &update).unwrap();
    // An acknowledged change survives even if nothing was flushed.
    node.kill();
    let node = Node::start_with(&data, &["--name=one", PEER_PORT]);
    let changed = learner(&node).unwrap();
    assert_eq!(changed["ID"], member["ID"]);
    assert_eq!(
        changed["peerURLs"],
        serde_json::json!(["http://127.0.0.1:9"])
    );

    let remove = ["member", "remove", &id(&member)];
    etcdctl(&node, &remove).unwrap();
    assert!(node.terminate().success());
    let node = Node::start_with(&data, &["--name=one", PEER_PORT]);
    assert_eq!(members(&node).len(), 1);
    assert_eq!(
        error_message(&node, &remove),
        "etcdserver: member not found",
        "a removed member is treated as unknown"
    );
    assert_eq!(
        error_message(&node, &["member", "remove", &id(voter)]),
        "etcdserver: re-configuration failed due to not enough started members"
    );
}

#[test]
fn a_member_publishes_its_name_and_addresses_when_they_change() {
    let (_dir, data, node) = start(&["--name=one"]);
    let before = members(&node).remove(0);
    assert!(node.terminate().success());
    let node = Node::start_with(&data, &["--name=other", PEER_PORT]);
    let after = members(&node).remove(0);
    assert_eq!(after["name"], "other");
    assert_eq!(after["ID"], before["ID"]);
    assert_eq!(
        after["clientURLs"],
        serde_json::json!([format!("http://{}", node.endpoint)])
    );
    // A restart without changes proposes nothing: only the new leader's empty entry is appended.
    let index = |node: &Node| -> u64 {
        let status = http::post(&node.endpoint, "/v3/maintenance/status", "{}");
        let status: Value = serde_json::from_str(&status.body).unwrap();
        status["raftIndex"].as_str().unwrap().parse().unwrap()
    };
    let last = index(&node);
    let endpoint = node.endpoint.clone();
    assert!(node.terminate().success());
    let url = format!("http://{endpoint}");
    let same = [
        "--name=other",
        "--listen-client-urls",
        &url,
        "--advertise-client-urls",
        &url,
    ];
    let node = Node::start_with(&data, &same);
    let found = http::post(&endpoint, "/v3/maintenance/status", "{}");
    let found: Value = serde_json::from_str(&found.body).unwrap();
    let found: u64 = found["raftIndex"].as_str().unwrap().parse().unwrap();
    assert_eq!(found, last + 1, "{}", node.data_dir.display());
}

#[test]
fn invalid_member_changes_are_rejected_with_the_errors_of_etcd() {
    let (_dir, _data, node) = start(&["--max-learners=2"]);
    const ADD: [&str; 4] = ["member", "add", "new", "--learner"];
    for url in ["http://127.0.0.1:2", "http://127.0.0.1:3"] {
        let add = [&ADD[..], &["--peer-urls", url]].concat();
        etcdctl(&node, &add).unwrap();
    }
    let voter = members(&node);
    let voter = voter.iter().find(|member| member["isLearner"] != true);
    let voter = id(voter.unwrap());
    for (arguments, expected) in [
        (
            &[&ADD[..], &["--peer-urls=http://127.0.0.1:4"]].concat()[..],
            "etcdserver: too many learner members in cluster",
        ),
        (
            &[
                &ADD[..],
                &["--peer-urls=http://127.0.0.1:5,http://127.0.0.1:3"],
            ]
            .concat(),
            "etcdserver: Peer URLs already exists",
        ),
        (
            &["member", "promote", &voter],
            "etcdserver: can only promote a learner member",
        ),
        (&["member", "promote", "7"], "etcdserver: member not found"),
        (
            &["member", "update", "7", "--peer-urls=http://127.0.0.1:8"],
            "etcdserver: member not found",
        ),
        (
            &["member", "update", &voter, "--peer-urls=http://127.0.0.1:3"],
            "etcdserver: Peer URLs already exists",
        ),
    ] {
        let error = error_message(&node, arguments);
        assert!(error.ends_with(expected), "{arguments:?}: {error}");
    }
    // Use the gateway, because etcdctl itself would reject these URLs.
    let voter = u64::from_str_radix(&voter, 16).unwrap().to_string();
    let update = serde_json::json!({"ID": voter, "peerURLs": ["nonsense"]});
    let error = http::post(
        &node.endpoint,
        "/v3/cluster/member/update",
        &update.to_string(),
    );
    assert!(
        error
            .body
            .contains("etcdserver: given member URLs are invalid"),
        "{error:?}"
    );
}

#[test]
fn unstarted_member_cannot_be_promoted_and_counts_as_down() {
    let (_dir, _data, node) = start(&[]);
    etcdctl(&node, &[&ADD[..], &["--learner"]].concat()).unwrap();
    let member = learner(&node).unwrap();
    assert_eq!(
        error_message(&node, &["member", "promote", &id(&member)]),
        "etcdserver: can only promote a learner member which is in sync with leader"
    );
    etcdctl(&node, &["member", "remove", &id(&member)]).unwrap();
    // A single member may add a second, but not a third: only one of three voters would be running.
    let second = ["member", "add", "second", "--peer-urls=http://127.0.0.1:4"];
    etcdctl(&node, &second).unwrap();
    let third = ["member", "add", "third", "--peer-urls=http://127.0.0.1:5"];
    assert_eq!(
        error_message(&node, &third),
        "etcdserver: re-configuration failed due to not enough started members"
    );
    // The second member does not vote until it has started.
    etcdctl(&node, &["put", "key", "value"]).unwrap();
}
