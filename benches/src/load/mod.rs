//! One closed-loop run against one server: what to do, how long, and what it cost.

pub(crate) mod drive;
pub(crate) mod flow;
pub(crate) mod keep_alive;
pub(crate) mod pace;
mod share;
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

use crate::cli::{self, reject_if};
use crate::cluster::{self, ConnectionArgs};
use crate::console;
use crate::latency::Latency;
use crate::load::drive::{Link, Schedule, Signals};
use crate::load::watch::Watched;
use crate::process::Usage;
use crate::wire::{self, Endpoint, Method, Request};

/// Options of `load`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The workload to run
    #[arg(long)]
    workload: Work,
    /// Unmeasured time before the run (default: 1)
    #[arg(long, value_name = "SECONDS", value_parser = cli::seconds)]
    warm_up: Option<Duration>,
    /// Load generator threads (default: half of the cores, at most 4)
    #[arg(long, value_name = "N", value_parser = cli::at_least::<usize>(1))]
    threads: Option<usize>,
    /// Watch streams, in watch workloads
    #[arg(long, value_name = "N", value_parser = cli::at_least::<usize>(1))]
    streams: Option<usize>,
    /// Watchers on all streams together, in watch workloads
    #[arg(long, value_name = "N", value_parser = cli::at_least::<usize>(1))]
    watchers: Option<usize>,
    /// Use ConfigMaps through the Kubernetes API of an empty node, whose HTTP URL is in --endpoints. Supports create,
    /// update, get, list-10000, watch-streams and fill
    #[arg(long)]
    api: bool,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Overrides the defaults of a workload.
#[derive(clap::Args)]
pub(crate) struct PlanArgs {
    /// Operations per second, or puts per second in watch workloads; 0 for no limit
    #[arg(long, value_name = "N", value_parser = cli::non_negative)]
    rate: Option<f64>,
    /// Duration of the run (default: 10)
    #[arg(long, value_parser = cli::seconds)]
    seconds: Option<Duration>,
    /// Number of distinct keys or leases
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1 << 32))]
    keys: Option<u64>,
    /// Size of each value
    #[arg(long, value_name = "BYTES")]
    value_size: Option<usize>,
    /// Number of connections
    #[arg(long, value_name = "N", value_parser = cli::at_least::<usize>(1))]
    connections: Option<usize>,
    /// Concurrent requests per connection, or the number of writers in watch workloads
    #[arg(long, value_name = "N", value_parser = cli::at_least::<usize>(1))]
    in_flight: Option<usize>,
}

/// What every worker of a run does, over and over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Puts to random keys.
    Put,
    /// The same by one client, one at a time.
    PutLone,
    /// New keys, one after the other.
    Create,
    /// Kubernetes' update transaction on keys that the worker alone writes.
    Update,
    /// Linearizable gets of random keys.
    Get,
    /// The same without a read barrier.
    GetSerializable,
    /// Kubernetes' paged list, 500 keys a page; an operation is a page.
    ListPages,
    /// All keys in one answer.
    ListAll,
    /// Watchers of one prefix while writers put as fast as they can; an operation is an event delivered to a
    /// watcher. With few writers every event is a response of its own; with 64 all servers get to batch.
    Watch,
    /// The same at a fixed rate: how late the events come.
    WatchPaced,
    /// One watcher on each stream.
    WatchStreams,
    /// One watcher and one stream on each connection.
    WatchConnections,
    /// Every watcher has a key of its own; an operation is a put.
    WatchKeys,
    /// Idle watchers and idle streams: how much memory and CPU they take.
    WatchIdle,
    /// Progress requests on streams beside puts at a fixed rate.
    WatchProgress,
    /// Watchers that stop reading for a while, beside others that do not.
    WatchLag,
    /// Leases kept alive; an operation is one renewal of one lease.
    KeepAlive,
    /// Puts every key once, in order.
    Fill,
}

/// Keys of a page, as Kubernetes asks for them.
const PAGE: u64 = 500;

impl Work {
    /// All works, in the order of reports.
    pub(crate) const ALL: [Work; 18] = [
        Work::Put,
        Work::PutLone,
        Work::Create,
        Work::Update,
        Work::Get,
        Work::GetSerializable,
        Work::ListPages,
        Work::ListAll,
        Work::Watch,
        Work::WatchPaced,
        Work::WatchStreams,
        Work::WatchConnections,
        Work::WatchKeys,
        Work::WatchIdle,
        Work::WatchProgress,
        Work::WatchLag,
        Work::KeepAlive,
        Work::Fill,
    ];

