//! The backend quota over gRPC: exceeding it raises an alarm, and writes resume once space is freed and it is disarmed.

use std::path::Path;

use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, DeleteRangeRequest,
    PutRequest, RangeRequest, RequestOp, StatusRequest, StatusResponse, TxnRequest,
};
use holdfast_testkit::raw::Client;
use holdfast_testkit::{Node, eventually_async};
use tonic::{Code, Status};

const QUOTA: i64 = 24 << 20;
const VALUE: usize = 512 << 10;

async fn start(quota: i64) -> (tempfile::TempDir, Node, Client) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (node, client) = start_in(dir.path(), quota).await;
    (dir, node, client)
}

async fn start_in(dir: &Path, quota: i64) -> (Node, Client) {
    let quota = quota.to_string();
    let flags = ["--quota-backend-bytes", &quota];
    let node = Node::start_with(&dir.join("data"), &flags);
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .expect("the node should accept connections");
    (node, client)
}

/// Returns a put with an incompressible value.
fn put(key: &str, bytes: usize) -> PutRequest {
    let value = holdfast_testkit::noise(bytes);
    PutRequest {
        key: key.to_owned().into(),
        value: value.into(),
        ..Default::default()
    }
}

async fn status(client: &Client) -> StatusResponse {
    let status = client.maintenance().status(StatusRequest {}).await;
    status.expect("a status").into_inner()
}

async fn alarms(client: &Client) -> Vec<AlarmMember> {
    let response = client.maintenance().alarm(AlarmRequest::default()).await;
    response.expect("a list").into_inner().alarms
}

fn assert_no_space<T: std::fmt::Debug>(result: Result<T, Status>) {
    let status = result.expect_err("no space");
    assert_eq!(
        (status.code(), status.message()),
        (
            Code::ResourceExhausted,
            "etcdserver: mvcc: database space exceeded"
        )
    );
}

/// Writes until the quota is exceeded, and returns the number of accepted puts.
async fn fill(client: &Client, keys: &str) -> i64 {
    for count in 0..1000 {
        match client
            .kv()
            .put(put(&format!("{keys}{}", count % 4), VALUE))
            .await
        {
            Ok(_) => {}
            rejected => {
                assert_no_space(rejected);
                return count;
            }
        }
    }
    panic!("the quota is not enforced");
}

async fn disarm(client: &Client) {
    for alarm in alarms(client).await {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate as i32,
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        let response = client.maintenance().alarm(request).await;
        assert_eq!(response.expect("cleared").into_inner().alarms, [alarm]);
    }
}

/// Waits until a full database is about the size of its quota. Memtables count toward the size until their flush
/// completes, and take more space than their contents.
async fn wait_for_flush(client: &Client) -> StatusResponse {
    eventually_async("dbSize to settle", async || {
        let status = status(client).await;
        if status.db_size < QUOTA + QUOTA / 8 {
            Ok(status)
        } else {
            Err(status)
        }
    })
    .await
}

