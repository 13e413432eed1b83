//! An engine that callers may keep: it passes each call on to the database that the machine reads from now.
//!
//! A view names its engine, so reads at a view never change their database. Callers without a view (sizes, flushes, the
//! scrub) mean the present database. If they kept the engine of one database, that would stay open for ever.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::{Batch, Family, StateEngine, Verified, VerifyFrom, Visitor};
use crate::mvcc::reader::View;
use crate::snapshot::Checkpoint;
use crate::types::error::StoreError;

/// The engine of the newest view, whichever that is.
///
/// It shares the pointer that publishes the view: nobody sees the index of one database and the engine of another. A
/// running call stays with the database that it began with, and keeps it open.
#[derive(Clone)]
pub struct SwapEngine {
    view: Arc<ArcSwap<View>>,
}

impl SwapEngine {
    pub(crate) fn new(view: Arc<ArcSwap<View>>) -> Self {
        Self { view }
    }

    /// The present engine. The view is dropped at once: while held, it keeps its revision from being compacted.
    fn engine(&self) -> Arc<dyn StateEngine> {
        self.view.load().engine.clone()
    }
}

impl StateEngine for SwapEngine {
    fn get(
        &self,
        family: Family,
        key: &[u8],
        found: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, StoreError> {
        self.engine().get(family, key, found)
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.engine().scan(family, from, to, visit)
    }

    fn scan_once(
        &self,
        family: Family,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.engine().scan_once(family, from, to, visit)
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

    fn set_horizon(&self, revision: i64) {
        self.engine().set_horizon(revision);
    }

    fn checkpoint(&self) -> Result<Checkpoint, StoreError> {
        self.engine().checkpoint()
    }

    fn compact_all(&self) -> Result<(), StoreError> {
        self.engine().compact_all()
    }

    fn verify(&self, from: &VerifyFrom, budget: u64) -> Result<Verified, StoreError> {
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
