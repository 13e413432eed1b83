//! The replicated state machine and all on-disk state, as a synchronous library.
//!
//! The state machine is deterministic: it uses no clock, randomness, network or environment, so all members that apply
//! the same entries hold the same state and return the same responses. It depends on neither the consensus library nor
//! the transport.
//!
//! - [`StateMachine`] is the single writer. It applies entries in batches: evaluates them against the working index,
//!   writes one atomic engine batch, publishes a [`View`], and returns responses and change sets.
//! - [`Reader`] reads without locks: from a view's index at its revision, from the engine at older ones.
//! - [`StateEngine`] stores bytes: [`engine::memory::MemoryEngine`] or, with the feature `rocksdb`,
//!   `engine::rocks::RocksEngine`. Neither has its own write-ahead log: after a crash the state is that of the last
//!   flush, and the rest is replayed from the Raft log in [`wal`].
//! - Only [`schema`] encodes keys and stored values.
//!
//! Each module imports only those before it in this list: [`mutant`], [`types`], [`fs`], [`wal`], [`cluster`],
//! [`schema`], [`engine`], [`lease`], [`auth`], [`mvcc`], [`snapshot`], [`apply`], [`backup`].
//!
//! ```
//! use std::sync::Arc;
//! use holdfast_proto::etcd::etcdserverpb::RangeRequest;
//! use holdfast_state::{StateMachine, Options, engine::memory::MemoryEngine};
//!
//! let machine = StateMachine::open(Arc::new(MemoryEngine::new()), Options::default())?;
//! let reader = machine.reader();
//! let view = reader.view();
//! let request = RangeRequest { key: "key".into(), ..Default::default() };
//! let found = reader.range(&view, &request)?.expect("the latest revision is always readable");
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

pub use apply::{ApplyResult, BATCH_FORMAT, Options, StateMachine, member_changes};
pub use auth::{Auth, TokenChange};
pub use cluster::alarms::Alarms;
pub use cluster::members::Members;
pub use cluster::term_history::TermHistory;
pub use engine::StateEngine;
pub use lease::{LeaseChange, Leases};
pub use mvcc::gc::{GarbageCollector, GcProgress};
pub use mvcc::hash::KvHash;
pub use mvcc::history::{Change, ChangeSet, History, MAX_HISTORY_BYTES, Previous, Version};
pub use mvcc::pagination_views::EditCounts;
pub use mvcc::pagination_views::RetainedStats;
pub use mvcc::pins::Pin;
pub use mvcc::range::{RangeResult, RangeTotals};
pub use mvcc::reader::{Reader, View};
pub use mvcc::two_phase_range::SelectedKeys;
pub use types::entry::{Entry, LogId, Membership, Payload, Vote};
pub use types::error::StoreError;
pub use types::feature_level::FEATURE_LEVEL;
pub use types::record::Record;
pub use types::response::{CommandResponse, CommandResult, OperationCounts, RequestError};
pub use types::snapshot_meta::{SnapshotMeta, StoredMembership};
