//! `holdfast snapshot`: verifies, restores and saves snapshot files, with the flags of etcdutl and etcdctl.

pub(super) mod restore;
pub(super) mod save;
mod status;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use holdfast_store::backup;
use holdfast_store::backup::{BackupError, file};

use self::restore::RestoreArgs;
use self::status::OutputFormat;
use super::connect::ConnectArgs;
use super::usage_error;
use crate::cli::format::format_bytes;
use crate::config::layout::Layout;

/// How often progress is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Subcommand)]
pub(super) enum SnapshotCommand {
    /// Verify a snapshot file and print its hash, revision, key count, size and storage version
    Status {
        /// The snapshot file
        file: PathBuf,
        /// The output format
        #[arg(long, short, default_value = "simple")]
        write_out: OutputFormat,
    },
    /// Create a data directory from a snapshot file
    ///
    /// Keys, revisions, versions and the uncompacted history come from the file; the cluster and member IDs are new.
    /// Restore all members of a cluster from the same file, with the same flags except for names, directories and URLs:
    /// members reject a peer with different data.
    Restore(RestoreArgs),
    /// Save a snapshot of one running member, as etcdctl does
    Save {
        /// The file to write
        file: PathBuf,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// Runs the command and reports a failure on standard error. Returns an error if the arguments conflict.
pub(super) fn run(command: &SnapshotCommand) -> Result<ExitCode, clap::Error> {
    let result = match command {
        SnapshotCommand::Status { file, write_out } => status::run(file, *write_out),
        SnapshotCommand::Restore(args) => {
            let config = args.config()?;
            Layout::new(&config.data_dir)
                .check_managed_owner()
                .map_err(usage_error)?;
            restore::run(args, &config)
        }
        SnapshotCommand::Save { file, connect } => {
            let (urls, tls) = connect.resolve()?;
            let [url] = &urls[..] else {
                return Err(usage_error(
                    "--endpoints: expected one address; a snapshot comes from one member",
                ));
            };
            save::run(file, url, tls.as_ref())
        }
    };
    Ok(match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            log(&holdfast_api::error_chain(&*error));
            ExitCode::FAILURE
        }
    })
}

/// Writes a line to standard error, ignoring errors.
fn log(message: &str) {
    let _ = writeln!(io::stderr(), "holdfast snapshot: {message}");
}

/// Rate-limits progress messages.
struct Progress {
    last: Instant,
}

impl Progress {
    fn new() -> Self {
        Self {
            last: Instant::now(),
        }
    }

    fn report(&mut self, message: impl FnOnce() -> String) {
        if self.last.elapsed() >= PROGRESS_INTERVAL {
            self.last = Instant::now();
            log(&message());
        }
    }
}

/// Returns a callback that prints notes immediately and progress at intervals.
pub(super) fn reporter() -> impl FnMut(backup::Progress<'_>) {
    let mut progress = Progress::new();
    move |event| match event {
        backup::Progress::Verifying { bytes, total } => progress.report(|| {
            format!(
                "verifying the digest: {} of {}",
                format_bytes(bytes),
                format_bytes(total)
            )
        }),
        backup::Progress::Importing {
            versions,
            bytes,
            total,
        } => progress.report(|| {
            format!(
                "imported {versions} versions, {} of {}",
                format_bytes(bytes),
                format_bytes(total)
            )
        }),
        backup::Progress::Note(note) => log(note),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Command;
    use crate::cli::tests::parse_command;

    fn parse(line: &str) -> SnapshotCommand {
        match parse_command(&format!("snapshot {line}")).unwrap() {
            Command::Snapshot(command) => command,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn flags_and_file_may_be_in_any_order_as_in_etcdutl() {
        for line in [
            "status f.db -w json",
            "status -w=json f.db",
            "status --write-out json f.db",
        ] {
            let SnapshotCommand::Status { file, write_out } = parse(line) else {
                panic!("{line}")
            };
            assert_eq!(
                (file, write_out),
                (PathBuf::from("f.db"), OutputFormat::Json)
            );
        }
        let line = "restore --skip-hash-check f.db --name a --initial-cluster a=http://h:1 \
                    --initial-advertise-peer-urls http://h:1 --bump-revision 10 --mark-compacted";
        let SnapshotCommand::Restore(args) = parse(line) else {
            panic!("{line}")
        };
        assert_eq!(args.config().unwrap().data_dir, PathBuf::from("a.etcd"));
        assert_eq!(
            (args.bump.bump_revision, args.skip_hash_check),
            (Some(10), true)
        );
        let line = "save f.db --endpoints 10.0.0.1:2379 --cacert /ca.pem";
        let SnapshotCommand::Save { connect, .. } = parse(line) else {
            panic!("{line}")
        };
        let (urls, tls) = connect.resolve().unwrap();
        assert_eq!(urls, ["https://10.0.0.1:2379"]);
        assert!(tls.is_some());
    }
}