    /// The name on the command line and in results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Work::Put => "put",
            Work::PutLone => "put-lone",
            Work::Create => "create",
            Work::Update => "update",
            Work::Get => "get",
            Work::GetSerializable => "get-serializable",
            Work::ListPages => "list-500",
            Work::ListAll => "list-10000",
            Work::Watch => "watch",
            Work::WatchPaced => "watch-paced",
            Work::WatchStreams => "watch-streams",
            Work::WatchConnections => "watch-connections",
            Work::WatchKeys => "watch-keys",
            Work::WatchIdle => "watch-idle",
            Work::WatchProgress => "watch-progress",
            Work::WatchLag => "watch-lag",
            Work::KeepAlive => "keep-alive",
            Work::Fill => "fill",
        }
    }

    /// Keys of different works do not mix, so that several can run on one server.
    pub(crate) fn prefix(self) -> String {
        format!("/bench/{}/", self.name())
    }

    /// Whether the keys must exist before the run.
    fn reads_keys(self) -> bool {
        matches!(
            self,
            Work::Update | Work::Get | Work::GetSerializable | Work::ListPages | Work::ListAll
        )
    }

    /// Whether the resource API can do it, too.
    fn is_for_objects(self) -> bool {
        matches!(
            self,
            Work::Create
                | Work::Update
                | Work::Get
                | Work::ListAll
                | Work::WatchStreams
                | Work::Fill
        )
    }

    /// Whether latencies are of operations: the writers of most watch works do not wait for deliveries.
    pub(crate) fn has_latency(self) -> bool {
        !matches!(
            self,
            Work::Watch | Work::WatchStreams | Work::WatchConnections
        )
    }
}

impl ValueEnum for Work {
    fn value_variants<'a>() -> &'a [Work] {
        &Work::ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.name()))
    }
}

/// All figures of a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// What to do.
    pub(crate) work: Work,
    /// The server, or all members of a cluster; connections go to each in turn.
    pub(crate) endpoints: Vec<Endpoint>,
    /// The processes to measure, as one.
    pub(crate) pids: Vec<u32>,
    /// Connections that share the work.
    pub(crate) connections: usize,
    /// Requests in flight on each; with watchers, the number of writers, which have connections of their own.
    pub(crate) in_flight: usize,
    /// What all keys begin with.
    pub(crate) prefix: String,
    /// Different keys, or leases.
    pub(crate) keys: u64,
    /// Bytes of a value.
    pub(crate) value_size: usize,
    /// Whether clients use the resource API, where a key is a ConfigMap.
    pub(crate) is_api: bool,
    /// Unmeasured time before.
    pub(crate) warm_up: Duration,
    /// Measured time.
    pub(crate) duration: Duration,
    /// Threads of the generator.
    pub(crate) threads: usize,
    /// Watch streams, spread over the connections.
    pub(crate) streams: usize,
    /// Watchers, spread over the streams.
    pub(crate) watchers: usize,
    /// Who watches what.
    pub(crate) watched: Watched,
    /// What is done beside watchers, unless it is only puts to any key.
    pub(crate) mix: Vec<Portion>,
    /// Operations a second, or puts beside watchers; `None` for as many as possible.
    pub(crate) rate: Option<f64>,
}

/// One kind of operations beside watchers.
#[derive(Clone, Debug)]
pub(crate) struct Portion {
    /// The numbers of its keys.
    pub(crate) keys: Range<u64>,
    /// Bytes of the values that it puts, as Kubernetes does; without one, it reads pages as Kubernetes does.
    pub(crate) value_size: Option<usize>,
    /// Operations a second. What counts is the share of all.
    pub(crate) rate: f64,
}

