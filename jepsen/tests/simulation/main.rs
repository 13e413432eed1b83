//! Deterministic simulation tests, with a simulated clock, disk and network. A run is a function of its seed.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod data_loss;
mod known_bugs;
mod multi_node;
mod runtime;
mod single_node;

// Use the server's allocator, because simulations are slower with the system allocator.
use mimalloc as _;
