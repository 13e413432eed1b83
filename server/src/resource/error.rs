//! Turns errors of the node and the store into Kubernetes' errors. This is the only place that does.

use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_state::RequestError;
use holdfast_store::types::CallError;

/// The error for a read without an answer. A read can simply be tried again.
pub(crate) fn of_read(error: CallError) -> Status {
    match error {
        CallError::Timeout | CallError::LeaderChanged | CallError::NoLeader => Status::new(
            Reason::ServiceUnavailable,
            format!("the read was not answered: {error}"),
        )
        .again_after(1),
        other => of_call(other),
    }
}

/// The error for a call without an answer. If a write may have happened, the error says so.
pub(crate) fn of_call(error: CallError) -> Status {
    let text = error.to_string();
    match error {
        CallError::Refused(refusal) => of_refusal(&refusal),
        CallError::TooManyRequests => Status::new(
            Reason::TooManyRequests,
            "too many requests are waiting; please try again later",
        )
        .again_after(1),
        CallError::NoSpace => Status::new(
            Reason::ServiceUnavailable,
            "there is no space for more data: see the alarms of the store (etcdctl alarm list), or the disk",
        )
        .again_after(10),
        CallError::NotKnownToAll => Status::new(
            Reason::ServiceUnavailable,
            format!("{text}; upgrade them first (holdfast status --cluster)"),
        ),
        CallError::TooLarge => Status::new(
            Reason::RequestEntityTooLarge,
            "etcdserver: request is too large",
        ),
        CallError::NoLeader => Status::new(
            Reason::ServiceUnavailable,
            "the cluster has no leader; nothing was written",
        )
        .again_after(1),
        CallError::LeaderChanged | CallError::Stopped | CallError::Timeout => Status::new(
            Reason::Timeout,
            format!("{text}: the change may or may not have happened"),
        )
        .again_after(1),
        CallError::Store(_) => Status::new(Reason::InternalError, text),
    }
}

/// Why the store refused a read.
pub(crate) fn of_refusal(refusal: &RequestError) -> Status {
    match refusal {
        RequestError::Compacted {
            requested,
            compacted,
        } => too_old(*requested, *compacted),
        RequestError::FutureRevision { requested, current } => too_large(*requested, *current),
        other => Status::new(Reason::InternalError, other.to_string()),
    }
}

/// The revision is compacted: its history is gone.
pub(crate) fn too_old(requested: i64, compacted: i64) -> Status {
    Status::new(
        Reason::Expired,
        format!("too old resource version: {requested} ({compacted})"),
    )
}

/// The revision does not exist yet.
pub(crate) fn too_large(requested: i64, current: i64) -> Status {
    Status::new(
        Reason::Timeout,
        format!("Timeout: Too large resource version: {requested}, current: {current}"),
    )
    .because("ResourceVersionTooLarge", "Too large resource version", "")
    .again_after(1)
}

/// The database cannot be read; the node says why and stops.
pub(crate) fn broken() -> Status {
    Status::new(
        Reason::InternalError,
        "the database cannot be read; the server's log says why",
    )
}

/// No address or port is left to give out.
pub(crate) fn exhausted(what: &str) -> Status {
    Status::new(Reason::InternalError, what)
}

/// The cluster's own key for tokens is not there yet, or is damaged.
pub(crate) fn no_key() -> Status {
    let message = "there is no usable key for the tokens of service accounts; the leader makes one at its start";
    Status::new(Reason::ServiceUnavailable, message).again_after(1)
}
