//! Automatic compaction near the quota and across restarts.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_testkit::raw::{Client, connect};
use holdfast_testkit::{Cluster, Node, eventually_async, seed};
use rand::rngs::StdRng;
use rand::{RngCore as _, SeedableRng as _};

const API: &str = "--listen-api-urls=https://127.0.0.1:0";
const QUOTA: &str = "--quota-backend-bytes=8388608";

/// This many values fill the quota.
const CAPACITY: usize = 128;

/// Puts an incompressible value under each key, until the space is exhausted. Returns the number of puts.
async fn fill(endpoint: &str, keys: impl IntoIterator<Item = usize>) -> usize {
    let client = connect(endpoint).await.unwrap();
    let (mut value, mut count) = (vec![0; 64 << 10], 0);
    StdRng::seed_from_u64(seed()).fill_bytes(&mut value);
    for key in keys {
        let put = async || match client.put(key.to_string(), value.clone()).await {
            Err(error) if error.message().contains("space exceeded") => Ok(false),
            result => result.map(|_| true),
        };
        if !eventually_async("a put", put).await {
            break;
        }
        count += 1;
    }
    count
}

async fn is_compacted(client: &Client, revision: i64) -> bool {
    let found = client.list_at("0", revision).await;
    found.is_err_and(|error| error.message().contains("compacted"))
}

#[tokio::test]
async fn the_default_retention_gives_way_on_every_member() {
    let cluster = Cluster::new(3)
        .flag(API)
        .flag("--insecure-peers")
        .flag(QUOTA)
        .started();
    let writers = (0..6).map(|key| fill(&cluster.clients[key % 3], [key; CAPACITY]));
    assert_eq!(join_all(writers).await, [CAPACITY; 6]);
}

#[tokio::test]
async fn only_live_data_exhausts_the_quota() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start_with(data.path(), &[API, QUOTA]);
    let live = CAPACITY * 4 / 5;
    assert_eq!(
        fill(&node.endpoint, (0..live).chain(0..live)).await,
        2 * live
    );
    // Deleted keys are history too.
    let client = connect(&node.endpoint).await.unwrap();
    for key in 0..live {
        client.delete(key.to_string().as_str()).await.unwrap();
    }
    let written = fill(&node.endpoint, CAPACITY..3 * CAPACITY).await;
    assert!((live..CAPACITY).contains(&written), "{written}");
}

#[tokio::test]
async fn a_slow_range_stream_gives_way_to_writes() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start_with(data.path(), &[API, QUOTA]);
    fill(&node.endpoint, 0..CAPACITY / 2).await;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", node.endpoint));
    let endpoint = endpoint.unwrap().initial_stream_window_size(1 << 16);
    let mut kv = KvClient::new(endpoint.connect().await.unwrap());
    let request = RangeRequest {
        key: "0".into(),
        range_end: "a".into(),
        ..RangeRequest::default()
    };
    let mut unread = kv.range_stream(request).await.unwrap().into_inner();
    assert_eq!(fill(&node.endpoint, [0; CAPACITY]).await, CAPACITY);
    let status = loop {
        match unread.message().await {
            Ok(chunk) => assert!(chunk.is_some(), "the stream was not aborted"),
            Err(status) => break status,
        }
    };
    assert!(status.message().contains("compacted"), "{status}");
}

#[tokio::test]
async fn a_configured_retention_does_not_give_way() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start_with(data.path(), &[API, QUOTA, "--auto-compaction-retention=1h"]);
    assert!(fill(&node.endpoint, [0; CAPACITY]).await < CAPACITY);
    assert!(!is_compacted(&connect(&node.endpoint).await.unwrap(), 1).await);
}

#[tokio::test]
async fn expired_history_is_compacted_right_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path());
    fill(&node.endpoint, [0; 9]).await;
    node.kill();
    let flags = [
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=5",
    ];
    let mut node = Node::start_with(data.path(), &flags);
    node.wait_for_log("automatic compaction removed");
    let client = connect(&node.endpoint).await.unwrap();
    assert!(is_compacted(&client, 4).await && !is_compacted(&client, 5).await);
    node.kill();
    eventually_async(
        "a compaction by a node that is younger than its retention",
        async || {
            let node = Node::start_with(data.path(), &["--auto-compaction-retention=4s"]);
            tokio::time::sleep(Duration::from_secs(1)).await;
            is_compacted(&connect(&node.endpoint).await.unwrap(), 9).await
        },
    )
    .await;
}
