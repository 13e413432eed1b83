//! Measures the failover time of a three-member cluster, and its CPU usage when idle.

mod downtime;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::builder::PossibleValue;
use rustix::process::Signal;
use serde::Serialize;
use serde_json::json;

use crate::args::{self, Invocation, reject_if};
use crate::console::note;
use crate::process::Usage;
use crate::report::{Layout, Measurement, OutputArgs, Report, Table};
use crate::servers::{Cluster, LocalServers, LocalServersArgs, ServerKind};

/// Options of `failover`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each signal is sent (default: 10)
    #[arg(long, value_name = "N", value_parser = args::at_least::<usize>(1))]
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
    local: LocalServersArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The `--events` value for a run without a failure.
const IDLE: &str = "idle";
/// How long an idle cluster is measured.
const IDLE_DURATION: Duration = Duration::from_secs(20);
/// How long a cluster gets to settle before the idle measurement.
const IDLE_SETTLE_DELAY: Duration = Duration::from_secs(5);
/// Delay between recovery and the next trial, because leaders rarely fail twice in quick succession.
const TRIAL_DELAY: Duration = Duration::from_secs(1);

const BUSIEST: &str = "idle, busiest member, % of a core";

/// What happens to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// It crashes.
    Kill,
    /// It hangs, and its connections stay open.
    Stop,
    /// It shuts down gracefully.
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

/// The result of one failover.
#[derive(Clone, Debug, Serialize)]
struct Trial {
    server: &'static str,
    event: &'static str,
    number: usize,
    /// Longest time without an acknowledged put.
    gap_ms: f64,
    /// Time from restarting the old leader until every member is healthy.
    healthy_again_ms: f64,
}

/// CPU usage of the members of an idle cluster.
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
    let LocalServers {
        servers,
        dir,
        environment,
    } = LocalServers::new(&args.local, &ServerKind::BOTH, false)?;

    let (mut all, mut idle) = (Vec::new(), Vec::new());
    // Run each event on both servers before the next, so that a slowdown of the machine affects both.
    for name in &args.events {
        for spec in &servers {
            let kind = spec.kind;
            let path = dir.path.join("cluster");
            spec.run(&path, &[], |cluster: &mut Cluster| {
                match Event::ALL.into_iter().find(|event| event.name() == name) {
                    Some(event) => fail_over(cluster, kind, event, tries, &mut all),
                    None => measure_idle(cluster, kind).map(|usage| idle.push(usage)),
                }
            })
            .with_context(|| format!("{name} on {}", kind.name()))?;
        }
    }
    let mut report = Report::new(environment);
    report.add_paragraph(format!(
        "Clusters of three members on this machine, with default settings. Each event hits the leader, {tries} times. \
         The result is the longest time without an acknowledged put through the other members: the median, with the \
         minimum and maximum in parentheses. For `{IDLE}`, it is the CPU of the busiest member without clients."
    ));
    report.add_table(table(&all, &idle));
    report.publish(
        &args.output,
        invocation,
        &json!({ "tries": all, "idle": idle }),
    )
}

fn table(tries: &[Trial], idle: &[Idle]) -> Table {
    let gaps = tries.iter().map(|trial| {
        Measurement::single(&format!("{}, ms", trial.event), trial.server, trial.gap_ms)
    });
    let busiest = idle.iter().map(|idle| {
        let max = idle.percent.iter().copied().fold(0.0, f64::max);
        Measurement::single(BUSIEST, idle.server, max)
    });
    let measurements: Vec<_> = gaps.chain(busiest).collect();
    Layout::single_metric("event", &ServerKind::NAMES).table(&measurements)
}

fn fail_over(
    cluster: &mut Cluster,
    kind: ServerKind,
    event: Event,
    tries: usize,
    all: &mut Vec<Trial>,
) -> Result<()> {
    for number in 1..=tries {
        thread::sleep(TRIAL_DELAY);
        let leader = cluster.wait_until_healthy()?;
        let others = cluster.endpoints(leader).split_off(1);
        let server = cluster.member(leader);
        let pid = server.pid();
        let downtime = downtime::measure(&others, server, event)?;
        let begin = Instant::now();
        match event {
            Event::Stop => server.signal(Signal::CONT)?,
            Event::Kill | Event::Terminate => server.respawn()?,
        }
        cluster.wait_until_healthy()?;
        let trial = Trial {
            server: kind.name(),
            event: event.name(),
            number,
            gap_ms: milliseconds(downtime),
            healthy_again_ms: milliseconds(begin.elapsed()),
        };
        note!(
            "[{number}/{tries}] {} on {} (process {pid}): {:.0} ms without a put, healthy {:.0} ms after its restart",
            trial.event,
            trial.server,
            trial.gap_ms,
            trial.healthy_again_ms
        );
        all.push(trial);
    }
    Ok(())
}

fn measure_idle(cluster: &mut Cluster, kind: ServerKind) -> Result<Idle> {
    let leader = cluster.wait_until_healthy()?;
    thread::sleep(IDLE_SETTLE_DELAY);
    let mut pids = cluster.pids();
    pids[..=leader].rotate_right(1);
    let usages = || {
        pids.iter()
            .map(|pid| Usage::for_pid(*pid))
            .collect::<Result<Vec<_>>>()
    };
    let (begin, before) = (Instant::now(), usages()?);
    thread::sleep(IDLE_DURATION);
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
    use super::{Event, Idle, Trial, table};
    use crate::servers::ServerKind;

    fn trial(server: ServerKind, event: Event, number: usize, gap_ms: f64) -> Trial {
        Trial {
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
            trial(ServerKind::Holdfast, Event::Kill, 1, 900.0),
            trial(ServerKind::Holdfast, Event::Kill, 2, 1_300.0),
            trial(ServerKind::Holdfast, Event::Kill, 3, 1_000.0),
            trial(ServerKind::Etcd, Event::Kill, 1, 1_500.0),
            trial(ServerKind::Holdfast, Event::Terminate, 1, 151.0),
        ];
        let idle = [Idle {
            server: ServerKind::Holdfast.name(),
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
