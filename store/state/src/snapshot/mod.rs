//! Snapshot transfer. A snapshot is only the metadata of the engine's last flush; its files are created when it must be
//! sent.
//!
//! - A [`Checkpoint`] is a point-in-time copy of the state, which the sender reads in chunks; its [`Manifest`] lists
//!   the files.
//! - A [`Receiver`] writes a snapshot to a staging area; [`Received`] is a complete one, which the state machine
//!   installs.
//!
//! [`Checkpoint`]: crate::engine::checkpoint::Checkpoint
//! [`Manifest`]: crate::engine::checkpoint::Manifest

mod manifest;
mod receiver;

pub use manifest::{MAX_FILES, MAX_MANIFEST_BYTES};
pub use receiver::{Position, ReceiveError, Received, ReceivedState, Receiver};
