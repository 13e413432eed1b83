//! `holdfast dump state`: prints the database of a node that is not running, for people or as JSON.
//!
//! Of values, only the length is printed unless they are asked for: they may be secrets.

use std::io::{self, Write as _};
use std::process::ExitCode;

use holdfast_store::storage::data_dir;

use crate::config::DumpStateOptions;

/// Prints a database to standard output. Fails if it cannot be read, is damaged or in use.
pub fn run(options: &DumpStateOptions) -> ExitCode {
    match print(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            let _ = writeln!(io::stderr(), "holdfast dump state: {text}");
            ExitCode::FAILURE
        }
    }
}

fn print(options: &DumpStateOptions) -> Result<(), String> {
    use holdfast_state::engine::rocks::RocksEngine;

    use super::DumpError;
    use super::items::Printer;

    data_dir::existing_wal(&options.data_dir, None).map_err(|error| error.to_string())?;
    if let Some(holder) = data_dir::holder(&options.data_dir) {
        return Err(format!(
            "{holder} is using {}, so the database cannot be read now: stop it, or copy the folder and dump the copy",
            options.data_dir.display()
        ));
    }
    let folder =
        data_dir::existing_database(&options.data_dir).map_err(|error| error.to_string())?;
    let engine = RocksEngine::open_read_only(&folder).map_err(|error| {
        format!(
            "cannot read the database in {}: {}",
            folder.display(),
            holdfast_store::types::error_chain(&error)
        )
    })?;
    let mut output = io::BufWriter::new(io::stdout().lock());
    let printed = Printer::new(&engine, options, &mut output).print();
    match printed.and_then(|damages| Ok(output.flush().map(|()| damages)?)) {
        Ok(0) => Ok(()),
        Ok(damages) => Err(format!(
            "{damages} damaged places; the lines with the word damage say where"
        )),
        // The reader has seen enough.
        Err(DumpError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
