//! Checks leases: attached keys exist while their lease is kept alive, and are deleted atomically when it ends.
//!
//! | rule | property |
//! |---|---|
//! | `lease-early` | a lease never expires before the TTL of an acknowledged grant or keep-alive, measured from its invocation |
//! | `lease-late` | a lease that is not renewed expires soon after its TTL, once the cluster is healthy |
//! | `lease-atomic` | one revision deletes all keys of a lease, in order, and no other keys (checked by the replay) |
//! | `lease-ended` | once a client has observed the end of a lease, it cannot be renewed, attached to or looked up |
//! | `lease-unknown` | a write with a nonexistent lease is rejected with etcd's error; an existing lease is found |
//! | `lease-keys` | the keys in a `TimeToLive` response were attached at some point between invocation and response |
//!
//! Leases use the leader's clock. The members and all clients run on one machine, so their timestamps are comparable.
//! An expiry is not a client operation: the replay recognizes it as a revision that deletes exactly the keys of one
//! lease.

use std::collections::{BTreeMap, BTreeSet};

use super::order::Floors;
use super::replay::Replay;
use super::{Findings, describe, seconds};
use crate::config::RunConfig;
use crate::history::{History, Operation, Outcome};
use crate::model::{Body, Op};

const SECOND: u64 = 1_000_000_000;
/// Time allowed for an expiry on top of two election timeouts. The leader polls every 500 ms and retries after 3 s.
const EXPIRY_GRACE: u64 = 5 * SECOND;
/// etcd's error for a lease that does not exist.
const NOT_FOUND: &str = "NotFound: etcdserver: requested lease not found";
/// Errors that are unrelated to the lease.
const UNRELATED_ERRORS: [&str; 4] = [
    "no connection",
    "Unavailable",
    // A learner rejects these requests, and clients fail over to another member.
    "FailedPrecondition: etcdserver: rpc not supported for learner",
    "Unknown: etcdserver: too many requests",
];

/// What clients observed about one lease.
#[derive(Debug, Default)]
struct Lease<'a> {
    grant: Option<&'a Operation>,
    /// The deadline guaranteed by acknowledged grants and keep-alives, measured from their invocations.
    valid_until: u64,
    /// Completion time of the last grant or keep-alive that may have taken effect.
    last_renewal: u64,
    ttl: u64,
    /// Invocation time of the first revoke.
    revoked: Option<u64>,
    /// When a client first observed that the lease had ended.
    gone: Option<u64>,
    operations: Vec<(usize, &'a Operation)>,
}

pub(super) fn check(
    config: &RunConfig,
    history: &History,
    floors: &Floors,
    replay: &Replay,
    findings: &mut Findings,
) {
    let mut leases: BTreeMap<i64, Lease<'_>> = BTreeMap::new();
    for (index, operation) in history.operations.iter().enumerate() {
        if let Some(lease) = lease_of(&operation.op) {
            let lease = leases.entry(lease).or_default();
            lease.operations.push((index, operation));
        }
    }
    for (id, mut lease) in leases {
        let end = replay.ends.get(&id).copied();
        lease.summarize(end.and_then(|end| floors.first_observed(end)));
        lease.check_lifetime(config, history, id, findings);
        for &(index, operation) in &lease.operations {
            lease.check_response(operation, findings);
            check_keys(id, index, operation, floors, replay, findings);
        }
    }
}

fn lease_of(op: &Op) -> Option<i64> {
    match *op {
        Op::Put { lease, .. } if lease != 0 => Some(lease),
        Op::Grant { lease, .. }
        | Op::Revoke { lease }
        | Op::KeepAlive { lease }
        | Op::TimeToLive { lease } => Some(lease),
        _ => None,
    }
}

/// Returns whether the response reports the lease as existing, or `None` if it is inconclusive.
fn reports_alive(operation: &Operation) -> Option<bool> {
    match (&operation.body, operation.outcome) {
        (Some(Body::KeepAlive { ttl }), _) => Some(*ttl > 0),
        // An overdue lease that has not been revoked yet has a negative TTL, so use the granted TTL.
        (Some(Body::TimeToLive { granted, .. }), _) => Some(*granted > 0),
        (Some(Body::Put { .. }), _) => Some(true),
        (_, Outcome::Failed) if is_not_found(operation) => Some(false),
        _ => None,
    }
}

