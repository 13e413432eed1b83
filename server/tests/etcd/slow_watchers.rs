//! A thousand watchers stop reading. Their queues stay bounded, other watchers continue, and no event is lost.

use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use holdfast_testkit::{Node, eventually};
use tokio_stream::StreamExt as _;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

const CONNECTIONS: usize = 10;
const WATCHERS: usize = 100;
const PUTS: usize = 1_000;
const VALUE: usize = 1_000;

/// Opens a connection with small flow control windows. Our client's windows are so large that all events would be
/// buffered in this process, and its pings could time out while the test processes them.
async fn connect(node: &Node) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.endpoint)).unwrap();
    let endpoint = endpoint
        .initial_stream_window_size(64 << 10)
        .initial_connection_window_size(16 << 20);
    endpoint.connect().await.unwrap()
}

/// Watches the keys from `w/` to `end`.
async fn watch(channel: &Channel, end: String) -> Streaming<WatchResponse> {
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "w/".into(),
            range_end: end.into(),
            ..WatchCreateRequest::default()
        })),
    };
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let responses = WatchClient::new(channel.clone()).watch(requests).await;
    let mut responses = responses.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    responses
}

/// Reads until every put has been seen, once and in order.
async fn read_all(watch: &mut Streaming<WatchResponse>) {
    let mut next = 0;
    while next < PUTS {
        let batch = tokio::time::timeout(Duration::from_secs(60), watch.message()).await;
        let batch = batch.unwrap_or_else(|_| panic!("nothing after {next}"));
        for event in batch.unwrap().unwrap().events {
            let kv = event.kv.unwrap();
            assert_eq!(&*kv.key, format!("w/{next:04}").as_bytes());
            assert_eq!(kv.value.len(), VALUE);
            next += 1;
        }
    }
    assert_eq!(next, PUTS);
}

#[tokio::test]
async fn a_thousand_unread_watchers_fall_behind_and_lose_no_events() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    let writer = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    let mut reader = watch(&connect(&node).await, "w0".to_owned()).await;
    let mut stalled = Vec::new();
    for connection in 0..CONNECTIONS {
        let channel = connect(&node).await;
        for number in 0..WATCHERS {
            // Each watcher has its own range, so that no two share their queued events.
            stalled.push(watch(&channel, format!("w0{connection}/{number}")).await);
        }
    }
    let reading = tokio::spawn(async move { read_all(&mut reader).await });
    for number in 0..PUTS {
        let value = vec![b'v'; VALUE];
        writer.put(format!("w/{number:04}"), value).await.unwrap();
    }
    reading.await.unwrap();
    // Their events total a gigabyte and the queues hold 64 MiB, so the rest is read from history.
    eventually("slow watchers in the metrics", || {
        let metrics = holdfast_testkit::http::get(&node.endpoint, "/metrics").body;
        let name = "etcd_debugging_mvcc_slow_watcher_total ";
        let mut values = metrics.lines().filter_map(|line| line.strip_prefix(name));
        values.any(|value| value != "0")
    });
    let mut reading = tokio::task::JoinSet::new();
    for mut watch in stalled {
        reading.spawn(async move { read_all(&mut watch).await });
    }
    while let Some(read) = reading.join_next().await {
        read.unwrap();
    }
}
