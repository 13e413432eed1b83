//! The watch bugs that etcd's robustness suite can reproduce, each as a test of the correct behaviour. See the table in
//! `docs/jepsen.md`.

use holdfast_proto::etcd::etcdserverpb::{WatchCreateRequest, WatchResponse};
use holdfast_store::watch::Options;

use super::world::{Client, Edit, World};

fn put(key: &str, value: &str) -> Edit {
    (key.into(), Some(value.into()))
}

fn delete(key: &str) -> Edit {
    (key.into(), None)
}

/// Everything from a revision on.
fn everything(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision,
        progress_notify: true,
        ..WatchCreateRequest::default()
    }
}

/// The revisions of all events, in the order in which they came.
fn revisions(responses: &[WatchResponse]) -> Vec<i64> {
    let events = responses.iter().flat_map(|response| &response.events);
    events
        .map(|event| event.kv.as_ref().unwrap().mod_revision)
        .collect()
}

/// The revisions of progress notices: neither events nor confirmations.
fn progress(responses: &[WatchResponse]) -> Vec<i64> {
    let empty = responses
        .iter()
        .filter(|response| response.events.is_empty() && !response.created && !response.canceled);
    empty
        .map(|response| response.header.unwrap().revision)
        .collect()
}

/// Memory is so small that a client that does not read soon falls behind, and is then served from history.
fn tight() -> World {
    World::new(Options {
        ring_bytes: 1,
        stream_bytes: 500,
        ..Options::default()
    })
}

/// #15220: progress came before events that it covers.
#[test]
fn bookmark_after_events() {
    let mut world = World::new(Options::default());
    let mut client = Client::new(&world);
    client.create(everything(0));
    client.exchange(&mut world);
    // The store has them, the fan-out does not yet.
    world.write(vec![vec![put("a", "1")], vec![put("b", "1")]]);
    client.progress();
    let early = client.exchange(&mut world);
    assert_eq!(progress(&early), [0; 0]);
    world.settle();
    let responses = client.exchange(&mut world);
    assert_eq!(revisions(&responses), [2, 3]);
    assert_eq!(progress(&responses), [3]);
    assert!(
        responses.last().unwrap().events.is_empty(),
        "progress comes last"
    );
}

/// #15271: a watch on a member that had got a snapshot went back in time.
#[test]
fn watch_monotone_over_snapshot_install() {
    let mut world = World::new(Options::default());
    let mut client = Client::new(&world);
    client.create(everything(1));
    world.write(vec![vec![put("a", "1")]]);
    world.settle();
    world.write(vec![vec![put("a", "2")], vec![delete("a")]]);
    world.jump();
    world.write(vec![vec![put("a", "3")]]);
    world.settle();
    assert_eq!(revisions(&client.exchange(&mut world)), [2, 3, 4, 5]);
}

/// #17247: events came twice, from a transaction that was looked up before it was committed.
#[test]
fn watch_unique() {
    let mut world = World::new(Options::default());
    let mut client = Client::new(&world);
    client.create(everything(1));
    client.create(WatchCreateRequest {
        key: "a".into(),
        range_end: "".into(),
        ..everything(1)
    });
    client.exchange(&mut world);
    // Many transactions that share keys, applied together.
    let transactions = (0..50).map(|n| vec![put("a", &n.to_string()), put("b", "1")]);
    world.write(transactions.collect());
    world.settle();
    let responses = client.exchange(&mut world);
    let of = |watch_id| {
        let mine = responses.iter().filter(|r| r.watch_id == watch_id);
        revisions(&mine.cloned().collect::<Vec<_>>())
    };
    let both: Vec<i64> = (2..52).flat_map(|revision| [revision, revision]).collect();
    assert_eq!(of(0), both);
    let one: Vec<i64> = (2..52).collect();
    assert_eq!(of(1), one);
}

/// #17529: a watcher whose stream had no room lost events.
#[test]
fn slow_watcher_no_loss() {
    let mut world = tight();
    let mut client = Client::new(&world);
    client.create(everything(1));
    client.exchange(&mut world);
    for n in 0..300 {
        world.put("a", &n.to_string());
    }
    let all: Vec<i64> = (2..302).collect();
    assert_eq!(revisions(&client.exchange(&mut world)), all);
}

/// A key that is deleted at revision 3, and a watcher that is told of it from history alone.
fn watched_deletion(compacts_first: bool) -> Vec<i64> {
    let mut world = tight();
    let mut client = Client::new(&world);
    world.write(vec![vec![put("a", "1")]]);
    world.write(vec![vec![delete("a")]]);
    if compacts_first {
        world.compact(3);
        world.settle();
        client.create(everything(3));
    } else {
        client.create(everything(3));
        world.settle();
        world.compact(3);
    }
    world.put("b", "1");
    let responses = client.exchange(&mut world);
    assert!(responses.iter().all(|response| !response.canceled));
    revisions(&responses)
}

/// #18089: a compaction at the revision of a deletion took the event from a watcher that had not got it yet.
#[test]
fn compact_on_tombstone_behind_a_watcher() {
    assert_eq!(watched_deletion(false), [3, 4]);
}

/// #19179: a watch that began at the compacted revision missed the deletion there.
#[test]
fn compact_on_tombstone_before_a_watcher() {
    assert_eq!(watched_deletion(true), [3, 4]);
}

/// #18055: two snapshots in quick succession ended the process.
#[test]
fn snapshot_burst() {
    let mut world = World::new(Options::default());
    let mut client = Client::new(&world);
    client.create(everything(1));
    client.exchange(&mut world);
    for _ in 0..20 {
        world.write(vec![vec![put("a", "1")]]);
        world.jump();
        world.write(vec![vec![put("a", "2")]]);
        world.jump();
        world.jump();
    }
    let all: Vec<i64> = (2..42).collect();
    assert_eq!(revisions(&client.exchange(&mut world)), all);
}

/// A watcher of revision 10, of a store that is at revision 4, on a stream that falls behind.
fn watch_the_future() -> (World, Client) {
    let mut world = tight();
    let mut client = Client::new(&world);
    for n in 0..3 {
        world.put("a", &n.to_string());
    }
    client.create(everything(10));
    client.create(everything(1));
    client.exchange(&mut world);
    (world, client)
}

/// #20221: a watch of a future revision got events below it.
#[test]
fn future_watch_gets_no_old_events() {
    let (mut world, mut client) = watch_the_future();
    for n in 0..10 {
        world.put("a", &n.to_string());
    }
    let responses = client.exchange(&mut world);
    let its = responses.iter().filter(|response| response.watch_id == 0);
    let its: Vec<WatchResponse> = its.cloned().collect();
    assert_eq!(revisions(&its), [10, 11, 12, 13, 14]);
}

/// #20221, the other half: it was told progress below its start.
#[test]
fn future_watch_gets_no_old_progress() {
    let (mut world, mut client) = watch_the_future();
    for n in 0..8 {
        client.progress();
        world
            .clock
            .advance(Options::default().progress_interval * 2);
        let responses = client.exchange(&mut world);
        let whole = responses.iter().filter(|response| response.watch_id <= 0);
        let told = progress(&whole.cloned().collect::<Vec<_>>());
        let revision = world.revision;
        match revision < 10 {
            true => assert_eq!(told, [0; 0], "at revision {revision}"),
            false => assert!(told.iter().all(|told| *told >= 10), "{told:?}"),
        }
        world.put("a", &n.to_string());
    }
}
