//! Responses to ranges that are too large to read on the connection's thread. They are read page by page on other
//! threads while they are sent.
//!
//! The message length is sent first, so the keys are selected up front. At most one page of values is in memory.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use holdfast_net::body::Chunks;
use holdfast_net::offload::Offload;
use holdfast_state::SelectedKeys;
use holdfast_store::Store;
use tokio::sync::OwnedSemaphorePermit;

use crate::grpc::Status;
use crate::grpc::codec::{RangeEncoder, RangeSummary, ResponseStream};
use crate::service::store_failure;

/// The unsent part of a response.
pub(super) struct LargeRange {
    store: Store,
    offload: Arc<Offload>,
    selected: Arc<SelectedKeys>,
    /// The index of the first key of the next page.
    next: usize,
    encoder: RangeEncoder,
    /// This response's share of the memory budget.
    _memory: OwnedSemaphorePermit,
}

impl LargeRange {
    /// Prepares the response. `summary` and `is_range_stream` are as in [`RangeEncoder::new`]. Fails if it exceeds
    /// the maximum message size.
    pub(super) fn new(
        store: Store,
        offload: Arc<Offload>,
        selected: SelectedKeys,
        (summary, is_range_stream): (&RangeSummary, bool),
        memory: OwnedSemaphorePermit,
    ) -> Result<Self, Status> {
        let encoder =
            RangeEncoder::with_lengths(summary, selected.encoded_lens(), is_range_stream)?;
        Ok(Self {
            store,
            offload,
            selected: Arc::new(selected),
            next: 0,
            encoder,
            _memory: memory,
        })
    }

    /// The number of bytes not yet sent.
    pub(super) fn remaining(&self) -> usize {
        self.encoder.remaining()
    }

    /// Converts the response to a stream of chunks.
    pub(super) fn into_stream(self) -> ResponseStream {
        Box::pin(stream::try_unfold(self, Self::next))
    }

    /// Returns the next chunk, or `None` at the end.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        while self.encoder.needs_records() {
            let (page, is_in_memory) = self.selected.page(self.next);
            self.next = page.end;
            let (reader, selected) = (self.store.reader().clone(), self.selected.clone());
            let read = move || reader.read_page(&selected, page);
            let records = if is_in_memory {
                // Cloning a page of in-memory records is cheap, but this thread has other connections to serve.
                tokio::task::yield_now().await;
                read()
            } else {
                self.offload.run(None, move |_| read()).await?
            };
            let records = records.map_err(|error| store_failure(&self.store, &error))?;
            self.encoder.feed(records);
        }
        Ok(self.encoder.next_chunk().map(|chunk| (chunk, self)))
    }
}
