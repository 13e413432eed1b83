//! Measures the latency of a three-member cluster at ordinary loads, with the delays of a real network and disk.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result};
use holdfast_testkit::delay::Delays;
use serde::Serialize;

use crate::args::{self, Invocation};
use crate::load::{self, Outcome, Plan, Workload};
use crate::report::plot::{Axis, Curve, Plot};
use crate::report::{self, Layout, Measurement, OutputArgs, PlotArgs, Report, Summary};
use crate::scenarios::testbed::Progress;
use crate::servers::{Cluster, LocalServers, LocalServersArgs, MEMBERS, ServerKind, Topology};
use crate::wire::Endpoint;

/// Options of `latency`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The loads: writes:RATE, reads:RATE and watch:RATE are per second, and writers:COUNT write as fast as they can
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "writes:100,writes:600,writes:3000,reads:600,watch:600,writers:1,writers:128"
    )]
    loads: Vec<Load>,
    /// How often each load runs on each server
    #[arg(long, value_name = "N", default_value = "3", value_parser = args::at_least::<usize>(1))]
    rounds: usize,
    /// Duration of each run
    #[arg(long, default_value = "20", value_parser = args::seconds)]
    seconds: Duration,
    /// Size of each value
    #[arg(long, value_name = "BYTES", default_value = "1024", value_parser = args::at_least::<usize>(16))]
    value_size: usize,
    #[command(flatten)]
    local: LocalServersArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    plots: PlotArgs,
}

/// The connections of a load with a fixed rate. Each member gets the same number.
const CONNECTIONS: usize = 4 * MEMBERS;
/// The number of keys that are read or written.
const KEYS: u64 = 5_000;

const COLUMNS: &[&str] = &["p50 ms", "p99 ms", "CPU us", "disk KiB"];

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    /// Puts per second.
    Writes(u32),
    /// Linearizable gets per second.
    Reads(u32),
    /// Puts per second at the leader, with a watcher on each member.
    Watch(u32),
    /// Clients that each have one put in flight.
    Writers(u32),
}

impl FromStr for Load {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Load, Self::Err> {
        let (name, count) = text.split_once(':').unwrap_or_default();
        match (name, count.parse()) {
            ("writes", Ok(rate @ 1..=100_000)) => Ok(Load::Writes(rate)),
            ("reads", Ok(rate @ 1..=100_000)) => Ok(Load::Reads(rate)),
            ("watch", Ok(rate @ 1..=100_000)) => Ok(Load::Watch(rate)),
            ("writers", Ok(count @ 1..=512)) => Ok(Load::Writers(count)),
            _ => {
                Err("expected writes:N, reads:N or watch:N (1 to 100000), or writers:N (1 to 512)")
            }
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |count: u32| report::count(count.into());
        match *self {
            Load::Writes(rate) => write!(out, "{} writes/s", count(rate)),
            Load::Reads(rate) => write!(out, "{} reads/s", count(rate)),
            Load::Watch(rate) => write!(out, "events of {} writes/s", count(rate)),
            Load::Writers(1) => write!(out, "1 writer"),
            Load::Writers(writers) => write!(out, "{writers} writers"),
        }
    }
}

impl Load {
    /// Returns the plan for a cluster whose leader is the first of `endpoints`.
    fn plan(self, endpoints: Vec<Endpoint>) -> Plan {
        // Enough clients that a request waits for one only after half a second of latency.
        let clients = |rate: u32| (rate as usize).div_ceil(2);
        let at_rate = |workload, rate: u32| Plan {
            connections: CONNECTIONS,
            in_flight: clients(rate).div_ceil(CONNECTIONS),
            rate: Some(rate.into()),
            ..Plan::new(workload, endpoints.clone())
        };
        match self {
            Load::Writes(rate) => at_rate(Workload::Put, rate),
            Load::Reads(rate) => at_rate(Workload::Get, rate),
            Load::Watch(rate) => Plan {
                connections: MEMBERS,
                streams: MEMBERS,
                watchers: MEMBERS,
                in_flight: clients(rate),
                ..at_rate(Workload::WatchPaced, rate)
            },
            Load::Writers(writers) => Plan {
                connections: writers as usize,
                in_flight: 1,
                ..Plan::new(Workload::Put, endpoints.clone())
            },
        }
    }

