//! How long a new member takes to get the data of a cluster that goes on taking puts, and what that costs the puts.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use holdfast_proto::etcd::etcdserverpb::{
    MemberPromoteRequest, MemberPromoteResponse, StatusRequest, StatusResponse,
};
use rand::Rng as _;
use rand::rngs::SmallRng;
use serde::Serialize;

use crate::cli::{self, Invocation};
use crate::console::note;
use crate::latency::Latency;
use crate::load::flow::{self, Flow, Flowed, Make};
use crate::load::unary::{self, PUT};
use crate::load::{Plan, Work};
use crate::report::{Found, Layout, OutputArgs, Report, Table};
use crate::servers::{Cluster, Kind, MEMBERS, Sides, SidesArgs};
use crate::wire::Request;

/// Options of `catchup`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// MiB of data, in values of 4 KiB, that the cluster holds before the member joins
    #[arg(long, value_name = "N", default_value = "1024", value_parser = cli::at_least::<u64>(1))]
    mib: u64,
    /// How long puts continue after the member is added; allow more than it needs to catch up
    #[arg(long, default_value = "90", value_parser = cli::seconds)]
    seconds: Duration,
    #[command(flatten)]
    sides: SidesArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Size of the values that are there before.
const VALUE_BYTES: usize = 4096;
/// Size of the values that are put meanwhile, as in `compare`.
const PUT_BYTES: usize = 256;
/// How many keys these puts write.
const PUT_KEYS: u64 = 10_000;
/// Time to measure the rate before the member joins, and the pause before that, in which the servers finish the fill.
const BEFORE: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_secs(10);
/// Rates are counted by stretches of this length.
const STRETCH: Duration = Duration::from_millis(500);

/// What was found on one server.
#[derive(Clone, Debug, Serialize)]
struct Caught {
    server: &'static str,
    mib: u64,
    fill_seconds: f64,
    /// Puts a second before it joins.
    before_per_second: f64,
    before: Latency,
    /// From the start of its process until it has applied all that the leader had applied just before.
    seconds: f64,
    /// From the same moment until it votes.
    promoted_seconds: f64,
    /// Puts a second meanwhile.
    meanwhile_per_second: f64,
    /// The highest p99 of any half second meanwhile.
    meanwhile_p99_us: f64,
    /// The rate meanwhile, relative to the rate before.
    ratio: f64,
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let (mib, limit) = (args.mib, args.seconds);
    let Sides {
        servers,
        folder,
        conditions,
    } = Sides::of(&args.sides, &Kind::BOTH, false)?;
    let mut all = Vec::new();
    for side in &servers {
        let kind = side.kind;
        let path = folder.path.join("cluster");
        // Neither server may stop for its quota.
        let flags = ["--quota-backend-bytes=17179869184".to_owned()];
        let caught = side.run(&path, &flags, |cluster: &mut Cluster| {
            catch_up(cluster, kind, mib, limit)
        });
        all.push(caught.with_context(|| format!("catching up on {}", kind.name()))?);
    }
    let mut report = Report::new(conditions);
    report.say(format!(
        "A learner joins a cluster of three members on this machine that has {mib} MiB in values of 4 KiB, while 16 \
         connections put 256 bytes, 8 at a time each, as fast as they can. It has caught up when it has applied all \
         that the leader had when it was asked."
    ));
    report.show(table(&all));
    report.publish(&args.output, invocation, &all)
}

fn table(all: &[Caught]) -> Table {
    let found = all.iter().flat_map(|one| {
        let figures = [
            ("caught up after, s", one.seconds),
            ("votes after, s", one.promoted_seconds),
            ("puts before, 1/s", one.before_per_second),
            ("puts meanwhile, 1/s", one.meanwhile_per_second),
            ("of the rate before, %", 100.0 * one.ratio),
            ("worst p99 of half a second, ms", one.meanwhile_p99_us / 1e3),
        ];
        figures.map(|(name, value)| Found::one(name, one.server, value))
    });
    let found: Vec<_> = found.collect();
    Layout::of_figures("what", &Kind::NAMES).table(&found)
}

