//! Regression tests for the watch bugs that etcd's robustness suite can reproduce. See the table in `docs/internals/fault-tests.md`.

use holdfast_proto::etcd::etcdserverpb::{WatchCreateRequest, WatchResponse};
use holdfast_store::watch::Options;

use super::harness::{Client, Edit, Harness};

fn put(key: &str, value: &str) -> Edit {
    (key.into(), Some(value.into()))
}

fn delete(key: &str) -> Edit {
    (key.into(), None)
}

/// Returns a request that watches all keys from a revision.
fn everything(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision,
        progress_notify: true,
        ..WatchCreateRequest::default()
    }
}

/// Returns the revisions of all events, in delivery order.
fn revisions(responses: &[WatchResponse]) -> Vec<i64> {
    let events = responses.iter().flat_map(|response| &response.events);
    events
        .map(|event| event.kv.as_ref().unwrap().mod_revision)
        .collect()
}

/// Returns the revisions of all progress notifications.
fn progress(responses: &[WatchResponse]) -> Vec<i64> {
    let empty = responses
        .iter()
        .filter(|response| response.events.is_empty() && !response.created && !response.canceled);
    empty
        .map(|response| response.header.unwrap().revision)
        .collect()
}

/// Returns a harness with tiny buffers, so that a stalled client quickly falls behind and is served from history.
fn with_tiny_buffers() -> Harness {
    Harness::new(Options {
        ring_bytes: 1,
        stream_bytes: 500,
        ..Options::default()
    })
}

/// etcd #15220: a progress notification overtook the events that it covered.
#[test]
fn bookmark_after_events() {
    let mut harness = Harness::new(Options::default());
    let mut client = Client::new(&harness);
    client.create(everything(0));
    client.exchange(&mut harness);
    // The store has applied these writes, but they are not published to the hub yet.
    harness.write(vec![vec![put("a", "1")], vec![put("b", "1")]]);
    client.progress();
    let early = client.exchange(&mut harness);
    assert_eq!(progress(&early), [0; 0]);
    harness.run_until_idle();
    let responses = client.exchange(&mut harness);
    assert_eq!(revisions(&responses), [2, 3]);
    assert_eq!(progress(&responses), [3]);
    assert!(
        responses.last().unwrap().events.is_empty(),
        "progress comes last"
    );
}

/// etcd #15271: a watch went back in time after its member installed a snapshot.
#[test]
fn watch_monotone_over_snapshot_install() {
    let mut harness = Harness::new(Options::default());
    let mut client = Client::new(&harness);
    client.create(everything(1));
    harness.write(vec![vec![put("a", "1")]]);
    harness.run_until_idle();
    harness.write(vec![vec![put("a", "2")], vec![delete("a")]]);
    harness.install_snapshot();
    harness.write(vec![vec![put("a", "3")]]);
    harness.run_until_idle();
    assert_eq!(revisions(&client.exchange(&mut harness)), [2, 3, 4, 5]);
}

/// etcd #17247: events were duplicated because a transaction was read before it was committed.
#[test]
fn watch_unique() {
    let mut harness = Harness::new(Options::default());
    let mut client = Client::new(&harness);
    client.create(everything(1));
    client.create(WatchCreateRequest {
        key: "a".into(),
        range_end: "".into(),
        ..everything(1)
    });
    client.exchange(&mut harness);
    // Many transactions on the same keys, applied in one batch.
    let transactions = (0..50).map(|n| vec![put("a", &n.to_string()), put("b", "1")]);
    harness.write(transactions.collect());
    harness.run_until_idle();
    let responses = client.exchange(&mut harness);
    let revisions_of = |watch_id| {
        let matching = responses.iter().filter(|r| r.watch_id == watch_id);
        revisions(&matching.cloned().collect::<Vec<_>>())
    };
    let both: Vec<i64> = (2..52).flat_map(|revision| [revision, revision]).collect();
    assert_eq!(revisions_of(0), both);
    let one: Vec<i64> = (2..52).collect();
    assert_eq!(revisions_of(1), one);
}

