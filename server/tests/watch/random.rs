//! Randomized writes and readers: every watcher must see exactly its events.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::{WatchCreateRequest, WatchResponse};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_store::simulation::BackgroundWorker;
use holdfast_store::watch::{KeyRange, Options};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::harness::{Client, Harness, ModelEvent, seen};

/// The client-side state of a watcher.
struct Watcher {
    request: WatchCreateRequest,
    /// The first revision whose events the watcher must receive.
    start: i64,
    seen: Vec<ModelEvent>,
    /// Events of a fragmented response whose last fragment has not arrived yet.
    fragments: Vec<ModelEvent>,
    /// The header revision of the last response with events.
    delivered_up_to: i64,
    compacted: Option<i64>,
}

/// Counts how often each interesting case occurred.
#[derive(Debug, Default)]
struct Coverage {
    events: usize,
    fragments: usize,
    progress: usize,
    compacted: usize,
    slow: usize,
    snapshots: usize,
}

struct Reader {
    client: Client,
    requested: VecDeque<WatchCreateRequest>,
    watchers: BTreeMap<i64, Watcher>,
    ended: Vec<Watcher>,
    fragments: usize,
    progress: usize,
}

impl Reader {
    fn new(harness: &Harness) -> Self {
        Self {
            client: Client::new(harness),
            requested: VecDeque::new(),
            watchers: BTreeMap::new(),
            ended: Vec::new(),
            fragments: 0,
            progress: 0,
        }
    }

    fn receive(&mut self, harness: &Harness) {
        for response in self.client.decode() {
            self.handle(response, harness);
        }
    }

    fn handle(&mut self, response: WatchResponse, harness: &Harness) {
        let revision = response.header.unwrap().revision;
        if response.created {
            let request = self.requested.pop_front().unwrap();
            assert!(!response.canceled, "{}", response.cancel_reason);
            let start = if request.start_revision == 0 {
                revision + 1
            } else {
                request.start_revision
            };
            let watcher = Watcher {
                request,
                start,
                seen: Vec::new(),
                fragments: Vec::new(),
                delivered_up_to: 0,
                compacted: None,
            };
            assert!(self.watchers.insert(response.watch_id, watcher).is_none());
            return;
        }
        if response.watch_id == -1 {
            assert!(response.events.is_empty() && !self.watchers.is_empty());
            self.progress += 1;
            for watcher in self.watchers.values() {
                watcher.check_progress(revision, harness);
            }
            return;
        }
        let watcher = self.watchers.get_mut(&response.watch_id).unwrap();
        if response.canceled {
            watcher.compacted =
                (response.compact_revision != 0).then_some(response.compact_revision);
            let watcher = self.watchers.remove(&response.watch_id).unwrap();
            self.ended.push(watcher);
            return;
        }
        if response.events.is_empty() {
            assert!(watcher.request.progress_notify);
            self.progress += 1;
            watcher.check_progress(revision, harness);
            return;
        }
        watcher.fragments.extend(response.events.iter().map(seen));
        assert!(revision >= watcher.fragments.last().unwrap().revision);
        if response.fragment {
            assert!(watcher.request.fragment);
            self.fragments += 1;
            return;
        }
        let first = watcher.fragments[0].revision;
        assert!(
            first > watcher.delivered_up_to,
            "a revision was split, or its events were duplicated"
        );
        watcher.delivered_up_to = revision;
        watcher.seen.append(&mut watcher.fragments);
    }
}

impl Watcher {
    fn expected(&self, harness: &Harness) -> Vec<ModelEvent> {
        let range = KeyRange::new(&self.request.key, &self.request.range_end).unwrap();
        let matching = harness.events.iter().filter(|event| {
            let filter = i32::from(event.is_delete);
            event.revision >= self.start
                && range.contains(&event.key)
                && !self.request.filters.contains(&filter)
        });
        let strip = |event: &ModelEvent| match self.request.prev_kv {
            true => event.clone(),
            false => ModelEvent {
                previous: None,
                ..event.clone()
            },
        };
        matching.map(strip).collect()
    }

