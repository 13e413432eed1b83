//! A fake server that passes each request to the test for a response.

use std::time::Duration;

use holdfast_client::{Client, Options, Revision};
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

/// The cluster ID of all fake servers.
pub(crate) const CLUSTER: u64 = 7;

/// The test timeout. It is shorter than the 10 s request timeout, so that a test cannot pass by waiting for that.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Panics if `work` does not complete within [`TIMEOUT`].
pub(crate) async fn with_timeout<T>(work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(TIMEOUT, work).await;
    done.expect("timed out")
}

pub(crate) type Reply<T> = oneshot::Sender<Result<T, Status>>;

/// A request that is waiting for the test's response.
pub(crate) enum PendingRequest {
    Range(RangeRequest, Reply<RangeResponse>),
    Put(PutRequest, Reply<PutResponse>),
    Delete(DeleteRangeRequest, Reply<DeleteRangeResponse>),
    Txn(TxnRequest, Reply<TxnResponse>),
    Compact(CompactionRequest, Reply<CompactionResponse>),
    Watch(ServerWatch),
}

/// The server side of a watch stream.
pub(crate) struct ServerWatch {
    pub(crate) has_leader: Option<String>,
    pub(crate) requests: mpsc::Receiver<WatchRequest>,
    responses: mpsc::Sender<Result<WatchResponse, Status>>,
}

impl ServerWatch {
    pub(crate) async fn request(&mut self) -> RequestUnion {
        self.requests.recv().await.unwrap().request_union.unwrap()
    }

    pub(crate) async fn send(&self, response: WatchResponse) {
        self.responses.send(Ok(response)).await.unwrap();
    }

    /// Sends events in a single response.
    pub(crate) async fn events(&self, events: Vec<Event>) {
        // While a watcher catches up, the header is ahead of the events.
        self.send(WatchResponse {
            events,
            ..at(1_000)
        })
        .await;
    }

    pub(crate) async fn fail(&self, status: Status) {
        self.responses.send(Err(status)).await.unwrap();
    }
}

pub(crate) struct Server {
    pub(crate) address: String,
    requests: mpsc::UnboundedReceiver<PendingRequest>,
}

impl Server {
    pub(crate) async fn start() -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (sender, requests) = mpsc::unbounded_channel();
        let service = tonic::transport::Server::builder()
            .add_service(KvServer::new(Fake(sender.clone())))
            .add_service(WatchServer::new(Fake(sender)));
        tokio::spawn(service.serve_with_incoming(TcpListenerStream::new(listener)));
        Server { address, requests }
    }

    pub(crate) async fn client(&self) -> Client {
        Options::default().connect(&self.address).await.unwrap()
    }

    /// Waits for the next request.
    pub(crate) async fn next_request(&mut self) -> PendingRequest {
        self.requests.recv().await.unwrap()
    }

    /// Returns whether no request is pending.
    pub(crate) fn is_idle(&mut self) -> bool {
        self.requests.try_recv().is_err()
    }

    pub(crate) async fn range(&mut self) -> (RangeRequest, Reply<RangeResponse>) {
        match self.next_request().await {
            PendingRequest::Range(request, reply) => (request, reply),
            _ => panic!("expected a range request"),
        }
    }

    /// Responds to a range request with these keys at a revision.
    pub(crate) async fn respond_to_range(
        &mut self,
        revision: i64,
        kvs: Vec<KeyValue>,
    ) -> RangeRequest {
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
        match self.next_request().await {
            PendingRequest::Put(request, reply) => (request, reply),
            _ => panic!("expected a put request"),
        }
    }

    /// Waits for a new watch stream and its create request.
    pub(crate) async fn watch(&mut self) -> (ServerWatch, WatchCreateRequest) {
        let PendingRequest::Watch(mut end) = self.next_request().await else {
            panic!("expected a watch request")
        };
        let RequestUnion::CreateRequest(create) = end.request().await else {
            panic!("no create request")
        };
        (end, create)
    }

    /// Like [`Server::watch`], and also confirms the creation.
    pub(crate) async fn accept_watch(&mut self) -> (ServerWatch, WatchCreateRequest) {
        let (end, create) = self.watch().await;
        let created = WatchResponse {
            created: true,
            ..at(create.start_revision)
        };
        end.send(created).await;
        (end, create)
    }
}

pub(crate) fn rev(revision: i64) -> Revision {
    Revision::new(revision).unwrap()
}

pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        cluster_id: CLUSTER,
        revision,
        ..ResponseHeader::default()
    })
}

/// Returns a progress notification.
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

struct Fake(mpsc::UnboundedSender<PendingRequest>);

impl Fake {
    /// Passes a request to the test and waits for its response.
    async fn forward<M, T>(
        &self,
        request: Request<M>,
        wrap: fn(M, Reply<T>) -> PendingRequest,
    ) -> Result<Response<T>, Status> {
        let (reply, response) = oneshot::channel();
        let _ = self.0.send(wrap(request.into_inner(), reply));
        match response.await {
            Ok(response) => response.map(Response::new),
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
        self.forward(request, PendingRequest::Range).await
    }

    async fn range_stream(
        &self,
        _: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        self.forward(request, PendingRequest::Put).await
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        self.forward(request, PendingRequest::Delete).await
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        self.forward(request, PendingRequest::Txn).await
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        self.forward(request, PendingRequest::Compact).await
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
        let (responses, out) = mpsc::channel(8);
        let _ = self.0.send(PendingRequest::Watch(ServerWatch {
            has_leader,
            requests,
            responses,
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
