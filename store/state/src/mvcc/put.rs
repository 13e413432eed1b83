//! Put: one key, one new version.

use holdfast_proto::etcd::etcdserverpb::{PutRequest, PutResponse};

use super::range::load_record;
use super::writer::Writer;
use crate::types::error::StoreError;
use crate::types::response::RequestError;

impl Writer<'_> {
    /// Validates and applies a put.
    pub(crate) fn put(
        &mut self,
        request: &PutRequest,
    ) -> Result<Result<PutResponse, RequestError>, StoreError> {
        match self.check_put(request) {
            Ok(()) => self.put_checked(request).map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Checks the preconditions of a put. If both the lease and the key are missing, etcd reports the lease.
    pub(crate) fn check_put(&self, request: &PutRequest) -> Result<(), RequestError> {
        // A record cannot be encoded without a key, and not every service validates its puts.
        if request.key.is_empty() {
            return Err(RequestError::EmptyKey);
        }
        if request.lease != 0 && self.leases.lease_ttl(request.lease).is_none() {
            return Err(RequestError::LeaseNotFound(request.lease));
        }
        if (request.ignore_value || request.ignore_lease)
            && self.indexes.working().get(&request.key).is_none()
        {
            return Err(RequestError::KeyNotFound);
        }
        Ok(())
    }

    /// Applies a put that was checked.
    pub(crate) fn put_checked(&mut self, request: &PutRequest) -> Result<PutResponse, StoreError> {
        let prev = if request.ignore_value {
            let prev = self.indexes.working().get(&request.key);
            prev.map(|entry| load_record(self.engine, entry))
                .transpose()?
        } else {
            None
        };
        let value = prev.as_ref().map_or(&*request.value, |prev| prev.value());
        let keep_lease = request.ignore_lease;
        let lease = |prev| if keep_lease { prev } else { request.lease };
        let replaced = self.set(&request.key, value, lease);
        let prev_kv = match replaced {
            Some(entry)
                if request.prev_kv
                    && self.budget.take(entry.encoded_len())
                    && self.budget.is_needed =>
            {
                Some(load_record(self.engine, &entry)?.to_key_value())
            }
            _ => None,
        };
        Ok(PutResponse {
            header: self.header(),
            prev_kv,
        })
    }
}
