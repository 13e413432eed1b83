//! Generates files in `data/` from the Go modules of Kubernetes. `make kubernetes-data` runs it.

mod enums;
mod protobuf;
mod roles;
mod schemas;

use std::error::Error;
use std::process::ExitCode;

const USAGE: &str =
    "usage: import <directory of k8s.io/kubernetes> <directory of a Go module with API types>...";

fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let [kubernetes, modules @ ..] = arguments else {
        return Err(USAGE.into());
    };
    if modules.is_empty() {
        return Err(USAGE.into());
    }
    let types = protobuf::Types::load(modules)?;
    schemas::import(kubernetes, &types)?;
    protobuf::import(modules, &types)?;
    roles::import(kubernetes)
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
