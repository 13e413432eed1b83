//! `RangeStream`: reads a range from one view, and sends it page by page.
//!
//! At most one page is in memory. The header, `more` and `count` are sent with the last page, so that merging all
//! messages yields the response of the unary call.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream;
use holdfast_net::body::Chunks;
use holdfast_net::offload::{CancellationFlag, Offload};
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_state::{Reader, Record, RequestError, StoreError, View};
use holdfast_store::Store;

use crate::grpc::codec::{RangeEncoder, RangeSummary, ResponseStream};
use crate::grpc::metrics::MethodMetrics;
use crate::grpc::{Rpc, Status, status};
use crate::service::{Context, MAX_INLINE_READ_COST, Service, store_failure};

/// The maximum number of keys per page, which matters if the values are very small.
const MAX_PAGE_KEYS: usize = 10_000;

/// The approximate size of a message, unless a single record is larger. Equal to etcd's maximum request size.
const PAGE_BYTES: u64 = 1536 * 1024;

/// The unsent part of a response.
pub(super) struct RangeStream {
    store: Store,
    method: MethodMetrics,
    offload: Arc<Offload>,
    summary: RangeSummary,
    /// `None` once all pages are read.
    pages: Option<Pages>,
    /// The message being sent.
    message: Option<RangeEncoder>,
}

impl RangeStream {
    /// Starts the stream. The range is counted first, so that an error can still be the only response. If counting is
    /// too expensive for the connection's thread, it is offloaded, waiting at most until the request times out.
    pub(super) async fn start(
        service: &Service,
        context: &Context,
        view: Arc<View>,
        request: RangeRequest,
    ) -> Result<Self, Status> {
        let (store, offload) = (service.store.clone(), service.large_reads.clone());
        let header = Some(store.header(view.revision));
        let reader = store.reader().clone();
        // A view retained for a paginated list is read like the latest one.
        let view = reader
            .retained_view(&view, request.revision)
            .unwrap_or(view);
        let inline = Pages::new(
            &reader,
            view.clone(),
            request.clone(),
            MAX_INLINE_READ_COST,
            &|| true,
        );
        let mut pages = match into_status(&store, inline)? {
            Some(pages) => pages,
            None => {
                let count = move |caller: &CancellationFlag| {
                    Pages::new(&reader, view, request, u64::MAX, &|| !caller.is_cancelled())
                };
                let counted = offload.run(Some(context.remaining()), count).await?;
                into_status(&store, counted)?.ok_or(status::CANCELED)?
            }
        };
        let summary = RangeSummary {
            header,
            more: pages.has_more,
            count: pages.count,
        };
        // Many ranges fit in one page, so try to read it inline. If that is too expensive, it is offloaded like the
        // rest.
        let first = into_status(
            &store,
            pages.read(store.reader(), MAX_INLINE_READ_COST, &|| true),
        )?;
        let mut stream = Self {
            store,
            method: service.method_metrics(Rpc::RangeStream).clone(),
            offload,
            summary,
            pages: None,
            message: None,
        };
        match first {
            Some(records) => stream.send(pages, records)?,
            None => stream.pages = Some(pages),
        }
        Ok(stream)
    }

    /// Returns whether all pages have been read, so that the view is released.
    pub(super) fn is_fully_read(&self) -> bool {
        self.pages.is_none()
    }

    /// Converts the response to a stream of chunks.
    pub(super) fn into_stream(self) -> ResponseStream {
        Box::pin(stream::try_unfold(self, Self::next))
    }

    /// Returns the next chunk, or `None` at the end.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        loop {
            if let Some(chunk) = self.message.as_mut().and_then(RangeEncoder::next_chunk) {
                return Ok(Some((chunk, self)));
            }
            let Some(mut pages) = self.pages.take() else {
                return Ok(None);
            };
            let reader = self.store.reader().clone();
            let read = self.offload.run(None, move |caller| {
                let records = pages.read(&reader, u64::MAX, &|| !caller.is_cancelled());
                (pages, records)
            });
            let (pages, records) = read.await?;
            let records = into_status(&self.store, records)?.ok_or(status::CANCELED)?;
            self.send(pages, records)?;
        }
    }

    /// Prepares the message for a page.
    fn send(&mut self, pages: Pages, records: Vec<Record>) -> Result<(), Status> {
        let message = if pages.remaining == 0 {
            RangeEncoder::new(&self.summary, records, true)?
        } else {
            self.pages = Some(pages);
            RangeEncoder::new(&RangeSummary::default(), records, true)?
        };
        self.method.sent(message.remaining());
        self.message = Some(message);
        Ok(())
    }
}

/// Converts the errors of a read to a status.
fn into_status<T>(store: &Store, read: ReadResult<T>) -> Result<Option<T>, Status> {
    read.map_err(|error| store_failure(store, &error))?
        .map_err(|rejection| Status::from(&rejection))
}

/// The result of a read, with `None` if it was aborted.
type ReadResult<T> = Result<Result<Option<T>, RequestError>, StoreError>;

