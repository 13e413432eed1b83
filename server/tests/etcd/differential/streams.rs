//! Random operations on a watch stream with many watchers. Both servers must deliver the same events to each watcher.
//!
//! Each request is confirmed before the next is sent, so both servers process them in the same order. The timing and
//! batching of events may differ, so the events of each watcher are collected and compared once both servers are idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};
use holdfast_proto::etcd::mvccpb::Event;
use holdfast_testkit::from_env;
use rand::Rng;
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use crate::etcd::differential::command::Command;
use crate::etcd::differential::connection::{Connection, Outgoing};
use crate::etcd::differential::generate::Generator;
use crate::etcd::differential::run::runtime;
use crate::etcd::differential::servers::Servers;

/// How long a server may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// A stream that is silent for this long is idle. etcd syncs lagging watchers every 100 ms.
const IDLE_TIMEOUT: Duration = Duration::from_millis(130);
/// Number of steps per pair of streams, and between two comparisons.
const STEPS_PER_STREAM: usize = 250;
const STEPS_PER_ROUND: usize = 25;

/// What a watcher, or the stream itself, received since the last comparison.
#[derive(Clone, Debug, Default, PartialEq)]
struct Received {
    events: Vec<Event>,
    /// Header revision, compact revision and reason.
    canceled: Option<(i64, i64, String)>,
}

/// The watch stream to one server.
struct WatchStream {
    requests: Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    received: BTreeMap<i64, Received>,
    /// The watcher whose last response was a fragment, if the rest has not arrived yet.
    fragmented: Option<i64>,
    violations: Vec<String>,
}

/// The response to a create or cancel request.
#[derive(Clone, Debug, PartialEq)]
struct Confirmation {
    watch_id: i64,
    revision: i64,
    created: bool,
    canceled: bool,
    compact_revision: i64,
    reason: String,
}

impl WatchStream {
    async fn open(connection: &Connection) -> Self {
        let (requests, outgoing) = channel(4);
        let mut watches = holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient::new(
            connection.channel(),
        );
        // etcd sends no headers before its first response, so each stream starts with a watcher.
        let first = union(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "first".into(),
            watch_id: FIRST_WATCH_ID,
            ..WatchCreateRequest::default()
        }));
        requests.send(first).await.unwrap();
        let responses = watches.watch(Request::new(Outgoing(outgoing)));
        let mut stream = Self {
            requests,
            responses: responses.await.unwrap().into_inner(),
            received: BTreeMap::new(),
            fragmented: None,
            violations: Vec::new(),
        };
        stream.next_confirmation().await;
        stream
    }

    async fn send(&mut self, request: RequestUnion) {
        self.requests.send(union(request)).await.unwrap();
    }

    /// Returns the next response, or `None` if none arrives in time.
    async fn next(&mut self, max_wait: Duration) -> Option<WatchResponse> {
        let next = timeout(max_wait, self.responses.message()).await.ok()?;
        Some(next.unwrap().expect("the watch ended unexpectedly"))
    }

    /// Reads up to the next confirmation, collecting the responses before it.
    async fn next_confirmation(&mut self) -> Confirmation {
        loop {
            let Some(response) = self.next(RESPONSE_TIMEOUT).await else {
                panic!("timed out waiting for a confirmation")
            };
            if response.created || (response.canceled && response.compact_revision == 0) {
                return Confirmation {
                    watch_id: response.watch_id,
                    revision: response.header.unwrap_or_default().revision,
                    created: response.created,
                    canceled: response.canceled,
                    compact_revision: response.compact_revision,
                    reason: response.cancel_reason,
                };
            }
            self.record(response);
        }
    }

    fn record(&mut self, response: WatchResponse) {
        let revision = response.header.unwrap_or_default().revision;
        let received = self.received.entry(response.watch_id).or_default();
        let latest = response.events.iter().filter_map(|event| event.kv.as_ref());
        let latest = latest.map(|kv| kv.mod_revision).max().unwrap_or(0);
        if response.canceled {
            let reason = response.cancel_reason;
            received.canceled = Some((revision, response.compact_revision, reason));
        } else if response.events.is_empty() {
            self.violations
                .push(format!("an empty response for {}", response.watch_id));
        } else if latest > revision {
            self.violations
                .push(format!("{latest} in a response at {revision}"));
        }
        if self.fragmented.is_some_and(|id| id != response.watch_id) {
            self.violations
                .push("a response between two fragments".to_owned());
        }
        self.fragmented = response.fragment.then_some(response.watch_id);
        received.events.extend(response.events);
    }

    /// Requests progress. Returns the watch ID, revision and event count of the response.
    async fn progress(&mut self) -> Option<(i64, i64, usize)> {
        self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}))
            .await;
        let response = self.next(IDLE_TIMEOUT).await?;
        let revision = response.header.unwrap_or_default().revision;
        Some((response.watch_id, revision, response.events.len()))
    }

    /// Collects responses until the stream is idle.
    async fn drain(&mut self) {
        while let Some(response) = self.next(IDLE_TIMEOUT).await {
            self.record(response);
        }
    }
}

