//! Whether a write is accepted, and whether this member should lead, by room in the database and by the disk's state.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_state::StateEngine;
use holdfast_state::cluster::alarms::cost as charge;

use super::disk_monitor::{DiskSpace, Level};
use super::fsync_latency::SyncPace;
use super::quota::{Accepted, Quota};

/// Decides about writes before they are proposed.
pub struct Admission {
    /// Room in the database.
    pub quota: Quota,
    /// Room on the disk.
    pub space: Arc<DiskSpace>,
    /// How long the log's syncs take.
    pub pace: SyncPace,
}

/// Whether a write is accepted.
#[derive(Debug)]
pub enum Verdict {
    /// It is accepted. The caller keeps the value until the write has its outcome, so that the quota counts it.
    Welcome(Accepted),
    /// The disk has no room. Writes are accepted again as soon as it has.
    DiskFull,
    /// The database has no room: the alarm must be raised.
    OverQuota,
}

impl Default for Admission {
    /// Accepts every write.
    fn default() -> Self {
        Self {
            quota: Quota::new(-1),
            space: Arc::default(),
            pace: SyncPace::new(Duration::MAX),
        }
    }
}

impl Admission {
    /// Whether the disk has room for a write.
    pub fn has_space_for(&self, op: &Op) -> bool {
        match self.space.level() {
            Level::Enough => true,
            Level::Low => charge(op) == 0,
            Level::Exhausted => match op {
                Op::Put(_)
                | Op::NextPut(_)
                | Op::DeleteRange(_)
                | Op::Txn(_)
                | Op::Compact(_)
                | Op::LeaseGrant(_)
                | Op::LeaseRevoke(_)
                | Op::LeaseCheckpoints(_)
                | Op::LeaseExpiry(_) => false,
                // These need only a few bytes, and may help to make room.
                Op::Alarm(_) | Op::MemberChange(_) | Op::AuthChange(_) | Op::Login(_) => true,
            },
        }
    }

    /// Why another member should lead, if this one's disk is full or slow.
    pub fn unfit_to_lead(&self, now: Duration) -> Option<&'static str> {
        if self.space.level() != Level::Enough {
            Some("its disk is full")
        } else if self.pace.is_slow(now) {
            Some("syncs of its disk take longer than an election")
        } else {
            None
        }
    }

    /// Judges a write. `is_alarm_on` says whether this member has raised the alarm already. If so, the size of the
    /// database is not read again: it would change nothing.
    pub fn judge(
        &self,
        op: &Op,
        engine: &dyn StateEngine,
        is_alarm_on: impl FnOnce() -> bool,
    ) -> Verdict {
        if !self.has_space_for(op) {
            return Verdict::DiskFull;
        }
        let charge = charge(op);
        if let Some(accepted) = self.quota.accept(charge) {
            return Verdict::Welcome(accepted);
        }
        if !is_alarm_on() {
            // The alarm stays on until somebody clears it. So read the size again before raising it.
            self.quota.look(engine);
            if let Some(accepted) = self.quota.accept(charge) {
                return Verdict::Welcome(accepted);
            }
        }
        Verdict::OverQuota
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::command::MemberChange;
    use holdfast_proto::etcd::etcdserverpb::{
        AlarmRequest, CompactionRequest, DeleteRangeRequest, PutRequest,
    };
    use holdfast_state::engine::Batch;
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::schema::Family;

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
            Family::Kv,
            |key| key.push(1),
            |value| value.resize(9_000, 0),
        );
        engine.write(&batch).unwrap();
        let admission = Admission {
            quota: Quota::new(10_000),
            ..Admission::default()
        };
        admission.quota.look(&engine);
        let judge = |is_on| admission.judge(&put(2_000), &engine, || is_on);
        assert!(matches!(judge(false), Verdict::OverQuota));
        let mut batch = Batch::default();
        batch.delete(Family::Kv, |key| key.push(1));
        engine.write(&batch).unwrap();
        assert!(
            matches!(judge(true), Verdict::OverQuota),
            "nobody looked since"
        );
        assert!(matches!(judge(false), Verdict::Welcome(_)));
    }

    #[test]
    fn a_full_disk_refuses_writes_that_fit_the_quota() {
        let engine = MemoryEngine::new();
        let admission = Admission::default();
        let judge = |op: &Op| admission.judge(op, &engine, || false);
        let ops = [
            put(1),
            Op::DeleteRange(DeleteRangeRequest::default()),
            Op::Compact(CompactionRequest::default()),
            Op::Alarm(AlarmRequest::default()),
            Op::MemberChange(MemberChange::default()),
        ];
        assert!(
            ops.iter()
                .all(|op| matches!(judge(op), Verdict::Welcome(_)))
        );
        let met = admission.space.meet();
        let refused = ops
            .each_ref()
            .map(|op| matches!(judge(op), Verdict::DiskFull));
        assert_eq!(refused, [true, true, true, false, false]);
        drop(met);
    }
}
