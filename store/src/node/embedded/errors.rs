//! Converts the errors of the store's parts to those of a client.

use holdfast_api::{Error, ErrorKind, Outcome};
use holdfast_state::RequestError;

use crate::membership::MembershipError;
use crate::storage::defragment::DefragmentError;
use crate::types::{NodeError, TransferLeaderError};
use crate::validation::InvalidRequest;

/// Converts the error of a request that changes nothing.
pub(in crate::node) fn read_error(error: NodeError) -> Error {
    let kind = match &error {
        NodeError::Invalid(InvalidRequest::TooLarge) | NodeError::TooLarge => ErrorKind::TooLarge,
        NodeError::Invalid(_) => ErrorKind::InvalidArgument,
        NodeError::Rejected(rejection) => match rejection {
            RequestError::Compacted { .. } => ErrorKind::Compacted,
            RequestError::FutureRevision { .. } => ErrorKind::FutureRevision,
            RequestError::LeaseNotFound(_) => ErrorKind::LeaseNotFound,
            RequestError::KeyNotFound | RequestError::EmptyKey => ErrorKind::InvalidArgument,
            RequestError::ResponseTooLarge | RequestError::TooLarge => ErrorKind::TooLarge,
            RequestError::NoSpace => ErrorKind::NoSpace,
            RequestError::Corrupt => ErrorKind::Corrupt,
            RequestError::MemberNotFound(_) | RequestError::MemberRemoved(_) => {
                ErrorKind::MemberNotFound
            }
            RequestError::PeerUrlExists(_) => ErrorKind::AlreadyExists,
            _ => ErrorKind::FailedPrecondition,
        },
        NodeError::NoSpace => ErrorKind::NoSpace,
        NodeError::Store(_) => ErrorKind::Io,
        NodeError::UnsupportedByCluster => ErrorKind::FailedPrecondition,
        NodeError::TooManyRequests | NodeError::NoLeader | NodeError::LeaderChanged => {
            ErrorKind::Unavailable
        }
        NodeError::Timeout => ErrorKind::Timeout,
        NodeError::Stopped => ErrorKind::Stopped,
    };
    Error::new(kind, error.to_string())
}

/// Converts the error of a proposal.
pub(in crate::node) fn write_error(error: NodeError) -> Error {
    let outcome = match error {
        NodeError::Invalid(_)
        | NodeError::Rejected(_)
        | NodeError::TooManyRequests
        | NodeError::NoSpace
        | NodeError::UnsupportedByCluster
        | NodeError::TooLarge
        | NodeError::NoLeader => Outcome::NotApplied,
        NodeError::LeaderChanged
        | NodeError::Timeout
        | NodeError::Stopped
        | NodeError::Store(_) => Outcome::Unknown,
    };
    read_error(error).with_outcome(outcome)
}

pub(in crate::node) fn membership_error(error: MembershipError) -> Error {
    let kind = match error {
        MembershipError::Node(error) => return write_error(error),
        MembershipError::InvalidPeerUrls => ErrorKind::InvalidArgument,
        MembershipError::MemberNotFound => ErrorKind::MemberNotFound,
        MembershipError::LearnerNotReady => ErrorKind::LearnerNotReady,
        MembershipError::Unhealthy => ErrorKind::Unavailable,
        MembershipError::NoPeerPort | MembershipError::NotEnoughStarted => {
            ErrorKind::FailedPrecondition
        }
    };
    Error::new(kind, error.to_string())
}

pub(in crate::node) fn defragment_error(error: DefragmentError) -> Error {
    match error {
        DefragmentError::NoSpace(_) => Error::new(ErrorKind::NoSpace, error.to_string()),
        DefragmentError::Failed(_) => Error::new(ErrorKind::Io, error.to_string()),
    }
}

pub(super) fn transfer_error(error: TransferLeaderError) -> Error {
    match error {
        TransferLeaderError::Timeout => {
            Error::new(ErrorKind::Timeout, error.to_string()).with_outcome(Outcome::Unknown)
        }
        _ => Error::new(ErrorKind::FailedPrecondition, error.to_string()),
    }
}
