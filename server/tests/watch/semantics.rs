//! etcd's Watch semantics, one rule per test.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::{WatchCreateRequest, WatchResponse};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_store::simulation::BackgroundWorker;
use holdfast_store::watch::Options;

use super::harness::{Client, Harness};

fn harness() -> (Harness, Client) {
    let harness = Harness::new(Options::default());
    let client = Client::new(&harness);
    (harness, client)
}

fn on(key: &'static str) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.into(),
        ..WatchCreateRequest::default()
    }
}

fn prefix(key: &'static str, end: &'static str) -> WatchCreateRequest {
    WatchCreateRequest {
        range_end: end.into(),
        ..on(key)
    }
}

fn revision(response: &WatchResponse) -> i64 {
    response.header.unwrap().revision
}

fn values(responses: &[WatchResponse]) -> Vec<String> {
    let events = responses.iter().flat_map(|response| &response.events);
    events
        .map(|event| String::from_utf8(event.kv.clone().unwrap().value.to_vec()).unwrap())
        .collect()
}

#[test]
fn a_watcher_without_a_start_revision_sees_only_later_events() {
    let (mut harness, mut client) = harness();
    harness.put("a", "before");
    client.create(on("a"));
    let responses = client.exchange(&mut harness);
    assert_eq!(responses.len(), 1);
    assert!(responses[0].created && !responses[0].canceled);
    assert_eq!((responses[0].watch_id, revision(&responses[0])), (0, 2));
    harness.put("a", "1");
    harness.put("b", "other");
    harness.put("a", "2");
    let responses = client.exchange(&mut harness);
    assert_eq!(values(&responses), ["1", "2"]);
    assert_eq!(responses.iter().map(revision).collect::<Vec<_>>(), [3, 5]);
}

#[test]
fn a_watch_from_now_starts_after_all_stored_writes() {
    let (mut harness, mut client) = harness();
    harness.write(vec![vec![(b"a".to_vec(), Some(b"acknowledged".to_vec()))]]);
    client.create(on("a"));
    let responses = client.exchange(&mut harness);
    assert_eq!(revision(&responses[0]), 2);
    harness.run_until_idle();
    harness.put("a", "next");
    assert_eq!(values(&client.exchange(&mut harness)), ["next"]);
}

#[test]
fn a_watch_from_the_past_reads_the_history_if_the_ring_is_too_small() {
    let mut harness = Harness::new(Options {
        ring_bytes: 1,
        ..Options::default()
    });
    let mut client = Client::new(&harness);
    for value in ["1", "2", "3"] {
        harness.put("a", value);
    }
    client.create(WatchCreateRequest {
        start_revision: 3,
        ..on("a")
    });
    let responses = client.exchange(&mut harness);
    assert!(responses[0].created);
    assert_eq!(values(&responses), ["2", "3"]);
    assert_eq!(
        responses.len(),
        2,
        "history that fits should arrive in one response"
    );
    assert_eq!(revision(&responses[1]), 4);
    harness.put("a", "4");
    assert_eq!(values(&client.exchange(&mut harness)), ["4"]);
}

#[test]
fn a_watch_from_a_future_revision_waits_for_it() {
    let (mut harness, mut client) = harness();
    client.create(WatchCreateRequest {
        start_revision: 4,
        progress_notify: true,
        ..on("a")
    });
    assert_eq!(client.exchange(&mut harness).len(), 1);
    harness.put("a", "2");
    client.progress();
    harness.clock.advance(Duration::from_secs(3600));
    assert_eq!(client.exchange(&mut harness), []);
    harness.write(vec![
        vec![(b"a".to_vec(), Some(b"3".to_vec()))],
        vec![(b"a".to_vec(), Some(b"4".to_vec()))],
        vec![(b"a".to_vec(), Some(b"5".to_vec()))],
    ]);
    harness.run_until_idle();
    assert_eq!(values(&client.exchange(&mut harness)), ["4", "5"]);
}

