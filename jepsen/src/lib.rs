//! Deterministic simulation tests and Jepsen-style fault tests of Holdfast's guarantees.
//!
//! - [`sim`]: a deterministic single-threaded runtime, with a virtual clock and a seeded scheduler.
//! - [`checker`]: the linearizability checker of the simulations.
//! - [`single_node`]: simulates one node that crashes at arbitrary steps.
//! - [`multi_node`]: simulates a cluster, including network faults.
//! - [`cluster`]: tests one or more real processes under faults, and implements the `jepsen` command.
//!
//! An *incarnation* is one run of a member's process, from its start to its exit or crash.
//!
//! Each run is identified by its seed. A failure prints the seed, and `SEED=<n>` replays it.

pub mod checker;
pub mod cluster;
pub mod multi_node;
pub mod sim;
mod sim_node;
pub mod single_node;
