//! The load generator: workloads, their parameters, and the results of a run.

pub(crate) mod drive;
pub(crate) mod keep_alive;
pub(crate) mod pacer;
mod partition;
pub(crate) mod timed;
pub(crate) mod unary;
pub(crate) mod watch;

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::ValueEnum;
use clap::builder::PossibleValue;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};
use tokio::runtime::Builder;

use crate::args::{self, reject_if};
use crate::latency::Latency;
use crate::load::drive::{ConnectionSpec, RunControl, Schedule};
use crate::load::watch::WatchPattern;
use crate::process::Usage;
use crate::wire::{self, Endpoint, Method, Request};

/// Overrides the defaults of a workload.
#[derive(clap::Args)]
pub(crate) struct PlanArgs {
    /// Operations per second, or puts per second in watch workloads; 0 for no limit
    #[arg(long, value_name = "N", value_parser = args::non_negative)]
    rate: Option<f64>,
    /// Duration of the run (default: 10)
    #[arg(long, value_parser = args::seconds)]
    pub(crate) seconds: Option<Duration>,
    /// Number of distinct keys or leases
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1 << 32))]
    keys: Option<u64>,
    /// Size of each value
    #[arg(long, value_name = "BYTES")]
    value_size: Option<usize>,
    /// Number of connections
    #[arg(long, value_name = "N", value_parser = args::at_least::<usize>(1))]
    connections: Option<usize>,
    /// Concurrent requests per connection, or the number of writers in watch workloads
    #[arg(long, value_name = "N", value_parser = args::at_least::<usize>(1))]
    in_flight: Option<usize>,
}

/// The operation that each worker repeats during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workload {
    /// Puts to random keys.
    Put,
    /// Puts from a single client, one at a time.
    PutLone,
    /// Creates new keys in sequence.
    Create,
    /// Kubernetes' update transaction. Each worker owns a disjoint set of keys.
    Update,
    /// Linearizable gets of random keys.
    Get,
    /// Serializable gets of random keys.
    GetSerializable,
    /// Kubernetes' paginated list, with 500 keys per page. One operation is one page.
    ListPages,
    /// Lists all keys in one response.
    ListAll,
    /// Watchers on one prefix, with writers at full speed. One operation is one event delivered to one watcher. With
    /// few writers each event gets its own response; 64 writers allow every server to batch.
    Watch,
    /// Like `Watch`, but with puts at a fixed rate, to measure event latency.
    WatchPaced,
    /// Like `Watch`, with one watcher per stream.
    WatchStreams,
    /// Like `Watch`, with one watcher and one stream per connection.
    WatchConnections,
    /// Each watcher watches its own key. One operation is one put.
    WatchKeys,
    /// Memory and CPU usage of idle watchers and streams.
    WatchIdle,
    /// Progress requests, concurrent with puts at a fixed rate.
    WatchProgress,
    /// Some watchers pause reading while others continue.
    WatchLag,
    /// Lease keep-alives. One operation is one renewal.
    KeepAlive,
    /// Puts every key once, in order.
    Fill,
}

/// Kubernetes' default page size.
const PAGE_SIZE: u64 = 500;

impl Workload {
    /// All workloads, in report order.
    pub(crate) const ALL: [Workload; 18] = [
        Workload::Put,
        Workload::PutLone,
        Workload::Create,
        Workload::Update,
        Workload::Get,
        Workload::GetSerializable,
        Workload::ListPages,
        Workload::ListAll,
        Workload::Watch,
        Workload::WatchPaced,
        Workload::WatchStreams,
        Workload::WatchConnections,
        Workload::WatchKeys,
        Workload::WatchIdle,
        Workload::WatchProgress,
        Workload::WatchLag,
        Workload::KeepAlive,
        Workload::Fill,
    ];

    /// The name on the command line and in results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Workload::Put => "put",
            Workload::PutLone => "put-lone",
            Workload::Create => "create",
            Workload::Update => "update",
            Workload::Get => "get",
            Workload::GetSerializable => "get-serializable",
            Workload::ListPages => "list-500",
            Workload::ListAll => "list-10000",
            Workload::Watch => "watch",
            Workload::WatchPaced => "watch-paced",
            Workload::WatchStreams => "watch-streams",
            Workload::WatchConnections => "watch-connections",
            Workload::WatchKeys => "watch-keys",
            Workload::WatchIdle => "watch-idle",
            Workload::WatchProgress => "watch-progress",
            Workload::WatchLag => "watch-lag",
            Workload::KeepAlive => "keep-alive",
            Workload::Fill => "fill",
        }
    }

    /// Returns the workload's key prefix. Prefixes are disjoint, so that several workloads can run on one server.
    pub(crate) fn prefix(self) -> String {
        format!("/bench/{}/", self.name())
    }

    /// Whether the keys must exist before the run.
    fn reads_keys(self) -> bool {
        matches!(
            self,
            Workload::Update
                | Workload::Get
                | Workload::GetSerializable
                | Workload::ListPages
                | Workload::ListAll
        )
    }

    /// Whether the recorded latency is per operation. Most watch workloads only record the latency of puts.
    pub(crate) fn has_latency(self) -> bool {
        !matches!(
            self,
            Workload::Watch | Workload::WatchStreams | Workload::WatchConnections
        )
    }
}