#[test]
fn create_responses_are_in_order_with_ids_from_zero() {
    let (mut harness, mut client) = harness();
    client.create(on("a"));
    client.create(WatchCreateRequest {
        watch_id: 2,
        ..on("b")
    });
    client.create(on("c"));
    client.create(on("d"));
    let ids: Vec<i64> = client
        .exchange(&mut harness)
        .iter()
        .map(|response| response.watch_id)
        .collect();
    assert_eq!(ids, [0, 2, 1, 3]);
    harness.write(vec![vec![(b"d".to_vec(), Some(b"v".to_vec()))]]);
    harness.run_until_idle();
    assert_eq!(client.exchange(&mut harness)[0].watch_id, 3);
}

#[test]
fn a_failed_create_request_gets_a_reason_and_leaves_the_stream_open() {
    let (mut harness, mut client) = harness();
    client.create(WatchCreateRequest {
        watch_id: 5,
        ..on("a")
    });
    client.create(WatchCreateRequest {
        watch_id: 5,
        ..on("a")
    });
    client.create(prefix("b", "a"));
    client.create(WatchCreateRequest {
        start_revision: -1,
        ..on("a")
    });
    let responses = client.exchange(&mut harness);
    let rejected: Vec<(i64, bool, bool, &str)> = responses[1..]
        .iter()
        .map(|response| {
            (
                response.watch_id,
                response.created,
                response.canceled,
                &response.cancel_reason[..],
            )
        })
        .collect();
    assert_eq!(
        rejected,
        [
            (
                -1,
                true,
                true,
                "mvcc: duplicate watch ID provided on the WatchStream"
            ),
            (-1, true, true, "mvcc: watcher range is empty"),
            (
                -1,
                true,
                true,
                "etcdserver: mvcc: required revision has been compacted"
            ),
        ]
    );
    assert!(
        responses
            .iter()
            .all(|response| response.compact_revision == 0)
    );
    harness.put("a", "still here");
    assert_eq!(values(&client.exchange(&mut harness)), ["still here"]);
}

#[test]
fn an_empty_key_means_a_zero_byte_and_with_a_zero_end_it_means_all_keys() {
    let (mut harness, mut client) = harness();
    client.create(on(""));
    client.create(prefix("", "\0"));
    client.exchange(&mut harness);
    harness.put("a", "all");
    harness.put("\0", "zero");
    let ids = client
        .exchange(&mut harness)
        .iter()
        .map(|response| response.watch_id)
        .collect::<Vec<_>>();
    assert_eq!(ids, [1, 0, 1]);
}

