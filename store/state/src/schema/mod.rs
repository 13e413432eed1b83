//! Every column family, key form and stored value. Nothing outside this module builds or reads one.
//!
//! | family | key | value |
//! | --- | --- | --- |
//! | `kv` | escaped user key, `!mod_revision` (8 bytes BE) | op (1 byte), time (varint) and author (varint length, name) if op says so, sub-revision (varint), record |
//! | `kv`, superseded | a key as above, sub-revision (4 bytes BE) | as above |
//! | `tip` | user key | varints: mod, create, version, lease, value length |
//! | `log` | revision (8 bytes BE), sub-revision (4 bytes BE) | op (1 byte), user key |
//! | `meta` | a name | see [`META_FORMAT`], [`META_STATE`], [`META_SWEPT`], [`META_ALARMS`], [`META_MEMBERS`], [`META_INSTALLED`], [`META_TERMS`], `put_lease_key`, `AuthItem` and `kept_prefix` |
//!
//! - `kv` holds each version once, newest first within a key. The escape (0x00 becomes 0x00 0xFF, the end is
//!   0x00 0x00) keeps keys in byte order although revisions follow them.
//! - A transaction may write a key more than once, in one revision. The last of these versions has the plain `kv`
//!   key; the superseded ones stand right behind it. No read at any revision shows them, only the history does.
//! - `tip` holds live keys only; it is what the index is rebuilt from.
//! - `log` gives the changes of a revision in their order.
//! - The sub-revision of a version is kept beside it because hashes and exports need it.
//!
//! Each family has its file, and `meta` has two: `meta` is what a database says of itself, `buckets` what it keeps as
//! etcd does. `varint`: how numbers are written.

mod buckets;
mod index_entry;
mod kv;
mod meta;
#[cfg(test)]
mod random;
pub(crate) mod varint;
mod wal;

pub(crate) use buckets::{
    AuthItem, auth_bounds, auth_item, kept_prefix, lease, lease_bounds, put_auth_key, put_lease,
    put_lease_key,
};
pub(crate) use index_entry::{put_tip_value, tip};
pub(crate) use kv::encoded_key_field;
pub use kv::{
    KvKey, Stamp, kv_op, kv_parts, kv_stamp, kv_value, put_kv_after, put_kv_bound, put_kv_key,
    put_kv_prefix, put_kv_value, put_stamped_kv_value, put_superseded_kv_key, split_kv_key,
    unescape,
};
pub use meta::{
    META_ALARMS, META_FORMAT, META_INSTALLED, META_MEMBERS, META_STATE, META_SWEPT, META_TERMS,
    alarms, members, put_level, state, stored_level, terms,
};
pub(crate) use meta::{
    SweptTo, installed, put_alarms, put_log_id, put_members, put_name, put_state, put_swept,
    put_terms, swept,
};
pub use wal::{log_bound, log_key, log_value, put_log_key, put_log_value};

use crate::engine::Family;

/// A family's name in the engine.
pub const fn name(family: Family) -> &'static str {
    match family {
        Family::Kv => "kv",
        Family::Tip => "tip",
        Family::Log => "log",
        Family::Meta => "meta",
    }
}

/// What a version does to its key; the number is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// Sets a value.
    Put = 0,
    /// Removes the key.
    Delete = 1,
}

impl Op {
    fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Put),
            1 => Some(Self::Delete),
            _ => None,
        }
    }
}
