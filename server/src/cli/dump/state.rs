//! `holdfast dump state`: prints the database of a stopped node as text or JSON.
//!
//! By default only the length of a value is printed, because values may be secrets.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use crate::config::layout::Layout;
use holdfast_store::data_dir;

#[derive(Debug, clap::Args)]
pub(super) struct StateArgs {
    /// The data directory of a stopped node [default: that of this machine's member, or default.etcd]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// The column family. meta: metadata; tip: live keys; kv: all versions; log: changes in order
    #[arg(long, default_value = "all", value_parser = ["all", "meta", "tip", "kv", "log"])]
    pub(super) family: String,
    /// Print only keys with this prefix
    #[arg(long)]
    pub(super) prefix: Option<String>,
    /// Print only this revision and later ones
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub(super) from_revision: i64,
    /// The maximum number of items per column family; 0 prints only the summary
    #[arg(long)]
    pub(super) limit: Option<u64>,
    /// Print values, not only their lengths
    #[arg(long)]
    pub(super) values: bool,
    /// Print one JSON object per line
    #[arg(long)]
    pub(super) json: bool,
}

/// Prints the database to standard output. Fails if it is unreadable, corrupt or in use.
pub(super) fn run(args: &StateArgs) -> ExitCode {
    match print(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            let _ = writeln!(io::stderr(), "holdfast dump state: {message}");
            ExitCode::FAILURE
        }
    }
}

fn print(args: &StateArgs) -> Result<(), String> {
    let dir = Layout::find(args.data_dir.as_deref()).data_dir;
    use holdfast_state::engine::rocks::RocksEngine;

    use super::DumpError;
    use super::items::Printer;

    data_dir::existing_wal(&dir, None).map_err(|error| error.to_string())?;
    if let Some(holder) = data_dir::lock_holder(&dir) {
        return Err(format!(
            "{holder} is using {}, so the database cannot be read now: stop it, or copy the data directory and dump the copy",
            dir.display()
        ));
    }
    let dir = data_dir::existing_database(&dir).map_err(|error| error.to_string())?;
    let engine = RocksEngine::open_read_only(&dir).map_err(|error| {
        format!(
            "cannot read the database in {}: {}",
            dir.display(),
            holdfast_api::error_chain(&error)
        )
    })?;
    let mut output = io::BufWriter::new(io::stdout().lock());
    let printed = Printer::new(&engine, args, &mut output).print();
    match printed.and_then(|corruptions| Ok(output.flush().map(|()| corruptions)?)) {
        Ok(0) => Ok(()),
        Ok(corruptions) => Err(format!(
            "found {corruptions} corrupt items; see the lines marked \"corrupt\""
        )),
        // The reader has closed the pipe.
        Err(DumpError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
