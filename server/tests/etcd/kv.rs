//! The semantics of etcd's KV service over gRPC.

use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, CompactionRequest, Compare, DeleteRangeRequest, MemberListRequest, PutRequest,
    RangeRequest, RangeStreamResponse, RequestOp, StatusRequest, TxnRequest,
};
use holdfast_proto::health::HealthCheckRequest;
use holdfast_proto::health::health_check_response::ServingStatus;
use holdfast_testkit::Node;
use holdfast_testkit::raw::{Client, Keys};
use prost::Message;
use tonic::{Code, Status};

/// Starts a fresh node and connects to it. Dropping the directory deletes the data.
async fn start() -> (tempfile::TempDir, Node, Client) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let node = Node::start(&dir.path().join("data"));
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .expect("the node should accept connections");
    (dir, node, client)
}

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    }
}

fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

fn prefix(prefix: &'static str) -> RangeRequest {
    let Keys(key, range_end) = Keys::prefix(prefix);
    RangeRequest {
        key,
        range_end,
        ..Default::default()
    }
}

fn assert_status<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.expect_err(text);
    assert_eq!((status.code(), status.message()), (code, text));
}

#[tokio::test]
async fn bad_requests_get_the_errors_of_etcd_and_do_not_stop_the_node() {
    let (_dir, _node, client) = start().await;
    let mut kv = client.kv();
    let no_key = "etcdserver: key is not provided";
    assert_status(
        kv.range(RangeRequest::default()).await,
        Code::InvalidArgument,
        no_key,
    );
    assert_status(
        kv.put(PutRequest::default()).await,
        Code::InvalidArgument,
        no_key,
    );
    assert_status(
        kv.delete_range(DeleteRangeRequest::default()).await,
        Code::InvalidArgument,
        no_key,
    );
    let unknown_order = RangeRequest {
        sort_order: 7,
        ..prefix("a")
    };
    assert_status(
        kv.range(unknown_order).await,
        Code::InvalidArgument,
        "etcdserver: invalid sort option",
    );
    let twice = TxnRequest {
        success: vec![
            op(Request::RequestPut(put("a", "1"))),
            op(Request::RequestPut(put("a", "2"))),
        ],
        ..Default::default()
    };
    assert_status(
        kv.txn(twice).await,
        Code::InvalidArgument,
        "etcdserver: duplicate key given in txn request",
    );
    let too_many = TxnRequest {
        success: (0..129)
            .map(|number| op(Request::RequestPut(put(&number.to_string(), ""))))
            .collect(),
        ..Default::default()
    };
    assert_status(
        kv.txn(too_many).await,
        Code::InvalidArgument,
        "etcdserver: too many operations in txn request",
    );
    let ignoring = PutRequest {
        ignore_value: true,
        ..put("missing", "")
    };
    assert_status(
        kv.put(ignoring).await,
        Code::InvalidArgument,
        "etcdserver: key not found",
    );
    let leased = PutRequest {
        lease: 7,
        ..put("a", "")
    };
    assert_status(
        kv.put(leased).await,
        Code::NotFound,
        "etcdserver: requested lease not found",
    );
    let future = RangeRequest {
        revision: 99,
        ..prefix("a")
    };
    let no_such_revision = "etcdserver: mvcc: required revision is a future revision";
    assert_status(kv.range(future).await, Code::OutOfRange, no_such_revision);
    let compaction = CompactionRequest {
        revision: 99,
        physical: false,
    };
    assert_status(
        kv.compact(compaction).await,
        Code::OutOfRange,
        no_such_revision,
    );

    let alive = kv.put(put("a", "1")).await.unwrap().into_inner();
    assert_eq!(
        alive.header.unwrap().revision,
        2,
        "no invalid request should have been applied"
    );
}

#[tokio::test]
async fn a_put_is_rejected_above_the_request_limit_and_above_the_message_limit() {
    let (_dir, _node, client) = start().await;
    let mut kv = client.kv();
    let fits = PutRequest {
        value: vec![b'x'; 1_572_864 - 128].into(),
        ..put("big", "")
    };
    assert_eq!(
        kv.put(fits)
            .await
            .unwrap()
            .into_inner()
            .header
            .unwrap()
            .revision,
        2
    );
    let too_large = PutRequest {
        value: vec![b'x'; 1_572_864].into(),
        ..put("big", "")
    };
    assert_status(
        kv.put(too_large).await,
        Code::InvalidArgument,
        "etcdserver: request is too large",
    );
    let unread = PutRequest {
        value: vec![b'x'; 3_000_000].into(),
        ..put("big", "")
    };
    let text = format!(
        "grpc: received message larger than max ({} vs. 2097152)",
        unread.encoded_len()
    );
    assert_status(kv.put(unread).await, Code::ResourceExhausted, &text);
    assert_eq!(
        client.get("big").await.unwrap().unwrap().value.len(),
        1_572_864 - 128
    );
}

