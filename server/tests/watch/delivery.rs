//! Many watchers on real threads. Each must receive every event.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::shard::Shards;
use holdfast_proto::etcd::etcdserverpb::WatchCreateRequest;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_state::ChangeSet;
use holdfast_store::simulation::{SystemClock, ThreadExecutor, WorkerExecutor};
use holdfast_store::watch::{Hub, Identity, Options};
use http_body_util::BodyExt;

use super::harness::{Harness, Inbound, ResponseBody, open_stream};

const STREAMS: usize = 100;
const WATCHERS: usize = 10;
const BATCHES: usize = 100;
/// Revisions per batch. Keys are named by batch and index, and all have the same length.
const PUTS: usize = 5;

/// Counts responses and events as cheaply as possible.
#[derive(Default)]
struct Counter {
    unread: Vec<u8>,
    responses: usize,
    events: usize,
}

impl Counter {
    fn count(&mut self, data: &[u8]) {
        self.unread.extend_from_slice(data);
        let mut rest = &self.unread[..];
        while let Some(([_, length @ ..], tail)) = rest.split_first_chunk::<5>() {
            let Some((message, tail)) = tail.split_at_checked(u32::from_be_bytes(*length) as usize)
            else {
                break;
            };
            self.responses += 1;
            self.events += message
                .windows(4)
                .filter(|window| window == b"key-")
                .count();
            rest = tail;
        }
        let read = self.unread.len() - rest.len();
        self.unread.drain(..read);
    }
}

impl Harness {
    fn batches(&mut self) -> Vec<Vec<Arc<ChangeSet>>> {
        let batch = |batch: usize| {
            let put = |index| {
                vec![(
                    format!("key-{batch:03}-{index}").into_bytes(),
                    Some(vec![b'v'; 256]),
                )]
            };
            self.write((0..PUTS).map(put).collect());
            std::mem::take(&mut self.unpublished)
        };
        (0..BATCHES).map(batch).collect()
    }
}

/// Publishes to a thousand watchers of one prefix on a hundred streams. The hub runs on its own threads and the streams
/// on a shard, up to the frames that a connection would send.
fn deliver(options: Options, delay: Duration) {
    let mut harness = Harness::new(Options::default());
    let clock = Arc::new(SystemClock::default());
    let (hub, worker, catch_up) = Hub::new(
        harness.machine.reader(),
        Identity::default(),
        options,
        clock,
    );
    let threads = ThreadExecutor::default();
    threads.start("watch-hub", Box::new(worker));
    threads.start("watch-catch-up", Box::new(catch_up));
    let batches = harness.batches();
    let shards = Shards::start(1).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let (ready, mut all_ready) = tokio::sync::mpsc::unbounded_channel();
        let mut streams = Vec::new();
        for _ in 0..STREAMS {
            let (hub, ready) = (hub.clone(), ready.clone());
            streams.push(shards.handles()[0].spawn(async move {
                let inbound = Inbound::default();
                for _ in 0..WATCHERS {
                    // The store is ahead of the hub, which starts at revision 2.
                    inbound.send(RequestUnion::CreateRequest(WatchCreateRequest {
                        key: "key-".into(),
                        range_end: "key.".into(),
                        start_revision: 2,
                        ..WatchCreateRequest::default()
                    }));
                }
                let mut call = Box::pin(open_stream(inbound, &hub));
                let mut counter = Counter::default();
                while counter.responses < WATCHERS {
                    counter.count(&next(&mut call).await);
                }
                ready.send(()).unwrap();
                while counter.events < WATCHERS * BATCHES * PUTS {
                    counter.count(&next(&mut call).await);
                }
                assert_eq!(counter.events, WATCHERS * BATCHES * PUTS);
            }));
        }
        for _ in 0..STREAMS {
            all_ready.recv().await.unwrap();
        }
        let publisher = std::thread::spawn({
            let hub = hub.clone();
            move || {
                for batch in batches {
                    hub.publish(batch);
                    std::thread::sleep(delay);
                }
            }
        });
        for stream in streams {
            tokio::time::timeout(Duration::from_secs(60), stream)
                .await
                .unwrap()
                .unwrap();
        }
        publisher.join().unwrap();
    });
    let events = hub.stats().events.load(Ordering::Relaxed);
    eprintln!("{events} events queued");
    shards.stop();
    hub.close();
    threads.join();
}

