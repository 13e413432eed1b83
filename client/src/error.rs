//! Errors, classified by whether the request was applied. Only this module interprets gRPC statuses.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use tonic::{Code, ConnectError, Status};

/// Errors that the server returns before proposing a request, so a retry is safe. They are matched by message, because
/// most share their status code with leader changes and timeouts.
const NEVER_PROPOSED: [&str; 8] = [
    "etcdserver: too many requests",
    "etcdserver: no leader",
    // A member that has no leader or is transferring leadership drops the proposal locally.
    "raft proposal dropped",
    "etcdserver: rpc not supported for learner",
    // The request was authorized against an outdated auth revision, so applying it had no effect.
    "etcdserver: revision of auth store is old",
    "etcdserver: unhealthy cluster",
    // Another member may have capacity for the watch.
    "holdfast: too many watch streams are open",
    "holdfast: there is no memory for another watcher",
];
/// Rejections that share their status code with others.
const REJECTIONS: [(&str, ErrorKind); 11] = [
    (
        "etcdserver: mvcc: required revision has been compacted",
        ErrorKind::Compacted,
    ),
    (
        "etcdserver: mvcc: required revision is a future revision",
        ErrorKind::FutureRevision,
    ),
    (
        "etcdserver: requested lease not found",
        ErrorKind::LeaseNotFound,
    ),
    ("etcdserver: member not found", ErrorKind::MemberNotFound),
    ("etcdserver: user name not found", ErrorKind::UserNotFound),
    ("etcdserver: role name not found", ErrorKind::RoleNotFound),
    (
        "etcdserver: user name already exists",
        ErrorKind::AlreadyExists,
    ),
    (
        "etcdserver: role name already exists",
        ErrorKind::AlreadyExists,
    ),
    (
        "etcdserver: Peer URLs already exists",
        ErrorKind::AlreadyExists,
    ),
    (
        "etcdserver: can only promote a learner member which is in sync with leader",
        ErrorKind::LearnerNotReady,
    ),
    ("etcdserver: request is too large", ErrorKind::TooLarge),
];
/// etcd reports these as invalid arguments.
const UNAUTHENTICATED: [&str; 2] = [
    "etcdserver: authentication failed, invalid user ID or password",
    "etcdserver: user name is empty",
];
/// If space runs out between proposal and apply, etcd applies the write and still returns this error.
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
/// The client's and the server's errors for an oversized response. The request has already been applied.
const RESPONSE_TOO_LARGE: [&str; 2] = [
    "Error, decoded message length too large",
    "grpc: trying to send message larger than max",
];

/// tonic's error when no connection could accept the request.
const NEVER_SENT: &str = "Service was not ready: ";
/// tonic's error when a plain HTTP server does not know the request path. Other HTTP statuses may come from a proxy
/// that has already forwarded the request, so they prove nothing.
const HTTP_NOT_FOUND: &str = "while receiving response with status: 404";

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
    /// An endpoint, certificate or other client option is invalid.
    Config,
    /// No member could be reached, the cluster has no leader, or a connection or the leader failed during the request.
    Unavailable,
    /// There was no response in time.
    Timeout,
    /// The cluster has exhausted its space quota, and has raised an [`Alarm`](crate::Alarm).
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
    /// Local I/O failed.
    Io,
}

/// An error from the client. [`kind`](Error::kind) says what went wrong, and [`outcome`](Error::outcome) whether the
/// request was applied. Formatting it with `{:#}` includes its sources.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) {
/// use holdfast_client::{ErrorKind, Outcome};
///
/// match client.put("color", "blue").await {
///     Ok(revision) => println!("written at revision {revision}"),
///     Err(error) if error.kind() == ErrorKind::PermissionDenied => println!("not allowed"),
///     Err(error) if error.outcome() == Outcome::Unknown => println!("read the key to find out"),
///     Err(error) => println!("not written: {error:#}"),
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Error {
    kind: ErrorKind,
    outcome: Outcome,
    message: String,
    source: Option<Source>,
}

