//! A disk that fills up and gets room again, on a real ext4 of its own.

use std::time::Duration;

use holdfast_client::Client;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    StatusRequest, TxnRequest,
};
use holdfast_testkit::disk::Disk;
use holdfast_testkit::{Node, eventually, eventually_async};
use rustix::process::Signal;
use tokio::task::JoinHandle;
use tonic::{Code, Status};

const MIB: u64 = 1 << 20;
/// The smallest budget: 16 MiB of memtables. All writes are accepted while 2 segments and twice that fit: 160 MiB.
const FLAGS: [&str; 2] = ["--memory-budget", "64MiB"];

async fn connect(node: &Node) -> Client {
    let client = holdfast_client::raw::connect(node.endpoint.clone()).await;
    client.expect("the node serves")
}

fn put(key: &str, bytes: usize) -> PutRequest {
    let value = holdfast_testkit::noise(bytes);
    PutRequest {
        key: key.to_owned().into(),
        value: value.into(),
        ..Default::default()
    }
}

fn delete(key: &str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.to_owned().into(),
        ..Default::default()
    }
}

fn is_no_space(status: &Status) -> bool {
    (status.code(), status.message())
        == (
            Code::ResourceExhausted,
            "etcdserver: mvcc: database space exceeded",
        )
}

/// Repeats a call until it succeeds or finds no space, as `wanted`. Other errors fail the test, except that of a write
/// that waited too long.
async fn until<T, F: Future<Output = Result<T, Status>>>(
    wanted: bool,
    mut call: impl FnMut() -> F,
) {
    eventually_async("the wanted outcome", async || match call().await {
        Ok(_) => wanted,
        // The write was accepted, and then waited for space longer than a request may take.
        Err(status) if status.code() == Code::Unavailable => false,
        Err(status) => {
            assert!(is_no_space(&status), "{status:?}");
            !wanted
        }
    })
    .await;
}

/// A small put, as a call that owns what it needs.
fn write(client: &Client, key: &'static str) -> impl Future<Output = Result<(), Status>> + use<> {
    let client = client.clone();
    async move { client.kv().put(put(key, 1)).await.map(drop) }
}

async fn read(client: &Client, key: &str) -> Option<Vec<u8>> {
    let request = RangeRequest {
        key: key.to_owned().into(),
        ..Default::default()
    };
    let answer = client.kv().range(request).await.expect("reads go on");
    let mut kvs = answer.into_inner().kvs;
    kvs.pop().map(|kv| kv.value.to_vec())
}

#[tokio::test]
async fn writes_are_refused_on_a_full_disk_and_accepted_again_when_there_is_space() {
    let Some(disk) = Disk::new(600 * MIB) else {
        return;
    };
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    let first = put("first", 1 << 20);
    client.kv().put(first.clone()).await.expect("room");
    client.kv().put(put("second", 10)).await.expect("room");
    // The second segment shows that the keeper has made one in advance.
    let segments = || {
        let found = std::fs::read_dir(disk.data().join("member/wal")).expect("the log");
        found
            .flatten()
            .filter(|file| file.file_name().to_string_lossy().ends_with(".wal"))
            .count()
    };
    eventually("a second segment", || segments() >= 2);

    // A little space is left: writes that free space are accepted.
    disk.leave(100 * MIB);
    until(false, || write(&client, "third")).await;
    let line = node.wait_for_log("the disk is nearly full");
    assert!(
        line.contains("free-bytes") && line.contains("member"),
        "{line}"
    );
    let mut kv = client.kv();
    let op = |request| RequestOp {
        request: Some(request),
    };
    let txn = |request| TxnRequest {
        success: vec![op(request)],
        ..Default::default()
    };
    let refused = kv.txn(txn(Request::RequestPut(put("third", 1)))).await;
    assert!(is_no_space(&refused.expect_err("no space")));
    kv.txn(txn(Request::RequestDeleteRange(delete("second"))))
        .await
        .expect("frees");
    kv.delete_range(delete("nothing")).await.expect("frees");
    // Compact physically, so that nothing of it is still under way when the last byte goes.
    let compaction = CompactionRequest {
        revision: 3,
        physical: true,
    };
    kv.compact(compaction).await.expect("frees");
    assert_eq!(read(&client, "first").await.expect("there"), first.value);
    assert_eq!(read(&client, "second").await, None);
    let status = client.maintenance().status(StatusRequest {}).await;
    let errors = status.expect("a status").into_inner().errors;
    assert!(
        errors.len() == 1 && errors[0].contains("the disk is full"),
        "{errors:?}"
    );
    let alarms = client.maintenance().alarm(AlarmRequest::default()).await;
    assert_eq!(
        alarms.expect("a list").into_inner().alarms,
        [],
        "not sticky"
    );

    // No space is left: no write is accepted, and reads go on.
    disk.leave(0);
    until(false, || {
        let client = client.clone();
        async move { client.kv().delete_range(delete("first")).await }
    })
    .await;
    node.wait_for_log("the disk is full: every write is refused");
    let value = read(&client, "first").await;

    // A restart without one free byte.
    drop((client, kv));
    let deleted = value.is_none();
    assert!(node.terminate().success());
    disk.leave(0);
    eprintln!("restart with {} bytes free", disk.free());
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    node.wait_for_log("the disk is full");
    assert_eq!(read(&client, "first").await.is_none(), deleted);
    let refused = client.kv().put(put("third", 1)).await;
    assert!(is_no_space(&refused.expect_err("no space")));

    // The same after a kill.
    drop(client);
    node.kill();
    // The node starts with what is left of the ballast, and makes it again when there is space.
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    assert_eq!(read(&client, "first").await.is_none(), deleted);

    disk.clear();
    until(true, || write(&client, "third")).await;
    node.wait_for_log("there is space on the disk again");
    assert_eq!(read(&client, "third").await.expect("there").len(), 1);
    // The ballast is there again for the next time.
    eventually("the ballast", || {
        disk.data().join("member/ballast").exists()
    });
}

