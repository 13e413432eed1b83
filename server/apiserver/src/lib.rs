//! The Kubernetes API server of Holdfast. It runs on any [`storage::Storage`], and knows neither Raft nor etcd's
//! protocol.
//!
//! The server has no state of its own: objects are keys of the store, under the names that kube-apiserver uses, and a
//! resourceVersion is a revision. Any member can therefore serve any request. Rules that need neither storage nor HTTP
//! are in `holdfast-machinery`.
//!
//! Each module imports only those before it in this list:
//!
//! - `error`, `meta`, [`faults`], [`options`], `metrics`, `flowcontrol`, `webhook`, `proxy`: shared building blocks;
//! - [`storage`]: the storage interface, the codec, the cacher and the reflector;
//! - `authentication`, `authorization`;
//! - `request`, `response`: parsed requests, content negotiation and response writers;
//! - `discovery`: the served resources and their documents; `aggregator`: extension API servers; [`audit`]: the audit log;
//! - `admission`: the admission plugins; `registry`: the verbs, and a strategy for each resource;
//! - `controllers`: the background work of the leader;
//! - `endpoints`: the filters and the handlers; `server`: [`ApiServer`], which assembles all of it.

#[cfg(panic = "abort")]
compile_error!("the API server needs `panic = \"unwind\"`, or one request could stop the process");

mod admission;
mod aggregator;
pub mod audit;
mod authentication;
mod authorization;
mod controllers;
mod discovery;
mod endpoints;
mod error;
pub mod faults;
mod flowcontrol;
mod meta;
mod metrics;
pub mod options;
mod proxy;
mod registry;
mod request;
mod response;
mod server;
mod shutdown;
pub mod storage;
mod webhook;

pub use self::discovery::ResourceSet;
pub use self::request::path::Query;
pub use self::response::bytes_response;
pub use self::server::{ApiServer, AuthConfig};
pub use endpoints::ui::UiHandler;
pub use endpoints::ui::UiRequest;
