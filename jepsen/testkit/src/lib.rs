//! Test helpers shared by all packages: seeds, ports, polling, server processes, clusters and fault injection.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub mod certificates;
mod cluster;
pub mod corruption;
pub mod delay;
pub mod disk;
pub mod fault;
pub mod http;
mod node;
#[path = "../../../server/src/cli/dev/proxy.rs"]
mod partition;
mod ports;
mod programs;
#[cfg(feature = "raw")]
pub mod raw;
mod seeds;
pub mod upstream_etcd;
mod wait;

pub use cluster::{Cluster, NAMES};
pub use node::{Node, Signal};
pub use partition::PartitionProxy;
pub use ports::{free_base_port, free_port, free_ports};
pub use programs::{etcdctl, holdfast, tool, tools, workspace_binary};
pub use seeds::{each_seed, from_env, noise, repetitions, seed, seeds};
pub use wait::{Attempt, TIMEOUT, check, eventually, eventually_async, retry};
