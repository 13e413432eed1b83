//! Reads, writes, transactions and leases.

use std::time::Duration;

use holdfast_client::{
    Client, Compare, CompareOp, ErrorKind, Keys, List, ListOptions, Op, OpResponse, PutOptions,
    Revision, Txn,
};
use holdfast_testkit::eventually_async;

use super::servers::on_each_backend;

fn keys(list: &List) -> Vec<&[u8]> {
    list.kvs.iter().map(|kv| &kv.key[..]).collect()
}

async fn put_get_and_delete(client: Client) {
    let created = client.put("color", "red").await.unwrap();
    let modified = client.put("color", "blue").await.unwrap();
    assert_eq!(
        (created, modified),
        (Revision::FIRST.next(), created.next())
    );
    let kv = client.get("color").await.unwrap().unwrap();
    assert_eq!(
        (kv.create_revision, kv.mod_revision, kv.version, kv.lease),
        (created, modified, 2, None)
    );
    assert_eq!(client.delete("color").await.unwrap().deleted, 1);
    assert_eq!(client.delete("color").await.unwrap().deleted, 0);
    assert_eq!(client.get("color").await.unwrap(), None);
}

async fn key_ranges_select_the_expected_keys(client: Client) {
    let all: [&[u8]; 6] = [b"\0", b"a", b"a/1", b"b", b"\xff", b"\xff\xff"];
    for key in all {
        client.put(key, "").await.unwrap();
    }
    for (range, expected) in [
        (Keys::all(), &all[..]),
        (Keys::prefix(""), &all[..]),
        (Keys::from("a"), &all[1..2]),
        (Keys::prefix("a"), &all[1..3]),
        (Keys::prefix(b"\xff"), &all[4..]),
        (Keys::from_key("b"), &all[3..]),
        (Keys::range("", "b"), &all[..3]),
        (Keys::range("b", "a"), &[]),
        (Keys::range("a", ""), &[]),
        (Keys::range("", b"\0"), &[]),
    ] {
        let list = client.list(range.clone()).await.unwrap();
        assert_eq!(keys(&list), expected, "{range:?}");
    }
}

async fn pages_are_read_at_one_revision(client: Client) {
    for key in ["a", "b", "c"] {
        client.put(key, key).await.unwrap();
    }
    let list = async |keys, options| client.list_with(keys, options).await.unwrap();
    let first = list(Keys::all(), ListOptions::new().limit(2)).await;
    assert_eq!(
        (keys(&first), first.more, first.count),
        (vec![&b"a"[..], b"b"], true, 3)
    );
    client.delete("c").await.unwrap();
    let second = list(
        Keys::from_key("b\0"),
        ListOptions::new().revision(first.revision),
    )
    .await;
    assert_eq!((keys(&second), second.more), (vec![&b"c"[..]], false));

    let count = list(Keys::all(), ListOptions::new().count_only()).await;
    assert_eq!((count.kvs.len(), count.count), (0, 2));
    let names = list(Keys::all(), ListOptions::new().keys_only()).await;
    assert!(names.kvs[0].value.is_empty());
}

async fn a_long_range_returns_every_key(client: Client) {
    for batch in 0..200 {
        let ops = (0..100).map(|index| Op::put(format!("{batch:03}/{index:03}"), "value"));
        client
            .txn(ops.fold(Txn::new(), Txn::and_then))
            .await
            .unwrap();
    }
    assert_eq!(client.list(Keys::all()).await.unwrap().kvs.len(), 20_000);
}

async fn a_transaction_runs_the_branch_that_its_comparisons_select(client: Client) {
    let claim = |name| {
        let txn = Txn::new().when(Compare::missing("owner"));
        client.txn(
            txn.and_then(Op::put("owner", name))
                .or_else(Op::get("owner")),
        )
    };
    let won = claim("n1").await.unwrap();
    assert!(won.succeeded && matches!(won.responses[..], [OpResponse::Put(_)]));
    let lost = claim("n2").await.unwrap();
    let owner = client.get("owner").await.unwrap().unwrap();
    assert!(!lost.succeeded);
    assert!(matches!(&lost.responses[..], [OpResponse::Get(list)] if list.kvs == [owner]));

    for (compare, expected) in [
        (Compare::exists("owner"), true),
        (Compare::exists("other"), false),
        (Compare::value("owner", CompareOp::Equal, "n1"), true),
        (Compare::value("owner", CompareOp::NotEqual, "n1"), false),
        (
            Compare::mod_revision("owner", CompareOp::Equal, won.revision),
            true,
        ),
        (
            Compare::create_revision("owner", CompareOp::Less, won.revision.next()),
            true,
        ),
        (Compare::version("owner", CompareOp::Greater, 1), false),
    ] {
        let response = client.txn(Txn::new().when(compare.clone())).await.unwrap();
        assert_eq!(response.succeeded, expected, "{compare:?}");
    }
}

async fn revoking_a_lease_deletes_its_keys(client: Client) {
    let ttl = Duration::from_secs(600);
    let lease = client.lease_grant(ttl).await.unwrap();
    client
        .put_with("session", "open", PutOptions::new().lease(lease))
        .await
        .unwrap();
    assert_eq!(
        client.get("session").await.unwrap().unwrap().lease,
        Some(lease)
    );
    assert_eq!(client.lease_keep_alive(lease).await.unwrap(), ttl);
    let status = client.lease_time_to_live(lease).await.unwrap();
    assert!(status.ttl <= ttl && status.granted_ttl == ttl, "{status:?}");
    assert_eq!(client.leases().await.unwrap(), [lease]);

    client.lease_revoke(lease).await.unwrap();
    assert_eq!(client.get("session").await.unwrap(), None);
    let error = client.lease_time_to_live(lease).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::LeaseNotFound);
}

async fn a_lease_that_is_not_renewed_expires(client: Client) {
    let lease = client.lease_grant(Duration::from_secs(3)).await.unwrap();
    client
        .put_with("session", "open", PutOptions::new().lease(lease))
        .await
        .unwrap();
    eventually_async("the expiry", async || {
        client.get("session").await.unwrap().is_none()
    })
    .await;
}

async fn the_cluster_is_inspected(client: Client) {
    let status = client.status().await.unwrap();
    assert!(status.is_leader());
    assert_eq!(client.member_list().await.unwrap()[0].id, status.member_id);
    assert!(client.alarm_list().await.unwrap().is_empty());
    client.defragment().await.unwrap();
}

on_each_backend!(
    put_get_and_delete,
    key_ranges_select_the_expected_keys,
    pages_are_read_at_one_revision,
    a_long_range_returns_every_key,
    a_transaction_runs_the_branch_that_its_comparisons_select,
    revoking_a_lease_deletes_its_keys,
    a_lease_that_is_not_renewed_expires,
    the_cluster_is_inspected,
);
