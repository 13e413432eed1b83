//! Starting on an etcd data directory fails with instructions for importing the data.

use std::path::Path;
use std::process::Command;

use holdfast_testkit::upstream_etcd::Etcd;
use holdfast_testkit::upstream_etcd::peer_url;
use holdfast_testkit::upstream_etcd::run_tool;
use holdfast_testkit::{Node, free_port};

/// Starts Holdfast as the member `m1`.
fn start(data_dir: &Path, peer: &str, cluster: &str) -> Node {
    let client = format!("http://127.0.0.1:{}", free_port());
    let flags = ["--log-format=console"];
    Node::member(
        &holdfast_testkit::holdfast(),
        data_dir,
        "m1",
        [&client, peer],
        cluster,
        &flags,
    )
}

fn startup_error(node: Node) -> String {
    let (code, log) = node.wait();
    assert_eq!(code, Some(1), "{log:#?}");
    log.join("\n")
}

#[test]
fn the_printed_command_copies_the_data_and_keeps_the_name_and_the_address() {
    let dir = tempfile::tempdir().unwrap();
    let (old, peer) = (dir.path().join("my data"), peer_url());
    let etcd = Etcd::start_on(&old, &peer, &[]);
    run_tool(
        "etcdctl",
        &["--endpoints", &etcd.endpoint, "put", "k", "kept"],
    );
    etcd.node.terminate();

    let cluster = format!("m1={peer}");
    let text = startup_error(start(&old, &peer, &cluster));
    assert!(text.contains("If etcd has crashed"), "{text}");
    let command = text.split('`').nth(1).unwrap();
    let command = command.replacen("holdfast", "\"$0\"", 1);
    let restored = Command::new("sh")
        .args(["-c", &command])
        .arg(holdfast_testkit::holdfast())
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert!(restored.status.success(), "{command}: {restored:?}");

    let mut node = start(&dir.path().join("NEW"), &peer, &cluster);
    node.wait_for_log("ready to serve client requests");
    let etcdctl = |arguments: [&str; 2]| {
        run_tool(
            "etcdctl",
            &[["--endpoints", &node.endpoint], arguments].concat(),
        )
    };
    assert_eq!(etcdctl(["get", "k"]), "k\nkept\n");
    let members = etcdctl(["member", "list"]);
    assert!(members.contains(&format!("m1, {peer},")), "{members}");
}

#[test]
fn multi_member_instructions_restore_one_snapshot_on_all_members() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(dir.path().join("member/snap")).unwrap();
    let peer = peer_url();
    let cluster = format!("m1={peer},m2={}", peer_url());
    let text = startup_error(start(dir.path(), &peer, &cluster));
    for part in [
        "restore FILE ",
        &format!("--name m1 --initial-cluster {cluster} "),
    ] {
        assert!(text.contains(part), "{text}");
    }
}
