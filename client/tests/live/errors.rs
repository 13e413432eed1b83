//! Every backend reports the same kinds of errors. Those of a server are derived from its messages.

use std::error::Error as _;
use std::time::Duration;

use holdfast_client::{
    Client, Error, ErrorKind, LeaseId, ListOptions, MemberId, Op, Outcome, PutOptions, Revision,
    Txn,
};

use super::servers::{self, Kind, on_each_backend};

#[track_caller]
fn assert_kind<T>(result: Result<T, Error>, kind: ErrorKind) {
    let error = result.err().unwrap();
    assert_eq!(
        (error.kind(), error.outcome()),
        (kind, Outcome::NotApplied),
        "{error}"
    );
}

async fn errors_have_kinds(client: Client) {
    let lease = LeaseId::new(7).unwrap();
    assert_kind(client.lease_revoke(lease).await, ErrorKind::LeaseNotFound);
    assert_kind(
        client.lease_keep_alive(lease).await,
        ErrorKind::LeaseNotFound,
    );
    assert_kind(
        client.member_promote(MemberId::new(7).unwrap()).await,
        ErrorKind::MemberNotFound,
    );
    assert_kind(client.put("", "").await, ErrorKind::InvalidArgument);
    assert_kind(
        client.put("a", vec![0; 1_800_000]).await,
        ErrorKind::TooLarge,
    );

    let revision = client.put("a", "not JSON").await.unwrap();
    let error = client.get_json::<u32>("a").await.unwrap_err();
    assert!(error.source().unwrap().is::<serde_json::Error>());
    client.compact(revision).await.unwrap();
    let read = |revision| client.list_with("a", ListOptions::new().revision(revision));
    assert_kind(read(Revision::FIRST).await, ErrorKind::Compacted);
    assert_kind(read(revision.next()).await, ErrorKind::FutureRevision);

    assert_kind(client.get("").await, ErrorKind::InvalidArgument);
    assert_kind(client.delete("").await, ErrorKind::InvalidArgument);
    let twice = Txn::new()
        .and_then(Op::put("a", "1"))
        .and_then(Op::put("a", "2"));
    assert_kind(client.txn(twice).await, ErrorKind::InvalidArgument);
    let too_many = (0..129).fold(Txn::new(), |txn, key| {
        txn.and_then(Op::put(key.to_string(), ""))
    });
    assert_kind(client.txn(too_many).await, ErrorKind::InvalidArgument);
    assert_kind(
        client.lease_grant(Duration::MAX).await,
        ErrorKind::InvalidArgument,
    );
    let leased = PutOptions::new().lease(lease);
    assert_kind(
        client.put_with("a", "", leased).await,
        ErrorKind::LeaseNotFound,
    );
    assert_eq!(client.status().await.unwrap().revision, revision);
}

#[tokio::test]
async fn an_embedded_store_has_no_users() {
    let (_store, client) = servers::embed().await;
    assert_kind(client.user_get("ann").await, ErrorKind::Unimplemented);
}

async fn check_server_kinds(kind: Kind) {
    let (_cluster, client) = servers::start(kind, 1).await;
    let mut snapshot = Vec::new();
    assert_eq!(
        client.snapshot(&mut snapshot).await.unwrap(),
        snapshot.len() as u64
    );
    let mut full = std::io::Cursor::new(&mut snapshot[..1]);
    assert_kind(client.snapshot(&mut full).await, ErrorKind::Io);

    let learner = client
        .member_add_learner(["http://127.0.0.1:1"])
        .await
        .unwrap();
    assert_kind(
        client.member_promote(learner.id).await,
        ErrorKind::LearnerNotReady,
    );

    assert_kind(client.user_get("ann").await, ErrorKind::UserNotFound);
    assert_kind(client.role_get("pods").await, ErrorKind::RoleNotFound);
    for user in ["ann", "root"] {
        client.user_add(user, "secret").await.unwrap();
    }
    assert_kind(
        client.user_add("ann", "secret").await,
        ErrorKind::AlreadyExists,
    );
    client.user_grant_role("root", "root").await.unwrap();
    // It has no token yet, and gets one when a request needs it.
    let root = client.authenticate("root", "secret").await.unwrap();
    client.auth_enable().await.unwrap();
    root.lease_grant(Duration::from_secs(5)).await.unwrap();
    root.put("a", "1").await.unwrap();
    assert_kind(client.get("a").await, ErrorKind::Unauthenticated);
    assert_kind(
        client.authenticate("ann", "wrong").await,
        ErrorKind::Unauthenticated,
    );
    let ann = client.authenticate("ann", "secret").await.unwrap();
    assert_kind(ann.get("a").await, ErrorKind::PermissionDenied);
    // The token is revoked, and the old password gets no new one.
    root.user_change_password("ann", "another").await.unwrap();
    assert_kind(ann.get("a").await, ErrorKind::Unauthenticated);
}

#[tokio::test]
async fn errors_of_a_server_have_kinds() {
    check_server_kinds(Kind::Holdfast).await;
}

#[tokio::test]
async fn errors_of_etcd_have_the_same_kinds() {
    check_server_kinds(Kind::Etcd).await;
}

on_each_backend!(errors_have_kinds,);
