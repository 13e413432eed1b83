//! A server that hands each request to the test, which answers it.

use std::time::Duration;

use holdfast_client::{Client, Options};
use holdfast_proto::etcd::etcdserverpb::kv_server::{Kv, KvServer};
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::watch_server::{Watch, WatchServer};
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};

/// The cluster of all scripted servers.
pub(crate) const CLUSTER: u64 = 7;

/// How long a test waits for something that must happen. A request has a deadline of 10 s: that is no help.
const SOON: Duration = Duration::from_secs(8);

/// Fails if something takes so long that it waits for the wrong thing.
pub(crate) async fn soon<T>(work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(SOON, work).await;
    done.expect("it waits in vain")
}

pub(crate) type Reply<T> = oneshot::Sender<Result<T, Status>>;

/// A request that waits for the test's answer.
pub(crate) enum Asked {
    Range(RangeRequest, Reply<RangeResponse>),
    Put(PutRequest, Reply<PutResponse>),
    Delete(DeleteRangeRequest, Reply<DeleteRangeResponse>),
    Txn(TxnRequest, Reply<TxnResponse>),
    Compact(CompactionRequest, Reply<CompactionResponse>),
    Watch(WatchEnd),
}

/// The server's side of one watch stream.
pub(crate) struct WatchEnd {
    pub(crate) has_leader: Option<String>,
    pub(crate) requests: mpsc::Receiver<WatchRequest>,
    answers: mpsc::Sender<Result<WatchResponse, Status>>,
}

impl WatchEnd {
    pub(crate) async fn request(&mut self) -> RequestUnion {
        self.requests.recv().await.unwrap().request_union.unwrap()
    }

    pub(crate) async fn answer(&self, answer: WatchResponse) {
        self.answers.send(Ok(answer)).await.unwrap();
    }

    /// Events, all of one response.
    pub(crate) async fn events(&self, events: Vec<Event>) {
        // While a watcher catches up, the header is ahead of the events.
        self.answer(WatchResponse {
            events,
            ..at(1_000)
        })
        .await;
    }

    pub(crate) async fn fail(&self, status: Status) {
        self.answers.send(Err(status)).await.unwrap();
    }
}

pub(crate) struct Server {
    pub(crate) address: String,
    asked: mpsc::UnboundedReceiver<Asked>,
}

impl Server {
    pub(crate) async fn start() -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (sender, asked) = mpsc::unbounded_channel();
        let service = tonic::transport::Server::builder()
            .add_service(KvServer::new(Fake(sender.clone())))
            .add_service(WatchServer::new(Fake(sender)));
        tokio::spawn(service.serve_with_incoming(TcpListenerStream::new(listener)));
        Server { address, asked }
    }

    pub(crate) async fn client(&self) -> Client {
        Options::default().connect(&self.address).await.unwrap()
    }

    /// The next request.
    pub(crate) async fn asked(&mut self) -> Asked {
        self.asked.recv().await.unwrap()
    }

    /// Whether it has been asked nothing since the last request.
    pub(crate) fn is_idle(&mut self) -> bool {
        self.asked.try_recv().is_err()
    }

    pub(crate) async fn range(&mut self) -> (RangeRequest, Reply<RangeResponse>) {
        match self.asked().await {
            Asked::Range(request, reply) => (request, reply),
            _ => panic!("another request than a range"),
        }
    }

    /// Answers a range with these keys at a revision.
    pub(crate) async fn answer_range(&mut self, revision: i64, kvs: Vec<KeyValue>) -> RangeRequest {
        let (request, reply) = self.range().await;
        let _ = reply.send(Ok(RangeResponse {
            header: header(revision),
            count: kvs.len().try_into().unwrap(),
            kvs,
            more: false,
        }));
        request
    }

    pub(crate) async fn put(&mut self) -> (PutRequest, Reply<PutResponse>) {
        match self.asked().await {
            Asked::Put(request, reply) => (request, reply),
            _ => panic!("another request than a put"),
        }
    }

    /// A new stream, and what its watcher wants.
    pub(crate) async fn watch(&mut self) -> (WatchEnd, WatchCreateRequest) {
        let Asked::Watch(mut end) = self.asked().await else {
            panic!("another request than a watch")
        };
        let RequestUnion::CreateRequest(create) = end.request().await else {
            panic!("no create request")
        };
        (end, create)
    }

    /// The same, and accepts the watcher.
    pub(crate) async fn accept_watch(&mut self) -> (WatchEnd, WatchCreateRequest) {
        let (end, create) = self.watch().await;
        let created = WatchResponse {
            created: true,
            ..at(create.start_revision - 1)
        };
        end.answer(created).await;
        (end, create)
    }
}

pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        cluster_id: CLUSTER,
        revision,
        ..ResponseHeader::default()
    })
}

/// An answer without events, which reports progress.
pub(crate) fn at(revision: i64) -> WatchResponse {
    WatchResponse {
        header: header(revision),
        watch_id: 3,
        ..WatchResponse::default()
    }
}

pub(crate) fn kv(key: &'static str, mod_revision: i64) -> KeyValue {
    KeyValue {
        key: key.into(),
        mod_revision,
        ..KeyValue::default()
    }
}

pub(crate) fn put_event(key: &'static str, revision: i64) -> Event {
    Event {
        kv: Some(kv(key, revision)),
        ..Event::default()
    }
}

pub(crate) fn delete_event(key: &'static str, revision: i64) -> Event {
    Event {
        r#type: EventType::Delete.into(),
        ..put_event(key, revision)
    }
}

struct Fake(mpsc::UnboundedSender<Asked>);

impl Fake {
    /// Has the test answer.
    async fn ask<M, T>(
        &self,
        request: Request<M>,
        asked: fn(M, Reply<T>) -> Asked,
    ) -> Result<Response<T>, Status> {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send(asked(request.into_inner(), reply));
        match answer.await {
            Ok(answer) => answer.map(Response::new),
            // The test has dropped the request.
            Err(_) => Err(Status::unavailable("etcdserver: server stopped")),
        }
    }
}

#[tonic::async_trait]
impl Kv for Fake {
    type RangeStreamStream = ReceiverStream<Result<RangeStreamResponse, Status>>;

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        self.ask(request, Asked::Range).await
    }

    async fn range_stream(
        &self,
        _: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        self.ask(request, Asked::Put).await
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        self.ask(request, Asked::Delete).await
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        self.ask(request, Asked::Txn).await
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        self.ask(request, Asked::Compact).await
    }
}

#[tonic::async_trait]
impl Watch for Fake {
    type WatchStream = ReceiverStream<Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let has_leader = request.metadata().get("hasleader");
        let has_leader = has_leader.map(|value| value.to_str().unwrap().to_owned());
        let mut stream = request.into_inner();
        let (seen, requests) = mpsc::channel(8);
        let (answers, out) = mpsc::channel(8);
        let _ = self.0.send(Asked::Watch(WatchEnd {
            has_leader,
            requests,
            answers,
        }));
        tokio::spawn(async move {
            while let Ok(Some(request)) = stream.message().await {
                if seen.send(request).await.is_err() {
                    break;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(out)))
    }
}
