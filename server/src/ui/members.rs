//! `/holdfast/members`: the cluster members, with the status that each reports, or else the leader's view of it.

use std::time::Duration;

use futures_util::future::{join, join_all};
use holdfast_net::dialer::Dialer;
use holdfast_proto::etcd::etcdserverpb::{Member, StatusResponse};
use holdfast_store::Store;
use holdfast_store::request::{LeaderView, PeerStatus};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::Ui;
use crate::probe::{Endpoint, EndpointError, role};

/// The timeout of a status request to another member.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a response is cached, so that more open browser tabs do not cause more requests to other members.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// The last response. Requests that arrive while the members are being queried wait for that result.
#[derive(Default)]
pub(super) struct MembersCache(Mutex<Option<(Instant, Value)>>);

impl Ui {
    pub(super) async fn members(&self) -> Value {
        let mut last = self.members_cache.0.lock().await;
        if let Some((at, value)) = &*last
            && at.elapsed() < CACHE_TTL
        {
            return value.clone();
        }
        let value = query_members(&self.store, &self.dialer).await;
        *last = Some((Instant::now(), value.clone()));
        value
    }
}

/// What is known about one member.
struct Row {
    member: Member,
    is_local: bool,
    response: Result<StatusResponse, EndpointError>,
}

async fn query_members(store: &Store, dialer: &Dialer) -> Value {
    let view = store.reader().view();
    let local = store.status();
    let mut members = view.members.list();
    if members.is_empty() {
        // The membership is not known yet. Show at least this member.
        members.push(Member {
            id: local.member_id,
            ..Member::default()
        });
    }
    // Members are ordered by ID, which is meaningless to users.
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let rows = join_all(
        members
            .into_iter()
            .map(|member| query_member(store, dialer, member)),
    );
    let (rows, leader_view) = join(rows, store.leader_view()).await;
    // Without a leader, the leader's view is empty.
    let leader_view = leader_view.unwrap_or_default();
    let members: Vec<Value> = rows
        .iter()
        .map(|row| row.to_json(&rows, &leader_view))
        .collect();
    json!({
        "cluster": format!("{:x}", local.cluster_id),
        "member": format!("{:x}", local.member_id),
        "leader": local.has_leader.then(|| format!("{:x}", local.leader)),
        "term": local.term,
        "revision": view.revision,
        "compacted": view.compact_revision.max(0),
        "version": holdfast_store::version::HOLDFAST_VERSION,
        "members": members,
        "timeMs": store.wall_ms(),
        "writes": totals(store, "apiserver_request_duration_seconds"),
        "syncs": totals(store, "etcd_disk_wal_fsync_duration_seconds"),
    })
}

/// Returns the count and the sum of a histogram, without reads. The page plots their differences.
fn totals(store: &Store, histogram: &str) -> Value {
    let families = store.metrics().registry().gather();
    let series = families
        .iter()
        .filter(|family| family.name() == histogram)
        .flat_map(|family| family.get_metric());
    let (mut count, mut seconds) = (0, 0.0);
    for metric in series {
        let verb = metric
            .get_label()
            .iter()
            .find(|label| label.name() == "verb");
        if verb.is_none_or(|verb| ["POST", "PUT", "PATCH", "DELETE"].contains(&verb.value())) {
            count += metric.get_histogram().get_sample_count();
            seconds += metric.get_histogram().get_sample_sum();
        }
    }
    json!({ "count": count, "seconds": seconds })
}

async fn query_member(store: &Store, dialer: &Dialer, member: Member) -> Row {
    let is_local = member.id == store.status().member_id;
    let response = if is_local {
        Ok(local_status(store))
    } else {
        query_remote_status(dialer, &member).await
    };
    Row {
        member,
        is_local,
        response,
    }
}

/// Tries the client URLs of a member in order, until one responds.
async fn query_remote_status(
    dialer: &Dialer,
    member: &Member,
) -> Result<StatusResponse, EndpointError> {
    let mut error = EndpointError::NotStarted;
    for url in &member.client_urls {
        match Endpoint::new(url, dialer, STATUS_TIMEOUT).status().await {
            Err(other) if other != EndpointError::Unauthenticated => error = other,
            result => return result,
        }
    }
    Err(error)
}

