//! `RangeStream`: a range in pieces, read from one view page by page.
//!
//! At most one page is in memory. Header, `more` and `count` come with the last page, so that all pieces together make
//! the answer of the unary call.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream;
use holdfast_net::body::Chunks;
use holdfast_net::offload::{Offload, Wanted};
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_state::{Reader, Record, RequestError, StoreError, View};
use holdfast_store::raft::node::Node;

use super::codec::{List, Pieces, RangeFrame};
use super::error::{self, Status};
use super::kv::{SHORT_READ, fault};
use super::{Context, Rpc, Service};
use crate::metrics::GrpcMethod;

/// The most keys of a page. It matters if the values are very short.
const MAX_PAGE: usize = 10_000;

/// About how many bytes one message carries, unless a single key is larger. It is the longest request that etcd takes.
const PAGE_BYTES: u64 = 1536 * 1024;

/// What is left of one answer.
pub(super) struct RangeStream {
    node: Node,
    method: GrpcMethod,
    offload: Arc<Offload>,
    frame: RangeFrame,
    /// None when all are read.
    pages: Option<Pages>,
    /// The message that is going out.
    message: Option<List>,
}

impl RangeStream {
    /// Counts the range first, so that a refusal can still be the whole answer. If that is too much work for the shard,
    /// it waits for a place on another thread, but no longer than the request may take.
    pub(super) async fn start(
        service: &Service,
        context: &Context,
        view: Arc<View>,
        request: RangeRequest,
    ) -> Result<Self, Status> {
        let (node, offload) = (service.node.clone(), service.long_reads.clone());
        let header = Some(node.header(view.revision));
        let reader = node.reader().clone();
        // A view that is held for the pages of a list is read like the newest one.
        let view = reader
            .retained_view(&view, request.revision)
            .unwrap_or(view);
        let here = Pages::new(&reader, view.clone(), request.clone(), SHORT_READ, &|| true);
        let mut pages = match answered(&node, here)? {
            Some(pages) => pages,
            None => {
                let count = move |wanted: &Wanted| {
                    Pages::new(&reader, view, request, u64::MAX, &|| wanted.holds())
                };
                let counted = offload.run(Some(context.left()), count).await?;
                answered(&node, counted)?.ok_or(error::CANCELED)?
            }
        };
        let frame = RangeFrame {
            header,
            more: pages.has_more,
            count: pages.count,
        };
        // Many ranges have one page, so try to read it at once. If that takes long, it is read like the others.
        let first = answered(&node, pages.read(node.reader(), SHORT_READ, &|| true))?;
        let mut stream = Self {
            node,
            method: service.counters(Rpc::RangeStream).clone(),
            offload,
            frame,
            pages: None,
            message: None,
        };
        match first {
            Some(records) => stream.send(pages, records)?,
            None => stream.pages = Some(pages),
        }
        Ok(stream)
    }

    /// Whether all of it was read, so that no view is held for it any more.
    pub(super) fn is_read(&self) -> bool {
        self.pages.is_none()
    }

    /// The pieces of all messages.
    pub(super) fn pieces(self) -> Pieces {
        Box::pin(stream::try_unfold(self, Self::next))
    }

    /// The next piece; none once all are out.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Status> {
        loop {
            if let Some(piece) = self.message.as_mut().and_then(List::next_chunk) {
                return Ok(Some((piece, self)));
            }
            let Some(mut pages) = self.pages.take() else {
                return Ok(None);
            };
            let reader = self.node.reader().clone();
            let read = self.offload.run(None, move |wanted| {
                let records = pages.read(&reader, u64::MAX, &|| wanted.holds());
                (pages, records)
            });
            let (pages, records) = read.await?;
            let records = answered(&self.node, records)?.ok_or(error::CANCELED)?;
            self.send(pages, records)?;
        }
    }

    /// Lays out the message of a page.
    fn send(&mut self, pages: Pages, records: Vec<Record>) -> Result<(), Status> {
        let message = if pages.left == 0 {
            List::new(&self.frame, records, true)?
        } else {
            self.pages = Some(pages);
            List::new(&RangeFrame::default(), records, true)?
        };
        self.method.sent(message.remaining());
        self.message = Some(message);
        Ok(())
    }
}

/// Turns the result of a read into an answer for the client. None: the read was given up.
fn answered<T>(node: &Node, read: Read<T>) -> Result<Option<T>, Status> {
    read.map_err(|error| fault(node, &error))?
        .map_err(|refusal| Status::from(&refusal))
}

/// The result of a read; none if it was given up.
type Read<T> = Result<Result<Option<T>, RequestError>, StoreError>;

