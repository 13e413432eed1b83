//! `jepsen`: runs real clusters under faults and checks the recorded histories. See `docs/internals/fault-tests.md`.

use std::process::ExitCode;

fn main() -> ExitCode {
    holdfast_jepsen::cli::main(std::env::args().skip(1).collect())
}
