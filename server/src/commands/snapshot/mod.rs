//! `holdfast snapshot`: checks snapshot files, makes data folders of them, and saves them from a running member.

mod restore;
mod save;
mod status;

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use holdfast_store::backup::{self, Failure, file};

use crate::config::SnapshotCommand;
use crate::text::human;

/// How often long work reports its progress.
const SAY_EVERY: Duration = Duration::from_secs(2);

/// Carries out a command; says on standard error why it failed.
pub fn run(command: &SnapshotCommand) -> ExitCode {
    let done = match command {
        SnapshotCommand::Status { file, format } => status::run(file, *format),
        SnapshotCommand::Restore(options) => restore::run(options),
        SnapshotCommand::Save {
            file,
            endpoint,
            tls,
        } => save::run(file, endpoint, tls.as_deref()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&holdfast_store::types::error_chain(&*error));
            ExitCode::FAILURE
        }
    }
}

/// A line on standard error, which may be closed.
fn say(text: &str) {
    let _ = writeln!(io::stderr(), "holdfast snapshot: {text}");
}

/// Reports the progress of long work now and then.
struct Progress {
    last: Instant,
}

impl Progress {
    fn new() -> Self {
        Self {
            last: Instant::now(),
        }
    }

    fn tell(&mut self, text: impl FnOnce() -> String) {
        if self.last.elapsed() >= SAY_EVERY {
            self.last = Instant::now();
            say(&text());
        }
    }
}

/// Returns a callback that prints notes immediately and progress at intervals.
fn reporter() -> impl FnMut(backup::Progress<'_>) {
    let mut progress = Progress::new();
    move |event| match event {
        backup::Progress::Verifying { bytes, total } => {
            progress.tell(|| format!("checking the digest: {} of {}", human(bytes), human(total)))
        }
        backup::Progress::Importing {
            versions,
            bytes,
            total,
        } => progress.tell(|| {
            format!(
                "imported {versions} versions, {} of {}",
                human(bytes),
                human(total)
            )
        }),
        backup::Progress::Note(note) => say(note),
    }
}
