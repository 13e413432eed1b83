//! The parts of a scale run, each on a fresh server.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use rand::Rng as _;
use rand::rngs::SmallRng;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Settings, dir_size, ensure_keys};
use crate::latency::Histogram;
use crate::load::timed::{self, RequestFactory, TimeSeries, TimedLoad};
use crate::load::unary::{self, PUT, RANGE};
use crate::load::{Plan, Workload};
use crate::process::Usage;
use crate::report::plot::{Axis, Curve, Plot};
use crate::servers::Server;
use crate::wire::{AdminClient, Request, ResponseSummary};

const MIB: f64 = (1 << 20) as f64;

fn plan(server: &Server, workload: Workload, keys: u64, value_size: usize) -> Plan {
    Plan {
        keys,
        value_size,
        pids: vec![server.pid()],
        prefix: Workload::Fill.prefix(),
        ..Plan::new(workload, vec![server.endpoint()])
    }
}

/// Fills the server with the keys `0..keys`.
pub(super) fn fill(server: &Server, keys: u64, value_size: usize) -> Result<Value> {
    let (outcome, _) = unary::fill(&plan(server, Workload::Fill, keys, value_size))?;
    Ok(json!({
        "keys": keys,
        "value_bytes": value_size,
        "seconds": outcome.seconds,
        "per_second": outcome.per_second,
        "mib_per_second": keys as f64 * value_size as f64 / MIB / outcome.seconds,
        "latency": outcome.latency,
    }))
}

/// Returns a factory for puts to random keys among the first `keys` preloaded ones.
pub(super) fn puts(keys: u64, value_size: usize) -> impl Fn() -> RequestFactory + Sync {
    let request = Request::put(&Workload::Fill.prefix(), value_size);
    move || {
        let mut request = request.clone();
        Box::new(move |_: u64, random: &mut SmallRng| {
            let key = random.random_range(0..keys);
            request.fill(key, 0, random)
        })
    }
}

pub(super) fn has_revision(response: &ResponseSummary) -> Result<()> {
    unary::check_revision(response)
}

/// Measures counting a million keys, compared with a no-op RPC.
pub(super) fn count(settings: &Settings, server: &Server) -> Result<Value> {
    const CALLS: usize = 2000;
    let keys = settings.keys.unwrap_or(1_000_000);
    fill(server, keys, 16)?;
    let mut admin = AdminClient::new(server.endpoint())?;
    let (counts, local, noop) = (Histogram::new(), Histogram::new(), Histogram::new());
    for _ in 0..CALLS {
        noop.record(unary::nanoseconds(admin.noop()?));
        let (found, elapsed) = admin.count(&Workload::Fill.prefix(), false)?;
        ensure_keys(found, keys)?;
        counts.record(unary::nanoseconds(elapsed));
        local.record(unary::nanoseconds(
            admin.count(&Workload::Fill.prefix(), true)?.1,
        ));
    }
    Ok(json!({
        "keys": keys,
        "linearizable": counts.latency(),
        "serializable": local.latency(),
        "a_call_that_does_nothing": noop.latency(),
    }))
}

/// Measures HashKV over many keys, and its effect on concurrent writes.
pub(super) fn hash(settings: &Settings, server: &Server) -> Result<Value> {
    let keys = settings.keys.unwrap_or(500_000);
    fill(server, keys, 256)?;
    let mut admin = AdminClient::new(server.endpoint())?;
    let (first, cold) = admin.hash()?;
    let (second, idle) = admin.hash()?;
    ensure!(
        first == second,
        "two hashes of one state: {first} and {second}"
    );
    let writes = TimedLoad {
        endpoint: server.endpoint(),
        connections: 4,
        in_flight: 8,
        rate: Some(settings.rate.unwrap_or(5_000.0)),
        duration: Duration::from_secs(10),
        interval: Duration::from_secs(1),
        path: PUT,
    };
    let baseline = timed::run(&writes, puts(keys, 256), has_revision, |_| Ok(()))?;
    let mut hashes = Vec::new();
    let concurrent = std::thread::scope(|scope| {
        let hasher = scope.spawn(|| -> Result<()> {
            for _ in 0..4 {
                hashes.push(admin.hash()?.1.as_secs_f64());
                std::thread::sleep(Duration::from_secs(1));
            }
            Ok(())
        });
        let series = timed::run(&writes, puts(keys, 256), has_revision, |_| Ok(()))?;
        hasher
            .join()
            .map_err(|_| anyhow::anyhow!("the hasher panicked"))??;
        Ok::<TimeSeries, anyhow::Error>(series)
    })?;
    Ok(json!({
        "keys": keys,
        "seconds_first": cold.as_secs_f64(),
        "seconds_again": idle.as_secs_f64(),
        "seconds_beside_writes": hashes,
        "writes_per_second": writes.rate,
        "write_latency_alone": baseline.latency,
        "write_latency_beside_hashes": concurrent.latency,
    }))
}

