//! The error type of the public API.

use std::fmt;

use holdfast_state::RequestError;

use crate::membership::MembershipError;
use crate::types::NodeError;
use crate::validation::InvalidRequest;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The category of an [`Error`], which determines how to handle it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request or the configuration is invalid. Retrying does not help.
    InvalidArgument,
    /// The request had no effect because there is no leader or the member is overloaded. It is safe to retry.
    Unavailable,
    /// The write may have been applied, or may still be. Read to find out, or retry with a comparison.
    UnknownOutcome,
    /// The revision has been compacted. Read the current state and continue from its revision.
    Compacted,
    /// The revision does not exist yet.
    FutureRevision,
    /// The lease does not exist. It may have expired.
    LeaseNotFound,
    /// The state of the cluster does not allow the request, as with a membership change that endangers the quorum.
    FailedPrecondition,
    /// The disk is full or the database has reached its quota.
    NoSpace,
    /// This member has shut down or failed. The request had no effect.
    Stopped,
    /// A file, a directory or a port cannot be used, or the data is corrupt.
    Io,
}

/// An error of the store.
#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    inner: BoxError,
}

impl Error {
    /// Returns the category of the error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub(super) fn new(kind: ErrorKind, inner: impl Into<BoxError>) -> Self {
        Self {
            kind,
            inner: inner.into(),
        }
    }

    pub(super) fn invalid(inner: impl Into<BoxError>) -> Self {
        Self::new(ErrorKind::InvalidArgument, inner)
    }

    pub(super) fn stopped() -> Self {
        Self::new(ErrorKind::Stopped, "the store has stopped")
    }

    pub(super) fn from_validation(error: InvalidRequest) -> Self {
        Self::invalid(error)
    }

    /// Classifies the error of a request that changes nothing.
    pub(super) fn from_read(error: NodeError) -> Self {
        let kind = match &error {
            NodeError::Rejected(RequestError::Compacted { .. }) => ErrorKind::Compacted,
            NodeError::Rejected(RequestError::FutureRevision { .. }) => ErrorKind::FutureRevision,
            NodeError::Rejected(RequestError::LeaseNotFound(_)) => ErrorKind::LeaseNotFound,
            NodeError::Rejected(RequestError::NoSpace) | NodeError::NoSpace => ErrorKind::NoSpace,
            NodeError::Rejected(RequestError::ResponseTooLarge) | NodeError::TooLarge => {
                ErrorKind::InvalidArgument
            }
            NodeError::Rejected(RequestError::Corrupt) | NodeError::Store(_) => ErrorKind::Io,
            NodeError::Rejected(_) | NodeError::UnsupportedByCluster => {
                ErrorKind::FailedPrecondition
            }
            NodeError::TooManyRequests
            | NodeError::NoLeader
            | NodeError::LeaderChanged
            | NodeError::Timeout => ErrorKind::Unavailable,
            NodeError::Stopped => ErrorKind::Stopped,
        };
        Self::new(kind, error)
    }

    /// Classifies the error of a proposal.
    pub(super) fn from_write(error: NodeError) -> Self {
        match error {
            NodeError::LeaderChanged
            | NodeError::Timeout
            | NodeError::Stopped
            | NodeError::Store(_) => Self::new(ErrorKind::UnknownOutcome, error),
            error => Self::from_read(error),
        }
    }

    pub(super) fn from_membership(error: MembershipError) -> Self {
        match error {
            MembershipError::Node(error) => Self::from_write(error),
            MembershipError::InvalidPeerUrls => Self::invalid(error),
            error => Self::new(ErrorKind::FailedPrecondition, error),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)?;
        if self.kind == ErrorKind::UnknownOutcome {
            f.write_str("; the write may or may not be applied")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.inner.source()
    }
}
