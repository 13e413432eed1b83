//! Upstream etcd and its tools, for differential tests.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use crate::{Node, free_port, http, tool};

/// Panics unless etcd has the reference version, to prevent accidental comparisons with another one. The check is
/// skipped if `ETCD` selects the binary.
pub fn check_version() {
    if std::env::var_os("ETCD").is_none() {
        let version = run_tool("etcd", &["--version"]);
        let path = tool("etcd");
        assert!(
            version.starts_with("etcd Version: 3.7."),
            "{} is not etcd 3.7: run `.ci/tools.sh etcd`, or select another binary with ETCD=/path\n{version}",
            path.display()
        );
    }
}

/// Runs a tool and returns its standard output. Panics if it fails.
pub fn run_tool(name: &str, arguments: &[&str]) -> String {
    let output = Command::new(tool(name)).args(arguments).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name} {arguments:?}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

/// Allocates a peer URL for a new member.
pub fn peer_url() -> String {
    format!("http://127.0.0.1:{}", free_port())
}

/// A running etcd process. Killed when dropped.
pub struct Etcd {
    /// The host and port for clients.
    pub endpoint: String,
    /// The process.
    pub node: Node,
    /// Removed with the server.
    dir: Option<tempfile::TempDir>,
}

impl Etcd {
    /// Starts etcd with an empty data directory and waits until it is healthy.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Self::start`], with additional flags.
    pub fn start_with(flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut etcd = Self::start_on(&dir.path().join("data"), &peer_url(), flags);
        etcd.dir = Some(dir);
        etcd
    }

    /// Like [`Self::start_with`], with the given data directory and peer URL.
    pub fn start_on(data_dir: &Path, peer: &str, flags: &[&str]) -> Self {
        let endpoint = format!("127.0.0.1:{}", free_port());
        let flags = [&["--log-level", "error"], flags].concat();
        let urls = [&format!("http://{endpoint}"), peer];
        let mut node = Node::single(&tool("etcd"), data_dir, urls, &flags);
        node.wait_until(|| is_healthy(&endpoint));
        Self {
            endpoint,
            node,
            dir: None,
        }
    }
}

/// Returns whether the server at `address` reports healthy over plain HTTP.
pub fn is_healthy(address: &str) -> bool {
    TcpStream::connect(address).is_ok() && http::get(address, "/health").status == 200
}
