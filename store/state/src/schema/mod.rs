//! Every column family, key format and stored value. Nothing outside this module encodes or decodes one.
//!
//! | family | key | value |
//! | --- | --- | --- |
//! | `kv` | escaped user key, `!mod_revision` (8 bytes BE) | op (1 byte), time (varint) and author (varint length, name) if op says so, sub-revision (varint), record |
//! | `kv`, superseded | a key as above, sub-revision (4 bytes BE) | as above |
//! | `tip` | user key | varints: mod, create, version, lease, value length |
//! | `log` | revision (8 bytes BE), sub-revision (4 bytes BE) | op (1 byte), user key |
//! | `meta` | a name | see [`META_FORMAT`], [`META_STATE`], [`META_GC_POSITION`], [`META_ALARMS`], [`META_MEMBERS`], [`META_INSTALLED`], [`META_TERMS`], `put_lease_key`, `AuthItem` and `bucket_prefix` |
//!
//! - `kv` holds each version once, latest first within a key. Escaping (0x00 becomes 0x00 0xFF, the terminator is 0x00
//!   0x00) keeps keys in byte order although revisions follow them.
//! - A transaction may write a key more than once in one revision. The last of these versions has the plain `kv` key;
//!   the superseded ones directly follow it. They are visible only in the history, never to a range.
//! - `tip` ([`ColumnFamily::Index`]) persists the index: the metadata of the latest version of each live key.
//! - `log` lists the changes of each revision in order.
//! - The sub-revision is stored with each version because hashes and exports need it.
//!
//! Each column family has one file, except that `meta` has two: `meta` for our own metadata and `buckets` for items in
//! etcd's format.

mod buckets;
mod changelog;
mod index_entry;
mod kv;
mod meta;
pub(crate) mod retention;
#[cfg(test)]
mod test_data;

pub(crate) use buckets::{
    AuthItem, auth_bounds, auth_item, bucket_prefix, lease, lease_bounds, put_auth_key, put_lease,
    put_lease_key,
};
pub use changelog::{log_bound, log_key, log_value, put_log_key, put_log_value};
pub(crate) use index_entry::{decode_index_entry, put_index_entry};
pub(crate) use kv::encoded_key_field;
pub use kv::{
    KvKey, WriteInfo, kv_op, kv_parts, kv_value, kv_write_info, put_kv_after, put_kv_bound,
    put_kv_key, put_kv_prefix, put_kv_value, put_kv_value_with_info, put_superseded_kv_key,
    split_kv_key, unescape,
};
pub(crate) use meta::{
    GcPosition, gc_position, installed, put_alarms, put_gc_position, put_log_id, put_members,
    put_snapshot_meta, put_state, put_terms,
};
pub use meta::{
    META_ALARMS, META_FORMAT, META_GC_POSITION, META_INSTALLED, META_MEMBERS, META_STATE,
    META_TERMS, alarms, members, put_feature_level, state, stored_feature_level, terms,
};

/// The column families. The module documentation describes their contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnFamily {
    /// All versions of all keys.
    Kv,
    /// The metadata of the latest version of each live key: the persistent form of the index.
    Index,
    /// Changes by revision.
    Changelog,
    /// Metadata of the database.
    Meta,
}

impl ColumnFamily {
    /// All column families, in discriminant order.
    pub const ALL: [Self; 4] = [Self::Kv, Self::Index, Self::Changelog, Self::Meta];
}

/// Returns the name of a column family in the engine.
pub const fn name(family: ColumnFamily) -> &'static str {
    match family {
        ColumnFamily::Kv => "kv",
        // The name is part of the disk format.
        ColumnFamily::Index => "tip",
        ColumnFamily::Changelog => "log",
        ColumnFamily::Meta => "meta",
    }
}

/// The operation of a version; the discriminant is stored on disk.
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
