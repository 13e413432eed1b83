//! Sequences of etcd requests through apply, gRPC framing, watch streams, and peer messages. A request that passes
//! validation may be rejected, but must not make the state machine fail.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use holdfast_etcd::grpc::{Rpc, codec};
use holdfast_etcd::watch::WatchStream;
use holdfast_machinery::json::{Value, json};
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest};
use holdfast_state::engine::StateEngine as _;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{
    BATCH_FORMAT, Entry, FEATURE_LEVEL, GarbageCollector, LogId, Options, Payload, StateMachine,
};
use holdfast_store::auth::Caller;
use holdfast_store::metrics::Metrics;
use holdfast_store::simulation::{BackgroundWorker, Clock, validation};
use holdfast_store::watch;
use holdfast_store::watch::Hub;
use http_body::{Body, Frame};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

use super::Harness;
use crate::seeds::{from_directory, from_yaml, parse};
use crate::server::{Client, Server};

pub(super) const HARNESSES: &[(&str, Harness)] = &[
    ("commands", commands),
    ("request", request),
    ("calls", calls),
    ("unary", unary_call_frames),
    ("watch", watch_request_streams),
];

const MAX_CALLS: usize = 8;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(holdfast_proto::DESCRIPTORS).unwrap());

pub(super) fn seeds() -> Vec<Vec<u8>> {
    [
        ["commands", "calls"].map(from_yaml).concat(),
        ["request", "unary", "watch"].map(from_directory).concat(),
    ]
    .concat()
}

/// Converts a message from protobuf's JSON form.
fn encode(descriptor: MessageDescriptor, json: &Value) -> Option<Vec<u8>> {
    Some(
        DynamicMessage::deserialize(descriptor, json)
            .ok()?
            .encode_to_vec(),
    )
}

fn command(op: Op) -> Command {
    Command {
        op: Some(op),
        ..Default::default()
    }
}

/// Returns a state machine with a few keys.
fn machine() -> (StateMachine, Arc<MemoryEngine>) {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    let put = |key: &'static str| {
        command(Op::Put(PutRequest {
            key: key.into(),
            value: "value".into(),
            ..Default::default()
        }))
    };
    apply(&mut machine, ["a", "b", "b", "c"].map(put).to_vec());
    (machine, engine)
}

fn apply(machine: &mut StateMachine, commands: Vec<Command>) {
    let batch = Batch {
        format: BATCH_FORMAT,
        feature_level: FEATURE_LEVEL,
        leader_time_ms: 0,
        commands,
    };
    let index = machine.applied().map_or(1, |applied| applied.index + 1);
    let entry = Entry {
        id: LogId { term: 1, index },
        payload: Payload::Commands(batch.encode_to_vec().into()),
    };
    machine.apply(&[entry]).unwrap();
}

/// Returns whether a member would propose the command.
fn is_valid(command: &Command) -> bool {
    match &command.op {
        Some(Op::Put(put)) => validation::put(put).is_ok(),
        Some(Op::DeleteRange(delete)) => validation::delete_range(delete).is_ok(),
        Some(Op::Txn(txn)) => validation::txn(txn, 128).is_ok(),
        Some(Op::AuthChange(auth)) => auth.change.is_some(),
        Some(Op::MemberChange(member)) => member.change.is_some(),
        Some(Op::NextPut(_)) | None => false,
        Some(_) => true,
    }
}

/// Applies the valid commands on two members. One restarts and collects garbage after each entry, and they must agree.
fn replicate(commands: impl Iterator<Item = Command>) {
    let commands: Vec<_> = commands.filter(is_valid).take(100).collect();
    let ((mut steady, _), (mut restarted, engine)) = (machine(), machine());
    for batch in commands.chunks(1 + commands.len() % 3) {
        for command in batch {
            if let Some(Op::Txn(txn)) = &command.op
                && holdfast_store::request::is_read_only(txn)
            {
                let reader = steady.reader();
                drop(reader.txn(&reader.view(), txn).unwrap());
            }
        }
        apply(&mut steady, batch.to_vec());
        apply(&mut restarted, batch.to_vec());
        engine.flush().unwrap();
        let mut gc = GarbageCollector::new(restarted.reader());
        gc.advance_horizon().unwrap();
        while !gc.step(100).unwrap().is_done {}
        restarted = StateMachine::open(engine.clone(), Options::default()).unwrap();
    }
    let [first, second] = [steady, restarted].map(|machine| {
        let reader = machine.reader();
        reader.hash_all(&reader.view(), &|| true).unwrap()
    });
    assert_eq!(first, second);
}

fn commands(input: &[u8]) -> usize {
    let descriptor = POOL
        .get_message_by_name("holdfast.command.v1.Command")
        .unwrap();
    let decode = |json| Command::decode(&*encode(descriptor.clone(), json)?).ok();
    let input = parse(input);
    replicate(input.items().iter().filter_map(decode));
    0
}

