//! Storage errors, and their conversion to Kubernetes API errors.

use holdfast_machinery::meta::status::{Reason, Status};

use crate::error;

/// An error of a [`Storage`](super::Storage) operation.
#[derive(Clone, Debug)]
pub enum StorageError {
    /// The requested revision has been compacted.
    Compacted {
        /// The requested revision.
        requested: i64,
        /// The oldest readable revision.
        compacted: i64,
    },
    /// The requested revision does not exist yet.
    FutureRevision {
        /// The requested revision.
        requested: i64,
        /// The latest revision.
        current: i64,
    },
    /// Too many requests are queued. Nothing was written.
    TooManyRequests,
    /// The quota is exceeded or the disk is full. Nothing was written.
    NoSpace,
    /// Some members run a version that does not support the request. Nothing was written.
    Unsupported(String),
    /// The request exceeds the size limit. Nothing was written.
    TooLarge,
    /// No leader is known. Nothing was written.
    NoLeader,
    /// The request timed out, or the leader changed. A write may or may not have been applied.
    Interrupted(String),
    /// The member is shutting down. A write may or may not have been applied.
    Stopped,
    /// The database cannot be read. The implementation logs the cause.
    Unreadable,
    /// Any other error.
    Internal(String),
}

impl StorageError {
    /// Converts the error of a read barrier. Unlike a write, a read can always be retried.
    pub fn into_read_status(self) -> Status {
        let cause = match &self {
            Self::Interrupted(cause) => cause,
            Self::NoLeader => "no leader",
            Self::Stopped => "the node is stopping",
            _ => return self.into(),
        };
        Status::new(
            Reason::ServiceUnavailable,
            format!("the read failed: {cause}"),
        )
        .with_retry_after(1)
    }
}

impl From<StorageError> for Status {
    fn from(error: StorageError) -> Self {
        let unavailable = |message: &str| Self::new(Reason::ServiceUnavailable, message);
        // No `Retry-After`: client-go would repeat the write.
        let indeterminate = |cause: &str| {
            Self::new(
                Reason::Timeout,
                format!("{cause}: the change may or may not have happened"),
            )
        };
        match error {
            StorageError::Compacted { requested, compacted } => error::resource_version_too_old(requested, compacted),
            StorageError::FutureRevision { requested, current } => error::resource_version_too_large(requested, current),
            StorageError::TooManyRequests => Self::new(Reason::TooManyRequests, "too many requests are waiting; please try again later").with_retry_after(1),
            StorageError::NoSpace => unavailable("there is no space for more data: see the alarms of the store (etcdctl alarm list), or the disk").with_retry_after(10),
            StorageError::Unsupported(cause) => unavailable(&format!("{cause}; upgrade them first (holdfast status --cluster)")),
            StorageError::TooLarge => Self::new(Reason::RequestEntityTooLarge, "etcdserver: request is too large"),
            StorageError::NoLeader => unavailable("the cluster has no leader; nothing was written").with_retry_after(1),
            StorageError::Interrupted(cause) => indeterminate(&cause),
            StorageError::Stopped => indeterminate("the node is stopping"),
            StorageError::Unreadable => error::storage_unreadable(),
            StorageError::Internal(message) => Self::new(Reason::InternalError, message),
        }
    }
}
