//! Decides, from the quota and the state of the disk, whether a write is accepted.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_state::StateEngine;
use holdfast_state::cluster::alarms::cost;

use super::disk_monitor::{DiskSpace, SpaceLevel};
use super::quota::{Quota, QuotaReservation};
use super::reclaim::{Demand, Outcome, Reclaim};

/// Checks writes before they are proposed.
pub struct WriteGate {
    /// The backend quota.
    pub quota: Quota,
    /// Set if history gives way to writes at the quota.
    pub reclaim: Option<Reclaim>,
    /// The free disk space.
    pub space: Arc<DiskSpace>,
}

/// Whether a write is accepted.
#[derive(Debug)]
pub enum WriteDecision {
    /// The write is accepted. The caller keeps the reservation until the write completes.
    Accepted(QuotaReservation),
    /// The disk is full. Writes are accepted again as soon as there is space.
    DiskFull,
    /// The quota is exceeded, and the NOSPACE alarm must be raised.
    OverQuota,
}

impl Default for WriteGate {
    /// Accepts every write.
    fn default() -> Self {
        Self {
            quota: Quota::new(-1),
            reclaim: None,
            space: Arc::default(),
        }
    }
}

/// Returns the worst level of free space at which a write is accepted.
pub(crate) fn tolerated_level(op: &Op) -> SpaceLevel {
    match op {
        // These need only a few bytes, and may help to free space.
        Op::Alarm(_) | Op::MemberChange(_) | Op::AuthChange(_) | Op::Authenticate(_) => {
            SpaceLevel::Exhausted
        }
        _ if cost(op) == 0 => SpaceLevel::Low,
        _ => SpaceLevel::Sufficient,
    }
}

impl WriteGate {
    /// Returns whether the disk has space for a write.
    pub fn has_space_for(&self, op: &Op) -> bool {
        !self.is_disk_full() || self.space.level() <= tolerated_level(op)
    }

    /// Returns whether the disk is too full for some writes.
    pub fn is_disk_full(&self) -> bool {
        self.space.level() != SpaceLevel::Sufficient
    }

    /// Checks a write. `is_alarm_on` returns whether this member has already raised the alarm, in which case refreshing
    /// the database size would change nothing.
    pub fn check(
        &self,
        op: &Op,
        engine: &dyn StateEngine,
        is_alarm_on: impl FnOnce() -> bool,
    ) -> WriteDecision {
        if !self.has_space_for(op) {
            return WriteDecision::DiskFull;
        }
        let cost = cost(op);
        if let Some(accepted) = self.quota.reserve(cost) {
            return WriteDecision::Accepted(accepted);
        }
        if !is_alarm_on() {
            // The alarm stays active until it is disarmed, so refresh the size before raising it.
            self.quota.refresh(engine);
            if let Some(accepted) = self.quota.reserve(cost) {
                return WriteDecision::Accepted(accepted);
            }
        }
        WriteDecision::OverQuota
    }

    /// Waits until a write that exceeded the quota fits, or until the live data is known to leave no room for it.
    pub(crate) async fn check_after_reclaim(
        &self,
        op: &Op,
        engine: &dyn StateEngine,
    ) -> WriteDecision {
        let (Some(reclaim), Some(limit)) = (&self.reclaim, self.quota.limit()) else {
            return WriteDecision::OverQuota;
        };
        // Rewriting the database again and again for the last few bytes would only stall the writes.
        let is_full = |live_bytes: u64| live_bytes + cost(op) >= limit - limit / 20;
        let mut demand = Demand::Half;
        loop {
            let outcome = reclaim.request(demand).await;
            match (self.check(op, engine, || false), outcome) {
                (WriteDecision::OverQuota, Outcome::Pinned) => {}
                (WriteDecision::OverQuota, Outcome::NotRewritten) => {
                    return WriteDecision::DiskFull;
                }
                (WriteDecision::OverQuota, Outcome::Reclaimed(live))
                    if !live.is_some_and(is_full) =>
                {
                    demand = Demand::All;
                }
                (decision, _) => return decision,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use holdfast_proto::command::MemberChange;
    use holdfast_proto::etcd::etcdserverpb::{
        AlarmRequest, CompactionRequest, DeleteRangeRequest, PutRequest,
    };
    use holdfast_state::engine::Batch;
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::schema::ColumnFamily;

    use super::*;

    fn put(bytes: usize) -> Op {
        Op::Put(PutRequest {
            value: vec![0; bytes].into(),
            ..PutRequest::default()
        })
    }

    #[test]
    fn the_database_size_is_checked_again_before_the_space_alarm_is_raised() {
        let engine = MemoryEngine::new();
        let mut batch = Batch::default();
        batch.put(
            ColumnFamily::Kv,
            |key| key.push(1),
            |value| value.resize(9_000, 0),
        );
        engine.write(&batch).unwrap();
        let write_gate = WriteGate {
            quota: Quota::new(10_000),
            ..WriteGate::default()
        };
        write_gate.quota.refresh(&engine);
        let check = |is_on| write_gate.check(&put(2_000), &engine, || is_on);
        assert!(matches!(check(false), WriteDecision::OverQuota));
        let mut batch = Batch::default();
        batch.delete(ColumnFamily::Kv, |key| key.push(1));
        engine.write(&batch).unwrap();
        assert!(
            matches!(check(true), WriteDecision::OverQuota),
            "the size was not refreshed since"
        );
        assert!(matches!(check(false), WriteDecision::Accepted(_)));
    }

    #[test]
    fn history_that_cannot_be_freed_neither_escalates_nor_raises_the_alarm() {
        let (engine, op) = (MemoryEngine::new(), put(2_000));
        let write_gate = WriteGate {
            quota: Quota::new(1_000),
            reclaim: Some(Reclaim::default()),
            ..WriteGate::default()
        };
        let reclaim = write_gate.reclaim.as_ref().unwrap();
        let mut write = Box::pin(write_gate.check_after_reclaim(&op, &engine));
        for outcome in [Outcome::Pinned, Outcome::NotRewritten] {
            assert!(write.as_mut().now_or_never().is_none());
            assert!(matches!(
                reclaim.demand().now_or_never(),
                Some(Some(Demand::Half))
            ));
            reclaim.finish_round(outcome);
        }
        assert!(matches!(
            write.now_or_never(),
            Some(WriteDecision::DiskFull)
        ));
    }

    #[test]
    fn a_full_disk_rejects_writes_that_fit_the_quota() {
        let engine = MemoryEngine::new();
        let write_gate = WriteGate::default();
        let check = |op: &Op| write_gate.check(op, &engine, || false);
        let ops = [
            put(1),
            Op::DeleteRange(DeleteRangeRequest::default()),
            Op::Compact(CompactionRequest::default()),
            Op::Alarm(AlarmRequest::default()),
            Op::MemberChange(MemberChange::default()),
        ];
        assert!(
            ops.iter()
                .all(|op| matches!(check(op), WriteDecision::Accepted(_)))
        );
        let guard = write_gate.space.report_full();
        let rejected = ops
            .each_ref()
            .map(|op| matches!(check(op), WriteDecision::DiskFull));
        assert_eq!(rejected, [true, true, true, false, false]);
        drop(guard);
    }
}