/// Decodes the same bytes as each type of request.
fn request(input: &[u8]) -> usize {
    let ops = [
        Message::decode(input).map(Op::Put),
        Message::decode(input).map(Op::DeleteRange),
        Message::decode(input).map(Op::Txn),
        Message::decode(input).map(Op::Compact),
    ];
    replicate(ops.into_iter().flatten().map(command));
    if let Ok(request) = RangeRequest::decode(input)
        && validation::range(&request).is_ok()
    {
        let reader = machine().0.reader();
        drop(reader.range(&reader.view(), &request).unwrap());
    }
    0
}

/// Calls a new member as a client, and as its peer.
fn calls(input: &[u8]) -> usize {
    thread_local!(static PEER_ADDRESS: String = format!("127.0.0.1:{}", holdfast_testkit::free_port()));
    let address = PEER_ADDRESS.with(String::clone);
    let url = format!("http://{address}");
    let server = Server::start(&[
        ("listen-peer-urls", &url),
        ("initial-advertise-peer-urls", &url),
    ]);
    let mut client = Client::connect(server.running().client_addr());
    let mut peer = Client::connect(address.parse().unwrap());
    let post = |path: &str| http::Request::post(format!("http://localhost/{path}"));
    let learner = json!({ "peerURLs": ["http://127.0.0.1:1"], "isLearner": true });
    let added = client.send(
        post("v3/cluster/member/add"),
        learner.to_string().into(),
        false,
    );
    let added = parse(added.unwrap().body());
    let id = |id: &Value| {
        format!(
            "{:x}",
            id.text().parse::<u64>().expect("the learner was added")
        )
    };
    let service = POOL.get_service_by_name("holdfast.peer.v1.Peer").unwrap();
    for call in parse(input).items().iter().take(MAX_CALLS) {
        let Some(method) = service
            .methods()
            .find(|method| call["peer"] == method.name())
        else {
            let head = post(&format!("v3/{}", call["path"].text()))
                .header("grpc-timeout", call["timeout"].as_str().unwrap_or("1H"));
            client.send(head, call["body"].to_string().into(), true);
            continue;
        };
        let message = encode(method.input(), &call["body"]).unwrap_or_default();
        let head = post(&format!("{}/{}", service.full_name(), method.name()))
            .header("content-type", "application/grpc")
            .header("holdfast-cluster", id(&added["header"]["cluster_id"]))
            .header("holdfast-to", id(&added["header"]["member_id"]))
            .header("holdfast-from", id(&added["member"]["ID"]));
        peer.send(
            head,
            [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat(),
            true,
        );
    }
    server.assert_healthy();
    0
}

/// A request body split into chunks.
struct Chunks(VecDeque<Bytes>);

impl Chunks {
    /// The first byte of the input is the chunk size.
    fn new(input: &[u8]) -> Self {
        let Some((&size, rest)) = input.split_first() else {
            return Self(VecDeque::new());
        };
        let chunks = rest.chunks(usize::from(size).max(1));
        Self(chunks.map(Bytes::copy_from_slice).collect())
    }
}

impl Body for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.pop_front().map(|chunk| Ok(Frame::data(chunk))))
    }
}

fn unary_call_frames(input: &[u8]) -> usize {
    const LIMIT: usize = 1000;
    let read = codec::read(Chunks::new(input), LIMIT).now_or_never();
    let Ok(message) = read.expect("the whole body is available") else {
        return 0;
    };
    // The message is exactly what was framed.
    assert_eq!(message, &input[1 + codec::PREFIX_LEN..]);
    assert!(message.len() <= LIMIT);
    message.len()
}

struct NoClock;

impl Clock for NoClock {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

fn watch_request_streams(input: &[u8]) -> usize {
    let (machine, _) = machine();
    let method = holdfast_etcd::grpc::metrics::methods(&Metrics::new().registrar(), false)
        .swap_remove(Rpc::Watch as usize);
    let identity = watch::Identity {
        cluster_id: 7,
        member_id: 1,
        term: Arc::new(AtomicU64::new(3)),
    };
    let (hub, worker, catch_up) = &mut Hub::new(
        machine.reader(),
        identity,
        watch::Options::default(),
        Arc::new(NoClock),
    );
    let call = WatchStream::new(Chunks::new(input), hub, Caller::Node, method.clone());
    let mut call = codec::StreamingBody::new(call, method.begin().into_owned());
    let mut context = Context::from_waker(Waker::noop());
    let mut output_size = 0;
    // Run the hub and read its output until it is idle.
    for _ in 0..1000 {
        let mut made_progress = worker.step() | catch_up.step();
        while let Poll::Ready(Some(Ok(frame))) = Pin::new(&mut call).poll_frame(&mut context) {
            output_size += frame.data_ref().map_or(0, Bytes::len);
            made_progress = true;
        }
        if !made_progress {
            return output_size / 20;
        }
    }
    panic!("the hub never became idle");
}
