//! Membership changes: adding, promoting, updating and removing members.
//!
//! The checks that depend on connectivity are made here. All others are made when the change is applied.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_net::url::check_peer;
use holdfast_proto::command::MemberChange;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::{Add, Change, Promote, Remove, Update};
use holdfast_proto::etcd::etcdserverpb::{AlarmRequest, Member};
use holdfast_state::CommandResponse;

use super::{RequestContext, Store};
use crate::membership::checks::{self, ClusterState};
use crate::membership::{MembershipError, has_live_majority, ids, may_vote};
use crate::types::{LeaderView, NodeError, TransferLeaderError};

/// How often a removal polls the progress of the remaining voters.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// How often a pending removal polls the Raft configuration.
const DEMOTION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Membership and leadership.
impl Store {
    /// Returns the members of the cluster as this member knows them. While the member table is empty, that is only this one.
    pub fn members(&self) -> Vec<Member> {
        let members = self.reader().view().members.clone();
        if members.is_empty() {
            return vec![self.inner.own.clone()];
        }
        members.list()
    }

    /// Adds a member, which is started afterwards and then publishes its name. Returns it and the new member list.
    ///
    /// Start it with [`Builder::join`](crate::Builder::join). As in etcd, the change is rejected unless enough voters for the new
    /// quorum have been connected for five seconds.
    pub async fn add_member(
        &self,
        ctx: &RequestContext,
        peer_urls: &[String],
        is_learner: bool,
    ) -> Result<(Member, Vec<Member>), MembershipError> {
        let mut peer_urls = validate_urls(peer_urls)?;
        if self.inner.config.listen_peer_urls.is_empty() {
            return Err(MembershipError::NoPeerPort);
        }
        peer_urls.sort_unstable();
        let seconds = i64::try_from(self.wall_ms() / 1000).unwrap_or(i64::MAX);
        let member = Member {
            // As in etcd, the cluster token is not part of this ID.
            id: ids::added_member_id(&peer_urls, "", seconds),
            peer_urls,
            is_learner,
            ..Member::default()
        };
        let add = Add {
            member: Some(member.clone()),
            max_learners: self.inner.config.max_learners,
        };
        Ok((member, self.propose_change(ctx, Change::Add(add)).await?))
    }

    /// Removes a member. Returns the new member list.
    pub async fn remove_member(
        &self,
        ctx: &RequestContext,
        id: u64,
    ) -> Result<Vec<Member>, MembershipError> {
        self.propose_change(ctx, Change::Remove(Remove { id }))
            .await
    }

    /// Replaces the peer URLs of a member. Returns the new member list.
    pub async fn update_member(
        &self,
        ctx: &RequestContext,
        id: u64,
        peer_urls: &[String],
    ) -> Result<Vec<Member>, MembershipError> {
        let peer_urls = validate_urls(peer_urls)?;
        self.propose_change(ctx, Change::Update(Update { id, peer_urls }))
            .await
    }

    /// Promotes a learner that has caught up with the leader. Returns the new member list.
    pub async fn promote_member(
        &self,
        ctx: &RequestContext,
        id: u64,
    ) -> Result<Vec<Member>, MembershipError> {
        self.propose_change(ctx, Change::Promote(Promote { id }))
            .await
    }

    /// Makes the checks that depend on connectivity.
    async fn check_change(
        &self,
        ctx: &RequestContext,
        change: &Change,
    ) -> Result<(), MembershipError> {
        let is_strict = self.inner.config.is_reconfig_strict;
        match change {
            Change::Add(add) if is_strict => {
                let is_learner = add.member.as_ref().is_some_and(|member| member.is_learner);
                self.check_rule(|state| checks::check_add(state, is_learner))
                    .await
            }
            &Change::Remove(Remove { id }) if is_strict => {
                self.check_rule(|state| checks::check_remove(state, id))
                    .await?;
                self.check_remaining_voters(ctx, id).await
            }
            &Change::Promote(Promote { id }) => {
                self.check_rule(|state| {
                    checks::check_learner_ready(state, id)?;
                    if is_strict {
                        checks::check_promote(state)
                    } else {
                        Ok(())
                    }
                })
                .await
            }
            _ => Ok(()),
        }
    }

