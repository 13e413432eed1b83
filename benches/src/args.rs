//! Command-line helpers shared by all subcommands: help headings, value parsers and usage errors.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use clap::builder::RangedU64ValueParser;

/// Help headings. Options under these two do not affect the load and may hold secrets, so reports omit them.
pub(crate) const CLUSTER_HEADING: &str = "Existing cluster";
pub(crate) const OUTPUT_HEADING: &str = "Output";
pub(crate) const SERVERS_HEADING: &str = "Local servers";

/// The subcommand and the options that define its load. Reports record it so that `--compare` can detect a mismatch.
pub(crate) struct Invocation {
    pub(crate) command: String,
    pub(crate) options: String,
}

/// An invalid command line that clap cannot detect. The process exits with status 2.
#[derive(Debug)]
pub(crate) struct UsageError(pub(crate) String);

impl fmt::Display for UsageError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} (see --help)", self.0)
    }
}

impl std::error::Error for UsageError {}

/// Fails with a [`UsageError`] if the condition holds.
pub(crate) fn reject_if(condition: bool, message: impl Into<String>) -> Result<()> {
    match condition {
        true => Err(UsageError(message.into()).into()),
        false => Ok(()),
    }
}

/// Parses an integer that is at least `min`.
pub(crate) fn at_least<T: TryFrom<u64>>(min: u64) -> RangedU64ValueParser<T> {
    RangedU64ValueParser::new().range(min..)
}

/// Parses a finite number that is 0 or more.
pub(crate) fn non_negative(text: &str) -> Result<f64, &'static str> {
    let value = text.parse::<f64>().ok();
    let value = value.filter(|value| value.is_finite() && *value >= 0.0);
    value.ok_or("expected a number, 0 or more")
}

/// Parses a finite number above 0.
pub(crate) fn positive(text: &str) -> Result<f64, &'static str> {
    let value = non_negative(text).ok().filter(|value| *value > 0.0);
    value.ok_or("expected a number above 0")
}

/// Parses a number of seconds, which may have a fraction.
pub(crate) fn seconds(text: &str) -> Result<Duration, &'static str> {
    Duration::try_from_secs_f64(non_negative(text)?).map_err(|_| "too long")
}
