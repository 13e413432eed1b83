//! Three members on this machine, each a server with ports and a folder of its own.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use holdfast_proto::etcd::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, StatusRequest, StatusResponse,
};
use prost::Message;
use tokio::runtime::{Builder, Runtime};

use crate::servers::server::{PATIENCE, Server, free_addresses};
use crate::servers::{Side, Start};
use crate::wire::{self, Endpoint, Method};

/// How many members a cluster has here.
pub(crate) const MEMBERS: usize = 3;
/// How long a member may take to tell its status.
const STATUS_PATIENCE: Duration = Duration::from_secs(1);
/// How long any other call may take.
const CALL_PATIENCE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(10);

/// Parses the size of a local cluster.
pub(crate) fn member_count(text: &str) -> Result<usize, String> {
    let count = text
        .parse()
        .ok()
        .filter(|count| [1, MEMBERS].contains(count));
    count.ok_or_else(|| format!("expected 1 or {MEMBERS}"))
}

/// A cluster on fresh data; all its members are killed when it is dropped.
pub(crate) struct Cluster {
    side: Side,
    folder: PathBuf,
    /// Flags of every member.
    flags: Vec<String>,
    /// The peer address of each member.
    peers: Vec<SocketAddr>,
    members: Vec<Server>,
    runtime: Runtime,
}

/// The leader in the opinion of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Opinion {
    member: u64,
    leader: u64,
    term: u64,
}

impl Start for Cluster {
    /// Starts all members, and waits until they agree on a leader and answer.
    fn start(side: &Side, folder: &Path, flags: &[String]) -> Result<Cluster> {
        let addresses: [SocketAddr; 2 * MEMBERS] = free_addresses()?;
        let (clients, peers) = addresses.split_at(MEMBERS);
        let all = initial_cluster(peers);
        let mut cluster = Cluster {
            side: side.clone(),
            folder: folder.to_owned(),
            flags: flags.to_vec(),
            peers: peers.to_vec(),
            members: Vec::new(),
            runtime: Builder::new_current_thread().enable_all().build()?,
        };
        for (client, peer) in clients.iter().zip(peers) {
            cluster.spawn([*client, *peer], vec![format!("--initial-cluster={all}")])?;
        }
        cluster.wait_until_healthy()?;
        Ok(cluster)
    }

    /// Those of every member.
    fn last_words(&self) -> String {
        let words = self.members.iter().enumerate();
        let words =
            words.map(|(number, member)| format!("{}: {}", name(number), member.last_words()));
        words.collect::<Vec<_>>().join("\n")
    }
}

impl Cluster {
    /// Starts the next member.
    fn spawn(&mut self, [client, peer]: [SocketAddr; 2], more: Vec<String>) -> Result<()> {
        let name = name(self.members.len());
        let mut arguments = vec![
            format!("--name={name}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
        ];
        arguments.extend(more);
        arguments.extend_from_slice(&self.flags);
        let folder = self.folder.join(name);
        let member = Server::spawn(&self.side, &folder, [client, peer], arguments)?;
        self.members.push(member);
        Ok(())
    }

    /// Adds a learner, starts it, and does not wait for it; answers its id.
    pub(crate) fn grow(&mut self) -> Result<u64> {
        let [client, peer] = free_addresses()?;
        let request = MemberAddRequest {
            peer_urls: vec![format!("http://{peer}")],
            is_learner: true,
        };
        let path = "/etcdserverpb.Cluster/MemberAdd";
        let added: MemberAddResponse = self.call(0, path, &request)?;
        let id = added.member.context("an answer without the member")?.id;
        self.peers.push(peer);
        let more = vec![
            format!("--initial-cluster={}", initial_cluster(&self.peers)),
            "--initial-cluster-state=existing".to_owned(),
        ];
        self.spawn([client, peer], more)?;
        Ok(id)
    }

    /// One call to a member, on a connection of its own.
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
            tokio::time::timeout(CALL_PATIENCE, call)
                .await
                .with_context(|| format!("no answer to {path}"))?
        })
    }

    /// A member, by its number.
    pub(crate) fn member(&mut self, number: usize) -> &mut Server {
        &mut self.members[number]
    }

    /// The process ids of all members.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Server::pid).collect()
    }

    /// Where clients connect: to `first`, then to the others.
    pub(crate) fn endpoints(&self, first: usize) -> Vec<Endpoint> {
        let mut endpoints: Vec<_> = self.members.iter().map(Server::endpoint).collect();
        endpoints[..=first].rotate_right(1);
        endpoints
    }

    /// Waits until all members agree on a leader and each answers a linearizable get, which a member that has not
    /// caught up cannot do. Returns the number of the leader.
    pub(crate) fn wait_until_healthy(&mut self) -> Result<usize> {
        let patience = Instant::now() + PATIENCE;
        for member in &mut self.members {
            member.wait_until_serving(None)?;
        }
        loop {
            if let Some(leader) = self.leader() {
                return Ok(leader);
            }
            if Instant::now() > patience {
                bail!(
                    "no leader that all members name after {PATIENCE:?}; their last words:\n{}",
                    self.last_words()
                );
            }
            std::thread::sleep(POLL);
        }
    }

    /// The number of the leader, if all members name the same one now.
    pub(crate) fn leader(&self) -> Option<usize> {
        let opinions = self.members.iter().map(|member| {
            let opinion = async {
                tokio::time::timeout(STATUS_PATIENCE, opinion(member.endpoint()))
                    .await
                    .context("no answer")?
            };
            self.runtime.block_on(opinion).ok()
        });
        agreed(&opinions.collect::<Option<Vec<_>>>()?)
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

async fn opinion(endpoint: Endpoint) -> Result<Opinion> {
    let method = Method::new(endpoint, "/etcdserverpb.Maintenance/Status")?;
    let mut channel = wire::connect(endpoint).await?;
    let status: StatusResponse = channel.fetch(&method, &StatusRequest::default()).await?;
    Ok(Opinion {
        member: status
            .header
            .context("a status without a header")?
            .member_id,
        leader: status.leader,
        term: status.raft_term,
    })
}

/// The number of the member that all name as the leader in the same term.
fn agreed(opinions: &[Opinion]) -> Option<usize> {
    let first = opinions.first()?;
    let same = |opinion: &Opinion| (opinion.leader, opinion.term) == (first.leader, first.term);
    if first.leader == 0 || !opinions.iter().all(same) {
        return None;
    }
    opinions
        .iter()
        .position(|opinion| opinion.member == first.leader)
}

#[cfg(test)]
mod tests {
    use super::{Opinion, agreed, initial_cluster};

    fn opinions(leaders: [(u64, u64); 3]) -> Vec<Opinion> {
        let members = [11, 12, 13].into_iter().zip(leaders);
        let opinion = |(member, (leader, term))| Opinion {
            member,
            leader,
            term,
        };
        members.map(opinion).collect()
    }

    #[test]
    fn all_members_must_agree_on_the_leader_and_the_term() {
        assert_eq!(agreed(&opinions([(12, 3), (12, 3), (12, 3)])), Some(1));
        assert_eq!(agreed(&opinions([(12, 3), (12, 3), (13, 3)])), None);
        assert_eq!(agreed(&opinions([(12, 3), (12, 3), (12, 2)])), None);
        assert_eq!(agreed(&opinions([(0, 3), (0, 3), (0, 3)])), None);
        assert_eq!(agreed(&opinions([(14, 3), (14, 3), (14, 3)])), None);
        assert_eq!(agreed(&[]), None);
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