/// Measures the server's memory usage while it streams a large range.
pub(super) fn stream(settings: &Settings, server: &mut Server) -> Result<Value> {
    let keys = settings.keys.unwrap_or(1_000_000);
    fill(server, keys, 1024)?;
    // Restart, so that memory that the allocator retained from the preload does not hide the response's usage.
    server.restart(Signal::TERM)?;
    let mut admin = AdminClient::new(server.endpoint())?;
    std::thread::sleep(Duration::from_secs(5));
    let before = Usage::for_pid(server.pid())?;
    let mut passes = Vec::new();
    for _ in 0..3 {
        let streamed = admin.stream(&Workload::Fill.prefix())?;
        ensure_keys(streamed.keys, keys)?;
        let usage = Usage::for_pid(server.pid())?;
        passes.push(json!({
            "seconds": streamed.elapsed.as_secs_f64(),
            "messages": streamed.messages,
            "rss_after_mib": usage.rss_kib as f64 / 1024.0,
            "peak_rss_mib": usage.peak_rss_kib as f64 / 1024.0,
        }));
    }
    Ok(json!({
        "keys": keys,
        "answer_mib": keys as f64 * 1060.0 / MIB,
        "rss_before_mib": before.rss_kib as f64 / 1024.0,
        "passes": passes,
    }))
}

/// Measures the effect of physical compaction on writers.
pub(super) fn compaction(settings: &Settings, server: &Server) -> Result<Value> {
    let keys = settings.keys.unwrap_or(100_000);
    let put_load = |rate, seconds| TimedLoad {
        endpoint: server.endpoint(),
        connections: 16,
        in_flight: 8,
        rate,
        duration: Duration::from_secs(seconds),
        interval: Duration::from_secs(1),
        path: PUT,
    };
    fill(server, keys, 256)?;
    let mut admin = AdminClient::new(server.endpoint())?;
    let mut rounds = Vec::new();
    for _ in 0..3 {
        // These writes create the revisions that the compaction removes.
        let before = admin.size()?.revision;
        let baseline = timed::run(&put_load(None, 12), puts(keys, 256), has_revision, |_| {
            Ok(())
        })?;
        let revision = admin.size()?.revision;
        let mut physical = Duration::ZERO;
        let concurrent = std::thread::scope(|scope| {
            let compactor = scope.spawn(|| admin.compact(revision, true));
            let series = timed::run(&put_load(None, 15), puts(keys, 256), has_revision, |_| {
                Ok(())
            })?;
            physical = compactor
                .join()
                .map_err(|_| anyhow::anyhow!("the compactor panicked"))??;
            Ok::<TimeSeries, anyhow::Error>(series)
        })?;
        rounds.push(json!({
            "revisions_compacted": revision - before,
            "physical_seconds": physical.as_secs_f64(),
            "per_second_before": baseline.per_second,
            "per_second_beside": concurrent.per_second,
            "ratio": concurrent.per_second / baseline.per_second,
            "latency_before": baseline.latency,
            "latency_beside": concurrent.latency,
        }));
    }
    Ok(json!({ "keys": keys, "rounds": rounds }))
}

