//! A cluster of real processes on loopback: Holdfast or etcd, which take the same flags.

use std::net::TcpStream;
use std::path::PathBuf;

use tempfile::TempDir;

use crate::node::{READY, command};
use crate::partition::PartitionProxy;
use crate::{Node, eventually, free_port, holdfast, http};

/// The names of the first three members, by index.
pub const NAMES: [&str; 3] = ["a", "b", "c"];
const ALL_NAMES: [&str; 5] = [NAMES[0], NAMES[1], NAMES[2], "d", "e"];

/// The last object that the Kubernetes API creates at its first start.
const BOOTSTRAPPED: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes";

/// Up to five members. They keep their addresses over restarts, and are killed when the cluster is dropped.
///
/// A change to a public field takes effect when a member is next started.
pub struct Cluster {
    /// The running members. Declared first, so that they exit before their directory is removed.
    pub nodes: Vec<Option<Node>>,
    /// The server's binary.
    pub program: PathBuf,
    /// The client URL of each member.
    pub clients: Vec<String>,
    /// The peer URL of each member.
    pub peers: Vec<String>,
    /// Host and port of each member's Kubernetes API, on plain HTTP. Members without an entry do not serve it.
    pub apis: Vec<String>,
    /// Additional flags for each member.
    pub flags: Vec<Vec<String>>,
    /// Holds the data directories.
    pub dir: TempDir,
    proxy: Option<PartitionProxy>,
}

impl Cluster {
    /// A cluster that is not started yet. Its election timeout of 3 s keeps the leader on a busy machine.
    pub fn new(members: usize) -> Self {
        let urls = || (0..members).map(|_| format!("http://127.0.0.1:{}", free_port()));
        let cluster = Self {
            nodes: (0..members).map(|_| None).collect(),
            program: holdfast(),
            clients: urls().collect(),
            peers: urls().collect(),
            apis: Vec::new(),
            flags: vec![Vec::new(); members],
            dir: TempDir::new().unwrap(),
            proxy: None,
        };
        cluster.election_timeout(3000)
    }

    /// Adds a flag for all members. It overrides an earlier one with the same name.
    #[must_use]
    pub fn flag(mut self, flag: &str) -> Self {
        for flags in &mut self.flags {
            flags.push(flag.to_owned());
        }
        self
    }

    /// Sets the election timeout, in milliseconds.
    #[must_use]
    pub fn election_timeout(self, millis: u32) -> Self {
        self.flag(&format!("--election-timeout={millis}"))
    }

    /// Serves the Kubernetes API on all members.
    #[must_use]
    pub fn with_api(mut self) -> Self {
        let address = |_| format!("127.0.0.1:{}", free_port());
        self.apis = self.indexes().map(address).collect();
        self.flag("--insecure-peers")
    }

    /// Routes all traffic between members through a proxy, which [`Self::partition`] needs.
    #[must_use]
    pub fn partitionable(mut self) -> Self {
        let proxy = PartitionProxy::new().unwrap();
        for (index, url) in self.peers.iter().enumerate() {
            let (scheme, advertised) = url.split_once("://").unwrap();
            let listening = ([127, 0, 0, 1], free_port()).into();
            proxy.forward(advertised, index, listening).unwrap();
            self.flags[index].push(format!("--listen-peer-urls={scheme}://{listening}"));
        }
        self.proxy = Some(proxy);
        self
    }

    /// Stops all traffic between these members and the others, without closing connections. Clients still reach every
    /// member. Replaces any earlier partition.
    pub fn partition(&self, side: &[usize]) {
        let proxy = self.proxy.as_ref().expect("the cluster is partitionable");
        proxy.partition(side);
    }

    /// Ends the partition. Connections that are still open deliver what was sent in the meantime.
    pub fn heal(&self) {
        self.partition(&[]);
    }

    /// Starts all members, and waits until they are ready.
    #[must_use]
    pub fn started(mut self) -> Self {
        self.start_all();
        self
    }

    /// Like [`Self::started`], but takes `&mut self`.
    pub fn start_all(&mut self) {
        // No member is ready before there is a quorum, so start all of them before waiting.
        self.nodes = self
            .indexes()
            .map(|index| Some(self.launch(index)))
            .collect();
        for index in self.indexes() {
            self.await_ready(index);
        }
    }

    /// Starts a member's process without waiting for it or adding it to `nodes`.
    pub fn launch(&self, index: usize) -> Node {
        self.launch_with_wrapper(&[], index, &[])
    }

    /// Like [`Self::launch`], with additional flags. `wrapper` is a command that execs the member.
    pub fn launch_with_wrapper(&self, wrapper: &[&str], index: usize, flags: &[&str]) -> Node {
        let members = ALL_NAMES.iter().zip(&self.peers);
        let members: Vec<_> = members.map(|(name, url)| format!("{name}={url}")).collect();
        let mut command = command(wrapper, &self.program);
        command
            .args([
                "--name",
                ALL_NAMES[index],
                "--initial-cluster",
                &members.join(","),
            ])
            .args(["--listen-peer-urls", &self.peers[index]])
            .args(["--initial-advertise-peer-urls", &self.peers[index]]);
        if let Some(api) = self.apis.get(index) {
            command.arg(format!("--listen-api-urls=http://{api}"));
        }
        let member_flags = self.flags[index].iter().map(String::as_str);
        let flags: Vec<_> = member_flags.chain(flags.iter().copied()).collect();
        let node = Node::serve(
            &mut command,
            &self.path(index),
            &self.clients[index],
            &flags,
        );
        if let Some(proxy) = &self.proxy {
            proxy.set_pid(index, node.pid());
        }
        node
    }

    /// Waits until a member serves clients.
    pub fn await_ready(&mut self, index: usize) {
        self.node(index).wait_for_log(READY);
        if let Some(api) = self.apis.get(index) {
            for path in ["/readyz", BOOTSTRAPPED] {
                eventually(path, || {
                    TcpStream::connect(api).is_ok() && http::get(api, path).status == 200
                });
            }
        }
    }

    /// Sends SIGKILL to a member.
    pub fn kill(&mut self, index: usize) {
        self.nodes[index].take().unwrap().kill();
    }

    /// Starts a member that is not running, and waits until it is ready.
    pub fn restart(&mut self, index: usize) {
        self.nodes[index] = Some(self.launch(index));
        self.await_ready(index);
    }

    /// A running member.
    pub fn node(&mut self, index: usize) -> &mut Node {
        self.nodes[index].as_mut().unwrap()
    }

    /// The data directory of a member.
    pub fn path(&self, index: usize) -> PathBuf {
        self.dir.path().join(ALL_NAMES[index])
    }

    /// Waits until a running member reports itself as the leader, and returns its index. Requires plaintext client
    /// ports.
    pub fn leader(&self) -> usize {
        let is_leader = |node: &Option<Node>| {
            let Some(node) = node else { return false };
            let status = http::post(&node.endpoint, "/v3/maintenance/status", "{}").body;
            let status: serde_json::Value = serde_json::from_str(&status).unwrap();
            status["leader"].is_string() && status["leader"] == status["header"]["member_id"]
        };
        eventually("a leader", || self.nodes.iter().position(is_leader))
    }

    fn indexes(&self) -> std::ops::Range<usize> {
        0..self.peers.len()
    }
}
