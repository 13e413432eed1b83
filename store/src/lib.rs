//! An embeddable key-value store that is replicated with Raft.
//!
//! It has etcd's data model: ordered keys, a revision for every write, transactions, watches and leases. A write is
//! acknowledged once a majority of the members has synced it to disk, and reads are linearizable by default.
//!
//! ```
//! use futures_util::StreamExt;
//! use holdfast_store::{Compare, Event, Keys, Op, Store};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // With `.data_dir(path)` instead of `.in_memory()`, the data survives a restart.
//!     let store = Store::builder().in_memory().start().await?;
//!     let mut changes = store.watch(Keys::prefix("config/"));
//!
//!     let revision = store.put("config/color", "blue").await?;
//!     let color = store.get("config/color").await?.expect("it was just written");
//!     assert_eq!(color.value, "blue");
//!
//!     // Compare and swap.
//!     let response = store
//!         .txn()
//!         .when(Compare::mod_revision("config/color", revision))
//!         .then(Op::put("config/color", "green"))
//!         .await?;
//!     assert!(response.succeeded);
//!
//!     // The watch yields the events of one revision at a time.
//!     let events = changes.next().await.expect("the store is running")?;
//!     assert!(matches!(&events[0], Event::Put { kv, .. } if kv.value == "blue"));
//!
//!     store.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! # Clusters
//!
//! Every member gets its own [name](Builder::name) and [data directory](Builder::data_dir), and the same
//! [list of members](Builder::cluster). Any member accepts reads and writes. `examples/failover.rs` runs three members
//! in one process and stops their leader.
//!
//! Anyone who can connect to a plaintext peer port can read and write all data. Unless only members can reach that
//! port, use `https` URLs and [`Builder::peer_tls`].
//!
//! # Failures
//!
//! The store never retries a write. [`ErrorKind::Unavailable`] means that the request had no effect, so it is safe to
//! retry. [`ErrorKind::UnknownOutcome`] means that the write may still be applied. Some error
//! messages name the flag or the `etcdctl` command that an operator of the Holdfast server would use.
//!
//! # What the store does to your process
//!
//! It runs on its own threads, and opens no port other than the peer port. It logs through `tracing`, and installs no
//! subscriber, allocator or signal handler. Its futures need a tokio runtime with the time driver enabled.
//!
//! # Features
//!
//! - `rocksdb` (default): the on-disk engine. Without it, only [`Builder::in_memory`] works, and no C++ is compiled.

mod api;
mod apply;
mod auth;
mod backup;
mod bootstrap;
mod integrity;
pub mod internal;
mod leadership;
mod lease;
mod membership;
mod metrics;
mod node;
mod proposal;
mod raft;
mod read;
mod runtime;
mod snapshot;
mod storage;
mod transport;
mod types;
mod validation;
mod version;
mod watch;

pub use api::{
    Builder, Compare, Error, ErrorKind, Event, KeyValue, Keys, LeaseId, Member, MemberId, Op,
    OpResponse, Page, Put, Range, Revision, Status, Store, Txn, TxnResponse, Watch,
};

#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;