#[tokio::test]
async fn a_full_database_rejects_puts_until_space_is_freed_and_the_alarm_is_cleared() {
    let (dir, node, client) = start(QUOTA).await;
    let empty = status(&client).await;
    assert_eq!(empty.db_size_quota, QUOTA);
    assert!(empty.db_size < QUOTA / 2, "{empty:?}");
    let accepted = fill(&client, "a").await;
    let full = wait_for_flush(&client).await;
    eprintln!(
        "{accepted} puts of {VALUE} bytes: {} of {} bytes, {} in use",
        full.db_size, full.db_size_quota, full.db_size_in_use
    );
    // About as much as fits was accepted.
    let bytes = accepted * VALUE as i64;
    assert!((QUOTA / 2..=QUOTA).contains(&bytes), "{bytes}");
    assert!(full.db_size_in_use <= full.db_size);

    let member_id = full.header.as_ref().expect("a header").member_id;
    let raised = AlarmMember {
        member_id,
        alarm: AlarmType::Nospace as i32,
    };
    assert_eq!(
        alarms(&client).await,
        [raised],
        "the rejected put should raise the alarm"
    );
    assert_eq!(full.errors, [format!("memberID:{member_id} alarm:NOSPACE")]);

    // Writes that add data are rejected, however small. Everything else works.
    let mut kv = client.kv();
    assert_no_space(kv.put(put("tiny", 1)).await);
    let op = |request| RequestOp {
        request: Some(request),
    };
    let branch = TxnRequest {
        success: vec![op(Request::RequestRange(RangeRequest {
            key: "a0".into(),
            ..Default::default()
        }))],
        failure: vec![op(Request::RequestPut(put("tiny", 1)))],
        ..Default::default()
    };
    assert_no_space(kv.txn(branch.clone()).await);
    let read_only = TxnRequest {
        failure: Vec::new(),
        ..branch
    };
    kv.txn(read_only).await.expect("reads");
    let delete = DeleteRangeRequest {
        key: "a0".into(),
        ..Default::default()
    };
    let deleted = kv.delete_range(delete).await.expect("deletes").into_inner();
    assert_eq!(deleted.deleted, 1);

    // etcd's recovery procedure: compact, defragment, disarm.
    let revision = deleted.header.expect("a header").revision;
    let compaction = CompactionRequest {
        revision,
        physical: true,
    };
    kv.compact(compaction).await.expect("compacts");
    let response = client.maintenance().defragment(DefragmentRequest {}).await;
    assert_eq!(response.expect("defragments").into_inner().header, None);
    let freed = status(&client).await;
    eprintln!("after defragmentation: {}", freed.db_size);
    assert!(freed.db_size < full.db_size / 2, "{freed:?}");
    assert_no_space(kv.put(put("tiny", 1)).await);
    assert_eq!(
        alarms(&client).await,
        [raised],
        "the alarm should not clear by itself"
    );
    disarm(&client).await;
    kv.put(put("tiny", 1))
        .await
        .expect("the put should fit again");

    // Fill the database again, and restart the node.
    fill(&client, "b").await;
    drop((client, kv));
    assert!(node.terminate().success());
    let quota = QUOTA.to_string();
    let flags = ["--quota-backend-bytes", &quota];
    let node = Node::start_with(&dir.path().join("data"), &flags);
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .expect("the node should accept connections");
    assert_eq!(alarms(&client).await, [raised]);
    assert_no_space(client.kv().put(put("tiny", 1)).await);

    // Raising the quota is the other way to recover.
    drop(client);
    assert!(node.terminate().success());
    let (_node, client) = start_in(dir.path(), 1 << 30).await;
    assert_no_space(client.kv().put(put("tiny", 1)).await);
    disarm(&client).await;
    client
        .kv()
        .put(put("tiny", 1))
        .await
        .expect("the put should fit");
}

#[tokio::test]
async fn disarming_the_alarm_of_a_full_database_only_raises_it_again() {
    let (dir, node, client) = start(QUOTA).await;
    fill(&client, "a").await;
    // A flush shrinks the database a little, which can make room for a put. It does not free half of the quota.
    drop(client);
    assert!(node.terminate().success());
    let (_node, client) = start_in(dir.path(), QUOTA / 2).await;
    disarm(&client).await;
    assert_eq!(alarms(&client).await, []);
    assert_no_space(client.kv().put(put("b", VALUE)).await);
    assert_eq!(alarms(&client).await.len(), 1);
}

#[tokio::test]
async fn concurrent_writers_do_not_exceed_the_quota() {
    let (_dir, mut node, client) = start(QUOTA).await;
    let writers = (0..16).map(|writer| {
        let client = client.clone();
        tokio::spawn(async move {
            let mut accepted = 0;
            for count in 0..1000 {
                let result = client
                    .kv()
                    .put(put(&format!("{writer}/{count}"), 64 << 10))
                    .await;
                match result {
                    Ok(_) => accepted += 64 << 10,
                    rejected => {
                        assert_no_space(rejected);
                        break;
                    }
                }
            }
            accepted
        })
    });
    let mut accepted: i64 = 0;
    for writer in writers.collect::<Vec<_>>() {
        accepted += writer.await.expect("a writer");
    }
    eprintln!("{accepted} bytes of {QUOTA} accepted");
    assert!((QUOTA / 4..=QUOTA).contains(&accepted), "{accepted}");
    wait_for_flush(&client).await;
    assert_eq!(alarms(&client).await.len(), 1);
    node.wait_for_log("the database has reached its quota");
    let lines = node.logs_containing("the database has reached its quota");
    assert_eq!(
        lines.len(),
        1,
        "the warning should be logged once: {lines:#?}"
    );
}

#[tokio::test]
async fn a_negative_quota_means_no_limit() {
    let (_dir, _node, client) = start(-1).await;
    for count in 0..8 {
        let put = put(&format!("a{count}"), 1 << 20);
        client.kv().put(put).await.expect("no limit");
    }
    assert_eq!(status(&client).await.db_size_quota, -1);
    assert_eq!(alarms(&client).await, []);
}
