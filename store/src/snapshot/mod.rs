//! Raft snapshots, which bring a member up to date that needs purged entries.
//!
//! - `sender`, `receiver`: the transfer.
//! - `retention`: when the state is flushed, and how much of the log is kept.

mod receiver;
mod retention;
mod sender;

pub(crate) use self::receiver::SnapshotReceiver;
pub(crate) use self::retention::LogRetention;
pub(crate) use self::sender::Sender;
