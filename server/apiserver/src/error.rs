//! Errors that several modules return.

use holdfast_machinery::budget::Exceeded;
use holdfast_machinery::meta::status::{Reason, Status};

/// Replaces text that may quote a Secret or another confidential object.
pub(crate) const REDACTED: &str = "(redacted)";

/// Returns the error for a compacted revision.
pub(crate) fn resource_version_too_old(requested: i64, compacted: i64) -> Status {
    Status::new(
        Reason::Expired,
        format!("too old resource version: {requested} ({compacted})"),
    )
}

/// Returns the error for a revision that does not exist yet.
pub(crate) fn resource_version_too_large(requested: i64, current: i64) -> Status {
    Status::new(
        Reason::Timeout,
        format!("Timeout: Too large resource version: {requested}, current: {current}"),
    )
    .with_cause("ResourceVersionTooLarge", "Too large resource version", "")
    .with_retry_after(1)
}

/// The error for an unreadable object that keeps a namespace or an owner from being finalized.
pub(crate) fn blocks_deletion(key: &str) -> Status {
    Status::new(
        Reason::InternalError,
        format!("the controllers cannot read {key}; rewrite or delete that object"),
    )
}

/// The error for a read on a member that is cut off from the cluster.
pub(crate) fn cut_off() -> Status {
    let message = "this member has no quorum or cannot apply its log, so its data may be stale; try another member";
    Status::new(Reason::ServiceUnavailable, message).with_retry_after(1)
}

/// Returns the error for an unreadable database. The member logs the cause and stops.
pub(crate) fn storage_unreadable() -> Status {
    Status::new(
        Reason::InternalError,
        "the database cannot be read; see the server's log",
    )
}

/// Returns the error for a write that ran out of budget before it was committed.
pub(crate) fn budget_exceeded(limit: Exceeded) -> Status {
    let resource = match limit {
        Exceeded::Memory => "memory",
        Exceeded::Work => "CPU time",
    };
    let message = format!(
        "processing the object takes too much {resource}, so it was not written; use fewer items or shorter values"
    );
    Status::new(Reason::RequestEntityTooLarge, message)
}

/// Returns the error for an exhausted IP or port range.
pub(crate) fn range_exhausted(message: &str) -> Status {
    Status::new(Reason::InternalError, message)
}

/// Returns the error for a signing key that is missing or corrupt.
pub(crate) fn no_signing_key() -> Status {
    let message =
        "there is no usable service account signing key; the leader generates one when it starts";
    Status::new(Reason::ServiceUnavailable, message).with_retry_after(1)
}

pub(crate) fn path_not_found() -> Status {
    Status::new(
        Reason::NotFound,
        "the server could not find the requested resource",
    )
}

pub(crate) fn method_not_allowed() -> Status {
    Status::new(
        Reason::MethodNotAllowed,
        "the server does not allow this method on the requested resource",
    )
}