impl ValueEnum for Workload {
    fn value_variants<'a>() -> &'a [Workload] {
        &Workload::ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.name()))
    }
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) workload: Workload,
    /// One server or all members of a cluster. Connections are assigned round-robin.
    pub(crate) endpoints: Vec<Endpoint>,
    /// The server processes, whose resource usage is summed.
    pub(crate) pids: Vec<u32>,
    pub(crate) connections: usize,
    /// Concurrent requests per connection. In watch workloads, the number of writers, which use separate connections.
    pub(crate) in_flight: usize,
    /// The prefix of all keys.
    pub(crate) prefix: String,
    /// The number of distinct keys or leases.
    pub(crate) keys: u64,
    /// In bytes.
    pub(crate) value_size: usize,
    /// Unmeasured time before the measurement.
    pub(crate) warm_up: Duration,
    /// Measured time.
    pub(crate) duration: Duration,
    /// Load generator threads.
    pub(crate) threads: usize,
    /// Watch streams, spread over the connections.
    pub(crate) streams: usize,
    /// Watchers, spread over the streams.
    pub(crate) watchers: usize,
    pub(crate) watch_pattern: WatchPattern,
    /// The operations that run alongside the watchers. If empty, puts to random keys.
    pub(crate) mix: Vec<MixEntry>,
    /// Operations per second (in watch workloads, of the writers), or `None` for no limit.
    pub(crate) rate: Option<f64>,
}

/// One component of a mixed workload.
#[derive(Clone, Debug)]
pub(crate) struct MixEntry {
    /// The range of key numbers.
    pub(crate) keys: Range<u64>,
    /// The value size for Kubernetes-style updates, or `None` for Kubernetes-style paginated lists.
    pub(crate) value_size: Option<usize>,
    /// Operations per second. Only the ratio to the other entries matters.
    pub(crate) rate: f64,
}

