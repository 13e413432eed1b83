//! Checks the guarantees of watches, caches and locks while the leader of a three-member cluster is killed repeatedly.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_client::{
    Client, Error, ErrorKind, Event, Keys, Outcome, Revision, Update, Watch, WatchOptions,
};
use holdfast_testkit::eventually_async;
use tokio::task::JoinSet;

use super::locks::Holders;
use super::servers::{self, Kind};

const KILLS: usize = 50;

/// Writes until stopped. Returns the number of acknowledged writes.
async fn write(client: Client, writer: usize, should_stop: Arc<AtomicBool>) -> usize {
    let mut acknowledged = 0;
    for number in 0.. {
        if should_stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("data/{writer}/{}", number % 10);
        match client.put(key, format!("{number}")).await {
            Ok(_) => acknowledged += 1,
            // The watch shows whether the write was applied.
            Err(error) => assert_ne!(error.outcome(), Outcome::Applied, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    acknowledged
}

/// Collects all events up to a revision.
async fn read(mut watch: Watch, revision: Revision) -> Vec<Event> {
    let mut all = Vec::new();
    while watch.revision() < Some(revision) {
        watch.request_progress();
        let Ok(update) = tokio::time::timeout(Duration::from_millis(200), watch.recv()).await
        else {
            continue;
        };
        match update.unwrap() {
            Update::Changes(events) => all.extend(events),
            Update::Progress(_) => {}
            state => panic!("unexpected resync: {state:?}"),
        }
    }
    all.retain(|event| event.revision() <= revision);
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_kills_lose_no_events_and_keep_locks_exclusive() {
    let (mut cluster, client) = servers::start(Kind::Holdfast, 3).await;
    let watch = client.watch(Keys::prefix("data/")).await.unwrap();
    let first = watch.revision().unwrap().next();
    let last = Arc::new(tokio::sync::watch::Sender::new(first));
    let reading = tokio::spawn({
        let mut end = last.subscribe();
        async move {
            let mut watch = watch;
            let mut all = Vec::new();
            loop {
                tokio::select! {
                    update = watch.recv() => match update.unwrap() {
                        Update::Changes(events) => all.extend(events),
                        Update::Progress(_) => {}
                        state => panic!("unexpected resync: {state:?}"),
                    },
                    _ = end.changed() => {
                        let end = *end.borrow();
                        all.extend(read(watch, end).await);
                        // A write with an unknown outcome may have been applied later.
                        all.retain(|event| event.revision() <= end);
                        return all;
                    }
                }
            }
        }
    });
    let cache = client.cache::<u64>("data/").await.unwrap();
    let should_stop = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for writer in 0..4 {
        writers.spawn(write(
            servers::connect(&cluster).await,
            writer,
            should_stop.clone(),
        ));
    }
    let holders = Arc::new(Holders::default());
    let mut lockers = JoinSet::new();
    for _ in 0..3 {
        lockers.spawn(
            holders
                .clone()
                .compete(servers::connect(&cluster).await, should_stop.clone()),
        );
    }

    for _ in 0..KILLS {
        // The clients run on the other threads meanwhile.
        tokio::task::block_in_place(|| {
            let leader = cluster.leader();
            cluster.kill(leader);
            cluster.restart(leader);
        });
    }
    // On a slow machine, few leaders live long enough to grant a lock.
    eventually_async("some locks", async || {
        holders.count.load(Ordering::Relaxed) > 3
    })
    .await;
    should_stop.store(true, Ordering::Relaxed);
    let acknowledged: usize = writers.join_all().await.into_iter().sum();
    lockers.join_all().await;
    assert!(acknowledged > KILLS, "only {acknowledged} writes");

    // A new watch must replay exactly the events that the old one delivered.
    let now = loop {
        // The leader may still be changing.
        match client.put("end", "").await {
            Ok(revision) => break revision,
            Err(error) => assert_transient(&error),
        }
    };
    last.send_replace(now);
    let delivered = tokio::time::timeout(holdfast_testkit::TIMEOUT, reading)
        .await
        .unwrap()
        .unwrap();
    let options = WatchOptions::new().start_revision(first);
    let past = client.watch_with(Keys::prefix("data/"), options).await;
    let past = read(past.unwrap(), now).await;
    assert!(past.len() >= acknowledged);
    assert!(
        delivered == past,
        "delivered {} of {} events",
        delivered.len(),
        past.len()
    );

    // The cache has the current state.
    let view = cache.fresh().await.unwrap();
    let list = client.list(Keys::prefix("data/")).await.unwrap();
    assert_eq!(view.len(), list.kvs.len());
    for kv in list.kvs {
        let name = kv.key_str().unwrap().strip_prefix("data/").unwrap();
        let entry = view.get(name).unwrap().unwrap();
        assert_eq!(entry.mod_revision, kv.mod_revision);
    }
}

/// A counter that lets a test check that it made progress.
pub(crate) type Count = AtomicUsize;

/// Asserts that an error can be explained by a brief cluster outage.
pub(crate) fn assert_transient(error: &Error) {
    let is_transient = error.is_transient() || error.kind() == ErrorKind::LeaseLost;
    assert!(is_transient, "{error}");
}
