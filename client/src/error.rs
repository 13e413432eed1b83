//! Errors, classified by whether the request was applied. Only this module interprets gRPC statuses.

use std::error::Error as StdError;

use tonic::{ConnectError, Status};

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
const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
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

/// An error from the client. [`outcome`](Error::outcome) reports whether the request was applied.
///
/// ```
/// use holdfast_client::{Error, Outcome};
///
/// fn is_safe_to_retry(error: &Error) -> bool {
///     error.outcome() == Outcome::NotApplied
/// }
/// # let message = "etcdserver: leader changed".to_owned();
/// # assert!(!is_safe_to_retry(&Error::Unknown { message }));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An endpoint, certificate or other client option is invalid.
    #[error("{message}")]
    Config {
        /// A description of the problem.
        message: String,
    },

    /// The server rejected the request, and retrying it unchanged will not help. Nothing was written.
    #[error("request rejected: {message}")]
    Rejected {
        /// The gRPC status code.
        code: Code,
        /// The server's error message.
        message: String,
    },

    /// The requested revision has been compacted. Read the current state and continue from there.
    #[error("the revision has been compacted")]
    Compacted,

    /// The request had no effect but may succeed later. The client has already retried until its timeout.
    #[error("request not applied: {message}")]
    NotApplied {
        /// The error from the server or the transport.
        message: String,
    },

    /// The request was applied, but the response is unusable.
    #[error("request applied, but the response is unusable: {message}")]
    BadResponse {
        /// A description of the problem.
        message: String,
    },

    /// There was no conclusive response: a write may have been applied, or may still be. Read the keys before retrying.
    #[error("outcome unknown: {message}")]
    Unknown {
        /// The error from the server or the transport.
        message: String,
    },

    /// The lease has expired or been revoked, along with any lock or leadership that it held. Nothing was written.
    #[error("the lease was lost")]
    LeaseLost,

    /// The value of a key cannot be decoded or encoded. Nothing was written.
    #[error("invalid value for key {key}: {message}")]
    InvalidValue {
        /// The key.
        key: String,
        /// A description of the problem.
        message: String,
    },
}

/// The gRPC status code of a rejected request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Code {
    /// The request is invalid regardless of the store's state. This includes a wrong password.
    InvalidArgument,
    /// The lease or member does not exist.
    NotFound,
    /// The entity to be created already exists.
    AlreadyExists,
    /// The user lacks the required permission.
    PermissionDenied,
    /// The request has no valid credentials.
    Unauthenticated,
    /// The cluster is not in a state that allows the request.
    FailedPrecondition,
    /// The revision does not exist yet.
    OutOfRange,
    /// The request or its response is too large.
    ResourceExhausted,
    /// The server does not implement the request.
    Unimplemented,
    /// The cluster has detected data corruption and rejects all writes.
    DataLoss,
}

impl Code {
    /// Converts a code that indicates a definite rejection.
    fn from_wire(code: tonic::Code) -> Option<Code> {
        Some(match code {
            tonic::Code::InvalidArgument => Code::InvalidArgument,
            tonic::Code::NotFound => Code::NotFound,
            tonic::Code::AlreadyExists => Code::AlreadyExists,
            tonic::Code::PermissionDenied => Code::PermissionDenied,
            tonic::Code::Unauthenticated => Code::Unauthenticated,
            tonic::Code::FailedPrecondition => Code::FailedPrecondition,
            tonic::Code::OutOfRange => Code::OutOfRange,
            tonic::Code::ResourceExhausted => Code::ResourceExhausted,
            tonic::Code::Unimplemented => Code::Unimplemented,
            tonic::Code::DataLoss => Code::DataLoss,
            _ => return None,
        })
    }
}