/// A range of one view, split into pages of bounded size.
struct Pages {
    view: Arc<View>,
    /// Pins a past revision, so that a compaction does not remove what later pages need.
    pin: Option<holdfast_state::Pin>,
    /// The rest of the range. Its start key advances with each page.
    request: RangeRequest,
    /// The number of keys in the range.
    count: i64,
    /// Whether the limit truncates the result.
    has_more: bool,
    /// The number of keys not yet read.
    remaining: usize,
}

impl Pages {
    /// Counts the range. Aborts if the cost exceeds `max_cost`, in the units of [`Reader::range_with_budget`].
    fn new(
        reader: &Reader,
        view: Arc<View>,
        request: RangeRequest,
        max_cost: u64,
        should_continue: &dyn Fn() -> bool,
    ) -> ReadResult<Self> {
        let is_past = request.revision > 0 && request.revision < view.revision;
        let pin = match is_past.then(|| reader.pin(request.revision)).transpose() {
            Ok(pin) => pin,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let count_request = RangeRequest {
            count_only: true,
            ..request.clone()
        };
        let count =
            match reader.range_with_budget(&view, &count_request, max_cost, should_continue)? {
                Ok(Some(output)) => output.count,
                Ok(None) => return Ok(Ok(None)),
                Err(rejection) => return Ok(Err(rejection)),
            };
        let to_read = if request.count_only {
            0
        } else if request.limit > 0 {
            count.min(request.limit)
        } else {
            count
        };
        Ok(Ok(Some(Self {
            has_more: !request.count_only && to_read < count,
            count,
            remaining: usize::try_from(to_read).unwrap_or(0),
            view,
            pin,
            request,
        })))
    }

    /// Reads the next page, with at least one key if any remain. Aborts if the cost exceeds `max_cost`.
    fn read(
        &mut self,
        reader: &Reader,
        max_cost: u64,
        should_continue: &dyn Fn() -> bool,
    ) -> ReadResult<Vec<Record>> {
        if self.remaining == 0 {
            return Ok(Ok(Some(Vec::new())));
        }
        self.request.limit = i64::try_from(self.remaining.min(MAX_PAGE_KEYS)).unwrap_or(i64::MAX);
        let (view, pin, request) = (&self.view, self.pin.as_ref(), &self.request);
        let records =
            match reader.page(view, pin, request, PAGE_BYTES, max_cost, should_continue)? {
                Ok(Some(records)) => records,
                other => return Ok(other),
            };
        let Some(last) = records.last() else {
            // More keys were counted, so a compaction has removed them since.
            return Ok(Err(RequestError::Compacted {
                requested: self.view.revision,
                compacted: reader.view().compact_revision,
            }));
        };
        self.remaining = self.remaining.saturating_sub(records.len());
        // The next possible key is the last one with a zero byte after it.
        let mut next = BytesMut::with_capacity(last.key().len() + 1);
        next.put_slice(last.key());
        next.put_u8(0);
        self.request.key = next.freeze();
        Ok(Ok(Some(records)))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::command::command::Op;
    use holdfast_proto::command::{Batch, Command};
    use holdfast_proto::etcd::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest};
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::{BATCH_FORMAT, Entry, FEATURE_LEVEL, LogId, Payload, StateMachine};
    use prost::Message;

    use super::*;

    /// Creates a store with sequential keys and values of the given lengths.
    fn machine(values: impl IntoIterator<Item = usize>) -> StateMachine {
        let engine = Arc::new(MemoryEngine::new());
        let mut machine = StateMachine::open(engine, holdfast_state::Options::default()).unwrap();
        let puts = values.into_iter().enumerate().map(|(number, length)| {
            Op::Put(PutRequest {
                key: format!("k{number:05}").into(),
                value: vec![b'v'; length].into(),
                ..PutRequest::default()
            })
        });
        apply(&mut machine, puts.collect());
        machine
    }

    fn apply(machine: &mut StateMachine, ops: Vec<Op>) {
        let index = machine.applied().map_or(1, |id| id.index + 1);
        let command = |op| Command {
            op: Some(op),
            ..Command::default()
        };
        let batch = Batch {
            format: BATCH_FORMAT,
            feature_level: FEATURE_LEVEL,
            leader_time_ms: 0,
            commands: ops.into_iter().map(command).collect(),
        };
        let entry = Entry {
            id: LogId { term: 1, index },
            payload: Payload::Commands(batch.encode_to_vec().into()),
        };
        machine.apply(&[entry]).unwrap();
    }

    fn all() -> RangeRequest {
        RangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            ..RangeRequest::default()
        }
    }

    /// Reads all pages of a range, and asserts that together they equal a single read.
    fn pages(machine: &StateMachine, request: &RangeRequest) -> Vec<Vec<Record>> {
        let reader = machine.reader();
        let view = reader.view();
        let mut pages = unwrap_read(Pages::new(
            &reader,
            view.clone(),
            request.clone(),
            u64::MAX,
            &|| true,
        ));
        let expected = reader.range(&view, request).unwrap().unwrap();
        assert_eq!(
            (pages.count, pages.has_more),
            (expected.count, expected.more)
        );
        let mut read = Vec::new();
        while pages.remaining > 0 {
            read.push(next(&mut pages, &reader));
        }
        assert!(
            read.concat() == expected.records,
            "pages differ from the range"
        );
        read
    }

