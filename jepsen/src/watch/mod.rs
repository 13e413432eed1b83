//! Watch clients, and the record of their responses.
//!
//! - `spec`: the parameters of a watcher;
//! - `stream`: one gRPC stream and its watchers;
//! - `clients`: recorders, persistent watchers and churn clients;
//! - `compactor`: concurrent compactions;
//! - `record`: all recorded requests and responses.

mod clients;
mod compactor;
mod record;
mod spec;
mod stream;

pub(crate) use clients::{recorder, start_watch_clients};
pub(crate) use compactor::compactor;
pub(crate) use record::{Delivery, Record, ResponseKind, Watcher};
pub(crate) use spec::WatchSpec;
