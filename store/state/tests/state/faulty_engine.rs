//! An engine that fails permanently, just before or after a write.

use std::sync::Arc;

use holdfast_state::StoreError;
use holdfast_state::engine::{Batch, StateEngine, Visitor};
use holdfast_state::schema::ColumnFamily;
use parking_lot::Mutex;

/// The point at which the process crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashPoint {
    /// The write is lost.
    BeforeWrite,
    /// The write succeeds, but is not acknowledged.
    AfterWrite,
}

/// Forwards all calls until it crashes.
pub(crate) struct Faulty {
    inner: Arc<dyn StateEngine>,
    fault_state: Mutex<FaultState>,
}

#[derive(Clone, Copy)]
enum FaultState {
    Healthy,
    /// Crashes after this many more writes.
    CrashesAfter(usize, CrashPoint),
    Crashed,
}

impl Faulty {
    pub(crate) fn new(inner: Arc<dyn StateEngine>) -> Arc<Self> {
        let fault_state = Mutex::new(FaultState::Healthy);
        Arc::new(Self { inner, fault_state })
    }

    /// Crashes after `writes` more successful writes.
    pub(crate) fn crash_after(&self, writes: usize, crash_point: CrashPoint) {
        *self.fault_state.lock() = FaultState::CrashesAfter(writes, crash_point);
    }

    /// Cancels a pending crash.
    pub(crate) fn cancel_crash(&self) {
        *self.fault_state.lock() = FaultState::Healthy;
    }

    pub(crate) fn has_crashed(&self) -> bool {
        matches!(*self.fault_state.lock(), FaultState::Crashed)
    }

    fn check(&self) -> Result<(), StoreError> {
        match *self.fault_state.lock() {
            FaultState::Crashed => Err(crash_error()),
            _ => Ok(()),
        }
    }
}

fn crash_error() -> StoreError {
    StoreError::Engine {
        operation: "write",
        source: "injected crash".into(),
    }
}

impl StateEngine for Faulty {
    fn get(
        &self,
        family: ColumnFamily,
        key: &[u8],
        found: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, StoreError> {
        self.check()?;
        self.inner.get(family, key, found)
    }

    fn scan(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.check()?;
        self.inner.scan(family, from, to, visit)
    }

    fn write(&self, batch: &Batch) -> Result<(), StoreError> {
        let mut fault_state = self.fault_state.lock();
        match *fault_state {
            FaultState::Healthy => self.inner.write(batch),
            FaultState::CrashesAfter(0, crash_point) => {
                *fault_state = FaultState::Crashed;
                if crash_point == CrashPoint::AfterWrite {
                    self.inner.write(batch)?;
                }
                Err(crash_error())
            }
            FaultState::CrashesAfter(writes, crash_point) => {
                *fault_state = FaultState::CrashesAfter(writes - 1, crash_point);
                self.inner.write(batch)
            }
            FaultState::Crashed => Err(crash_error()),
        }
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.check()?;
        self.inner.flush()
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.inner.durable_meta(key)
    }

    fn set_gc_horizon(&self, revision: i64) {
        self.inner.set_gc_horizon(revision);
    }

    fn compact_all(&self) -> Result<(), StoreError> {
        self.check()?;
        self.inner.compact_all()
    }

    fn size(&self) -> u64 {
        self.inner.size()
    }

    fn size_in_use(&self) -> u64 {
        self.inner.size_in_use()
    }
}