fn catch_up(cluster: &mut Cluster, kind: Kind, mib: u64, limit: Duration) -> Result<Caught> {
    let leader = cluster.wait_until_healthy()?;
    let endpoint = cluster.member(leader).endpoint();
    let plan = Plan {
        keys: (mib << 20) / VALUE_BYTES as u64,
        value_size: VALUE_BYTES,
        prefix: Work::Fill.prefix(),
        ..Plan::new(Work::Fill, vec![endpoint])
    };
    note!("holdfast-bench: filling {} with {mib} MiB", kind.name());
    let (fill, _) = unary::fill(&plan)?;
    let seconds = (PAUSE + BEFORE).as_secs();
    note!("holdfast-bench: measuring the put rate before the member joins ({seconds} s)");
    thread::sleep(PAUSE);
    let mut puts = Flow {
        endpoint,
        connections: 16,
        in_flight: 8,
        rate: None,
        duration: BEFORE,
        stretch: STRETCH,
        path: PUT,
    };
    let before = flow::run(&puts, requests, unary::check_revision, |_| Ok(()))?;
    note!(
        "holdfast-bench: {:.0} puts a second; a member joins",
        before.per_second
    );

    puts.duration = limit;
    let (mut begun, mut joined, mut caught, mut promoted) = (None, None, None, None);
    let mut last_look = Instant::now();
    let meanwhile = flow::run(&puts, requests, unary::check_revision, |at| {
        let Some((id, begin)) = joined else {
            begun = Some(at);
            joined = Some((cluster.grow()?, Instant::now()));
            return Ok(());
        };
        if promoted.is_some() || last_look.elapsed() < Duration::from_millis(250) {
            return Ok(());
        }
        last_look = Instant::now();
        if caught.is_none() && is_near(cluster, leader) {
            caught = Some((at, begin.elapsed()));
        }
        if caught.is_some() {
            let request = MemberPromoteRequest { id };
            let path = "/etcdserverpb.Cluster/MemberPromote";
            let answer: Result<MemberPromoteResponse> = cluster.call(leader, path, &request);
            if answer.is_ok() {
                promoted = Some(begin.elapsed());
                note!(
                    "holdfast-bench: it votes after {:.1} s",
                    begin.elapsed().as_secs_f64()
                );
            }
        }
        Ok(())
    })?;
    let (end, seconds) = caught.context("the learner has not caught up within --seconds")?;
    let promoted = promoted.context("the learner cannot be promoted within --seconds")?;
    let begun = begun.unwrap_or_default();
    let (rate, p99) = rate_between(&meanwhile, begun, end)?;
    Ok(Caught {
        server: kind.name(),
        mib,
        fill_seconds: fill.seconds,
        before_per_second: before.per_second,
        before: before.latency,
        seconds: seconds.as_secs_f64(),
        promoted_seconds: promoted.as_secs_f64(),
        meanwhile_per_second: rate,
        meanwhile_p99_us: p99,
        ratio: rate / before.per_second,
    })
}

fn requests() -> Make {
    let mut request = Request::put(&Work::Put.prefix(), PUT_BYTES);
    Box::new(move |_: u64, random: &mut SmallRng| {
        let key = random.random_range(0..PUT_KEYS);
        request.fill(key, 0, random)
    })
}

/// Whether the newest member has applied all that the leader had applied just before.
fn is_near(cluster: &Cluster, leader: usize) -> bool {
    let applied = |member| {
        let path = "/etcdserverpb.Maintenance/Status";
        let status: Result<StatusResponse> = cluster.call(member, path, &StatusRequest::default());
        status.ok().map(|status| status.raft_applied_index)
    };
    let Some(before) = applied(leader) else {
        return false;
    };
    applied(MEMBERS).is_some_and(|own| own >= before)
}

/// Operations a second and the longest p99 in the stretches from one time to another.
fn rate_between(flowed: &Flowed, from: Duration, to: Duration) -> Result<(f64, f64)> {
    let within: Vec<_> = flowed
        .stretches
        .iter()
        .filter(|stretch| {
            let at = Duration::from_secs_f64(stretch.at_seconds);
            at + STRETCH > from && at < to
        })
        .collect();
    ensure!(
        !within.is_empty(),
        "the learner caught up too fast to measure"
    );
    let operations: u64 = within.iter().map(|stretch| stretch.operations).sum();
    let p99 = within.iter().map(|stretch| stretch.latency.p99_us);
    let seconds = within.len() as f64 * STRETCH.as_secs_f64();
    Ok((operations as f64 / seconds, p99.fold(0.0, f64::max)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::rate_between;
    use crate::latency::Histogram;
    use crate::load::flow::{Flowed, Stretch};

    #[test]
    fn the_rate_counts_only_stretches_between_the_two_times() {
        let latency = Histogram::new().latency();
        let stretches = (0..10).map(|number| Stretch {
            at_seconds: f64::from(number) * 0.5,
            operations: if (2..6).contains(&number) { 10 } else { 1_000 },
            latency: latency.clone(),
        });
        let flowed = Flowed {
            stretches: stretches.collect(),
            latency: latency.clone(),
            per_second: 0.0,
        };
        let (rate, _) =
            rate_between(&flowed, Duration::from_secs(1), Duration::from_secs(3)).unwrap();
        assert_eq!(rate, 20.0);
        assert!(rate_between(&flowed, Duration::from_secs(7), Duration::from_secs(8)).is_err());
    }
}
