//! The load that Kubernetes puts on its store, for clusters of more and more nodes: which size the store can serve.
//!
//! `docs/benchmarks.md` says where the rates and sizes come from.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use crate::cli::{self, Invocation};
use crate::cluster::Cost;
use crate::latency::Latency;
use crate::load::unary;
use crate::load::watch::Watched;
use crate::load::{self, Plan, Portion, Work};
use crate::measures::place::{self, Place, PlaceArgs, Progress, Subject, Target};
use crate::report::plot::{self, Axis, Curve};
use crate::report::{self, Found, Layout, OutputArgs, PlotArgs, Report, count};
use crate::servers::MEMBERS;

/// Options of `kubernetes`.
#[derive(clap::Args)]
#[command(after_help = place::TARGET_HELP)]
pub(crate) struct Args {
    /// The largest Kubernetes cluster to simulate (default: 5000; local servers: 50000)
    #[arg(long, value_name = "N", value_parser = cli::at_least::<u64>(1))]
    nodes: Option<u64>,
    /// Duration of the run for each size
    #[arg(long, default_value = "15", value_parser = cli::seconds)]
    seconds: Duration,
    #[command(flatten)]
    place: PlaceArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    plots: PlotArgs,
}

/// Objects that are written alike.
struct Kind {
    /// Writes a second for each node.
    rate: f64,
    /// Bytes of an object.
    size: usize,
    /// How many different objects there are at most: the rate of a large cluster, without all its data.
    most: u64,
}

/// Pods that come and go a second in 5,000 nodes: what Kubernetes calls a steady state.
const PODS: f64 = 10.0 / 5_000.0;

const KINDS: [Kind; 4] = [
    // A pod is written eight times in its life. Pods are the first kind, since they are also listed.
    Kind {
        rate: 8.0 * PODS,
        size: 10_000,
        most: 2_000,
    },
    // The lease of a node, every 10 s.
    Kind {
        rate: 1.0 / 10.0,
        size: 900,
        most: 10_000,
    },
    // The state of a node, every 5 minutes.
    Kind {
        rate: 1.0 / 300.0,
        size: 20_000,
        most: 1_000,
    },
    // Events: three for each pod.
    Kind {
        rate: 3.0 * PODS,
        size: 1_000,
        most: 10_000,
    },
];
/// Pages of 500 pods that are read a second for each node.
const LISTS: f64 = 1.5 / 5_000.0;
/// Each has a connection, and watches every kind.
const API_SERVERS: usize = 3;
/// Requests that all API servers together have open at most.
const IN_FLIGHT: usize = 96;

/// What the largest latencies may be, in milliseconds.
const LIMITS: [f64; 2] = [100.0, 1_000.0];

/// How a store served a cluster of a size.
#[derive(Clone, Debug, Serialize)]
struct Size {
    server: &'static str,
    nodes: u64,
    writes_per_second: f64,
    /// CPU of the server, in percent of a core.
    cpu_percent: Option<f64>,
    writes: Latency,
    events: Latency,
    lists: Latency,
}

impl Size {
    /// What counts: how long the slowest hundredth of writes and of events takes, in milliseconds.
    fn worst_ms(&self) -> f64 {
        self.writes.p99_us.max(self.events.p99_us) / 1e3
    }
}

/// 100, 200, 500, 1,000 and so on, as far as `most`, which is the last one; the four largest of them.
fn sizes(most: u64) -> Vec<u64> {
    let powers = (2..12).map(|power| 10_u64.pow(power));
    let all = powers.flat_map(|power| [power, 2 * power, 5 * power]);
    let mut sizes: Vec<u64> = all.take_while(|size| *size < most).collect();
    sizes.push(most);
    sizes.split_off(sizes.len().saturating_sub(4))
}

/// The keys of each kind: one range after the other.
fn ranges() -> [Range<u64>; KINDS.len()] {
    let mut end = 0;
    KINDS.map(|kind| {
        let start = end;
        end += kind.most;
        start..end
    })
}

/// All operations of a cluster.
fn mix(nodes: u64) -> Vec<Portion> {
    let nodes = nodes as f64;
    let writes = KINDS.into_iter().zip(ranges()).map(|(kind, keys)| Portion {
        keys,
        value_size: Some(kind.size),
        rate: nodes * kind.rate,
    });
    let lists = Portion {
        keys: 0..KINDS[0].most,
        value_size: None,
        rate: nodes * LISTS,
    };
    writes.chain([lists]).collect()
}

