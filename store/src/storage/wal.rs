//! Runs the WAL's writer as a worker, and waits for its writes.

use std::io;

use holdfast_state::wal::{Callback, Wal, Worker};
use tokio::sync::oneshot;

use crate::runtime::BackgroundWorker;

impl BackgroundWorker for Worker {
    fn step(&mut self) -> bool {
        self.run_once() > 0
    }

    fn wait(&mut self) -> bool {
        Self::wait(self)
    }

    fn has_work(&self) -> bool {
        Self::has_work(self)
    }

    fn run(self: Box<Self>) {
        Self::run(*self);
    }
}

/// Submits a change to the WAL, and waits until it is durable.
pub(crate) async fn write_and_sync(
    wal: &Wal,
    change: impl FnOnce(&Wal, Callback),
) -> io::Result<()> {
    let (done, synced) = oneshot::channel();
    // A closed channel means that the caller has stopped waiting.
    change(wal, Box::new(move |result| drop(done.send(result))));
    synced
        .await
        .unwrap_or_else(|_| Err(io::Error::other("the WAL writer has stopped")))
}
