//! Nodes and clusters in one thread, with a simulated clock, disk and network: a run is a function of its seed.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod known_bugs;
mod many_nodes;
mod old_folders;
mod one_node;
mod runtime;

// The server's allocator: with the system's, simulations are slower.
use mimalloc as _;
