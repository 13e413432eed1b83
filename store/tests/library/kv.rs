//! Reads, writes, transactions and leases.

use std::time::Duration;

use futures_util::StreamExt as _;
use holdfast_store::{
    Compare, ErrorKind, Event, Keys, LeaseId, Op, OpResponse, Page, Revision, Store,
};

use crate::{in_memory, kind, value};

fn keys(page: &Page) -> Vec<&[u8]> {
    page.kvs.iter().map(|kv| &kv.key[..]).collect()
}

#[tokio::test]
async fn put_get_and_delete() {
    let store = in_memory().await;
    let created = store.put("color", "red").await.unwrap();
    let modified = store.put("color", "blue").await.unwrap();
    assert_eq!(
        (created, modified),
        (Revision::FIRST.next(), created.next())
    );
    let kv = store.get("color").await.unwrap().unwrap();
    assert_eq!(
        (kv.create_revision, kv.mod_revision, kv.version, kv.lease),
        (created, modified, 2, None)
    );
    assert_eq!(store.delete("color").await.unwrap(), 1);
    assert_eq!(store.delete("color").await.unwrap(), 0);
    assert_eq!(value(&store, "color").await, None);
}

#[tokio::test]
async fn key_ranges_select_the_expected_keys() {
    let store = in_memory().await;
    let all: [&[u8]; 6] = [b"\0", b"a", b"a/1", b"b", b"\xff", b"\xff\xff"];
    for key in all {
        store.put(key, "").await.unwrap();
    }
    for (range, expected) in [
        (Keys::all(), &all[..]),
        (Keys::prefix(""), &all[..]),
        (Keys::one("a"), &all[1..2]),
        (Keys::prefix("a"), &all[1..3]),
        (Keys::prefix(b"\xff"), &all[4..]),
        (Keys::starting_at("b"), &all[3..]),
        (Keys::between("", "b"), &all[..3]),
        (Keys::between("b", "a"), &[]),
        (Keys::between("a", ""), &[]),
        (Keys::between("", b"\0"), &[]),
    ] {
        let page = store.range(range.clone()).await.unwrap();
        assert_eq!(keys(&page), expected, "{range:?}");
    }
}

#[tokio::test]
async fn pages_are_read_at_one_revision() {
    let store = in_memory().await;
    for key in ["a", "b", "c"] {
        store.put(key, key).await.unwrap();
    }
    let first = store.range(Keys::all()).limit(2).await.unwrap();
    assert_eq!(
        (keys(&first), first.more, first.count),
        (vec![&b"a"[..], b"b"], true, 3)
    );
    store.delete("c").await.unwrap();
    let second = store
        .range(Keys::all())
        .after("b")
        .at(first.revision)
        .await
        .unwrap();
    assert_eq!(
        (keys(&second), second.more, second.revision),
        (vec![&b"c"[..]], false, first.revision)
    );

    let count = store.range(Keys::all()).limit(0).await.unwrap();
    assert_eq!((count.kvs.len(), count.count), (0, 2));
    assert!(store.range("a").after("a").await.unwrap().kvs.is_empty());
    assert!(
        store.range("a").keys_only().await.unwrap().kvs[0]
            .value
            .is_empty()
    );
}

#[tokio::test]
async fn a_long_range_returns_every_key() {
    let store = in_memory().await;
    for batch in 0..200 {
        let ops = (0..100).map(|index| Op::put(format!("{batch:03}/{index:03}"), "value"));
        ops.fold(store.txn(), |txn, op| txn.then(op)).await.unwrap();
    }
    assert_eq!(store.range(Keys::all()).await.unwrap().kvs.len(), 20_000);
}

#[tokio::test]
async fn compacted_and_future_revisions_have_their_own_error_kinds() {
    let store = in_memory().await;
    let old = store.put("a", "1").await.unwrap();
    let new = store.put("a", "2").await.unwrap();
    store.compact(new).await.unwrap();
    assert_eq!(kind(store.range("a").at(old).await), ErrorKind::Compacted);
    assert_eq!(
        kind(store.range("a").at(new.next()).await),
        ErrorKind::FutureRevision
    );
}

