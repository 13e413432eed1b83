//! Membership changes and leadership transfers under load.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberRemoveRequest, MoveLeaderRequest,
};
use holdfast_testkit::raw::Client;

use super::{Injection, Nemesis, sleep};
use crate::connection::Connection;
use crate::node::name;
use crate::traffic;

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Replace,
    Grow,
    MoveLeader,
}

/// etcd rejects membership changes until all members have been connected for five seconds.
const RECONFIGURE_TIMEOUT: Duration = Duration::from_secs(15);
const CALL_TIMEOUT: Duration = Duration::from_secs(8);

impl Nemesis {
    pub(super) async fn change_members(
        &mut self,
        change: Change,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        match change {
            Change::Replace => self.replace(leader, duration).await,
            Change::Grow => self.grow(leader, duration).await,
            Change::MoveLeader => self.move_leader(duration).await,
        }
    }

    async fn client(&self, node: usize) -> anyhow::Result<Client> {
        let mut connection = Connection::new(self.world.endpoints[node].clone(), CALL_TIMEOUT);
        let client = connection.client().await;
        client.map_err(|failure| anyhow::anyhow!("{}: {}", name(node), failure.error))
    }

    /// Returns the member that has the peer URL of `node`.
    async fn member(&self, via: usize, node: usize) -> anyhow::Result<Option<Member>> {
        let mut cluster = ClusterClient::new(self.client(via).await?.channel());
        let call = cluster.member_list(MemberListRequest { linearizable: true });
        let list = tokio::time::timeout(CALL_TIMEOUT, call)
            .await??
            .into_inner();
        let url = &self.cluster.nodes[node].setup.peer_url;
        Ok(list
            .members
            .into_iter()
            .find(|member| member.peer_urls.contains(url)))
    }

    async fn remove(&self, via: usize, node: usize) -> anyhow::Result<u64> {
        let member = self
            .member(via, node)
            .await?
            .context("it is not a member")?;
        let start = Instant::now();
        loop {
            let mut cluster = ClusterClient::new(self.client(via).await?.channel());
            let request = MemberRemoveRequest { id: member.id };
            let response =
                tokio::time::timeout(CALL_TIMEOUT, cluster.member_remove(request)).await?;
            match response {
                Ok(_) => return Ok(member.id),
                // An earlier attempt whose response was lost may have succeeded.
                Err(_) if self.member(via, node).await?.is_none() => return Ok(member.id),
                Err(error) if start.elapsed() > RECONFIGURE_TIMEOUT => {
                    bail!("cannot remove {}: {error}", name(node))
                }
                Err(_) => sleep(Duration::from_millis(300)).await,
            }
        }
    }

    async fn add(&self, via: usize, node: usize) -> anyhow::Result<u64> {
        let start = Instant::now();
        loop {
            let mut cluster = ClusterClient::new(self.client(via).await?.channel());
            let request = MemberAddRequest {
                peer_urls: vec![self.cluster.nodes[node].setup.peer_url.clone()],
                is_learner: false,
            };
            let response = tokio::time::timeout(CALL_TIMEOUT, cluster.member_add(request)).await?;
            match response {
                Ok(response) => {
                    let member = response.into_inner().member;
                    return Ok(member.context("a response without the new member")?.id);
                }
                Err(error) => {
                    if let Some(member) = self.member(via, node).await? {
                        return Ok(member.id);
                    }
                    ensure!(
                        start.elapsed() < RECONFIGURE_TIMEOUT,
                        "cannot add {}: {error}",
                        name(node)
                    );
                    sleep(Duration::from_millis(300)).await;
                }
            }
        }
    }

    /// Kills a follower and wipes its data. It is then removed, and rejoins as a new member at the same address.
    async fn replace(&mut self, leader: usize, duration: Duration) -> anyhow::Result<Injection> {
        let followers = self.others(&[leader]);
        let target = self.any(&followers)?;
        let members = self.world.members();
        self.cluster.nodes[target].kill()?;
        let begin = self.begin("lost", &[target]);
        sleep(duration / 2).await;
        let (old, new) = self.rejoin(leader, target, &members).await?;
        let end = self.world.now();
        self.cluster.start(target)?;
        Ok(Injection {
            nodes: vec![target],
            begin,
            end,
            injected: true,
            evidence: format!(
                "{} was member {old:x}, lost its data, and rejoined as {new:x}",
                name(target)
            ),
            ..Injection::default()
        })
    }

