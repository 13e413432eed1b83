//! Measures watch throughput and event latency by number of watchers.

use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use crate::args::{self, Invocation};
use crate::cluster::{self, Impact};
use crate::latency::Latency;
use crate::load::watch::WatchPattern;
use crate::load::{self, Plan, Workload};
use crate::report::plot::{Axis, Curve, Plot};
use crate::report::{self, Layout, Measurement, OutputArgs, PlotArgs, Report};
use crate::scenarios::testbed::{self, Progress, Subject, Testbed, TestbedArgs};

/// Options of `fanout`.
#[derive(clap::Args)]
#[command(after_help = testbed::TARGET_HELP)]
pub(crate) struct Args {
    /// Numbers of watchers, on up to 100 streams of 10 connections (default: 10,100,1000; local servers also 10000)
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = args::at_least::<usize>(1))]
    watchers: Option<Vec<usize>>,
    /// Watch patterns to measure
    #[arg(long, value_delimiter = ',', default_value = "prefix,keys,kubernetes")]
    patterns: Vec<Pattern>,
    /// Duration of each run
    #[arg(long, default_value = "10", value_parser = args::seconds)]
    seconds: Duration,
    /// Puts per second in the latency run
    #[arg(long, value_name = "N", default_value = "100", value_parser = args::positive)]
    rate: f64,
    /// Maximum events per second, from at most 1,000 puts; 0 for no limit (default: 100000; local servers: 0)
    #[arg(long, value_name = "N", value_parser = args::non_negative)]
    limit: Option<f64>,
    /// Size of each value; at least 8, because it holds a timestamp
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = args::at_least::<usize>(8))]
    value_size: usize,
    #[command(flatten)]
    testbed: TestbedArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    plots: PlotArgs,
}

/// How watchers map to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Pattern {
    /// All watchers watch the same 1,000 keys
    Prefix,
    /// Each watcher watches its own key
    Keys,
    /// Nodes watch their ten pods each; one watcher in 100 is a controller and watches everything
    Kubernetes,
}

impl Pattern {
    const ALL: [Pattern; 3] = [Pattern::Prefix, Pattern::Keys, Pattern::Kubernetes];

    fn name(self) -> &'static str {
        match self {
            Pattern::Prefix => "prefix",
            Pattern::Keys => "keys",
            Pattern::Kubernetes => "kubernetes",
        }
    }

    /// Returns the row header of the pattern's table.
    fn rows(self) -> &'static str {
        match self {
            Pattern::Prefix => "watchers of one prefix",
            Pattern::Keys => "watchers of a key each",
            Pattern::Kubernetes => "watchers as in Kubernetes",
        }
    }

    /// Returns the number of events that one put causes.
    fn events(self, watchers: usize) -> usize {
        match self {
            Pattern::Prefix => watchers,
            Pattern::Keys => 1,
            Pattern::Kubernetes => WatchPattern::controllers(watchers) + 1,
        }
    }

    /// Returns the watch pattern, the number of keys, and the number of writers.
    fn parameters(self, watchers: usize) -> (WatchPattern, u64, usize) {
        match self {
            Pattern::Prefix => (WatchPattern::All, 1_000, 64),
            Pattern::Keys => (WatchPattern::OwnKey, watchers as u64, 128),
            Pattern::Kubernetes => (WatchPattern::Nodes, 10 * watchers as u64, 64),
        }
    }
}

/// The result for one server, pattern and number of watchers.
#[derive(Clone, Debug, Serialize)]
struct Point {
    server: &'static str,
    pattern: &'static str,
    watchers: usize,
    /// Events delivered per second in the throughput run.
    per_second: f64,
    /// Whether throughput was bounded by `--limit` rather than by the server.
    is_limited: bool,
    /// Server CPU time per delivered event.
    cpu_us: Option<f64>,
    /// Puts per second in the latency run: `--rate`, unless `--limit` allows fewer.
    latency_rate: f64,
    /// Event latency at that rate.
    latency: Latency,
}

/// Maximum puts per second when `--limit` applies.
const MAX_PUT_RATE: f64 = 1_000.0;

/// What to measure.
struct Settings {
    patterns: Vec<Pattern>,
    watchers: Vec<usize>,
    duration: Duration,
    rate: f64,
    /// Maximum events per second.
    limit: Option<f64>,
    value_size: usize,
}

