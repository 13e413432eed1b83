//! A local three-member cluster. Each member has its own ports and data directory.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use holdfast_proto::etcd::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MoveLeaderRequest, MoveLeaderResponse, StatusRequest,
    StatusResponse,
};
use holdfast_testkit::PartitionProxy;
use holdfast_testkit::delay::DelayProxy;
use prost::Message;
use tokio::runtime::{Builder, Runtime};

use crate::servers::server::{SERVER_TIMEOUT, Server, free_addresses};
use crate::servers::{ServerSpec, Start};
use crate::wire::{self, Endpoint, Method};

/// The size of a local cluster.
pub(crate) const MEMBERS: usize = 3;
/// Timeout for a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for any other request.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Parses the size of a local cluster.
pub(crate) fn member_count(text: &str) -> Result<usize, String> {
    let count = text
        .parse()
        .ok()
        .filter(|count| [1, MEMBERS].contains(count));
    count.ok_or_else(|| format!("expected 1 or {MEMBERS}"))
}

/// A cluster on fresh data. Its members are killed when it is dropped.
pub(crate) struct Cluster {
    spec: ServerSpec,
    dir: PathBuf,
    /// Flags of every member.
    flags: Vec<String>,
    /// The advertised peer address of each member.
    peers: Vec<SocketAddr>,
    members: Vec<Server>,
    /// Listens on the advertised peer addresses, if the network is delayed.
    proxy: Option<DelayProxy>,
    /// Comes before that proxy, because it must see the sockets of the members.
    partition_proxy: Option<PartitionProxy>,
    runtime: Runtime,
}

/// The leader and term that one member reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LeaderView {
    member: u64,
    leader: u64,
    term: u64,
}

impl Start for Cluster {
    /// Starts all members, and waits until they are healthy.
    fn start(spec: &ServerSpec, dir: &Path, flags: &[String]) -> Result<Cluster> {
        let addresses: [SocketAddr; 2 * MEMBERS] = free_addresses()?;
        let (clients, peers) = addresses.split_at(MEMBERS);
        let all = initial_cluster(peers);
        let mut cluster = Cluster {
            spec: spec.clone(),
            dir: dir.to_owned(),
            flags: flags.to_vec(),
            peers: peers.to_vec(),
            members: Vec::new(),
            proxy: spec.delays.proxy()?,
            partition_proxy: spec
                .has_partition_proxy
                .then(PartitionProxy::new)
                .transpose()?,
            runtime: Builder::new_current_thread().enable_all().build()?,
        };
        for (client, peer) in clients.iter().zip(peers) {
            cluster.spawn([*client, *peer], vec![format!("--initial-cluster={all}")])?;
        }
        cluster.wait_until_healthy()?;
        Ok(cluster)
    }

    /// Returns the last log lines of every member.
    fn log_tail(&self) -> String {
        let tail = self.members.iter().enumerate();
        let tail = tail.map(|(number, member)| format!("{}: {}", name(number), member.log_tail()));
        tail.collect::<Vec<_>>().join("\n")
    }
}

impl Cluster {
    /// Starts the next member.
    fn spawn(&mut self, [client, peer]: [SocketAddr; 2], extra_flags: Vec<String>) -> Result<()> {
        let name = name(self.members.len());
        let mut arguments = vec![
            format!("--name={name}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
        ];
        arguments.extend(extra_flags);
        arguments.extend_from_slice(&self.flags);
        let dir = self.dir.join(name);
        let mut listen_peer = peer;
        let (number, mut spec) = (self.members.len(), self.spec.clone());
        if let Some(proxy) = &self.partition_proxy {
            [listen_peer] = free_addresses()?;
            proxy.forward(&peer.to_string(), number, listen_peer)?;
        }
        if let Some(proxy) = &self.proxy {
            let [target] = free_addresses()?;
            proxy.forward(std::mem::replace(&mut listen_peer, target), target)?;
        }
        if spec.untraced_member == Some(number) {
            spec.delays.sync_ms = 0.0;
        }
        let member = Server::spawn(&spec, &dir, [client, listen_peer], arguments)?;
        self.partition_proxy
            .iter()
            .for_each(|proxy| proxy.set_pid(number, member.pid()));
        self.members.push(member);
        Ok(())
    }

    /// Holds back the data from one member to another wherever `is_cut` says so.
    pub(crate) fn cut(&self, is_cut: fn(usize, usize) -> bool) -> Result<()> {
        self.partition_proxy
            .as_ref()
            .context("this cluster has no proxy")?
            .cut(is_cut);
        Ok(())
    }

    /// Makes a member the leader.
    pub(crate) fn move_leader(&mut self, to: usize) -> Result<()> {
        let target_id = self
            .runtime
            .block_on(view(self.members[to].endpoint()))?
            .member;
        let leader = self.wait_until_healthy()?;
        let _: MoveLeaderResponse = self.call(
            leader,
            "/etcdserverpb.Maintenance/MoveLeader",
            &MoveLeaderRequest { target_id },
        )?;
        ensure!(
            self.wait_until_healthy()? == to,
            "{} did not become the leader",
            name(to)
        );
        Ok(())
    }

    /// Adds and starts a learner without waiting for it, and returns its member ID.
    pub(crate) fn add_learner(&mut self) -> Result<u64> {
        let [client, peer] = free_addresses()?;
        let request = MemberAddRequest {
            peer_urls: vec![format!("http://{peer}")],
            is_learner: true,
        };
        let path = "/etcdserverpb.Cluster/MemberAdd";
        let added: MemberAddResponse = self.call(0, path, &request)?;
        let id = added.member.context("a response without the member")?.id;
        self.peers.push(peer);
        let extra_flags = vec![
            format!("--initial-cluster={}", initial_cluster(&self.peers)),
            "--initial-cluster-state=existing".to_owned(),
        ];
        self.spawn([client, peer], extra_flags)?;
        Ok(id)
    }

    /// Sends a unary request to a member on a new connection.
    pub(crate) fn call<T: Message + Default>(
        &self,
        member: usize,
        path: &str,
        request: &impl Message,
    ) -> Result<T> {
        let endpoint = self.members[member].endpoint();
        self.runtime.block_on(async {
            let call = async {
                let method = Method::new(endpoint, path)?;
                wire::connect(endpoint).await?.fetch(&method, request).await
            };
            tokio::time::timeout(CALL_TIMEOUT, call)
                .await
                .with_context(|| format!("no response to {path}"))?
        })
    }

    /// Returns the member with index `number`.
    pub(crate) fn member(&mut self, number: usize) -> &mut Server {
        &mut self.members[number]
    }

    /// The process IDs of all members.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Server::pid).collect()
    }

