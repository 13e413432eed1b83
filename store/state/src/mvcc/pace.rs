//! How much work a read may do before it is given up.

use std::cell::Cell;

/// Work of reading one item from the engine. An item in memory counts as 1.
const ENGINE_ITEM: u64 = 8;
/// Bytes read from the engine that count as 1.
const ENGINE_BYTES: u64 = 256;

/// A step of more work than this is a large one.
const LARGE: u64 = 10_000;

/// Counts the work of one read.
pub(crate) struct Pace<'a> {
    left: Cell<u64>,
    is_over: Cell<bool>,
    goes_on: &'a dyn Fn() -> bool,
}

impl<'a> Pace<'a> {
    /// Allows this much work while `goes_on` says yes. Asks at each item from the engine and before large steps.
    pub(crate) fn new(work: u64, goes_on: &'a dyn Fn() -> bool) -> Self {
        Self {
            left: Cell::new(work),
            is_over: Cell::new(false),
            goes_on,
        }
    }

    /// Counts work on items in memory; false if that is too much.
    pub(crate) fn spend(&self, work: u64) -> bool {
        // Before a large step it is worth asking whether anybody still waits.
        if work > LARGE && !(self.goes_on)() {
            self.is_over.set(true);
        }
        match self.left.get().checked_sub(work) {
            Some(left) => self.left.set(left),
            None => self.is_over.set(true),
        }
        !self.is_over.get()
    }

    /// Counts one item of this length, read from the engine; false if that is too much.
    pub(crate) fn read(&self, len: u64) -> bool {
        if !(self.goes_on)() {
            self.is_over.set(true);
        }
        self.spend(ENGINE_ITEM + len / ENGINE_BYTES)
    }

    /// Whether the read was given up: then its result is worthless.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.get()
    }
}
