//! Simulates the storage load of Kubernetes clusters of increasing size, to find the largest that the store can serve.
//!
//! See `docs/reference/benchmarks.md` for the sources of the rates and sizes.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use crate::args::{self, Invocation};
use crate::cluster::Impact;
use crate::latency::Latency;
use crate::load::watch::WatchPattern;
use crate::load::{self, MixEntry, Plan, Workload, unary};
use crate::report::plot::{Axis, Curve, Plot};
use crate::report::{self, Layout, Measurement, OutputArgs, PlotArgs, Report, count};
use crate::scenarios::testbed::{self, Progress, Subject, Target, Testbed, TestbedArgs};
use crate::servers::MEMBERS;

/// Options of `kubernetes`.
#[derive(clap::Args)]
#[command(after_help = testbed::TARGET_HELP)]
pub(crate) struct Args {
    /// The largest Kubernetes cluster to simulate (default: 5000; local servers: 50000)
    #[arg(long, value_name = "N", value_parser = args::at_least::<u64>(1))]
    nodes: Option<u64>,
    /// Duration of the run for each size
    #[arg(long, default_value = "15", value_parser = args::seconds)]
    seconds: Duration,
    #[command(flatten)]
    testbed: TestbedArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    plots: PlotArgs,
}

/// The write pattern of one Kubernetes resource.
struct Resource {
    /// Writes per second per node.
    rate: f64,
    /// Object size in bytes.
    size: usize,
    /// Caps the number of distinct objects, so the load has the rate of a large cluster but not its database size.
    max_objects: u64,
}

/// Pods created and deleted per second per node. Kubernetes defines the steady state for 5,000 nodes.
const POD_CHURN_RATE: f64 = 10.0 / 5_000.0;

const RESOURCES: [Resource; 4] = [
    // Pods, each written eight times in its lifetime. They must come first, because they are also listed.
    Resource {
        rate: 8.0 * POD_CHURN_RATE,
        size: 10_000,
        max_objects: 2_000,
    },
    // Node leases, renewed every 10 s.
    Resource {
        rate: 1.0 / 10.0,
        size: 900,
        max_objects: 10_000,
    },
    // Node status, updated every 5 minutes.
    Resource {
        rate: 1.0 / 300.0,
        size: 20_000,
        max_objects: 1_000,
    },
    // Events: three for each pod.
    Resource {
        rate: 3.0 * POD_CHURN_RATE,
        size: 1_000,
        max_objects: 10_000,
    },
];
/// Pages of 500 pods listed per second per node.
const LIST_RATE: f64 = 1.5 / 5_000.0;
/// Each API server has one connection and watches every resource.
const API_SERVERS: usize = 3;
/// Maximum concurrent requests over all API servers.
const IN_FLIGHT: usize = 96;

/// The p99 latency thresholds that the summary reports on.
const LATENCY_LIMITS_MS: [f64; 2] = [100.0, 1_000.0];

/// The result for one server and cluster size.
#[derive(Clone, Debug, Serialize)]
struct SizeResult {
    server: &'static str,
    nodes: u64,
    writes_per_second: f64,
    /// CPU of the server, in percent of a core.
    cpu_percent: Option<f64>,
    writes: Latency,
    events: Latency,
    lists: Latency,
}

impl SizeResult {
    /// Returns the higher of the write p99 and the event p99, in milliseconds.
    fn worst_ms(&self) -> f64 {
        self.writes.p99_us.max(self.events.p99_us) / 1e3
    }
}

/// Returns the last four of the sizes 100, 200, 500, 1,000 and so on, ending with `max_nodes`.
fn sizes(max_nodes: u64) -> Vec<u64> {
    let powers = (2..12).map(|power| 10_u64.pow(power));
    let all = powers.flat_map(|power| [power, 2 * power, 5 * power]);
    let mut sizes: Vec<u64> = all.take_while(|size| *size < max_nodes).collect();
    sizes.push(max_nodes);
    sizes.split_off(sizes.len().saturating_sub(4))
}

