//! What the embedded store and the client have in common: requests, responses, errors, and the [`Backend`] trait.
//!
//! Programs use `holdfast_client::Client`, which runs on any backend. `holdfast-client` has the backend for a remote
//! cluster, and `holdfast-store` the one for a member in the same process.

mod backend;
mod error;

pub use backend::{Backend, Batch, BoxFuture, Call, Request, Response, WatchError, Watcher};
pub use error::{Error, ErrorKind, Outcome, error_chain};
