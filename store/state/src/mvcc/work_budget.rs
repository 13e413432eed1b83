//! Limits the work that a read may do before it is aborted.

use std::cell::Cell;

/// The cost of reading one item from the engine. An item in memory costs 1.
const ENGINE_ITEM_COST: u64 = 8;
/// Bytes read from the engine per unit of cost.
const ENGINE_BYTES_PER_COST: u64 = 256;

/// Steps that cost more than this check for cancellation first.
const CANCEL_CHECK_COST: u64 = 10_000;

/// Counts the work of one read.
pub(crate) struct WorkBudget<'a> {
    remaining: Cell<u64>,
    is_exceeded: Cell<bool>,
    should_continue: &'a dyn Fn() -> bool,
}

impl<'a> WorkBudget<'a> {
    /// Allows this much work while `should_continue` returns true. Calls it for each engine item and before large
    /// steps.
    pub(crate) fn new(work: u64, should_continue: &'a dyn Fn() -> bool) -> Self {
        Self {
            remaining: Cell::new(work),
            is_exceeded: Cell::new(false),
            should_continue,
        }
    }

    /// Charges for items in memory. Returns false if the budget is exceeded.
    pub(crate) fn spend(&self, work: u64) -> bool {
        if work > CANCEL_CHECK_COST && !(self.should_continue)() {
            self.is_exceeded.set(true);
        }
        match self.remaining.get().checked_sub(work) {
            Some(remaining) => self.remaining.set(remaining),
            None => self.is_exceeded.set(true),
        }
        !self.is_exceeded.get()
    }

    /// Charges for one item of this length from the engine. Returns false if the budget is exceeded.
    pub(crate) fn read(&self, len: u64) -> bool {
        if !(self.should_continue)() {
            self.is_exceeded.set(true);
        }
        self.spend(ENGINE_ITEM_COST + len / ENGINE_BYTES_PER_COST)
    }

    /// Returns whether the read was aborted, which invalidates its result.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }
}
