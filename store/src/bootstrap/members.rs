//! Membership changes: adding, promoting, updating and removing members.
//!
//! The checks that depend on connectivity are made here. All others are made when the change is applied.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_net::url::check_peer;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::{Add, Change, Promote, Remove, Update};
use holdfast_proto::etcd::etcdserverpb::{AlarmRequest, Member};
use holdfast_state::CommandResponse;

use super::{MemberHandle, ids};
use crate::membership::checks::{self, ClusterState};
use crate::membership::{MembershipError, has_live_majority};
use crate::node::RequestContext;
use crate::types::NodeError;

/// How often a removal polls the progress of the remaining voters.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// Adds a member, which is started afterwards and then publishes its name. Returns it and the new member list.
pub async fn add(
    handle: &MemberHandle,
    ctx: &RequestContext,
    peer_urls: &[String],
    is_learner: bool,
) -> Result<(Member, Vec<Member>), MembershipError> {
    let mut peer_urls = validate_urls(peer_urls)?;
    if handle.config.listen_peer_urls.is_empty() {
        return Err(MembershipError::NoPeerPort);
    }
    peer_urls.sort_unstable();
    if handle.config.is_reconfig_strict {
        check(handle, |state| checks::check_add(state, is_learner)).await?;
    }
    let seconds = i64::try_from(handle.node.wall_ms() / 1000).unwrap_or(i64::MAX);
    let member = Member {
        // As in etcd, the cluster token is not part of this ID.
        id: ids::added_member_id(&peer_urls, "", seconds),
        peer_urls,
        is_learner,
        ..Member::default()
    };
    let add = Add {
        member: Some(member.clone()),
        max_learners: handle.config.max_learners,
    };
    Ok((member, propose(handle, ctx, Change::Add(add)).await?))
}

/// Removes a member. Returns the new member list.
pub async fn remove(
    handle: &MemberHandle,
    ctx: &RequestContext,
    id: u64,
) -> Result<Vec<Member>, MembershipError> {
    if handle.config.is_reconfig_strict {
        check(handle, |state| checks::check_remove(state, id)).await?;
        check_remaining_voters(handle, ctx, id).await?;
    }
    propose(handle, ctx, Change::Remove(Remove { id })).await
}

/// Replaces the peer URLs of a member. Returns the new member list.
pub async fn update(
    handle: &MemberHandle,
    ctx: &RequestContext,
    id: u64,
    peer_urls: &[String],
) -> Result<Vec<Member>, MembershipError> {
    let peer_urls = validate_urls(peer_urls)?;
    propose(handle, ctx, Change::Update(Update { id, peer_urls })).await
}

/// Promotes a learner that has caught up with the leader. Returns the new member list.
pub async fn promote(
    handle: &MemberHandle,
    ctx: &RequestContext,
    id: u64,
) -> Result<Vec<Member>, MembershipError> {
    check(handle, |state| {
        checks::check_learner_ready(state, id)?;
        if handle.config.is_reconfig_strict {
            checks::check_promote(state)?;
        }
        Ok(())
    })
    .await?;
    propose(handle, ctx, Change::Promote(Promote { id })).await
}

/// Trims and validates peer URLs.
fn validate_urls(peer_urls: &[String]) -> Result<Vec<String>, MembershipError> {
    let peer_urls: Vec<_> = peer_urls.iter().map(|url| url.trim()).collect();
    if peer_urls.is_empty() || peer_urls.iter().any(|url| check_peer(url).is_err()) {
        return Err(MembershipError::InvalidPeerUrls);
    }
    Ok(peer_urls.into_iter().map(str::to_owned).collect())
}

/// Checks a change against the leader's view of the cluster, because this member may have lost its own connections.
async fn check(
    handle: &MemberHandle,
    rule: impl FnOnce(&ClusterState<'_>) -> Result<(), MembershipError>,
) -> Result<(), MembershipError> {
    let cluster = handle.node.leader_view().await?;
    let view = handle.node.reader().view();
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
    handle: &MemberHandle,
    ctx: &RequestContext,
    id: u64,
) -> Result<(), MembershipError> {
    let node = &handle.node;
    if !node.voters().contains(&id) {
        return Ok(());
    }
    // Listing the alarms changes nothing, and is accepted even on a full disk.
    node.propose(ctx, Op::Alarm(AlarmRequest::default()))
        .await?;
    let index = node.status().applied_index;
    let deadline = node.now() + handle.config.election_timeout;
    loop {
        let cluster = node.leader_view().await?;
        let live = cluster
            .peers
            .iter()
            .filter(|peer| peer.matched_index >= index);
        let live: BTreeSet<u64> = live.map(|peer| peer.id).chain([cluster.leader]).collect();
        // The leader promotes the live voters of the member table first.
        let voters = &node.voters() | &live;
        let members = node.reader().view().members.clone();
        let remaining = members.voters().map(|member| member.id);
        let remaining = remaining
            .filter(|other| *other != id && voters.contains(other))
            .collect();
        if has_live_majority(&remaining, &live) {
            return Ok(());
        }
        if node.now() >= deadline {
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

async fn propose(
    handle: &MemberHandle,
    ctx: &RequestContext,
    change: Change,
) -> Result<Vec<Member>, MembershipError> {
    let description = format!("{change:?}");
    match handle.node.change_members(ctx, change).await? {
        CommandResponse::Members(members) => {
            tracing::info!(change = description, "changed the membership");
            Ok(members)
        }
        _ => Err(NodeError::unexpected_response().into()),
    }
}
