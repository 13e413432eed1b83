//! The Holdfast server: serves etcd's API and the Kubernetes API from a replicated store.
//!
//! [`cli`] parses the command line into a [`Config`], and [`start()`] runs a node with it.

pub mod cli;
pub mod config;
mod envtest;
mod kube_storage;
pub mod logging;
mod probe;
pub mod serve;
mod signals;
mod ui;

pub use config::Config;
pub use serve::{Running, start};