/// Returns the status of this member, in the form in which other members report theirs.
fn local_status(store: &Store) -> StatusResponse {
    let (local, view) = (store.status_message(), store.reader().view());
    let alarms = view.alarms.list(0).into_iter().map(|alarm| {
        let alarm_type = alarm.alarm().as_str_name();
        format!("alarm {alarm_type} of member {:x}", alarm.member_id)
    });
    StatusResponse {
        errors: alarms.chain(local.errors).collect(),
        ..local
    }
}

impl Row {
    fn to_json(&self, all: &[Row], leader_view: &LeaderView) -> Value {
        let member = &self.member;
        let peer = leader_view.peers.iter().find(|peer| peer.id == member.id);
        let role = match &self.response {
            // The member is up, but requires authentication. The leader knows its role.
            Err(EndpointError::Unauthenticated) if member.id == leader_view.leader => "leader",
            Err(EndpointError::Unauthenticated) if member.is_learner => "learner",
            Err(EndpointError::Unauthenticated) => "follower",
            Err(_) if peer.is_some_and(|peer| !peer.is_connected) => "down",
            response => role(response.as_ref().ok()),
        };
        let mut response = json!({
            "id": format!("{:x}", member.id),
            "name": member.name,
            "clientURLs": member.client_urls,
            "isLearner": member.is_learner,
            "isAsked": self.is_local,
            "role": role,
            // The lag of a member that is down is meaningless.
            "lag": self.lag(all, leader_view).filter(|_| role != "down"),
        });
        response["isConnected"] = match peer {
            Some(PeerStatus { is_connected, .. }) => (*is_connected).into(),
            None if member.id == leader_view.leader => true.into(),
            None => Value::Null,
        };
        match &self.response {
            Ok(status) => {
                response["term"] = status.raft_term.into();
                response["revision"] = status.header.as_ref().map(|header| header.revision).into();
                response["databaseBytes"] = status.db_size.into();
                response["databaseBytesInUse"] = status.db_size_in_use.into();
                response["errors"] = status.errors.clone().into();
            }
            Err(EndpointError::Unauthenticated) => {}
            Err(error) => response["complaint"] = error.to_string().into(),
        }
        response
    }

    /// Returns how many entries of the leader's log this member has not applied, if both responded. Otherwise, returns
    /// how far its match index is behind.
    fn lag(&self, all: &[Row], leader_view: &LeaderView) -> Option<u64> {
        let status = |row: &'_ Row| row.response.as_ref().ok().cloned();
        let leader = status(self).map_or(leader_view.leader, |status| status.leader);
        let leader = all.iter().find(|row| row.member.id == leader);
        if let (Some(leader), Some(local)) = (leader.and_then(status), status(self)) {
            return Some(leader.raft_index.saturating_sub(local.raft_applied_index));
        }
        let peer = leader_view
            .peers
            .iter()
            .find(|peer| peer.id == self.member.id)?;
        Some(leader_view.last_index.saturating_sub(peer.matched_index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_require_authentication_are_shown_as_the_leader_sees_them() {
        let rows = [1, 2].map(|id| Row {
            member: Member {
                id,
                ..Member::default()
            },
            is_local: false,
            response: Err(EndpointError::Unauthenticated),
        });
        let leader_view = LeaderView {
            leader: 1,
            last_index: 5,
            peers: vec![PeerStatus {
                id: 2,
                is_connected: true,
                matched_index: 3,
                ..PeerStatus::default()
            }],
        };
        let response = rows.each_ref().map(|row| row.to_json(&rows, &leader_view));
        assert_eq!(response[0]["role"], "leader");
        assert_eq!(
            (&response[1]["role"], &response[1]["lag"]),
            (&json!("follower"), &json!(2))
        );
        assert_eq!(response[1]["complaint"], Value::Null);
    }
}
