//! Alarms, and the commands that they refuse. A command sets an alarm, and it stays on until a command clears it.
//!
//! Alarms are a part of the state, so every member refuses the same commands. Other code decides when to raise one.

use std::collections::BTreeSet;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, PutRequest, RequestOp, TxnRequest,
};

use crate::types::response::Refusal;

/// The alarms that are on.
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

    /// Whether any member has this alarm on.
    pub fn is_on(&self, alarm: AlarmType) -> bool {
        self.active
            .range((alarm as i32, 0)..=(alarm as i32, u64::MAX))
            .next()
            .is_some()
    }

    /// Whether this member has this alarm on.
    pub fn is_on_of(&self, alarm: AlarmType, member_id: u64) -> bool {
        self.active.contains(&(alarm as i32, member_id))
    }

    /// Why a command is refused while these alarms are on; none if it is allowed.
    ///
    /// `CORRUPT` refuses every write, even one that would free space. `NOSPACE` refuses only what needs space.
    pub fn refuses(&self, op: &Op) -> Option<Refusal> {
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
            // Members and users are needed to repair a cluster. Checkpoints only note how much time leases have left.
            Op::Alarm(_)
            | Op::MemberChange(_)
            | Op::LeaseCheckpoints(_)
            | Op::AuthChange(_)
            | Op::Login(_) => false,
        };
        if writes && self.is_on(AlarmType::Corrupt) {
            return Some(Refusal::Corrupt);
        }
        (charge(op) > 0 && self.is_on(AlarmType::Nospace)).then_some(Refusal::NoSpace)
    }

    /// Carries out a request; returns the alarms that it is about, and whether any changed.
    pub(crate) fn change(&mut self, request: &AlarmRequest) -> (Vec<AlarmMember>, bool) {
        let named = (request.alarm, request.member_id);
        let entry = AlarmMember {
            member_id: request.member_id,
            alarm: request.alarm,
        };
        match request.action() {
            AlarmAction::Get => (self.list(request.alarm), false),
            AlarmAction::Activate if request.alarm == AlarmType::None as i32 => (Vec::new(), false),
            // The answer names the alarm even if it was on already.
            AlarmAction::Activate => (vec![entry], self.active.insert(named)),
            AlarmAction::Deactivate => {
                let was_on = self.active.remove(&named);
                (Vec::from_iter(was_on.then_some(entry)), was_on)
            }
        }
    }

    /// The numbers to store: type and member of each.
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
const KEY: u64 = 256;
/// Bytes charged for a lease.
const LEASE: u64 = 64;

/// How many bytes of the remaining space a command takes; zero if it adds nothing.
///
/// For a transaction the larger branch counts, whichever branch will be taken.
pub fn charge(op: &Op) -> u64 {
    match op {
        Op::Put(request) | Op::NextPut(request) => put_charge(request),
        Op::Txn(request) => txn_charge(request),
        Op::LeaseGrant(_) => LEASE,
        Op::DeleteRange(_)
        | Op::Compact(_)
        | Op::Alarm(_)
        | Op::MemberChange(_)
        | Op::LeaseRevoke(_)
        | Op::LeaseCheckpoints(_)
        | Op::LeaseExpiry(_)
        | Op::AuthChange(_)
        | Op::Login(_) => 0,
    }
}

/// [`charge`] of a put.
pub fn put_charge(request: &PutRequest) -> u64 {
    KEY + request.key.len() as u64 + request.value.len() as u64
}

/// [`charge`] of a transaction.
pub fn txn_charge(request: &TxnRequest) -> u64 {
    let branch = |ops: &[RequestOp]| -> u64 {
        let charges = ops.iter().map(|op| match &op.request {
            Some(Request::RequestPut(request)) => put_charge(request),
            Some(Request::RequestTxn(request)) => txn_charge(request),
            Some(Request::RequestRange(_) | Request::RequestDeleteRange(_)) | None => 0,
        });
        charges.sum()
    };
    branch(&request.success).max(branch(&request.failure))
}
