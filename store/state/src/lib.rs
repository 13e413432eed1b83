//! The replicated state machine and everything that touches disk, as a plain synchronous library.
//!
//! A store is deterministic: it reads no clock, no random number, no network and no environment, so every member that
//! applies the same entries holds the same state and gives the same answers. It knows neither the consensus library nor
//! the transport.
//!
//! - [`Machine`] is the single writer. It applies entries in batches: evaluates them over the working index,
//!   writes one atomic engine batch, publishes a [`View`], and returns answers and change sets.
//! - [`Reader`] reads without locks: from a view's index at its revision, from the engine at older ones.
//! - [`StateEngine`] keeps bytes: [`engine::memory::MemoryEngine`] or, with the feature `rocksdb`,
//!   `engine::rocks::RocksEngine`. Neither has a write-ahead log: after a crash the state is the last flush, and
//!   the raft [`log`] replays the rest.
//! - Nothing outside [`layout`] builds a key or a stored value.
//!
//! ```
//! use std::sync::Arc;
//! use holdfast_proto::etcd::etcdserverpb::RangeRequest;
//! use holdfast_state::{Machine, Options, engine::memory::MemoryEngine};
//!
//! let machine = Machine::open(Arc::new(MemoryEngine::new()), Options::default())?;
//! let reader = machine.reader();
//! let view = reader.view();
//! let request = RangeRequest { key: "key".into(), ..Default::default() };
//! let found = reader.range(&view, &request)?.expect("the newest revision is never refused");
//! assert_eq!((view.revision, found.count), (1, 0));
//! # Ok::<(), holdfast_state::StoreError>(())
//! ```

pub mod apply;
pub mod auth;
pub mod backup;
pub mod cluster;
pub mod engine;
pub mod fs;
pub mod lease;
pub mod mutant;
pub mod mvcc;
pub mod schema;
pub mod snapshot;
pub mod types;
pub mod wal;

pub use apply::{BATCH_FORMAT, Machine, Options, Outcome, member_changes};
pub use auth::{Auth, LoginChange};
pub use cluster::alarms::Alarms;
pub use cluster::members::Members;
pub use cluster::term_history::Terms;
pub use engine::StateEngine;
pub use lease::{LeaseChange, Leases};
pub use mvcc::chosen::Chosen;
pub use mvcc::gc::{Sweep, Swept};
pub use mvcc::hash::KvHash;
pub use mvcc::history::{Change, ChangeSet, History, Previous, Version};
pub use mvcc::pins::Pin;
pub use mvcc::range::{RangeAnswer, RangeTotals};
pub use mvcc::reader::{Reader, View};
pub use mvcc::retained::{Edits, Holding};
pub use snapshot::{SnapshotName, StoredMembership};
pub use types::entry::{Entry, LogId, Membership, Payload, Vote};
pub use types::error::StoreError;
pub use types::feature_level::FEATURE_LEVEL;
pub use types::record::Record;
pub use types::response::{Answer, Answered, Operations, Refusal};
