//! The adapters for openraft. No other module names it: they use the [`Raft`] handle, which has no type parameters.
//!
//! - `handle`: that handle. `start`: configures and starts openraft.
//! - `types`: openraft's type configuration, and conversions. `runtime`: its async runtime.
//! - `log_storage`, `state_machine`: its storage traits.
//! - `network`, `inbound`: outgoing and incoming RPCs. `wire`: message conversion and validation.

mod handle;
mod inbound;
mod log_storage;
mod network;
mod runtime;
mod start;
mod state_machine;
#[cfg(test)]
mod tests;
mod types;
mod wire;

pub(crate) use openraft::AsyncRuntime;

pub(crate) use self::handle::{
    Config, ConfigChange, LeaderState, Raft, Status, Trigger, is_quorum,
};
pub(crate) use self::log_storage::{LogObserver, LogStorage};
pub(crate) use self::network::{LinkObserver, NetworkFactory, SnapshotSender};
pub(crate) use self::runtime::{SupervisedRuntime, executor};
pub use self::start::BootstrapMode;
pub(crate) use self::start::{Options, start};
pub(crate) use self::state_machine::{SnapshotHandle, StateMachineAdapter};
pub(crate) use self::types::EntryObserver;
