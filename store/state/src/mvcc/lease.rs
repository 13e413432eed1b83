//! Lease commands.

use holdfast_proto::command::LeaseExpiry;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseCheckpoint, LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeResponse,
};

use super::writer::Writer;
use crate::lease::LeaseChange;
use crate::schema;
use crate::schema::ColumnFamily;
use crate::types::lease_ttl::LeaseTtl;
use crate::types::response::RequestError;

impl Writer<'_> {
    /// Grants a lease; `index` is that of the log entry.
    pub(crate) fn lease_grant(
        &mut self,
        request: &LeaseGrantRequest,
        index: u64,
    ) -> Result<LeaseGrantResponse, RequestError> {
        // A negative TTL would count as corruption at the next start.
        let (id, ttl) = (request.id, request.ttl.max(0));
        let lease_ttl = LeaseTtl {
            ttl,
            remaining: 0,
            generation: index,
        };
        if !self.leases.grant(id, lease_ttl) {
            return Err(RequestError::LeaseExists(id));
        }
        self.put_lease(id, lease_ttl);
        self.lease_changes
            .push(LeaseChange::Granted { id, lease_ttl });
        Ok(LeaseGrantResponse {
            header: self.header(),
            id,
            ttl,
            error: String::new(),
        })
    }

    /// Revokes an expired lease, unless its id has since been granted again.
    pub(crate) fn lease_expire(
        &mut self,
        expiry: &LeaseExpiry,
    ) -> Result<LeaseRevokeResponse, RequestError> {
        let lease = self.leases.lease_ttl(expiry.id);
        if lease.is_some_and(|lease| lease.generation != expiry.generation) {
            return Err(RequestError::LeaseNotFound(expiry.id));
        }
        self.lease_revoke(expiry.id)
    }

    /// Revokes a lease and deletes its keys, in order, in one revision.
    pub(crate) fn lease_revoke(&mut self, id: i64) -> Result<LeaseRevokeResponse, RequestError> {
        let keys = self
            .leases
            .revoke(id)
            .ok_or(RequestError::LeaseNotFound(id))?;
        for key in &keys {
            self.delete(key);
        }
        self.batch
            .delete(ColumnFamily::Meta, |out| schema::put_lease_key(out, id));
        self.lease_changes.push(LeaseChange::Revoked { id });
        Ok(LeaseRevokeResponse {
            header: self.header(),
        })
    }

    /// Checkpoints the remaining TTL of leases. Ignores leases that no longer exist.
    pub(crate) fn lease_checkpoint(&mut self, checkpoints: &[LeaseCheckpoint]) {
        for checkpoint in checkpoints {
            let id = checkpoint.id;
            if let Some(lease_ttl) = self.leases.checkpoint(id, checkpoint.remaining_ttl) {
                self.put_lease(id, lease_ttl);
                self.lease_changes
                    .push(LeaseChange::Checkpointed { id, lease_ttl });
            }
        }
    }

    fn put_lease(&mut self, id: i64, lease_ttl: LeaseTtl) {
        self.batch.put(
            ColumnFamily::Meta,
            |out| schema::put_lease_key(out, id),
            |out| schema::put_lease(out, id, lease_ttl),
        );
    }
}
