//! The Holdfast server: serves etcd's API and the Kubernetes API from a replicated store.
//!
//! `cli` parses the command line into a [`Config`], and [`start()`] runs a node with it. The cargo feature
//! `kubernetes`, which is on by default, adds the Kubernetes API.
#![cfg_attr(
    not(all(feature = "cli", feature = "kubernetes")),
    allow(dead_code, reason = "only those features use some of the code")
)]

#[cfg(feature = "cli")]
pub mod cli;
pub mod config;
#[cfg(all(feature = "cli", feature = "kubernetes"))]
mod envtest;
#[cfg_attr(not(feature = "kubernetes"), path = "kubernetes/disabled.rs")]
mod kubernetes;
pub mod logging;
mod managed;
mod pki;
mod probe;
mod response;
pub mod serve;
mod shell;
mod signals;
mod ui;

pub use config::Config;
pub use serve::{Running, start};
