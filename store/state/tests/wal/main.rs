//! The WAL: acknowledged writes survive every fault, and corrupt data is never returned.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod common;
mod crash;
mod faults;
mod flips;
mod power_loss_replay;
mod recovery;
mod space;
mod threads;
mod verify;

// These tests allocate all the time. This is also the server's allocator.
use mimalloc as _;
