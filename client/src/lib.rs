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
//!     match watch.recv().await? {
//!         Update::State { kvs, .. } => println!("{} keys", kvs.len()),
//!         Update::Changes(events) => println!("{} changes", events.len()),
//!         _ => {}
//!     }
//! }
//! # }
//! ```
//!
//! | task | API |
//! |---|---|
//! | read and write keys | [`Client::get`], [`list`](Client::list), [`put`](Client::put), [`delete`](Client::delete), [`txn`](Client::txn) |
//! | typed values, compare-and-swap | [`Client::get_json`], [`put_json`](Client::put_json), [`update_json`](Client::update_json) |
//! | confine a client to a key prefix | [`Client::namespace`] |
//! | watch for changes | [`Client::watch`], [`list_and_watch`](Client::list_and_watch) |
//! | cache a prefix as Rust types | [`Client::cache`], [`Cache::index`] |
//! | reconcile desired and actual state | [`Controller`] |
//! | distributed locks and leader election | [`Client::lock`], [`campaign`](Client::campaign) |
//! | ephemeral keys | [`Client::lease`] |
//! | run on a store in the same process | [`Client::embedded`] |
//! | TLS, credentials, timeouts | [`Options`], [`Client::from_env`] |
//! | cluster administration | [`Client::member_list`], [`status`](Client::status), [`snapshot`](Client::snapshot), [`user_add`](Client::user_add) |
//! | Kubernetes objects | `kube` (feature `kube`): a `kube::Client` with failover between members |
//!
//! # Guarantees
//!
//! - **Writes are never retried** unless the previous attempt is known to have had no effect. [`Error::outcome`]
//!   reports for any error whether the request was applied. If the response is lost, it is [`Outcome::Unknown`].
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
//! Only `bytes`, `serde`, tokio's `AsyncWrite` and the `Stream` trait appear in the public API, and `kube` with its
//! feature. The error types come from `holdfast-api`, which `holdfast-store` shares.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod auth;
mod cache;
mod client;
mod cluster;
mod controller;
mod election;
mod embedded;
mod env;
mod error;
mod json;
mod keys;
#[cfg(feature = "kube")]
mod kubernetes;
mod kv;
mod lease;
mod lock;
mod name_queue;
mod namespace;
mod options;
mod remote;
mod task;
mod txn;
mod types;
mod watch;

pub use auth::{Access, Permission};
pub use cache::{Cache, Changes, Index, View};
pub use client::Client;
pub use cluster::{Alarm, AlarmType, HashKv, Member, Status};
pub use controller::{Action, Controller, Failure, Item, Metrics};
pub use election::Leaders;
pub use holdfast_api::{Error, ErrorKind, Outcome};
pub use json::Entry;
pub use keys::Keys;
#[cfg(feature = "kube")]
pub use kubernetes::{kube, kube_from_config};
pub use kv::{
    DeleteOptions, DeleteResponse, KeyValue, List, ListOptions, Order, PutOptions, PutResponse,
};
pub use lease::{Lease, LeaseStatus};
pub use lock::Lock;
pub use options::{Endpoints, Options};
pub use txn::{Compare, CompareOp, Op, OpResponse, Txn, TxnResponse};
pub use types::{FencingToken, LeaseId, MemberId, Revision};
pub use watch::{Event, ResyncReason, Update, Watch, WatchOptions};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
