//! The errors that the client itself produces.

use std::error::Error as StdError;

pub(crate) use holdfast_api::{Error, ErrorKind, Outcome};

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

pub(crate) fn invalid_value(key: &[u8], source: impl StdError + Send + Sync + 'static) -> Error {
    let message = format!("invalid value for key {}", key.escape_ascii());
    Error::new(ErrorKind::InvalidValue, message).with_source(source)
}
