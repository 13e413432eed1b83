//! Converts gRPC statuses to errors, and determines whether the request was applied.

use std::error::Error as StdError;
use std::fmt;

use tonic::{Code, ConnectError, Status};

use crate::error::{Error, ErrorKind, Outcome};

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

/// The transport error of a status, which only lends it.
#[derive(Debug)]
struct TransportError(Status);

impl fmt::Display for TransportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.message())
    }
}

impl StdError for TransportError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source()
    }
}

/// Classifies the status of a failed call.
///
/// A status with a source was synthesized by this client from a transport error. Its code may look like a server
/// response (HTTP/2's ENHANCE_YOUR_CALM becomes ResourceExhausted), but it reveals nothing about the request. Only
/// a failure to connect proves that the request was never sent.
pub(crate) fn from_status(status: &Status) -> Error {
    let message = status.message();
    if let Some(source) = status.source() {
        let outcome = if was_never_connected(source) {
            Outcome::NotApplied
        } else {
            Outcome::Unknown
        };
        let error = Error::new(ErrorKind::Unavailable, message).with_outcome(outcome);
        return error.with_source(TransportError(status.clone()));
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

    fn classify(code: Code, message: &str) -> Error {
        from_status(&Status::new(code, message))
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
        let error = from_status(&status);
        assert_eq!(error.outcome(), Outcome::Unknown);
        assert!(
            error
                .source()
                .unwrap()
                .source()
                .unwrap()
                .is::<std::io::Error>()
        );
        assert_eq!(
            format!("{error:#}"),
            "h2 protocol error: calm down (the outcome is unknown)"
        );
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        status.set_source(Arc::new(ConnectError(Box::new(refused))));
        assert_eq!(from_status(&status).outcome(), Outcome::NotApplied);
    }
}
