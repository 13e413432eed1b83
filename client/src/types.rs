//! Revisions and IDs. The protocol uses 0 for "none"; this crate uses `Option`.

use std::fmt;
use std::num::{NonZeroI64, NonZeroU64};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A revision of the store. It starts at 1, and every transaction that changes a key increments it.
///
/// ```
/// use holdfast_client::Revision;
///
/// let saved = Revision::new(41).expect("it is positive");
/// assert_eq!(saved.next().get(), 42);
/// assert_eq!(Revision::new(0), None);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(i64);

impl Revision {
    /// The revision of a new, empty store.
    pub const FIRST: Revision = Revision(1);

    /// Returns `None` unless `revision` is positive.
    pub const fn new(revision: i64) -> Option<Revision> {
        if revision > 0 {
            Some(Revision(revision))
        } else {
            None
        }
    }

    /// Returns the revision as a number.
    pub const fn get(self) -> i64 {
        self.0
    }

    /// Returns the following revision.
    #[must_use]
    pub const fn next(self) -> Revision {
        Revision(self.0.saturating_add(1))
    }

    /// Returns the revision that is `count` revisions older, if there is one.
    pub fn checked_sub(self, count: u64) -> Option<Revision> {
        Revision::new(self.0.checked_sub_unsigned(count)?)
    }

    /// Converts a field that the server always sets.
    pub(crate) fn from_wire(revision: i64) -> Revision {
        Revision(revision.max(1))
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for Revision {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Revision {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Revision, D::Error> {
        let revision = Revision::new(i64::deserialize(deserializer)?);
        revision.ok_or_else(|| de::Error::custom("a revision must be positive"))
    }
}

/// The ID of a lease. Displayed in hexadecimal, as by etcdctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeaseId(NonZeroI64);

impl LeaseId {
    /// Returns `None` for 0.
    pub fn new(id: i64) -> Option<LeaseId> {
        NonZeroI64::new(id).map(LeaseId)
    }

    /// Returns the ID as a number.
    pub const fn get(self) -> i64 {
        self.0.get()
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

/// The ID of a cluster member. Displayed in hexadecimal, as by etcdctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MemberId(NonZeroU64);

impl MemberId {
    /// Returns `None` for 0.
    pub fn new(id: u64) -> Option<MemberId> {
        NonZeroU64::new(id).map(MemberId)
    }

    /// Returns the ID as a number.
    pub const fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

/// Orders the holders of a [`Lock`](crate::Lock): each has a greater token than all before it.
///
/// It is the create revision of the lock's key, so it can go backwards if the cluster is restored from a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FencingToken(pub(crate) Revision);

impl FencingToken {
    /// Returns the token as a number.
    pub const fn get(self) -> i64 {
        self.0.get()
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
