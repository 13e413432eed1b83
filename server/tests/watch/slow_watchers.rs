//! Slow watchers use bounded memory and do not delay other watchers.

use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::{WatchCreateRequest, WatchResponse};
use holdfast_store::simulation::BackgroundWorker;
use holdfast_store::watch::Options;

use super::harness::{Client, Harness};

/// A stream's guaranteed queue size is its maximum divided by `MIN_QUEUE_DIVISOR`. `ITEM_OVERHEAD` is the size of a
/// queue item without its events.
const MIN_QUEUE_DIVISOR: usize = 32;
const ITEM_OVERHEAD: usize = 96;

fn on(key: &str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.to_owned().into(),
        start_revision,
        ..WatchCreateRequest::default()
    }
}

fn create_watcher(
    client: &mut Client,
    harness: &mut Harness,
    request: WatchCreateRequest,
) -> WatchResponse {
    client.create(request);
    client.exchange(harness).remove(0)
}

/// Returns the revisions of all events.
fn revisions(responses: &[WatchResponse]) -> Vec<i64> {
    let events = responses.iter().flat_map(|response| &response.events);
    events
        .map(|event| event.kv.as_ref().unwrap().mod_revision)
        .collect()
}

fn slow_watchers(harness: &Harness) -> usize {
    harness.hub.stats().slow_watchers.load(Ordering::Relaxed)
}

#[test]
fn a_watcher_far_behind_does_not_delay_a_watcher_that_is_nearly_up_to_date() {
    let mut harness = Harness::new(Options {
        ring_bytes: 1,
        ..Options::default()
    });
    for _ in 0..90 {
        let edit = vec![(b"a".to_vec(), Some(b"v".to_vec()))];
        harness.write(vec![edit; 500]);
        harness.run_until_idle();
    }
    let latest = harness.revision;
    let mut far = Client::new(&harness);
    let mut near = Client::new(&harness);
    far.create(on("never written", 2));
    near.create(on("a", latest - 5));
    while far.poll() || near.poll() {}
    let mut received = Vec::new();
    while received.is_empty() {
        harness.worker.step();
        harness.catch_up.step();
        while near.poll() {}
        received.extend(revisions(&near.decode()));
    }
    assert_eq!(received, (latest - 5..=latest).collect::<Vec<_>>());
    assert_eq!(
        slow_watchers(&harness),
        1,
        "the other watcher should still be catching up"
    );
    far.exchange(&mut harness);
    assert_eq!(
        slow_watchers(&harness),
        0,
        "the other watcher should catch up"
    );
}

#[test]
fn a_slow_hub_uses_bounded_memory_and_reads_the_rest_from_history() {
    const BYTES: usize = 5_000;
    let mut harness = Harness::new(Options {
        inbox_bytes: BYTES,
        ..Options::default()
    });
    let mut client = Client::new(&harness);
    create_watcher(&mut client, &mut harness, on("a", 0));
    let first = harness.revision + 1;
    for _ in 0..200 {
        harness.write(vec![vec![(b"a".to_vec(), Some(vec![b'v'; 100]))]]);
        harness.publish();
        assert!(harness.hub.queued_bytes() <= BYTES);
    }
    let all: Vec<i64> = (first..=harness.revision).collect();
    assert_eq!(revisions(&client.exchange(&mut harness)), all);
}

#[test]
fn unread_streams_share_bounded_memory_and_miss_no_events() {
    const STREAMS: usize = 50;
    const VALUE: usize = 500;
    let options = Options {
        queued_bytes: 40_000,
        stream_bytes: 20_000,
        ring_bytes: 10_000,
        ..Options::default()
    };
    // Each response in this test has one event.
    let per_stream = options.stream_bytes / MIN_QUEUE_DIVISOR + VALUE + 200 + ITEM_OVERHEAD;
    let bound = options.queued_bytes + STREAMS * per_stream;
    let mut harness = Harness::new(options);
    let mut stalled: Vec<Client> = (0..STREAMS).map(|_| Client::new(&harness)).collect();
    for (number, client) in stalled.iter_mut().enumerate() {
        // Each watches a different range, so that no two share their queued events.
        let range = WatchCreateRequest {
            range_end: format!("b{number}").into(),
            ..on("a", 0)
        };
        create_watcher(client, &mut harness, range);
    }
    let mut reader = Client::new(&harness);
    create_watcher(&mut reader, &mut harness, on("a", 0));
    let first = harness.revision + 1;
    let mut peak = 0;
    for revision in first..first + 400 {
        harness.write(vec![vec![(b"a".to_vec(), Some(vec![b'v'; VALUE]))]]);
        harness.run_until_idle();
        peak = peak.max(harness.hub.queued_bytes());
        assert_eq!(revisions(&reader.exchange(&mut harness)), [revision]);
    }
    assert!(
        peak > 40_000,
        "a peak of {peak} bytes does not exercise the limit"
    );
    assert!(peak <= bound, "the peak of {peak} bytes exceeds {bound}");
    assert_eq!(slow_watchers(&harness), STREAMS);

    let all: Vec<i64> = (first..first + 400).collect();
    for client in &mut stalled {
        assert_eq!(revisions(&client.exchange(&mut harness)), all);
    }
    assert_eq!(slow_watchers(&harness), 0);
    assert_eq!(harness.hub.queued_bytes(), 0, "all queues should be empty");
    drop(stalled);
    harness.put("a", "last");
    assert_eq!(revisions(&reader.exchange(&mut harness)).len(), 1);
}