impl Error {
    /// Returns whether the request was applied.
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::BadResponse { .. } => Outcome::Applied,
            Error::Unknown { .. } => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }

    /// Returns whether the same request may succeed later.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Error::NotApplied { .. } | Error::Unknown { .. })
    }

    /// Classifies the status of a failed call.
    ///
    /// A status with a source was synthesized by this client from a transport error. Its code may look like a server
    /// response (HTTP/2's ENHANCE_YOUR_CALM becomes ResourceExhausted), but it reveals nothing about the request. Only
    /// a failure to connect proves that the request was never sent.
    pub(crate) fn from_status(status: &Status) -> Error {
        if let Some(source) = StdError::source(status) {
            let message = chain(status.message(), source);
            return if was_never_connected(source) {
                Error::NotApplied { message }
            } else {
                Error::Unknown { message }
            };
        }
        let message = status.message().to_owned();
        if was_never_sent(status) {
            return Error::NotApplied { message };
        }
        if message.contains(HTTP_NOT_FOUND) {
            let message = format!("not an etcd client port: {message}");
            return Error::Config { message };
        }
        if message == COMPACTED {
            return Error::Compacted;
        }
        if NEVER_PROPOSED.contains(&&*message) {
            return Error::NotApplied { message };
        }
        if RESPONSE_TOO_LARGE
            .iter()
            .any(|text| message.starts_with(text))
        {
            return Error::BadResponse { message };
        }
        match Code::from_wire(status.code()) {
            Some(code) if message != NO_SPACE => Error::Rejected { code, message },
            // This includes Unavailable: a leader can fail after accepting the request.
            _ => Error::Unknown { message },
        }
    }

    /// Returns the error for a request that timed out.
    pub(crate) fn timeout() -> Error {
        Error::Unknown {
            message: "request timed out".to_owned(),
        }
    }

    /// Returns the error for a response that violates etcd's protocol.
    pub(crate) fn protocol(detail: &str) -> Error {
        Error::BadResponse {
            message: format!("etcd protocol violation: {detail}"),
        }
    }
}

/// Formats an error and its sources, omitting repeated messages.
pub(crate) fn chain(text: &str, source: &(dyn StdError + 'static)) -> String {
    let mut text = text.to_owned();
    let mut cause = Some(source);
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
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
    use std::sync::Arc;

    use super::*;

    fn classify(code: tonic::Code, message: &str) -> Error {
        Error::from_status(&Status::new(code, message))
    }

    #[test]
    fn rejection_keeps_its_code_and_message() {
        let message = "etcdserver: key is not provided".to_owned();
        assert_eq!(
            classify(tonic::Code::InvalidArgument, &message),
            Error::Rejected {
                code: Code::InvalidArgument,
                message
            }
        );
    }

    #[test]
    fn a_compacted_and_a_future_revision_are_different_errors() {
        assert_eq!(
            classify(tonic::Code::OutOfRange, COMPACTED),
            Error::Compacted
        );
        let future = "etcdserver: mvcc: required revision is a future revision";
        let future = classify(tonic::Code::OutOfRange, future);
        assert!(
            matches!(
                future,
                Error::Rejected {
                    code: Code::OutOfRange,
                    ..
                }
            ),
            "{future:?}"
        );
    }

    #[test]
    fn only_errors_before_proposal_are_not_applied() {
        for (code, message) in [
            // The code used by Holdfast, then the one used by older versions of etcd.
            (
                tonic::Code::ResourceExhausted,
                "etcdserver: too many requests",
            ),
            (tonic::Code::Unknown, "etcdserver: too many requests"),
            (tonic::Code::Unavailable, "etcdserver: no leader"),
            (tonic::Code::Unknown, "raft proposal dropped"),
            (
                tonic::Code::FailedPrecondition,
                "etcdserver: rpc not supported for learner",
            ),
        ] {
            let error = classify(code, message);
            assert!(error.is_transient(), "{error:?}");
            assert_eq!(error.outcome(), Outcome::NotApplied, "{message}");
        }
        for (code, message) in [
            (tonic::Code::Unavailable, "etcdserver: leader changed"),
            (tonic::Code::Unavailable, "etcdserver: request timed out"),
            (tonic::Code::Unavailable, "etcdserver: server stopped"),
            (tonic::Code::ResourceExhausted, NO_SPACE),
            (tonic::Code::DeadlineExceeded, ""),
            (tonic::Code::Internal, ""),
            (tonic::Code::Cancelled, ""),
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
            classify(tonic::Code::Internal, &format!("{text}{status}")).outcome()
        };
        assert_eq!(outcome("404 Not Found"), Outcome::NotApplied);
        assert_eq!(outcome("408 Request Timeout"), Outcome::Unknown);
    }

    #[test]
    fn oversized_response_means_applied() {
        let message = "grpc: trying to send message larger than max (3 vs. 2)";
        let error = classify(tonic::Code::ResourceExhausted, message);
        assert_eq!(error.outcome(), Outcome::Applied);
    }

    #[test]
    fn transport_error_means_unknown_outcome() {
        let mut status = Status::new(tonic::Code::ResourceExhausted, "h2 protocol error");
        status.set_source(Arc::new(std::io::Error::other("calm down")));
        assert_eq!(
            Error::from_status(&status),
            Error::Unknown {
                message: "h2 protocol error: calm down".to_owned()
            }
        );
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        status.set_source(Arc::new(ConnectError(Box::new(refused))));
        assert_eq!(Error::from_status(&status).outcome(), Outcome::NotApplied);
    }
}
