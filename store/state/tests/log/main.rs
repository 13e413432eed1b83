//! The raft log on disk: what was acknowledged is there after every fault, and damage is never served.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod common;
mod crash;
mod faults;
mod flips;
mod recovery;
mod space;
mod subsets;
mod threads;
mod verify;

// These tests allocate all the time. This is also the server's allocator.
use mimalloc as _;
