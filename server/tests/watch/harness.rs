//! A deterministic harness: a store, its hub and Watch streams, without threads, sockets or real time.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use holdfast_etcd::grpc::Rpc;
use holdfast_etcd::grpc::codec::StreamingBody;
use holdfast_etcd::grpc::metrics::{MethodMetrics, methods};
use holdfast_etcd::watch::WatchStream;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as TxnOp;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, WatchCancelRequest,
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{
    BATCH_FORMAT, ChangeSet, Entry, FEATURE_LEVEL, LogId, Payload, StateEngine, StateMachine,
};
use holdfast_store::auth::Caller;
use holdfast_store::metrics::Metrics;
use holdfast_store::simulation::{BackgroundWorker, Clock};
use holdfast_store::watch::{CatchUpWorker, Hub, HubWorker, Identity, Options};
use http_body::{Body, Frame};
use parking_lot::Mutex;
use prost::Message;

/// A clock that only advances when the test advances it.
#[derive(Default)]
pub(crate) struct ManualClock(AtomicU64);

impl ManualClock {
    pub(crate) fn advance(&self, duration: Duration) {
        self.0.fetch_add(
            u64::try_from(duration.as_millis()).unwrap(),
            Ordering::SeqCst,
        );
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// An event as a watcher should see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ModelEvent {
    pub(crate) revision: i64,
    pub(crate) is_delete: bool,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    pub(crate) previous: Option<Bytes>,
}

/// A put, or a delete if the value is `None`.
pub(crate) type Edit = (Vec<u8>, Option<Vec<u8>>);

/// The store and its hub.
pub(crate) struct Harness {
    pub(crate) machine: StateMachine,
    pub(crate) hub: Hub,
    pub(crate) worker: HubWorker,
    pub(crate) catch_up: CatchUpWorker,
    pub(crate) clock: Arc<ManualClock>,
    index: u64,
    pub(crate) revision: i64,
    /// Change sets that are applied but not yet published.
    pub(crate) unpublished: Vec<Arc<ChangeSet>>,
    /// All events so far, according to an independent model of the store.
    pub(crate) events: Vec<ModelEvent>,
    state: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Harness {
    pub(crate) fn new(options: Options) -> Self {
        Self::with_engine(Arc::new(MemoryEngine::new()), options)
    }

    pub(crate) fn with_engine(engine: Arc<dyn StateEngine>, options: Options) -> Self {
        Self::with_memory(engine, holdfast_state::Options::default(), options)
    }

    pub(crate) fn with_memory(
        engine: Arc<dyn StateEngine>,
        memory: holdfast_state::Options,
        options: Options,
    ) -> Self {
        let machine = StateMachine::open(engine, memory).unwrap();
        let clock = Arc::new(ManualClock::default());
        let identity = Identity {
            cluster_id: 7,
            member_id: u64::MAX,
            term: Arc::new(AtomicU64::new(3)),
        };
        let (hub, worker, catch_up) = Hub::new(machine.reader(), identity, options, clock.clone());
        Self {
            machine,
            hub,
            worker,
            catch_up,
            clock,
            index: 0,
            revision: 1,
            unpublished: Vec::new(),
            events: Vec::new(),
            state: BTreeMap::new(),
        }
    }

    fn apply(&mut self, ops: Vec<Op>) {
        let commands = ops
            .into_iter()
            .map(|op| Command {
                op: Some(op),
                ..Command::default()
            })
            .collect();
        let batch = Batch {
            format: BATCH_FORMAT,
            feature_level: FEATURE_LEVEL,
            leader_time_ms: 0,
            commands,
        };
        self.index += 1;
        let payload = Payload::Commands(batch.encode_to_vec().into());
        let entry = Entry {
            id: LogId {
                term: 1,
                index: self.index,
            },
            payload,
        };
        let outcome = self.machine.apply(&[entry]).unwrap();
        assert!(
            outcome
                .results
                .iter()
                .all(|response| response.result.is_ok()),
            "{:?}",
            outcome.results
        );
        self.unpublished.extend(outcome.changes);
    }

    /// Applies one batch of transactions. Each transaction that changes something creates one revision.
    pub(crate) fn write(&mut self, transactions: Vec<Vec<Edit>>) {
        let mut ops = Vec::new();
        for edits in transactions {
            let revision = self.revision + 1;
            for (key, value) in &edits {
                let previous = self.state.get(key).cloned();
                match value {
                    Some(value) => self.state.insert(key.clone(), value.clone()),
                    None if previous.is_none() => continue,
                    None => self.state.remove(key),
                };
                self.revision = revision;
                self.events.push(ModelEvent {
                    revision,
                    is_delete: value.is_none(),
                    key: key.clone().into(),
                    value: value.clone().unwrap_or_default().into(),
                    previous: previous.map(Bytes::from),
                });
            }
            let request = |(key, value): Edit| match value {
                Some(value) => TxnOp::RequestPut(PutRequest {
                    key: key.into(),
                    value: value.into(),
                    ..PutRequest::default()
                }),
                None => TxnOp::RequestDeleteRange(DeleteRangeRequest {
                    key: key.into(),
                    ..DeleteRangeRequest::default()
                }),
            };
            let success = edits
                .into_iter()
                .map(|edit| RequestOp {
                    request: Some(request(edit)),
                })
                .collect();
            ops.push(Op::Txn(TxnRequest {
                success,
                ..TxnRequest::default()
            }));
        }
        self.apply(ops);
    }

    /// Applies a put and delivers its event.
    pub(crate) fn put(&mut self, key: &str, value: &str) {
        self.write(vec![vec![(key.into(), Some(value.into()))]]);
        self.run_until_idle();
    }

    /// Applies a delete and delivers its event.
    pub(crate) fn delete(&mut self, key: &str) {
        self.write(vec![vec![(key.into(), None)]]);
        self.run_until_idle();
    }

    pub(crate) fn compact(&mut self, revision: i64) {
        self.apply(vec![Op::Compact(CompactionRequest {
            revision,
            physical: false,
        })]);
    }

    pub(crate) fn publish(&mut self) {
        self.hub.publish(std::mem::take(&mut self.unpublished));
    }

    /// Simulates a snapshot install: the change sets since the last publish are dropped.
    pub(crate) fn install_snapshot(&mut self) {
        self.unpublished.clear();
        self.hub.jumped(self.revision);
    }

    /// Publishes pending changes and runs the workers until they are idle.
    pub(crate) fn run_until_idle(&mut self) {
        self.publish();
        for _ in 0..100_000 {
            if !self.worker.has_work() && !self.catch_up.has_work() {
                return;
            }
            self.worker.step();
            self.catch_up.step();
        }
        panic!("the workers never became idle");
    }
}

#[derive(Default)]
struct Pipe {
    frames: VecDeque<Bytes>,
    is_closed: bool,
}

/// A request body that the test writes to.
#[derive(Clone, Default)]
pub(crate) struct Inbound(Arc<Mutex<Pipe>>);

impl Body for Inbound {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        // Tests poll in a loop, so no waker is needed.
        let mut pipe = self.0.lock();
        match pipe.frames.pop_front() {
            Some(bytes) => Poll::Ready(Some(Ok(Frame::data(bytes)))),
            None if pipe.is_closed => Poll::Ready(None),
            None => Poll::Pending,
        }
    }
}

impl Inbound {
    pub(crate) fn send(&self, request: RequestUnion) {
        let message = WatchRequest {
            request_union: Some(request),
        }
        .encode_to_vec();
        let mut framed = vec![0];
        framed.extend_from_slice(&u32::try_from(message.len()).unwrap().to_be_bytes());
        framed.extend_from_slice(&message);
        self.0.lock().frames.push_back(framed.into());
    }
}

/// The response body of a Watch call.
pub(crate) type ResponseBody = StreamingBody<WatchStream<Inbound>>;

/// Opens a Watch stream on the hub.
pub(crate) fn open_stream(inbound: Inbound, hub: &Hub) -> ResponseBody {
    static METHODS: LazyLock<Vec<MethodMetrics>> =
        LazyLock::new(|| methods(&Metrics::new().registrar(), false));
    let method = &METHODS[Rpc::Watch as usize];
    let call = WatchStream::new(inbound, hub, Caller::Node, method.clone());
    StreamingBody::new(call, method.begin().into_owned())
}

/// The client side of one stream.
pub(crate) struct Client {
    body: ResponseBody,
    inbound: Inbound,
    bytes: BytesMut,
    /// `grpc-status` and `grpc-message`, once the stream has ended.
    pub(crate) trailers: Option<(String, String)>,
}

impl Client {
    pub(crate) fn new(harness: &Harness) -> Self {
        let inbound = Inbound::default();
        Self {
            body: open_stream(inbound.clone(), &harness.hub),
            inbound,
            bytes: BytesMut::new(),
            trailers: None,
        }
    }