    /// Returns the client endpoints, starting with that of member `first`.
    pub(crate) fn endpoints(&self, first: usize) -> Vec<Endpoint> {
        let mut endpoints: Vec<_> = self.members.iter().map(Server::endpoint).collect();
        endpoints[..=first].rotate_right(1);
        endpoints
    }

    /// Waits until all members agree on a leader and serve a linearizable get, which requires them to be caught up.
    /// Returns the leader's index.
    pub(crate) fn wait_until_healthy(&mut self) -> Result<usize> {
        let deadline = Instant::now() + SERVER_TIMEOUT;
        for member in &mut self.members {
            member.wait_until_serving(None)?;
        }
        loop {
            if let Some(leader) = self.leader() {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                bail!(
                    "the members did not agree on a leader within {SERVER_TIMEOUT:?}; last log lines:\n{}",
                    self.log_tail()
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the leader's index, if all members currently agree on it.
    pub(crate) fn leader(&self) -> Option<usize> {
        let views = self.members.iter().map(|member| {
            let view = async {
                tokio::time::timeout(STATUS_TIMEOUT, view(member.endpoint()))
                    .await
                    .context("no response")?
            };
            self.runtime.block_on(view).ok()
        });
        agreed_leader(&views.collect::<Option<Vec<_>>>()?)
    }
}

fn name(number: usize) -> String {
    format!("m{}", number + 1)
}

fn initial_cluster(peers: &[SocketAddr]) -> String {
    let members = peers.iter().enumerate();
    let members = members.map(|(number, peer)| format!("{}=http://{peer}", name(number)));
    members.collect::<Vec<_>>().join(",")
}

async fn view(endpoint: Endpoint) -> Result<LeaderView> {
    let method = Method::new(endpoint, "/etcdserverpb.Maintenance/Status")?;
    let mut channel = wire::connect(endpoint).await?;
    let status: StatusResponse = channel.fetch(&method, &StatusRequest::default()).await?;
    Ok(LeaderView {
        member: status
            .header
            .context("a status without a header")?
            .member_id,
        leader: status.leader,
        term: status.raft_term,
    })
}

/// Returns the index of the member that all report as the leader for the same term.
fn agreed_leader(views: &[LeaderView]) -> Option<usize> {
    let first = views.first()?;
    let same = |view: &LeaderView| (view.leader, view.term) == (first.leader, first.term);
    if first.leader == 0 || !views.iter().all(same) {
        return None;
    }
    views.iter().position(|view| view.member == first.leader)
}

#[cfg(test)]
mod tests {
    use super::{LeaderView, agreed_leader, initial_cluster};

    fn views(leaders: [(u64, u64); 3]) -> Vec<LeaderView> {
        let members = [11, 12, 13].into_iter().zip(leaders);
        let view = |(member, (leader, term))| LeaderView {
            member,
            leader,
            term,
        };
        members.map(view).collect()
    }

    #[test]
    fn all_members_must_agree_on_the_leader_and_the_term() {
        assert_eq!(agreed_leader(&views([(12, 3), (12, 3), (12, 3)])), Some(1));
        assert_eq!(agreed_leader(&views([(12, 3), (12, 3), (13, 3)])), None);
        assert_eq!(agreed_leader(&views([(12, 3), (12, 3), (12, 2)])), None);
        assert_eq!(agreed_leader(&views([(0, 3), (0, 3), (0, 3)])), None);
        assert_eq!(agreed_leader(&views([(14, 3), (14, 3), (14, 3)])), None);
        assert_eq!(agreed_leader(&[]), None);
    }

    #[test]
    fn all_members_are_named_with_their_peer_addresses() {
        let peers = ["127.0.0.1:1", "127.0.0.1:2"].map(|peer| peer.parse().unwrap());
        assert_eq!(
            initial_cluster(&peers),
            "m1=http://127.0.0.1:1,m2=http://127.0.0.1:2"
        );
    }
}
