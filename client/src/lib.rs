//! A client for programs that keep their state in Holdfast or in etcd: controllers, schedulers, agents.
//!
//! ```no_run
//! use holdfast_client::{Client, Keys, Update};
//!
//! # async fn example() -> Result<(), holdfast_client::Error> {
//! let client = Client::connect(["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]).await?;
//! client.put("config/color", "blue").await?;
//!
//! let mut watch = client.list_and_watch(Keys::prefix("config/"));
//! loop {
//!     match watch.next().await? {
//!         Update::State { kvs, .. } => println!("{} keys", kvs.len()),
//!         Update::Changes(events) => println!("{} changes", events.len()),
//!         Update::Progress(_) => {}
//!     }
//! }
//! # }
//! ```
//!
//! | task | API |
//! |---|---|
//! | read and write keys | [`Client::get`], [`list`](Client::list), [`put`](Client::put), [`delete`](Client::delete), [`txn`](Client::txn) |
//! | watch for changes | [`Client::watch`], [`list_and_watch`](Client::list_and_watch) |
//! | cache a prefix as Rust types | [`Client::cache`] |
//! | reconcile desired and actual state | [`Controller`] |
//! | distributed locks and leader election | [`Client::lock`], [`campaign`](Client::campaign) |
//! | ephemeral keys | [`Client::lease`] |
//! | TLS, credentials, timeouts | [`Options`] |
//! | cluster administration | [`Client::member_list`], [`status`](Client::status), [`snapshot`](Client::snapshot), [`user_add`](Client::user_add) |
//! | Kubernetes objects | `kube` (feature `kube`): a `kube::Client` with failover between members |
//!
//! # Guarantees
//!
//! - **Writes are never retried** unless the previous attempt is known to have had no effect. If the response is lost,
//!   you get [`Error::Unknown`]. [`Error::outcome`] reports for any error whether the request was applied.
//! - **Reads fail over between members** until [`Options::request_timeout`] expires.
//! - **Watches deliver every event exactly once**, across disconnects, leader changes and restarts. If the history is
//!   no longer available, they deliver the current state and a [`ResyncReason`].
//! - **Locks report when they may have been lost**, and provide a fencing token ([`Lock`]).
//! - **Any future can be dropped**, and no task outlives its handle.
//!
//! The client works with Holdfast, and with etcd 3.4.31, 3.5.13 and later; older versions can send incorrect watch
//! progress notifications. It runs on any tokio runtime and requires Rust 1.91.
//!
//! # Dependencies
//!
//! `tonic` and `holdfast-proto` (gRPC and its messages), `tokio`, `futures-util` (concurrent requests), `bytes`
//! (zero-copy keys and values), `serde` and `serde_json` (typed values), `thiserror`, and `tracing` (logs of background
//! activity). Only `bytes`, `serde` and the `Stream` trait appear in the public API.

mod auth;
mod balancer;
mod cache;
mod client;
mod cluster;
mod controller;
mod election;
mod error;
mod keys;
#[cfg(feature = "kube")]
mod kubernetes;
mod kv;
mod lease;
mod lock;
mod name_queue;
mod options;
#[doc(hidden)]
pub mod raw;
mod session;
mod stream;
mod task;
mod txn;
mod watch;
mod work_queue;

pub use auth::{Access, Permission};
pub use cache::{Cache, Changes, Entry, View};
pub use client::Client;
pub use cluster::{Alarm, AlarmType, HashKv, Member, Status};
pub use controller::{Controller, Item};
pub use election::Leaders;
pub use error::{Code, Error, Outcome};
pub use keys::Keys;
#[cfg(feature = "kube")]
pub use kubernetes::kube;
pub use kv::{DeleteResponse, KeyValue, List, ListOptions, Order, PutOptions, PutResponse};
pub use lease::{Lease, LeaseStatus};
pub use lock::Lock;
pub use options::{Credentials, Endpoints, Options, Tls};
pub use txn::{Compare, CompareOp, Op, OpResponse, Txn, TxnResponse};
pub use watch::{Event, EventType, ResyncReason, Update, Watch, WatchOptions};