/// A range of one view, cut into pages of bounded size.
struct Pages {
    view: Arc<View>,
    /// Holds a past revision, so that a compaction does not remove what later pages need.
    pin: Option<holdfast_state::Pin>,
    /// The rest of the range: its key moves forward with each page.
    request: RangeRequest,
    /// Keys in the range.
    count: i64,
    /// Whether the limit leaves keys out.
    has_more: bool,
    /// Keys yet to be read.
    left: usize,
}

impl Pages {
    /// Counts the range, or gives up if that is more than `work`, in the units of [`Reader::range_within`].
    fn new(
        reader: &Reader,
        view: Arc<View>,
        request: RangeRequest,
        work: u64,
        goes_on: &dyn Fn() -> bool,
    ) -> Read<Self> {
        let is_past = request.revision > 0 && request.revision < view.revision;
        let pin = match is_past.then(|| reader.pin(request.revision)).transpose() {
            Ok(pin) => pin,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let whole = RangeRequest {
            count_only: true,
            ..request.clone()
        };
        let count = match reader.range_within(&view, &whole, work, goes_on)? {
            Ok(Some(answer)) => answer.count,
            Ok(None) => return Ok(Ok(None)),
            Err(refusal) => return Ok(Err(refusal)),
        };
        let wanted = if request.count_only {
            0
        } else if request.limit > 0 {
            count.min(request.limit)
        } else {
            count
        };
        Ok(Ok(Some(Self {
            has_more: !request.count_only && wanted < count,
            count,
            left: usize::try_from(wanted).unwrap_or(0),
            view,
            pin,
            request,
        })))
    }

    /// Reads the next page, with at least one key if any is left. Gives up if that is more than `work`.
    fn read(
        &mut self,
        reader: &Reader,
        work: u64,
        goes_on: &dyn Fn() -> bool,
    ) -> Read<Vec<Record>> {
        if self.left == 0 {
            return Ok(Ok(Some(Vec::new())));
        }
        self.request.limit = i64::try_from(self.left.min(MAX_PAGE)).unwrap_or(i64::MAX);
        let (view, pin, request) = (&self.view, self.pin.as_ref(), &self.request);
        let records = match reader.page(view, pin, request, PAGE_BYTES, work, goes_on)? {
            Ok(Some(records)) => records,
            other => return Ok(other),
        };
        let Some(last) = records.last() else {
            // There were more when they were counted: a compaction has taken them since.
            return Ok(Err(RequestError::Compacted {
                requested: self.view.revision,
                compacted: reader.view().compact_revision,
            }));
        };
        self.left = self.left.saturating_sub(records.len());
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

    /// A store with these values under keys that count up.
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

    /// All pages of a range. Checks that together they are what one read finds.
    fn pages(machine: &StateMachine, request: &RangeRequest) -> Vec<Vec<Record>> {
        let reader = machine.reader();
        let view = reader.view();
        let mut pages = whole(Pages::new(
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
        while pages.left > 0 {
            read.push(next(&mut pages, &reader));
        }
        assert!(
            read.concat() == expected.records,
            "pages differ from the range"
        );
        read
    }

    /// The result of a read that was neither refused nor given up.
    fn whole<T>(read: Read<T>) -> T {
        read.unwrap().unwrap().unwrap()
    }

    fn next(pages: &mut Pages, reader: &Reader) -> Vec<Record> {
        whole(pages.read(reader, u64::MAX, &|| true))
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
        let machine = machine(std::iter::repeat_n(0, MAX_PAGE + 500));
        let lengths: Vec<_> = pages(&machine, &all()).iter().map(Vec::len).collect();
        assert_eq!(lengths, [MAX_PAGE, 500]);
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
        let mut pages = whole(begin());
        let mut read = next(&mut pages, &reader);
        apply(
            &mut machine,
            vec![Op::Compact(CompactionRequest {
                revision: past + 1,
                physical: false,
            })],
        );
        reader.engine().flush().unwrap();
        let mut sweep = holdfast_state::GarbageCollector::new(reader.clone());
        assert_eq!(sweep.raise_horizon().unwrap(), past);
        while !sweep.step(1000).unwrap().is_done {}
        reader.engine().compact_all().unwrap();
        while pages.left > 0 {
            read.extend(next(&mut pages, &reader));
        }
        assert_eq!(read.len(), 9);
        assert!(matches!(
            begin().unwrap(),
            Err(RequestError::Compacted { .. })
        ));
        drop(pages);
        assert_eq!(sweep.raise_horizon().unwrap(), past + 1);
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
