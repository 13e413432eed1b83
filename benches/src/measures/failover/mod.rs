//! How long a cluster of three needs to go on without its leader, and how much CPU it uses while it is idle.

mod gap;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::builder::PossibleValue;
use rustix::process::Signal;
use serde::Serialize;
use serde_json::json;

use crate::cli::{self, Invocation, reject_if};
use crate::console::note;
use crate::process::Usage;
use crate::report::{Found, Layout, OutputArgs, Report, Table};
use crate::servers::{Cluster, Kind, Sides, SidesArgs};

/// Options of `failover`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each signal is sent (default: 10)
    #[arg(long, value_name = "N", value_parser = cli::at_least::<usize>(1))]
    tries: Option<usize>,
    /// What happens to the leader
    #[arg(long, value_delimiter = ',', default_value = "SIGKILL,SIGSTOP,SIGTERM,idle", value_parser = [
        PossibleValue::new(Event::Kill.name()).help("It crashes"),
        PossibleValue::new(Event::Stop.name()).help("It hangs, and its connections stay open"),
        PossibleValue::new(Event::Terminate.name()).help("It transfers leadership and shuts down"),
        PossibleValue::new(IDLE).help("Nothing: measures the CPU usage of an idle cluster for 20 s"),
    ])]
    events: Vec<String>,
    #[command(flatten)]
    sides: SidesArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The name for a run without any event.
const IDLE: &str = "idle";
/// How long an idle cluster is watched.
const IDLE_TIME: Duration = Duration::from_secs(20);
/// How long a cluster may settle before it is watched, for the same reason as [`PAUSE`].
const IDLE_PAUSE: Duration = Duration::from_secs(5);
/// Time between the last member's return and the next event: leaders seldom fail twice in a row.
const PAUSE: Duration = Duration::from_secs(1);

const BUSIEST: &str = "idle, busiest member, % of a core";

/// What happens to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// It ends at once.
    Kill,
    /// It stands still, with all its connections open.
    Stop,
    /// It is asked to end.
    Terminate,
}

impl Event {
    const ALL: [Event; 3] = [Event::Kill, Event::Stop, Event::Terminate];

    fn name(self) -> &'static str {
        match self {
            Event::Kill => "SIGKILL",
            Event::Stop => "SIGSTOP",
            Event::Terminate => "SIGTERM",
        }
    }

    fn signal(self) -> Signal {
        match self {
            Event::Kill => Signal::KILL,
            Event::Stop => Signal::STOP,
            Event::Terminate => Signal::TERM,
        }
    }
}

/// One event.
#[derive(Clone, Debug, Serialize)]
struct Try {
    server: &'static str,
    event: &'static str,
    number: usize,
    /// Longest time without an acknowledged put.
    gap_ms: f64,
    /// From the restart of the old leader until every member serves.
    healthy_again_ms: f64,
}

/// CPU of the members of an idle cluster.
#[derive(Clone, Debug, Serialize)]
struct Idle {
    server: &'static str,
    /// Percent of a core for each member, the leader first.
    percent: Vec<f64>,
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    reject_if(
        args.tries.is_some() && args.events == [IDLE],
        "--tries does not apply to idle",
    )?;
    let tries = args.tries.unwrap_or(10);
    let Sides {
        servers,
        folder,
        conditions,
    } = Sides::of(&args.sides, &Kind::BOTH, false)?;

    let (mut all, mut idle) = (Vec::new(), Vec::new());
    // Both servers meet an event before the next one comes: a machine that slows down then slows down both.
    for name in &args.events {
        for side in &servers {
            let kind = side.kind;
            let path = folder.path.join("cluster");
            side.run(&path, &[], |cluster: &mut Cluster| {
                match Event::ALL.into_iter().find(|event| event.name() == name) {
                    Some(event) => fail_over(cluster, kind, event, tries, &mut all),
                    None => rest(cluster, kind).map(|rested| idle.push(rested)),
                }
            })
            .with_context(|| format!("{name} on {}", kind.name()))?;
        }
    }
    let mut report = Report::new(conditions);
    report.say(format!(
        "Clusters of three members on this machine, with default settings. Each event hits the leader, {tries} times. \
         The figure is the longest time without an acknowledged put through the other members: the median, with the \
         least and the most in brackets. For `{IDLE}`, it is the CPU of the busiest member without clients."
    ));
    report.show(table(&all, &idle));
    report.publish(
        &args.output,
        invocation,
        &json!({ "tries": all, "idle": idle }),
    )
}

