//! Tests of watch delivery, from the state machine to the bytes of Watch streams, stepped deterministically on one
//! thread.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod delivery;
mod harness;
mod known_bugs;
mod random;
mod read_errors;
mod semantics;
mod slow_watchers;

// The randomized tests allocate heavily.
use mimalloc as _;
