//! A Holdfast node: everything with a socket, a timer or a task.
//!
//! The services reach the rest of the node only through [`node::Node`]. Only `raft/` uses openraft, only `store` uses
//! RocksDB, and only `etcd/error.rs` holds etcd's error texts.

pub mod admission;
pub mod api_marker;
pub mod auto_compact;
mod clock_pace;
pub mod commands;
pub mod config;
pub mod data_dir;
pub mod databases;
pub mod disk_space;
pub mod etcd;
pub mod exec;
pub mod http;
pub mod identity;
pub(crate) mod lessor;
pub mod limits;
pub mod logging;
pub mod login;
pub mod members;
pub mod metrics;
pub mod node;
pub mod peer;
pub mod quota;
pub mod raft;
pub mod resource;
pub mod scrub;
mod signals;
pub mod start;
pub mod sweep;
pub mod sync_pace;
mod text;
pub mod watch;

pub use config::Config;
pub use start::{Running, start};
