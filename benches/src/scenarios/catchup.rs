//! Measures how long a new member takes to catch up with a cluster under write load, and the effect on that load.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use holdfast_proto::etcd::etcdserverpb::{
    MemberPromoteRequest, MemberPromoteResponse, StatusRequest, StatusResponse,
};
use rand::Rng as _;
use rand::rngs::SmallRng;
use serde::Serialize;

use crate::args::{self, Invocation};
use crate::console::note;
use crate::latency::Latency;
use crate::load::timed::{self, RequestFactory, TimeSeries, TimedLoad};
use crate::load::unary::{self, PUT};
use crate::load::{Plan, Workload};
use crate::report::{Layout, Measurement, OutputArgs, Report, Table};
use crate::servers::{Cluster, LocalServers, LocalServersArgs, MEMBERS, ServerKind};
use crate::wire::Request;

/// Options of `catchup`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// MiB of data, in values of 4 KiB, that the cluster holds before the member joins
    #[arg(long, value_name = "N", default_value = "1024", value_parser = args::at_least::<u64>(1))]
    mib: u64,
    /// How long puts continue after the member is added; allow more than it needs to catch up
    #[arg(long, default_value = "90", value_parser = args::seconds)]
    seconds: Duration,
    #[command(flatten)]
    local: LocalServersArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Size of the preloaded values.
const VALUE_BYTES: usize = 4096;
/// Size of the values that the write load puts, as in `compare`.
const PUT_BYTES: usize = 256;
/// The number of keys that the write load uses.
const PUT_KEYS: u64 = 10_000;
/// How long the baseline rate is measured, and the delay before that, in which the servers settle after the preload.
const BASELINE_DURATION: Duration = Duration::from_secs(15);
const SETTLE_DELAY: Duration = Duration::from_secs(10);
/// The interval over which rates are computed.
const INTERVAL: Duration = Duration::from_millis(500);

/// The result for one server.
#[derive(Clone, Debug, Serialize)]
struct CatchUp {
    server: &'static str,
    mib: u64,
    fill_seconds: f64,
    /// Put throughput before the member joins.
    before_per_second: f64,
    before: Latency,
    /// Time from process start until the member has applied everything that the leader had applied just before.
    seconds: f64,
    /// Time from process start until the member is promoted to a voter.
    promoted_seconds: f64,
    /// Put throughput during catch-up.
    #[serde(rename = "meanwhile_per_second")]
    during_per_second: f64,
    /// The highest p99 of any interval during catch-up.
    #[serde(rename = "meanwhile_p99_us")]
    during_p99_us: f64,
    /// Throughput during catch-up, relative to the baseline.
    ratio: f64,
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let (mib, limit) = (args.mib, args.seconds);
    let LocalServers {
        servers,
        dir,
        environment,
    } = LocalServers::new(&args.local, &ServerKind::BOTH, false)?;
    let mut all = Vec::new();
    for spec in &servers {
        let kind = spec.kind;
        let path = dir.path.join("cluster");
        // Neither server may hit its quota.
        let flags = ["--quota-backend-bytes=17179869184".to_owned()];
        let caught_up = spec.run(&path, &flags, |cluster: &mut Cluster| {
            catch_up(cluster, kind, mib, limit)
        });
        all.push(caught_up.with_context(|| format!("catching up on {}", kind.name()))?);
    }
    let mut report = Report::new(environment);
    report.add_paragraph(format!(
        "A learner joins a cluster of three members on this machine that holds {mib} MiB in 4 KiB values, while 16 \
         connections, each with 8 requests in flight, put 256-byte values as fast as possible. It has caught up once \
         its applied index reaches the one that the leader reported just before."
    ));
    report.add_table(table(&all));
    report.publish(&args.output, invocation, &all)
}

fn table(all: &[CatchUp]) -> Table {
    let measurements = all.iter().flat_map(|run| {
        let metrics = [
            ("catch-up time, s", run.seconds),
            ("time to promotion, s", run.promoted_seconds),
            ("puts before, 1/s", run.before_per_second),
            ("puts during catch-up, 1/s", run.during_per_second),
            ("throughput relative to before, %", 100.0 * run.ratio),
            ("worst p99 in 0.5 s, ms", run.during_p99_us / 1e3),
        ];
        metrics.map(|(name, value)| Measurement::single(name, run.server, value))
    });
    let measurements: Vec<_> = measurements.collect();
    Layout::single_metric("metric", &ServerKind::NAMES).table(&measurements)
}

