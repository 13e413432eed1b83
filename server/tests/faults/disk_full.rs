//! A disk that fills up and is freed again, on a dedicated ext4 file system.

use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    StatusRequest, TxnRequest,
};
use holdfast_testkit::disk::Disk;
use holdfast_testkit::raw::Client;
use holdfast_testkit::{Node, eventually, eventually_async};
use rustix::process::Signal;
use tokio::task::JoinHandle;
use tonic::{Code, Status};

const MIB: u64 = 1 << 20;
/// The minimum budget, with 16 MiB of memtables. All writes are accepted while there is space for 2 segments and twice
/// the memtables: 160 MiB.
const FLAGS: [&str; 2] = ["--memory-budget", "64MiB"];

async fn connect(node: &Node) -> Client {
    let client = holdfast_testkit::raw::connect(node.endpoint.clone()).await;
    client.expect("the node should accept connections")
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

/// Retries a call until it succeeds or fails with "no space", as `should_succeed` specifies. Any other error fails the
/// test, except a write timeout.
async fn retry_until<T, F: Future<Output = Result<T, Status>>>(
    should_succeed: bool,
    mut call: impl FnMut() -> F,
) {
    eventually_async("the expected outcome", async || match call().await {
        Ok(_) => should_succeed,
        // The write was admitted, and then waited for space beyond the request timeout.
        Err(status) if status.code() == Code::Unavailable => false,
        Err(status) => {
            assert!(is_no_space(&status), "{status:?}");
            !should_succeed
        }
    })
    .await;
}

/// Returns a `'static` future for a small put.
fn write(client: &Client, key: &'static str) -> impl Future<Output = Result<(), Status>> + use<> {
    let client = client.clone();
    async move { client.kv().put(put(key, 1)).await.map(drop) }
}

async fn read(client: &Client, key: &str) -> Option<Vec<u8>> {
    let request = RangeRequest {
        key: key.to_owned().into(),
        ..Default::default()
    };
    let response = client
        .kv()
        .range(request)
        .await
        .expect("reads should still work");
    let mut kvs = response.into_inner().kvs;
    kvs.pop().map(|kv| kv.value.to_vec())
}

#[tokio::test]
async fn writes_are_rejected_on_a_full_disk_and_accepted_again_when_there_is_space_as_root() {
    let disk = Disk::new(600 * MIB);
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    let first = put("first", 1 << 20);
    client
        .kv()
        .put(first.clone())
        .await
        .expect("the disk should have space");
    client
        .kv()
        .put(put("second", 10))
        .await
        .expect("the disk should have space");
    // The second segment shows that the log has preallocated one.
    let segments = || {
        let found = std::fs::read_dir(disk.data().join("member/wal")).expect("the log");
        found
            .flatten()
            .filter(|file| file.file_name().to_string_lossy().ends_with(".wal"))
            .count()
    };
    eventually("a second segment", || segments() >= 2);

    // With little space left, only writes that free space are accepted.
    disk.fill_leaving(100 * MIB);
    retry_until(false, || write(&client, "third")).await;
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
    let rejected = kv.txn(txn(Request::RequestPut(put("third", 1)))).await;
    assert!(is_no_space(&rejected.expect_err("no space")));
    kv.txn(txn(Request::RequestDeleteRange(delete("second"))))
        .await
        .expect("writes that free space should be accepted");
    kv.delete_range(delete("nothing"))
        .await
        .expect("writes that free space should be accepted");
    // Compact physically, so that the compaction has finished before the disk fills up completely.
    let compaction = CompactionRequest {
        revision: 3,
        physical: true,
    };
    kv.compact(compaction)
        .await
        .expect("writes that free space should be accepted");
    assert_eq!(
        read(&client, "first").await.expect("the key should exist"),
        first.value
    );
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
        "a full disk should not raise an alarm"
    );

    // With no space left, all writes are rejected but reads still work.
    disk.fill_leaving(0);
    retry_until(false, || {
        let client = client.clone();
        async move { client.kv().delete_range(delete("first")).await }
    })
    .await;
    node.wait_for_log("the disk is full: every write is rejected");
    let value = read(&client, "first").await;

    // Restart with no free space at all.
    drop((client, kv));
    let deleted = value.is_none();
    assert!(node.terminate().success());
    disk.fill_leaving(0);
    eprintln!("restart with {} bytes free", disk.free());
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    node.wait_for_log("the disk is full");
    assert_eq!(read(&client, "first").await.is_none(), deleted);
    let rejected = client.kv().put(put("third", 1)).await;
    assert!(is_no_space(&rejected.expect_err("no space")));

    // The same after a kill.
    drop(client);
    node.kill();
    // The node starts by using what is left of the ballast, and recreates it when there is space.
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    assert_eq!(read(&client, "first").await.is_none(), deleted);

    disk.clear();
    retry_until(true, || write(&client, "third")).await;
    node.wait_for_log("there is space on the disk again");
    assert_eq!(
        read(&client, "third")
            .await
            .expect("the key should exist")
            .len(),
        1
    );
    // The ballast is recreated for the next time.
    eventually("the ballast", || {
        disk.data().join("member/ballast").exists()
    });
}