impl Settings {
    fn new(args: &Args, is_existing: bool) -> Settings {
        let (watchers, limit) = match is_existing {
            true => (vec![10, 100, 1_000], 100_000.0),
            false => (vec![10, 100, 1_000, 10_000], 0.0),
        };
        let limit = args.limit.unwrap_or(limit);
        let patterns = Pattern::ALL.into_iter();
        Settings {
            patterns: patterns
                .filter(|pattern| args.patterns.contains(pattern))
                .collect(),
            watchers: args.watchers.clone().unwrap_or(watchers),
            duration: args.seconds,
            rate: args.rate,
            limit: (limit > 0.0).then_some(limit),
            value_size: args.value_size,
        }
    }

    /// Returns all data points, in measurement order.
    fn points(&self) -> Vec<(Pattern, usize)> {
        let patterns = self.patterns.iter();
        let points = patterns.flat_map(|pattern| {
            let watchers = self.watchers.iter();
            watchers.map(|watchers| (*pattern, *watchers))
        });
        points.collect()
    }

    /// Returns the put rate that the limit allows.
    fn puts(&self, pattern: Pattern, watchers: usize) -> Option<f64> {
        let events = pattern.events(watchers) as f64;
        self.limit.map(|limit| MAX_PUT_RATE.min(limit / events))
    }

    fn impact(&self, duration: Duration) -> Impact {
        let mut impact = Impact {
            duration,
            watchers: self.watchers.iter().copied().max().unwrap_or(0),
            // For the watchers, the writers and the latency probe.
            connections: 10 + 16 + 1,
            is_unlimited: self.limit.is_none(),
            ..Impact::default()
        };
        for (pattern, watchers) in self.points() {
            let puts = self.puts(pattern, watchers);
            let puts = puts.unwrap_or(cluster::ASSUMED_MAX_RATE);
            let events = puts * pattern.events(watchers) as f64;
            #[allow(clippy::cast_possible_truncation, reason = "no cluster sends so much")]
            #[allow(clippy::cast_sign_loss, reason = "rates are not negative")]
            let events = events as u64;
            impact.events = impact.events.max(events);
            impact.keys = impact.keys.max(pattern.parameters(watchers).1);
            impact.write(puts + self.rate.min(puts), self.duration, self.value_size);
        }
        impact
    }

    fn measure(&self, subject: Subject<'_>, pattern: Pattern, watchers: usize) -> Result<Point> {
        let (watch_pattern, keys, writers) = pattern.parameters(watchers);
        let run = |rate: Option<f64>, writers| {
            subject.run(|target| {
                load::run(&Plan {
                    pids: target.pids,
                    prefix: target.prefix,
                    duration: self.duration,
                    value_size: self.value_size,
                    streams: watchers.min(100),
                    in_flight: writers,
                    watchers,
                    watch_pattern,
                    keys,
                    rate,
                    ..Plan::new(Workload::Watch, target.endpoints)
                })
            })
        };
        let limit = self.puts(pattern, watchers);
        let saturated = run(limit, writers)?;
        let rate = limit.map_or(self.rate, |limit| limit.min(self.rate));
        let paced = run(Some(rate), 8)?;
        let puts =
            saturated.watch.map_or(0, |watch| watch.puts) as f64 / self.duration.as_secs_f64();
        Ok(Point {
            server: subject.name(),
            pattern: pattern.name(),
            watchers,
            per_second: saturated.per_second,
            is_limited: limit.is_some_and(|limit| puts > 0.9 * limit),
            cpu_us: saturated.server_cpu_us,
            latency_rate: rate,
            latency: paced.latency,
        })
    }
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let baseline = args.testbed.baseline.read(invocation)?;
    let testbed = Testbed::new(&args.testbed, 1)?;
    let settings = Settings::new(args, testbed.is_existing());
    let (subjects, steps) = (testbed.subjects(), settings.points());
    // Allow two seconds for setup and teardown.
    let run_duration = 2 * settings.duration + Duration::from_secs(2);
    let mut progress = Progress::new(steps.len() * subjects.len(), run_duration);
    let mut points = Vec::new();
    let done = testbed.execute(&settings.impact(progress.total()), || {
        for (pattern, watchers) in steps {
            for subject in &subjects {
                progress.next(&format!("{watchers} {} {}", pattern.rows(), subject.name()));
                points.push(settings.measure(*subject, pattern, watchers)?);
            }
        }
        Ok(())
    });
    let mut report = Report::new(testbed.environment()).with_baseline(baseline);
    match &done {
        Ok(None) => return Ok(()),
        Ok(Some(())) => report.add_paragraph("Every event arrived once and in order."),
        Err(error) => report.set_error(error),
    }
    if !points.is_empty() {
        settings.add_results(&mut report, &points);
    }
    report.publish(&args.output, invocation, &points)?;
    report.write_plots(&args.plots)?;
    done.map(|_| ())
}