    /// Unwraps a read that was neither rejected nor aborted.
    fn unwrap_read<T>(read: ReadResult<T>) -> T {
        read.unwrap().unwrap().unwrap()
    }

    fn next(pages: &mut Pages, reader: &Reader) -> Vec<Record> {
        unwrap_read(pages.read(reader, u64::MAX, &|| true))
    }

    fn bytes(page: &[Record]) -> u64 {
        page.iter()
            .map(|record| record.encoded().len() as u64)
            .sum()
    }

    #[test]
    fn no_page_exceeds_its_size_limit_when_values_grow() {
        let small = std::iter::repeat_n(1, 3000);
        let machine = machine(small.chain(std::iter::repeat_n(700_000, 12)));
        let read = pages(&machine, &all());
        assert!(read.iter().all(|page| bytes(page) <= PAGE_BYTES));
        assert!(read[0].len() > 3000, "short values share a page");
        assert!(read[1..].iter().rev().skip(1).all(|page| page.len() == 2));
    }

    #[test]
    fn a_value_larger_than_a_page_gets_its_own_page() {
        let large = usize::try_from(PAGE_BYTES).unwrap() + 1;
        let machine = machine([1, large, large, 1, 1, large, 1]);
        let lengths: Vec<_> = pages(&machine, &all()).iter().map(Vec::len).collect();
        assert_eq!(lengths, [1, 1, 1, 2, 1, 1]);
    }

    #[test]
    fn pages_of_short_values_are_bounded_by_keys_and_the_limit() {
        let machine = machine(std::iter::repeat_n(0, MAX_PAGE_KEYS + 500));
        let lengths: Vec<_> = pages(&machine, &all()).iter().map(Vec::len).collect();
        assert_eq!(lengths, [MAX_PAGE_KEYS, 500]);
        for limit in [1, 9, 10, 11, 700, 10_500, 10_501] {
            pages(&machine, &RangeRequest { limit, ..all() });
        }
        let counted = RangeRequest {
            count_only: true,
            ..all()
        };
        assert_eq!(pages(&machine, &counted), Vec::<Vec<Record>>::new());
    }

    #[test]
    fn a_running_stream_continues_after_a_compaction() {
        let mut machine = machine(std::iter::repeat_n(400_000, 9));
        let reader = machine.reader();
        let past = reader.view().revision;
        apply(
            &mut machine,
            vec![Op::DeleteRange(DeleteRangeRequest {
                key: "k00004".into(),
                ..DeleteRangeRequest::default()
            })],
        );
        let request = RangeRequest {
            revision: past,
            ..all()
        };
        let begin = || {
            let (view, request) = (reader.view(), request.clone());
            Pages::new(&reader, view, request, u64::MAX, &|| true)
        };
        let mut pages = unwrap_read(begin());
        let mut read = next(&mut pages, &reader);
        apply(
            &mut machine,
            vec![Op::Compact(CompactionRequest {
                revision: past + 1,
                physical: false,
            })],
        );
        reader.engine().flush().unwrap();
        let mut collector = holdfast_state::GarbageCollector::new(reader.clone());
        assert_eq!(collector.advance_horizon().unwrap(), past);
        while !collector.step(1000).unwrap().is_done {}
        reader.engine().compact_all().unwrap();
        while pages.remaining > 0 {
            read.extend(next(&mut pages, &reader));
        }
        assert_eq!(read.len(), 9);
        assert!(matches!(
            begin().unwrap(),
            Err(RequestError::Compacted { .. })
        ));
        drop(pages);
        assert_eq!(collector.advance_horizon().unwrap(), past + 1);
    }

    #[test]
    fn later_changes_do_not_affect_the_pages_of_a_past_revision() {
        let mut machine = machine(std::iter::repeat_n(40_000, 200));
        let past = machine.reader().view().revision;
        apply(
            &mut machine,
            vec![
                Op::DeleteRange(DeleteRangeRequest {
                    key: "k00003".into(),
                    range_end: "k00170".into(),
                    ..DeleteRangeRequest::default()
                }),
                Op::Put(PutRequest {
                    key: "k00000x".into(),
                    ..PutRequest::default()
                }),
                Op::Put(PutRequest {
                    key: "k99999".into(),
                    ..PutRequest::default()
                }),
            ],
        );
        for limit in [0, 1, 55, 200] {
            let request = RangeRequest {
                revision: past,
                limit,
                ..all()
            };
            let read = pages(&machine, &request);
            assert!(read.iter().all(|page| bytes(page) <= PAGE_BYTES));
        }
        let from_key = RangeRequest {
            range_end: vec![0].into(),
            revision: past,
            ..all()
        };
        assert_eq!(pages(&machine, &from_key).concat().len(), 200);
    }
}
