//! The client with real servers: one node, three whose leader is killed again and again, and the real etcd.
//!
//! `make test-build` provides both servers. `HOLDFAST_BIN` and `ETCD` name other ones.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod controllers;
mod examples;
mod kills;
mod locks;
mod proxy;
mod runtimes;
mod servers;
mod watches;
