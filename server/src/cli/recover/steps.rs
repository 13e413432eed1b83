//! The changes that `recover` makes. After a crash at any point, the data directory is unchanged or can be recovered
//! again.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::{Change, Remove};
use holdfast_proto::command::{Batch, Command, MemberChange};
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::fs::RealFs;
use holdfast_state::wal::{Wal, WalOptions, Worker};
use holdfast_state::{BATCH_FORMAT, Entry, LogId, Membership, Payload, Vote};
use holdfast_store::backup::restore::revision_bump;
use holdfast_store::data_dir::{RecoveryDir, recovered_cluster_id};
use parking_lot::Mutex;
use prost::Message as _;

use super::BoxError;
use super::inspect::{Inspection, Plan};

/// A step of the recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Opens the WAL as a starting node would. If that fails, nothing has been changed yet.
    Check,
    /// Assigns the new cluster ID and prevents nodes from starting on the data directory.
    Begin,
    /// Removes the persisted progress of the former peers.
    ForgetPeers,
    /// Appends the new entries to the WAL.
    Append,
    /// Allows nodes to start again.
    Finish,
}

pub(super) const STEPS: [Step; 5] = [
    Step::Check,
    Step::Begin,
    Step::ForgetPeers,
    Step::Append,
    Step::Finish,
];

/// Runs all steps. `now` is the time since the Unix epoch.
pub(super) fn run_all(
    dir: &mut RecoveryDir,
    inspection: &Inspection,
    plan: &Plan,
    now: Duration,
) -> Result<(), BoxError> {
    STEPS
        .iter()
        .try_for_each(|&step| run_step(step, dir, inspection, plan, now))
}

pub(super) fn run_step(
    step: Step,
    dir: &mut RecoveryDir,
    inspection: &Inspection,
    plan: &Plan,
    now: Duration,
) -> Result<(), BoxError> {
    match step {
        Step::Check => {
            let (wal, worker) = open(dir.wal(), wal_options(dir))?;
            close(&wal, worker)?;
        }
        // An interrupted recovery keeps the ID that it chose.
        Step::Begin if dir.has_begun() => {}
        Step::Begin => {
            let former = dir.identity();
            let cluster = recovered_cluster_id(former.cluster_id, former.member_id, now.as_nanos());
            dir.begin(cluster)?;
        }
        Step::ForgetPeers => dir.forget_peers()?,
        Step::Append => WalTail::new(dir, inspection, plan, now).append()?,
        Step::Finish => dir.finish()?,
    }
    Ok(())
}

fn wal_options(dir: &RecoveryDir) -> WalOptions {
    WalOptions::new(dir.log_cluster_id(), dir.identity().member_id)
}

/// Opens the WAL as a starting node would: truncates a torn tail and fails on corruption.
fn open(wal: PathBuf, options: WalOptions) -> Result<(Wal, Worker), BoxError> {
    let (wal, worker, _) = Wal::open(Arc::new(RealFs::new(wal)), options)?;
    Ok((wal, worker))
}

/// Flushes the queued writes and closes the WAL.
fn close(wal: &Wal, worker: Worker) -> Result<(), BoxError> {
    wal.close();
    worker.run();
    wal.failure().map_or(Ok(()), |error| Err(error.into()))
}

/// The records that are appended to the WAL.
pub(super) struct WalTail {
    wal: PathBuf,
    options: WalOptions,
    resets_after: Option<LogId>,
    vote: Vote,
    pub(super) entries: Vec<Entry>,
}

impl WalTail {
    pub(super) fn new(
        dir: &RecoveryDir,
        inspection: &Inspection,
        plan: &Plan,
        now: Duration,
    ) -> Self {
        let own = inspection.identity.member_id;
        let term = inspection.term + 1;
        let remove = |member: &Member| {
            let change = Some(Change::Remove(Remove { id: member.id }));
            Op::MemberChange(MemberChange { change })
        };
        let bump = Op::BumpRevision(revision_bump(SystemTime::UNIX_EPOCH + now).unsigned_abs());
        let command = |(op, sequence)| Command {
            member_id: own,
            boot_count: dir.boot(),
            sequence,
            op: Some(op),
            ..Command::default()
        };
        let batch = Batch {
            format: BATCH_FORMAT,
            feature_level: holdfast_state::types::feature_level::REVISION_BUMP,
            leader_time_ms: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
            commands: plan
                .removed
                .iter()
                .map(remove)
                .chain([bump])
                .zip(1..)
                .map(command)
                .collect(),
        };
        let alone = BTreeSet::from([own]);
        // The membership comes last: without it, the member cannot become leader on its own. With it, nothing is missing.
        let payloads = [
            Payload::Commands(batch.encode_to_vec().into()),
            Payload::Membership(Membership {
                voters: vec![alone.clone()],
                members: alone,
            }),
        ];
        let payloads = payloads.into_iter().filter(|_| plan.has_other_voters);
        let ids = (inspection.last.index + 1..).map(|index| LogId { term, index });
        Self {
            wal: dir.wal(),
            options: wal_options(dir),
            resets_after: inspection.wal_resets_after,
            vote: Vote {
                term,
                voted_for: Some(own),
                // As if this member had been the leader of that term. No other member has been or will be.
                committed: true,
            },
            entries: ids
                .zip(payloads)
                .map(|(id, payload)| Entry { id, payload })
                .collect(),
        }
    }

    /// Appends all records durably in one write.
    pub(super) fn append(self) -> Result<(), BoxError> {
        if self.entries.is_empty() {
            return Ok(());
        }
        let (wal, worker) = open(self.wal, self.options)?;
        let results = Arc::new(Mutex::new(Vec::new()));
        let done = || {
            let results = results.clone();
            Box::new(move |result: io::Result<()>| results.lock().push(result))
        };
        if let Some(entry) = self.resets_after {
            wal.truncate_after(None, done());
            wal.purge(entry, done());
        }
        wal.save_vote(self.vote, done());
        let last = self.entries.last().map(|entry| entry.id);
        wal.append(self.entries, done());
        if let Some(last) = last {
            // With a single voter, every durable entry is committed.
            wal.save_committed(last);
        }
        close(&wal, worker)?;
        let results = std::mem::take(&mut *results.lock());
        results.into_iter().collect::<io::Result<Vec<()>>>()?;
        Ok(())
    }
}
