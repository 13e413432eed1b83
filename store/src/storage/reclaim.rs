//! Lets writes that exceed the quota wait for the task that reclaims the space of history (`node::compaction`).

use tokio::sync::watch;

/// How much history the waiting writes need removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Demand {
    Half,
    All,
}

/// How a round ended.
#[derive(Clone, Copy, Default)]
pub(crate) enum Outcome {
    /// The compacted history is gone. Has the size of the live data, if the round has measured it.
    Reclaimed(Option<u64>),
    /// A running read still needs compacted history, so compacting more would free nothing.
    #[default]
    Pinned,
    /// The database could not be rewritten.
    NotRewritten,
}

/// The state that the writes share with the task.
#[derive(Default)]
pub struct Reclaim {
    demand: watch::Sender<Option<Demand>>,
    /// Sent after each round.
    outcome: watch::Sender<Outcome>,
    /// Reads below this revision hold space that writes need.
    abort_below: watch::Sender<i64>,
}

impl Reclaim {
    /// Starts a round unless one is running, and waits for its end.
    pub(crate) async fn request(&self, demand: Demand) -> Outcome {
        let mut rounds = self.outcome.subscribe();
        self.demand
            .send_modify(|highest| *highest = Some(demand).max(*highest));
        // This cannot fail, because `self` owns the sender.
        let _ = rounds.changed().await;
        *rounds.borrow()
    }

    /// Waits until a write needs space.
    pub(crate) async fn demand(&self) -> Option<Demand> {
        *self
            .demand
            .subscribe()
            .wait_for(Option::is_some)
            .await
            .ok()?
    }

    /// Aborts the reads below a revision, if a write is waiting.
    pub(crate) fn abort_reads_on_demand(&self, revision: i64) {
        if self.demand.borrow().is_some() {
            self.abort_below.send_replace(revision);
        }
    }

    /// Resolves when a read at this revision has to give way to writes.
    pub async fn read_aborted(&self, revision: i64) {
        let mut below = self.abort_below.subscribe();
        // This cannot fail, because `self` owns the sender.
        let _ = below.wait_for(|below| revision < *below).await;
    }

    /// Ends a round, and wakes the writes.
    pub(crate) fn finish_round(&self, outcome: Outcome) {
        self.demand.send_replace(None);
        self.outcome.send_replace(outcome);
    }
}
