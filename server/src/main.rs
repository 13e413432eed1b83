//! The `holdfast` binary.

use std::io::{self, Write as _};
use std::process::ExitCode;

// It replaces `malloc`, for Rust and for RocksDB. As Rust's global allocator it would take its slower path, for aligned blocks.
use holdfast_server::commands::{dev, dump, recover, snapshot, status};
use holdfast_server::config::{self, Invocation};
use holdfast_server::{resource, start};
use mimalloc as _;

/// The exit code for a command line that is not understood, as in etcd.
const USAGE: u8 = 2;

fn main() -> ExitCode {
    match Invocation::of_process() {
        Ok(Invocation::Run(config)) => start::run(*config),
        Ok(Invocation::Dump(options)) => dump::run(&options),
        Ok(Invocation::DumpState(options)) => dump::state::run(&options),
        Ok(Invocation::Snapshot(command)) => snapshot::run(&command),
        Ok(Invocation::Recover(options)) => recover::run(&options),
        Ok(Invocation::Status(options)) => status::run(&options),
        Ok(Invocation::Kubeconfig(folder)) => resource::print_kubeconfig(&folder),
        Ok(Invocation::Dev(options)) => dev::run(&options),
        Ok(Invocation::DevRestart(options)) => dev::restart(&options),
        Ok(Invocation::Print(text)) => match io::stdout().write_all(text.as_bytes()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(_) => ExitCode::FAILURE,
        },
        Err(error) => {
            let _ = writeln!(
                io::stderr(),
                "holdfast: {error}\nRun '{}' for all flags.",
                config::help_command()
            );
            ExitCode::from(USAGE)
        }
    }
}