/// The ID of the watcher that each stream starts with.
const FIRST_WATCH_ID: i64 = i64::MAX;

fn union(request: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(request),
    }
}

/// Removes previous values from Holdfast's events where etcd omitted them because of a compaction. See
/// `docs/reference/etcd-compatibility.md`.
fn without_compacted(etcd: &Received, holdfast: &Received, compacted: i64) -> Received {
    let mut received = holdfast.clone();
    for (event, other) in received.events.iter_mut().zip(&etcd.events) {
        let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        if other.prev_kv.is_none() && revision <= compacted {
            event.prev_kv = None;
        }
    }
    received
}

/// Counts of what happened during a run.
type Stats = BTreeMap<&'static str, usize>;

/// Two servers, a stream to each, and the operations so far.
struct Run {
    generator: Generator,
    connections: [Connection; 2],
    kvs: [KvClient<Channel>; 2],
    streams: [WatchStream; 2],
    /// The active watchers.
    watchers: BTreeSet<i64>,
    /// IDs of the watchers that a compaction has canceled.
    compacted: BTreeSet<i64>,
    /// The operations on these streams, printed on failure.
    history: Vec<String>,
    stats: Stats,
}

impl Run {
    async fn start(seed: u64, servers: &mut Servers) -> Self {
        let (etcd, holdfast) = servers.connect().await;
        let connections = [etcd, holdfast];
        let kvs = [&connections[0], &connections[1]]
            .map(|connection| KvClient::new(connection.channel()));
        let streams = [
            WatchStream::open(&connections[0]).await,
            WatchStream::open(&connections[1]).await,
        ];
        Self {
            generator: Generator::new(seed),
            connections,
            kvs,
            streams,
            watchers: BTreeSet::new(),
            compacted: BTreeSet::new(),
            history: Vec::new(),
            stats: Stats::new(),
        }
    }

    fn count(&mut self, label: &'static str, amount: usize) {
        *self.stats.entry(label).or_default() += amount;
    }

    /// Asserts that both values are equal, printing all operations on failure.
    fn assert_same<T: PartialEq + std::fmt::Debug>(&self, label: &str, etcd: &T, holdfast: &T) {
        assert!(
            etcd == holdfast,
            "{}\n{label} differs\netcd: {etcd:?}\nholdfast: {holdfast:?}",
            self.history.join("\n")
        );
    }

    async fn step(&mut self) {
        match self.generator.rng.random_range(0..100) {
            0..25 => self.create().await,
            25..29 => self.cancel().await,
            _ => self.write().await,
        }
    }

    /// Sends the same request to both servers and compares their confirmations.
    async fn confirm(&mut self, request: RequestUnion) -> Confirmation {
        let mut responses = Vec::new();
        for stream in &mut self.streams {
            stream.send(request.clone()).await;
            responses.push(stream.next_confirmation().await);
        }
        self.assert_same("the confirmation", &responses[0], &responses[1]);
        responses.remove(0)
    }

