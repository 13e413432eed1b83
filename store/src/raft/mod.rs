//! Consensus: the only folder that names openraft.
//!
//! - `types`: openraft's type configuration over the runtime, and conversions.
//! - `log_storage`, `state_machine`: the store's log and machine as openraft wants them.
//! - `proposer`, `reads`: batch commands and reads, each in a `batch_queue`; `forward`: takes batches to the leader.
//! - `level`: what may be proposed while members of different versions work together.
//! - `network`, `inbound`: what this member asks of its peers, and what it answers; `wire`: the messages.
//! - `on_its_way`: keeps openraft from taking an old answer for a new one.
//! - `greetings`: tells a member that it lost its data. `past`: whether a leader's log fits what is applied here.
//! - `compare`: whether this member holds the same as the others.
//! - `send_snapshot`, `take_snapshot`: the whole state, for a member that is far behind.
//! - `health`: how the leader sees the others. `leases`: keeps leases alive, and ends them.
//! - `connectivity`: makes a leader step down that its followers cannot use.
//! - `membership`: makes raft's configuration follow the table of members.
//! - `apply`: the worker that owns the machine. `flush`: the worker that makes its state durable.
//! - `agreement`: whether state and log belong together. `holds`: the log that must stay while a snapshot is sent.
//! - `core`: what these modules share. `start`: puts them together; `error`: why a node did not start.
//! - `driver`: looks after them while they run, and keeps the log short. `leadership`: hands leadership over.

pub mod agreement;
pub mod apply;
mod auto_compaction;
#[cfg(test)]
pub(crate) mod bare;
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
mod holds;
mod inbound;
mod inflight;
mod leadership;
mod lease;
mod log_storage;
mod membership;
mod network;
pub mod node;
mod proposer;
mod read_index;
mod snapshot_receiver;
mod snapshot_sender;
#[cfg(test)]
mod snapshot_tests;
mod start;
mod state_machine;
#[cfg(test)]
mod storage_tests;
mod thread;
mod types;
mod wire;

pub use core::Core;

pub use error::StartError;
pub use log_storage::{LogReader, LogStorage};
/// The runtime interface that consensus runs on; the simulation implements it.
pub use openraft::AsyncRuntime;
pub use start::{Beginning, NodeOptions, start};
pub use state_machine::{SnapshotHandle, StateMachineAdapter, received};
pub(crate) use thread::RaftThread;
pub use types::Types;

type RaftOf<R> = openraft::Raft<Types<R>, StateMachineAdapter>;
