//! Servers in the process of a test, reached by plain HTTP and by gRPC.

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

/// Held by every test: threads and open files are counted for the whole process.
static ALONE: Mutex<()> = Mutex::const_new(());

/// What [`threads`] counts if there is no server: the thread that starts the tests.
const OWN_THREADS: usize = 1;

/// The threads of this process without those of tests, which have underscores in their names.
fn threads() -> usize {
    let tasks = fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| !name.contains('_')).count()
}

fn open_files() -> usize {
    fs::read_dir("/proc/self/fd").unwrap().count()
}

/// The last thread of a server may still be ending when the server is gone.
fn wait_for(what: &str, expected: usize, count: fn() -> usize) {
    eventually(&format!("{expected} {what}"), || {
        let found = count();
        check(found == expected, found)
    });
}

/// Sends a request to the Kubernetes API.
fn ask(server: &Server, path: &str) -> TcpStream {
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
    let mut answer = String::new();
    ask(server, path).read_to_string(&mut answer).unwrap();
    answer
}

async fn connect(server: &Server) -> KvClient<Channel> {
    let endpoint = Endpoint::from_shared(server.endpoint()).unwrap();
    KvClient::new(endpoint.connect().await.unwrap())
}

#[test]
fn eight_servers_start_at_once_serve_both_apis_and_leave_nothing_behind() {
    let _alone = ALONE.blocking_lock();
    // The server of the test before may be ending still.
    wait_for("threads", OWN_THREADS, threads);
    // The first server reads the schemas, and opens what stays open for as long as the process runs.
    drop(Server::start());
    wait_for("threads", OWN_THREADS, threads);
    let files_before = open_files();

    let servers = thread::scope(|scope| {
        let starting = [(); 8].map(|()| scope.spawn(Server::start));
        starting.map(|starting| starting.join().unwrap())
    });

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        for (number, server) in servers.iter().enumerate() {
            let answer = get(server, "/api/v1/namespaces/default");
            assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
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
            assert_eq!(*value, number.to_string(), "each has data of its own");
        }
    });

    drop((runtime, servers));
    wait_for("threads", OWN_THREADS, threads);
    wait_for("open files", files_before, open_files);
}

#[tokio::test]
async fn a_watch_can_be_cut_and_then_finds_its_history_gone() {
    let _alone = ALONE.lock().await;
    let server = Server::start();
    let path = "/api/v1/namespaces?watch=1&resourceVersion=1";
    let mut watch = ask(&server, path);
    let mut begin = [0; 12];
    watch.read_exact(&mut begin).unwrap();
    assert_eq!(&begin, b"HTTP/1.1 200");

    server.disconnect();
    // The stream ends, or is reset; a watch that goes on would time out here.
    let end = watch.read_to_end(&mut Vec::new());
    let is_open = end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    assert!(!is_open);

    // The second time, there is nothing left to forget.
    server.compact();
    server.compact();
    let answer = get(&server, path);
    assert!(answer.starts_with("HTTP/1.1 410"), "{answer}");
}

/// Others would have to build what is not needed here, and a second allocator could take over their process.
#[test]
fn neither_rocksdb_nor_an_allocator_comes_along() {
    let _alone = ALONE.blocking_lock();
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
    let _alone = ALONE.lock().await;
    let server = Server::start();
    let client = Client::connect(server.api()).await.unwrap();
    let error = client.put("a", "1").await.unwrap_err().to_string();
    assert!(error.contains("no port for clients of etcd"), "{error}");
    let client = Client::connect(server.endpoint()).await.unwrap();
    let key = "/registry/configmaps/default/a";
    client
        .put(key, "a test may write what it likes")
        .await
        .unwrap();
}