async fn next(call: &mut Pin<Box<ResponseBody>>) -> Bytes {
    call.frame().await.unwrap().unwrap().into_data().unwrap()
}

#[test]
fn a_thousand_watchers_on_threads_all_get_every_revision() {
    deliver(Options::default(), Duration::from_millis(1));
}

#[test]
fn streams_that_always_fill_up_lose_nothing_and_never_stall() {
    let options = Options {
        stream_bytes: 1500,
        ring_bytes: 20_000,
        ..Options::default()
    };
    deliver(options, Duration::ZERO);
}

/// A thousand streams are not read at first. The few that are read must not be delayed by them.
#[test]
fn a_thousand_unread_streams_use_little_memory_and_get_every_event_once() {
    const STALLED: usize = 1_000;
    const READERS: usize = 10;
    let options = Options {
        queued_bytes: 2 << 20,
        stream_bytes: 256 << 10,
        ring_bytes: 64 << 10,
        ..Options::default()
    };
    // Each stream's guaranteed queue size, plus one response for a batch of this test.
    let per_stream = options.stream_bytes / 32 + PUTS * 400;
    let bound = options.queued_bytes + STALLED * per_stream;
    let mut harness = Harness::new(Options::default());
    let clock = Arc::new(SystemClock::default());
    let (hub, worker, catch_up) = Hub::new(
        harness.machine.reader(),
        Identity::default(),
        options,
        clock,
    );
    let threads = ThreadExecutor::default();
    threads.start("watch-hub", Box::new(worker));
    threads.start("watch-catch-up", Box::new(catch_up));
    let batches = harness.batches();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let open = |number: usize| {
            let inbound = Inbound::default();
            // Each stream watches its own range, so that nothing is shared.
            inbound.send(RequestUnion::CreateRequest(WatchCreateRequest {
                key: "key-".into(),
                range_end: format!("key.{number}").into(),
                start_revision: 2,
                ..WatchCreateRequest::default()
            }));
            Box::pin(open_stream(inbound, &hub))
        };
        let mut stalled: Vec<_> = (0..STALLED).map(open).collect();
        let mut readers: Vec<_> = (STALLED..STALLED + READERS).map(open).collect();
        let mut counters: Vec<_> = (0..STALLED + READERS).map(|_| Counter::default()).collect();
        for (call, counter) in stalled.iter_mut().chain(&mut readers).zip(&mut counters) {
            while counter.responses == 0 {
                counter.count(&next(call).await);
            }
        }
        let all = BATCHES * PUTS;
        let mut peak = 0;
        let (stalled_counters, counters) = counters.split_at_mut(STALLED);
        for (number, batch) in batches.into_iter().enumerate() {
            hub.publish(batch);
            for (call, counter) in readers.iter_mut().zip(&mut *counters) {
                while counter.events < (number + 1) * PUTS {
                    let data = tokio::time::timeout(Duration::from_secs(20), next(call)).await;
                    counter.count(&data.expect("active readers should be served"));
                }
            }
            peak = peak.max(hub.queued_bytes());
        }
        assert!(peak <= bound, "{peak} of {bound}");
        assert!(peak > 2 << 20, "{peak}: no stream fell behind");
        for (call, counter) in stalled.iter_mut().zip(stalled_counters) {
            while counter.events < all {
                let data = tokio::time::timeout(Duration::from_secs(20), next(call)).await;
                counter.count(&data.expect("resumed readers should be served"));
            }
        }
        let rest = stalled.iter_mut().chain(&mut readers);
        for call in rest {
            let more = tokio::time::timeout(Duration::ZERO, next(call)).await;
            assert!(more.is_err(), "no event should be duplicated");
        }
    });
    hub.close();
    threads.join();
}
