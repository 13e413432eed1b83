//! A long-lived engine handle that forwards each call to the state machine's current database.
//!
//! A view refers to its own engine, so reads at a view never switch databases. Callers without a view (size checks,
//! flushes, the scrubber) need the current database. Holding one specific engine would keep it open forever.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::reader::View;
use crate::engine::checkpoint::Checkpoint;
use crate::engine::{Batch, StateEngine, VerifyPosition, VerifyProgress, Visitor};
use crate::schema::ColumnFamily;
use crate::types::error::StoreError;

/// Forwards to the engine of the latest view.
///
/// It shares the pointer that publishes the view, so no caller sees the index of one database and the engine of
/// another. A running call stays with the database that it started on, and keeps it open.
#[derive(Clone)]
pub struct EngineHandle {
    view: Arc<ArcSwap<View>>,
}

impl EngineHandle {
    pub(crate) fn new(view: Arc<ArcSwap<View>>) -> Self {
        Self { view }
    }

    /// Returns the current engine. The view is dropped immediately, because holding it blocks GC of its revision.
    fn engine(&self) -> Arc<dyn StateEngine> {
        self.view.load().engine.clone()
    }
}

impl StateEngine for EngineHandle {
    fn get(
        &self,
        family: ColumnFamily,
        key: &[u8],
        found: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, StoreError> {
        self.engine().get(family, key, found)
    }

    fn scan(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.engine().scan(family, from, to, visit)
    }

    fn scan_uncached(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.engine().scan_uncached(family, from, to, visit)
    }

    fn write(&self, batch: &Batch) -> Result<(), StoreError> {
        self.engine().write(batch)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.engine().flush()
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.engine().durable_meta(key)
    }

    fn set_gc_horizon(&self, revision: i64) {
        self.engine().set_gc_horizon(revision);
    }

    fn checkpoint(&self) -> Result<Checkpoint, StoreError> {
        self.engine().checkpoint()
    }

    fn compact_all(&self) -> Result<(), StoreError> {
        self.engine().compact_all()
    }

    fn verify(&self, from: &VerifyPosition, budget: u64) -> Result<VerifyProgress, StoreError> {
        self.engine().verify(from, budget)
    }

    fn size(&self) -> u64 {
        self.engine().size()
    }

    fn size_in_use(&self) -> u64 {
        self.engine().size_in_use()
    }

    fn gauges(&self) -> Vec<(&'static str, u64)> {
        self.engine().gauges()
    }
}