/// The plan of a run; its keys are those of all kinds.
fn plan(target: Target, nodes: u64, duration: Duration) -> Plan {
    let mix = mix(nodes);
    let watchers = API_SERVERS * KINDS.len();
    Plan {
        pids: target.pids,
        prefix: target.prefix,
        duration,
        connections: API_SERVERS,
        in_flight: IN_FLIGHT,
        streams: watchers,
        watchers,
        watched: Watched::Kinds,
        keys: KINDS.iter().map(|kind| kind.most).sum(),
        rate: Some(mix.iter().map(|portion| portion.rate).sum()),
        mix,
        ..Plan::new(Work::Watch, target.endpoints)
    }
}

fn measure(subject: Subject<'_>, nodes: u64, duration: Duration) -> Result<Size> {
    subject.run(|target| {
        let plan = plan(target, nodes, duration);
        // Lists need pods. They are written at a rate that a small cluster can take.
        unary::fill(&Plan {
            keys: KINDS[0].most,
            value_size: KINDS[0].size,
            rate: Some(1_000.0),
            ..plan.clone()
        })?;
        let outcome = load::run(&plan)?;
        let watch = outcome.watch.unwrap_or_default();
        let cpu_us = outcome.server_cpu_us;
        Ok(Size {
            server: subject.name(),
            nodes,
            writes_per_second: watch.puts as f64 / outcome.seconds,
            cpu_percent: cpu_us.map(|us| us * outcome.per_second / 1e4),
            writes: watch.put_latency,
            events: outcome.latency,
            lists: watch.read_latency,
        })
    })
}

fn cost(sizes: &[u64], duration: Duration, whole: Duration) -> Cost {
    let mut cost = Cost {
        duration: whole,
        connections: 2 * API_SERVERS + 1,
        watchers: API_SERVERS * KINDS.len(),
        keys: KINDS.iter().map(|kind| kind.most).sum(),
        ..Cost::default()
    };
    let writes: f64 = KINDS.iter().map(|kind| kind.rate).sum();
    let largest = sizes.last().copied().unwrap_or(0);
    #[allow(
        clippy::cast_possible_truncation,
        reason = "no cluster has so many nodes"
    )]
    #[allow(clippy::cast_sign_loss, reason = "rates are not negative")]
    let events = (largest as f64 * writes) as u64 * API_SERVERS as u64;
    cost.events = events;
    for nodes in sizes {
        cost.fill(KINDS[0].most, KINDS[0].size);
        for kind in &KINDS {
            cost.write(*nodes as f64 * kind.rate, duration, kind.size);
        }
    }
    cost
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let before = args.place.baseline.read(invocation)?;
    let place = Place::of(&args.place, MEMBERS)?;
    let most = args
        .nodes
        .unwrap_or(if place.is_there() { 5_000 } else { 50_000 });
    let duration = args.seconds;
    let (subjects, sizes) = (place.subjects(), sizes(most));
    let each = duration + Duration::from_secs(3);
    let mut progress = Progress::new(sizes.len() * subjects.len(), each);
    let mut found: Vec<Size> = Vec::new();
    let done = place.host(&cost(&sizes, duration, progress.whole()), || {
        for nodes in &sizes {
            for subject in &subjects {
                progress.next(&format!("{nodes} nodes {}", subject.name()));
                found.push(measure(*subject, *nodes, duration)?);
            }
            // Larger clusters would only torment the store.
            let mut last = found.iter().rev().take(subjects.len());
            if last.all(|size| size.worst_ms() > LIMITS[1]) {
                break;
            }
        }
        Ok(())
    });
    let mut report = Report::new(place.conditions()).beside(before);
    match &done {
        Ok(None) => return Ok(()),
        Ok(Some(())) => {}
        Err(error) => report.fail(error),
    }
    if !found.is_empty() {
        for subject in &subjects {
            report.say(verdict(subject.name(), &found, most));
        }
        show(&mut report, &found)?;
    }
    report.publish(&args.output, invocation, &found)?;
    report.write_plots(&args.plots)?;
    done.map(|_| ())
}