    /// Formats the lowest latency that the delays allow: at the leader, and at a follower.
    fn floor(self, delays: Delays) -> String {
        let round_trip = delays.round_trip_ms;
        let commit = round_trip + delays.sync_ms;
        match self {
            Load::Reads(_) => format!("{round_trip}"),
            Load::Writers(1) => format!("{commit}"),
            Load::Watch(_) => format!("{commit} / {}", commit + round_trip / 2.0),
            Load::Writes(_) | Load::Writers(_) => format!("{commit} / {}", commit + round_trip),
        }
    }
}

/// One load on one server in one round.
#[derive(Serialize)]
struct Run {
    round: usize,
    server: &'static str,
    load: String,
    outcome: Outcome,
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let mut local =
        LocalServers::with_topology(&args.local, &ServerKind::BOTH, false, Topology::Zones)?;
    let count = args.rounds * args.loads.len() * local.servers.len();
    let mut progress = Progress::new(count, args.seconds + Duration::from_secs(4));
    let (dir, mut runs) = (local.dir.path.join("cluster"), Vec::new());
    for round in 1..=args.rounds {
        for load in &args.loads {
            for spec in &local.servers {
                let server = spec.kind.name();
                progress.next(&format!("{load} on {server}"));
                let outcome = spec.run(&dir, &[], |cluster: &mut Cluster| {
                    let leader = cluster.wait_until_healthy()?;
                    load::run(&Plan {
                        pids: cluster.pids(),
                        keys: KEYS,
                        value_size: args.value_size,
                        duration: args.seconds,
                        ..load.plan(cluster.endpoints(leader))
                    })
                });
                runs.push(Run {
                    round,
                    server,
                    load: load.to_string(),
                    outcome: outcome.with_context(|| format!("{load} on {server}"))?,
                });
            }
        }
        // Alternate the order, so that a slowdown of the machine affects both servers.
        local.servers.reverse();
    }
    let report = report(args, &local, &runs);
    report.publish(&args.output, invocation, &runs)?;
    report.write_plots(&args.plots)
}

fn report(args: &Args, local: &LocalServers, runs: &[Run]) -> Report {
    let mut report = Report::new(local.environment.clone());
    report.add_paragraph(format!(
        "Each server is a cluster of three members on this machine. Clients are spread over all members, except that a \
         single writer, and the writers of events, use the leader. Values have {} bytes. At a fixed rate, latency counts \
         from when a request was due. Figures are medians over {} rounds of {:?}. CPU is the total of all members per \
         operation, and disk is what one member wrote per operation. The floor is the latency that the added delays \
         alone cause, at the leader / at a follower.",
        args.value_size, args.rounds, args.seconds
    ));
    let measurements: Vec<_> = runs.iter().map(measurement).collect();
    let servers = report::servers(&measurements);
    let layout = Layout {
        rows: "load",
        servers: &servers,
        columns: COLUMNS,
        ratios: if servers.len() > 1 { COLUMNS.len() } else { 0 },
    };
    let mut table = layout.table(&measurements);
    table.insert_column("floor ms", |row| {
        let load = args.loads.iter().find(|load| load.to_string() == row);
        load.map_or_else(String::new, |load| load.floor(local.environment.delays))
    });
    report.add_table(table);
    if let Some(plot) = plot(&args.loads, local.environment.delays, &measurements) {
        report.add_plot("latency", plot);
    }
    report
}

fn measurement(run: &Run) -> Measurement {
    let outcome = &run.outcome;
    let is_read = outcome.workload == Workload::Get.name();
    let written = outcome.server_written_bytes.filter(|_| !is_read);
    Measurement {
        row: run.load.clone(),
        server: run.server,
        values: vec![
            Some(outcome.latency.p50_us / 1e3),
            Some(outcome.latency.p99_us / 1e3),
            outcome.server_cpu_us.filter(|_| outcome.watch.is_none()),
            written
                .filter(|_| outcome.watch.is_none())
                .map(|bytes| bytes / 1024.0 / MEMBERS as f64),
        ],
    }
}

/// Plots the latency of writes over their rate. Returns `None` if there are fewer than two rates.
fn plot(loads: &[Load], delays: Delays, measurements: &[Measurement]) -> Option<Plot> {
    let rates = loads.iter().filter_map(|load| match load {
        Load::Writes(rate) => Some(*rate),
        _ => None,
    });
    let rates: BTreeSet<u32> = rates.collect();
    if rates.len() < 2 {
        return None;
    }
    let curves = |column: usize| {
        let curve = |name: &str| {
            let points = rates.iter().filter_map(|&rate| {
                let row = Load::Writes(rate).to_string();
                let rounds = measurements
                    .iter()
                    .filter(|one| one.server == name && one.row == row);
                let summary = Summary::new(rounds.filter_map(|one| one.values[column]).collect())?;
                Some((f64::from(rate), summary.median))
            });
            Curve {
                name: name.to_owned(),
                points: points.collect(),
            }
        };
        let floor = 2.0 * delays.round_trip_ms + delays.sync_ms;
        let floor = Curve {
            name: "floor at a follower".to_owned(),
            points: rates.iter().map(|&rate| (f64::from(rate), floor)).collect(),
        };
        let servers = report::servers(measurements).into_iter();
        servers.map(curve).chain([floor]).collect()
    };
    Some(Plot {
        title: format!("Write latency: {delays}"),
        x_axis: Axis::Linear("writes/s".into()),
        panels: vec![
            (Axis::Linear("p50, ms".into()), curves(0)),
            (Axis::Linear("p99, ms".into()), curves(1)),
        ],
    })
}

#[cfg(test)]
mod tests {
    use super::{Delays, Load};

    #[test]
    fn a_follower_adds_a_round_trip_to_the_floor_of_a_write() {
        let delays = Delays {
            round_trip_ms: 20.0,
            sync_ms: 1.0,
        };
        let loads = ["writes:600", "reads:600", "watch:600", "writers:1"];
        let floors = loads.map(|load| load.parse::<Load>().unwrap().floor(delays));
        assert_eq!(floors, ["21 / 41", "20", "21 / 31", "21"]);
    }
}