fn catch_up(cluster: &mut Cluster, kind: ServerKind, mib: u64, limit: Duration) -> Result<CatchUp> {
    let leader = cluster.wait_until_healthy()?;
    let endpoint = cluster.member(leader).endpoint();
    let plan = Plan {
        keys: (mib << 20) / VALUE_BYTES as u64,
        value_size: VALUE_BYTES,
        prefix: Workload::Fill.prefix(),
        ..Plan::new(Workload::Fill, vec![endpoint])
    };
    note!("holdfast-bench: filling {} with {mib} MiB", kind.name());
    let (fill, _) = unary::fill(&plan)?;
    let seconds = (SETTLE_DELAY + BASELINE_DURATION).as_secs();
    note!("holdfast-bench: measuring the put rate before the member joins ({seconds} s)");
    thread::sleep(SETTLE_DELAY);
    let mut puts = TimedLoad {
        endpoint,
        connections: 16,
        in_flight: 8,
        rate: None,
        duration: BASELINE_DURATION,
        interval: INTERVAL,
        path: PUT,
    };
    let before = timed::run(&puts, requests, unary::check_revision, |_| Ok(()))?;
    note!(
        "holdfast-bench: {:.0} puts per second; adding a learner",
        before.per_second
    );

    puts.duration = limit;
    let (mut added_at, mut joined, mut caught_up, mut promoted) = (None, None, None, None);
    let mut last_poll = Instant::now();
    let during = timed::run(&puts, requests, unary::check_revision, |at| {
        let Some((id, begin)) = joined else {
            added_at = Some(at);
            joined = Some((cluster.add_learner()?, Instant::now()));
            return Ok(());
        };
        if promoted.is_some() || last_poll.elapsed() < Duration::from_millis(250) {
            return Ok(());
        }
        last_poll = Instant::now();
        if caught_up.is_none() && has_caught_up(cluster, leader) {
            caught_up = Some((at, begin.elapsed()));
        }
        if caught_up.is_some() {
            let request = MemberPromoteRequest { id };
            let path = "/etcdserverpb.Cluster/MemberPromote";
            let response: Result<MemberPromoteResponse> = cluster.call(leader, path, &request);
            if response.is_ok() {
                promoted = Some(begin.elapsed());
                note!(
                    "holdfast-bench: promoted after {:.1} s",
                    begin.elapsed().as_secs_f64()
                );
            }
        }
        Ok(())
    })?;
    let (end, seconds) = caught_up.context("the learner has not caught up within --seconds")?;
    let promoted = promoted.context("the learner cannot be promoted within --seconds")?;
    let added_at = added_at.unwrap_or_default();
    let (rate, p99) = rate_between(&during, added_at, end)?;
    Ok(CatchUp {
        server: kind.name(),
        mib,
        fill_seconds: fill.seconds,
        before_per_second: before.per_second,
        before: before.latency,
        seconds: seconds.as_secs_f64(),
        promoted_seconds: promoted.as_secs_f64(),
        during_per_second: rate,
        during_p99_us: p99,
        ratio: rate / before.per_second,
    })
}

fn requests() -> RequestFactory {
    let mut request = Request::put(&Workload::Put.prefix(), PUT_BYTES);
    Box::new(move |_: u64, random: &mut SmallRng| {
        let key = random.random_range(0..PUT_KEYS);
        request.fill(key, 0, random)
    })
}

/// Returns whether the new member has applied everything that the leader had applied just before.
fn has_caught_up(cluster: &Cluster, leader: usize) -> bool {
    let applied = |member| {
        let path = "/etcdserverpb.Maintenance/Status";
        let status: Result<StatusResponse> = cluster.call(member, path, &StatusRequest::default());
        status.ok().map(|status| status.raft_applied_index)
    };
    let Some(before) = applied(leader) else {
        return false;
    };
    applied(MEMBERS).is_some_and(|learner| learner >= before)
}

/// Returns the throughput and the highest p99 of the intervals between `from` and `to`.
fn rate_between(series: &TimeSeries, from: Duration, to: Duration) -> Result<(f64, f64)> {
    let within: Vec<_> = series
        .intervals
        .iter()
        .filter(|interval| {
            let at = Duration::from_secs_f64(interval.at_seconds);
            at + INTERVAL > from && at < to
        })
        .collect();
    ensure!(
        !within.is_empty(),
        "the learner caught up too fast to measure"
    );
    let operations: u64 = within.iter().map(|interval| interval.operations).sum();
    let p99 = within.iter().map(|interval| interval.latency.p99_us);
    let seconds = within.len() as f64 * INTERVAL.as_secs_f64();
    Ok((operations as f64 / seconds, p99.fold(0.0, f64::max)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::rate_between;
    use crate::latency::Histogram;
    use crate::load::timed::{Interval, TimeSeries};

    #[test]
    fn the_rate_counts_only_intervals_in_the_time_range() {
        let latency = Histogram::new().latency();
        let intervals = (0..10).map(|number| Interval {
            at_seconds: f64::from(number) * 0.5,
            operations: if (2..6).contains(&number) { 10 } else { 1_000 },
            latency: latency.clone(),
        });
        let series = TimeSeries {
            intervals: intervals.collect(),
            latency: latency.clone(),
            per_second: 0.0,
        };
        let (rate, _) =
            rate_between(&series, Duration::from_secs(1), Duration::from_secs(3)).unwrap();
        assert_eq!(rate, 20.0);
        assert!(rate_between(&series, Duration::from_secs(7), Duration::from_secs(8)).is_err());
    }
}
