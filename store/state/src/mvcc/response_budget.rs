//! Limits the size of one response, and tracks whether this member needs its contents.
//!
//! Whether a response fits depends only on the request and the state, so every member and every replay agrees.

use std::cell::Cell;

/// The maximum bytes of keys and values in a transaction or range delete response, or buffered for a sort by value.
pub const MAX_RESPONSE_BYTES: u64 = 256 << 20;

/// The memory overhead per key.
pub(crate) const KEY_OVERHEAD: u64 = 128;

/// The remaining size budget of a response that is being built.
#[derive(Debug)]
pub(crate) struct ResponseBudget {
    remaining: Cell<u64>,
    is_exceeded: Cell<bool>,
    is_empty: Cell<bool>,
    /// Whether this is a page, which ends when the budget is exhausted but has at least one record.
    pub(crate) is_page: bool,
    /// Whether the contents of the response are needed; if not, only its size is counted.
    pub(crate) is_needed: bool,
}

impl ResponseBudget {
    pub(crate) fn new(is_needed: bool) -> Self {
        Self {
            remaining: Cell::new(MAX_RESPONSE_BYTES),
            is_exceeded: Cell::new(false),
            is_empty: Cell::new(true),
            is_page: false,
            is_needed,
        }
    }

    /// Creates the budget of a page with this many bytes of records.
    pub(crate) fn for_page(bytes: u64) -> Self {
        Self {
            remaining: Cell::new(bytes),
            is_page: true,
            ..Self::new(true)
        }
    }

    /// Charges for one record. Returns false if it does not fit.
    pub(crate) fn take(&self, encoded_len: u64) -> bool {
        let is_first = self.is_empty.replace(false);
        let overhead = if self.is_page { 0 } else { KEY_OVERHEAD };
        let remaining = self.remaining.get().checked_sub(encoded_len + overhead);
        match remaining {
            Some(remaining) if !self.is_exceeded.get() => self.remaining.set(remaining),
            None if self.is_page && is_first => self.remaining.set(0),
            _ => self.is_exceeded.set(true),
        }
        !self.is_exceeded.get()
    }

    /// Returns whether records of these lengths would fit; if not, nothing fits from then on.
    pub(crate) fn fits(&self, encoded_lens: impl Iterator<Item = u64>) -> bool {
        let mut remaining = self.remaining.get();
        for len in encoded_lens {
            match remaining.checked_sub(len + KEY_OVERHEAD) {
                Some(rest) => remaining = rest,
                None => {
                    self.is_exceeded.set(true);
                    break;
                }
            }
        }
        !self.is_exceeded.get()
    }

    /// Returns the bytes charged to a budget from [`ResponseBudget::new`].
    pub(crate) fn used(&self) -> u64 {
        MAX_RESPONSE_BYTES - self.remaining.get()
    }

    /// Returns whether the budget was exceeded.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }
}