    /// Checks a rule against the leader's view of the cluster, because this member may have lost its own connections.
    async fn check_rule(
        &self,
        rule: impl FnOnce(&ClusterState<'_>) -> Result<(), MembershipError>,
    ) -> Result<(), MembershipError> {
        let cluster = self.leader_view().await?;
        let view = self.reader().view();
        let state = ClusterState {
            members: &view.members,
            cluster: &cluster,
        };
        rule(&state).inspect_err(|error| {
            tracing::warn!(
                reason = %error,
                members = ?view.members.list(),
                ?cluster,
                "rejected a membership change"
            );
        })
    }

    /// Rejects a removal that the leader would have to postpone: a majority of the remaining voters must acknowledge a new
    /// entry. Being connected is not enough, because a member may be far behind, or may have died a moment ago.
    async fn check_remaining_voters(
        &self,
        ctx: &RequestContext,
        id: u64,
    ) -> Result<(), MembershipError> {
        if !self.inner.applied.voters().contains(&id) {
            return Ok(());
        }
        // Listing the alarms changes nothing, and is accepted even on a full disk.
        self.propose(ctx, Op::Alarm(AlarmRequest::default()))
            .await?;
        let index = self.status().applied_index;
        let deadline = self.now() + self.inner.config.election_timeout;
        loop {
            let cluster = self.leader_view().await?;
            let live = cluster
                .peers
                .iter()
                .filter(|peer| peer.matched_index >= index);
            let live: BTreeSet<u64> = live.map(|peer| peer.id).chain([cluster.leader]).collect();
            // The leader promotes the live voters of the member table first.
            let voters = &self.inner.applied.voters() | &live;
            let members = self.reader().view().members.clone();
            let remaining = members.voters().map(|member| member.id);
            let remaining = remaining
                .filter(|other| *other != id && voters.contains(other))
                .collect();
            if has_live_majority(&remaining, &live) {
                return Ok(());
            }
            if self.now() >= deadline {
                tracing::warn!(
                    member = format!("{id:x}"),
                    remaining = format!("{remaining:x?}"),
                    live = format!("{live:x?}"),
                    "rejected a removal that would cost the quorum; remove the members that are down first, or wait \
                 until new members have caught up"
                );
                return Err(MembershipError::Unhealthy);
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Checks and proposes a change. If the leader changes before it is committed, the checks are made again.
    async fn propose_change(
        &self,
        ctx: &RequestContext,
        change: Change,
    ) -> Result<Vec<Member>, MembershipError> {
        let description = format!("{change:?}");
        let deadline = self.now() + ctx.timeout;
        let response = loop {
            self.check_change(ctx, &change).await?;
            match self.change_members(ctx, change.clone()).await {
                Err(NodeError::NoLeader) if !self.is_isolated() && self.now() < deadline => {}
                response => break response?,
            }
        };
        match response {
            CommandResponse::Members(members) => {
                tracing::info!(change = description, "changed the membership");
                Ok(members)
            }
            _ => Err(NodeError::unexpected_response().into()),
        }
    }

    /// Changes the member table without the checks of [`add_member`](Self::add_member) and its like. A removal
    /// returns only once the quorum has shrunk, because the operator may turn off the removed machine immediately afterwards.
    pub async fn change_members(
        &self,
        ctx: &RequestContext,
        change: Change,
    ) -> Result<CommandResponse, NodeError> {
        let deadline = self.inner.runtime.now() + ctx.timeout;
        let removed = match &change {
            Change::Remove(remove) => Some(remove.id),
            _ => None,
        };
        let change = Some(change);
        let response = self
            .propose(ctx, Op::MemberChange(MemberChange { change }))
            .await?;
        let super::Inner {
            raft,
            applied,
            runtime,
            ..
        } = &*self.inner;
        while removed.is_some_and(|id| may_vote(raft, applied, id)) {
            if runtime.has_stopped() {
                return Err(NodeError::Stopped);
            }
            if runtime.now() >= deadline {
                return Err(NodeError::Timeout);
            }
            runtime.sleep(DEMOTION_POLL_INTERVAL).await;
        }
        Ok(response)
    }

    /// Returns whether a member has a vote. It gets it shortly after the member table lists it as a voter.
    pub fn is_voter(&self, id: u64) -> bool {
        self.inner.applied.voters().contains(&id)
    }

    /// Transfers leadership to another voter, and waits until it is the leader.
    pub async fn move_leader(&self, to: u64) -> Result<(), TransferLeaderError> {
        self.inner.transfer.to(to).await
    }

    /// Fetches the current leader's view of the cluster.
    pub async fn leader_view(&self) -> Result<LeaderView, NodeError> {
        self.inner.peers.leader_view().await
    }
}

/// Trims and validates peer URLs.
fn validate_urls(peer_urls: &[String]) -> Result<Vec<String>, MembershipError> {
    let peer_urls: Vec<_> = peer_urls.iter().map(|url| url.trim()).collect();
    if peer_urls.is_empty() || peer_urls.iter().any(|url| check_peer(url).is_err()) {
        return Err(MembershipError::InvalidPeerUrls);
    }
    Ok(peer_urls.into_iter().map(str::to_owned).collect())
}
