//! The networking that all of Holdfast's ports share: listeners, TLS, connection limits, response bodies and JWTs.
//!
//! A service implements [`listener::Serve`]. [`listener::Listeners`] accepts connections, detects HTTP/1.1, HTTP/2 and
//! TLS, and runs each connection on one of the single-threaded runtimes of [`shard::Shards`].

pub mod body;
pub mod dialer;
pub mod http_client;
pub mod jwt;
pub mod listener;
pub mod offload;
pub mod panics;
pub mod rlimit;
pub mod shard;
pub mod tls;
pub mod url;

/// An owned, boxed future.
pub type BoxFuture<T> = futures_util::future::BoxFuture<'static, T>;
