//! Measures what the clients of a three-member cluster notice of a fault, and its CPU usage when idle.

mod clients;
mod faults;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Serialize;
use serde_json::json;

use self::clients::{
    DEADLINE, LEASE_TTL, Outcome, PLOT_INTERVAL, SATURATING_WRITERS, WRITES_PER_SECOND,
};
use self::faults::{Fault, LEAD_TIME};
use crate::args::{self, Invocation};
use crate::console::note;
use crate::process::Usage;
use crate::report::plot::{Axis, Curve, Plot};
use crate::report::{Layout, Measurement, OutputArgs, PlotArgs, Report, Table, count};
use crate::servers::{Cluster, LocalServers, LocalServersArgs, ServerKind};

/// Options of `failover`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each fault is measured, each time on a new cluster. `saturation` and `idle` run once
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = args::at_least::<usize>(1))]
    rounds: usize,
    /// What happens to the cluster
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "kill,hang,leader-disk,restart,slow-syncs,cut,link,one-way,follower-disk,idle"
    )]
    faults: Vec<Fault>,
    #[command(flatten)]
    local: LocalServersArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    plots: PlotArgs,
}

/// How long an idle cluster is measured.
const IDLE_DURATION: Duration = Duration::from_secs(20);
/// How long a cluster gets to settle before the idle measurement.
const IDLE_SETTLE_DELAY: Duration = Duration::from_secs(5);
const PANELS_PER_PLOT: usize = 3;

/// The result of one round.
#[derive(Clone, Debug, Serialize)]
struct Round {
    server: &'static str,
    fault: &'static str,
    #[serde(flatten)]
    outcome: Outcome,
}

/// CPU usage of the members of an idle cluster.
#[derive(Clone, Debug, Serialize)]
struct Idle {
    server: &'static str,
    /// Percent of a core for each member, the leader first.
    percent: Vec<f64>,
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let LocalServers {
        servers,
        dir,
        environment,
    } = LocalServers::new(&args.local, &ServerKind::BOTH, false)?;
    let (mut rounds, mut idle, path) = (Vec::new(), Vec::new(), dir.path.join("cluster"));
    for &fault in &args.faults {
        let count = if matches!(fault, Fault::Idle | Fault::Saturation) {
            1
        } else {
            args.rounds
        };
        // The servers alternate, so that a slowdown of the machine affects both.
        for (number, spec) in
            (1..=count).flat_map(|number| servers.iter().map(move |spec| (number, spec)))
        {
            let (server, label) = (spec.kind.name(), fault.label());
            let measure = |cluster: &mut Cluster| {
                if fault == Fault::Idle {
                    return measure_idle(cluster, spec.kind).map(|usage| idle.push(usage));
                }
                let outcome = fault.measure(cluster)?;
                let Outcome {
                    failed,
                    pause_ms,
                    elections,
                    ..
                } = outcome;
                note!(
                    "[{number}/{count}] {label}, {server}: {failed} failed writes, a pause of {pause_ms:.0} ms, {elections} elections"
                );
                rounds.push(Round {
                    server,
                    fault: label,
                    outcome,
                });
                Ok(())
            };
            fault
                .prepare(spec)
                .run(&path, &[], measure)
                .with_context(|| format!("{label}, on {server}"))?;
        }
    }
    let mut report = Report::new(environment);
    let (saturated, faulty): (Vec<_>, Vec<_>) = rounds
        .iter()
        .partition(|round| round.fault == Fault::Saturation.label());
    if !faulty.is_empty() {
        report.add_paragraph(format!(
            "Three members with default settings. {WRITES_PER_SECOND} writes a second go through the members that are not hit, \
             with one attempt each and a deadline of {DEADLINE:?}, and a lease of {LEASE_TTL:?} is kept alive. Failed writes and \
             lost leases are the totals of {} rounds. The pause is the longest time without an acknowledged write: the \
             median, with the minimum and the maximum.",
            args.rounds
        ));
        report.add_table(table(&faulty, "lost leases", |outcome| {
            outcome.is_lease_lost.into()
        }));
    }
    if !saturated.is_empty() {
        report.add_paragraph(format!("Ten minutes with {SATURATING_WRITERS} writes in flight. A rejection for overload is no failure."));
        report.add_table(table(&saturated, "elections", |outcome| outcome.elections));
    }
    let busiest = idle.iter().map(|idle| {
        let max = idle.percent.iter().copied().fold(0.0, f64::max);
        Measurement::single("busiest member, % of a core", idle.server, max)
    });
    report.add_table(
        Layout::single_metric("idle", &ServerKind::NAMES).table(&busiest.collect::<Vec<_>>()),
    );
    let faults: Vec<_> = faulty
        .chunk_by(|one, other| one.fault == other.fault)
        .collect();
    for (faults, number) in faults.chunks(PANELS_PER_PLOT).zip(1..) {
        report.add_plot(&format!("failover-{number}"), plot(faults));
    }
    report.write_plots(&args.plots)?;
    report.publish(
        &args.output,
        invocation,
        &json!({ "rounds": rounds, "idle": idle }),
    )
}

