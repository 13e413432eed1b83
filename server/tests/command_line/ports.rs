//! Which ports a command line opens.

use std::collections::BTreeSet;
use std::process::Command;

use holdfast_testkit::{Node, free_port, http};
use tempfile::TempDir;

/// Starts a node in a network namespace of its own, and returns the TCP ports on which it listens.
fn ports_of(flags: &[&str], says: &str) -> BTreeSet<u16> {
    let folder = TempDir::new().unwrap();
    let mut command = Command::new("unshare");
    command.args([
        "--net",
        "sh",
        "-c",
        r#"ip link set lo up && exec "$@""#,
        "sh",
    ]);
    command
        .arg(holdfast_testkit::holdfast())
        .args(flags)
        .current_dir(folder.path());
    let mut node = Node::spawn(&mut command, String::new(), folder.path());
    node.wait_for_log("ready to serve client requests");
    let sockets = std::fs::read_to_string(format!("/proc/{}/net/tcp", node.pid())).unwrap();
    let listening = sockets.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let port = u16::from_str_radix(fields[1].split_once(':')?.1, 16).ok();
        port.filter(|_| fields[3] == "0A")
    });
    let ports = listening.collect();
    if ports != BTreeSet::from([2379, 2380, 6443]) {
        node.wait_for_log(says);
    }
    ports
}

#[test]
fn the_api_is_on_without_the_flags_of_etcd_and_the_peer_port_only_with_peer_flags() {
    let probe = Command::new("unshare").args(["--net", "true"]).status();
    if !probe.is_ok_and(|status| status.success()) {
        return holdfast_testkit::skip("a network namespace needs root");
    }
    let (on, off) = ("serving the Kubernetes API", "the Kubernetes API is off");
    let (client, peer) = (
        "--listen-client-urls=http://127.0.0.1:2379",
        "--listen-peer-urls=http://127.0.0.1:2380",
    );
    let advertised = "--advertise-client-urls=http://127.0.0.1:2379";
    assert_eq!(ports_of(&[], on), [2379, 6443].into());
    assert_eq!(
        ports_of(&["--log-level=info", "--name=a"], on),
        [2379, 6443].into()
    );
    assert_eq!(ports_of(&[client, advertised], off), [2379].into());
    assert_eq!(ports_of(&[peer], off), [2379, 2380].into());
    let api = "--listen-api-urls=https://127.0.0.1:6443";
    assert_eq!(
        ports_of(&[peer, api, "--insecure-peers"], on),
        [2379, 2380, 6443].into()
    );
}

#[test]
fn the_api_beside_a_plain_peer_port_needs_consent() {
    let folder = TempDir::new().unwrap();
    let peer = format!("--listen-peer-urls=http://127.0.0.1:{}", free_port());
    let flags = [&peer, "--listen-api-urls=http://127.0.0.1:0"];
    let mut refused = Node::launch(&[], folder.path(), &flags);
    assert!(!refused.serves());
    refused.wait_for_log("--insecure-peers");
    Node::start_under(
        &["env", "HOLDFAST_INSECURE_PEERS=true"],
        folder.path(),
        &flags,
    );
}

#[test]
fn a_node_without_a_peer_port_adds_no_member_and_names_the_flag() {
    let folder = TempDir::new().unwrap();
    let node = Node::start(folder.path());
    let response = http::post(
        &node.endpoint,
        "/v3/cluster/member/add",
        r#"{"peerURLs":["http://127.0.0.1:1"]}"#,
    );
    assert!(
        response.body.contains("restart it with --listen-peer-urls"),
        "{}",
        response.body
    );
}