    async fn create(&mut self) {
        let mut create = self.generator.any_watch();
        create.watch_id = match self.generator.rng.random_range(0..20) {
            0 => -1,
            1 => i64::MIN,
            2..5 => self.generator.rng.random_range(1..30),
            _ => 0,
        };
        if self.generator.compacted > 1 && self.generator.chance(4) {
            create.start_revision = self.generator.compacted - 1;
        }
        // Do not reuse the ID of a watcher that a compaction canceled. See `docs/reference/etcd-compatibility.md`.
        let is_compacted = (1..self.generator.compacted).contains(&create.start_revision);
        if is_compacted || self.compacted.contains(&create.watch_id) {
            create.watch_id = 0;
        }
        self.history.push(format!("{create:?}"));
        let response = self.confirm(RequestUnion::CreateRequest(create)).await;
        if response.canceled {
            self.count("rejected", 1);
        } else {
            self.count("created", 1);
            self.watchers.insert(response.watch_id);
            if is_compacted {
                self.compacted.insert(response.watch_id);
            }
        }
    }

    async fn cancel(&mut self) {
        // A lagging watcher may or may not get its last events when it is canceled, so compare first.
        self.compare().await;
        let ids: Vec<i64> = self.watchers.iter().copied().collect();
        let index = self.generator.rng.random_range(0..ids.len() + 1);
        let watch_id = ids.get(index).copied().unwrap_or(999);
        self.history.push(format!("cancel {watch_id}"));
        let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id });
        if self.watchers.remove(&watch_id) {
            self.confirm(cancel).await;
            self.count("canceled", 1);
        } else {
            for stream in &mut self.streams {
                stream.send(cancel.clone()).await;
            }
        }
    }

    async fn write(&mut self) {
        let command = match self.generator.rng.random_range(0..10) {
            0..5 => Command::Put(self.generator.put()),
            5..7 => Command::DeleteRange(self.generator.delete_range()),
            _ => Command::Txn(self.generator.txn()),
        };
        self.history.push(format!("{command:?}"));
        let mut responses = Vec::new();
        for connection in &mut self.connections {
            responses.push(connection.send(command.clone()).await);
        }
        self.assert_same(
            "the revision",
            &responses[0].revision(),
            &responses[1].revision(),
        );
        self.generator.observe(&command, &responses[0]);
        self.count("writes", 1);
    }

    /// Waits until both streams are idle, and asserts that they delivered the same events.
    async fn compare(&mut self) {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let [etcd, holdfast] = &mut self.streams;
            tokio::join!(etcd.drain(), holdfast.drain());
            let compacted = self.generator.compacted;
            let mut received = self.streams[1].received.clone();
            for (id, etcd) in &self.streams[0].received {
                if let Some(holdfast) = received.get_mut(id) {
                    *holdfast = without_compacted(etcd, holdfast, compacted);
                }
            }
            if self.streams[0].received == received {
                break;
            }
            if Instant::now() > deadline {
                // Print only the first watcher that differs, to keep the output readable.
                let etcd = self.streams[0].received.clone();
                let is_same = |id: &i64| etcd.get(id) == received.get(id);
                let id = etcd.keys().chain(received.keys()).find(|id| !is_same(id));
                let id = id.unwrap();
                let [etcd, holdfast] = [&etcd, &received].map(|received| received.get(id).cloned());
                self.assert_same(&format!("what watcher {id} received"), &etcd, &holdfast);
            }
        }
        for stream in &self.streams {
            assert_eq!(
                stream.violations,
                Vec::<String>::new(),
                "{}",
                self.history.join("\n")
            );
        }
        let received = std::mem::take(&mut self.streams[0].received);
        self.streams[1].received.clear();
        for (id, received) in received {
            self.count("events", received.events.len());
            if received.canceled.is_some() {
                self.count("compacted", 1);
                self.watchers.remove(&id);
                self.compacted.insert(id);
            }
        }
    }

    /// A server reports progress for the whole stream or not at all. In etcd, a watcher without events can lag
    /// unnoticed for a while, so the request is retried if only one server is silent.
    async fn progress(&mut self) {
        // etcd considers a watcher that a compaction canceled to lag forever. See `docs/reference/etcd-compatibility.md`.
        if !self.compacted.is_empty() {
            return;
        }
        self.history.push("progress".to_owned());
        let mut responses = [None, None];
        for _ in 0..20 {
            for (stream, response) in self.streams.iter_mut().zip(&mut responses) {
                if response.is_none() {
                    *response = stream.progress().await;
                }
            }
            if responses[0].is_some() == responses[1].is_some() {
                break;
            }
        }
        let [etcd, holdfast] = responses;
        self.assert_same("the progress", &etcd, &holdfast);
        let label = match etcd {
            Some(_) => "progress",
            None => "no progress",
        };
        self.count(label, 1);
    }

    /// Compacts. Call this only after a comparison, since lagging watchers may be at different revisions on the two
    /// servers.
    async fn compact(&mut self) {
        let oldest = self.generator.compacted.max(1);
        if oldest >= self.generator.revision {
            return;
        }
        let revision = self
            .generator
            .rng
            .random_range(oldest + 1..=self.generator.revision);
        self.history.push(format!("compact {revision}"));
        for kv in &mut self.kvs {
            let compaction = CompactionRequest {
                revision,
                physical: true,
            };
            kv.compact(compaction).await.unwrap();
        }
        self.generator.compacted = revision;
    }

    /// Replaces both streams.
    async fn reopen(&mut self) {
        self.streams = [
            WatchStream::open(&self.connections[0]).await,
            WatchStream::open(&self.connections[1]).await,
        ];
        self.watchers.clear();
        self.compacted.clear();
        self.history.clear();
    }
}

