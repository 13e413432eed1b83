//! Keys, values and identifiers.

use std::fmt;
use std::num::{NonZeroI64, NonZeroU64};

use bytes::Bytes;
use holdfast_proto::etcd::mvccpb;

use crate::watch::end_of_prefix;

/// A point in the history of the store. Every write that changes a key creates the next revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(i64);

impl Revision {
    /// The revision of an empty store.
    pub const FIRST: Self = Self(1);

    /// Returns the revision with this number, or `None` if the number is not positive.
    pub const fn new(number: i64) -> Option<Self> {
        if number > 0 { Some(Self(number)) } else { None }
    }

    /// Returns the number of the revision.
    pub const fn get(self) -> i64 {
        self.0
    }

    /// Returns the following revision.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Wraps a revision that the state machine reported.
    pub(super) fn from_state(number: i64) -> Self {
        Self(number.max(1))
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The ID of a lease. It is displayed in hexadecimal, as etcdctl does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(NonZeroI64);

impl LeaseId {
    /// Returns the ID with this number, or `None` for zero.
    pub fn new(number: i64) -> Option<Self> {
        NonZeroI64::new(number).map(Self)
    }

    /// Returns the number of the ID.
    pub const fn get(self) -> i64 {
        self.0.get()
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The ID of a member. It is displayed in hexadecimal, as etcdctl does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub(super) u64);

impl MemberId {
    /// Returns the ID with this number, or `None` for zero.
    pub fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(|number| Self(number.get()))
    }

    /// Returns the number of the ID.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// A key with its value and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision at which the key was created.
    pub create_revision: Revision,
    /// The revision at which the key was last modified.
    pub mod_revision: Revision,
    /// The number of writes since the key was created, starting at 1.
    pub version: u64,
    /// The lease that the key is attached to.
    pub lease: Option<LeaseId>,
}

impl KeyValue {
    pub(super) fn from_proto(kv: mvccpb::KeyValue) -> Self {
        Self {
            key: kv.key,
            value: kv.value,
            create_revision: Revision::from_state(kv.create_revision),
            mod_revision: Revision::from_state(kv.mod_revision),
            version: kv.version.unsigned_abs(),
            lease: LeaseId::new(kv.lease),
        }
    }
}

/// A single key or a contiguous range of keys. Keys are ordered bytewise.
///
/// Strings and byte slices convert to a single key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    /// `key` and `range_end` follow etcd's convention, in which a single zero byte means "unbounded".
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
}

/// The smallest key. As the end of a range, it means "up to the last key".
const ZERO: Bytes = Bytes::from_static(b"\0");

impl Keys {
    /// A single key.
    pub fn one(key: impl AsRef<[u8]>) -> Self {
        Self {
            key: copy(key),
            range_end: Bytes::new(),
        }
    }

    /// All keys.
    pub fn all() -> Self {
        Self::starting_at(ZERO)
    }

    /// All keys that start with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let end = end_of_prefix(prefix.as_ref());
        Self {
            range_end: if end.is_empty() { ZERO } else { end.into() },
            ..Self::starting_at(prefix)
        }
    }

    /// All keys that are greater than or equal to `start`.
    pub fn starting_at(start: impl AsRef<[u8]>) -> Self {
        let start = copy(start);
        Self {
            key: if start.is_empty() { ZERO } else { start },
            range_end: ZERO,
        }
    }

    /// The keys from `start`, inclusive, to `end`, exclusive.
    pub fn between(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        if end.as_ref() <= start.as_ref().max(b"\0") {
            // An empty `end` or a zero byte would mean something else, so use a range that is plainly empty.
            let key = Bytes::from_static(b"\x01");
            return Self {
                range_end: key.clone(),
                key,
            };
        }
        Self {
            range_end: copy(end),
            ..Self::starting_at(start)
        }
    }
}

impl<K: AsRef<[u8]> + ?Sized> From<&K> for Keys {
    fn from(key: &K) -> Self {
        Self::one(key)
    }
}

impl From<String> for Keys {
    fn from(key: String) -> Self {
        Self::one(key)
    }
}

pub(super) fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
