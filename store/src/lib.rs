//! An embeddable key-value store that is replicated with Raft.
//!
//! It has etcd's data model: ordered keys, a revision for every write, transactions, watches and leases. A write is
//! acknowledged once a majority of the members has synced it to disk, and reads are linearizable by default.
//!
//! Most programs need three types: [`Builder`] starts a member, [`Store`] is the running member, and `Client` from the
//! crate `holdfast-client` reads, writes and watches keys. That client also has locks, elections, caches and a
//! controller runtime, and works the same with a remote cluster.
//!
//! ```
//! use holdfast_client::{Client, Compare, Keys, Op, Txn, Update};
//! use holdfast_store::Store;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // With `.data_dir(path)` instead of `.in_memory()`, the data survives a restart.
//!     let store = Store::builder().in_memory().start().await?;
//!     let client = Client::embedded(&store);
//!     let mut watch = client.watch(Keys::prefix("config/")).await?;
//!
//!     client.put("config/color", "blue").await?;
//!     let color = client.get("config/color").await?.expect("it was just written");
//!
//!     // Compare and swap.
//!     let swap = Txn::new().when(Compare::unchanged(&color)).and_then(Op::put("config/color", "green"));
//!     assert!(client.txn(swap).await?.succeeded);
//!
//!     if let Update::Changes(events) = watch.recv().await? {
//!         assert_eq!(events[0].key(), "config/color");
//!     }
//!
//!     store.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! | task | API |
//! |---|---|
//! | add, promote and remove members | `Client::member_add_learner`, `member_promote`, `member_remove`; [`Builder::join`] |
//! | back up and restore | [`Store::save_snapshot`], [`Builder::restore`] |
//! | health and metrics | [`Store::check_health`], [`Store::status`], [`Store::metrics`], [`Store::stopped`] |
//!
//! The modules are for servers that are built on the store, such as Holdfast's own: they serve [requests](request) on
//! behalf of [callers](auth), and send records and [watch] frames without copying them.
//!
//! # Clusters
//!
//! Every member gets its own [name](Builder::name) and [data directory](Builder::data_dir), and the same
//! [list of members](Builder::cluster). Any member accepts reads and writes. `examples/scheduler.rs` is a job scheduler
//! in three processes.
//!
//! Anyone who can connect to a plaintext peer port can read and write all data. Unless only members can reach that
//! port, use `https` URLs and [`Builder::peer_tls`].
//!
//! # Failures
//!
//! A write is never repeated unless it is known to have had no effect, which [`Error::outcome`] tells. Some error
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
//! - `simulation`: runs a member on a simulated clock, disk and network.
#![cfg_attr(
    not(feature = "simulation"),
    allow(unreachable_pub, dead_code, reason = "that feature exports more")
)]

mod apply;
pub mod auth;
pub mod backup;
pub mod config;
mod integrity;
mod leadership;
mod lease;
mod membership;
pub mod metrics;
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
pub mod version;
pub mod watch;

pub use holdfast_api::{Error, ErrorKind, Outcome};
pub use node::Store;
pub use node::start::Builder;

/// Starting a member in two steps, with detailed errors: see [`Builder::open`].
pub mod start {
    pub use crate::node::start::{Opened, StartError, bind};
}

/// Requests on behalf of a caller, such as [`Store::propose`]: their context, results and detailed errors.
pub mod request {
    pub use crate::membership::MembershipError;
    pub use crate::node::{Read, Readiness, RequestContext, Timings};
    pub use crate::storage::defragment::DefragmentError;
    pub use crate::types::{
        KeepAliveResult, LeaderView, LeaseTtlStatus, NodeError, NodeStatus, PeerStatus,
        TransferLeaderError,
    };
    pub use crate::validation::{InvalidRequest, MAX_TXN_KEYS, is_read_only};
}

/// The data directory of a stopped member, for tools that inspect or recover it.
pub mod data_dir {
    pub use crate::integrity::startup_check::{CheckError, Reconciliation, StatePosition, compare};
    pub use crate::membership::ids::recovered_cluster_id;
    pub use crate::storage::data_dir::{
        DataDir, DataDirError, Identity, RecoveryDir, existing_database, existing_wal,
        is_quarantined, lineage, lock_holder, supersede,
    };
}

/// What a simulation replaces: see [`Builder::simulate`].
#[cfg(feature = "simulation")]
pub mod simulation {
    pub use crate::node::start::Environment;
    pub use crate::raft::BootstrapMode;
    pub use crate::runtime::{
        BackgroundWorker, Clock, Supervisor, SystemClock, ThreadExecutor, WorkerExecutor,
    };
    pub use crate::storage::data_dir::BootIds;
    pub use crate::storage::peer_progress::PeerProgressStore;
    pub use crate::transport::handshake::Handshaker;
    pub use crate::transport::{
        Inbound, Peer, PeerError, Request, RequestStream, Response, ResponseStream, Transport,
    };

    /// The checks that a request passes before it reaches the state machine.
    pub mod validation {
        pub use crate::validation::{delete_range, put, range, txn};
    }
}

#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;