/// A sample of the server's disk and memory usage.
struct SizeSample {
    minutes: f64,
    data_dir_mib: f64,
    database_mib: f64,
    in_use_mib: f64,
    rss_mib: f64,
}

impl SizeSample {
    fn take(
        at: Duration,
        server: &Server,
        admin: &mut AdminClient,
        dir: &Path,
    ) -> Result<SizeSample> {
        let size = admin.size()?;
        Ok(SizeSample {
            minutes: at.as_secs_f64() / 60.0,
            data_dir_mib: dir_size(&dir.join("data")) as f64 / MIB,
            database_mib: size.total as f64 / MIB,
            in_use_mib: size.in_use as f64 / MIB,
            rss_mib: Usage::for_pid(server.pid())?.rss_kib as f64 / 1024.0,
        })
    }
}

fn sizes(samples: &[SizeSample]) -> Vec<Curve> {
    let curve = |name: &str, metric: fn(&SizeSample) -> f64| Curve {
        name: name.to_owned(),
        points: samples
            .iter()
            .map(|sample| (sample.minutes, metric(sample)))
            .collect(),
    };
    vec![
        curve("data directory", |sample| sample.data_dir_mib),
        curve("dbSize", |sample| sample.database_mib),
        curve("dbSizeInUse", |sample| sample.in_use_mib),
        curve("resident memory", |sample| sample.rss_mib),
    ]
}

fn latencies(series: &TimeSeries) -> Vec<Curve> {
    let curve = |name: &str, metric: fn(&crate::latency::Latency) -> f64| Curve {
        name: name.to_owned(),
        points: series
            .intervals
            .iter()
            .map(|interval| (interval.at_seconds / 60.0, metric(&interval.latency) / 1e3))
            .collect(),
    };
    vec![
        curve("p50", |latency| latency.p50_us),
        curve("p99", |latency| latency.p99_us),
        curve("p99.9", |latency| latency.p999_us),
    ]
}

/// Returns the minimum, quartiles and maximum of a metric over the intervals, excluding the first tenth of the run.
fn spread(series: &TimeSeries, metric: fn(&crate::latency::Latency) -> f64) -> Value {
    let skip = series.intervals.len() / 10;
    let mut values: Vec<f64> = series.intervals[skip..]
        .iter()
        .filter(|interval| interval.operations > 0)
        .map(|interval| metric(&interval.latency))
        .collect();
    values.sort_by(f64::total_cmp);
    let quarter = |part: usize| values.get(values.len() * part / 4).copied();
    json!({
        "least_us": values.first(),
        "first_quarter_us": quarter(1),
        "median_us": quarter(2),
        "last_quarter_us": quarter(3),
        "most_us": values.last(),
    })
}

/// Returns the mean of a metric over the first and the last third of the run, which shows whether it drifts.
fn thirds(series: &TimeSeries, metric: fn(&crate::latency::Latency) -> f64) -> Value {
    let third = (series.intervals.len() / 3).max(1);
    let mean = |part: &[timed::Interval]| {
        let sum: f64 = part.iter().map(|interval| metric(&interval.latency)).sum();
        sum / part.len().max(1) as f64
    };
    json!({
        "first_third_us": mean(&series.intervals[..third]),
        "last_third_us": mean(&series.intervals[series.intervals.len() - third..]),
    })
}

fn samples_json(samples: &[SizeSample]) -> Vec<Value> {
    let value = |sample: &SizeSample| {
        json!({
            "minutes": sample.minutes,
            "folder_mib": sample.data_dir_mib,
            "database_mib": sample.database_mib,
            "in_use_mib": sample.in_use_mib,
            "rss_mib": sample.rss_mib,
        })
    };
    samples.iter().map(value).collect()
}

