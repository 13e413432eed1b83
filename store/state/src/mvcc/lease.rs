//! Commands about leases.

use holdfast_proto::command::LeaseExpiry;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseCheckpoint, LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeResponse,
};

use super::writer::Writer;
use crate::engine::Family;
use crate::lease::{LeaseChange, Term};
use crate::schema;
use crate::types::feature_level;
use crate::types::response::Refusal;

impl Writer<'_> {
    /// Adds a lease, for the entry at `index`.
    pub(crate) fn lease_grant(
        &mut self,
        request: &LeaseGrantRequest,
        index: u64,
    ) -> Result<LeaseGrantResponse, Refusal> {
        let (id, ttl) = (request.id, request.ttl);
        let generation = if self.level >= feature_level::LEASE_GENERATIONS {
            index
        } else {
            0
        };
        let term = Term {
            ttl,
            remaining: 0,
            generation,
        };
        if !self.leases.grant(id, term) {
            return Err(Refusal::LeaseExists(id));
        }
        self.put_lease(id, term);
        self.lease_changes.push(LeaseChange::Granted { id, term });
        Ok(LeaseGrantResponse {
            header: self.header(),
            id,
            ttl,
            error: String::new(),
        })
    }

    /// Ends a lease that has run out, unless its id belongs to a later grant by now.
    pub(crate) fn lease_expire(
        &mut self,
        expiry: &LeaseExpiry,
    ) -> Result<LeaseRevokeResponse, Refusal> {
        let lease = self.leases.term(expiry.id);
        if lease.is_some_and(|lease| lease.generation != expiry.generation) {
            return Err(Refusal::LeaseNotFound(expiry.id));
        }
        self.lease_end(expiry.id)
    }

    /// Ends a lease: its keys are deleted, in their order, in one revision.
    pub(crate) fn lease_end(&mut self, id: i64) -> Result<LeaseRevokeResponse, Refusal> {
        let keys = self.leases.end(id).ok_or(Refusal::LeaseNotFound(id))?;
        for key in &keys {
            self.delete(key);
        }
        self.batch
            .delete(Family::Meta, |out| schema::put_lease_key(out, id));
        self.lease_changes.push(LeaseChange::Ended { id });
        Ok(LeaseRevokeResponse {
            header: self.header(),
        })
    }

    /// Notes how much time leases have left. Ignores leases that have ended meanwhile.
    pub(crate) fn lease_checkpoint(&mut self, checkpoints: &[LeaseCheckpoint]) {
        for checkpoint in checkpoints {
            let id = checkpoint.id;
            if let Some(term) = self.leases.note(id, checkpoint.remaining_ttl) {
                self.put_lease(id, term);
                self.lease_changes.push(LeaseChange::Noted { id, term });
            }
        }
    }

    fn put_lease(&mut self, id: i64, term: Term) {
        self.batch.put(
            Family::Meta,
            |out| schema::put_lease_key(out, id),
            |out| schema::put_lease(out, id, term),
        );
    }
}
