//! Idle clients that hold resources must not starve other clients. `holdfast-bench isolation` measures how long the
//! others wait.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use bytes::Bytes;
use holdfast_testkit::{Node, eventually, http as http1};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;
use tempfile::TempDir;

use crate::api::harness::{Api, CONFIG_MAPS, config_map};
use crate::api::http_client::{Connection, Watch, get, post, put};

/// Sends a request without its last byte.
fn unfinished(endpoint: &str, path: &str, media_type: &str, length: usize) -> TcpStream {
    let mut stream = TcpStream::connect(endpoint).unwrap();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {media_type}\r\ncontent-length: {}\r\n\r\n",
        length + 1
    );
    stream.write_all(head.as_bytes()).unwrap();
    // The server may abort the request before all of it is sent.
    let _ = stream.write_all(&vec![0; length]);
    stream
}

/// Asserts that both ports accept a write on a new connection.
fn assert_serves(api: &Api) {
    let object = json!({ "metadata": { "generateName": "other-" } });
    api.send(&post(CONFIG_MAPS, &object)).ok(201);
    let large = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "YWFh".repeat(300_000));
    // On a busy machine, the upload can time out while the server still fills the socket buffers of the other clients.
    let put = || {
        Some(http1::post(&api.etcd, "/v3/kv/put", &large).status).filter(|&status| status != 504)
    };
    assert_eq!(eventually("a put to finish in time", put), 200);
}

/// Returns whether the server has aborted the request with a 429.
fn is_rejected(stream: &TcpStream) -> bool {
    let mut response = [0; 12];
    stream.set_nonblocking(true).unwrap();
    let has_response = stream.peek(&mut response).is_ok();
    assert!(
        !has_response || &response == b"HTTP/1.1 429",
        "{response:?}"
    );
    has_response
}

#[test]
fn unfinished_requests_beyond_the_budget_get_429() {
    const LENGTH: usize = 1_900_000;
    const COUNT: usize = 200;
    /// The per-port memory budget for incomplete request bodies.
    const BUDGET: usize = 256 << 20;
    for is_etcd in [false, true] {
        let api = Api::start();
        let (endpoint, path, media_type) = match is_etcd {
            true => (&api.etcd, "/v3/kv/put", "application/json"),
            // As gRPC, the body would be a series of empty messages.
            false => (&api.endpoint, CONFIG_MAPS, "application/grpc"),
        };
        let stalled: Vec<_> = (0..COUNT)
            .map(|_| unfinished(endpoint, path, media_type, LENGTH))
            .collect();
        eventually("the excess requests to be rejected", || {
            stalled.iter().filter(|one| !is_rejected(one)).count() <= BUDGET / LENGTH
        });
        assert_serves(&api);
    }
}

