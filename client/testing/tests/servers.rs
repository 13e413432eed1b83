//! Tests of in-process servers, over plain HTTP and gRPC.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::{fs, thread};

use holdfast_client::Client;
use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest};
use holdfast_testing::Server;
use holdfast_testkit::{check, eventually};
use tokio::sync::Mutex;
use tonic::transport::{Channel, Endpoint};

/// Serializes the tests, because threads and open files are counted for the whole process.
static SERIAL: Mutex<()> = Mutex::const_new(());

/// The result of [`threads`] when no server is running: the test harness's main thread.
const BASELINE_THREADS: usize = 1;

/// Counts this process's threads, excluding test threads, which have underscores in their names.
fn threads() -> usize {
    let tasks = fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| !name.contains('_')).count()
}

fn open_files() -> usize {
    fs::read_dir("/proc/self/fd").unwrap().count()
}

/// Polls a count, because a server's last thread may still be exiting after it is dropped.
fn wait_for(what: &str, expected: usize, count: fn() -> usize) {
    eventually(&format!("{expected} {what}"), || {
        let found = count();
        check(found == expected, found)
    });
}

/// Sends a request to the Kubernetes API.
fn send_request(server: &Server, path: &str) -> TcpStream {
    let host = server.api().replace("http://", "");
    let mut stream = TcpStream::connect(&host).unwrap();
    stream
        .set_read_timeout(Some(holdfast_testkit::TIMEOUT))
        .unwrap();
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n"
    )
    .unwrap();
    stream
}

fn get(server: &Server, path: &str) -> String {
    let mut response = String::new();
    send_request(server, path)
        .read_to_string(&mut response)
        .unwrap();
    response
}

async fn connect(server: &Server) -> KvClient<Channel> {
    let endpoint = Endpoint::from_shared(server.endpoint()).unwrap();
    KvClient::new(endpoint.connect().await.unwrap())
}

#[test]
fn concurrent_servers_serve_both_apis_and_leak_nothing() {
    let _serial = SERIAL.blocking_lock();
    // The previous test's server may still be shutting down.
    wait_for("threads", BASELINE_THREADS, threads);
    // The first server loads the schemas and opens files that stay open for the lifetime of the process.
    drop(Server::start());
    wait_for("threads", BASELINE_THREADS, threads);
    let files_before = open_files();

    let servers = thread::scope(|scope| {
        let starting = [(); 20].map(|()| scope.spawn(Server::start));
        starting.map(|starting| starting.join().unwrap())
    });

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        for (number, server) in servers.iter().enumerate() {
            let response = get(server, "/api/v1/namespaces/default");
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            let put = PutRequest {
                key: "number".into(),
                value: number.to_string().into(),
                ..PutRequest::default()
            };
            connect(server).await.put(put).await.unwrap();
        }
        for (number, server) in servers.iter().enumerate() {
            let range = RangeRequest {
                key: "number".into(),
                ..RangeRequest::default()
            };
            let found = connect(server).await.range(range).await.unwrap();
            let value = &found.into_inner().kvs[0].value;
            assert_eq!(*value, number.to_string(), "servers do not share data");
        }
    });

    drop((runtime, servers));
    wait_for("threads", BASELINE_THREADS, threads);
    wait_for("open files", files_before, open_files);
}

#[tokio::test]
async fn disconnect_and_compact_force_a_relist() {
    let _serial = SERIAL.lock().await;
    let server = Server::start();
    let path = "/api/v1/namespaces?watch=1&resourceVersion=1";
    let mut watch = send_request(&server, path);
    let mut begin = [0; 12];
    watch.read_exact(&mut begin).unwrap();
    assert_eq!(&begin, b"HTTP/1.1 200");

    server.disconnect();
    // The stream ends or is reset. If the watch were still open, this read would time out.
    let end = watch.read_to_end(&mut Vec::new());
    let is_open = end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    assert!(!is_open);

    // The second compaction has nothing to do.
    server.compact();
    server.compact();
    let response = get(&server, path);
    assert!(response.starts_with("HTTP/1.1 410"), "{response}");
}

/// Users should not have to build RocksDB, and a global allocator would take over their process.
#[test]
fn does_not_depend_on_rocksdb_or_an_allocator() {
    let _serial = SERIAL.blocking_lock();
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked", "--edges=normal,build"])
        .args(["--package=holdfast-testing", "--prefix=none"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    let tree = String::from_utf8(tree.stdout).unwrap();
    assert!(tree.contains("holdfast-store "), "{tree}");
    for unwanted in ["rocksdb", "mimalloc"] {
        assert!(!tree.contains(unwanted), "{unwanted}: {tree}");
    }
}

#[tokio::test]
async fn wrong_port_returns_a_helpful_error() {
    let _serial = SERIAL.lock().await;
    let server = Server::start();
    let client = Client::connect(server.api()).await.unwrap();
    let error = client.put("a", "1").await.unwrap_err().to_string();
    assert!(error.contains("not an etcd client port"), "{error}");
    let client = Client::connect(server.endpoint()).await.unwrap();
    let key = "/registry/configmaps/default/a";
    client.put(key, "any value").await.unwrap();
}