    /// Removes a stopped member and adds it again without its data. Returns its old and new IDs.
    pub(super) async fn rejoin(
        &mut self,
        leader: usize,
        target: usize,
        members: &[usize],
    ) -> anyhow::Result<(u64, u64)> {
        let old = self.remove(leader, target).await?;
        self.cluster.nodes[target].wipe()?;
        let new = self.add(leader, target).await?;
        self.cluster.joins(target, members);
        ensure!(
            old != new,
            "the new member has the ID {old:x} of the old one"
        );
        Ok((old, new))
    }

    /// Adds a member, and removes it after a while.
    async fn grow(&mut self, leader: usize, duration: Duration) -> anyhow::Result<Injection> {
        let members = self.world.members();
        let spare = self.cluster.nodes.len() - 1;
        ensure!(
            !members.contains(&spare),
            "there is no free slot for another member"
        );
        self.cluster.nodes[spare].wipe()?;
        let begin = self.begin("joins:", &[spare]);
        let id = self.add(leader, spare).await?;
        let mut more = members.clone();
        more.push(spare);
        self.cluster.joins(spare, &more);
        self.cluster.start(spare)?;
        self.world.members[spare].store(true, Ordering::SeqCst);
        let grown = self.recover().await;
        sleep(duration).await;
        // The leader may have changed, possibly to the new member.
        let via = self.leader().await?;
        let removed = self.remove(via, spare).await;
        self.world.members[spare].store(false, Ordering::SeqCst);
        let end = self.world.now();
        removed?;
        // A removed member may exit on its own.
        self.cluster.nodes[spare].kill_or_reap()?;
        self.cluster.nodes[spare].wipe()?;
        let grown = grown?;
        if let Some(failure) = grown.failure {
            bail!("with {} as an additional member: {failure}", name(spare));
        }
        Ok(Injection {
            nodes: vec![spare],
            begin,
            end,
            injected: grown.recovered.is_some(),
            evidence: format!(
                "{} joined as member {id:x}, reached the same hash as the others, and was removed",
                name(spare)
            ),
            ..Injection::default()
        })
    }

    /// Repeatedly transfers leadership to another member.
    async fn move_leader(&mut self, duration: Duration) -> anyhow::Result<Injection> {
        let members = self.world.members();
        let begin = self.begin("moving leaders:", &members);
        let start = Instant::now();
        let (mut moved, mut rejected) = (Vec::new(), Vec::new());
        while start.elapsed() < duration {
            let from = self.leader().await?;
            let others = self.others(&[from]);
            let to = self.any(&others)?;
            let Some(member) = self.member(from, to).await? else {
                bail!("{} is not a member", name(to));
            };
            let mut maintenance = self.client(from).await?.maintenance();
            let started = Instant::now();
            let request = MoveLeaderRequest {
                target_id: member.id,
            };
            let response =
                tokio::time::timeout(CALL_TIMEOUT, maintenance.move_leader(request)).await?;
            let took = started.elapsed().as_millis();
            match response {
                Ok(_) if self.leads(to).await => {
                    moved.push(format!("{}>{} {took} ms", name(from), name(to)))
                }
                Ok(_) => rejected.push(format!(
                    "{} reported success, but {} is not the leader",
                    name(from),
                    name(to)
                )),
                Err(error) => rejected.push(error.message().to_owned()),
            }
            sleep(Duration::from_millis(400)).await;
        }
        rejected.dedup();
        Ok(Injection {
            nodes: members,
            begin,
            end: self.world.now(),
            injected: !moved.is_empty(),
            evidence: format!(
                "transferred: {}; rejected: {}",
                moved.join(", "),
                rejected.join(", ")
            ),
            ..Injection::default()
        })
    }

    async fn leads(&self, node: usize) -> bool {
        traffic::leader(&self.world)
            .await
            .is_some_and(|status| status.node == node)
    }
}