#[tokio::test]
async fn a_transaction_runs_the_branch_that_its_comparisons_select() {
    let store = in_memory().await;
    let claim = |name| {
        store
            .txn()
            .when(Compare::missing("owner"))
            .then(Op::put("owner", name))
            .otherwise(Op::get("owner"))
    };
    let won = claim("n1").await.unwrap();
    assert_eq!(
        (won.succeeded, won.responses),
        (true, vec![OpResponse::Put])
    );
    let lost = claim("n2").await.unwrap();
    let owner = store.get("owner").await.unwrap().unwrap();
    assert_eq!(
        (lost.succeeded, lost.responses),
        (false, vec![OpResponse::Get(vec![owner])])
    );

    for (compare, expected) in [
        (Compare::exists("owner"), true),
        (Compare::exists("other"), false),
        (Compare::value("owner", "n1"), true),
        (Compare::value("owner", "n1").not_equal(), false),
        (Compare::mod_revision("owner", won.revision), true),
        (
            Compare::create_revision("owner", won.revision.next()).less(),
            true,
        ),
        (Compare::version("owner", 1).greater(), false),
    ] {
        let response = store.txn().when(compare.clone()).await.unwrap();
        assert_eq!(response.succeeded, expected, "{compare:?}");
    }
}

#[tokio::test]
async fn invalid_requests_do_not_reach_the_log() {
    let store = in_memory().await;
    let too_many = (0..129).fold(store.txn(), |txn, key| {
        txn.then(Op::put(key.to_string(), ""))
    });
    let errors = [
        kind(store.put("", "value").await),
        kind(store.get("").await),
        kind(store.delete("").await),
        kind(store.put("large", vec![0; 2 << 20]).await),
        kind(
            store
                .txn()
                .then(Op::put("a", "1"))
                .then(Op::put("a", "2"))
                .await,
        ),
        kind(too_many.await),
        kind(store.grant_lease(Duration::MAX).await),
    ];
    assert_eq!(errors, [ErrorKind::InvalidArgument; 7]);
    assert_eq!(store.status().unwrap().revision, Revision::FIRST);
}

#[tokio::test]
async fn revoking_a_lease_deletes_its_keys() {
    let store = in_memory().await;
    let ttl = Duration::from_secs(600);
    let lease = store.grant_lease(ttl).await.unwrap();
    store.put("session", "open").lease(lease).await.unwrap();
    assert_eq!(
        store.get("session").await.unwrap().unwrap().lease,
        Some(lease)
    );
    assert_eq!(store.keep_alive(lease).await.unwrap(), ttl);
    assert!(store.time_to_live(lease).await.unwrap().unwrap() <= ttl);

    store.revoke_lease(lease).await.unwrap();
    assert_eq!(value(&store, "session").await, None);
    assert_eq!(store.time_to_live(lease).await.unwrap(), None);
    assert_eq!(
        kind(store.keep_alive(lease).await),
        ErrorKind::LeaseNotFound
    );
    let unknown = LeaseId::new(1).unwrap();
    assert_eq!(
        kind(store.put("a", "").lease(unknown).await),
        ErrorKind::LeaseNotFound
    );
}

#[tokio::test]
async fn a_lease_that_is_not_renewed_expires() {
    let store = in_memory().await;
    let mut changes = store.watch("session");
    let lease = store.grant_lease(Duration::from_secs(3)).await.unwrap();
    store.put("session", "open").lease(lease).await.unwrap();
    changes.next().await.unwrap().unwrap();
    let events = changes.next().await.unwrap().unwrap();
    assert!(matches!(events[..], [Event::Delete { .. }]));
}

#[tokio::test]
async fn writes_work_again_after_space_is_reclaimed() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Store::builder()
        .data_dir(directory.path().join("data"))
        .quota(8 << 20);
    let store = builder.start().await.unwrap();
    let value = holdfast_testkit::noise(1 << 20);
    let error = loop {
        if let Err(error) = store.put("large", &value).await {
            break error;
        }
    };
    assert_eq!(error.kind(), ErrorKind::NoSpace);
    store.delete("large").await.unwrap();
    store
        .compact(store.status().unwrap().revision)
        .await
        .unwrap();
    store.reclaim_space().await.unwrap();
    store.put("large", &value).await.unwrap();
}
