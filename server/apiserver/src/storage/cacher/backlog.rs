//! Bounds the bytes of the batches that lagging clients have not received yet.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::broadcast::error::RecvError;

use super::batch::Batch;

/// A batch is dropped once this many bytes of events, of any resource, have followed it.
const MAX_BYTES: usize = 32 << 20;

/// The memory overhead of a batch.
const OVERHEAD_BYTES: usize = 1024;

/// A batch in a channel, unless it has been dropped.
pub(super) struct Queued(Mutex<Option<Arc<Batch>>>);

impl Queued {
    pub(super) fn get(&self) -> Result<Arc<Batch>, RecvError> {
        self.0.lock().clone().ok_or(RecvError::Lagged(1))
    }
}

/// The most recent batches, oldest first. A batch that all clients have received is freed at once.
#[derive(Default)]
pub(super) struct Backlog {
    batches: VecDeque<(Weak<Queued>, usize)>,
    bytes: usize,
}

impl Backlog {
    /// Adds a batch that counts as `bytes`.
    pub(super) fn push(&mut self, batch: Batch, bytes: usize) -> Arc<Queued> {
        while let Some((oldest, size)) = self.batches.front()
            && (self.bytes > MAX_BYTES || oldest.strong_count() == 0)
        {
            if let Some(oldest) = oldest.upgrade() {
                *oldest.0.lock() = None;
            }
            self.bytes -= size;
            self.batches.pop_front();
        }
        let queued = Arc::new(Queued(Mutex::new(Some(Arc::new(batch)))));
        self.batches
            .push_back((Arc::downgrade(&queued), bytes + OVERHEAD_BYTES));
        self.bytes += bytes + OVERHEAD_BYTES;
        queued
    }
}
