//! Standard output and standard error. Unlike `println!`, writing to a closed pipe does not panic, so a run that is
//! piped into `head` still deletes its keys.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write as _};

use anyhow::{Context as _, Result};

use crate::stop;

/// Prints results to standard output. A broken pipe is not an error.
pub(crate) fn print(text: impl Display) -> Result<()> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.context("writing to standard output"),
    }
}

/// Prints progress to standard error. A broken pipe stops the run, like Ctrl-C.
pub(crate) fn progress(text: impl Display) {
    if writeln!(io::stderr(), "{text}").is_err_and(|error| error.kind() == ErrorKind::BrokenPipe) {
        stop::request(stop::INTERRUPTED);
    }
}

/// `eprintln!` through [`progress`].
macro_rules! note {
    ($($argument:tt)*) => {
        $crate::console::progress(format_args!($($argument)*))
    };
}
pub(crate) use note;
