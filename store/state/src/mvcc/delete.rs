//! Delete range: all live keys of a range, in key order, at one revision.

use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse};

use super::range::{Selection, load_record};
use super::writer::Writer;
use crate::types::error::StoreError;
use crate::types::record::IndexEntry;

impl Writer<'_> {
    /// Applies a range delete, or does nothing if its response would be too large.
    pub(crate) fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, StoreError> {
        let entries: Vec<IndexEntry> = match Selection::new(&request.key, &request.range_end) {
            Selection::Key(key) => self
                .indexes
                .working()
                .get(key)
                .cloned()
                .into_iter()
                .collect(),
            Selection::Interval(interval) => {
                self.indexes.working().range(&interval).cloned().collect()
            }
        };
        if request.prev_kv
            && !self
                .budget
                .fits(entries.iter().map(IndexEntry::encoded_len))
        {
            // The caller rejects the whole command.
            return Ok(DeleteRangeResponse::default());
        }
        let mut prev_kvs = Vec::new();
        for entry in &entries {
            if request.prev_kv && self.budget.take(entry.encoded_len()) && self.budget.is_needed {
                prev_kvs.push(load_record(self.engine, entry)?.to_key_value());
            }
            self.delete(entry.key());
        }
        let deleted = i64::try_from(entries.len()).unwrap_or(i64::MAX);
        Ok(DeleteRangeResponse {
            header: self.header(),
            deleted,
            prev_kvs,
        })
    }
}
