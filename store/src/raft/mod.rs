//! Raft consensus. This is the only module that uses openraft.
//!
//! - `node`: the interface for the layers above. `core`: the shared state. `start`, `thread`, `error`: startup.
//! - `types`: openraft's type configuration, and conversions. `supervised_runtime`: its runtime.
//! - `log_storage`, `state_machine`: openraft's storage traits.
//! - `proposer`, `read_queue`: batch writes and reads, each in a `batch_queue`. `forward`: forwards writes to the
//!   leader. `read_index`: makes reads linearizable.
//! - `feature_level`: restricts proposals in a mixed-version cluster.
//! - `network`, `inbound`: outgoing and incoming peer RPCs. `wire`: message conversion and validation.
//! - `handshake`, `divergence`, `corruption_check`: detect lost data, diverged logs and diverged states.
//! - `snapshot_sender`, `snapshot_receiver`: snapshot transfer. `log_pins`: retains the log meanwhile.
//! - `health`: the leader's view of its peers. `lease`: keep-alives and expiry.
//! - `leadership`: leadership transfer. `connectivity`: makes a partly unreachable leader step down.
//! - `quorum_monitor`: detects that this member is cut off from the cluster.
//! - `membership`: reconciles the Raft configuration with the member table.
//! - `apply`: the worker that owns the state machine. `flush`: the worker that makes its state durable.
//! - `startup_check`: checks at startup that the state and the log are consistent.
//! - `driver`: periodic maintenance, log purging and shutdown. `auto_compaction`, `reclaim`, `defragment`: database
//!   maintenance.

pub(crate) mod apply;
mod auto_compaction;
mod batch_queue;
mod connectivity;
mod core;
mod corruption_check;
pub mod defragment;
mod divergence;
mod driver;
mod error;
pub(crate) mod feature_level;
mod flush;
mod forward;
mod handshake;
mod health;
mod inbound;
mod leadership;
mod lease;
mod log_pins;
mod log_storage;
mod membership;
mod network;
pub mod node;
mod proposer;
mod quorum_monitor;
mod read_index;
mod read_queue;
mod reclaim;
mod snapshot_receiver;
mod snapshot_sender;
#[cfg(test)]
mod snapshot_tests;
mod start;
pub mod startup_check;
mod state_machine;
#[cfg(test)]
mod storage_tests;
mod supervised_runtime;
#[cfg(test)]
pub(crate) mod test_node;
mod thread;
mod types;
mod wire;

pub(crate) use core::Core;

pub use error::StartError;
pub(crate) use membership::has_live_majority;
pub(crate) use quorum_monitor::monitor_quorum;
pub use start::{BootstrapMode, NodeOptions, start};
pub(crate) use state_machine::StateMachineAdapter;
pub(crate) use thread::RaftThread;
pub(crate) use types::Types;

type RaftOf<R> = openraft::Raft<Types<R>, StateMachineAdapter>;
