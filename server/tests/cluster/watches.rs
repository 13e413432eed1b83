//! Watches on cluster members that have lost their leader or install a snapshot.

use std::time::Duration;

use holdfast_testkit::raw::{Client, Keys, Stream, StreamError};
use holdfast_testkit::{Cluster, Signal, TIMEOUT, eventually_async};
use tonic::Code;

use crate::cluster::clients::Clients as _;

async fn clients(cluster: &Cluster) -> Vec<Client> {
    let mut clients = Vec::new();
    for index in 0..cluster.clients.len() {
        clients.push(cluster.client(index).await);
    }
    clients
}

async fn watch(client: &Client, start_revision: i64) -> Result<Stream, StreamError> {
    client.stream(Keys::prefix("small"), start_revision).await
}

async fn watch_with_leader(client: &Client) -> Result<Stream, StreamError> {
    client.stream_with_leader(Keys::prefix("small")).await
}

/// Returns the values of the next `count` events.
async fn values(watch: &mut Stream, count: usize) -> Vec<String> {
    let mut values = Vec::new();
    while values.len() < count {
        let batch = tokio::time::timeout(TIMEOUT, watch.next()).await;
        let batch = batch.unwrap_or_else(|_| panic!("only {values:?}"));
        for event in batch.unwrap().events {
            values.push(String::from_utf8(event.kv.unwrap().value.to_vec()).unwrap());
        }
    }
    values
}

#[track_caller]
fn assert_no_leader(end: &StreamError) {
    match end {
        StreamError::Rpc(status) => assert_eq!(
            (status.code(), status.message()),
            (Code::Unavailable, "etcdserver: no leader")
        ),
        other => panic!("{other:?}"),
    }
}

/// Isolates either the leader or a follower.
async fn isolate(is_leader: bool) {
    let mut cluster = Cluster::new(3).election_timeout(500).started();
    let clients = clients(&cluster).await;
    cluster.put(0, "small", "before").await;
    let leader = cluster.leader();
    let index = if is_leader { leader } else { (leader + 1) % 3 };
    // A watch starts at its member's applied revision. A linearizable read ensures that this includes the put.
    clients[index].get("small").await.unwrap();
    let mut requires_leader = watch_with_leader(&clients[index]).await.unwrap();
    let mut open = watch(&clients[index], 2).await.unwrap();
    cluster.put(index, "small", "with a leader").await;
    assert_eq!(values(&mut requires_leader, 1).await, ["with a leader"]);
    assert_eq!(values(&mut open, 2).await, ["before", "with a leader"]);

    let others = [(index + 1) % 3, (index + 2) % 3];
    for other in others {
        cluster.node(other).signal(Signal::STOP);
    }
    let end = tokio::time::timeout(TIMEOUT, requires_leader.next())
        .await
        .unwrap();
    assert_no_leader(&end.unwrap_err());
    // A new watch that requires a leader is rejected. Other watches are served from local state.
    assert_no_leader(&watch_with_leader(&clients[index]).await.unwrap_err());
    let mut local = watch(&clients[index], 2).await.unwrap();
    assert_eq!(values(&mut local, 2).await, ["before", "with a leader"]);
    let quiet = tokio::time::timeout(Duration::from_secs(1), open.next()).await;
    assert!(quiet.is_err(), "the watch should stay open: {quiet:?}");

    for other in others {
        cluster.node(other).signal(Signal::CONT);
    }
    cluster.put(others[0], "small", "after").await;
    assert_eq!(values(&mut open, 1).await, ["after"]);
    assert_eq!(values(&mut local, 1).await, ["after"]);
    // The member may learn of the new leader slightly later than of the write.
    let mut again = eventually_async("a leader", async || {
        watch_with_leader(&clients[index])
            .await
            .inspect_err(assert_no_leader)
    })
    .await;
    cluster.put(index, "small", "again").await;
    assert_eq!(values(&mut again, 1).await, ["again"]);
}

#[tokio::test]
async fn an_isolated_leader_ends_the_streams_that_require_a_leader() {
    isolate(true).await;
}

#[tokio::test]
async fn an_isolated_follower_ends_the_streams_that_require_a_leader() {
    isolate(false).await;
}

#[tokio::test]
async fn a_watch_sees_every_change_once_when_its_member_installs_a_snapshot() {
    let mut cluster = Cluster::new(3).started();
    let clients = clients(&cluster).await;
    cluster.put(0, "small", "0").await;
    let leader = cluster.leader();
    let lagging = (leader + 1) % 3;
    let mut past = watch(&clients[lagging], 2).await.unwrap();
    assert_eq!(values(&mut past, 1).await, ["0"]);
    // Only now is it certain that this member has applied the first write, so a watch from "now" starts after it.
    let mut now = watch(&clients[lagging], 0).await.unwrap();
    let mut future = watch(&clients[lagging], 700).await.unwrap();
    cluster.put(leader, "small", "1").await;
    assert_eq!(values(&mut now, 1).await, ["1"]);
    assert_eq!(values(&mut past, 1).await, ["1"]);

    // Pause the member and write more than the log retains.
    cluster.node(lagging).signal(Signal::STOP);
    for round in 2..700 {
        let value = "x".repeat(512 << 10);
        cluster
            .put(leader, &format!("big-{}", round % 64), &value)
            .await;
        if round % 10 == 0 {
            cluster.put(leader, "small", &round.to_string()).await;
        }
    }
    // The leader retains the entries that it is sending to the paused member until the send times out.
    let first = cluster.path(leader).join("member/wal/0000000001.wal");
    eventually_async("the log to be purged", async || !first.exists()).await;
    cluster.node(lagging).signal(Signal::CONT);
    for round in 700..720 {
        cluster.put(leader, "small", &round.to_string()).await;
    }
    cluster
        .node(lagging)
        .wait_for_log("installed a snapshot from the leader");
    cluster.put(leader, "small", "last").await;

    let missed = (1..70).map(|tenth| (tenth * 10).to_string());
    let late = (700..720).map(|round| round.to_string());
    let all: Vec<_> = missed.chain(late).chain(["last".to_owned()]).collect();
    assert_eq!(values(&mut now, all.len()).await, all);
    assert_eq!(values(&mut past, all.len()).await, all);
    // There are 2 initial revisions, plus one per big value and one per tenth round, so round 640 is the first at
    // revision 700 or later.
    let from_700 = all.iter().position(|value| value == "640").unwrap();
    assert_eq!(
        values(&mut future, all.len() - from_700).await,
        all[from_700..]
    );
    cluster.put(lagging, "small", "live").await;
    for watch in [&mut now, &mut past, &mut future] {
        assert_eq!(
            values(watch, 1).await,
            ["live"],
            "no event should be duplicated"
        );
    }
}