#[test]
fn idle_connections_are_evicted_but_active_ones_are_kept() {
    const IDLE: usize = 300;
    let low_fd_limit = ["prlimit", "--nofile=600:600"];
    let dir = TempDir::new().unwrap();
    let node = Node::start_with_wrapper(&low_fd_limit, dir.path(), &[]);
    let watch = r#"{"create_request":{"key":"YQ=="}}"#;
    let mut watch = http1::open(&node.endpoint, "POST", "/v3/watch", &[], watch);
    assert_eq!(http1::head(&mut watch).0, 200);
    http1::chunk(&mut watch).unwrap();
    // A client that has sent half a request counts as idle, too.
    for prefix in ["", "GET /health HTTP/1.1\r\nHost: localhost\r\nX-Half: "] {
        let _idle: Vec<_> = (0..IDLE)
            .map(|_| {
                let mut connection = TcpStream::connect(&node.endpoint).unwrap();
                connection.write_all(prefix.as_bytes()).unwrap();
                connection
            })
            .collect();
        assert_eq!(http1::get(&node.endpoint, "/health").status, 200);
    }
    let put = r#"{"key":"YQ==","value":"YQ=="}"#;
    assert_eq!(http1::post(&node.endpoint, "/v3/kv/put", put).status, 200);
    let event = http1::chunk(&mut watch).unwrap();
    assert!(event.contains(r#""events""#), "{event}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn others_are_served_while_streams_send_less_than_announced() {
    const CONNECTIONS: usize = 8;
    const STREAMS: usize = 2_500;
    let api = Api::start();
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS {
        let stream = tokio::net::TcpStream::connect(&api.etcd).await.unwrap();
        let builder = http2::Builder::new(TokioExecutor::new());
        let (mut requests, connection) = builder.handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        for _ in 0..STREAMS {
            // The length prefix of a 1.5 MB put, without the message.
            let prefix = Bytes::from_static(&[0, 0, 0x17, 0, 0]);
            let prefix = futures_util::stream::iter([Ok::<_, hyper::Error>(Frame::data(prefix))]);
            let never = futures_util::stream::pending();
            let body = StreamBody::new(futures_util::StreamExt::chain(prefix, never));
            let request = http::Request::post("http://node/etcdserverpb.KV/Put")
                .header("content-type", "application/grpc")
                .body(body);
            requests.ready().await.unwrap();
            open.push(tokio::spawn(requests.send_request(request.unwrap())));
        }
    }
    assert_serves(&api);
}

#[test]
fn others_are_served_while_watches_of_a_large_object_are_unread() {
    const WATCHES: usize = 500;
    let api = Api::start();
    let mut large = config_map("large");
    large["data"] = json!({ "text": "x".repeat(900_000) });
    api.create(CONFIG_MAPS, &large);
    let path = format!("{CONFIG_MAPS}?watch=true");
    let _unread: Vec<_> = (0..WATCHES)
        .map(|_| Watch::open(&api.endpoint, &get(&path)).unwrap())
        .collect();
    for number in 0..5 {
        large["data"]["number"] = json!(number.to_string());
        api.send(&put(format!("{CONFIG_MAPS}/large"), &large))
            .ok(200);
    }
    assert_serves(&api);
}

#[test]
fn others_are_served_while_lists_are_unread() {
    const OBJECTS: usize = 200;
    const LISTS: usize = 200;
    let api = Api::start_with(&["--guard-registry=false".to_owned()]);
    for number in 0..OBJECTS {
        let mut large = config_map(&format!("large-{number}"));
        large["data"] = json!({ "text": "x".repeat(50_000) });
        api.create(CONFIG_MAPS, &large);
    }
    let list = |_| {
        let mut list = Connection::open(&api.endpoint).unwrap();
        list.write(&get(CONFIG_MAPS)).unwrap();
        list
    };
    let _lists: Vec<_> = (0..LISTS).map(list).collect();
    let everything = r#"{"key":"AA==","range_end":"AA=="}"#;
    let range = |_| http1::open(&api.etcd, "POST", "/v3/kv/range", &[], everything);
    let mut ranges: Vec<_> = (0..LISTS).map(range).collect();
    assert_eq!(http1::head(&mut ranges[0]).0, 200);
    assert_serves(&api);
}

#[test]
fn a_connection_to_the_api_has_few_streams_and_small_frames() {
    const MAX_CONCURRENT_STREAMS: u8 = 3;
    const MAX_FRAME_SIZE: u8 = 5;
    for (flag, streams) in [(0, 128), (7, 7)] {
        let api = Api::start_with(&[format!("--http2-max-streams-per-connection={flag}")]);
        let mut stream = TcpStream::connect(&api.endpoint).unwrap();
        stream
            .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            .unwrap();
        let mut header = [0; 9];
        stream.read_exact(&mut header).unwrap();
        let mut settings = vec![0; header[2].into()];
        stream.read_exact(&mut settings).unwrap();
        let (settings, _) = settings.as_chunks();
        assert!(
            settings.contains(&[0, MAX_CONCURRENT_STREAMS, 0, 0, 0, streams]),
            "{settings:?}"
        );
        assert!(
            settings.contains(&[0, MAX_FRAME_SIZE, 0, 0, 0x40, 0]),
            "{settings:?}"
        );
    }
}