#[tokio::test]
async fn headers_name_cluster_and_member_and_the_newest_revision() {
    let (_dir, _node, client) = start().await;
    let mut kv = client.kv();
    kv.put(put("a", "1")).await.unwrap();
    let written = kv
        .put(put("a", "2"))
        .await
        .unwrap()
        .into_inner()
        .header
        .unwrap();
    assert!(written.cluster_id != 0 && written.member_id != 0 && written.raft_term > 0);
    let old = RangeRequest {
        revision: 2,
        ..prefix("a")
    };
    let response = kv.range(old).await.unwrap().into_inner();
    assert_eq!(
        response.header,
        Some(written),
        "the header has the latest revision even for a historical read"
    );
    assert_eq!(&response.kvs[0].value[..], b"1");
}

#[tokio::test]
async fn count_ignores_the_limit_and_more_shows_that_keys_are_left() {
    let (_dir, _node, client) = start().await;
    for number in 0..10 {
        client.put(format!("k{number}"), "v").await.unwrap();
    }
    let mut kv = client.kv();
    let page = kv
        .range(RangeRequest {
            limit: 3,
            ..prefix("k")
        })
        .await
        .unwrap()
        .into_inner();
    assert_eq!((page.kvs.len(), page.more, page.count), (3, true, 10));
    let all = kv
        .range(RangeRequest {
            limit: 10,
            ..prefix("k")
        })
        .await
        .unwrap()
        .into_inner();
    assert_eq!((all.kvs.len(), all.more, all.count), (10, false, 10));
    let counted = kv
        .range(RangeRequest {
            count_only: true,
            ..prefix("k")
        })
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (counted.kvs.len(), counted.more, counted.count),
        (0, false, 10)
    );
}

#[tokio::test]
async fn range_stream_merges_to_the_unary_response() {
    let (_dir, _node, client) = start().await;
    let value = "v".repeat(2000);
    for number in 0..1200 {
        client
            .put(format!("k{number:04}"), value.clone())
            .await
            .unwrap();
    }
    let mut kv = client.kv();
    for limit in [0, 1, 10, 11, 700, 1200, 5000] {
        let request = RangeRequest {
            limit,
            ..prefix("k")
        };
        let unary = kv.range(request.clone()).await.unwrap().into_inner();
        let mut chunks = kv.range_stream(request).await.unwrap().into_inner();
        let mut merged = RangeStreamResponse::default();
        let mut headers = 0;
        while let Some(chunk) = chunks.message().await.unwrap() {
            let response = chunk.range_response.as_ref().unwrap();
            let is_bare = response.header.is_none() && !response.more && response.count == 0;
            headers += usize::from(!is_bare);
            merged.merge(&chunk.encode_to_vec()[..]).unwrap();
        }
        assert_eq!(
            headers, 1,
            "header, more and count are in exactly one chunk"
        );
        assert_eq!(merged.range_response, Some(unary), "limit {limit}");
    }
    // A sort target without an order sorts as in a unary range, and the response is a single chunk.
    for (limit, sort_target) in [(0, 3), (700, 3), (0, 4)] {
        let request = RangeRequest {
            limit,
            sort_target,
            ..prefix("k0")
        };
        let unary = kv.range(request.clone()).await.unwrap().into_inner();
        let mut chunks = kv.range_stream(request).await.unwrap().into_inner();
        let chunk = chunks.message().await.unwrap().unwrap();
        assert_eq!(chunk.range_response, Some(unary), "limit {limit}");
        assert_eq!(chunks.message().await.unwrap(), None);
    }
    // A stream is always in ascending key order, and rejects any other order.
    let sorted = RangeRequest {
        sort_order: 2,
        ..prefix("k")
    };
    assert_status(
        kv.range_stream(sorted).await,
        Code::Unimplemented,
        "RangeStream does not support custom sort orders",
    );
}

#[tokio::test]
async fn a_range_stream_shows_one_revision_despite_later_writes() {
    let (_dir, _node, client) = start().await;
    for number in 0..300 {
        client
            .put(format!("k{number:04}"), "v".repeat(100_000))
            .await
            .unwrap();
    }
    let mut chunks = client
        .kv()
        .range_stream(prefix("k"))
        .await
        .unwrap()
        .into_inner();
    let first = chunks
        .message()
        .await
        .unwrap()
        .unwrap()
        .range_response
        .unwrap();
    let mut keys = first.kvs.len();
    client.put("k9999", "late").await.unwrap();
    client.delete("k0299").await.unwrap();
    let mut last = first;
    while let Some(chunk) = chunks.message().await.unwrap() {
        last = chunk.range_response.unwrap();
        keys += last.kvs.len();
    }
    assert_eq!(
        (keys, last.count, last.header.unwrap().revision),
        (300, 300, 301)
    );
}

#[tokio::test]
async fn the_compacted_revision_is_readable_and_the_one_before_is_not() {
    let (_dir, _node, client) = start().await;
    for value in ["1", "2", "3"] {
        client.put("a", value).await.unwrap();
    }
    client.compact(3).await.unwrap();
    assert_eq!(
        &client.list_at("a", 3).await.unwrap().kvs[0].value[..],
        b"2"
    );
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    let mut kv = client.kv();
    assert_status(
        kv.range(RangeRequest {
            revision: 2,
            ..prefix("a")
        })
        .await,
        Code::OutOfRange,
        compacted,
    );
    assert_status(
        kv.range_stream(RangeRequest {
            revision: 2,
            ..prefix("a")
        })
        .await,
        Code::OutOfRange,
        compacted,
    );
    assert_status(
        kv.compact(CompactionRequest {
            revision: 3,
            physical: true,
        })
        .await,
        Code::OutOfRange,
        compacted,
    );
}