    pub(crate) fn send_bytes(&self, bytes: Bytes) {
        self.inbound.0.lock().frames.push_back(bytes);
    }

    pub(crate) fn close(&self) {
        self.inbound.0.lock().is_closed = true;
    }

    fn send(&self, request: RequestUnion) {
        self.inbound.send(request);
    }

    pub(crate) fn create(&self, request: WatchCreateRequest) {
        self.send(RequestUnion::CreateRequest(request));
    }

    pub(crate) fn cancel(&self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }

    pub(crate) fn progress(&self) {
        self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    }

    /// Polls one frame. Returns false if none is ready.
    pub(crate) fn poll(&mut self) -> bool {
        let frame = Pin::new(&mut self.body).poll_frame(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(Some(Ok(frame))) = frame else {
            return false;
        };
        match frame.into_data() {
            Ok(data) => self.bytes.extend_from_slice(&data),
            Err(frame) => {
                let trailers = frame.into_trailers().unwrap();
                let text = |name: &str| trailers[name].to_str().unwrap().to_owned();
                self.trailers = Some((text("grpc-status"), text("grpc-message")));
            }
        }
        true
    }

    /// Decodes the complete responses received so far.
    pub(crate) fn decode(&mut self) -> Vec<WatchResponse> {
        let mut responses = Vec::new();
        while let Some([compressed, length @ ..]) = self.bytes.first_chunk::<5>().copied() {
            assert_eq!(compressed, 0);
            let length = u32::from_be_bytes(length) as usize;
            if self.bytes.len() < 5 + length {
                break;
            }
            self.bytes.advance(5);
            let response = WatchResponse::decode(self.bytes.split_to(length)).unwrap();
            let header = response.header.unwrap();
            assert_eq!(
                (header.cluster_id, header.member_id, header.raft_term),
                (7, u64::MAX, 3)
            );
            responses.push(response);
        }
        responses
    }

    /// Returns the responses that are already queued, without running the workers.
    pub(crate) fn receive(&mut self) -> Vec<WatchResponse> {
        while self.poll() {}
        self.decode()
    }

    /// Runs the client and the workers until both are idle, and returns the responses.
    pub(crate) fn exchange(&mut self, harness: &mut Harness) -> Vec<WatchResponse> {
        let mut responses = Vec::new();
        loop {
            let mut is_idle = true;
            while self.poll() {
                is_idle = false;
            }
            responses.extend(self.decode());
            if is_idle && !harness.worker.has_work() && !harness.catch_up.has_work() {
                return responses;
            }
            harness.worker.step();
            harness.catch_up.step();
        }
    }
}

/// Converts a protobuf event to its model form.
pub(crate) fn seen(event: &holdfast_proto::etcd::mvccpb::Event) -> ModelEvent {
    let kv = event.kv.clone().unwrap();
    ModelEvent {
        revision: kv.mod_revision,
        is_delete: event.r#type == 1,
        key: kv.key,
        value: kv.value,
        previous: event.prev_kv.clone().map(|previous| previous.value),
    }
}
