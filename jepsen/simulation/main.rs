//! Deterministic simulation tests, with a simulated clock, disk and network. A run is a function of its seed:
//! a failure prints it, and `SEED=<n>` replays it.
//!
//! - `runtime`: a single-threaded runtime, with a virtual clock and a seeded scheduler.
//! - `node`: a member on that runtime, and its clients.
//! - `single_node`: one member that crashes at arbitrary steps. `multi_node`: a cluster, including network faults.
//! - `checker`: the linearizability checker.
//!
//! An *incarnation* is one run of a member's process, from its start to its exit or crash.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod checker;
mod multi_node;
mod node;
mod runtime;
mod single_node;
mod tests;

// Use the server's allocator, because simulations are slower with the system allocator.
use mimalloc as _;
