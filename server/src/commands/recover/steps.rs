//! What `recover` does to the folder. After a crash at any point, the folder is as it was or can be recovered again.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::{Change, Remove};
use holdfast_proto::command::{Batch, Command, MemberChange};
use holdfast_state::fs::RealFs;
use holdfast_state::wal::{Wal, WalOptions, Worker};
use holdfast_state::{BATCH_FORMAT, Entry, LogId, Membership, Payload, Vote};
use holdfast_store::bootstrap::ids;
use holdfast_store::storage::data_dir::Recovering;
use parking_lot::Mutex;
use prost::Message as _;

use super::Failure;
use super::survey::{Survey, Work};

/// The steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The log is opened as at a start: if that is refused, nothing has been changed yet.
    Check,
    /// The folder gets its new cluster id, and no node starts on it any more.
    Begin,
    /// What was remembered of the other members is removed: they are no members any more.
    ForgetPeers,
    /// The log gets its new end.
    Append,
    /// Nodes start on it again.
    Finish,
}

pub(super) const ORDER: [Step; 5] = [
    Step::Check,
    Step::Begin,
    Step::ForgetPeers,
    Step::Append,
    Step::Finish,
];

/// Does everything. `now` is since 1970.
pub(super) fn all(
    folder: &mut Recovering,
    survey: &Survey,
    work: &Work,
    now: Duration,
) -> Result<(), Failure> {
    ORDER
        .iter()
        .try_for_each(|&step| take(step, folder, survey, work, now))
}

pub(super) fn take(
    step: Step,
    folder: &mut Recovering,
    survey: &Survey,
    work: &Work,
    now: Duration,
) -> Result<(), Failure> {
    match step {
        Step::Check => {
            let (log, worker) = open(folder.wal(), log_options(folder))?;
            closed(&log, worker)?;
        }
        // A recovery that has begun has its id already.
        Step::Begin if folder.has_begun() => {}
        Step::Begin => {
            let former = folder.identity();
            let cluster =
                ids::recovered_cluster_id(former.cluster_id, former.member_id, now.as_nanos());
            folder.begin(cluster)?;
        }
        Step::ForgetPeers => folder.forget_peers()?,
        Step::Append => End::new(folder, survey, work, now).append()?,
        Step::Finish => folder.finish()?,
    }
    Ok(())
}

fn log_options(folder: &Recovering) -> WalOptions {
    WalOptions::new(folder.log_cluster_id(), folder.identity().member_id)
}

/// Opens the log as at every start: cuts off a torn end, and refuses damage.
fn open(wal: PathBuf, options: WalOptions) -> Result<(Wal, Worker), Failure> {
    let (log, worker, _) = Wal::open(Arc::new(RealFs::new(wal)), options)?;
    Ok((log, worker))
}

/// Writes what is queued and waits for it.
fn closed(log: &Wal, worker: Worker) -> Result<(), Failure> {
    log.close();
    worker.run();
    log.failure().map_or(Ok(()), |error| Err(error.into()))
}

/// What is added to the log.
pub(super) struct End {
    wal: PathBuf,
    options: WalOptions,
    begins_behind: Option<LogId>,
    vote: Vote,
    pub(super) entries: Vec<Entry>,
}

impl End {
    pub(super) fn new(folder: &Recovering, survey: &Survey, work: &Work, now: Duration) -> Self {
        let own = survey.identity.member_id;
        let term = survey.term + 1;
        let remove =
            |(place, member): (usize, &holdfast_proto::etcd::etcdserverpb::Member)| Command {
                member: own,
                boot: folder.boot(),
                sequence: place as u64 + 1,
                op: Some(Op::MemberChange(MemberChange {
                    change: Some(Change::Remove(Remove { id: member.id })),
                })),
                ..Command::default()
            };
        let mut payloads = Vec::new();
        if !work.removed.is_empty() {
            let batch = Batch {
                format: BATCH_FORMAT,
                // The cluster's level stays what it was, until the member has started.
                feature_level: holdfast_state::types::feature_level::OLDEST,
                leader_time_ms: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
                commands: work.removed.iter().enumerate().map(remove).collect(),
            };
            payloads.push(Payload::Commands(batch.encode_to_vec().into()));
        }
        // This entry comes last: without it, the member cannot lead alone.
        if work.has_other_voters {
            let alone = BTreeSet::from([own]);
            payloads.push(Payload::Membership(Membership {
                voters: vec![alone.clone()],
                members: alone,
            }));
        }
        let ids = (survey.last.index + 1..).map(|index| LogId { term, index });
        Self {
            wal: folder.wal(),
            options: log_options(folder),
            begins_behind: survey.log_begins_behind,
            vote: Vote {
                term,
                voted_for: Some(own),
                // As if this member had led in that term: nobody else has or will.
                committed: true,
            },
            entries: ids
                .zip(payloads)
                .map(|(id, payload)| Entry { id, payload })
                .collect(),
        }
    }

    /// Adds all of this in one write, durably.
    pub(super) fn append(self) -> Result<(), Failure> {
        if self.entries.is_empty() {
            return Ok(());
        }
        let (log, worker) = open(self.wal, self.options)?;
        let results = Arc::new(Mutex::new(Vec::new()));
        let done = || {
            let results = results.clone();
            Box::new(move |result: io::Result<()>| results.lock().push(result))
        };
        if let Some(entry) = self.begins_behind {
            log.truncate_after(None, done());
            log.purge(entry, done());
        }
        log.save_vote(self.vote, done());
        let last = self.entries.last().map(|entry| entry.id);
        log.append(self.entries, done());
        if let Some(last) = last {
            // One voter: what it has is committed.
            log.save_committed(last);
        }
        closed(&log, worker)?;
        let results = std::mem::take(&mut *results.lock());
        results.into_iter().collect::<io::Result<Vec<()>>>()?;
        Ok(())
    }
}
