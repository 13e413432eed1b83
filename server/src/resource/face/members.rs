//! `/holdfast/members`: the members of the cluster, and the state that each reports, or else what the leader knows.

use std::time::Duration;

use futures_util::future::{join, join_all};
use holdfast_machinery::json::{Value, json};
use holdfast_net::dialer::Dialer;
use holdfast_proto::etcd::etcdserverpb::{Member, StatusResponse};
use holdfast_store::raft::node::Node;
use holdfast_store::types::{PeerStatus, SeenByLeader};
use holdfast_store::version::ETCD_VERSION;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::cli::status::endpoint::{Endpoint, EndpointError};
use crate::cli::status::role;
use crate::resource::Api;

/// How long another member may take to answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// How long an answer is used again. So other members are not asked more often if more pages are open.
const FRESH: Duration = Duration::from_secs(1);

/// The last answer. Requests that come while the members are being asked wait for that answer.
#[derive(Default)]
pub(super) struct Asked(Mutex<Option<(Instant, Value)>>);

impl Api {
    pub(super) async fn members(&self) -> Value {
        let mut last = self.face.asked.0.lock().await;
        if let Some((at, value)) = &*last
            && at.elapsed() < FRESH
        {
            return value.clone();
        }
        let value = ask_all(&self.registry.node, &self.face.dialer).await;
        *last = Some((Instant::now(), value.clone()));
        value
    }
}

/// What is known about one member.
struct Row {
    member: Member,
    is_asked: bool,
    answer: Result<StatusResponse, EndpointError>,
}

async fn ask_all(node: &Node, dialer: &Dialer) -> Value {
    let view = node.reader().view();
    let own = node.status();
    let mut members = view.members.list();
    if members.is_empty() {
        // The list of members is not known yet: show at least this one.
        members.push(Member {
            id: own.member_id,
            ..Member::default()
        });
    }
    // Members come in the order of their ids, which mean nothing to people.
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let rows = join_all(members.into_iter().map(|member| ask(node, dialer, member)));
    let (rows, seen) = join(rows, node.seen_by_leader()).await;
    // Without a leader, its view of the members is missing.
    let seen = seen.unwrap_or_default();
    let told: Vec<Value> = rows.iter().map(|row| row.tell(&rows, &seen)).collect();
    json!({
        "cluster": format!("{:x}", own.cluster_id),
        "member": format!("{:x}", own.member_id),
        "leader": own.has_leader.then(|| format!("{:x}", own.leader)),
        "term": own.term,
        "revision": view.revision,
        "compacted": view.compact_revision.max(0),
        "version": holdfast_store::version::HOLDFAST_VERSION,
        "members": told,
    })
}

async fn ask(node: &Node, dialer: &Dialer, member: Member) -> Row {
    let is_asked = member.id == node.status().member_id;
    let answer = if is_asked {
        Ok(own_status(node))
    } else {
        ask_other(dialer, &member).await
    };
    Row {
        member,
        is_asked,
        answer,
    }
}

/// Asks one address after the other until one answers.
async fn ask_other(dialer: &Dialer, member: &Member) -> Result<StatusResponse, EndpointError> {
    let mut silence = EndpointError::NotStarted;
    for url in &member.client_urls {
        match Endpoint::new(url, dialer, PATIENCE).status().await {
            Err(other) if other != EndpointError::Unauthenticated => silence = other,
            answered => return answered,
        }
    }
    Err(silence)
}

/// The status of this member, in the form in which other members answer.
fn own_status(node: &Node) -> StatusResponse {
    let status = node.status();
    let (quota, space) = (&node.admission().quota, &node.admission().space);
    let bytes = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
    let view = node.reader().view();
    let alarms = view.alarms.list(0).into_iter().map(|alarm| {
        let what = alarm.alarm().as_str_name();
        format!("alarm {what} of member {:x}", alarm.member_id)
    });
    StatusResponse {
        header: Some(node.header(view.revision)),
        version: ETCD_VERSION.to_owned(),
        db_size: bytes(quota.size()),
        db_size_in_use: bytes(quota.size_in_use()),
        leader: status.leader,
        raft_index: status.committed_index,
        raft_term: status.term,
        raft_applied_index: status.applied_index,
        is_learner: status.is_learner,
        errors: alarms.chain(space.complaint()).collect(),
        ..StatusResponse::default()
    }
}

impl Row {
    fn tell(&self, all: &[Row], seen: &SeenByLeader) -> Value {
        let member = &self.member;
        let peer = seen.peers.iter().find(|peer| peer.id == member.id);
        let role = match &self.answer {
            // The member is there, but this one cannot log in. The leader knows what it is.
            Err(EndpointError::Unauthenticated) if member.id == seen.leader => "leader",
            Err(EndpointError::Unauthenticated) if member.is_learner => "learner",
            Err(EndpointError::Unauthenticated) => "follower",
            Err(_) if peer.is_some_and(|peer| !peer.is_connected) => "down",
            answer => role(answer.as_ref().ok()),
        };
        let mut told = json!({
            "id": format!("{:x}", member.id),
            "name": member.name,
            "clientURLs": member.client_urls,
            "isLearner": member.is_learner,
            "isAsked": self.is_asked,
            "role": role,
            // The lag of a member that is down says nothing.
            "lag": self.lag(all, seen).filter(|_| role != "down"),
        });
        told["isConnected"] = match peer {
            Some(PeerStatus { is_connected, .. }) => (*is_connected).into(),
            None if member.id == seen.leader => true.into(),
            None => Value::Null,
        };
        match &self.answer {
            Ok(status) => {
                told["term"] = status.raft_term.into();
                told["revision"] = status.header.as_ref().map(|header| header.revision).into();
                told["databaseBytes"] = status.db_size.into();
                told["databaseBytesInUse"] = status.db_size_in_use.into();
                told["errors"] = status.errors.clone().into();
            }
            Err(EndpointError::Unauthenticated) => {}
            Err(silence) => told["complaint"] = silence.to_string().into(),
        }
        told
    }

    /// How many entries of the leader's log this member has not applied, if both have answered. Otherwise, how many
    /// entries the leader does not know to be on this member.
    fn lag(&self, all: &[Row], seen: &SeenByLeader) -> Option<u64> {
        let status = |row: &'_ Row| row.answer.as_ref().ok().cloned();
        let leader = status(self).map_or(seen.leader, |status| status.leader);
        let leader = all.iter().find(|row| row.member.id == leader);
        if let (Some(leader), Some(own)) = (leader.and_then(status), status(self)) {
            return Some(leader.raft_index.saturating_sub(own.raft_applied_index));
        }
        let peer = seen.peers.iter().find(|peer| peer.id == self.member.id)?;
        Some(seen.last_index.saturating_sub(peer.matched_index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_answer_only_users_are_shown_as_the_leader_sees_them() {
        let rows = [1, 2].map(|id| Row {
            member: Member {
                id,
                ..Member::default()
            },
            is_asked: false,
            answer: Err(EndpointError::Unauthenticated),
        });
        let seen = SeenByLeader {
            leader: 1,
            last_index: 5,
            peers: vec![PeerStatus {
                id: 2,
                is_connected: true,
                matched_index: 3,
                ..PeerStatus::default()
            }],
        };
        let told = rows.each_ref().map(|row| row.tell(&rows, &seen));
        assert_eq!(told[0]["role"], "leader");
        assert_eq!(
            (&told[1]["role"], &told[1]["lag"]),
            (&json!("follower"), &json!(2))
        );
        assert_eq!(told[1]["complaint"], Value::Null);
    }
}
