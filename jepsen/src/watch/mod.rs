//! Watch clients.
//!
//! - `spec`: the parameters of a watcher;
//! - `stream`: one gRPC stream and its watchers;
//! - `clients`: recorders, persistent watchers and churn clients;
//! - `compactor`: concurrent compactions.

mod clients;
mod compactor;
mod spec;
mod stream;

pub(crate) use clients::{recorder, start_watch_clients};
pub(crate) use compactor::compactor;