    fn check_progress(&self, revision: i64, harness: &Harness) {
        assert!(revision >= self.request.start_revision);
        let up_to = self
            .expected(harness)
            .iter()
            .filter(|event| event.revision <= revision)
            .count();
        assert_eq!(
            self.seen.len(),
            up_to,
            "progress at {revision} before all events were delivered"
        );
        assert!(self.fragments.is_empty());
    }

    fn check(&self, harness: &Harness, compacted: i64, is_complete: bool) {
        let expected = self.expected(harness);
        assert!(self.fragments.is_empty());
        if is_complete {
            assert_eq!(self.seen.len(), expected.len(), "events are missing");
        }
        for (seen, expected) in self.seen.iter().zip(&expected) {
            // The previous value may be compacted by the time it is read.
            let may_lack_previous = seen.previous.is_none() && expected.revision - 1 < compacted;
            let previous = if may_lack_previous {
                None
            } else {
                expected.previous.clone()
            };
            assert_eq!(
                *seen,
                ModelEvent {
                    previous,
                    ..expected.clone()
                }
            );
        }
        assert!(self.seen.len() <= expected.len());
        if let Some(compacted) = self.compacted {
            assert!(self.delivered_up_to + 1 < compacted && self.start < compacted);
        }
    }
}

fn key(rng: &mut StdRng) -> Vec<u8> {
    let prefix = ["a/", "b/", "c"][rng.random_range(0..3)];
    format!("{prefix}{}", rng.random_range(0..6)).into_bytes()
}

fn value(rng: &mut StdRng) -> Option<Vec<u8>> {
    let length = match rng.random_range(0..100) {
        0 => 20_000,
        1..5 => 1000,
        5..30 => return None,
        _ => rng.random_range(0..150),
    };
    Some(vec![rng.random_range(b'a'..=b'z'); length])
}

fn watch(rng: &mut StdRng, harness: &Harness, compacted: i64) -> WatchCreateRequest {
    let (key, range_end): (Vec<u8>, &[u8]) = match rng.random_range(0..6) {
        0 => (b"a/".to_vec(), b"a0"),
        1 => (b"b/".to_vec(), b"b0"),
        2 => (b"a/3".to_vec(), b"c2"),
        3 => (b"\0".to_vec(), b"\0"),
        4 => (b"b".to_vec(), b"\0"),
        _ => (key(rng), b""),
    };
    let start_revision = match rng.random_range(0..4) {
        0 => 0,
        1 => harness.revision + rng.random_range(0..20),
        // Sometimes just below the compacted revision.
        _ => rng.random_range((compacted - 2).max(1)..=harness.revision),
    };
    let filters = match rng.random_range(0..8) {
        0 => vec![0],
        1 => vec![1],
        _ => vec![],
    };
    WatchCreateRequest {
        key: key.into(),
        range_end: Bytes::copy_from_slice(range_end),
        start_revision,
        progress_notify: rng.random_bool(0.3),
        filters,
        prev_kv: rng.random_bool(0.5),
        watch_id: 0,
        fragment: rng.random_bool(0.5),
    }
}

fn write(rng: &mut StdRng, harness: &mut Harness) {
    let transactions = rng.random_range(1..6);
    let transactions = (0..transactions).map(|_| {
        let edits: BTreeMap<Vec<u8>, Option<Vec<u8>>> = (0..rng.random_range(1..5))
            .map(|_| (key(rng), value(rng)))
            .collect();
        edits.into_iter().collect()
    });
    let transactions = transactions.collect();
    harness.write(transactions);
}