/// Returns a table of the failed writes, of one more total, and of the pauses.
fn table(rounds: &[&Round], name: &str, value: fn(&Outcome) -> u64) -> Table {
    let pauses = rounds
        .iter()
        .map(|round| Measurement::single(round.fault, round.server, round.outcome.pause_ms));
    let layout = Layout {
        columns: &["pause ms"],
        ..Layout::single_metric("fault", &ServerKind::NAMES)
    };
    let mut table = layout.table(&pauses.collect::<Vec<_>>());
    for (name, value) in [(name, value), ("failed writes", |outcome| outcome.failed)] {
        for server in ServerKind::NAMES.into_iter().rev() {
            table.insert_column(&format!("{server} {name}"), |fault| {
                let matching = rounds
                    .iter()
                    .filter(|round| (round.fault, round.server) == (fault, server));
                let total = matching
                    .map(|round| value(&round.outcome))
                    .reduce(|sum, value| sum + value);
                total.map_or("-".to_owned(), count)
            });
        }
    }
    table
}

/// Plots the latency over time, with a panel for each fault. Of each server, it shows the round with the median pause.
fn plot(faults: &[&[&Round]]) -> Plot {
    let curve = |rounds: &[&Round], server: &str| {
        let mut rounds: Vec<_> = rounds
            .iter()
            .filter(|round| round.server == server)
            .collect();
        rounds.sort_by(|one, other| one.outcome.pause_ms.total_cmp(&other.outcome.pause_ms));
        let slowest = rounds
            .get(rounds.len() / 2)?
            .outcome
            .slowest
            .iter()
            .zip(0..);
        let point = |(latency, slot): (&Duration, u32)| {
            (
                (PLOT_INTERVAL * slot).as_secs_f64(),
                latency.as_micros() as f64 / 1e3,
            )
        };
        Some(Curve {
            name: server.to_owned(),
            points: slowest
                .filter(|(latency, _)| !latency.is_zero())
                .map(point)
                .collect(),
        })
    };
    let panel = |rounds: &&[&Round]| {
        let curves = ServerKind::NAMES
            .into_iter()
            .filter_map(|server| curve(rounds, server));
        (
            Axis::Logarithmic(format!("{}, ms", rounds[0].fault)),
            curves.collect(),
        )
    };
    Plot {
        title: format!(
            "The slowest write of each {PLOT_INTERVAL:?}. A failed write is drawn at {DEADLINE:?}"
        ),
        x_axis: Axis::Linear(format!(
            "seconds; the fault begins at {}",
            LEAD_TIME.as_secs()
        )),
        panels: faults.iter().map(panel).collect(),
    }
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

#[cfg(test)]
mod tests {
    use super::{Outcome, Round, table};

    #[test]
    fn the_table_shows_the_total_of_the_failures_and_the_median_pause() {
        let round = |(server, failed, pause_ms)| {
            let mut outcome = Outcome::default();
            (outcome.failed, outcome.pause_ms) = (failed, pause_ms);
            Round {
                server,
                fault: "kill",
                outcome,
            }
        };
        let rounds = [
            ("holdfast", 0, 100.0),
            ("holdfast", 1, 400.0),
            ("holdfast", 0, 200.0),
            ("etcd", 9, 800.0),
        ]
        .map(round);
        let text =
            table(&rounds.each_ref(), "elections", |outcome| outcome.elections).to_markdown();
        assert_eq!(
            text.lines().last(),
            Some("| kill | 1 | 9 | 0 | 0 | 200 (100-400) | 800 | 0.25x |")
        );
    }
}
