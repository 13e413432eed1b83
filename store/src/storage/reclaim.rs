//! Lets writes that exceed the quota wait for the task that reclaims the space of history (`raft::reclaim`).

use tokio::sync::watch;

/// How much history the waiting writes need removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Demand {
    Half,
    All,
}

/// The state that the writes share with the task.
#[derive(Default)]
pub struct Reclaim {
    demand: watch::Sender<Option<Demand>>,
    /// Sent after each round: the size of the live data, if the round has measured it.
    live_bytes: watch::Sender<Option<u64>>,
}

impl Reclaim {
    /// Starts a round unless one is running, and waits for its end. Returns the size of the live data, if it is known.
    pub(crate) async fn request(&self, demand: Demand) -> Option<u64> {
        let mut rounds = self.live_bytes.subscribe();
        self.demand
            .send_modify(|highest| *highest = Some(demand).max(*highest));
        rounds.changed().await.ok()?;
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

    /// Ends a round, and wakes the writes.
    pub(crate) fn finish_round(&self, live_bytes: Option<u64>) {
        self.demand.send_replace(None);
        self.live_bytes.send_replace(live_bytes);
    }
}
