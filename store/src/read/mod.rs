//! Linearizable reads.
//!
//! - `queue`: the reads that wait for a read index, or for that index to be applied.
//! - `read_index`: the protocol that obtains it.
//! - `quorum_monitor`: uses such reads to detect that this member is cut off.

mod queue;
mod quorum_monitor;
mod read_index;

pub(crate) use self::queue::ReadQueue;
pub(crate) use self::quorum_monitor::QuorumMonitor;
pub(crate) use self::read_index::ReadIndex;
