//! Bounds the memory and the work of one write.
//!
//! Limits on the input are not enough: a long string that is copied or scanned once for each item of a long list costs
//! the product of the two. Any rule could do that, so the operations that all rules are built from charge the budget:
//! copying a value, adding a field, reading a long string, visiting a node.
//!
//! Those operations cannot fail. The budget is therefore in a thread-local, and exceeding it unwinds to [`Budget::run`],
//! without a panic message. State that outlives the request must be built in [`exempt`] or a [`Lazy`].

use std::cell::Cell;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::OnceLock;

/// The bytes that one write may allocate in total, whether or not it frees them again.
const MAX_BYTES: u64 = 256 << 20;

/// The work of one write: a few seconds. A step is about the cost of scanning one byte.
const MAX_STEPS: u64 = 1 << 30;

/// The steps for a visit to one node of a value, a schema or an expression.
pub(crate) const NODE_STEPS: usize = 32;

thread_local! {
    static BYTES: Cell<u64> = const { Cell::new(u64::MAX) };
    static STEPS: Cell<u64> = const { Cell::new(u64::MAX) };
}

/// The limit that was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    /// Too many bytes.
    Memory,
    /// Too many steps.
    Work,
}

/// What a write may still use.
#[derive(Debug)]
pub struct Budget {
    bytes: u64,
    steps: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            bytes: MAX_BYTES,
            steps: MAX_STEPS,
        }
    }
}

impl Budget {
    /// Runs `work`, and charges it to this budget.
    ///
    /// # Errors
    ///
    /// Fails if the budget runs out. Whatever `work` was changing must then be discarded.
    pub fn run<T>(&mut self, work: impl FnOnce() -> T) -> Result<T, Exceeded> {
        self.swap_with_thread();
        let result = catch_unwind(AssertUnwindSafe(work));
        self.swap_with_thread();
        result.map_err(|payload| {
            *payload
                .downcast()
                .unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    fn swap_with_thread(&mut self) {
        self.bytes = BYTES.replace(self.bytes);
        self.steps = STEPS.replace(self.steps);
    }
}

/// Runs work whose cost does not depend on the request that happens to trigger it.
pub fn exempt<T>(work: impl FnOnce() -> T) -> T {
    let mut unlimited = Budget {
        bytes: u64::MAX,
        steps: u64::MAX,
    };
    unlimited.run(work).expect("the budget is unlimited")
}

#[inline]
pub(crate) fn charge_bytes(bytes: usize) {
    BYTES.with(|remaining| charge(remaining, bytes, Exceeded::Memory));
}

#[inline]
pub(crate) fn charge_steps(steps: usize) {
    STEPS.with(|remaining| charge(remaining, steps, Exceeded::Work));
}

#[inline]
fn charge(remaining: &Cell<u64>, cost: usize, limit: Exceeded) {
    match remaining.get().checked_sub(cost as u64) {
        Some(rest) => remaining.set(rest),
        None => unwind(limit),
    }
}

#[cold]
fn unwind(limit: Exceeded) {
    // Unwinding out of a destructor that runs during unwinding would abort the process.
    if !std::thread::panicking() {
        resume_unwind(Box::new(limit));
    }
}

/// A `LazyLock` whose initialization is [`exempt`]. A request that ran out of budget would poison a plain one for good.
pub struct Lazy<T>(OnceLock<T>, fn() -> T);

impl<T> Lazy<T> {
    /// Creates a value that `init` computes on first use.
    pub const fn new(init: fn() -> T) -> Self {
        Self(OnceLock::new(), init)
    }
}

impl<T> Deref for Lazy<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.get_or_init(|| exempt(self.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charges_add_up_across_runs_and_end_with_them() {
        let mut budget = Budget {
            bytes: 10,
            steps: 10,
        };
        assert_eq!(budget.run(|| charge_bytes(6)), Ok(()));
        assert_eq!(budget.run(|| charge_bytes(6)), Err(Exceeded::Memory));
        assert_eq!(budget.run(|| charge_steps(11)), Err(Exceeded::Work));
        charge_bytes(1000);
    }

    #[test]
    fn shared_state_is_not_charged() {
        static TABLE: Lazy<()> = Lazy::new(|| charge_bytes(1000));
        assert_eq!(Budget { bytes: 0, steps: 0 }.run(|| *TABLE), Ok(()));
    }

    #[test]
    #[should_panic = "a bug"]
    fn a_panic_passes_through() {
        let _ = Budget::default().run(|| panic!("a bug"));
    }
}