impl Plan {
    /// Returns the default plan for a workload.
    pub(crate) fn new(workload: Workload, endpoints: Vec<Endpoint>) -> Plan {
        let (connections, in_flight, keys, value_size) = match workload {
            Workload::Put | Workload::Create => (16, 8, 100_000, 256),
            Workload::PutLone => (1, 1, 10_000, 256),
            Workload::Update => (16, 8, 10_240, 1024),
            Workload::Get => (16, 8, 10_000, 256),
            Workload::GetSerializable => (64, 16, 10_000, 256),
            Workload::ListPages => (8, 1, 10_000, 1024),
            Workload::ListAll => (4, 1, 10_000, 1024),
            Workload::Watch | Workload::WatchStreams => (10, 64, 1_000, 256),
            Workload::WatchPaced | Workload::WatchLag => (10, 8, 1_000, 256),
            Workload::WatchConnections => (100, 64, 1_000, 256),
            Workload::WatchKeys => (10, 128, 10_000, 256),
            Workload::WatchIdle => (10, 1, 1, 1),
            Workload::WatchProgress => (2, 16, 1_000, 256),
            Workload::KeepAlive => (16, 8, 10_000, 0),
            Workload::Fill => (16, 8, 500_000, 256),
        };
        let (streams, watchers) = match workload {
            Workload::WatchStreams => (1_000, 1_000),
            Workload::WatchConnections => (100, 100),
            Workload::WatchKeys => (100, 10_000),
            Workload::WatchIdle => (100, 100_000),
            Workload::WatchProgress => (10, 10),
            _ => (100, 1_000),
        };
        let rate = match workload {
            Workload::WatchPaced => Some(100.0),
            Workload::WatchProgress => Some(1_000.0),
            Workload::WatchLag => Some(200.0),
            _ => None,
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Plan {
            workload,
            endpoints,
            pids: Vec::new(),
            connections,
            in_flight,
            prefix: workload.prefix(),
            keys,
            value_size,

            warm_up: Duration::from_secs(1),
            duration: Duration::from_secs(10),
            threads: (cores / 2).clamp(1, 4),
            streams,
            watchers,
            watch_pattern: match workload {
                Workload::WatchKeys | Workload::WatchIdle => WatchPattern::OwnKey,
                _ => WatchPattern::All,
            },
            mix: Vec::new(),
            rate,
        }
    }

    /// Applies the overrides from the command line.
    pub(crate) fn adjust(&mut self, args: &PlanArgs) -> Result<()> {
        reject_if(
            self.workload == Workload::KeepAlive && args.value_size.is_some(),
            "--value-size does not apply to leases",
        )?;
        set(&mut self.connections, args.connections);
        set(&mut self.in_flight, args.in_flight);
        set(&mut self.keys, args.keys);
        set(&mut self.value_size, args.value_size);
        set(&mut self.duration, args.seconds);
        if let Some(rate) = args.rate {
            self.rate = (rate > 0.0).then_some(rate);
        }
        let clients = self.connections * self.in_flight;
        reject_if(
            self.workload == Workload::Update && self.keys < clients as u64,
            format!(
                "--keys must be at least {clients}, one for each of --connections times --in-flight"
            ),
        )?;
        let scheduled = self.rate.map(|rate| rate * self.duration.as_secs_f64());
        reject_if(
            scheduled.is_some_and(|operations| operations < 1.0),
            "--rate and --seconds schedule less than one operation",
        )
    }

    /// Shortens the run to a one-second smoke test with fewer keys and watchers.
    pub(crate) fn shorten(&mut self) {
        self.keys = self.keys.min(10_000);
        self.warm_up = Duration::from_millis(200);
        self.duration = Duration::from_secs(1);
        self.streams = self.streams.div_ceil(10);
        self.watchers = self.watchers.div_ceil(10);
        if self.workload == Workload::WatchKeys {
            self.keys = self.watchers as u64;
        }
    }

    /// Returns the connections for workloads that spread their workers evenly.
    fn connection_specs(&self) -> Vec<ConnectionSpec> {
        let workers = std::iter::repeat_n(self.in_flight, self.connections);
        ConnectionSpec::round_robin(&self.endpoints, workers)
    }
}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    #[serde(rename = "work")]
    pub(crate) workload: String,
    pub(crate) connections: usize,
    pub(crate) in_flight: usize,
    pub(crate) keys: u64,
    pub(crate) value_size: usize,
    /// Duration of the measurement window.
    pub(crate) seconds: f64,
    /// Operations completed in the measurement window. All succeeded, because any failure aborts the run.
    pub(crate) operations: u64,
    /// Operations per second.
    pub(crate) per_second: f64,
    /// Operation latency. In watch workloads without a rate, the latency of the puts, excluding event delivery.
    pub(crate) latency: Latency,
    /// Server CPU time per operation, if the server's process IDs are known.
    pub(crate) server_cpu_us: Option<f64>,
    /// Bytes that the servers wrote to storage per operation, if known.
    pub(crate) server_written_bytes: Option<f64>,
    /// Resource usage at the end of the run, summed over all members.
    pub(crate) server: Option<Usage>,
    /// Load generator CPU time per operation.
    pub(crate) generator_cpu_us: f64,
    /// Only for watch workloads.
    pub(crate) watch: Option<Fanout>,
    /// Only for `watch-idle`.
    pub(crate) idle: Option<Idle>,
    /// Only for `watch-lag`.
    pub(crate) lag: Option<Lag>,
}

/// Event delivery statistics.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Fanout {
    /// Watch streams.
    pub(crate) streams: usize,
    /// Watchers on all streams.
    pub(crate) watchers: usize,
    /// Revisions written.
    pub(crate) puts: u64,
    /// Mean number of events in a response.
    pub(crate) events_per_response: f64,
    /// Latency of the puts, excluding event delivery.
    pub(crate) put_latency: Latency,
    /// Latency of the reads in a mixed workload.
    pub(crate) read_latency: Latency,
}

/// Resource usage of idle watchers and streams.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Idle {
    /// Watchers that share a few streams.
    pub(crate) watchers: usize,
    /// Resident memory added per watcher.
    pub(crate) bytes_per_watcher: f64,
    /// Streams with one watcher each.
    pub(crate) streams: usize,
    /// Resident memory added per stream.
    pub(crate) bytes_per_stream: f64,
    /// Server CPU with only the connections open, in percent of one core.
    pub(crate) cpu_percent_connected: f64,
    /// Server CPU after the watchers were added.
    pub(crate) cpu_percent_with_watchers: f64,
    /// Server CPU after the streams were added as well.
    pub(crate) cpu_percent_with_streams: f64,
}

/// The effect of watchers that pause reading.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lag {
    /// Growth of the server's resident memory during the pause.
    pub(crate) rss_growth_kib: i64,
    /// Time from resuming until all missed events were received.
    pub(crate) caught_up_seconds: f64,
    /// Event latency of the other watchers before the pause.
    pub(crate) others_before: Latency,
    /// Event latency of the other watchers during the pause.
    #[serde(rename = "others_meanwhile")]
    pub(crate) others_during: Latency,
}