#[test]
fn filters_drop_events_and_never_produce_an_empty_response() {
    let (mut harness, mut client) = harness();
    client.create(WatchCreateRequest {
        filters: vec![0],
        ..on("a")
    });
    client.create(WatchCreateRequest {
        filters: vec![1],
        ..on("a")
    });
    client.create(WatchCreateRequest {
        filters: vec![0, 1],
        ..on("a")
    });
    client.exchange(&mut harness);
    harness.put("a", "v");
    harness.delete("a");
    let responses = client.exchange(&mut harness);
    let received: Vec<(i64, i32)> = responses
        .iter()
        .map(|response| (response.watch_id, response.events[0].r#type))
        .collect();
    assert_eq!(received, [(1, 0), (0, 1)]);
}

#[test]
fn previous_values_are_sent_only_with_prev_kv() {
    let (mut harness, mut client) = harness();
    client.create(WatchCreateRequest {
        prev_kv: true,
        ..on("a")
    });
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.put("a", "1");
    harness.put("a", "2");
    harness.delete("a");
    let responses = client.exchange(&mut harness);
    let previous = |id| {
        let matching = responses
            .iter()
            .filter(move |response| response.watch_id == id);
        matching
            .flat_map(|response| &response.events)
            .map(|event| {
                event
                    .prev_kv
                    .clone()
                    .map(|kv| (kv.value.to_vec(), kv.mod_revision))
            })
            .collect::<Vec<_>>()
    };
    assert_eq!(
        previous(0),
        [None, Some((b"1".to_vec(), 2)), Some((b"2".to_vec(), 3))]
    );
    assert_eq!(previous(1), [None, None, None]);
    let delete = &responses.last().unwrap().events[0];
    let kv = delete.kv.clone().unwrap();
    assert_eq!((kv.mod_revision, kv.create_revision, kv.version), (4, 0, 0));
}

#[test]
fn reading_previous_versions_does_not_delay_other_watchers() {
    let none = holdfast_state::Options {
        value_budget_bytes: 0,
    };
    let engine = Arc::new(MemoryEngine::new());
    let mut harness = Harness::with_memory(engine, none, Options::default());
    // These values are too long to be cached in the index.
    let long = |value: &str| value.repeat(200);
    harness.put("a", &long("1"));
    let mut plain = Client::new(&harness);
    let mut with_prev_kv = Client::new(&harness);
    plain.create(on("a"));
    with_prev_kv.create(WatchCreateRequest {
        prev_kv: true,
        ..on("a")
    });
    plain.exchange(&mut harness);
    with_prev_kv.exchange(&mut harness);
    for value in ["2", "3"] {
        harness.write(vec![vec![("a".into(), Some(long(value).into()))]]);
        harness.publish();
        // Run only the hub worker, which never reads from the store.
        while harness.worker.has_work() {
            harness.worker.step();
        }
    }
    assert_eq!(values(&plain.receive()), [long("2"), long("3")]);
    assert!(with_prev_kv.receive().is_empty());
    harness.run_until_idle();
    let responses = with_prev_kv.exchange(&mut harness);
    assert_eq!(values(&responses), [long("2"), long("3")]);
    let events = responses.iter().flat_map(|response| &response.events);
    let previous = events.map(|event| event.prev_kv.clone().unwrap().value);
    assert_eq!(previous.collect::<Vec<_>>(), [long("1"), long("2")]);
    // A watcher that has caught up is synced again.
    harness.write(vec![vec![("a".into(), None)]]);
    harness.run_until_idle();
    assert_eq!(with_prev_kv.exchange(&mut harness).len(), 1);
}

#[test]
fn all_changes_of_a_transaction_come_in_one_response_in_their_order() {
    let (mut harness, mut client) = harness();
    client.create(prefix("k", "l"));
    client.exchange(&mut harness);
    let edits = [("k3", "1"), ("k1", "2"), ("x", "3"), ("k2", "4")];
    harness.write(vec![
        edits
            .map(|(key, value)| (key.into(), Some(value.into())))
            .to_vec(),
    ]);
    harness.run_until_idle();
    let responses = client.exchange(&mut harness);
    assert_eq!(responses.len(), 1);
    assert_eq!(values(&responses), ["1", "2", "4"]);
}

#[test]
fn cancel_is_confirmed_once_and_ends_the_events() {
    let (mut harness, mut client) = harness();
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.put("a", "1");
    client.cancel(0);
    client.cancel(0);
    client.cancel(9);
    let responses = client.exchange(&mut harness);
    assert_eq!(responses.len(), 2);
    assert_eq!(values(&responses[..1]), ["1"]);
    assert!(
        responses[1].canceled
            && responses[1].cancel_reason.is_empty()
            && responses[1].compact_revision == 0
    );
    harness.put("a", "2");
    assert_eq!(client.exchange(&mut harness), []);
}

#[test]
fn a_cancel_response_has_the_newest_revision_of_the_store() {
    let (mut harness, mut client) = harness();
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.write(vec![vec![(b"a".to_vec(), Some(b"1".to_vec()))]]);
    client.cancel(0);
    let responses = client.exchange(&mut harness);
    assert!(responses[0].canceled);
    assert_eq!(revision(&responses[0]), 2);
}

#[test]
fn watch_from_compacted_revision_is_cancelled_and_from_the_boundary_is_served() {
    let (mut harness, mut client) = harness();
    for value in ["2", "3", "4"] {
        harness.put("a", value);
    }
    harness.compact(3);
    client.create(WatchCreateRequest {
        start_revision: 2,
        ..on("a")
    });
    client.create(WatchCreateRequest {
        start_revision: 3,
        ..on("a")
    });
    let responses = client.exchange(&mut harness);
    assert!(responses[0].created && !responses[0].canceled);
    assert!(responses[1].canceled && !responses[1].created);
    assert_eq!(
        (responses[1].watch_id, responses[1].compact_revision),
        (0, 3)
    );
    assert_eq!(responses[1].cancel_reason, "");
    assert_eq!(revision(&responses[1]), 0);
    assert_eq!(values(&responses), ["3", "4"]);
}

#[test]
fn compaction_that_passes_a_slow_watcher_cancels_it() {
    let mut harness = Harness::new(Options {
        stream_bytes: 200,
        ..Options::default()
    });
    let mut client = Client::new(&harness);
    client.create(prefix("a", "b"));
    client.exchange(&mut harness);
    for number in 0..20 {
        harness.put("a", &format!("{number}"));
    }
    harness.compact(20);
    let responses = client.exchange(&mut harness);
    let received = values(&responses);
    assert_eq!(
        received,
        (0..received.len())
            .map(|number| number.to_string())
            .collect::<Vec<_>>()
    );
    assert!(received.len() < 18);
    let last = responses.last().unwrap();
    assert!(last.canceled);
    assert_eq!((last.compact_revision, revision(last)), (20, 0));
}

#[test]
fn progress_is_reported_only_when_all_watchers_of_a_stream_are_up_to_date() {
    let (mut harness, mut client) = harness();
    client.progress();
    assert_eq!(
        client.exchange(&mut harness),
        [],
        "a stream without watchers has no progress"
    );
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.put("b", "v");
    client.progress();
    let responses = client.exchange(&mut harness);
    assert_eq!(responses.len(), 1);
    assert_eq!((responses[0].watch_id, revision(&responses[0])), (-1, 2));
    assert!(responses[0].events.is_empty() && !responses[0].created && !responses[0].canceled);
    client.create(WatchCreateRequest {
        start_revision: 10,
        ..on("a")
    });
    client.exchange(&mut harness);
    client.progress();
    assert_eq!(client.exchange(&mut harness), []);
}

#[test]
fn progress_is_reported_after_all_events_that_the_store_already_has() {
    let (mut harness, mut client) = harness();
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.write(vec![vec![(b"a".to_vec(), Some(b"v".to_vec()))]]);
    client.progress();
    assert_eq!(client.exchange(&mut harness), []);
    harness.run_until_idle();
    let responses = client.exchange(&mut harness);
    assert_eq!(values(&responses[..1]), ["v"]);
    assert_eq!((responses[1].watch_id, revision(&responses[1])), (-1, 2));
}

#[test]
fn a_stream_that_is_up_to_date_reports_progress_without_the_hub() {
    let (mut harness, mut client) = harness();
    let poll_summary = |client: &mut Client| -> Vec<(i64, i64, usize)> {
        while client.poll() {}
        let responses = client.decode();
        let line = |one: &WatchResponse| (one.watch_id, revision(one), one.events.len());
        responses.iter().map(line).collect()
    };
    client.create(on("a"));
    client.exchange(&mut harness);
    client.progress();
    assert_eq!(
        poll_summary(&mut client),
        [],
        "the first request should wait for the hub"
    );
    assert_eq!(client.exchange(&mut harness).len(), 1);

    client.progress();
    assert_eq!(poll_summary(&mut client), [(-1, 1, 0)]);
    // Progress follows the queued events.
    harness.put("a", "v");
    client.progress();
    assert_eq!(poll_summary(&mut client), [(0, 2, 1), (-1, 2, 0)]);
    // No progress is reported while the store is ahead of the hub.
    harness.write(vec![vec![(b"a".to_vec(), Some(b"w".to_vec()))]]);
    client.progress();
    assert_eq!(poll_summary(&mut client), []);
    harness.run_until_idle();
    assert_eq!(client.exchange(&mut harness).len(), 2);
    client.progress();
    assert_eq!(poll_summary(&mut client), [(-1, 3, 0)]);
    // Nor while another request is pending, nor while a watcher's start revision is in the future.
    client.create(WatchCreateRequest {
        start_revision: 5,
        ..on("b")
    });
    client.progress();
    assert_eq!(poll_summary(&mut client), []);
    assert_eq!(client.exchange(&mut harness).len(), 1);
    client.progress();
    assert_eq!(poll_summary(&mut client), []);
    assert_eq!(client.exchange(&mut harness), []);
    client.cancel(1);
    client.exchange(&mut harness);
    client.progress();
    assert_eq!(
        poll_summary(&mut client),
        [],
        "the first request after a cancel should wait for the hub"
    );
    assert_eq!(client.exchange(&mut harness).len(), 1);
    client.progress();
    assert_eq!(poll_summary(&mut client), [(-1, 3, 0)]);
}

#[test]
fn progress_of_a_new_watcher_is_reported_once_the_hub_has_caught_up() {
    let (mut harness, mut client) = harness();
    harness.write(vec![vec![(b"a".to_vec(), Some(b"v".to_vec()))]]);
    client.create(on("a"));
    client.progress();
    assert_eq!(client.exchange(&mut harness).len(), 1);
    harness.run_until_idle();
    let responses = client.exchange(&mut harness);
    assert_eq!(responses.len(), 1);
    assert_eq!((responses[0].watch_id, revision(&responses[0])), (-1, 2));
}

#[test]
fn only_idle_watchers_get_a_progress_notification_after_each_interval() {
    let interval = Duration::from_secs(10);
    let mut harness = Harness::new(Options {
        progress_interval: interval,
        ..Options::default()
    });
    let mut client = Client::new(&harness);
    client.create(WatchCreateRequest {
        progress_notify: true,
        ..on("a")
    });
    client.create(WatchCreateRequest {
        progress_notify: true,
        ..on("b")
    });
    client.create(on("c"));
    client.exchange(&mut harness);
    harness.put("b", "v");
    client.exchange(&mut harness);
    harness.clock.advance(interval - Duration::from_millis(1));
    assert!(!harness.worker.has_work());
    harness.clock.advance(interval / 5);
    let responses = client.exchange(&mut harness);
    assert_eq!(responses.len(), 1);
    assert_eq!((responses[0].watch_id, revision(&responses[0])), (0, 2));
    harness.clock.advance(interval * 2);
    let ids: Vec<i64> = client
        .exchange(&mut harness)
        .iter()
        .map(|response| response.watch_id)
        .collect();
    assert_eq!(ids, [0, 1]);
}

#[test]
fn history_comes_in_responses_of_at_most_a_thousand_revisions() {
    for ring_bytes in [1, 16 << 20] {
        let mut harness = Harness::new(Options {
            ring_bytes,
            ..Options::default()
        });
        let edits = |revision: i64| vec![(b"a".to_vec(), Some(revision.to_string().into_bytes()))];
        harness.write((2..=2_500).map(edits).collect());
        harness.run_until_idle();
        harness.put("b", "not watched");
        let mut client = Client::new(&harness);
        client.create(WatchCreateRequest {
            start_revision: 2,
            ..on("a")
        });
        let responses = client.exchange(&mut harness);
        let all: Vec<_> = (2..=2_500).map(|revision| revision.to_string()).collect();
        assert_eq!(values(&responses), all);
        assert!((4..20).contains(&responses.len()), "{}", responses.len());
        for response in &responses[1..] {
            assert!(response.events.len() <= 1000);
            let last = response.events.last().unwrap().kv.as_ref().unwrap();
            assert!(revision(response) >= last.mod_revision);
        }
        client.progress();
        let responses = client.exchange(&mut harness);
        assert_eq!((responses[0].watch_id, revision(&responses[0])), (-1, 2501));
    }
}

#[test]
fn large_response_is_split_only_if_the_watcher_allows_fragments() {
    let mut harness = Harness::new(Options {
        message_bytes: 1000,
        ..Options::default()
    });
    let mut client = Client::new(&harness);
    client.create(WatchCreateRequest {
        fragment: true,
        ..prefix("k", "l")
    });
    client.create(WatchCreateRequest {
        fragment: true,
        ..prefix("k", "l")
    });
    client.create(prefix("k", "l"));
    client.exchange(&mut harness);
    let edits = (0..30)
        .map(|number| (format!("k{number}").into(), Some(vec![b'v'; 100])))
        .collect();
    harness.write(vec![edits]);
    harness.run_until_idle();
    let responses = client.exchange(&mut harness);
    let runs: Vec<&[WatchResponse]> = responses
        .chunk_by(|a, b| a.watch_id == b.watch_id)
        .collect();
    assert_eq!(
        runs.len(),
        3,
        "the fragments of a response should be contiguous"
    );
    for run in runs {
        assert_eq!(values(run).len(), 30);
        let flags: Vec<bool> = run.iter().map(|response| response.fragment).collect();
        assert_eq!(flags.iter().filter(|has_more| !**has_more).count(), 1);
        assert_eq!(flags.last(), Some(&false));
        assert_eq!(run.len() > 1, run[0].watch_id < 2);
    }
}

#[test]
fn half_closed_stream_still_receives_events() {
    let (mut harness, mut client) = harness();
    client.create(on("a"));
    client.close();
    client.exchange(&mut harness);
    harness.put("a", "v");
    assert_eq!(values(&client.exchange(&mut harness)), ["v"]);
    assert_eq!(client.trailers, None);
}

#[test]
fn malformed_compressed_and_oversize_requests_end_the_stream_with_a_status() {
    for (bytes, code) in [
        (&[0, 0, 0, 0, 2, 0x0a, 0x7f][..], "13"),
        (&[1, 0, 0, 0, 0], "12"),
        (&[0, 0x7f, 0xff, 0xff, 0xff], "8"),
    ] {
        let (mut harness, mut client) = harness();
        client.create(on("a"));
        client.send_bytes(bytes.to_vec().into());
        client.exchange(&mut harness);
        assert_eq!(client.trailers.clone().unwrap().0, code);
        assert!(!client.poll());
    }
}

#[test]
fn an_empty_watch_request_is_ignored() {
    let (mut harness, mut client) = harness();
    client.send_bytes(vec![0, 0, 0, 0, 0].into());
    client.create(on("a"));
    assert_eq!(client.exchange(&mut harness).len(), 1);
}

#[test]
fn a_closing_hub_sends_queued_events_before_it_ends_its_streams() {
    let (mut harness, mut client) = harness();
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.put("a", "last");
    harness.hub.close();
    let responses = client.exchange(&mut harness);
    assert_eq!(values(&responses), ["last"]);
    assert_eq!(
        client.trailers,
        Some(("14".into(), "etcdserver: server stopped".into()))
    );
    assert!(!harness.worker.wait() && !harness.catch_up.wait());
    let mut late = Client::new(&harness);
    late.exchange(&mut harness);
    assert_eq!(late.trailers.unwrap().0, "14");
}

#[test]
fn a_dropped_stream_removes_its_watchers() {
    let (mut harness, mut client) = harness();
    let mut other = Client::new(&harness);
    for _ in 0..100 {
        client.create(WatchCreateRequest {
            progress_notify: true,
            ..prefix("a", "b")
        });
    }
    other.create(prefix("a", "b"));
    client.exchange(&mut harness);
    other.exchange(&mut harness);
    let watchers = |harness: &Harness| {
        harness
            .hub
            .stats()
            .watchers
            .load(std::sync::atomic::Ordering::Relaxed)
    };
    assert_eq!(watchers(&harness), 101);
    drop(client);
    harness.put("a", "v");
    assert_eq!(watchers(&harness), 1);
    assert_eq!(values(&other.exchange(&mut harness)), ["v"]);
}

#[test]
fn events_that_the_hub_missed_are_read_from_history() {
    let (mut harness, mut client) = harness();
    harness.put("a", "in the ring");
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.write(vec![
        vec![(b"a".to_vec(), Some(b"3".to_vec()))],
        vec![(b"a".to_vec(), Some(b"4".to_vec()))],
    ]);
    // As after a snapshot install, these change sets never reach the hub.
    harness.unpublished.clear();
    harness.put("a", "5");
    let responses = client.exchange(&mut harness);
    assert_eq!(values(&responses), ["3", "4", "5"]);
}

fn edit(value: &str) -> Vec<super::harness::Edit> {
    vec![(b"a".to_vec(), Some(value.into()))]
}

#[test]
fn events_skipped_by_a_snapshot_are_sent_without_waiting_for_a_write() {
    let (mut harness, mut client) = harness();
    harness.put("a", "in the ring");
    client.create(on("a"));
    client.exchange(&mut harness);
    harness.write(vec![edit("3"), edit("4")]);
    harness.install_snapshot();
    let responses = client.exchange(&mut harness);
    assert_eq!(values(&responses), ["3", "4"]);
    // After the snapshot, every watcher is synced and progress is reported.
    client.progress();
    let responses = client.exchange(&mut harness);
    assert_eq!((responses[0].watch_id, revision(&responses[0])), (-1, 4));
    harness.put("a", "5");
    assert_eq!(values(&client.exchange(&mut harness)), ["5"]);
}

#[test]
fn events_around_snapshots_are_sent_once_and_in_order() {
    let (mut harness, mut client) = harness();
    let mut late = Client::new(&harness);
    client.create(on("a"));
    client.exchange(&mut harness);
    // The hub processes all of this in one step.
    for round in 0..2 {
        harness.write(vec![edit(&format!("{round}: published"))]);
        harness.publish();
        harness.write(vec![
            edit(&format!("{round}: skipped")),
            edit(&format!("{round}: skipped, too")),
        ]);
        harness.install_snapshot();
        harness.write(vec![edit(&format!("{round}: behind"))]);
        harness.publish();
    }
    let all = [
        "0: published",
        "0: skipped",
        "0: skipped, too",
        "0: behind",
        "1: published",
        "1: skipped",
        "1: skipped, too",
        "1: behind",
    ];
    assert_eq!(values(&client.exchange(&mut harness)), all);
    // A later watcher finds no gap in the ring buffer.
    let from = |start_revision| WatchCreateRequest {
        start_revision,
        ..on("a")
    };
    late.create(from(2));
    late.create(from(5));
    let responses = late.exchange(&mut harness);
    let values_of = |watch_id| {
        let matching = responses
            .iter()
            .filter(|response| response.watch_id == watch_id);
        values(&matching.cloned().collect::<Vec<_>>())
    };
    assert_eq!(values_of(0), all);
    assert_eq!(values_of(1), all[3..]);
}

#[test]
fn snapshot_past_a_compaction_cancels_only_watchers_behind_it() {
    let (mut harness, mut client) = harness();
    client.create(on("a"));
    client.create(WatchCreateRequest {
        start_revision: 6,
        ..on("a")
    });
    client.create(WatchCreateRequest {
        start_revision: 9,
        ..on("a")
    });
    client.exchange(&mut harness);
    harness.write(
        (2..=7)
            .map(|revision| edit(&revision.to_string()))
            .collect(),
    );
    harness.compact(5);
    harness.install_snapshot();
    let responses = client.exchange(&mut harness);
    let cancelled = responses.iter().find(|response| response.canceled).unwrap();
    assert_eq!((cancelled.watch_id, cancelled.compact_revision), (0, 5));
    let received: Vec<_> = responses
        .iter()
        .filter(|response| !response.canceled)
        .cloned()
        .collect();
    assert!(received.iter().all(|response| response.watch_id == 1));
    assert_eq!(values(&received), ["6", "7"]);
    harness.put("a", "8");
    harness.put("a", "9");
    let responses = client.exchange(&mut harness);
    let values_of = |watch_id| {
        let matching = responses
            .iter()
            .filter(|response| response.watch_id == watch_id);
        values(&matching.cloned().collect::<Vec<_>>())
    };
    assert_eq!(
        (values_of(1), values_of(2)),
        (vec!["8".to_owned(), "9".to_owned()], vec!["9".to_owned()])
    );
}
