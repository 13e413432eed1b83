//! The fan-out from the state machine to the bytes of Watch streams, moved step by step in one thread.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod delivery;
mod fault;
mod known_bugs;
mod random;
mod rules;
mod slow;
mod world;

// The random tests allocate all the time.
use mimalloc as _;