#[derive(Clone, Debug)]
enum Source {
    /// A status only lends its source, so all of it is kept.
    Transport(Status),
    Other(Arc<dyn StdError + Send + Sync>),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.source().filter(|_| f.alternate()) {
            Some(source) => f.write_str(&chain(&self.message, source))?,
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
        match self.source.as_ref()? {
            Source::Transport(status) => status.source(),
            Source::Other(error) => Some(&**error),
        }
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
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error {
            kind,
            outcome: Outcome::NotApplied,
            message: message.into(),
            source: None,
        }
    }

    pub(crate) fn with_outcome(mut self, outcome: Outcome) -> Error {
        self.outcome = outcome;
        self
    }

    pub(crate) fn with_source(mut self, source: impl StdError + Send + Sync + 'static) -> Error {
        self.source = Some(Source::Other(Arc::new(source)));
        self
    }

    /// Classifies the status of a failed call.
    ///
    /// A status with a source was synthesized by this client from a transport error. Its code may look like a server
    /// response (HTTP/2's ENHANCE_YOUR_CALM becomes ResourceExhausted), but it reveals nothing about the request. Only
    /// a failure to connect proves that the request was never sent.
    pub(crate) fn from_status(status: &Status) -> Error {
        let message = status.message();
        if let Some(source) = status.source() {
            let mut error = Error::new(ErrorKind::Unavailable, message);
            if !was_never_connected(source) {
                error.outcome = Outcome::Unknown;
            }
            error.source = Some(Source::Transport(status.clone()));
            return error;
        }
        if was_never_sent(status) || NEVER_PROPOSED.contains(&message) {
            return Error::new(ErrorKind::Unavailable, message);
        }
        if message.contains(HTTP_NOT_FOUND) {
            let message = format!("not an etcd client port: {message}");
            return Error::new(ErrorKind::Config, message);
        }
        if RESPONSE_TOO_LARGE
            .iter()
            .any(|text| message.starts_with(text))
        {
            return Error::new(ErrorKind::TooLarge, message).with_outcome(Outcome::Applied);
        }
        if let Some(kind) = rejection(status).filter(|_| message != NO_SPACE) {
            return Error::new(kind, message);
        }
        let kind = if message == NO_SPACE {
            ErrorKind::NoSpace
        } else if status.code() == Code::DeadlineExceeded || message.contains("request timed out") {
            ErrorKind::Timeout
        } else {
            ErrorKind::Unavailable
        };
        // A leader can fail after accepting the request.
        Error::new(kind, message).with_outcome(Outcome::Unknown)
    }

    /// Returns the error for a request that timed out.
    pub(crate) fn timeout() -> Error {
        Error::new(ErrorKind::Timeout, "request timed out").with_outcome(Outcome::Unknown)
    }

    /// Returns the error for a response that violates etcd's protocol.
    pub(crate) fn protocol(detail: &str) -> Error {
        let message = format!("etcd protocol violation: {detail}");
        Error::new(ErrorKind::Protocol, message).with_outcome(Outcome::Applied)
    }

    pub(crate) fn lease_lost() -> Error {
        Error::new(ErrorKind::LeaseLost, "the lease was lost")
    }

    pub(crate) fn invalid_value(
        key: &[u8],
        source: impl StdError + Send + Sync + 'static,
    ) -> Error {
        let message = format!("invalid value for key {}", key.escape_ascii());
        Error::new(ErrorKind::InvalidValue, message).with_source(source)
    }
}

/// Returns the kind of a status that indicates a definite rejection.
fn rejection(status: &Status) -> Option<ErrorKind> {
    let message = status.message();
    if let Some((_, kind)) = REJECTIONS.iter().find(|(text, _)| *text == message) {
        return Some(*kind);
    }
    Some(match status.code() {
        _ if UNAUTHENTICATED.iter().any(|text| message.ends_with(text)) => {
            ErrorKind::Unauthenticated
        }
        Code::InvalidArgument | Code::OutOfRange => ErrorKind::InvalidArgument,
        Code::AlreadyExists => ErrorKind::AlreadyExists,
        Code::PermissionDenied => ErrorKind::PermissionDenied,
        Code::Unauthenticated => ErrorKind::Unauthenticated,
        Code::FailedPrecondition | Code::NotFound => ErrorKind::FailedPrecondition,
        Code::ResourceExhausted => ErrorKind::TooLarge,
        Code::Unimplemented => ErrorKind::Unimplemented,
        Code::DataLoss => ErrorKind::Corrupt,
        _ => return None,
    })
}

