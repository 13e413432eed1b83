//! Clients that hold resources and send nothing must make room for others.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;
use tempfile::TempDir;

use crate::busy::{ALONE, WAIT, measure, wait_beside};
use crate::node::{Node, http as plain};
use crate::shared::{Api, CONFIG_MAPS, config_map};
use crate::wire::{Connection, Watch, get, post, put};

/// A request whose last byte never comes.
fn unfinished(endpoint: &str, path: &str, length: usize) -> TcpStream {
    let mut stream = TcpStream::connect(endpoint).unwrap();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        length + 1
    );
    stream.write_all(head.as_bytes()).unwrap();
    // The server may give up the request before all of it is sent.
    let _ = stream.write_all(&vec![b' '; length]);
    stream
}

/// How many bytes of memory a process uses.
fn resident(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().nth(1));
    kib.unwrap().parse::<u64>().unwrap() << 10
}

/// Whether the server has given up a request, and told its client why.
fn is_given_up(stream: &TcpStream) -> bool {
    let mut answer = [0; 12];
    stream.set_nonblocking(true).unwrap();
    let is_answered = stream.peek(&mut answer).is_ok();
    assert!(!is_answered || &answer == b"HTTP/1.1 429", "{answer:?}");
    is_answered
}

#[test]
#[ignore = "asserts on elapsed time: needs a quiet machine"]
fn unfinished_requests_use_bounded_memory_and_do_not_hold_up_others() {
    const LENGTH: usize = 1_900_000;
    const COUNT: usize = 500;
    /// What the unfinished requests of a port may hold.
    const BUDGET: usize = 256 << 20;
    let _alone = ALONE.lock().unwrap_or_else(|held| held.into_inner());
    for is_etcd in [false, true] {
        let api = Api::start();
        let pid = api.node.lock().unwrap().pid();
        let (endpoint, path) = match is_etcd {
            true => (&api.etcd, "/v3/kv/put"),
            false => (&api.endpoint, CONFIG_MAPS),
        };
        let before = resident(pid);
        let silent: Vec<_> = (0..COUNT)
            .map(|_| unfinished(endpoint, path, LENGTH))
            .collect();
        // Much of what was sent is still in the kernel. The time to read it depends on the machine, and is not measured.
        let deadline = Instant::now() + 30 * WAIT;
        while silent.iter().filter(|one| !is_given_up(one)).count() > BUDGET / LENGTH {
            assert!(Instant::now() < deadline, "{path}: too many are kept");
            std::thread::sleep(Duration::from_millis(20));
        }
        // The buffers of connections and the allocator's free memory come on top of the budget.
        let held = resident(pid).saturating_sub(before) >> 20;
        assert!(held < 600, "{held} MiB for {path}");
        let large = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "YWFh".repeat(300_000));
        let mut names = (0..).map(|number| format!("beside-{number}"));
        let waited = measure(|| {
            let since = Instant::now();
            let name = names.next().unwrap();
            api.send(&post(CONFIG_MAPS, &config_map(&name))).ok(201);
            assert_eq!(plain::post(&api.etcd, "/v3/kv/put", &large).status, 200);
            since.elapsed()
        });
        eprintln!("{path}: {held} MiB held, others waited {waited:.1?}");
        assert!(waited < WAIT, "{path}: others waited {waited:?}");
    }
}

