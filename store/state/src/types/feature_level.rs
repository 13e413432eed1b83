//! Feature levels, which let members of different versions work together.
//!
//! Each addition to the log or the database format gets the next feature level. Every entry carries a level, and the
//! highest one applied is *the cluster's feature level*. It limits what the state may contain, so it is determined by
//! entries alone, never decreases, and is part of every copy of the database.
//!
//! The leader raises it once all members support a higher one. A version that does not support the cluster's feature
//! level can no longer participate.

use holdfast_proto::command::command::Op;
use holdfast_proto::command::{AuthChange, MemberChange};

/// The oldest supported level, at which a new cluster starts. Lower levels belong to versions that were never released.
pub const OLDEST: u32 = 10;

/// A leader appends forwarded commands only in their term and in their order, so that a follower may repeat them.
pub const ORDERED_FORWARDING: u32 = 11;

/// The command [`Op::BumpRevision`].
pub const REVISION_BUMP: u32 = 11;

/// The highest level of this version. It increases with each addition to the log, the database or the peer protocol.
pub const FEATURE_LEVEL: u32 = ORDERED_FORWARDING;

/// The level of a simulated next version, for tests. It supports one more command, [`Op::NextPut`].
#[cfg(feature = "next-version")]
pub const NEXT: u32 = FEATURE_LEVEL + 1;

/// Returns the level that a command requires, or `None` if this version does not fully know the command: an unknown
/// part decodes as missing.
pub fn required_by(op: Option<&Op>) -> Option<u32> {
    match op? {
        Op::MemberChange(MemberChange { change: None })
        | Op::AuthChange(AuthChange { change: None }) => None,
        Op::Put(_)
        | Op::DeleteRange(_)
        | Op::Txn(_)
        | Op::Compact(_)
        | Op::Alarm(_)
        | Op::MemberChange(_)
        | Op::LeaseGrant(_)
        | Op::LeaseRevoke(_)
        | Op::LeaseCheckpoints(_)
        | Op::LeaseExpiry(_)
        | Op::AuthChange(_)
        | Op::Authenticate(_) => Some(OLDEST),
        Op::BumpRevision(_) => Some(REVISION_BUMP),
        #[cfg(feature = "next-version")]
        Op::NextPut(_) => Some(NEXT),
        #[cfg(not(feature = "next-version"))]
        Op::NextPut(_) => None,
    }
}

/// Returns whether a member that supports levels up to `max_level` can apply a command. An unsupported command stops
/// every member that finds it in its log.
pub fn is_supported(op: Option<&Op>, max_level: u32) -> bool {
    required_by(op).is_some_and(|level| level <= max_level)
}

/// Returns the highest level that this process supports.
///
/// In a debug build with the feature `next-version`, the variable `HOLDFAST_NEXT_VERSION` makes the process behave as
/// the next version, so that tests need only one binary to upgrade a cluster.
pub fn max_supported() -> u32 {
    #[cfg(all(feature = "next-version", debug_assertions))]
    if std::env::var_os("HOLDFAST_NEXT_VERSION").is_some() {
        return NEXT;
    }
    FEATURE_LEVEL
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::PutRequest;

    use super::*;

    #[test]
    fn a_command_is_known_from_its_level_on() {
        let put = Op::Put(PutRequest::default());
        let next = Op::NextPut(PutRequest::default());
        assert!(is_supported(Some(&put), OLDEST) && is_supported(Some(&next), NEXT));
        assert!(!is_supported(Some(&next), FEATURE_LEVEL));
        // What a newer version added is decoded as nothing.
        let change = Op::MemberChange(MemberChange::default());
        assert!(!is_supported(None, u32::MAX) && !is_supported(Some(&change), u32::MAX));
    }
}