/// Repeatedly creates and deletes the keys under one prefix, while listing that prefix.
pub(super) fn churn(settings: &Settings, server: &Server, dir: &Path) -> Result<Value> {
    const PREFIX: &str = "/churn/";
    let keys = settings.keys.unwrap_or(2_000);
    let duration = settings.minutes(10.0);
    let mut admin = AdminClient::new(server.endpoint())?;
    let mut lister = AdminClient::new(server.endpoint())?;
    let endpoint = server.endpoint();
    let (mut samples, mut next_sample, mut next_compaction) =
        (Vec::new(), Duration::ZERO, Duration::from_secs(30));
    let mut deleted = 0;
    let lists = TimedLoad {
        endpoint,
        connections: 1,
        in_flight: 1,
        rate: Some(20.0),
        duration,
        interval: Duration::from_secs(5),
        path: RANGE,
    };
    let list = Request::list(PREFIX, 500);
    let factory = || -> RequestFactory {
        let list = list.clone();
        Box::new(move |_, _| list.fixed())
    };
    let is_done = std::sync::atomic::AtomicBool::new(false);
    let series = std::thread::scope(|scope| {
        let churner = scope.spawn(|| -> Result<u64> {
            let mut rounds = 0;
            while !is_done.load(std::sync::atomic::Ordering::Relaxed) {
                let plan = Plan {
                    prefix: PREFIX.to_owned(),
                    connections: 4,
                    in_flight: 4,
                    ..plan(server, Workload::Fill, keys, 512)
                };
                unary::fill(&plan)?;
                let found = admin.delete(PREFIX)?;
                ensure_keys(found, keys)?;
                rounds += 1;
            }
            Ok(rounds)
        });
        let series = timed::run(&lists, factory, has_revision, |at| {
            if at >= next_compaction {
                // Compact like Kubernetes, but more often, keeping at most 30 s of history.
                let revision = lister.size()?.revision;
                lister.compact(revision, false)?;
                next_compaction += Duration::from_secs(30);
            }
            if at >= next_sample {
                samples.push(SizeSample::take(at, server, &mut lister, dir)?);
                next_sample += Duration::from_secs(5);
            }
            Ok(())
        });
        is_done.store(true, std::sync::atomic::Ordering::Relaxed);
        let rounds = churner
            .join()
            .map_err(|_| anyhow::anyhow!("the churner panicked"))??;
        deleted = rounds * keys;
        series
    })?;
    let plot_path = settings
        .plots
        .join(format!("churn-{}.svg", settings.kind.name()));
    let plot = Plot {
        title: format!(
            "{}: repeatedly creating and deleting a prefix",
            settings.kind.name()
        ),
        x_axis: Axis::Linear("minutes".into()),
        panels: vec![
            (Axis::Linear("list, ms".into()), latencies(&series)),
            (Axis::Linear("MiB".into()), sizes(&samples)),
        ],
    };
    fs::write(plot_path, plot.to_svg()?)?;
    Ok(json!({
        "minutes": duration.as_secs_f64() / 60.0,
        "keys_made_and_deleted": deleted,
        "list_p50": thirds(&series, |latency| latency.p50_us),
        "list_p99": thirds(&series, |latency| latency.p99_us),
        "list_p99_spread": spread(&series, |latency| latency.p99_us),
        "looks": samples_json(&samples),
    }))
}

