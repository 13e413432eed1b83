//! A watch delivers every event once and in order, even if its connection is dropped or its consumer is slow.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::{
    Client, ErrorKind, Event, Keys, Op, ResyncReason, Revision, Txn, Update, Watch, WatchOptions,
};

use super::proxy::Proxy;
use super::servers::{self, Kind, on_each_backend};

/// The number of concurrent watches, and of disconnects for each.
const WATCHES: usize = 4;
const DISCONNECTS: usize = 250;

/// Watches an incrementing counter and drops the connection after each update.
async fn read_and_disconnect(server: String, prefix: &'static str) {
    let proxy = Proxy::to(&server).await;
    let client = Client::connect(&proxy.address).await.unwrap();
    let mut watch = client.watch(Keys::prefix(prefix)).await.unwrap();
    let writer = tokio::spawn(async move {
        let client = Client::connect(server).await.unwrap();
        for number in 0_usize.. {
            let key = format!("{prefix}{}", number % 7);
            client.put(key, number.to_string()).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    let mut next = 0;
    for cut in 0..DISCONNECTS {
        let update = tokio::time::timeout(holdfast_testkit::TIMEOUT, watch.recv()).await;
        let update = update
            .unwrap_or_else(|_| panic!("timed out after {next} events and {cut} disconnects"));
        match update.unwrap() {
            Update::Changes(events) => {
                for event in events {
                    assert_eq!(event.kv().unwrap().value_str().unwrap(), next.to_string());
                    next += 1;
                }
            }
            Update::Progress(_) => {}
            state => panic!("unexpected resync: {state:?}"),
        }
        proxy.cut();
    }
    writer.abort();
}

async fn check_repeated_disconnects(kind: Kind) {
    let (cluster, _) = servers::start(kind, 1).await;
    let watches = ["a/", "b/", "c/", "d/"].map(|prefix| {
        let server = cluster.clients[0].replace("http://", "");
        tokio::spawn(read_and_disconnect(server, prefix))
    });
    assert_eq!(watches.len(), WATCHES);
    for watch in watches {
        watch.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnects_neither_lose_nor_duplicate_events() {
    check_repeated_disconnects(Kind::Holdfast).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnects_from_etcd_neither_lose_nor_duplicate_events() {
    check_repeated_disconnects(Kind::Etcd).await;
}

/// Receives this many events.
async fn events(watch: &mut Watch, count: usize) -> Vec<Event> {
    let mut all = Vec::new();
    while all.len() < count {
        let update = tokio::time::timeout(holdfast_testkit::TIMEOUT, watch.recv()).await;
        match update.unwrap().unwrap() {
            Update::Changes(events) => all.extend(events),
            Update::Progress(_) => {}
            state => panic!("unexpected resync: {state:?}"),
        }
    }
    all
}

fn revisions(events: &[Event]) -> Vec<Revision> {
    events.iter().map(Event::revision).collect()
}

async fn a_watch_delivers_the_changes_after_the_call(client: Client) {
    client.put("config/old", "").await.unwrap();
    let watch = client.watch_with(Keys::prefix("config/"), WatchOptions::new().prev_kv());
    let mut watch = watch.await.unwrap();
    let txn = Txn::new()
        .and_then(Op::put("config/a", "1"))
        .and_then(Op::put("config/b", "2"));
    let put = client.txn(txn).await.unwrap().revision;
    client.put("other", "").await.unwrap();
    let deleted = client.delete("config/a").await.unwrap().revision;

    let events = events(&mut watch, 3).await;
    assert_eq!(revisions(&events), [put, put, deleted]);
    assert!(matches!(&events[2], Event::Delete { prev_kv: Some(kv), .. } if kv.value == "1"));
}

async fn a_watch_replays_history_until_it_is_compacted(client: Client) {
    let first = client.put("a", "1").await.unwrap();
    let second = client.put("a", "2").await.unwrap();
    let from = async |revision| {
        let options = WatchOptions::new().start_revision(revision);
        client.watch_with("a", options).await.unwrap()
    };
    let replayed = events(&mut from(Revision::FIRST).await, 2).await;
    assert_eq!(revisions(&replayed), [first, second]);

    client.compact(second).await.unwrap();
    assert_eq!(
        revisions(&events(&mut from(second).await, 1).await),
        [second]
    );
    let update = from(first).await.recv().await.unwrap();
    assert!(
        matches!(
            update,
            Update::State {
                reason: ResyncReason::Compacted,
                ..
            }
        ),
        "{update:?}"
    );
}

async fn a_watch_of_an_empty_range_is_rejected(client: Client) {
    let mut watch = client.watch(Keys::range("b", "a")).await.unwrap();
    assert_eq!(
        watch.recv().await.unwrap_err().kind(),
        ErrorKind::InvalidArgument
    );
}

async fn a_slow_consumer_delays_no_other_and_misses_nothing(client: Client) {
    let (mut slow, mut fast) = (
        client.watch("a").await.unwrap(),
        client.watch("a").await.unwrap(),
    );
    client.put("a", "").await.unwrap();
    events(&mut slow, 1).await;
    events(&mut fast, 1).await;

    // Several times what the client and the connection buffer.
    let (value, mut written) = (holdfast_testkit::noise(1 << 20), Vec::new());
    for _ in 0..24 {
        written.push(client.put("a", value.clone()).await.unwrap());
        assert_eq!(
            revisions(&events(&mut fast, 1).await),
            written[written.len() - 1..]
        );
    }
    assert_eq!(revisions(&events(&mut slow, written.len()).await), written);
}

/// A progress notification goes to all watchers of a stream, so it must not make a new one skip events.
async fn caches_are_fresh_while_others_are_created(client: Client) {
    let follow = async |index: usize| {
        let key = format!("{index}/count");
        for count in 0..20 {
            let cache = client.cache::<u32>(format!("{index}/")).await.unwrap();
            client.put_json(key.as_str(), &count).await.unwrap();
            client.put("other", "").await.unwrap();
            let view = cache.fresh().await.unwrap();
            assert_eq!(**view.get("count").unwrap().unwrap(), count);
        }
    };
    join_all((0..8).map(follow)).await;
}

async fn a_compacted_watch_stalls_no_cache(client: Client) {
    let cache = client.cache::<u32>("a/").await.unwrap();
    cache
        .at(client.put("other", "").await.unwrap())
        .await
        .unwrap();
    client
        .compact(client.put("other", "").await.unwrap())
        .await
        .unwrap();
    let options = WatchOptions::new().start_revision(Revision::FIRST);
    let mut compacted = client.watch_with("other", options).await.unwrap();
    assert!(matches!(
        compacted.recv().await.unwrap(),
        Update::State { .. }
    ));
    cache
        .at(client.put("other", "").await.unwrap())
        .await
        .unwrap();
}

/// A watcher starts with the last revision that was delivered, which here is larger than its queue.
async fn a_watch_starts_after_a_huge_revision(client: Client) {
    let value = holdfast_testkit::noise(1 << 20);
    for index in 0..6 {
        client
            .put(format!("a/{index}"), value.clone())
            .await
            .unwrap();
    }
    client.delete(Keys::prefix("a/")).await.unwrap();
    let watch = client.watch_with(Keys::prefix("a/"), WatchOptions::new().prev_kv());
    let mut watch = watch.await.unwrap();
    let next = client.put("a/next", "").await.unwrap();
    assert_eq!(revisions(&events(&mut watch, 1).await), [next]);
}

on_each_backend!(
    a_compacted_watch_stalls_no_cache,
    a_watch_starts_after_a_huge_revision,
    a_watch_delivers_the_changes_after_the_call,
    a_watch_replays_history_until_it_is_compacted,
    a_watch_of_an_empty_range_is_rejected,
    a_slow_consumer_delays_no_other_and_misses_nothing,
    caches_are_fresh_while_others_are_created,
);
