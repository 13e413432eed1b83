//! Which ports are opened for which flags.

use std::collections::BTreeSet;
use std::process::Command;

use holdfast_testkit::{Node, free_port, http};
use tempfile::TempDir;

/// Starts a node in its own network namespace and returns the TCP ports it listens on.
fn listening_ports(flags: &[&str], expected_log: &str) -> BTreeSet<u16> {
    let dir = TempDir::new().unwrap();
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
        .current_dir(dir.path());
    let mut node = Node::spawn(&mut command, String::new(), dir.path());
    node.wait_for_log("ready to serve client requests");
    let sockets = std::fs::read_to_string(format!("/proc/{}/net/tcp", node.pid())).unwrap();
    let listening = sockets.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let port = u16::from_str_radix(fields[1].split_once(':')?.1, 16).ok();
        port.filter(|_| fields[3] == "0A")
    });
    let ports = listening.collect();
    if ports != BTreeSet::from([2379, 2380, 6443]) {
        node.wait_for_log(expected_log);
    }
    ports
}

#[test]
fn etcd_flags_disable_the_api_and_peer_flags_enable_the_peer_port_as_root() {
    let (on, off) = ("serving the Kubernetes API", "the Kubernetes API is off");
    let (client, peer) = (
        "--listen-client-urls=http://127.0.0.1:2379",
        "--listen-peer-urls=http://127.0.0.1:2380",
    );
    let advertised = "--advertise-client-urls=http://127.0.0.1:2379";
    assert_eq!(listening_ports(&[], on), [2379, 6443].into());
    assert_eq!(
        listening_ports(&["--log-level=info", "--name=a"], on),
        [2379, 6443].into()
    );
    assert_eq!(listening_ports(&[client, advertised], off), [2379].into());
    assert_eq!(listening_ports(&[peer], off), [2379, 2380].into());
    let api = "--listen-api-urls=https://127.0.0.1:6443";
    assert_eq!(
        listening_ports(&[peer, api, "--insecure-peers"], on),
        [2379, 2380, 6443].into()
    );
}

#[test]
fn api_with_a_plaintext_peer_port_requires_insecure_peers() {
    let dir = TempDir::new().unwrap();
    let peer = format!("--listen-peer-urls=http://127.0.0.1:{}", free_port());
    let flags = [&peer, "--listen-api-urls=http://127.0.0.1:0"];
    let mut rejected = Node::launch(&[], dir.path(), &flags);
    assert!(!rejected.becomes_ready());
    rejected.wait_for_log("--insecure-peers");
    Node::start_with_wrapper(&["env", "HOLDFAST_INSECURE_PEERS=true"], dir.path(), &flags);
}

#[test]
fn member_add_without_a_peer_port_fails_and_names_the_flag() {
    let dir = TempDir::new().unwrap();
    let node = Node::start(dir.path());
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
