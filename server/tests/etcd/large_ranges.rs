//! Large ranges return the same data whether they are read whole, in pages or as a stream.

use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use holdfast_proto::etcd::mvccpb::KeyValue;
use holdfast_testkit::Node;
use holdfast_testkit::raw::{Client, Keys};

/// Starts a node with so little memory that most values are on disk.
async fn start(dir: &tempfile::TempDir) -> (Node, Client) {
    let data_dir = dir.path().join("data");
    let node = Node::start_with(&data_dir, &["--memory-budget", "64MiB"]);
    let client = holdfast_testkit::raw::connect(&node.endpoint)
        .await
        .unwrap();
    (node, client)
}

/// Writes sequential keys starting at `key/00000000`, in batches.
async fn load(client: &Client, keys: usize, value: &[u8]) {
    const OPS: usize = 100;
    for numbers in (0..keys).collect::<Vec<_>>().chunks(OPS) {
        let put = |number: &usize| PutRequest {
            key: format!("key/{number:08}").into(),
            value: [number.to_string().as_bytes(), value].concat().into(),
            ..Default::default()
        };
        let success = numbers.iter().map(|number| RequestOp {
            request: Some(Request::RequestPut(put(number))),
        });
        let txn = TxnRequest {
            success: success.collect(),
            ..Default::default()
        };
        client.kv().txn(txn).await.unwrap();
    }
}

fn all() -> RangeRequest {
    let Keys(key, range_end) = Keys::prefix("key/");
    RangeRequest {
        key,
        range_end,
        ..Default::default()
    }
}

async fn range(client: &Client, request: RangeRequest) -> (Vec<KeyValue>, i64, bool) {
    let mut kv = client.kv().max_decoding_message_size(usize::MAX);
    let response = kv.range(request).await.unwrap().into_inner();
    (response.kvs, response.count, response.more)
}

/// Like [`range`], but uses `RangeStream`.
async fn stream(client: &Client, request: RangeRequest) -> (Vec<KeyValue>, i64, bool) {
    let mut kv = client.kv().max_decoding_message_size(usize::MAX);
    let mut stream = kv.range_stream(request).await.unwrap().into_inner();
    let (mut kvs, mut count, mut more) = (Vec::new(), 0, false);
    while let Some(response) = stream.message().await.unwrap() {
        let response = response.range_response.unwrap();
        kvs.extend(response.kvs);
        (count, more) = (response.count, response.more);
    }
    (kvs, count, more)
}

#[tokio::test]
async fn a_large_range_has_the_same_content_as_its_pages() {
    const KEYS: usize = 12_000;
    let dir = tempfile::tempdir().unwrap();
    let (_node, client) = start(&dir).await;
    load(&client, KEYS, &[b'v'; 100]).await;
    let revision = client.put("other", "").await.unwrap();
    let pages = async |revision| {
        let (mut request, mut kvs) = (all(), Vec::new());
        (request.limit, request.revision) = (2_500, revision);
        loop {
            let (page, count, more) = range(&client, request.clone()).await;
            assert_eq!(usize::try_from(count).unwrap(), KEYS - kvs.len());
            request.key = [page.last().unwrap().key.as_ref(), b"\0"].concat().into();
            kvs.extend(page);
            if !more {
                return kvs;
            }
        }
    };
    let expected = pages(0).await;
    let count = i64::try_from(KEYS).unwrap();
    for limit in [0, count - 1] {
        let request = RangeRequest { limit, ..all() };
        let expected_len = KEYS - usize::from(limit > 0);
        let whole = range(&client, request.clone()).await;
        assert_eq!((whole.1, whole.2), (count, limit > 0));
        assert!(whole.0 == expected[..expected_len]);
        assert!(stream(&client, request).await == whole);
    }
    // The same at a past revision that no reader has pinned.
    load(&client, KEYS / 2, b"new").await;
    let past = RangeRequest { revision, ..all() };
    assert!(range(&client, past.clone()).await == (expected.clone(), count, false));
    assert!(stream(&client, past.clone()).await == (expected.clone(), count, false));
    assert!(pages(revision).await == expected);
    // Sorted, filtered and without values.
    let sorted = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Key.into(),
        ..past.clone()
    };
    let mut reversed = expected.clone();
    reversed.reverse();
    assert!(range(&client, sorted).await.0 == reversed);
    let filtered = RangeRequest {
        min_mod_revision: expected[500].mod_revision,
        ..past.clone()
    };
    let newer = expected
        .iter()
        .filter(|kv| kv.mod_revision >= expected[500].mod_revision);
    assert!(range(&client, filtered).await.0 == newer.cloned().collect::<Vec<_>>());
    let keys_only = RangeRequest {
        keys_only: true,
        ..all()
    };
    let (bare, count, _) = range(&client, keys_only).await;
    assert_eq!((bare.len(), usize::try_from(count).unwrap()), (KEYS, KEYS));
    assert!(bare.iter().all(|kv| kv.value.is_empty()));
}

#[tokio::test]
async fn unread_range_streams_do_not_block_other_ranges() {
    const KEYS: usize = 20_000;
    const VALUE: usize = 2_000;
    let dir = tempfile::tempdir().unwrap();
    let (node, client) = start(&dir).await;
    load(&client, KEYS, &[b'v'; VALUE]).await;

    let mut unread = Vec::new();
    for _ in 0..4 {
        // Unread streams, each of which fills its own connection.
        let idle = holdfast_testkit::raw::connect(&node.endpoint)
            .await
            .unwrap();
        let mut kv = idle.kv().max_decoding_message_size(usize::MAX);
        unread.push(kv.range_stream(all()).await.unwrap().into_inner());
    }
    // Another client reads everything, first as a stream and then in one response.
    let mut kv = client.kv();
    let mut stream = kv.range_stream(all()).await.unwrap().into_inner();
    let mut keys = 0;
    while let Some(response) = stream.message().await.unwrap() {
        keys += response.range_response.unwrap().kvs.len();
    }
    assert_eq!(keys, KEYS);
    let (kvs, _, _) = range(&client, all()).await;
    assert_eq!(kvs.len(), KEYS);
}
