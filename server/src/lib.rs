//! The Holdfast server: serves etcd's API and the Kubernetes API from a replicated store.
//!
//! `cli` parses the command line into a [`Config`], and [`start()`] runs a node with it.
#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, reason = "only the commands use some of the code")
)]

#[cfg(feature = "cli")]
pub mod cli;
pub mod config;
#[cfg(feature = "cli")]
mod envtest;
mod kube_storage;
pub mod logging;
mod managed;
mod pki;
mod probe;
pub mod serve;
mod shell;
mod signals;
mod ui;

pub use config::Config;
pub use serve::{Running, start};
