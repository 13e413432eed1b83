//! The real etcd and its tools, to compare with.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use crate::{Node, free_port, http, tool};

/// Fails if etcd does not have the version to compare with, so that nobody compares with another one by mistake. An
/// etcd that the user has chosen may have any version.
pub fn check_version() {
    if std::env::var_os("ETCD").is_none() {
        let version = says("etcd", &["--version"]);
        let path = tool("etcd");
        assert!(
            version.starts_with("etcd Version: 3.7."),
            "{} is not etcd 3.7: run `.ci/tools.sh etcd`, or choose another one by ETCD=/path\n{version}",
            path.display()
        );
    }
}

/// Runs a tool, which must succeed; what it printed.
pub fn says(name: &str, arguments: &[&str]) -> String {
    let output = Command::new(tool(name)).args(arguments).output().unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name} {arguments:?}: {complaint}");
    String::from_utf8(output.stdout).unwrap()
}

/// A peer URL for a new member.
pub fn peer_url() -> String {
    format!("http://127.0.0.1:{}", free_port())
}

/// A started `etcd`; killed when dropped.
pub struct Etcd {
    /// The host and port for clients.
    pub endpoint: String,
    /// The process.
    pub node: Node,
    /// Removed with the server.
    folder: Option<tempfile::TempDir>,
}

impl Etcd {
    /// Starts one on an empty folder and waits until it serves.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// The same with more flags.
    pub fn start_with(flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut etcd = Self::start_on(&folder.path().join("data"), &peer_url(), flags);
        etcd.folder = Some(folder);
        etcd
    }

    /// The same on a folder of the caller's, known to peers by `peer`.
    pub fn start_on(data_dir: &Path, peer: &str, flags: &[&str]) -> Self {
        let endpoint = format!("127.0.0.1:{}", free_port());
        let flags = [&["--log-level", "error"], flags].concat();
        let urls = [&format!("http://{endpoint}"), peer];
        let mut node = Node::single(&tool("etcd"), data_dir, urls, &flags);
        node.wait_until(|| is_healthy(&endpoint));
        Self {
            endpoint,
            node,
            folder: None,
        }
    }
}

/// Whether a server answers at this address without TLS, and says that it is well.
pub fn is_healthy(address: &str) -> bool {
    TcpStream::connect(address).is_ok() && http::get(address, "/health").status == 200
}