impl Settings {
    fn add_results(&self, report: &mut Report, points: &[Point]) {
        report.add_paragraph(format!(
            "Watchers are on up to 100 streams of 10 connections, and puts have {} bytes. The throughput run puts as fast \
             as possible. The latency run sends {} puts per second, and measures from the scheduled time of a put until \
             its event arrives.",
            self.value_size, self.rate
        ));
        if let Some(limit) = self.limit {
            let kept_up = points.iter().all(|point| point.is_limited);
            report.add_paragraph(format!(
                "The load was limited to {limit} events and {MAX_PUT_RATE} puts per second{}. Use `--limit 0` to find the \
                 maximum throughput while the cluster is not in use.",
                if kept_up { ", which the cluster sustained" } else { "" }
            ));
        }
        for (pattern, watchers) in self.points() {
            if let Some(puts) = self
                .puts(pattern, watchers)
                .filter(|puts| *puts < self.rate)
            {
                report.add_paragraph(format!(
                    "With {watchers} {}, --limit lowered the latency run to {} puts per second.",
                    pattern.rows(),
                    report::number(puts)
                ));
            }
        }
        for pattern in &self.patterns {
            let points = points
                .iter()
                .filter(|point| point.pattern == pattern.name());
            let measurements = add_pattern_table(report, *pattern, &points.collect::<Vec<_>>());
            if !measurements.is_empty() {
                let name = format!("fanout-{}", pattern.name());
                report.add_plot(&name, plot(pattern.rows(), &measurements));
            }
        }
    }
}

const COLUMNS: &[&str] = &["events/s", "p50 ms", "p99 ms", "CPU us/event"];

/// Adds the table for a pattern. The CPU column is omitted if the server's process is unknown.
fn add_pattern_table(report: &mut Report, pattern: Pattern, points: &[&Point]) -> Vec<Measurement> {
    let has_cpu = points.iter().any(|point| point.cpu_us.is_some());
    let columns = if has_cpu { COLUMNS } else { &COLUMNS[..3] };
    let measurements = points.iter().map(|point| {
        let latency = &point.latency;
        let mut values = vec![
            Some(point.per_second),
            Some(latency.p50_us / 1e3),
            Some(latency.p99_us / 1e3),
            point.cpu_us,
        ];
        values.truncate(columns.len());
        Measurement {
            row: point.watchers.to_string(),
            server: point.server,
            values,
        }
    });
    let measurements: Vec<_> = measurements.collect();
    let servers = report::servers(&measurements);
    let layout = Layout {
        rows: pattern.rows(),
        servers: &servers,
        columns,
        ratios: usize::from(servers.len() > 1),
    };
    report.add_measurements(layout, measurements)
}

/// Plots throughput and latency against the number of watchers.
fn plot(title: &str, measurements: &[Measurement]) -> Plot {
    let curves = |column| Curve::from_column(measurements, column);
    Plot {
        title: title.to_owned(),
        x_axis: Axis::Logarithmic("watchers".into()),
        panels: vec![
            (Axis::Linear("events/s".into()), curves(0)),
            (Axis::Logarithmic("p99, ms".into()), curves(2)),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::{Pattern, Point, add_pattern_table, plot};
    use crate::latency::Latency;
    use crate::report::Report;
    use crate::servers::Environment;

    #[test]
    fn each_watcher_count_has_a_table_row_and_is_plotted() {
        let points = [("holdfast", 10), ("etcd", 10), ("holdfast", 100)];
        let points = points.map(|(server, watchers)| Point {
            server,
            pattern: Pattern::Prefix.name(),
            watchers,
            per_second: 1_000.0 * watchers as f64,
            is_limited: false,
            cpu_us: None,
            latency_rate: 100.0,
            latency: Latency {
                p99_us: 2_000.0,
                ..Latency::default()
            },
        });
        let mut report = Report::new(Environment::default());
        let measurements = add_pattern_table(
            &mut report,
            Pattern::Prefix,
            &points.iter().collect::<Vec<_>>(),
        );
        let rows: Vec<_> = measurements
            .iter()
            .map(|measurements| (&*measurements.row, measurements.values.len()))
            .collect();
        assert_eq!(rows, [("10", 3), ("10", 3), ("100", 3)]);
        let svg = plot("title", &measurements).to_svg().unwrap();
        assert!(svg.contains("holdfast") && svg.contains("etcd"));
        assert!(svg.contains("p99, ms") && svg.ends_with("</svg>\n"));
    }
}