/// Returns consecutive key ranges, one for each resource.
fn ranges() -> [Range<u64>; RESOURCES.len()] {
    let mut end = 0;
    RESOURCES.map(|resource| {
        let start = end;
        end += resource.max_objects;
        start..end
    })
}

/// Returns the operation mix for a cluster of `nodes` nodes.
fn mix(nodes: u64) -> Vec<MixEntry> {
    let nodes = nodes as f64;
    let writes = RESOURCES
        .into_iter()
        .zip(ranges())
        .map(|(resource, keys)| MixEntry {
            keys,
            value_size: Some(resource.size),
            rate: nodes * resource.rate,
        });
    let lists = MixEntry {
        keys: 0..RESOURCES[0].max_objects,
        value_size: None,
        rate: nodes * LIST_RATE,
    };
    writes.chain([lists]).collect()
}

/// Returns the plan for a run, which covers the keys of all resources.
fn plan(target: Target, nodes: u64, duration: Duration) -> Plan {
    let mix = mix(nodes);
    let watchers = API_SERVERS * RESOURCES.len();
    Plan {
        pids: target.pids,
        prefix: target.prefix,
        duration,
        connections: API_SERVERS,
        in_flight: IN_FLIGHT,
        streams: watchers,
        watchers,
        watch_pattern: WatchPattern::Resources,
        keys: RESOURCES.iter().map(|resource| resource.max_objects).sum(),
        rate: Some(mix.iter().map(|entry| entry.rate).sum()),
        mix,
        ..Plan::new(Workload::Watch, target.endpoints)
    }
}

