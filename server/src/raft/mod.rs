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

pub(crate) mod agreement;
pub mod apply;
#[cfg(test)]
pub(crate) mod bare;
mod batch_queue;
mod compare;
mod connectivity;
mod core;
mod driver;
mod error;
mod flush;
mod forward;
mod greetings;
mod health;
mod holds;
mod inbound;
mod leadership;
mod leases;
pub(crate) mod level;
mod log_storage;
mod membership;
mod network;
mod on_its_way;
mod past;
mod proposer;
mod reads;
mod send_snapshot;
mod start;
mod state_machine;
#[cfg(test)]
mod suite;
mod take_snapshot;
#[cfg(test)]
mod transfer;
mod types;
mod wire;

pub use core::Core;

pub use error::StartError;
pub use log_storage::{LogReader, LogStorage};
/// The runtime interface that consensus runs on; the simulation implements it.
pub use openraft::AsyncRuntime;
pub use start::{Beginning, NodeOptions, run_tokio, start};
pub use state_machine::{SnapshotHandle, StateMachine, received};
pub use types::Types;

type RaftOf<R> = openraft::Raft<Types<R>, StateMachine>;
