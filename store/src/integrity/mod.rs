//! Detects lost, diverged and corrupt data.
//!
//! - `startup_check`: the state and the log must be consistent.
//! - `handshake`: a member must have what its peers have recorded for it. `local_member`: its side of that exchange.
//! - `divergence`: a leader's log must contain the entries that this member has applied.
//! - `corruption_check`: the members must have the same hash.
//! - `scrub`: all data on disk must match its checksums.

mod corruption_check;
mod divergence;
mod handshake;
mod local_member;
pub(crate) mod scrub;
pub(crate) mod startup_check;

pub(crate) use self::corruption_check::CorruptionChecker;
pub(crate) use self::divergence::Divergence;
pub(crate) use self::handshake::Handshakes;
pub(crate) use self::local_member::LocalState;
