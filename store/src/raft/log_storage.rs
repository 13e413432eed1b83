//! Implements openraft's log storage traits on the WAL.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures_util::task::AtomicWaker;
use futures_util::{Stream, stream};
use holdfast_state::wal::Wal;
use holdfast_state::{Entry, Vote, mutant};
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{AsyncRuntime, LogState, OptionalSend};

use super::types::{
    RaftEntry, Types, raft_entry, raft_id, raft_vote, store_entry, store_id, store_vote,
};
use crate::apply::Applied;
use crate::runtime::Supervisor;
use crate::storage::wal::write_and_sync;

/// The maximum number of bytes that one step of a streamed read holds in memory.
const MAX_READ_BYTES: usize = 4 << 20;

/// Is told about the progress of the log. It must not block.
pub(crate) trait LogObserver: Send + Sync {
    /// A new vote is about to be saved.
    fn voting(&self, _: Vote) {}

    /// That vote is durable.
    fn voted(&self) {}

    /// Entries were passed to the WAL.
    fn appended(&self, _last_index: u64) {}

    /// The entries up to `index` are committed. They need not be durable here.
    fn committed(&self, _index: u64) {}

    /// The entries of the oldest pending append are durable.
    fn synced(&self) {}
}

/// The write side of the log.
pub(crate) struct LogStorage {
    pub(super) wal: Wal,
    applied: Arc<Applied>,
    supervisor: Supervisor,
    /// Wakes the state machine adapter when the WAL has synced more entries.
    pub(super) synced: Arc<AtomicWaker>,
    observers: Arc<[Arc<dyn LogObserver>]>,
}

/// The read side of the log.
#[derive(Clone)]
pub(crate) struct LogReader {
    wal: Wal,
}

impl LogStorage {
    /// Wraps `wal` for openraft.
    pub(crate) fn new(
        wal: Wal,
        applied: Arc<Applied>,
        supervisor: Supervisor,
        observers: Vec<Arc<dyn LogObserver>>,
    ) -> Self {
        Self {
            wal,
            applied,
            supervisor,
            synced: Arc::default(),
            observers: observers.into(),
        }
    }
}

/// Reads entries. Those that are no longer in memory are read on another thread, so that Raft does not wait for the disk.
async fn read<R: AsyncRuntime>(
    wal: &Wal,
    range: Range<u64>,
    max_bytes: usize,
) -> io::Result<Vec<RaftEntry>> {
    let entries = if range.is_empty() || wal.is_cached(range.start) {
        wal.entries(range, max_bytes)
    } else {
        let wal = wal.clone();
        R::spawn_blocking(move || wal.entries(range, max_bytes)).await?
    };
    Ok(entries
        .map_err(io::Error::other)?
        .into_iter()
        .map(raft_entry)
        .collect())
}

impl<R: AsyncRuntime> RaftLogReader<Types<R>> for LogReader {
    async fn try_get_log_entries<B: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: B,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        let (start, end) = self.bounds(&range);
        read::<R>(&self.wal, start..end, usize::MAX).await
    }

    async fn entries_stream<B>(
        &mut self,
        range: B,
    ) -> impl Stream<Item = Result<RaftEntry, io::Error>> + OptionalSend
    where
        B: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = self.bounds(&range);
        let wal = self.wal.clone();
        // The replay after a restart can be long, so read it in chunks.
        let chunks = stream::unfold(start, move |next| {
            let wal = wal.clone();
            async move {
                if next >= end {
                    return None;
                }
                match read::<R>(&wal, next..end, MAX_READ_BYTES).await {
                    Ok(entries) if entries.is_empty() => {
                        let missing = io::Error::other(format!("log entry {next} is missing"));
                        Some((vec![Err(missing)], end))
                    }
                    Ok(entries) => {
                        let next = next + entries.len() as u64;
                        Some((entries.into_iter().map(Ok).collect(), next))
                    }
                    Err(error) => Some((vec![Err(error)], end)),
                }
            }
        });
        futures_util::StreamExt::flat_map(chunks, stream::iter)
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types<R>>>, io::Error> {
        Ok(self.wal.vote().and_then(raft_vote))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        read::<R>(&self.wal, start..end, MAX_READ_BYTES).await
    }
}

impl LogReader {
    /// Returns the intersection of `range` with the log, as a half-open range.
    fn bounds<B: RangeBounds<u64>>(&self, range: &B) -> (u64, u64) {
        let available = self.wal.range();
        let start = match range.start_bound() {
            Bound::Included(&start) => start,
            Bound::Excluded(&before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&last) => last + 1,
            Bound::Excluded(&end) => end,
            Bound::Unbounded => u64::MAX,
        };
        let start = start.max(available.start);
        (start, end.min(available.end).max(start))
    }
}