/// Starts tasks that write as fast as possible until the disk is full or a request fails. Each returns its acknowledged
/// keys.
fn writers(client: &Client, round: u32) -> Vec<JoinHandle<Vec<String>>> {
    let writers = (0..4).map(|writer| {
        let client = client.clone();
        tokio::spawn(async move {
            let mut acknowledged = Vec::new();
            for count in 0.. {
                let key = format!("{round}/{writer}/{count}");
                match client.kv().put(put(&key, 256 << 10)).await {
                    Ok(_) => acknowledged.push(key),
                    Err(status) if is_no_space(&status) => break,
                    // The write timed out waiting for space, or the node is stopping. Its outcome is unknown.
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
            acknowledged
        })
    });
    writers.collect()
}

async fn assert_persisted(client: &Client, keys: &[String]) {
    for key in keys {
        let value = read(client, key).await;
        assert_eq!(value.map(|value| value.len()), Some(256 << 10), "{key}");
    }
}

/// Other files fill the disk while the node writes at full speed. Writes that already passed the space check block
/// until there is space, and acknowledged writes survive a kill.
#[tokio::test]
async fn writes_that_slip_past_the_space_check_wait_and_no_acknowledged_one_is_lost_as_root() {
    // Three rounds of writes must leave space for the reserves, even on a fast machine.
    let disk = Disk::new(640 * MIB);
    let mut node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    let mut acknowledged = Vec::new();
    for round in 0..3 {
        let writers = writers(&client, round);
        tokio::time::sleep(Duration::from_millis(100)).await;
        // Fill the disk in one step, between two of the node's disk checks.
        disk.fill_leaving(0);
        for writer in writers {
            acknowledged.extend(writer.await.expect("a writer"));
        }
        // Unacknowledged writes may be blocked on space, so only a serializable read is guaranteed to complete.
        let local = RangeRequest {
            key: "probe".into(),
            serializable: true,
            ..Default::default()
        };
        client
            .kv()
            .range(local)
            .await
            .expect("reads should still work");
        disk.clear();
        retry_until(true, || write(&client, "probe")).await;
        eprintln!("round {round}: {} acknowledged", acknowledged.len());
    }
    eprintln!(
        "writes that hit the full disk: {} lines",
        node.logs_containing("a write is blocked on a full disk")
            .len()
    );
    drop(client);
    node.kill();
    let node = Node::start_with(&disk.data(), &FLAGS);
    let client = connect(&node).await;
    assert_persisted(&client, &acknowledged).await;
}

/// The node shuts down even if writes, the log or the final flush are blocked on space.
#[tokio::test]
async fn a_node_that_waits_for_space_can_be_stopped_as_root() {
    let disk = Disk::new(640 * MIB);
    let mut acknowledged = Vec::new();
    let mut waited = 0;
    for round in 0..4 {
        let mut node = Node::start_with(&disk.data(), &FLAGS);
        let client = connect(&node).await;
        assert_persisted(&client, &acknowledged).await;
        let writers = writers(&client, round);
        tokio::time::sleep(Duration::from_millis(100)).await;
        disk.fill_leaving(0);
        // Stop the node immediately, or after its writes have been blocked for a while.
        tokio::time::sleep(Duration::from_millis(700 * u64::from(round))).await;
        node.signal(Signal::TERM);
        eventually_async("the node to exit", async || node.has_exited()).await;
        for writer in writers {
            acknowledged.extend(writer.await.expect("a writer"));
        }
        let (code, lines) = node.wait();
        assert_eq!(code, Some(0));
        let count = |text: &str| lines.iter().filter(|line| line.contains(text)).count();
        assert_eq!(count("because of a fatal error"), 0, "{lines:#?}");
        let waits = count("was waiting for disk space at shutdown");
        waited += waits;
        eprintln!(
            "round {round}: {} acknowledged, {waits} waited",
            acknowledged.len(),
        );
        disk.clear();
    }
    assert!(waited > 0, "nothing waited for space");
    let node = Node::start_with(&disk.data(), &FLAGS);
    assert_persisted(&connect(&node).await, &acknowledged).await;
}