#[test]
#[ignore = "asserts on elapsed time: needs a quiet machine"]
fn idle_connections_make_room_and_busy_ones_stay() {
    const IDLE: usize = 300;
    let few_files = ["prlimit", "--nofile=600:600"];
    let folder = TempDir::new().unwrap();
    let node = Node::start_under(&few_files, folder.path(), &[]);
    let watch = r#"{"create_request":{"key":"YQ=="}}"#;
    let mut watch = plain::open(&node.endpoint, "POST", "/v3/watch", &[], watch);
    assert_eq!(plain::head(&mut watch).0, 200);
    plain::chunk(&mut watch).unwrap();
    // A client that has sent half a request counts as idle, too.
    for begun in ["", "GET /health HTTP/1.1\r\nHost: localhost\r\nX-Half: "] {
        let waited = measure(|| {
            let _idle: Vec<_> = (0..IDLE)
                .map(|_| {
                    let mut connection = TcpStream::connect(&node.endpoint).unwrap();
                    connection.write_all(begun.as_bytes()).unwrap();
                    connection
                })
                .collect();
            let since = Instant::now();
            assert_eq!(plain::get(&node.endpoint, "/health").status, 200);
            since.elapsed()
        });
        assert!(waited < WAIT, "{begun:?}: {waited:?}");
    }
    let put = r#"{"key":"YQ==","value":"YQ=="}"#;
    assert_eq!(plain::post(&node.endpoint, "/v3/kv/put", put).status, 200);
    let event = plain::chunk(&mut watch).unwrap();
    assert!(event.contains(r#""events""#), "{event}");
}

#[test]
#[ignore = "asserts on elapsed time: needs a quiet machine"]
fn streams_that_send_less_than_announced_do_not_hold_up_others() {
    const CONNECTIONS: usize = 8;
    const STREAMS: usize = 2_500;
    let api = Api::start();
    let waited = wait_beside(&api, || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.unwrap().block_on(async {
            let mut open = Vec::new();
            for _ in 0..CONNECTIONS {
                let stream = tokio::net::TcpStream::connect(&api.etcd).await.unwrap();
                let builder = http2::Builder::new(TokioExecutor::new());
                let (mut requests, connection) =
                    builder.handshake(TokioIo::new(stream)).await.unwrap();
                tokio::spawn(connection);
                for _ in 0..STREAMS {
                    // A put of 1.5 MB, of which only the length is sent.
                    let begun = Bytes::from_static(&[0, 0, 0x17, 0, 0]);
                    let begun =
                        futures_util::stream::iter([Ok::<_, hyper::Error>(Frame::data(begun))]);
                    let never = futures_util::stream::pending();
                    let body = StreamBody::new(futures_util::StreamExt::chain(begun, never));
                    let request = http::Request::post("http://node/etcdserverpb.KV/Put")
                        .header("content-type", "application/grpc")
                        .body(body);
                    requests.ready().await.unwrap();
                    open.push(tokio::spawn(requests.send_request(request.unwrap())));
                }
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        });
    });
    assert!(waited < WAIT, "others waited {waited:?}");
}

#[test]
#[ignore = "asserts on elapsed time: needs a quiet machine"]
fn unread_watches_of_a_large_object_do_not_hold_up_others() {
    const WATCHES: usize = 1_500;
    let api = Api::start();
    let mut large = config_map("large");
    large["data"] = json!({ "text": "x".repeat(900_000) });
    api.create(CONFIG_MAPS, &large);
    let path = format!("{CONFIG_MAPS}?watch=true");
    let waited = wait_beside(&api, || {
        let unread: Vec<_> = (0..WATCHES)
            .map(|_| Watch::open(&api.endpoint, &get(&path)).unwrap())
            .collect();
        for number in 0..5 {
            large["data"]["number"] = json!(number.to_string());
            api.send(&put(format!("{CONFIG_MAPS}/large"), &large))
                .ok(200);
        }
        std::thread::sleep(Duration::from_secs(1));
        drop(unread);
    });
    assert!(waited < WAIT, "others waited {waited:?}");
}

#[test]
#[ignore = "asserts on elapsed time: needs a quiet machine"]
fn unread_lists_do_not_hold_up_others() {
    const OBJECTS: usize = 200;
    const LISTS: usize = 200;
    let api = Api::start();
    for number in 0..OBJECTS {
        let mut large = config_map(&format!("large-{number}"));
        large["data"] = json!({ "text": "x".repeat(50_000) });
        api.create(CONFIG_MAPS, &large);
    }
    let waited = wait_beside(&api, || {
        let open = |_| {
            let mut list = Connection::open(&api.endpoint).unwrap();
            list.write(&get(CONFIG_MAPS)).unwrap();
            list
        };
        let _unread: Vec<_> = (0..LISTS).map(open).collect();
        std::thread::sleep(Duration::from_secs(1));
    });
    assert!(waited < WAIT, "lists: others waited {waited:?}");
    let range = r#"{"key":"AA==","range_end":"AA=="}"#;
    let waited = wait_beside(&api, || {
        let open = |_| plain::open(&api.etcd, "POST", "/v3/kv/range", &[], range);
        let _unread: Vec<_> = (0..LISTS).map(open).collect();
        std::thread::sleep(Duration::from_secs(1));
    });
    assert!(waited < WAIT, "ranges: others waited {waited:?}");
}
