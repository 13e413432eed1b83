//! Compaction in the server binary: `physical` waits for durability, a killed node resumes it, and auto-compaction
//! works.

use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_proto::etcd::etcdserverpb::{CompactionRequest, RangeRequest};
use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
use holdfast_state::engine::{StateEngine, Step};
use holdfast_state::schema;
use holdfast_state::schema::ColumnFamily;
use holdfast_testkit::raw::{Client, Keys};
use holdfast_testkit::{Node, eventually, eventually_async, http};
use tonic::{Code, Request};

async fn connect(node: &Node) -> Client {
    holdfast_testkit::raw::connect(format!("http://{}", node.endpoint))
        .await
        .unwrap()
}

/// Writes, overwrites and deletes keys. Returns the latest revision.
async fn write_history(client: &Client) -> i64 {
    for round in 0..3 {
        for key in 0..20 {
            client
                .put(format!("k{key:02}"), format!("{round}"))
                .await
                .unwrap();
        }
        client.delete(Keys::prefix("k1")).await.unwrap();
    }
    client.put("last", "1").await.unwrap()
}

fn physical(revision: i64) -> CompactionRequest {
    CompactionRequest {
        revision,
        physical: true,
    }
}

/// The on-disk state of a stopped node: tombstones and changes before a revision, and the compacted revision.
struct Disk {
    tombstones: usize,
    changes: usize,
    compacted: i64,
}

fn disk(data: &Path, before: i64) -> Disk {
    let engine = RocksEngine::open(&data.join("member/db"), &RocksOptions::default()).unwrap();
    let (mut tombstones, mut changes) = (0, 0);
    engine
        .scan(ColumnFamily::Kv, &[], None, &mut |key, value, _| {
            let revision = schema::split_kv_key(key).unwrap().mod_revision;
            let is_delete = schema::kv_op(value).unwrap() == schema::Op::Delete;
            tombstones += usize::from(is_delete && revision < before);
            Step::Next
        })
        .unwrap();
    engine
        .scan(ColumnFamily::Changelog, &[], None, &mut |key, _, _| {
            changes += usize::from(schema::log_key(key).unwrap().0 < before);
            Step::Next
        })
        .unwrap();
    let compacted = holdfast_state::engine::meta::durable(&engine)
        .unwrap()
        .unwrap()
        .compact_revision;
    Disk {
        tombstones,
        changes,
        compacted,
    }
}

async fn is_compacted(client: &Client, revision: i64) -> bool {
    let request = RangeRequest {
        key: "k00".into(),
        revision,
        ..RangeRequest::default()
    };
    let response = client.kv().range(request).await;
    response.is_err_and(|status| status.code() == Code::OutOfRange)
}

/// Returns the value of a metric without labels.
fn metric(node: &Node, name: &str) -> i64 {
    let text = http::get(&node.endpoint, "/metrics").body;
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.unwrap().trim().parse().unwrap()
}

#[tokio::test]
async fn physical_compaction_is_durable_before_it_returns() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path());
    let client = connect(&node).await;
    let latest = write_history(&client).await;
    client.kv().compact(physical(latest - 1)).await.unwrap();
    assert_eq!(metric(&node, "holdfast_compaction_horizon"), latest - 1);
    assert_eq!(metric(&node, "holdfast_compaction_swept"), latest - 1);
    assert!(metric(&node, "etcd_debugging_mvcc_db_compaction_keys_total") > 30);
    // After a kill, the disk has only what was already durable.
    node.kill();
    let disk = disk(data.path(), latest - 1);
    assert_eq!((disk.tombstones, disk.changes), (0, 0));
    assert_eq!(disk.compacted, latest - 1);
}

#[tokio::test]
async fn killed_node_resumes_garbage_collection_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let slow = [
        "--compaction-batch-limit=1",
        "--compaction-sleep-interval=1s",
    ];
    let node = Node::start_with(data.path(), &slow);
    let client = connect(&node).await;
    let latest = write_history(&client).await;
    let mut kv = client.kv();
    let mut request = Request::new(physical(latest));
    request.set_timeout(Duration::from_millis(700));
    let late = kv.compact(request).await.unwrap_err();
    assert!(matches!(
        late.code(),
        Code::DeadlineExceeded | Code::Cancelled
    ));
    assert!(is_compacted(&client, latest - 1).await);
    // The horizon advances once the compaction is durable.
    eventually("the horizon to advance", || {
        metric(&node, "holdfast_compaction_horizon") >= latest
    });
    assert!(metric(&node, "holdfast_compaction_swept") < latest);
    node.kill();
    assert!(disk(data.path(), latest).changes > 0);
    let node = Node::start(data.path());
    eventually("garbage collection to resume", || {
        metric(&node, "holdfast_compaction_swept") >= latest
    });
    let client = connect(&node).await;
    assert!(is_compacted(&client, latest - 1).await);
    assert!(!is_compacted(&client, latest).await);
    assert!(node.terminate().success());
    let disk = disk(data.path(), latest);
    assert_eq!((disk.tombstones, disk.changes), (0, 0));
}

#[tokio::test]
async fn auto_compaction_removes_history_that_is_older_than_the_retention() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start_with(data.path(), &["--auto-compaction-retention=1s"]);
    let client = connect(&node).await;
    let started = Instant::now();
    let latest = write_history(&client).await;
    eventually_async("a compaction", async || {
        is_compacted(&client, latest - 1).await
    })
    .await;
    assert!(started.elapsed() >= Duration::from_secs(1));
    assert!(!is_compacted(&client, latest).await);
}
