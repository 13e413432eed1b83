//! Alarms and the commands that they reject. An alarm stays active until a command deactivates it.
//!
//! Alarms are part of the state, so every member rejects the same commands. Callers decide when to raise one.

use std::collections::BTreeSet;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, PutRequest, RequestOp, TxnRequest,
};

use crate::types::response::RequestError;

/// The alarms that are active.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alarms {
    /// Type, then member. The type is the number on the wire, so that an alarm unknown to this version is kept, too.
    active: BTreeSet<(i32, u64)>,
}

impl Alarms {
    /// The alarms of a type, or all with [`AlarmType::None`]. Sorted by type, then by member.
    pub fn list(&self, alarm: i32) -> Vec<AlarmMember> {
        let all = alarm == AlarmType::None as i32;
        let wanted = self
            .active
            .iter()
            .filter(|(active, _)| all || *active == alarm);
        wanted
            .map(|&(alarm, member_id)| AlarmMember { member_id, alarm })
            .collect()
    }

    /// Returns whether this alarm is active for any member.
    pub fn is_active(&self, alarm: AlarmType) -> bool {
        self.active
            .range((alarm as i32, 0)..=(alarm as i32, u64::MAX))
            .next()
            .is_some()
    }

    /// Returns whether this alarm is active for the given member.
    pub fn is_active_for(&self, alarm: AlarmType, member_id: u64) -> bool {
        self.active.contains(&(alarm as i32, member_id))
    }

    /// Returns the error for a command that the active alarms reject; `None` if it is allowed.
    ///
    /// `CORRUPT` rejects every write, even one that would free space. `NOSPACE` rejects only writes that need space.
    pub fn error_for(&self, op: &Op) -> Option<RequestError> {
        if self.active.is_empty() {
            return None;
        }
        let writes = match op {
            Op::Put(_)
            | Op::NextPut(_)
            | Op::DeleteRange(_)
            | Op::Txn(_)
            | Op::Compact(_)
            | Op::LeaseGrant(_)
            | Op::LeaseRevoke(_)
            | Op::LeaseExpiry(_) => true,
            // Members and users are needed to repair a cluster. Checkpoints only record the remaining TTL of leases.
            Op::Alarm(_)
            | Op::BumpRevision(_)
            | Op::MemberChange(_)
            | Op::LeaseCheckpoints(_)
            | Op::AuthChange(_)
            | Op::Authenticate(_) => false,
        };
        if writes && self.is_active(AlarmType::Corrupt) {
            return Some(RequestError::Corrupt);
        }
        (cost(op) > 0 && self.is_active(AlarmType::Nospace)).then_some(RequestError::NoSpace)
    }

    /// Applies a request. Returns the affected alarms and whether any changed.
    pub(crate) fn apply(&mut self, request: &AlarmRequest) -> (Vec<AlarmMember>, bool) {
        let key = (request.alarm, request.member_id);
        let entry = AlarmMember {
            member_id: request.member_id,
            alarm: request.alarm,
        };
        match request.action() {
            AlarmAction::Get => (self.list(request.alarm), false),
            AlarmAction::Activate if request.alarm == AlarmType::None as i32 => (Vec::new(), false),
            // The response lists the alarm even if it was already active.
            AlarmAction::Activate => (vec![entry], self.active.insert(key)),
            AlarmAction::Deactivate => {
                let was_active = self.active.remove(&key);
                (Vec::from_iter(was_active.then_some(entry)), was_active)
            }
        }
    }

    /// Returns the type and member id of each alarm, for storage.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (i32, u64)> {
        self.active.iter().copied()
    }
}

impl FromIterator<(i32, u64)> for Alarms {
    fn from_iter<T: IntoIterator<Item = (i32, u64)>>(active: T) -> Self {
        Self {
            active: active.into_iter().collect(),
        }
    }
}

/// Bytes charged for a key, in addition to the bytes of key and value.
const KEY_OVERHEAD: u64 = 256;
/// Bytes charged for a lease.
const LEASE_OVERHEAD: u64 = 64;

/// Returns the bytes that a command counts against the quota; zero if it adds no data.
///
/// For a transaction the larger branch counts, whichever branch will be taken.
pub fn cost(op: &Op) -> u64 {
    match op {
        Op::Put(request) | Op::NextPut(request) => put_cost(request),
        Op::Txn(request) => txn_cost(request),
        Op::LeaseGrant(_) => LEASE_OVERHEAD,
        Op::DeleteRange(_)
        | Op::Compact(_)
        | Op::BumpRevision(_)
        | Op::Alarm(_)
        | Op::MemberChange(_)
        | Op::LeaseRevoke(_)
        | Op::LeaseCheckpoints(_)
        | Op::LeaseExpiry(_)
        | Op::AuthChange(_)
        | Op::Authenticate(_) => 0,
    }
}

/// [`cost`] of a put.
pub fn put_cost(request: &PutRequest) -> u64 {
    KEY_OVERHEAD + request.key.len() as u64 + request.value.len() as u64
}

/// [`cost`] of a transaction.
pub fn txn_cost(request: &TxnRequest) -> u64 {
    let branch = |ops: &[RequestOp]| -> u64 {
        let costs = ops.iter().map(|op| match &op.request {
            Some(Request::RequestPut(request)) => put_cost(request),
            Some(Request::RequestTxn(request)) => txn_cost(request),
            Some(Request::RequestRange(_) | Request::RequestDeleteRange(_)) | None => 0,
        });
        costs.sum()
    };
    branch(&request.success).max(branch(&request.failure))
}
