//! `jepsen`: runs real clusters under faults and checks their answers; see `docs/jepsen.md`.

use std::process::ExitCode;

fn main() -> ExitCode {
    holdfast_jepsen::cluster::command::main(std::env::args().skip(1).collect())
}
