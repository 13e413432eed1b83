//! Byte- and frame-level tests of the client port, with input that no well-behaved client library would send.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::request_op::Request as TxnOp;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, DowngradeRequest, PutRequest, PutResponse, RangeRequest, RequestOp,
    TxnRequest, WatchCreateRequest, WatchRequest,
};
use holdfast_proto::health::HealthCheckRequest;
use holdfast_testkit::fault::traced;
use holdfast_testkit::{Node, Signal, eventually_async};
use http::{Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::task::JoinHandle;

/// A request body that a test writes to.
#[derive(Clone, Default)]
struct Body(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    frames: VecDeque<Bytes>,
    is_closed: bool,
    waker: Option<Waker>,
}

impl Body {
    /// Returns a complete body.
    fn complete(bytes: Vec<u8>) -> Self {
        let body = Self::default();
        body.send(bytes);
        body.close();
        body
    }

    fn send(&self, bytes: Vec<u8>) {
        self.change(|state| state.frames.push_back(bytes.into()));
    }

    fn close(&self) {
        self.change(|state| state.is_closed = true);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock().unwrap();
        change(&mut state);
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let mut state = self.0.lock().unwrap();
        if let Some(bytes) = state.frames.pop_front() {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        if state.is_closed {
            return Poll::Ready(None);
        }
        state.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

/// One HTTP/2 connection.
struct Connection {
    requests: http2::SendRequest<Body>,
    /// Resolves with the connection's result when it closes.
    ended: JoinHandle<hyper::Result<()>>,
}

impl Connection {
    async fn new(node: &Node) -> Self {
        let stream = tokio::net::TcpStream::connect(&node.endpoint)
            .await
            .unwrap();
        let (requests, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
            .await
            .unwrap();
        Self {
            requests,
            ended: tokio::spawn(connection),
        }
    }

    /// Sends a gRPC request. The future resolves to the response.
    fn call(
        &mut self,
        path: &str,
        headers: &[(&str, &str)],
        body: Body,
    ) -> impl Future<Output = hyper::Result<Response<Incoming>>> + use<> {
        let mut request = Request::post(format!("http://node{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.requests.send_request(request.body(body).unwrap())
    }
}

/// Returns the body of a response, and its `grpc-status` and `grpc-message` from the headers or trailers.
async fn read_response(response: Response<Incoming>) -> (Bytes, String, String) {
    assert_eq!(response.status(), StatusCode::OK);
    let headers = response.headers().clone();
    let body = response.into_body().collect().await.unwrap();
    let trailers = body.trailers().cloned().unwrap_or_default();
    let text = |name: &str| {
        let value = trailers.get(name).or_else(|| headers.get(name));
        value.map_or_else(String::new, |value| value.to_str().unwrap().to_owned())
    };
    let (status, message) = (text("grpc-status"), text("grpc-message"));
    (body.to_bytes(), status, message)
}

/// Encodes a message with gRPC framing.
fn framed(message: &impl Message) -> Vec<u8> {
    let mut frame = vec![0];
    frame.extend_from_slice(&u32::try_from(message.encoded_len()).unwrap().to_be_bytes());
    message.encode(&mut frame).unwrap();
    frame
}

fn put(key: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: "v".into(),
        ..Default::default()
    }
}

fn start() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    (dir, node)
}

/// Sends a request in chunks with delays in between, and returns the raw response.
fn send_in_chunks(node: &Node, chunks: &[&[u8]]) -> Vec<u8> {
    let mut stream = TcpStream::connect(&node.endpoint).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    for chunk in chunks {
        stream.write_all(chunk).unwrap();
        // Long enough for the server to read each chunk separately.
        std::thread::sleep(Duration::from_millis(20));
    }
    let mut received = Vec::new();
    stream.read_to_end(&mut received).unwrap();
    received
}

/// Returns the value of the metric with the given name and labels.
fn metric(node: &Node, name: &str, labels: &[&str]) -> u64 {
    let request = b"GET /metrics HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n";
    let text = String::from_utf8(send_in_chunks(node, &[request])).unwrap();
    let line = text.lines().find(|line| {
        line.strip_prefix(name)
            .is_some_and(|rest| rest.starts_with(['{', ' ']))
            && labels.iter().all(|label| line.contains(label))
    });
    let line = line.unwrap_or_else(|| panic!("no {name} with {labels:?}"));
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

#[test]
fn an_http1_request_may_arrive_in_chunks() {
    let (_dir, node) = start();
    let get: [&[u8]; 4] = [
        b"G",
        b"ET /hea",
        b"lth HTTP/1.1\r\nhost: no",
        b"de\r\nconnection: close\r\n\r\n",
    ];
    let text = String::from_utf8(send_in_chunks(&node, &get)).unwrap();
    assert!(text.starts_with("HTTP/1.1 200 OK\r\n"), "{text}");
    assert!(text.ends_with(r#"{"health":"true","reason":""}"#), "{text}");
    // This request starts like the HTTP/2 preface.
    let put: [&[u8]; 3] = [
        b"P",
        b"UT /version HTTP/1.1\r\nhost: node\r\n",
        b"content-length: 0\r\nconnection: close\r\n\r\n",
    ];
    let text = String::from_utf8(send_in_chunks(&node, &put)).unwrap();
    assert!(text.starts_with("HTTP/1.1 405 "), "{text}");
}

#[test]
fn http2_preface_in_chunks_gets_a_settings_frame() {
    let (_dir, node) = start();
    let mut stream = TcpStream::connect(&node.endpoint).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    let settings = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
    let chunks: [&[u8]; 4] = [b"PR", b"I * HTTP/2.0\r\n\r\n", b"SM\r\n\r\n", settings];
    for chunk in chunks {
        stream.write_all(chunk).unwrap();
        std::thread::sleep(Duration::from_millis(20));
    }
    let mut head = [0; 9];
    stream.read_exact(&mut head).unwrap();
    assert_eq!(head[3], 4, "the first frame is SETTINGS");
}

#[tokio::test]
async fn grpc_and_http_share_a_port_and_even_a_connection() {
    let (_dir, node) = start();
    let mut connection = Connection::new(&node).await;
    let written = connection.call(
        "/etcdserverpb.KV/Put",
        &[],
        Body::complete(framed(&put("a"))),
    );
    let version = Request::get("http://node/version")
        .body(Body::complete(Vec::new()))
        .unwrap();
    let version = connection.requests.send_request(version);
    let (message, status, _) = read_response(written.await.unwrap()).await;
    assert_eq!(status, "0");
    let message = PutResponse::decode(message.slice(5..)).unwrap();
    assert_eq!(message.header.unwrap().revision, 2);
    let version = version.await.unwrap();
    assert_eq!(version.status(), StatusCode::OK);
    let text = version.into_body().collect().await.unwrap().to_bytes();
    assert!(text.starts_with(br#"{"etcdserver":""#), "{text:?}");
}

#[tokio::test]
async fn bad_calls_are_rejected_and_their_connection_stays_open() {
    let (_dir, node) = start();
    let mut connection = Connection::new(&node).await;
    let mut compressed = framed(&put("a"));
    compressed[0] = 1;
    let mut oversize = vec![0];
    oversize.extend_from_slice(&3_000_000_u32.to_be_bytes());
    let unfinished = framed(&put("a"))[..6].to_vec();
    let twice = [framed(&put("a")), framed(&put("a"))].concat();
    let malformed = vec![0, 0, 0, 0, 2, 0x0a, 0x7f];
    let no_key = framed(&PutRequest::default());
    let table = [
        (
            "/etcdserverpb.KV/Put",
            compressed,
            "12",
            "grpc: compression not supported",
        ),
        (
            "/etcdserverpb.KV/Put",
            oversize,
            "8",
            "grpc: received message larger than max (3000000 vs. 2097152)",
        ),
        (
            "/etcdserverpb.KV/Put",
            unfinished,
            "13",
            "grpc: the request carries no complete message",
        ),
        (
            "/etcdserverpb.KV/Put",
            Vec::new(),
            "13",
            "grpc: the request carries no complete message",
        ),
        (
            "/etcdserverpb.KV/Put",
            twice,
            "13",
            "grpc: the request carries more than one message",
        ),
        (
            "/etcdserverpb.KV/Put",
            malformed,
            "13",
            "grpc: failed to unmarshal the received message",
        ),
        (
            "/etcdserverpb.KV/Put",
            no_key,
            "3",
            "etcdserver: key is not provided",
        ),
        (
            "/etcdserverpb.KV/Increment",
            framed(&put("a")),
            "12",
            "unknown method Increment for service etcdserverpb.KV",
        ),
        (
            "/kv.Other/Put",
            framed(&put("a")),
            "12",
            "unknown service kv.Other",
        ),
        (
            "/nothing",
            framed(&put("a")),
            "12",
            "malformed method name: \"/nothing\"",
        ),
    ];
    for (path, body, code, text) in table {
        let response = connection
            .call(path, &[], Body::complete(body))
            .await
            .unwrap();
        let (message, status, error_message) = read_response(response).await;
        assert_eq!(
            (status.as_str(), error_message.as_str()),
            (code, text),
            "{path}"
        );
        assert!(message.is_empty());
    }
    let get = Request::get("http://node/etcdserverpb.KV/Put")
        .header("content-type", "application/grpc")
        .body(Body::complete(Vec::new()))
        .unwrap();
    let rejected = connection.requests.send_request(get).await.unwrap();
    assert_eq!(rejected.status(), StatusCode::METHOD_NOT_ALLOWED);

    let fine = connection.call(
        "/etcdserverpb.KV/Put",
        &[],
        Body::complete(framed(&put("a"))),
    );
    let (message, status, _) = read_response(fine.await.unwrap()).await;
    assert_eq!(status, "0");
    let message = PutResponse::decode(message.slice(5..)).unwrap();
    assert_eq!(
        message.header.unwrap().revision,
        2,
        "no invalid request should have been applied"
    );
}

#[tokio::test]
async fn an_incomplete_request_fails_at_the_clients_deadline() {
    let (_dir, node) = start();
    let mut connection = Connection::new(&node).await;
    let body = Body::default();
    body.send(framed(&put("a"))[..4].to_vec());
    let started = Instant::now();
    let call = connection.call("/etcdserverpb.KV/Put", &[("grpc-timeout", "200m")], body);
    let (_, status, text) = read_response(call.await.unwrap()).await;
    assert_eq!(
        (status.as_str(), text.as_str()),
        ("4", "context deadline exceeded")
    );
    assert!(started.elapsed() >= Duration::from_millis(200));
}

#[tokio::test]
async fn a_put_on_a_slow_disk_fails_at_the_clients_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    // The first start creates files. Its syncs must not be delayed.
    assert!(Node::start(&data).terminate().success());
    let wrapper = traced("inject=fdatasync:delay_enter=2000000:when=30+");
    let node = Node::start_with_wrapper(&wrapper, &data, &[]);
    let mut connection = Connection::new(&node).await;
    for _ in 0..40 {
        let body = Body::complete(framed(&put("a")));
        let call = connection.call("/etcdserverpb.KV/Put", &[("grpc-timeout", "300m")], body);
        let (_, status, text) = read_response(call.await.unwrap()).await;
        if status != "0" {
            assert_eq!(
                (status.as_str(), text.as_str()),
                ("4", "context deadline exceeded")
            );
            return;
        }
    }
    panic!("no put was slow");
}

#[tokio::test]
async fn shutdown_completes_in_flight_calls_and_closes_connections_cleanly() {
    let (_dir, mut node) = start();
    let mut connection = Connection::new(&node).await;
    let body = Body::default();
    let (first, rest) = {
        let mut bytes = framed(&put("last"));
        let rest = bytes.split_off(7);
        (bytes, rest)
    };
    body.send(first);
    let call = tokio::spawn(connection.call("/etcdserverpb.KV/Put", &[], body.clone()));
    // A second call on the same connection proves that the first one's headers were read.
    let (_, status, _) = read_response(
        connection
            .call(
                "/etcdserverpb.KV/Put",
                &[],
                Body::complete(framed(&put("a"))),
            )
            .await
            .unwrap(),
    )
    .await;
    assert_eq!(status, "0");

    node.signal(Signal::TERM);
    node.wait_for_log("received signal; shutting down");
    body.send(rest);
    body.close();
    let (message, status, text) = read_response(call.await.unwrap().unwrap()).await;
    assert_eq!((status.as_str(), text.as_str()), ("0", ""));
    let message = PutResponse::decode(message.slice(5..)).unwrap();
    assert_eq!(message.header.unwrap().revision, 3);
    // The connection only closes successfully after a GOAWAY without an error.
    let ended = tokio::time::timeout(Duration::from_secs(10), connection.ended).await;
    ended.unwrap().unwrap().unwrap();
    let after = connection
        .requests
        .send_request(Request::get("http://node/").body(Body::default()).unwrap());
    assert!(after.await.is_err());
    let (code, log) = tokio::task::spawn_blocking(|| node.wait()).await.unwrap();
    assert_eq!(code, Some(0), "{log:?}");
}

#[tokio::test]
async fn every_call_is_counted_when_it_begins_and_when_it_ends() {
    let (_dir, node) = start();
    let mut connection = Connection::new(&node).await;
    let count = |name: &str, method: &str, code: &str| {
        let method = format!("grpc_method=\"{method}\"");
        let code = format!("grpc_code=\"{code}\"");
        let labels = [&*method, &*code];
        let labels = if name == "handled" {
            &labels[..]
        } else {
            &labels[..1]
        };
        metric(&node, &format!("grpc_server_{name}_total"), labels)
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "a".into(),
            ..Default::default()
        })),
    };
    let body = Body::default();
    body.send([framed(&create), framed(&create)].concat());
    let watch = connection.call("/etcdserverpb.Watch/Watch", &[], body.clone());
    let mut watch = watch.await.unwrap().into_body();
    let responses = async |watch: &mut Incoming, until: u64| {
        while count("msg_sent", "Watch\",grpc_service=\"etcdserverpb.Watch", "") < until {
            let frame = tokio::time::timeout(Duration::from_secs(10), watch.frame()).await;
            let frame = frame.expect("a response should arrive").unwrap().unwrap();
            assert!(frame.is_data());
        }
    };
    responses(&mut watch, 2).await;
    let (_, status, _) = read_response(
        connection
            .call(
                "/etcdserverpb.KV/Put",
                &[],
                Body::complete(framed(&put("a"))),
            )
            .await
            .unwrap(),
    )
    .await;
    assert_eq!(status, "0");
    responses(&mut watch, 4).await;
    let watch_labels = "Watch\",grpc_service=\"etcdserverpb.Watch";
    assert_eq!(count("started", watch_labels, ""), 1);
    assert_eq!(count("msg_received", watch_labels, ""), 2);
    assert_eq!(
        count("handled", watch_labels, "Canceled"),
        0,
        "the watch should still be open"
    );
    assert_eq!(
        metric(&node, "etcd_debugging_mvcc_watch_stream_total", &[]),
        1
    );
    assert_eq!(metric(&node, "etcd_debugging_mvcc_watcher_total", &[]), 2);
    assert_eq!(metric(&node, "etcd_debugging_mvcc_events_total", &[]), 2);
    assert!(metric(&node, "holdfast_memory_bytes", &["ring"]) > 0);
    assert!(metric(&node, "holdfast_memory_bytes", &["log_tail"]) > 0);

    // Drop the watch. Its stream is reset once no handle to it remains.
    drop(watch);
    body.close();
    let until = async |method: &str, code: &str| {
        let description = format!("{method} to end as {code}");
        eventually_async(&description, async || count("handled", method, code) > 0).await;
    };
    until(watch_labels, "Canceled").await;

    let health = connection.call(
        "/grpc.health.v1.Health/Watch",
        &[],
        Body::complete(framed(&HealthCheckRequest::default())),
    );
    let mut health = health.await.unwrap().into_body();
    health.frame().await.unwrap().unwrap();
    let health_labels = "Watch\",grpc_service=\"grpc.health.v1.Health";
    assert_eq!(count("started", health_labels, ""), 1);
    assert_eq!(count("msg_sent", health_labels, ""), 1);
    assert_eq!(count("handled", health_labels, "OK"), 0);
    drop(health);
    until(health_labels, "Canceled").await;

    let rejected = connection.call(
        "/etcdserverpb.Maintenance/Downgrade",
        &[],
        Body::complete(framed(&DowngradeRequest::default())),
    );
    read_response(rejected.await.unwrap()).await;
    assert_eq!(count("started", "Downgrade", ""), 1);
    assert_eq!(count("handled", "Downgrade", "InvalidArgument"), 1);
}

#[tokio::test]
async fn requests_add_no_labels_to_the_metrics() {
    let (_dir, node) = start();
    let mut connection = Connection::new(&node).await;
    let count = || {
        let metrics = holdfast_testkit::http::get(&node.endpoint, "/metrics").body;
        assert!(!metrics.contains("forged"), "{metrics}");
        metrics.lines().count()
    };
    let before = count();
    for number in 0..300 {
        let forged = format!("forged-{number}");
        let headers = [("user-agent", &*forged), ("client-api-version", &*forged)];
        let body = Body::complete(framed(&put("a")));
        let call = connection.call(&format!("/{forged}/Call"), &headers, body);
        assert_eq!(read_response(call.await.unwrap()).await.1, "12");
        let page = holdfast_testkit::http::get(&node.endpoint, &format!("/{forged}"));
        assert_eq!(page.status, 404);
    }
    assert!(count() < before + 100);
}

#[tokio::test]
async fn operations_are_counted_in_single_calls_and_in_transactions() {
    let (_dir, node) = start();
    let mut connection = Connection::new(&node).await;
    let range = || RangeRequest {
        key: "a".into(),
        ..Default::default()
    };
    let op = |request| RequestOp {
        request: Some(request),
    };
    let delete = DeleteRangeRequest {
        key: "a".into(),
        ..Default::default()
    };
    let writes = TxnRequest {
        success: vec![
            op(TxnOp::RequestPut(put("b"))),
            op(TxnOp::RequestRange(range())),
        ],
        ..Default::default()
    };
    let reads = TxnRequest {
        success: vec![
            op(TxnOp::RequestRange(range())),
            op(TxnOp::RequestRange(range())),
        ],
        ..Default::default()
    };
    let calls = [
        ("Put", framed(&put("a"))),
        ("Range", framed(&range())),
        ("RangeStream", framed(&range())),
        ("DeleteRange", framed(&delete)),
        ("Txn", framed(&writes)),
        ("Txn", framed(&reads)),
    ];
    for (method, body) in calls {
        let path = format!("/etcdserverpb.KV/{method}");
        let response = connection.call(&path, &[], Body::complete(body)).await;
        assert_eq!(read_response(response.unwrap()).await.1, "0", "{method}");
    }
    for (operation, count) in [("put", 2), ("range", 5), ("delete", 1), ("txn", 2)] {
        let name = format!("etcd_mvcc_{operation}_total");
        // A second scrape must not count the operations again.
        metric(&node, &name, &[]);
        assert_eq!(metric(&node, &name, &[]), count, "{name}");
    }
}
