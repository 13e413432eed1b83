//! Namespaces, typed values, indexes and snapshots.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use holdfast_client::{
    Client, Compare, DeleteOptions, Keys, Op, OpResponse, PutOptions, Txn, Update,
};

use super::servers::on_each_backend;

const TTL: Duration = Duration::from_secs(600);

async fn a_namespace_confines_every_request(client: Client) {
    let inner = client.namespace("a/").namespace("b/");
    let mut watch = inner.watch(Keys::all()).await.unwrap();
    let lease = client.lease_grant(TTL).await.unwrap();
    let leased = PutOptions::new().lease(lease);
    for outside in ["a/b", "a/b0", "key"] {
        client.put_with(outside, "outside", leased).await.unwrap();
    }
    inner.put_with("key", "inside", leased).await.unwrap();
    assert_eq!(
        client.get("a/b/key").await.unwrap().unwrap().value,
        "inside"
    );
    let Some(Ok(Update::Changes(events))) = watch.next().await else {
        panic!("no events")
    };
    assert_eq!(events[0].key(), "key");
    assert_eq!(inner.lease_time_to_live(lease).await.unwrap().keys, ["key"]);
    assert!(inner.put("", "the prefix itself").await.is_err());

    let kv = inner.get("key").await.unwrap().unwrap();
    let nested = Txn::new().and_then(Op::get(Keys::from_key("a")));
    let txn = Txn::new()
        .when(Compare::unchanged(&kv))
        .and_then(Op::txn(nested));
    let response = inner.txn(txn).await.unwrap();
    let [OpResponse::Txn(nested)] = &response.responses[..] else {
        panic!("{response:?}")
    };
    assert!(matches!(&nested.responses[..], [OpResponse::Get(list)] if list.kvs == [kv]));

    let lock = inner.lock("lock", TTL).await.unwrap();
    assert!(
        inner
            .txn(Txn::new().when(lock.held()))
            .await
            .unwrap()
            .succeeded
    );
    assert!(client.leader("a/b/lock").await.unwrap().is_some());
    lock.unlock().await.unwrap();

    let deleted = inner.delete_with(Keys::all(), DeleteOptions::new().prev_kv());
    assert_eq!(deleted.await.unwrap().prev_kvs[0].key, "key");
    assert_eq!(client.list(Keys::all()).await.unwrap().count, 3);
}

async fn concurrent_updates_are_all_applied_once(client: Client) {
    let increment = |_| client.update_json("count", |count: Option<u32>| count.unwrap_or(0) + 1);
    let counts = join_all((0..10).map(increment)).await.into_iter();
    let mut counts: Vec<_> = counts.map(|count| count.unwrap().value).collect();
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(1..=10));

    let lease = client.lease_grant(TTL).await.unwrap();
    client
        .put_with("count", "10", PutOptions::new().lease(lease))
        .await
        .unwrap();
    let stored = increment(0).await.unwrap();
    assert_eq!(stored.lease, Some(lease));
    let unchanged = client.update_json("count", |_| 11_u32).await.unwrap();
    assert_eq!(unchanged, stored, "an equal value is not written");
    let abort = |_: Option<u32>| Err::<_, Box<dyn std::error::Error>>("aborted".into());
    assert!(client.try_update_json("count", abort).await.is_err());
    assert_eq!(client.get_json("count").await.unwrap(), Some(stored));
}

async fn an_index_follows_its_cache(client: Client) {
    client.put_json("pods/a", &["red", "blue"]).await.unwrap();
    let pods = client.cache::<Vec<String>>("pods/").await.unwrap();
    let by_color = pods.index(|colors| {
        assert!(!colors.is_empty(), "a panic affects only this object");
        colors.clone()
    });
    assert_eq!(by_color.names("red"), ["a"]);
    client.put("pods/empty", "[]").await.unwrap();
    client.put_json("pods/b", &["red"]).await.unwrap();
    pods.at(client.put_json("pods/a", &["blue"]).await.unwrap())
        .await
        .unwrap();
    assert_eq!(
        [by_color.names("red"), by_color.names("blue")],
        [["b"], ["a"]]
    );
    client.delete("pods/a").await.unwrap();
    pods.at(client.put("pods/b", "invalid").await.unwrap())
        .await
        .unwrap();
    assert!(by_color.get("red").is_empty() && by_color.get("blue").is_empty());
    assert_eq!(
        pods.changes().take(2).collect::<Vec<_>>().await,
        ["b", "empty"]
    );
}

on_each_backend!(
    a_namespace_confines_every_request,
    concurrent_updates_are_all_applied_once,
    an_index_follows_its_cache,
);