/// Puts as fast as possible until there is no space or no answer; each task returns the acknowledged keys.
fn writers(client: &Client, round: u32) -> Vec<JoinHandle<Vec<String>>> {
    let writers = (0..4).map(|writer| {
        let client = client.clone();
        tokio::spawn(async move {
            let mut kept = Vec::new();
            for count in 0.. {
                let key = format!("{round}/{writer}/{count}");
                match client.kv().put(put(&key, 256 << 10)).await {
                    Ok(_) => kept.push(key),
                    Err(status) if is_no_space(&status) => break,
                    // The write waited for space too long, or for a node that stops: its outcome is unknown.
                    Err(status) => {
                        let code = status.code();
                        assert!(
                            matches!(code, Code::Unavailable | Code::Cancelled),
                            "{status:?}"
                        );
                        break;
                    }
                }
            }
            kept
        })
    });
    writers.collect()
}

async fn assert_there(client: &Client, keys: &[String]) {
    for key in keys {
        let value = read(client, key).await;
        assert_eq!(value.map(|value| value.len()), Some(256 << 10), "{key}");
    }
}

/// Other files take the space while the node writes at full speed. Writes that slip through the check wait for space,
/// and acknowledged ones are there after a kill.
#[tokio::test]
async fn writes_that_slip_past_the_space_check_wait_and_no_acknowledged_one_is_lost() {
    // Three rounds of writes must leave room for the reserves, also on a fast machine.
    let Some(disk) = Disk::new(640 * MIB) else {
        return;
    };
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    let mut acknowledged = Vec::new();
    for round in 0..3 {
        let writers = writers(&client, round);
        tokio::time::sleep(Duration::from_millis(100)).await;
        // Take all space at once, between two looks of the node at the disk.
        disk.leave(0);
        for writer in writers {
            acknowledged.extend(writer.await.expect("a writer"));
        }
        // Writes that are not acknowledged yet may wait for space, so only a local read is sure to be answered.
        let local = RangeRequest {
            key: "probe".into(),
            serializable: true,
            ..Default::default()
        };
        client.kv().range(local).await.expect("reads go on");
        disk.clear();
        until(true, || write(&client, "probe")).await;
        eprintln!("round {round}: {} acknowledged", acknowledged.len());
    }
    eprintln!(
        "writes that met the full disk: {} lines",
        node.logged("a write met a full disk").len()
    );
    drop(client);
    node.kill();
    let node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    assert_there(&client, &acknowledged).await;
}

/// Writes, the log or the last flush may wait for space: the node ends all the same.
#[tokio::test]
async fn a_node_that_waits_for_space_can_be_stopped() {
    let Some(disk) = Disk::new(640 * MIB) else {
        return;
    };
    let mut acknowledged = Vec::new();
    let mut waited = 0;
    for round in 0..4 {
        let mut node = Node::start_with(&disk.data(), &FLAGS);
        let client = connect(&node).await;
        assert_there(&client, &acknowledged).await;
        let writers = writers(&client, round);
        tokio::time::sleep(Duration::from_millis(100)).await;
        disk.leave(0);
        // Stop the node at once, or after its writes have waited for a while.
        tokio::time::sleep(Duration::from_millis(700 * u64::from(round))).await;
        node.signal(Signal::TERM);
        eventually_async("the node to exit", async || node.has_ended()).await;
        for writer in writers {
            acknowledged.extend(writer.await.expect("a writer"));
        }
        let (code, lines) = node.wait();
        assert_eq!(code, Some(0));
        let count = |text: &str| lines.iter().filter(|line| line.contains(text)).count();
        assert_eq!(count("cannot keep its promises"), 0, "{lines:#?}");
        let waits = count("waited for space on the disk until the node was stopped");
        waited += waits;
        eprintln!(
            "round {round}: {} acknowledged, {waits} waited",
            acknowledged.len(),
        );
        disk.clear();
    }
    assert!(waited > 0, "nothing waited for space");
    let node = Node::start_with(&disk.data(), &FLAGS);
    assert_there(&connect(&node).await, &acknowledged).await;
}
