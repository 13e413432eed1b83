//! The `holdfast` binary.

use std::process::ExitCode;

// Overrides `malloc` for both Rust and RocksDB. As `#[global_allocator]` it would take its slower aligned path.
use mimalloc as _;

fn main() -> ExitCode {
    holdfast_server::cli::main()
}
