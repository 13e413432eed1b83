//! Generates files in `data/` from upstream sources. `data/README.md` explains where to get them.

mod enums;
mod protobuf;
mod roles;
mod schemas;

use std::error::Error;
use std::process::ExitCode;

const USAGE: &str = "usage: import schemas <_definitions.json> <directory of a Go module>...\n       import protobuf <directory of a Go module>...\n       import roles <directory of k8s.io/kubernetes>";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result: Result<(), Box<dyn Error>> = match arguments[..] {
        ["schemas", source, ref dirs @ ..] if !dirs.is_empty() => schemas::import(source, dirs),
        ["protobuf", ref dirs @ ..] if !dirs.is_empty() => protobuf::import(dirs),
        ["roles", dir] => roles::import(dir),
        _ => Err(USAGE.into()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