#[tokio::test]
async fn a_read_only_transaction_adds_no_entry_to_the_log() {
    let (_dir, _node, client) = start().await;
    client.put("a", "1").await.unwrap();
    let reads = |value: &'static str, is_serializable: bool| TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Value.into(),
            key: "a".into(),
            target_union: Some(TargetUnion::Value(value.into())),
            ..Default::default()
        }],
        success: vec![op(Request::RequestRange(RangeRequest {
            serializable: is_serializable,
            ..prefix("a")
        }))],
        failure: vec![],
    };
    let index = async || client.status().await.unwrap().raft_index;
    let before = index().await;
    for is_serializable in [false, true] {
        let response = client
            .kv()
            .txn(reads("1", is_serializable))
            .await
            .unwrap()
            .into_inner();
        assert!(response.succeeded);
        assert_eq!(response.header.unwrap().revision, 2);
        let Some(Response::ResponseRange(range)) = &response.responses[0].response else {
            panic!("{:?}", response.responses);
        };
        assert_eq!((&range.kvs[0].value[..], range.count), (&b"1"[..], 1));
        assert_eq!(range.header.as_ref().unwrap().revision, 2);
        let other = client
            .kv()
            .txn(reads("2", is_serializable))
            .await
            .unwrap()
            .into_inner();
        assert!(!other.succeeded && other.responses.is_empty());
    }
    assert_eq!(index().await, before);
}

#[tokio::test]
async fn status_members_alarms_and_health_describe_a_working_node() {
    let (_dir, node, client) = start().await;
    let revision = client.put("a", "1").await.unwrap();
    let status = client
        .maintenance()
        .status(StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    let header = status.header.unwrap();
    assert_eq!(
        (header.revision, status.leader),
        (revision, header.member_id)
    );
    assert_eq!(status.version, "3.7.1");
    let (storage, build_metadata) = status.storage_version.split_once('+').unwrap();
    // A single member raises the cluster's feature level with its first write.
    let level = format!(".level-{}", holdfast_state::FEATURE_LEVEL);
    assert!(
        storage == "3.7.0" && build_metadata.ends_with(&level),
        "{build_metadata}"
    );
    assert!(status.db_size > 0 && status.db_size_in_use <= status.db_size);
    assert!(status.raft_index >= status.raft_applied_index && status.raft_applied_index > 0);
    assert_eq!(status.db_size_quota, 2 << 30);
    assert_eq!(status.errors, Vec::<String>::new());
    assert!(status.downgrade_info.is_some());

    let alarms = client
        .maintenance()
        .alarm(AlarmRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(alarms.alarms, []);

    let mut cluster =
        holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient::new(client.channel());
    let list = cluster
        .member_list(MemberListRequest { linearizable: true })
        .await
        .unwrap()
        .into_inner();
    assert_eq!(list.header.unwrap().revision, 0);
    assert_eq!(list.members.len(), 1);
    assert_eq!(list.members[0].id, header.member_id);
    assert_eq!(
        list.members[0].client_urls,
        [format!("http://{}", node.endpoint)]
    );

    let mut health = holdfast_proto::health::health_client::HealthClient::new(client.channel());
    let check = health
        .check(HealthCheckRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(check.status(), ServingStatus::Serving);
    let other = HealthCheckRequest {
        service: "other".to_owned(),
    };
    assert_status(health.check(other).await, Code::NotFound, "unknown service");
}

#[tokio::test]
async fn a_health_watch_reports_that_the_server_stops() {
    let (_dir, node, client) = start().await;
    let mut health = holdfast_proto::health::health_client::HealthClient::new(client.channel());
    let mut changes = health
        .watch(HealthCheckRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        changes.message().await.unwrap().unwrap().status(),
        ServingStatus::Serving
    );
    let stopped = tokio::task::spawn_blocking(move || node.terminate());
    assert_eq!(
        changes.message().await.unwrap().unwrap().status(),
        ServingStatus::NotServing
    );
    assert_status(
        changes.message().await,
        Code::Unavailable,
        "etcdserver: server stopped",
    );
    stopped.await.unwrap();
}

#[tokio::test]
async fn metadata_is_checked_before_the_request() {
    let (_dir, _node, client) = start().await;
    let mut request = tonic::Request::new(prefix("a"));
    request
        .metadata_mut()
        .insert("hasleader", "true".parse().unwrap());
    client.kv().range(request).await.unwrap();

    let mut request = tonic::Request::new(prefix("a"));
    let version = tonic::metadata::MetadataValue::try_from(&b"3.\xff"[..]).unwrap();
    request.metadata_mut().insert("client-api-version", version);
    assert_status(
        client.kv().range(request).await,
        Code::InvalidArgument,
        "etcdserver: invalid client api version",
    );
}
