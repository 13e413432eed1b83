//! Benchmarks for etcd v3 clusters and for Holdfast's Kubernetes API.
//!
//! `wire` is a low-overhead client, and `load` generates load with it. `scenarios` implements the subcommands. They run
//! against an existing `cluster` or against `servers` that they start, and write a `report`.
#![warn(clippy::print_stderr)]

mod args;
mod cli;
mod cluster;
mod console;
mod latency;
mod load;
mod process;
mod report;
mod scenarios;
mod servers;
mod stop;
mod wire;

use std::process::ExitCode;

use crate::args::UsageError;
use crate::console::note;
use crate::servers::guard;
use crate::stop::Stopped;

/// The load generator shares its cores with the server, so its allocator must be cheap too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match arguments.split_first() {
        Some((first, rest)) if first == guard::COMMAND => guard::exec_guarded(rest),
        _ => cli::run(),
    };
    let Err(error) = result else {
        return ExitCode::SUCCESS;
    };
    note!("holdfast-bench: {error:#}");
    let is_interrupt = error
        .downcast_ref::<Stopped>()
        .is_some_and(Stopped::is_interrupt);
    ExitCode::from(match is_interrupt {
        true => 130,
        false if error.is::<UsageError>() => 2,
        false => 1,
    })
}
