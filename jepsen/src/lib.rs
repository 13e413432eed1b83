//! Jepsen-style tests of real processes: Holdfast, or any server that accepts etcd's flags.
//!
//! A run starts a cluster, runs a workload while a nemesis injects faults, and checks the recorded history against the
//! final state of the members. See `docs/internals/fault-tests.md` for usage.
//!
//! - [`run`], `config`, `final_state`: one run, from its configuration to its verdict;
//! - `members`, `node`, `network`, `mount`: the processes and their environment;
//! - `workload`, `leases`, `traffic`, `watch`, `connection`: generators and clients;
//! - `nemesis`: fault injection;
//! - `history`, `model`: the recorded history and the sequential specification;
//! - `checker`: our checkers; `robustness`: those of etcd's robustness suite;
//! - `report`, `suite`, `cli`: HTML reports, suites of runs, and the command line;
//! - [`demo()`]: a narrated partition.

mod checker;
pub mod cli;
mod config;
mod connection;
mod convergence;
mod demo;
mod final_state;
mod history;
mod leases;
mod members;
mod model;
mod mount;
mod nemesis;
mod network;
mod node;
mod report;
mod robustness;
mod run;
mod shell;
mod suite;
mod traffic;
mod watch;
mod workload;
mod world;

pub use checker::{Gap, Stats, Verdict, Violation};
pub use config::RunConfig;
pub use demo::demo;
pub use run::{recheck, run};
