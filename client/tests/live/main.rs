//! Tests against real stores. Most run on each of an embedded store, a Holdfast server and etcd.
//!
//! `make test-build` provides both binaries. `HOLDFAST_BIN` and `ETCD` override their paths.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod controllers;
mod errors;
mod examples;
mod failover;
mod keys;
mod kv;
mod locks;
mod proxy;
mod runtimes;
mod servers;
mod watches;
