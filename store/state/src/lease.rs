//! The lease table: the TTL and attached keys of each lease.
//!
//! The writer updates leases with each batch; any thread may read them. The lessor, which has a clock, decides when a
//! lease expires and proposes a command. On disk a lease has the key and value of an item in etcd's `lease` bucket. Its
//! keys are not stored with it, because the index has the lease of every key.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use crate::engine::{StateEngine, Step};
use crate::schema;
use crate::schema::ColumnFamily;
use crate::types::error::StoreError;
use crate::types::lease_ttl::{LeaseTtl, Seconds};

/// The maximum TTL that etcd grants.
pub const MAX_TTL: Seconds = 9_000_000_000;

/// A command's effect on a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// A lease was granted.
    Granted {
        /// Its id.
        id: i64,
        /// Its TTL.
        lease_ttl: LeaseTtl,
    },
    /// A lease was revoked or has expired.
    Revoked {
        /// Its id.
        id: i64,
    },
    /// The remaining TTL of a lease was checkpointed.
    Checkpointed {
        /// Its id.
        id: i64,
        /// Its TTL.
        lease_ttl: LeaseTtl,
    },
}

/// All leases. Cheap to clone: clones share the same leases.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    table: Arc<RwLock<Table>>,
}

type Table = HashMap<i64, Lease>;

#[derive(Debug)]
struct Lease {
    lease_ttl: LeaseTtl,
    keys: BTreeSet<Bytes>,
}

impl Leases {
    /// Reads the leases of a database, without their keys.
    pub(crate) fn read(engine: &dyn StateEngine) -> Result<Self, StoreError> {
        let mut table = Table::new();
        let mut failure = None;
        let (start, revoke) = schema::lease_bounds();
        engine.scan(
            ColumnFamily::Meta,
            &start,
            Some(&revoke),
            &mut |key, value, _| match schema::lease(key, value) {
                Ok((id, lease_ttl)) => {
                    let keys = BTreeSet::new();
                    table.insert(id, Lease { lease_ttl, keys });
                    Step::Next
                }
                Err(error) => {
                    failure = Some(error);
                    Step::Stop
                }
            },
        )?;
        match failure {
            Some(error) => Err(error),
            None => Ok(Self {
                table: Arc::new(RwLock::new(table)),
            }),
        }
    }

    /// The number of leases.
    pub fn len(&self) -> usize {
        self.table.read().len()
    }

    /// Returns whether there are no leases.
    pub fn is_empty(&self) -> bool {
        self.table.read().is_empty()
    }

    /// Returns the TTL of a lease; `None` if it does not exist.
    pub fn lease_ttl(&self, id: i64) -> Option<LeaseTtl> {
        self.table.read().get(&id).map(|lease| lease.lease_ttl)
    }

    /// The keys of a lease, in their order; `None` if there is no such lease.
    pub fn keys(&self, id: i64) -> Option<Vec<Bytes>> {
        let table = self.table.read();
        table
            .get(&id)
            .map(|lease| lease.keys.iter().cloned().collect())
    }

    /// Calls `visit`, which must not access the leases, with the keys of a lease. Returns `None` if it does not exist.
    pub(crate) fn with_keys<T>(
        &self,
        id: i64,
        visit: impl FnOnce(&BTreeSet<Bytes>) -> T,
    ) -> Option<T> {
        self.table.read().get(&id).map(|lease| visit(&lease.keys))
    }

    /// Returns all leases, in arbitrary order.
    pub fn all(&self) -> Vec<(i64, LeaseTtl)> {
        let table = self.table.read();
        table
            .iter()
            .map(|(&id, lease)| (id, lease.lease_ttl))
            .collect()
    }

    /// Adds a lease; returns false if the id is taken.
    pub(crate) fn grant(&self, id: i64, lease_ttl: LeaseTtl) -> bool {
        let mut table = self.table.write();
        let is_free = !table.contains_key(&id);
        if is_free {
            let keys = BTreeSet::new();
            table.insert(id, Lease { lease_ttl, keys });
        }
        is_free
    }

    /// Removes a lease and returns its keys, in their order; `None` if there is no such lease.
    pub(crate) fn revoke(&self, id: i64) -> Option<BTreeSet<Bytes>> {
        self.table.write().remove(&id).map(|lease| lease.keys)
    }

    /// Checkpoints the remaining TTL of a lease. Returns the updated TTL, or `None` if the lease does not exist.
    pub(crate) fn checkpoint(&self, id: i64, remaining: Seconds) -> Option<LeaseTtl> {
        let mut table = self.table.write();
        let lease_ttl = &mut table.get_mut(&id)?.lease_ttl;
        lease_ttl.remaining = remaining.clamp(0, lease_ttl.ttl);
        Some(*lease_ttl)
    }

    /// Moves a key from one lease to another; 0 is no lease. A lease that does not exist holds no keys.
    pub(crate) fn move_key(&self, key: &[u8], from: i64, to: i64) {
        if from == to {
            return;
        }
        let mut table = self.table.write();
        if from != 0
            && let Some(lease) = table.get_mut(&from)
        {
            lease.keys.remove(key);
        }
        if to != 0
            && let Some(lease) = table.get_mut(&to)
        {
            // A slice of the record would keep the value in memory.
            lease.keys.insert(Bytes::copy_from_slice(key));
        }
    }

    /// Replaces all leases with those of `other`.
    pub(crate) fn replace_with(&self, other: &Self) {
        *self.table.write() = std::mem::take(&mut *other.table.write());
    }
}
