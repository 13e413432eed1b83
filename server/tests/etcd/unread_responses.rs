//! Clients that request a lot of data and never read it. The server reclaims their resources and serves others.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as TxnOp;
use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use holdfast_server::Running;
use holdfast_server::cli::parse_config;
use holdfast_testkit::eventually_async;
use holdfast_testkit::raw::{Client, Keys};
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

/// More keys than a shard reads in one batch, and more bytes than [`WINDOW`] plus two pages.
const KEYS: usize = 12_000;
const VALUE: usize = 300;
/// The stream's flow control window.
const WINDOW: u32 = 64 * 1024;
/// The timeout for unread responses. The default is a minute.
const UNREAD_TIMEOUT: Duration = Duration::from_millis(500);

/// An in-process node with [`KEYS`] keys.
struct Fixture {
    running: Running,
    client: Client,
    _dir: tempfile::TempDir,
}

impl Fixture {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("data");
        let arguments = [
            "--data-dir",
            data_dir.to_str().unwrap(),
            "--listen-client-urls=http://127.0.0.1:0",
            "--advertise-client-urls=http://127.0.0.1:2379",
        ];
        let mut config = parse_config(arguments, &[]).unwrap();
        config.unread_timeout = UNREAD_TIMEOUT;
        let started = spawn_blocking(move || holdfast_server::start(config)).await;
        let running = started.unwrap().unwrap();
        let address = running.client_addr().to_string();
        let client = holdfast_testkit::raw::connect(address).await.unwrap();
        for numbers in (0..KEYS).collect::<Vec<_>>().chunks(100) {
            let put = |number: &usize| RequestOp {
                request: Some(TxnOp::RequestPut(PutRequest {
                    key: format!("key/{number:08}").into(),
                    value: vec![b'v'; VALUE].into(),
                    ..PutRequest::default()
                })),
            };
            let txn = TxnRequest {
                success: numbers.iter().map(put).collect(),
                ..TxnRequest::default()
            };
            client.kv().txn(txn).await.unwrap();
        }
        Self {
            running,
            client,
            _dir: dir,
        }
    }

    /// Opens a connection on which only the stream window limits how much of a response is buffered.
    async fn connect(&self) -> http2::SendRequest<Full<Bytes>> {
        let address = self.running.client_addr();
        let stream = tokio::net::TcpStream::connect(address).await.unwrap();
        let (requests, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(64 << 20)
            .handshake(TokioIo::new(stream))
            .await
            .unwrap();
        tokio::spawn(connection);
        requests
    }

    async fn stop(self) {
        drop(self.client);
        let runtime = Handle::current();
        let stopped = spawn_blocking(move || runtime.block_on(self.running.stop()));
        stopped.await.unwrap();
    }
}

fn all() -> RangeRequest {
    let Keys(key, range_end) = Keys::prefix("key/");
    RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    }
}

/// Calls a method and returns once the response headers have arrived.
async fn call(
    requests: &mut http2::SendRequest<Full<Bytes>>,
    method: &str,
    request: &RangeRequest,
) -> Response<Incoming> {
    let message = request.encode_to_vec();
    let mut frame = BytesMut::new();
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.len()).unwrap());
    frame.put_slice(&message);
    let request = Request::post(format!("http://node/etcdserverpb.KV/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(frame.freeze()))
        .unwrap();
    requests.ready().await.unwrap();
    requests.send_request(request).await.unwrap()
}

/// Reads a response to its end and returns its gRPC status and message.
async fn final_status(response: Response<Incoming>) -> (String, String) {
    let body = response.into_body().collect().await.unwrap();
    let trailers = body.trailers().unwrap();
    let text = |name: &str| trailers[name].to_str().unwrap().to_owned();
    (text("grpc-status"), text("grpc-message"))
}

#[tokio::test]
async fn unread_large_ranges_are_aborted_to_free_memory() {
    let fixture = Fixture::start().await;
    let mut requests = fixture.connect().await;
    // About 30 of these exhaust the memory budget for such responses.
    let mut unread = Vec::new();
    for number in 0..40 {
        let response = call(&mut requests, "Range", &all()).await;
        let error = response.headers().get("grpc-message");
        assert!(error.is_none(), "range {number}: {error:?}");
        unread.push(response);
    }
    let (status, text) = final_status(unread.swap_remove(0)).await;
    assert_eq!(status, "14");
    assert!(text.starts_with("holdfast: "), "{text}");

    let mut kv = fixture.client.kv().max_decoding_message_size(usize::MAX);
    let read = kv.range(all()).await.unwrap().into_inner();
    assert_eq!(read.kvs.len(), KEYS);
    drop((unread, requests));
    fixture.stop().await;
}

#[tokio::test]
async fn an_unread_stream_does_not_hold_its_revision_for_long() {
    let fixture = Fixture::start().await;
    let past = fixture.client.put("other", "1").await.unwrap();
    let now = fixture.client.put("other", "2").await.unwrap();
    let reader = fixture.running.store().reader().clone();
    assert_eq!(reader.oldest_needed(), now);
    let mut requests = fixture.connect().await;
    let historical = RangeRequest {
        revision: past,
        ..all()
    };
    let unread = call(&mut requests, "RangeStream", &historical).await;
    assert_eq!(
        reader.oldest_needed(),
        past,
        "the stream should pin its revision"
    );
    eventually_async("the revision to be released", async || {
        reader.oldest_needed() >= now
    })
    .await;
    let (status, text) = final_status(unread).await;
    assert_eq!(status, "14");
    assert!(text.starts_with("holdfast: "), "{text}");
    // The reader would keep the database open.
    drop((reader, requests));
    fixture.stop().await;
}