/// etcd #17529: a watcher lost events when its stream was full.
#[test]
fn slow_watcher_no_loss() {
    let mut harness = with_tiny_buffers();
    let mut client = Client::new(&harness);
    client.create(everything(1));
    client.exchange(&mut harness);
    for n in 0..300 {
        harness.put("a", &n.to_string());
    }
    let all: Vec<i64> = (2..302).collect();
    assert_eq!(revisions(&client.exchange(&mut harness)), all);
}

/// Deletes a key at revision 3, and returns the revisions seen by a watcher that is served only from history.
fn watched_deletion(compacts_first: bool) -> Vec<i64> {
    let mut harness = with_tiny_buffers();
    let mut client = Client::new(&harness);
    harness.write(vec![vec![put("a", "1")]]);
    harness.write(vec![vec![delete("a")]]);
    if compacts_first {
        harness.compact(3);
        harness.run_until_idle();
        client.create(everything(3));
    } else {
        client.create(everything(3));
        harness.run_until_idle();
        harness.compact(3);
    }
    harness.put("b", "1");
    let responses = client.exchange(&mut harness);
    assert!(responses.iter().all(|response| !response.canceled));
    revisions(&responses)
}

/// etcd #18089: compacting at the revision of a deletion dropped that event for a lagging watcher.
#[test]
fn compact_on_tombstone_behind_a_watcher() {
    assert_eq!(watched_deletion(false), [3, 4]);
}

/// etcd #19179: a watch that started at the compacted revision missed the deletion at that revision.
#[test]
fn compact_on_tombstone_before_a_watcher() {
    assert_eq!(watched_deletion(true), [3, 4]);
}

/// etcd #18055: two snapshots in quick succession crashed the process.
#[test]
fn snapshot_burst() {
    let mut harness = Harness::new(Options::default());
    let mut client = Client::new(&harness);
    client.create(everything(1));
    client.exchange(&mut harness);
    for _ in 0..20 {
        harness.write(vec![vec![put("a", "1")]]);
        harness.install_snapshot();
        harness.write(vec![vec![put("a", "2")]]);
        harness.install_snapshot();
        harness.install_snapshot();
    }
    let all: Vec<i64> = (2..42).collect();
    assert_eq!(revisions(&client.exchange(&mut harness)), all);
}

/// Starts a watcher at revision 10 while the store is at revision 4, on a stream that falls behind.
fn watch_the_future() -> (Harness, Client) {
    let mut harness = with_tiny_buffers();
    let mut client = Client::new(&harness);
    for n in 0..3 {
        harness.put("a", &n.to_string());
    }
    client.create(everything(10));
    client.create(everything(1));
    client.exchange(&mut harness);
    (harness, client)
}

/// etcd #20221: a watch on a future revision received earlier events.
#[test]
fn future_watch_gets_no_old_events() {
    let (mut harness, mut client) = watch_the_future();
    for n in 0..10 {
        harness.put("a", &n.to_string());
    }
    let responses = client.exchange(&mut harness);
    let matching = responses.iter().filter(|response| response.watch_id == 0);
    let matching: Vec<WatchResponse> = matching.cloned().collect();
    assert_eq!(revisions(&matching), [10, 11, 12, 13, 14]);
}

/// etcd #20221, second half: such a watch also received progress notifications below its start revision.
#[test]
fn future_watch_gets_no_old_progress() {
    let (mut harness, mut client) = watch_the_future();
    for n in 0..8 {
        client.progress();
        harness
            .clock
            .advance(Options::default().progress_interval * 2);
        let responses = client.exchange(&mut harness);
        let relevant = responses.iter().filter(|response| response.watch_id <= 0);
        let reported = progress(&relevant.cloned().collect::<Vec<_>>());
        let revision = harness.revision;
        match revision < 10 {
            true => assert_eq!(reported, [0; 0], "at revision {revision}"),
            false => assert!(
                reported.iter().all(|reported| *reported >= 10),
                "{reported:?}"
            ),
        }
        harness.put("a", &n.to_string());
    }
}
