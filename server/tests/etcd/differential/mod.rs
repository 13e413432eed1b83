//! Sends the same requests to Holdfast and to the real etcd, and compares every field of every response, including
//! errors.
//!
//! `SEED=` replays a run, `COMMANDS=` sets its length, `PAIRS=` sets how many server pairs run in parallel, and `ETCD=`
//! overrides the etcd binary that `.ci/tools.sh etcd` builds.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "tests may panic and print diagnostics"
)]

mod command;
mod compare;
mod connection;
mod generate;
mod limits;
mod run;
mod semantics;
mod servers;
mod streams;
mod transaction;
