//! Errors, classified by whether the request was applied.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

/// Whether a failed request was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The request was not applied and never will be.
    NotApplied,
    /// The request was applied, but the response is unusable.
    Applied,
    /// The request may have been applied, or may still be. Read before you retry a write.
    Unknown,
}

/// What went wrong. Whether a write was applied is a separate question: see [`Error::outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An endpoint, certificate or other option is invalid.
    Config,
    /// No member could be reached, the cluster has no leader, or a connection or the leader failed during the request.
    Unavailable,
    /// There was no response in time.
    Timeout,
    /// The cluster has exhausted its space quota, and has raised an alarm.
    NoSpace,
    /// The cluster has detected data corruption and rejects all writes.
    Corrupt,
    /// The requested revision has been compacted. Read the current state and continue from there.
    Compacted,
    /// The requested revision does not exist yet.
    FutureRevision,
    /// Another client modified the key between this client's read and its write.
    Conflict,
    /// The lease does not exist, or has expired.
    LeaseNotFound,
    /// The lease of a lock or leadership has expired, or may have.
    LeaseLost,
    /// The member does not exist.
    MemberNotFound,
    /// The learner cannot be promoted until it has caught up.
    LearnerNotReady,
    /// The user does not exist.
    UserNotFound,
    /// The role does not exist.
    RoleNotFound,
    /// The user, role or member to be created already exists.
    AlreadyExists,
    /// The credentials are missing, wrong or expired.
    Unauthenticated,
    /// The user lacks the required permission.
    PermissionDenied,
    /// The request is invalid regardless of the store's state.
    InvalidArgument,
    /// The cluster is not in a state that allows the request.
    FailedPrecondition,
    /// The request or its response exceeds a limit.
    TooLarge,
    /// The server does not implement the request.
    Unimplemented,
    /// The response violates etcd's protocol.
    Protocol,
    /// The value of a key cannot be serialized or deserialized.
    InvalidValue,
    /// Local I/O failed, or a file, a directory or a port cannot be used.
    Io,
    /// The embedded store has shut down or failed.
    Stopped,
}

/// An error of a store or of its client. [`kind`](Error::kind) says what went wrong, and [`outcome`](Error::outcome) whether the
/// request was applied. Formatting it with `{:#}` includes its sources.
///
/// ```ignore
/// match client.put("color", "blue").await {
///     Ok(revision) => println!("written at revision {revision}"),
///     Err(error) if error.kind() == ErrorKind::PermissionDenied => println!("not allowed"),
///     Err(error) if error.outcome() == Outcome::Unknown => println!("read the key to find out"),
///     Err(error) => println!("not written: {error:#}"),
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Error {
    kind: ErrorKind,
    outcome: Outcome,
    message: String,
    source: Option<Arc<dyn StdError + Send + Sync>>,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.source().filter(|_| f.alternate()) {
            Some(source) => f.write_str(&append_sources(self.message.clone(), source))?,
            None => f.write_str(&self.message)?,
        }
        match self.outcome {
            Outcome::NotApplied => Ok(()),
            Outcome::Applied => f.write_str(" (the request was applied)"),
            Outcome::Unknown => f.write_str(" (the outcome is unknown)"),
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(self.source.as_deref()?)
    }
}

impl Error {
    /// Returns what went wrong.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether the request was applied.
    pub fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Returns whether the same request may succeed later. Check the [`outcome`](Error::outcome) before you repeat a
    /// write.
    pub fn is_transient(&self) -> bool {
        matches!(
            self.kind,
            ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::NoSpace
        )
    }

    /// Creates the error of a request that was not applied.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error {
            kind,
            outcome: Outcome::NotApplied,
            message: message.into(),
            source: None,
        }
    }

    /// Sets the outcome.
    #[must_use]
    pub fn with_outcome(mut self, outcome: Outcome) -> Error {
        self.outcome = outcome;
        self
    }

    /// Sets the cause.
    #[must_use]
    pub fn with_source(mut self, source: impl StdError + Send + Sync + 'static) -> Error {
        self.source = Some(Arc::new(source));
        self
    }
}

/// Formats an error and its sources as one line, without repeated messages.
pub fn error_chain(error: &dyn StdError) -> String {
    match error.source() {
        Some(source) => append_sources(error.to_string(), source),
        None => error.to_string(),
    }
}

fn append_sources(mut text: String, source: &(dyn StdError + 'static)) -> String {
    for error in std::iter::successors(Some(source), |error| (*error).source()) {
        let more = error.to_string();
        if text.is_empty() {
            text = more;
        } else if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
    }
    text
}
