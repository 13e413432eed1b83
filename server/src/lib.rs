//! A Holdfast node: everything with a socket, a timer or a task.
//!
//! The services reach the rest of the node only through [`holdfast_store::raft::node::Node`]. Only `raft/` uses openraft, only `store` uses
//! RocksDB, and only `etcd/error.rs` holds etcd's error texts.

pub mod commands;
pub mod config;
pub mod logging;
pub mod resource;
mod signals;
pub mod start;
mod text;

pub use config::Config;
pub use start::{Running, start};
