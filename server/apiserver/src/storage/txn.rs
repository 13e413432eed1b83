//! Transactions.

use bytes::Bytes;

use super::codec::Encoded;
use super::keys::end_of_prefix;

/// A list of operations that are applied atomically if all compares succeed.
#[derive(Clone, Debug, Default)]
pub struct Txn {
    /// The conditions.
    pub compares: Vec<Compare>,
    /// The operations, in order.
    pub ops: Vec<Op>,
}

/// A condition of a transaction.
#[derive(Clone, Debug)]
pub enum Compare {
    /// The key has this mod revision; 0 means that it does not exist.
    ModRevision(Bytes, i64),
    /// The key exists and has this create revision.
    CreateRevision(Bytes, i64),
    /// No key in the range has a mod revision greater than this one.
    UnmodifiedSince(std::ops::Range<Bytes>, i64),
}

/// An operation of a transaction.
#[derive(Clone, Debug)]
pub enum Op {
    /// Writes a key.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Encoded,
        /// The ID of the lease to attach, or 0.
        lease: i64,
    },
    /// Deletes a key.
    Delete(Bytes),
}

fn to_bytes(key: &str) -> Bytes {
    Bytes::copy_from_slice(key.as_bytes())
}

impl Txn {
    /// Requires that a key has this mod revision, or does not exist if the revision is 0.
    pub(crate) fn compare_mod_revision(&mut self, key: &str, revision: i64) -> &mut Self {
        self.compares
            .push(Compare::ModRevision(to_bytes(key), revision));
        self
    }

    /// Like [`Self::compare_mod_revision`], unless the transaction already has that compare.
    pub(crate) fn compare_mod_revision_once(&mut self, key: &str, revision: i64) {
        let is_same = |compare: &Compare| matches!(compare, Compare::ModRevision(other, expected) if other == key && *expected == revision);
        if !self.compares.iter().any(is_same) {
            self.compare_mod_revision(key, revision);
        }
    }

    /// Requires that a key exists and has this create revision.
    pub(crate) fn compare_create_revision(&mut self, key: &str, revision: i64) -> &mut Self {
        self.compares
            .push(Compare::CreateRevision(to_bytes(key), revision));
        self
    }

    /// Requires that no key with a prefix has been written after a revision.
    pub(crate) fn compare_unmodified_since(&mut self, prefix: &str, revision: i64) -> &mut Self {
        self.compares.push(Compare::UnmodifiedSince(
            to_bytes(prefix)..end_of_prefix(prefix),
            revision,
        ));
        self
    }

    pub(crate) fn put(&mut self, key: &str, value: Encoded, lease: i64) -> &mut Self {
        self.ops.push(Op::Put {
            key: to_bytes(key),
            value,
            lease,
        });
        self
    }

    pub(crate) fn delete(&mut self, key: &str) -> &mut Self {
        self.ops.push(Op::Delete(to_bytes(key)));
        self
    }
}