impl Plan {
    /// The default plan of a work.
    pub(crate) fn new(work: Work, endpoints: Vec<Endpoint>) -> Plan {
        let (connections, in_flight, keys, value_size) = match work {
            Work::Put | Work::Create => (16, 8, 100_000, 256),
            Work::PutLone => (1, 1, 10_000, 256),
            Work::Update => (16, 8, 10_240, 1024),
            Work::Get => (16, 8, 10_000, 256),
            Work::GetSerializable => (64, 16, 10_000, 256),
            Work::ListPages => (8, 1, 10_000, 1024),
            Work::ListAll => (4, 1, 10_000, 1024),
            Work::Watch | Work::WatchStreams => (10, 64, 1_000, 256),
            Work::WatchPaced | Work::WatchLag => (10, 8, 1_000, 256),
            Work::WatchConnections => (100, 64, 1_000, 256),
            Work::WatchKeys => (10, 128, 10_000, 256),
            Work::WatchIdle => (10, 1, 1, 1),
            Work::WatchProgress => (2, 16, 1_000, 256),
            Work::KeepAlive => (16, 8, 10_000, 0),
            Work::Fill => (16, 8, 500_000, 256),
        };
        let (streams, watchers) = match work {
            Work::WatchStreams => (1_000, 1_000),
            Work::WatchConnections => (100, 100),
            Work::WatchKeys => (100, 10_000),
            Work::WatchIdle => (100, 100_000),
            Work::WatchProgress => (10, 10),
            _ => (100, 1_000),
        };
        let rate = match work {
            Work::WatchPaced => Some(100.0),
            Work::WatchProgress => Some(1_000.0),
            Work::WatchLag => Some(200.0),
            _ => None,
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Plan {
            work,
            endpoints,
            pids: Vec::new(),
            connections,
            in_flight,
            prefix: work.prefix(),
            keys,
            value_size,
            is_api: false,
            warm_up: Duration::from_secs(1),
            duration: Duration::from_secs(10),
            threads: (cores / 2).clamp(1, 4),
            streams,
            watchers,
            watched: match work {
                Work::WatchKeys | Work::WatchIdle => Watched::OwnKey,
                _ => Watched::All,
            },
            mix: Vec::new(),
            rate,
        }
    }

    /// Applies the overrides from the command line.
    pub(crate) fn adjust(&mut self, args: &PlanArgs) -> Result<()> {
        reject_if(
            self.work == Work::KeepAlive && args.value_size.is_some(),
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
            self.work == Work::Update && self.keys < clients as u64,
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

    /// Shortens the run to a second, with fewer keys and watchers: enough to see that it works.
    pub(crate) fn shorten(&mut self) {
        self.keys = self.keys.min(10_000);
        self.warm_up = Duration::from_millis(200);
        self.duration = Duration::from_secs(1);
        self.streams = self.streams.div_ceil(10);
        self.watchers = self.watchers.div_ceil(10);
        if self.work == Work::WatchKeys {
            self.keys = self.watchers as u64;
        }
    }

    /// The connections of works that share them evenly.
    fn links(&self) -> Vec<Link> {
        let workers = std::iter::repeat_n(self.in_flight, self.connections);
        Link::in_turn(&self.endpoints, workers)
    }
}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// Name of the work.
    pub(crate) work: String,
    /// As planned.
    pub(crate) connections: usize,
    /// As planned.
    pub(crate) in_flight: usize,
    /// As planned.
    pub(crate) keys: u64,
    /// As planned.
    pub(crate) value_size: usize,
    /// Length of the measured part.
    pub(crate) seconds: f64,
    /// Operations that ended in the measured part. None failed, because a failure ends the run.
    pub(crate) operations: u64,
    /// Operations per second.
    pub(crate) per_second: f64,
    /// Latency of operations; in watch works without a rate, of the writers' puts, which do not wait for deliveries.
    pub(crate) latency: Latency,
    /// Server CPU per operation, if its process was given.
    pub(crate) server_cpu_us: Option<f64>,
    /// The server's memory at the end, or that of all members.
    pub(crate) server: Option<Usage>,
    /// The generator's own CPU per operation.
    pub(crate) generator_cpu_us: f64,
    /// Only with watchers.
    pub(crate) watch: Option<Fanout>,
    /// Only for `watch-idle`.
    pub(crate) idle: Option<Idle>,
    /// Only for `watch-lag`.
    pub(crate) lag: Option<Lag>,
}

/// How events reached the watchers.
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
    /// Latency of the puts, which do not wait for deliveries.
    pub(crate) put_latency: Latency,
    /// Latency of reads between the puts, if there are any.
    pub(crate) read_latency: Latency,
}

/// What idle watchers and idle streams take.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Idle {
    /// Watchers on few streams.
    pub(crate) watchers: usize,
    /// Resident memory that they added, for each.
    pub(crate) bytes_per_watcher: f64,
    /// Streams with one watcher each.
    pub(crate) streams: usize,
    /// Resident memory that they added, for each.
    pub(crate) bytes_per_stream: f64,
    /// CPU of the server with connections alone, of one core.
    pub(crate) cpu_percent_connected: f64,
    /// The same with the watchers.
    pub(crate) cpu_percent_with_watchers: f64,
    /// The same with the streams, too.
    pub(crate) cpu_percent_with_streams: f64,
}

/// The cost of watchers that did not read for a while.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lag {
    /// Growth of the server's resident memory while they did not read.
    pub(crate) rss_growth_kib: i64,
    /// From when they read again until they had all that they had missed.
    pub(crate) caught_up_seconds: f64,
    /// Latency of deliveries to the other watchers before.
    pub(crate) others_before: Latency,
    /// The same while the watchers did not read.
    pub(crate) others_meanwhile: Latency,
}