fn measure(subject: Subject<'_>, nodes: u64, duration: Duration) -> Result<SizeResult> {
    subject.run(|target| {
        let plan = plan(target, nodes, duration);
        // Preload the pods for the lists, at a rate that a small cluster can sustain.
        unary::fill(&Plan {
            keys: RESOURCES[0].max_objects,
            value_size: RESOURCES[0].size,
            rate: Some(1_000.0),
            ..plan.clone()
        })?;
        let outcome = load::run(&plan)?;
        let watch = outcome.watch.unwrap_or_default();
        let cpu_us = outcome.server_cpu_us;
        Ok(SizeResult {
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

fn impact(sizes: &[u64], duration: Duration, total: Duration) -> Impact {
    let mut impact = Impact {
        duration: total,
        connections: 2 * API_SERVERS + 1,
        watchers: API_SERVERS * RESOURCES.len(),
        keys: RESOURCES.iter().map(|resource| resource.max_objects).sum(),
        ..Impact::default()
    };
    let writes: f64 = RESOURCES.iter().map(|resource| resource.rate).sum();
    let largest = sizes.last().copied().unwrap_or(0);
    #[allow(
        clippy::cast_possible_truncation,
        reason = "no cluster has so many nodes"
    )]
    #[allow(clippy::cast_sign_loss, reason = "rates are not negative")]
    let events = (largest as f64 * writes) as u64 * API_SERVERS as u64;
    impact.events = events;
    for nodes in sizes {
        impact.fill(RESOURCES[0].max_objects, RESOURCES[0].size);
        for resource in &RESOURCES {
            impact.write(*nodes as f64 * resource.rate, duration, resource.size);
        }
    }
    impact
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let baseline = args.testbed.baseline.read(invocation)?;
    let testbed = Testbed::new(&args.testbed, MEMBERS)?;
    let max_nodes = args
        .nodes
        .unwrap_or(if testbed.is_existing() { 5_000 } else { 50_000 });
    let duration = args.seconds;
    let (subjects, sizes) = (testbed.subjects(), sizes(max_nodes));
    let run_duration = duration + Duration::from_secs(3);
    let mut progress = Progress::new(sizes.len() * subjects.len(), run_duration);
    let mut results: Vec<SizeResult> = Vec::new();
    let done = testbed.execute(&impact(&sizes, duration, progress.total()), || {
        for nodes in &sizes {
            for subject in &subjects {
                progress.next(&format!("{nodes} nodes {}", subject.name()));
                results.push(measure(*subject, *nodes, duration)?);
            }
            // Larger sizes would only overload the store further.
            let mut last = results.iter().rev().take(subjects.len());
            if last.all(|size| size.worst_ms() > LATENCY_LIMITS_MS[1]) {
                break;
            }
        }
        Ok(())
    });
    let mut report = Report::new(testbed.environment()).with_baseline(baseline);
    match &done {
        Ok(None) => return Ok(()),
        Ok(Some(())) => {}
        Err(error) => report.set_error(error),
    }
    if !results.is_empty() {
        for subject in &subjects {
            report.add_paragraph(summary(subject.name(), &results, max_nodes));
        }
        add_results(&mut report, &results);
    }
    report.publish(&args.output, invocation, &results)?;
    report.write_plots(&args.plots)?;
    done.map(|_| ())
}

/// Summarizes the cluster sizes that a server can sustain.
fn summary(server: &str, results: &[SizeResult], max_nodes: u64) -> String {
    let server_results = || results.iter().filter(|size| size.server == server);
    let serves = LATENCY_LIMITS_MS.map(|limit| {
        let served = server_results()
            .take_while(|size| size.worst_ms() < limit)
            .last();
        match served {
            Some(size) if size.nodes == max_nodes => format!("{} nodes or more", count(max_nodes)),
            Some(size) => format!("{} nodes", count(size.nodes)),
            None => "none of these sizes".to_owned(),
        }
    });
    let name = if server.is_empty() {
        "this cluster"
    } else {
        server
    };
    format!(
        "At a p99 below {} ms, {name} serves {}; below {} s, {}. `--nodes` tries larger ones.",
        LATENCY_LIMITS_MS[0],
        serves[0],
        LATENCY_LIMITS_MS[1] / 1e3,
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

fn add_results(report: &mut Report, sizes: &[SizeResult]) {
    let has_cpu = sizes.iter().any(|size| size.cpu_percent.is_some());
    let columns = if has_cpu { COLUMNS } else { &COLUMNS[..4] };
    let measurements = sizes.iter().map(|size| {
        let [writes, events, lists] = [&size.writes, &size.events, &size.lists].map(|latency| {
            // A small cluster may not have issued any list during the run.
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
        Measurement {
            row: size.nodes.to_string(),
            server: size.server,
            values,
        }
    });
    let measurements: Vec<_> = measurements.collect();
    let servers = report::servers(&measurements);
    let layout = Layout {
        rows: "nodes",
        servers: &servers,
        columns,
        ratios: 0,
    };
    let measurements = report.add_measurements(layout, measurements);
    let curves = |column| Curve::from_column(&measurements, column);
    let plot = Plot {
        title: "Kubernetes workload".to_owned(),
        x_axis: Axis::Logarithmic("nodes".into()),
        panels: vec![
            (Axis::Logarithmic("writes, p99 ms".into()), curves(1)),
            (Axis::Logarithmic("events, p99 ms".into()), curves(2)),
        ],
    };
    report.add_plot("kubernetes", plot);
}

#[cfg(test)]
mod tests {
    use super::{RESOURCES, SizeResult, mix, ranges, sizes, summary};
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
        let tenths = mix.iter().map(|entry| (10.0 * entry.rate).round());
        assert_eq!(
            tenths.collect::<Vec<_>>(),
            [800.0, 5_000.0, 167.0, 300.0, 15.0]
        );
        let ranges = ranges();
        for pair in ranges.windows(2) {
            assert_eq!(pair[0].end, pair[1].start);
        }
        assert_eq!(ranges[0], 0..RESOURCES[0].max_objects);
    }

    #[test]
    fn the_summary_names_the_largest_size_before_the_first_that_is_too_slow() {
        let size = |nodes, p99_ms: f64| SizeResult {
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
        let results = [
            size(500, 20.0),
            size(1_000, 300.0),
            size(2_000, 50.0),
            size(5_000, 400.0),
        ];
        let text = summary("", &results, 5_000);
        assert!(
            text.starts_with("At a p99 below 100 ms, this cluster serves 500 nodes; below 1 s, 5,000 nodes or more."),
            "{text}"
        );
        let text = summary("", &[size(500, 2_000.0)], 5_000);
        assert!(text.contains("below 1 s, none of these sizes"), "{text}");
    }
}
