//! The Holdfast server: serves etcd's API and the Kubernetes API from a replicated store.
//!
//! [`cli`] parses the command line into a [`Config`], and [`start()`] runs a node with it.

pub mod cli;
pub mod config;
pub mod logging;
pub mod resource;
mod signals;
pub mod start;

pub use config::Config;
pub use start::{Running, start};