impl<R: AsyncRuntime> RaftLogStorage<Types<R>> for LogStorage {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<Types<R>>, io::Error> {
        let last_purged_log_id = self.wal.last_purged().map(raft_id);
        Ok(LogState {
            last_purged_log_id,
            last_log_id: self.wal.last().map(raft_id).or(last_purged_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader {
            wal: self.wal.clone(),
        }
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types<R>>) -> Result<(), io::Error> {
        let vote = store_vote(vote);
        self.observers
            .iter()
            .for_each(|observer| observer.voting(vote));
        if !mutant::is_enabled("vote-forgotten") {
            write_and_sync(&self.wal, |wal, done| wal.save_vote(vote, done)).await?;
        }
        self.observers.iter().for_each(|observer| observer.voted());
        Ok(())
    }

    async fn save_committed(
        &mut self,
        committed: Option<LogIdOf<Types<R>>>,
    ) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.wal.save_committed(store_id(&committed));
            self.observers
                .iter()
                .for_each(|observer| observer.committed(committed.index));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<Types<R>>>, io::Error> {
        Ok(self.wal.committed().map(raft_id))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<Types<R>>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().map(store_entry).collect();
        let mut callback = Some(callback);
        if let Some(early) = callback.take_if(|_| mutant::is_enabled("ack-before-sync")) {
            early.io_completed(Ok(()));
        }
        let last_index = entries.last().map_or(0, |entry| entry.id.index);
        self.observers
            .iter()
            .for_each(|observer| observer.appended(last_index));
        let (synced, observers, supervisor) = (
            self.synced.clone(),
            self.observers.clone(),
            self.supervisor.clone(),
        );
        let done = move |result: io::Result<()>| {
            match &result {
                Ok(()) => {
                    synced.wake();
                    observers.iter().for_each(|observer| observer.synced());
                }
                Err(error) => supervisor.log_failed(error),
            }
            if let Some(callback) = callback {
                callback.io_completed(result);
            }
        };
        self.wal.append(entries, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types<R>>>) -> Result<(), io::Error> {
        let last = last.as_ref().map(store_id);
        // openraft may pass an entry at or after the end of the log, which leaves nothing to truncate.
        if last.is_some_and(|last| last.index + 1 >= self.wal.range().end) {
            return Ok(());
        }
        let applied = self.applied.id();
        // This should never happen, because appends are checked for divergence before openraft receives them.
        if applied.is_some_and(|applied| last.is_none_or(|last| last.index < applied.index)) {
            let reason = "raft attempted to truncate an applied entry";
            self.supervisor.quarantine(reason.to_owned());
            return Err(io::Error::other(reason));
        }
        write_and_sync(&self.wal, |wal, done| wal.truncate_after(last, done)).await
    }

    async fn purge(&mut self, upto: LogIdOf<Types<R>>) -> Result<(), io::Error> {
        // The state is flushed up to there, so it does no harm if a crash undoes this. Raft need not wait for the disk.
        let supervisor = self.supervisor.clone();
        let done = move |result: io::Result<()>| {
            drop(result.inspect_err(|error| supervisor.log_failed(error)))
        };
        self.wal.purge(store_id(&upto), Box::new(done));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use holdfast_state::fs::SimFs;
    use holdfast_state::wal::{WalOptions, Worker};
    use holdfast_state::{LogId, Payload, StoredMembership};
    use openraft::impls::TokioRuntime;
    use openraft::type_config::TypeConfigExt as _;

    use super::*;

    type Config = Types<TokioRuntime>;

    fn entry(index: u64) -> Entry {
        Entry {
            id: LogId { term: 1, index },
            payload: Payload::Commands(vec![7; 100].into()),
        }
    }

    fn open() -> (LogStorage, Worker) {
        let (wal, worker, _) = Wal::open(Arc::new(SimFs::new(1)), WalOptions::new(1, 1)).unwrap();
        (
            LogStorage::new(wal, Arc::default(), Supervisor::default(), Vec::new()),
            worker,
        )
    }

    #[test]
    fn an_entry_is_reported_durable_only_after_its_sync() {
        let (mut storage, mut worker) = open();
        let (sender, flushed) = Config::oneshot();
        let callback = IOFlushed::signal(sender);
        RaftLogStorage::<Config>::append(&mut storage, [raft_entry(entry(0))], callback)
            .now_or_never()
            .expect("append does not wait")
            .unwrap();
        let mut flushed = std::pin::pin!(flushed);
        assert!(flushed.as_mut().now_or_never().is_none());
        worker.run_once();
        assert_eq!(storage.wal.synced_index(), Some(0));
        assert!(matches!(flushed.now_or_never(), Some(Ok(Ok(())))));
    }

    #[test]
    fn an_entry_that_is_applied_is_never_removed() {
        let (mut storage, mut worker) = open();
        let entries = (0..3).map(entry).collect();
        storage.wal.append(entries, Box::new(Result::unwrap));
        worker.run_once();
        storage
            .applied
            .set(Some(entry(1).id), &StoredMembership::default());
        RaftLogStorage::<Config>::truncate_after(&mut storage, Some(raft_id(entry(0).id)))
            .now_or_never()
            .expect("the error is returned immediately")
            .unwrap_err();
        assert_eq!(storage.wal.range().end, 3, "the log is unchanged");
        assert!(storage.supervisor.failure().is_some());
    }
}