pub(crate) fn main(args: &Args) -> Result<()> {
    let work = args.workload;
    reject_if(
        !work.name().starts_with("watch") && args.streams.or(args.watchers).is_some(),
        "--streams and --watchers only apply to watch workloads",
    )?;
    reject_if(
        work == Work::Fill && args.warm_up.or(args.plan.seconds).is_some(),
        "--warm-up and --seconds do not apply to fill, which writes every key once",
    )?;
    let mut plan = Plan::new(work, cluster::endpoints(&args.connection)?);
    set(&mut plan.pids, args.connection.pid.clone());
    set(&mut plan.warm_up, args.warm_up);
    set(&mut plan.threads, args.threads);
    set(&mut plan.streams, args.streams);
    set(&mut plan.watchers, args.watchers);
    plan.is_api = args.api;
    plan.adjust(&args.plan)?;
    let outcome = run(&plan)?;
    console::print(serde_json::to_string_pretty(&outcome)?)
}

fn set<T>(place: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *place = given;
    }
}

/// Carries a plan out. An error of any single operation fails the run.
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
    ensure!(
        !plan.is_api || plan.work.is_for_objects(),
        "`{}` does not work with the resource API",
        plan.work.name()
    );
    let mut revisions = Vec::new();
    // Watchers of the resource API expect changes of objects that exist, and no new objects.
    if plan.work.reads_keys() || (plan.is_api && plan.work == Work::WatchStreams) {
        revisions = unary::fill(plan)?.1;
    }
    if !plan.is_api {
        catch_up(plan)?;
    }
    match plan.work {
        Work::Fill => Ok(unary::fill(plan)?.0),
        Work::Watch
        | Work::WatchPaced
        | Work::WatchStreams
        | Work::WatchConnections
        | Work::WatchKeys => watch::run(plan, &revisions),
        Work::WatchIdle => watch::idle::run(plan),
        Work::WatchProgress => watch::progress::run(plan),
        Work::WatchLag => watch::lag::run(plan),
        Work::KeepAlive => keep_alive::run(plan),
        _ => unary::run(plan, &revisions),
    }
}

/// Server and generator at one moment.
pub(crate) struct Sample {
    server: Option<Usage>,
    generator: Usage,
}

impl Sample {
    pub(crate) fn take(plan: &Plan) -> Result<Sample> {
        Ok(Sample {
            server: Usage::of_all(&plan.pids)?,
            generator: Usage::of_self()?,
        })
    }
}

/// Conductor: lets the workers begin, and takes a sample at the start and at the end of the measured part.
fn measure(plan: &Plan, signals: &Signals) -> Result<(Sample, Sample)> {
    let start = Instant::now() + plan.warm_up;
    let stop = start + plan.duration;
    signals.begin(Schedule { start, stop });
    signals.sleep_until(start)?;
    let before = Sample::take(plan)?;
    signals.sleep_until(stop)?;
    Ok((before, Sample::take(plan)?))
}

/// Puts together what happened between two samples.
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
    Outcome {
        work: plan.work.name().to_owned(),
        connections: plan.connections,
        in_flight: plan.in_flight,
        keys: plan.keys,
        value_size: plan.value_size,
        seconds: span.as_secs_f64(),
        operations,
        per_second: operations as f64 / span.as_secs_f64(),
        latency,
        server_cpu_us,
        server: after.server,
        generator_cpu_us: per_operation(&before.generator, &after.generator),
        watch: None,
        idle: None,
        lag: None,
    }
}

/// Returns when every member has applied what was acknowledged before: then any can answer a read without a barrier, and a
/// new watcher gets no event of that.
fn catch_up(plan: &Plan) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    for endpoint in &plan.endpoints {
        runtime.block_on(get_first(*endpoint, &plan.prefix))?;
    }
    Ok(())
}

/// Gets the first key of a fill, linearizably; answers with the number of keys found, 0 or 1.
pub(crate) async fn probe(endpoint: Endpoint) -> Result<u32> {
    get_first(endpoint, &Work::Fill.prefix()).await
}

async fn get_first(endpoint: Endpoint, prefix: &str) -> Result<u32> {
    let mut channel = wire::connect(endpoint).await?;
    let method = Method::new(endpoint, unary::RANGE)?;
    let request = Request::get(prefix, false).fill(0, 0, &mut SmallRng::seed_from_u64(0));
    Ok(channel.call(&method, request).await?.counts[2])
}