/// Which sizes a store serves, in words.
fn verdict(server: &str, found: &[Size], most: u64) -> String {
    let own = || found.iter().filter(|size| size.server == server);
    let serves = LIMITS.map(|limit| {
        let served = own().take_while(|size| size.worst_ms() < limit).last();
        match served {
            Some(size) if size.nodes == most => format!("{} nodes or more", count(most)),
            Some(size) => format!("{} nodes", count(size.nodes)),
            None => "none of these sizes".to_owned(),
        }
    });
    let who = if server.is_empty() {
        "this cluster"
    } else {
        server
    };
    format!(
        "At a p99 below {} ms, {who} serves {}; below {} s, {}. `--nodes` tries larger ones.",
        LIMITS[0],
        serves[0],
        LIMITS[1] / 1e3,
        serves[1]
    )
}

const COLUMNS: &[&str] = &[
    "writes/s",
    "write p99 ms",
    "event p99 ms",
    "list p99 ms",
    "CPU %",
];

fn show(report: &mut Report, sizes: &[Size]) -> Result<()> {
    let has_cpu = sizes.iter().any(|size| size.cpu_percent.is_some());
    let columns = if has_cpu { COLUMNS } else { &COLUMNS[..4] };
    let found = sizes.iter().map(|size| {
        let [writes, events, lists] = [&size.writes, &size.events, &size.lists].map(|latency| {
            // A small cluster may not have read any list meanwhile.
            (latency.p99_us > 0.0).then_some(latency.p99_us / 1e3)
        });
        let mut values = vec![
            Some(size.writes_per_second),
            writes,
            events,
            lists,
            size.cpu_percent,
        ];
        values.truncate(columns.len());
        Found {
            row: size.nodes.to_string(),
            server: size.server,
            values,
        }
    });
    let found: Vec<_> = found.collect();
    let servers = report::servers(&found);
    let layout = Layout {
        rows: "nodes",
        servers: &servers,
        columns,
        ratios: 0,
    };
    let found = report.show_found(layout, found);
    let curves = |column| Curve::of(&found, column);
    let picture = plot::draw(
        "The load of Kubernetes",
        Axis::Powers("nodes"),
        &[
            (Axis::Powers("writes, p99 ms"), curves(1)),
            (Axis::Powers("events, p99 ms"), curves(2)),
        ],
    )?;
    report.draw("kubernetes", picture);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{KINDS, Size, mix, ranges, sizes, verdict};
    use crate::latency::Latency;

    #[test]
    fn the_largest_cluster_is_tried_last_after_three_smaller_ones() {
        assert_eq!(sizes(5_000), [500, 1_000, 2_000, 5_000]);
        assert_eq!(sizes(7_000), [1_000, 2_000, 5_000, 7_000]);
        assert_eq!(sizes(30), [30]);
    }

    #[test]
    fn five_thousand_nodes_write_as_often_as_published() {
        let mix = mix(5_000);
        let tenths = mix.iter().map(|portion| (10.0 * portion.rate).round());
        assert_eq!(
            tenths.collect::<Vec<_>>(),
            [800.0, 5_000.0, 167.0, 300.0, 15.0]
        );
        let ranges = ranges();
        for pair in ranges.windows(2) {
            assert_eq!(pair[0].end, pair[1].start);
        }
        assert_eq!(ranges[0], 0..KINDS[0].most);
    }

    #[test]
    fn the_verdict_names_the_largest_size_before_the_first_that_is_too_slow() {
        let size = |nodes, p99_ms: f64| Size {
            server: "",
            nodes,
            writes_per_second: 1.0,
            cpu_percent: None,
            writes: Latency {
                p99_us: 1e3 * p99_ms,
                ..Latency::default()
            },
            events: Latency::default(),
            lists: Latency::default(),
        };
        let found = [
            size(500, 20.0),
            size(1_000, 300.0),
            size(2_000, 50.0),
            size(5_000, 400.0),
        ];
        let words = verdict("", &found, 5_000);
        assert!(
            words.starts_with("At a p99 below 100 ms, this cluster serves 500 nodes; below 1 s, 5,000 nodes or more."),
            "{words}"
        );
        let words = verdict("", &[size(500, 2_000.0)], 5_000);
        assert!(words.contains("below 1 s, none of these sizes"), "{words}");
    }
}