fn is_not_found(operation: &Operation) -> bool {
    operation.error.as_deref() == Some(NOT_FOUND)
}

fn nanoseconds(ttl: i64) -> u64 {
    u64::try_from(ttl).unwrap_or(0).saturating_mul(SECOND)
}

impl Lease<'_> {
    /// Derives the lease's timestamps from its operations. `end` is when the revision that ended it was first observed.
    fn summarize(&mut self, end: Option<u64>) {
        self.gone = end;
        for &(_, operation) in &self.operations {
            let granted_ttl = match (&operation.op, &operation.body) {
                (Op::Grant { .. }, Some(Body::Grant { ttl })) => Some(*ttl),
                (Op::KeepAlive { .. }, Some(Body::KeepAlive { ttl })) => Some(*ttl),
                _ => None,
            };
            let requested_ttl = match operation.op {
                Op::Grant { ttl, .. } => {
                    self.grant = Some(operation);
                    Some(ttl)
                }
                Op::KeepAlive { .. } => Some(0),
                _ => None,
            };
            if let Some(ttl) = granted_ttl
                && ttl > 0
            {
                self.valid_until = self.valid_until.max(operation.invoke + nanoseconds(ttl));
            }
            if let Some(requested_ttl) = requested_ttl
                && granted_ttl != Some(0)
                && operation.outcome != Outcome::Failed
            {
                self.last_renewal = self.last_renewal.max(operation.returned);
                self.ttl = self
                    .ttl
                    .max(nanoseconds(granted_ttl.unwrap_or(requested_ttl)));
            }
            if let Op::Revoke { .. } = operation.op
                && (operation.outcome != Outcome::Failed || is_not_found(operation))
            {
                let first = self.revoked.unwrap_or(u64::MAX);
                self.revoked = Some(first.min(operation.invoke));
            }
        }
        // The lease may be missing until the grant is acknowledged.
        let granted = self.granted();
        let gone = self.operations.iter().filter_map(|(_, operation)| {
            let is_revoked =
                matches!(operation.op, Op::Revoke { .. }) && operation.outcome == Outcome::Ok;
            let is_gone = is_revoked || reports_alive(operation) == Some(false);
            (is_gone && operation.invoke > granted).then_some(operation.returned)
        });
        self.gone = gone.chain(self.gone).min();
    }

    /// Returns the time from which the lease is known to have existed.
    fn granted(&self) -> u64 {
        let grant = self.grant.filter(|grant| grant.outcome == Outcome::Ok);
        grant.map_or(u64::MAX, |grant| grant.returned)
    }

    fn check_lifetime(
        &self,
        config: &RunConfig,
        history: &History,
        id: i64,
        findings: &mut Findings,
    ) {
        let Some(grant) = self.grant.filter(|grant| grant.outcome != Outcome::Failed) else {
            return;
        };
        let is_revoked = |by: u64| self.revoked.is_some_and(|revoked| revoked <= by);
        if let Some(gone) = self.gone
            && gone < self.valid_until
            && !is_revoked(gone)
        {
            findings.add(
                "lease-early",
                format!(
                    "lease {id} had ended at {:.3} s, although it was kept alive until {:.3} s",
                    seconds(gone),
                    seconds(self.valid_until)
                ),
            );
        }
        let allowance = self.ttl + 2 * config.election_timeout_ms * 1_000_000 + EXPIRY_GRACE;
        let mut deadline = self.last_renewal.max(grant.returned) + allowance;
        let mut faults: Vec<_> = history.faults.iter().collect();
        faults.sort_by_key(|fault| fault.begin);
        for fault in faults {
            // A new leader resets every lease to its full TTL.
            if fault.begin < deadline {
                let over = fault.recovered.unwrap_or(u64::MAX / 2);
                deadline = deadline.max(over.max(fault.end) + allowance);
            }
        }
        let is_attached = history.final_state.quiesced_at > deadline && self.gone.is_none();
        let was_late = self.gone.is_some_and(|gone| gone > deadline) || is_attached;
        // If no client accessed the lease after its deadline, there is no evidence that it still existed.
        let seen = self.operations.iter().filter(|(_, operation)| {
            reports_alive(operation) == Some(true) && operation.invoke > deadline
        });
        let is_seen = seen.count() > 0;
        if was_late && (is_seen || self.has_keys(history, id)) {
            findings.add(
                "lease-late",
                format!(
                    "lease {id} should have ended by {:.3} s, but {}",
                    seconds(deadline),
                    match self.gone {
                        Some(gone) => format!("existed until {:.3} s", seconds(gone)),
                        None => "was never reported as ended".to_owned(),
                    }
                ),
            );
        }
    }

    /// Returns whether the lease has keys attached at the end of the run, or is known to have ended.
    fn has_keys(&self, history: &History, id: i64) -> bool {
        let Some(log) = history.logs.first() else {
            return false;
        };
        let mut attached: BTreeSet<&str> = BTreeSet::new();
        for change in log {
            match &change.after {
                Some(kv) if kv.lease == id => attached.insert(&change.key),
                _ => attached.remove(change.key.as_str()),
            };
        }
        !attached.is_empty() || self.gone.is_some()
    }

    /// Checks one response against what was known at its invocation and completion.
    fn check_response(&self, operation: &Operation, findings: &mut Findings) {
        let Some(is_alive) = reports_alive(operation) else {
            if operation.outcome == Outcome::Failed
                && matches!(operation.op, Op::Put { .. })
                && self.grant.is_none()
                && let Some(error) = &operation.error
                && UNRELATED_ERRORS
                    .iter()
                    .all(|other| !error.starts_with(other))
            {
                let description = describe(operation);
                let message = format!(
                    "a lease that does not exist was rejected with `{error}`: {description}"
                );
                findings.add("lease-unknown", message);
            }
            return;
        };
        let grant_invoked = self.grant.map_or(u64::MAX, |grant| grant.invoke);
        if is_alive {
            if operation.returned < grant_invoked {
                let message = format!(
                    "a lease that no client had requested yet: {}",
                    describe(operation)
                );
                findings.add("lease-unknown", message);
            }
            if let Some(gone) = self.gone
                && gone < operation.invoke
            {
                findings.add(
                    "lease-ended",
                    format!(
                        "reported as alive, although its end was known at {:.3} s: {}",
                        seconds(gone),
                        describe(operation)
                    ),
                );
            }
        } else {
            let may_be_gone = self
                .revoked
                .is_some_and(|revoked| revoked < operation.returned)
                || self.valid_until <= operation.returned;
            if self.granted() < operation.invoke && !may_be_gone {
                let message = format!(
                    "reported as missing, although it was kept alive until {:.3} s: {}",
                    seconds(self.valid_until),
                    describe(operation)
                );
                findings.add("lease-unknown", message);
            }
        }
    }
}

/// Compares the keys in a response with every state that the response could have been served from.
fn check_keys(
    lease: i64,
    index: usize,
    operation: &Operation,
    floors: &Floors,
    replay: &Replay,
    findings: &mut Findings,
) {
    if let (Op::Revoke { .. }, Outcome::Ok) = (&operation.op, operation.outcome) {
        let remaining = replay.attached(lease, operation.revision);
        if let Some(remaining) = remaining.filter(|remaining| !remaining.is_empty()) {
            let message = format!(
                "{remaining:?} still existed after the lease had ended: {}",
                describe(operation)
            );
            findings.add("lease-ended", message);
        }
        return;
    }
    let Some(Body::TimeToLive {
        granted: 1.., keys, ..
    }) = &operation.body
    else {
        return;
    };
    let keys: BTreeSet<&str> = keys.iter().map(String::as_str).collect();
    let from = floors.global[index];
    let until = replay.newest(operation.returned);
    if !replay.was_attached(lease, from, until, &keys) {
        findings.add(
            "lease-keys",
            format!(
                "reported {keys:?} as attached, which is wrong for every revision from {from} to {until}: {}",
                describe(operation)
            ),
        );
    }
}