/// Appends an error and its sources to `text`, omitting repeated messages.
pub(crate) fn chain(text: &str, source: &(dyn StdError + 'static)) -> String {
    let mut text = text.to_owned();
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

/// Returns whether the request failed because no connection could accept it.
pub(crate) fn was_never_sent(status: &Status) -> bool {
    status.message().starts_with(NEVER_SENT)
}

fn was_never_connected(source: &(dyn StdError + 'static)) -> bool {
    let mut cause = Some(source);
    while let Some(error) = cause {
        if error.is::<ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(code: Code, message: &str) -> Error {
        Error::from_status(&Status::new(code, message))
    }

    #[test]
    fn rejection_keeps_its_message() {
        let message = "etcdserver: key is not provided";
        let error = classify(Code::InvalidArgument, message);
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert_eq!(error.to_string(), message);
    }

    #[test]
    fn only_errors_before_proposal_are_not_applied() {
        for (code, message) in [
            // The code used by Holdfast, then the one used by older versions of etcd.
            (Code::ResourceExhausted, "etcdserver: too many requests"),
            (Code::Unknown, "etcdserver: too many requests"),
            (Code::Unavailable, "etcdserver: no leader"),
            (Code::Unknown, "raft proposal dropped"),
            (
                Code::FailedPrecondition,
                "etcdserver: rpc not supported for learner",
            ),
        ] {
            let error = classify(code, message);
            assert!(error.is_transient(), "{error:?}");
            assert_eq!(error.outcome(), Outcome::NotApplied, "{message}");
        }
        for (code, message) in [
            (Code::Unavailable, "etcdserver: leader changed"),
            (Code::Unavailable, "etcdserver: request timed out"),
            (Code::Unavailable, "etcdserver: server stopped"),
            (Code::ResourceExhausted, NO_SPACE),
            (Code::DeadlineExceeded, ""),
            (Code::Internal, ""),
            (Code::Cancelled, ""),
        ] {
            assert_eq!(
                classify(code, message).outcome(),
                Outcome::Unknown,
                "{message}"
            );
        }
    }

    #[test]
    fn only_http_404_means_not_applied() {
        let outcome = |status: &str| {
            let text = "protocol error: received message with invalid compression flag: 123 (valid flags are 0 and 1) \
                        while receiving response with status: ";
            classify(Code::Internal, &format!("{text}{status}")).outcome()
        };
        assert_eq!(outcome("404 Not Found"), Outcome::NotApplied);
        assert_eq!(outcome("408 Request Timeout"), Outcome::Unknown);
    }

    #[test]
    fn oversized_response_means_applied() {
        let message = "grpc: trying to send message larger than max (3 vs. 2)";
        let error = classify(Code::ResourceExhausted, message);
        assert_eq!(error.outcome(), Outcome::Applied);
    }

    #[test]
    fn transport_error_means_unknown_outcome() {
        let mut status = Status::new(Code::ResourceExhausted, "h2 protocol error");
        status.set_source(Arc::new(std::io::Error::other("calm down")));
        let error = Error::from_status(&status);
        assert_eq!(error.outcome(), Outcome::Unknown);
        assert!(error.source().unwrap().is::<std::io::Error>());
        assert_eq!(
            format!("{error:#}"),
            "h2 protocol error: calm down (the outcome is unknown)"
        );
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        status.set_source(Arc::new(ConnectError(Box::new(refused))));
        assert_eq!(Error::from_status(&status).outcome(), Outcome::NotApplied);
    }
}