fn table(tries: &[Try], idle: &[Idle]) -> Table {
    let gaps = tries
        .iter()
        .map(|one| Found::one(&format!("{}, ms", one.event), one.server, one.gap_ms));
    let busiest = idle.iter().map(|idle| {
        let most = idle.percent.iter().copied().fold(0.0, f64::max);
        Found::one(BUSIEST, idle.server, most)
    });
    let found: Vec<_> = gaps.chain(busiest).collect();
    Layout::of_figures("event", &Kind::NAMES).table(&found)
}

fn fail_over(
    cluster: &mut Cluster,
    kind: Kind,
    event: Event,
    tries: usize,
    all: &mut Vec<Try>,
) -> Result<()> {
    for number in 1..=tries {
        thread::sleep(PAUSE);
        let leader = cluster.wait_until_healthy()?;
        let others = cluster.endpoints(leader).split_off(1);
        let server = cluster.member(leader);
        let pid = server.pid();
        let gap = gap::measure(&others, server, event)?;
        let begin = Instant::now();
        match event {
            Event::Stop => server.signal(Signal::CONT)?,
            Event::Kill | Event::Terminate => server.spawn_again()?,
        }
        cluster.wait_until_healthy()?;
        let one = Try {
            server: kind.name(),
            event: event.name(),
            number,
            gap_ms: milliseconds(gap),
            healthy_again_ms: milliseconds(begin.elapsed()),
        };
        note!(
            "[{number}/{tries}] {} on {} (process {pid}): {:.0} ms without a put, healthy {:.0} ms after its return",
            one.event,
            one.server,
            one.gap_ms,
            one.healthy_again_ms
        );
        all.push(one);
    }
    Ok(())
}

fn rest(cluster: &mut Cluster, kind: Kind) -> Result<Idle> {
    let leader = cluster.wait_until_healthy()?;
    thread::sleep(IDLE_PAUSE);
    let mut pids = cluster.pids();
    pids[..=leader].rotate_right(1);
    let usages = || {
        pids.iter()
            .map(|pid| Usage::of(*pid))
            .collect::<Result<Vec<_>>>()
    };
    let (begin, before) = (Instant::now(), usages()?);
    thread::sleep(IDLE_TIME);
    let (seconds, after) = (begin.elapsed().as_secs_f64(), usages()?);
    let percent = before.iter().zip(&after);
    let percent = percent.map(|(from, to)| 100.0 * (to.cpu_seconds - from.cpu_seconds) / seconds);
    let percent: Vec<_> = percent.collect();
    note!("idle {}: {percent:.2?} % of a core", kind.name());
    Ok(Idle {
        server: kind.name(),
        percent,
    })
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use super::{Event, Idle, Try, table};
    use crate::servers::Kind;

    fn one(server: Kind, event: Event, number: usize, gap_ms: f64) -> Try {
        Try {
            server: server.name(),
            event: event.name(),
            number,
            gap_ms,
            healthy_again_ms: 0.0,
        }
    }

    #[test]
    fn the_table_shows_the_median_gap_and_the_busiest_idle_member() {
        let tries = [
            one(Kind::Holdfast, Event::Kill, 1, 900.0),
            one(Kind::Holdfast, Event::Kill, 2, 1_300.0),
            one(Kind::Holdfast, Event::Kill, 3, 1_000.0),
            one(Kind::Etcd, Event::Kill, 1, 1_500.0),
            one(Kind::Holdfast, Event::Terminate, 1, 151.0),
        ];
        let idle = [Idle {
            server: Kind::Holdfast.name(),
            percent: vec![0.2, 1.1, 0.3],
        }];
        let text = table(&tries, &idle).to_markdown();
        let rows: Vec<_> = text.lines().skip(2).collect();
        assert_eq!(
            rows,
            [
                "| SIGKILL, ms | 1,000 (900-1,300) | 1,500 | 0.67x |",
                "| SIGTERM, ms | 151 | - | - |",
                "| idle, busiest member, % of a core | 1.10 | - | - |",
            ]
        );
    }
}