fn episode(seed: u64, steps: usize) -> Stats {
    let mut servers = Servers::start(&[]);
    runtime().block_on(async {
        let mut run = Run::start(seed, &mut servers).await;
        for step in 1..=steps {
            run.step().await;
            if step % STEPS_PER_ROUND == 0 {
                run.compare().await;
                match run.generator.rng.random_range(0..4) {
                    0 => run.compact().await,
                    1 => run.progress().await,
                    _ => {}
                }
            }
            if step % STEPS_PER_STREAM == 0 {
                run.reopen().await;
            }
        }
        run.compare().await;
        run.stats
    })
}

#[test]
fn watchers_of_etcd_and_holdfast_get_the_same_events() {
    let seed = holdfast_testkit::seed();
    let steps = usize::try_from(from_env("WATCH_STEPS").unwrap_or(4_000)).unwrap();
    let pairs = usize::try_from(from_env("PAIRS").unwrap_or(4)).unwrap();
    println!("SEED={seed} WATCH_STEPS={steps}");
    let started = Instant::now();
    let threads: Vec<_> = (0..pairs)
        .map(|pair| {
            let seed = seed.wrapping_mul(1_000_003).wrapping_add(pair as u64);
            std::thread::spawn(move || episode(seed, steps / pairs))
        })
        .collect();
    let mut stats = Stats::new();
    let parts: Vec<_> = threads.into_iter().map(|thread| thread.join()).collect();
    for part in parts {
        let part = part.unwrap_or_else(|_| {
            panic!("watches differ, see above; SEED={seed} WATCH_STEPS={steps} PAIRS={pairs}")
        });
        for (label, count) in part {
            *stats.entry(label).or_default() += count;
        }
    }
    println!("{stats:?} in {:?}: no difference", started.elapsed());
    if steps >= 4_000 {
        for (label, minimum) in [
            ("events", 4_000),
            ("created", 400),
            ("rejected", 50),
            ("canceled", 50),
            ("compacted", 5),
            ("progress", 1),
            ("no progress", 1),
        ] {
            let found = stats.get(label).copied().unwrap_or(0);
            assert!(found >= minimum, "only {found} of {label}: {stats:?}");
        }
    }
}