/// Overwrites `target` if `value` is set.
pub(crate) fn set<T>(target: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *target = value;
    }
}

/// Executes a plan. Any failed operation fails the run.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    let counts = [
        plan.connections,
        plan.in_flight,
        plan.threads,
        plan.streams,
        plan.watchers,
    ];
    ensure!(!plan.endpoints.is_empty(), "a run needs a server");
    ensure!(
        counts.iter().all(|count| *count > 0),
        "every count of a run must be at least 1"
    );
    ensure!(
        (1..=1 << 32).contains(&plan.keys),
        "a run needs between 1 and 2^32 keys"
    );
    let mut revisions = Vec::new();
    if plan.workload.reads_keys() {
        revisions = unary::fill(plan)?.1;
    }
    catch_up(plan)?;
    match plan.workload {
        Workload::Fill => Ok(unary::fill(plan)?.0),
        Workload::Watch
        | Workload::WatchPaced
        | Workload::WatchStreams
        | Workload::WatchConnections
        | Workload::WatchKeys => watch::run(plan),
        Workload::WatchIdle => watch::idle::run(plan),
        Workload::WatchProgress => watch::progress::run(plan),
        Workload::WatchLag => watch::lag::run(plan),
        Workload::KeepAlive => keep_alive::run(plan),
        _ => unary::run(plan, &revisions),
    }
}

/// A snapshot of the resource usage of the server and the load generator.
pub(crate) struct Sample {
    server: Option<Usage>,
    generator: Usage,
}

impl Sample {
    pub(crate) fn take(plan: &Plan) -> Result<Sample> {
        Ok(Sample {
            server: Usage::for_pids(&plan.pids)?,
            generator: Usage::for_self()?,
        })
    }
}

/// Starts the workers, and samples resource usage at both ends of the measurement window. Called by the coordinator.
fn measure(plan: &Plan, control: &RunControl) -> Result<(Sample, Sample)> {
    let start = Instant::now() + plan.warm_up;
    let stop = start + plan.duration;
    control.begin(Schedule { start, stop });
    control.sleep_until(start)?;
    let before = Sample::take(plan)?;
    control.sleep_until(stop)?;
    Ok((before, Sample::take(plan)?))
}

/// Computes the outcome of a run from its start and end samples.
pub(crate) fn outcome(
    plan: &Plan,
    span: Duration,
    operations: u64,
    latency: Latency,
    samples: (Sample, Sample),
) -> Outcome {
    let (before, after) = samples;
    let per_operation = |from: &Usage, to: &Usage| {
        (to.cpu_seconds - from.cpu_seconds) * 1e6 / (operations.max(1) as f64)
    };
    let server_cpu_us = before
        .server
        .as_ref()
        .zip(after.server.as_ref())
        .map(|(from, to)| per_operation(from, to));
    let written = |sample: &Sample| sample.server.as_ref()?.written_bytes;
    let written = written(&before).zip(written(&after));
    Outcome {
        workload: plan.workload.name().to_owned(),
        connections: plan.connections,
        in_flight: plan.in_flight,
        keys: plan.keys,
        value_size: plan.value_size,
        seconds: span.as_secs_f64(),
        operations,
        per_second: operations as f64 / span.as_secs_f64(),
        latency,
        server_cpu_us,
        server_written_bytes: written
            .map(|(from, to)| to.saturating_sub(from) as f64 / operations.max(1) as f64),
        server: after.server,
        generator_cpu_us: per_operation(&before.generator, &after.generator),
        watch: None,
        idle: None,
        lag: None,
    }
}

/// Waits until every member has applied all acknowledged writes, so that serializable reads see them and new watchers
/// receive no events for them.
fn catch_up(plan: &Plan) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    for endpoint in &plan.endpoints {
        runtime.block_on(get_first(*endpoint, &plan.prefix))?;
    }
    Ok(())
}

/// Reads the first key of the `fill` workload linearizably, and returns the number of keys found, 0 or 1.
pub(crate) async fn probe(endpoint: Endpoint) -> Result<u32> {
    get_first(endpoint, &Workload::Fill.prefix()).await
}

async fn get_first(endpoint: Endpoint, prefix: &str) -> Result<u32> {
    let mut channel = wire::connect(endpoint).await?;
    let method = Method::new(endpoint, unary::RANGE)?;
    let request = Request::get(prefix, false).fill(0, 0, &mut SmallRng::seed_from_u64(0));
    Ok(channel.call(&method, request).await?.counts[2])
}