/// Measures a data set much larger than memory: load, point reads, lists and restarts.
pub(super) fn big(settings: &Settings, server: &mut Server, dir: &Path) -> Result<Value> {
    const VALUE: usize = 4096;
    let keys = settings.keys.unwrap_or(10 * (1 << 30) / VALUE as u64);
    let filled = fill(server, keys, VALUE)?;
    let usage =
        |server: &Server| Usage::for_pid(server.pid()).map(|usage| usage.rss_kib as f64 / 1024.0);
    let after_fill = usage(server)?;
    let run = |server: &Server, workload: Workload, seconds: u64| {
        let plan = Plan {
            duration: Duration::from_secs(seconds),
            ..plan(server, workload, keys, VALUE)
        };
        unary::run(&plan, &[])
    };
    let gets = run(server, Workload::Get, 30)?;
    let lists = run(server, Workload::ListPages, 30)?;
    let single = Plan {
        connections: 1,
        in_flight: 1,
        duration: Duration::from_secs(15),
        ..plan(server, Workload::Get, keys, VALUE)
    };
    let single = unary::run(&single, &[])?;
    let after_reads = usage(server)?;
    let killed = server.restart(Signal::KILL)?;
    let terminated = server.restart(Signal::TERM)?;
    let after_restart = Usage::for_pid(server.pid())?;
    let mut admin = AdminClient::new(server.endpoint())?;
    let (found, _) = admin.count(&Workload::Fill.prefix(), false)?;
    ensure_keys(found, keys)?;
    let gets_again = run(server, Workload::Get, 30)?;
    Ok(json!({
        "memory_budget": settings.budget,
        "fill": filled,
        "folder_gib": dir_size(&dir.join("data")) as f64 / MIB / 1024.0,
        "gets": { "per_second": gets.per_second, "latency": gets.latency, "server_cpu_us": gets.server_cpu_us },
        "lone_get": single.latency,
        "lists_of_500": { "per_second": lists.per_second, "latency": lists.latency, "server_cpu_us": lists.server_cpu_us },
        "gets_after_restart": { "per_second": gets_again.per_second, "latency": gets_again.latency },
        "rss_after_fill_mib": after_fill,
        "rss_after_reads_mib": after_reads,
        "rss_after_restart_mib": after_restart.rss_kib as f64 / 1024.0,
        "rss_at_the_end_mib": usage(server)?,
        "peak_rss_since_restart_mib": Usage::for_pid(server.pid())?.peak_rss_kib as f64 / 1024.0,
        "restart_after_sigkill_seconds": killed.as_secs_f64(),
        "restart_after_sigterm_seconds": terminated.as_secs_f64(),
    }))
}

/// Runs a long, steady write load, with a compaction every five minutes as in Kubernetes.
pub(super) fn steady(settings: &Settings, server: &Server, dir: &Path) -> Result<Value> {
    const VALUE: usize = 1024;
    let keys = settings.keys.unwrap_or(100_000);
    let duration = settings.minutes(60.0);
    fill(server, keys, VALUE)?;
    let mut admin = AdminClient::new(server.endpoint())?;
    let writes = TimedLoad {
        endpoint: server.endpoint(),
        connections: 16,
        in_flight: 16,
        rate: Some(settings.rate.unwrap_or(5_000.0)),
        duration,
        interval: Duration::from_secs(10),
        path: PUT,
    };
    let compaction_interval = Duration::from_secs(300).min(duration / 4);
    let (mut samples, mut next_sample, mut next_compaction) =
        (Vec::new(), Duration::ZERO, compaction_interval);
    let mut compact_to = admin.size()?.revision;
    let series = timed::run(&writes, puts(keys, VALUE), has_revision, |at| {
        if at >= next_compaction {
            // Compact to the previous round's revision, which keeps five to ten minutes of history.
            admin.compact(compact_to, false)?;
            compact_to = admin.size()?.revision;
            next_compaction += compaction_interval;
        }
        if at >= next_sample {
            samples.push(SizeSample::take(at, server, &mut admin, dir)?);
            next_sample += Duration::from_secs(10);
        }
        Ok(())
    })?;
    let plot_path = settings
        .plots
        .join(format!("steady-{}.svg", settings.kind.name()));
    let plot = Plot {
        title: format!(
            "{}: {} puts per second of {VALUE} bytes, {keys} keys",
            settings.kind.name(),
            writes.rate.unwrap_or_default()
        ),
        x_axis: Axis::Linear("minutes".into()),
        panels: vec![
            (Axis::Linear("put, ms".into()), latencies(&series)),
            (Axis::Linear("MiB".into()), sizes(&samples)),
        ],
    };
    fs::write(plot_path, plot.to_svg()?)?;
    Ok(json!({
        "minutes": duration.as_secs_f64() / 60.0,
        "rate": writes.rate,
        "per_second": series.per_second,
        "latency": series.latency,
        "p50": thirds(&series, |latency| latency.p50_us),
        "p99": thirds(&series, |latency| latency.p99_us),
        "p99_spread": spread(&series, |latency| latency.p99_us),
        "p999_spread": spread(&series, |latency| latency.p999_us),
        "max_spread": spread(&series, |latency| latency.max_us),
        "looks": samples_json(&samples),
    }))
}
