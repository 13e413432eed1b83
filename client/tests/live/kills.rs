//! Three members whose leader is killed again and again: a watch, a cache and a lock keep their promises.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_client::{Client, Error, Event, Keys, Outcome, Update, Watch, WatchOptions};
use tokio::task::JoinSet;

use super::locks::Holders;
use super::servers::{self, Kind};
use holdfast_testkit::eventually_async;

const KILLS: usize = 50;

/// Writes until it is over. Returns how many writes were acknowledged.
async fn write(client: Client, writer: usize, is_over: Arc<AtomicBool>) -> usize {
    let mut acknowledged = 0;
    for number in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("data/{writer}/{}", number % 10);
        match client.put(key, format!("{number}")).await {
            Ok(_) => acknowledged += 1,
            // The watch tells whether it happened.
            Err(error) => assert_ne!(error.outcome(), Outcome::Done, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    acknowledged
}

/// All changes up to a revision.
async fn read(mut watch: Watch, revision: i64) -> Vec<Event> {
    let mut all = Vec::new();
    while watch.revision() < revision {
        watch.request_progress();
        let Ok(update) = tokio::time::timeout(Duration::from_millis(200), watch.next()).await
        else {
            continue;
        };
        match update.unwrap() {
            Update::Changes(events) => all.extend(events),
            Update::Progress(_) => {}
            state => panic!("nothing was compacted: {state:?}"),
        }
    }
    all.retain(|event| event.kv.mod_revision <= revision);
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fifty_killed_leaders_cost_no_change_and_give_no_lock_twice() {
    let (mut cluster, client) = servers::start(Kind::Holdfast, 3).await;
    let watch = client.watch(Keys::prefix("data/")).await.unwrap();
    let first = watch.revision() + 1;
    let last = Arc::new(tokio::sync::watch::Sender::new(i64::MAX));
    let reading = tokio::spawn({
        let mut end = last.subscribe();
        async move {
            let mut watch = watch;
            let mut all = Vec::new();
            loop {
                tokio::select! {
                    update = watch.next() => match update.unwrap() {
                        Update::Changes(events) => all.extend(events),
                        Update::Progress(_) => {}
                        state => panic!("nothing was compacted: {state:?}"),
                    },
                    _ = end.changed() => {
                        let end = *end.borrow();
                        all.extend(read(watch, end).await);
                        // A write whose outcome was unknown may still have come later.
                        all.retain(|event| event.kv.mod_revision <= end);
                        return all;
                    }
                }
            }
        }
    });
    let cache = client.cache::<u64>("data/").await.unwrap();
    let is_over = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for writer in 0..4 {
        writers.spawn(write(
            servers::connect(&cluster).await,
            writer,
            is_over.clone(),
        ));
    }
    let holders = Arc::new(Holders::default());
    let mut lockers = JoinSet::new();
    for _ in 0..3 {
        lockers.spawn(
            holders
                .clone()
                .compete(servers::connect(&cluster).await, is_over.clone()),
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
    // On a slow machine, hardly any leader lives long enough to give out a lock.
    eventually_async("some locks", async || {
        holders.count.load(Ordering::Relaxed) > 3
    })
    .await;
    is_over.store(true, Ordering::Relaxed);
    let acknowledged: usize = writers.join_all().await.into_iter().sum();
    lockers.join_all().await;
    assert!(acknowledged > KILLS, "only {acknowledged} writes");

    // What a new watch tells of the past is what the old one has told.
    let now = loop {
        // The leader may still be changing.
        match client.put("end", "").await {
            Ok(revision) => break revision,
            Err(error) => assert_passing(&error),
        }
    };
    last.send_replace(now);
    let told = tokio::time::timeout(holdfast_testkit::TIMEOUT, reading)
        .await
        .unwrap()
        .unwrap();
    let options = WatchOptions {
        start_revision: first,
        ..WatchOptions::default()
    };
    let past = client.watch_with(Keys::prefix("data/"), options).await;
    let past = read(past.unwrap(), now).await;
    assert!(past.len() >= acknowledged);
    assert!(
        told == past,
        "{} changes told of {}",
        told.len(),
        past.len()
    );

    // The cache has the present state.
    let view = cache.fresh().await.unwrap();
    let list = client.list(Keys::prefix("data/")).await.unwrap();
    assert_eq!(view.len(), list.kvs.len());
    for kv in list.kvs {
        let name = kv.key_str().unwrap().strip_prefix("data/").unwrap();
        let entry = view.get(name).unwrap().unwrap();
        assert_eq!(entry.mod_revision, kv.mod_revision);
    }
}

/// Counts, so that a test can tell whether anything happened.
pub(crate) type Count = AtomicUsize;

/// Fails if an error is more than a cluster that is away for a moment.
pub(crate) fn assert_passing(error: &Error) {
    let is_passing = matches!(
        error,
        Error::NotDone { .. } | Error::Unknown { .. } | Error::LeaseLost
    );
    assert!(is_passing, "{error}");
}