#[test]
fn new_watchers_are_rejected_while_the_memory_for_watchers_is_full() {
    let mut harness = Harness::new(Options {
        watcher_bytes: 3 * 600,
        ..Options::default()
    });
    let mut client = Client::new(&harness);
    let mut other = Client::new(&harness);
    // Three small watchers stay below the limit, so a fourth is admitted. Its long key then exceeds the limit.
    for _ in 0..3 {
        let response = create_watcher(&mut client, &mut harness, on("short", 0));
        assert!(!response.canceled);
    }
    let long = "k".repeat(1_000);
    assert!(!create_watcher(&mut other, &mut harness, on(&long, 0)).canceled);
    let rejected = create_watcher(&mut client, &mut harness, on("short", 0));
    assert!(rejected.created && rejected.canceled);
    assert_eq!(
        (rejected.watch_id, &*rejected.cancel_reason),
        (-1, "holdfast: there is no memory for another watcher")
    );
    client.cancel(1);
    assert!(client.exchange(&mut harness)[0].canceled);
    drop(other);
    assert!(!create_watcher(&mut client, &mut harness, on("short", 0)).canceled);
    harness.put("short", "v");
    assert_eq!(
        client.exchange(&mut harness).len(),
        3,
        "the others are served"
    );
}

#[test]
fn the_number_of_watch_streams_is_limited() {
    let harness = Harness::new(Options {
        streams: 2,
        ..Options::default()
    });
    let first = Client::new(&harness);
    assert!(!harness.hub.is_full());
    let second = Client::new(&harness);
    assert!(harness.hub.is_full());
    drop(first);
    assert!(!harness.hub.is_full());
    drop(second);
}

#[test]
fn request_reading_is_backpressured_by_the_hub_and_the_client() {
    let mut harness = Harness::new(Options {
        stream_bytes: 10 * ITEM_OVERHEAD,
        ..Options::default()
    });
    let mut client = Client::new(&harness);
    for _ in 0..2_000 {
        client.create(on("a", 0));
    }
    // The server reads requests when it is polled for responses. After this poll, no response is dequeued.
    client.poll();
    harness.run_until_idle();
    let watchers = harness.hub.stats().watchers.load(Ordering::Relaxed);
    assert!((1..=256).contains(&watchers), "{watchers}");
    assert_eq!(client.exchange(&mut harness).len(), 2_000);
}

#[test]
fn streams_spread_their_progress_reports_over_a_tenth_of_the_interval() {
    let interval = Duration::from_secs(100);
    let mut harness = Harness::new(Options {
        progress_interval: interval,
        ..Options::default()
    });
    let mut clients: Vec<Client> = (0..30).map(|_| Client::new(&harness)).collect();
    for client in &mut clients {
        let request = WatchCreateRequest {
            progress_notify: true,
            ..on("a", 0)
        };
        create_watcher(client, &mut harness, request);
    }
    harness.clock.advance(interval - Duration::from_millis(1));
    assert!(
        clients
            .iter_mut()
            .all(|client| client.exchange(&mut harness).is_empty())
    );
    let mut received = Vec::new();
    for _ in 0..10 {
        harness.clock.advance(interval / 100);
        let per_client = clients
            .iter_mut()
            .map(|client| client.exchange(&mut harness).len());
        received.push(per_client.sum::<usize>());
    }
    assert_eq!(received.iter().sum::<usize>(), 30, "{received:?}");
    let busy = received.iter().filter(|received| **received > 0).count();
    assert!(
        busy >= 5,
        "notifications should be spread out: {received:?}"
    );
}
