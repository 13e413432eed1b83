//! Compaction: advances the oldest readable revision, immediately and identically on every member.
//!
//! Each member garbage-collects the compacted revisions later, in the background.

use holdfast_proto::etcd::etcdserverpb::{CompactionRequest, CompactionResponse};

use super::writer::{Writer, header};
use crate::mvcc::MAX_REVISION;
use crate::types::response::RequestError;

impl Writer<'_> {
    /// Validates and applies a compaction.
    pub(crate) fn compact(
        &mut self,
        request: &CompactionRequest,
    ) -> Result<CompactionResponse, RequestError> {
        let requested = request.revision;
        if requested <= self.compact_revision {
            return Err(RequestError::Compacted {
                requested,
                compacted: self.compact_revision,
            });
        }
        if requested > self.revision {
            return Err(RequestError::FutureRevision {
                requested,
                current: self.revision,
            });
        }
        self.compact_revision = requested;
        Ok(CompactionResponse {
            header: header(self.revision),
        })
    }

    /// Raises the revision, and compacts all earlier ones.
    pub(crate) fn bump_revision(&mut self, by: u64) -> Result<CompactionResponse, RequestError> {
        let (current, requested) = (self.revision, self.revision.saturating_add_unsigned(by));
        if requested >= MAX_REVISION {
            return Err(RequestError::FutureRevision { requested, current });
        }
        (self.revision, self.compact_revision, self.bumped_to) =
            (requested, requested, Some(requested));
        Ok(CompactionResponse {
            header: header(requested),
        })
    }
}
