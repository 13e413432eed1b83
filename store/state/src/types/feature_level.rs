//! Levels: how members of different versions work together.
//!
//! Whatever is new in the log or in the database has a level, one above all that came before. An entry carries a level,
//! and the highest one so far is the level of the state: *the cluster's level*. It says what the state may hold, so it
//! is decided by entries alone, never falls, and travels with each copy of the database.
//!
//! The leader lets it rise once all members know a higher one (`server/src/raft/level.rs`). A version that does not know
//! the cluster's level cannot take part any more.

use holdfast_proto::command::command::Op;
use holdfast_proto::command::{AuthChange, MemberChange};

/// All versions know this level. Versions from before levels were agreed on know no other.
pub const OLDEST: u32 = 4;

/// From this level on, versions of keys carry the time of their change.
pub const TIMES: u32 = 5;

/// From this level on, there are commands about users and roles.
pub const USERS: u32 = 6;

/// From this level on, versions of keys carry the name of the user who made the change.
pub const AUTHORS: u32 = 7;

/// From this level on, leases have a generation, and an expiry ends only the lease of its generation.
pub const LEASE_GENERATIONS: u32 = 8;

/// The newest level of this version. It rises with each addition to the log or the database.
pub const FEATURE_LEVEL: u32 = LEASE_GENERATIONS;

/// That of the next version, as tests have it: it knows one more command, [`Op::NextPut`].
pub const NEXT: u32 = FEATURE_LEVEL + 1;

/// The level that a command needs; none if this version does not know the command, or not all of it: an unknown part is
/// decoded as missing.
pub fn of(op: Option<&Op>) -> Option<u32> {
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
        | Op::LeaseExpiry(_) => Some(OLDEST),
        Op::AuthChange(_) | Op::Login(_) => Some(USERS),
        Op::NextPut(_) => Some(NEXT),
    }
}

/// Whether a member that knows the levels up to `newest` knows all of a command. A command that is not known stops each
/// member that finds it in its log.
pub fn is_known(op: Option<&Op>, newest: u32) -> bool {
    of(op).is_some_and(|level| level <= newest)
}

/// The newest level that this process knows.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn newest() -> u32 {
    FEATURE_LEVEL
}

/// The newest level that this process knows. In a debug build, the variable `HOLDFAST_NEXT_VERSION` makes it behave as
/// the next version, so that tests need only one binary to upgrade a cluster.
#[cfg(debug_assertions)]
pub fn newest() -> u32 {
    static IS_NEXT: std::sync::OnceLock<bool> = std::sync::OnceLock::new();
    // The store reads the environment here, and never in a release.
    if *IS_NEXT.get_or_init(|| std::env::var_os("HOLDFAST_NEXT_VERSION").is_some()) {
        NEXT
    } else {
        FEATURE_LEVEL
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::PutRequest;

    use super::*;

    #[test]
    fn a_command_is_known_from_its_level_on() {
        let put = Op::Put(PutRequest::default());
        let next = Op::NextPut(PutRequest::default());
        assert!(is_known(Some(&put), OLDEST) && is_known(Some(&next), NEXT));
        assert!(!is_known(Some(&next), FEATURE_LEVEL));
        // What a newer version added is decoded as nothing.
        let change = Op::MemberChange(MemberChange::default());
        assert!(!is_known(None, u32::MAX) && !is_known(Some(&change), u32::MAX));
    }
}
