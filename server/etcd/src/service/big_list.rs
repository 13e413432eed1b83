//! The answer to a range that is too much for a connection's shard: read page by page, on other threads, while it is
//! sent.
//!
//! The length of the answer is sent first, so its keys are chosen before that. At most one page of values is in memory.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use holdfast_net::body::Chunks;
use holdfast_net::offload::Offload;
use holdfast_state::SelectedKeys;
use holdfast_store::raft::node::Node;
use tokio::sync::OwnedSemaphorePermit;

use super::codec::{List, Pieces, RangeFrame};
use super::error::Status;
use super::kv::fault;

/// What is left of one answer.
pub(super) struct BigList {
    node: Node,
    offload: Arc<Offload>,
    chosen: Arc<SelectedKeys>,
    /// Where the next page begins.
    next: usize,
    list: List,
    /// Its share of the memory of all such answers.
    _memory: OwnedSemaphorePermit,
}

impl BigList {
    /// Lays out the answer; `frame` and `wrapped` are as in [`List::new`]. Fails if it is too long to be sent.
    pub(super) fn new(
        node: Node,
        offload: Arc<Offload>,
        chosen: SelectedKeys,
        (frame, wrapped): (&RangeFrame, bool),
        memory: OwnedSemaphorePermit,
    ) -> Result<Self, Status> {
        let list = List::to_be_fed(frame, chosen.encoded_lens(), wrapped)?;
        Ok(Self {
            node,
            offload,
            chosen: Arc::new(chosen),
            next: 0,
            list,
            _memory: memory,
        })
    }

    /// Bytes that are yet to be sent.
    pub(super) fn remaining(&self) -> usize {
        self.list.remaining()
    }

    /// The pieces of the answer.
    pub(super) fn pieces(self) -> Pieces {
        Box::pin(stream::try_unfold(self, Self::next))
    }

    /// The next piece; none once all are out.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        while self.list.is_hungry() {
            let (page, is_in_memory) = self.chosen.page(self.next);
            self.next = page.end;
            let (reader, chosen) = (self.node.reader().clone(), self.chosen.clone());
            let read = move || reader.read_page(&chosen, page);
            let records = if is_in_memory {
                // Sharing a page of records is quick, but the shard has others to serve, too.
                tokio::task::yield_now().await;
                read()
            } else {
                self.offload.run(None, move |_| read()).await?
            };
            let records = records.map_err(|error| fault(&self.node, &error))?;
            self.list.feed(records);
        }
        Ok(self.list.next_chunk().map(|piece| (piece, self)))
    }
}