fn run(seed: u64, coverage: &mut Coverage) {
    let mut rng = StdRng::seed_from_u64(seed);
    let with_compaction = rng.random_bool(0.5);
    let options = Options {
        ring_bytes: rng.random_range(1..20_000),
        stream_bytes: rng.random_range(100..5000),
        message_bytes: rng.random_range(300..3000),
        progress_interval: Duration::from_millis(500),
        queued_bytes: rng.random_range(500..20_000),
        inbox_bytes: rng.random_range(3_000..50_000),
        ..Options::default()
    };
    let mut memory = holdfast_state::Options::default();
    if rng.random_bool(0.3) {
        // Force previous values to be read from the store.
        memory.value_budget_bytes = 0;
    }
    let mut harness = Harness::with_memory(Arc::new(MemoryEngine::new()), memory, options);
    let mut compacted = -1;
    let mut readers: Vec<Reader> = (0..4).map(|_| Reader::new(&harness)).collect();
    // The poll probability of each reader. Some are hardly ever polled.
    let poll_probability: Vec<f64> = readers
        .iter()
        .map(|_| rng.random_range(0.01..1.0))
        .collect();
    let slow_watchers =
        |harness: &Harness| harness.hub.stats().slow_watchers.load(Ordering::Relaxed);
    for _ in 0..1500 {
        coverage.slow += slow_watchers(&harness);
        let number = rng.random_range(0..readers.len());
        let reader = &mut readers[number];
        match rng.random_range(0..100) {
            0..25 => write(&mut rng, &mut harness),
            25..40 => harness.publish(),
            40..60 => drop(harness.worker.step()),
            60..68 => drop(harness.catch_up.step()),
            68..72 if reader.watchers.len() + reader.requested.len() < 12 => {
                let request = watch(&mut rng, &harness, compacted);
                reader.requested.push_back(request.clone());
                reader.client.create(request);
            }
            72 => {
                let ids: Vec<i64> = reader.watchers.keys().copied().collect();
                if !ids.is_empty() {
                    reader.client.cancel(ids[rng.random_range(0..ids.len())]);
                }
            }
            73..76 => reader.client.progress(),
            76 if with_compaction
                && rng.random_bool(0.3)
                && harness.revision > compacted.max(1) =>
            {
                compacted = rng.random_range(compacted.max(1) + 1..=harness.revision);
                harness.compact(compacted);
            }
            77 => harness.clock.advance(Duration::from_millis(200)),
            78 if rng.random_bool(0.1) => readers[number] = Reader::new(&harness),
            79 if rng.random_bool(0.2) => {
                coverage.snapshots += usize::from(!harness.unpublished.is_empty());
                harness.install_snapshot();
            }
            _ if rng.random_bool(poll_probability[number]) => {
                reader.client.poll();
                reader.receive(&harness);
            }
            _ => {}
        }
    }
    harness.publish();
    loop {
        let mut is_idle = !harness.worker.has_work() && !harness.catch_up.has_work();
        harness.worker.step();
        harness.catch_up.step();
        for reader in &mut readers {
            while reader.client.poll() {
                is_idle = false;
            }
            reader.receive(&harness);
        }
        if is_idle {
            break;
        }
    }
    for reader in &readers {
        assert!(reader.requested.is_empty());
        assert_eq!(reader.client.trailers, None);
        reader
            .watchers
            .values()
            .for_each(|watcher| watcher.check(&harness, compacted, true));
        reader
            .ended
            .iter()
            .for_each(|watcher| watcher.check(&harness, compacted, false));
    }
    assert_eq!(slow_watchers(&harness), 0, "every reader should catch up");
    for reader in &readers {
        let all = reader.watchers.values().chain(&reader.ended);
        coverage.events += all.map(|watcher| watcher.seen.len()).sum::<usize>();
        coverage.fragments += reader.fragments;
        coverage.progress += reader.progress;
        coverage.compacted += reader
            .ended
            .iter()
            .filter(|watcher| watcher.compacted.is_some())
            .count();
    }
}

#[test]
fn every_watcher_gets_exactly_its_events_in_order_whatever_the_interleaving() {
    let mut coverage = Coverage::default();
    let first = holdfast_testkit::seed();
    let runs = holdfast_testkit::repetitions(20, 80);
    for seed in first..first + runs {
        let outcome = catch_unwind(AssertUnwindSafe(|| run(seed, &mut coverage)));
        if let Err(panic) = outcome {
            eprintln!("seed {seed}");
            resume_unwind(panic);
        }
    }
    let Coverage {
        events,
        fragments,
        progress,
        compacted,
        slow,
        snapshots,
    } = coverage;
    assert!(
        [
            (events, 100_000),
            (fragments, 1000),
            (progress, 50),
            (compacted, 100),
            (slow, 10_000),
            (snapshots, 50)
        ]
        .into_iter()
        .all(|(count, minimum)| count > holdfast_testkit::repetitions(minimum / 5, minimum)),
        "{coverage:?}"
    );
}
