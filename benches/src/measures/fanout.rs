//! How many events a second reach how many watchers, and how late they come.

use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use crate::cli::{self, Invocation};
use crate::cluster::{self, Cost};
use crate::latency::Latency;
use crate::load::watch::Watched;
use crate::load::{self, Plan, Work};
use crate::measures::place::{self, Place, PlaceArgs, Progress, Subject};
use crate::report::plot::{self, Axis, Curve};
use crate::report::{self, Found, Layout, OutputArgs, PlotArgs, Report};

/// Options of `fanout`.
#[derive(clap::Args)]
#[command(after_help = place::TARGET_HELP)]
pub(crate) struct Args {
    /// Numbers of watchers, on up to 100 streams of 10 connections (default: 10,100,1000; local servers also 10000)
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = cli::at_least::<usize>(1))]
    watchers: Option<Vec<usize>>,
    /// Watch patterns to measure
    #[arg(long, value_delimiter = ',', default_value = "prefix,keys,kubernetes")]
    patterns: Vec<Pattern>,
    /// Duration of each run
    #[arg(long, default_value = "10", value_parser = cli::seconds)]
    seconds: Duration,
    /// Puts per second in the latency run
    #[arg(long, value_name = "N", default_value = "100", value_parser = cli::positive)]
    rate: f64,
    /// Maximum events per second, from at most 1,000 puts; 0 for no limit (default: 100000; local servers: 0)
    #[arg(long, value_name = "N", value_parser = cli::non_negative)]
    limit: Option<f64>,
    /// Size of each value; at least 8, because it holds a timestamp
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = cli::at_least::<usize>(8))]
    value_size: usize,
    #[command(flatten)]
    place: PlaceArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    plots: PlotArgs,
}

/// Who watches what.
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

    /// What the rows of its table are.
    fn rows(self) -> &'static str {
        match self {
            Pattern::Prefix => "watchers of one prefix",
            Pattern::Keys => "watchers of a key each",
            Pattern::Kubernetes => "watchers as in Kubernetes",
        }
    }

    /// How many watchers hear of a put.
    fn events(self, watchers: usize) -> usize {
        match self {
            Pattern::Prefix => watchers,
            Pattern::Keys => 1,
            Pattern::Kubernetes => Watched::controllers(watchers) + 1,
        }
    }

    /// Who watches, how many keys there are, and how many clients write them.
    fn shape(self, watchers: usize) -> (Watched, u64, usize) {
        match self {
            Pattern::Prefix => (Watched::All, 1_000, 64),
            Pattern::Keys => (Watched::OwnKey, watchers as u64, 128),
            Pattern::Kubernetes => (Watched::Nodes, 10 * watchers as u64, 64),
        }
    }
}

/// What the watchers of a pattern got.
#[derive(Clone, Debug, Serialize)]
struct Point {
    server: &'static str,
    pattern: &'static str,
    watchers: usize,
    /// Deliveries a second, with puts as fast as they go.
    per_second: f64,
    /// Whether the load had reached its limit, and not the server.
    is_limited: bool,
    /// CPU of the server for each delivery.
    cpu_us: Option<f64>,
    /// Puts per second in the latency run: `--rate`, unless `--limit` allows fewer.
    latency_rate: f64,
    /// Latency of deliveries, with puts at that rate.
    latency: Latency,
}

/// The most puts a second, if there is a limit.
const PUTS: f64 = 1_000.0;

/// What to measure.
struct Scope {
    patterns: Vec<Pattern>,
    watchers: Vec<usize>,
    duration: Duration,
    rate: f64,
    /// The most events a second.
    limit: Option<f64>,
    value_size: usize,
}

impl Scope {
    fn of(args: &Args, is_there: bool) -> Scope {
        let (watchers, limit) = match is_there {
            true => (vec![10, 100, 1_000], 100_000.0),
            false => (vec![10, 100, 1_000, 10_000], 0.0),
        };
        let limit = args.limit.unwrap_or(limit);
        let patterns = Pattern::ALL.into_iter();
        Scope {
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

    /// Everything that is measured, in order.
    fn points(&self) -> Vec<(Pattern, usize)> {
        let patterns = self.patterns.iter();
        let points = patterns.flat_map(|pattern| {
            let watchers = self.watchers.iter();
            watchers.map(|watchers| (*pattern, *watchers))
        });
        points.collect()
    }

    /// As many puts a second as the limit allows.
    fn puts(&self, pattern: Pattern, watchers: usize) -> Option<f64> {
        let events = pattern.events(watchers) as f64;
        self.limit.map(|limit| PUTS.min(limit / events))
    }

    fn cost(&self, duration: Duration) -> Cost {
        let mut cost = Cost {
            duration,
            watchers: self.watchers.iter().copied().max().unwrap_or(0),
            // Those of the watchers, of the writers, and one that looks how the cluster is.
            connections: 10 + 16 + 1,
            is_unlimited: self.limit.is_none(),
            ..Cost::default()
        };
        for (pattern, watchers) in self.points() {
            let puts = self.puts(pattern, watchers);
            let puts = puts.unwrap_or(cluster::UNLIMITED);
            let events = puts * pattern.events(watchers) as f64;
            #[allow(clippy::cast_possible_truncation, reason = "no cluster sends so much")]
            #[allow(clippy::cast_sign_loss, reason = "rates are not negative")]
            let events = events as u64;
            cost.events = cost.events.max(events);
            cost.keys = cost.keys.max(pattern.shape(watchers).1);
            cost.write(puts + self.rate.min(puts), self.duration, self.value_size);
        }
        cost
    }

    fn measure(&self, subject: Subject<'_>, pattern: Pattern, watchers: usize) -> Result<Point> {
        let (watched, keys, writers) = pattern.shape(watchers);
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
                    watched,
                    keys,
                    rate,
                    ..Plan::new(Work::Watch, target.endpoints)
                })
            })
        };
        let limit = self.puts(pattern, watchers);
        let free = run(limit, writers)?;
        let rate = limit.map_or(self.rate, |limit| limit.min(self.rate));
        let paced = run(Some(rate), 8)?;
        let puts = free.watch.map_or(0, |watch| watch.puts) as f64 / self.duration.as_secs_f64();
        Ok(Point {
            server: subject.name(),
            pattern: pattern.name(),
            watchers,
            per_second: free.per_second,
            is_limited: limit.is_some_and(|limit| puts > 0.9 * limit),
            cpu_us: free.server_cpu_us,
            latency_rate: rate,
            latency: paced.latency,
        })
    }
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let before = args.place.baseline.read(invocation)?;
    let place = Place::of(&args.place, 1)?;
    let scope = Scope::of(args, place.is_there());
    let (subjects, steps) = (place.subjects(), scope.points());
    // Opening and closing takes a moment, too.
    let each = 2 * scope.duration + Duration::from_secs(2);
    let mut progress = Progress::new(steps.len() * subjects.len(), each);
    let mut points = Vec::new();
    let done = place.host(&scope.cost(progress.whole()), || {
        for (pattern, watchers) in steps {
            for subject in &subjects {
                progress.next(&format!("{watchers} {} {}", pattern.rows(), subject.name()));
                points.push(scope.measure(*subject, pattern, watchers)?);
            }
        }
        Ok(())
    });
    let mut report = Report::new(place.conditions()).beside(before);
    match &done {
        Ok(None) => return Ok(()),
        Ok(Some(())) => report.say("Every event arrived once and in order."),
        Err(error) => report.fail(error),
    }
    if !points.is_empty() {
        scope.show(&mut report, &points)?;
    }
    report.publish(&args.output, invocation, &points)?;
    report.write_plots(&args.plots)?;
    done.map(|_| ())
}

impl Scope {
    fn show(&self, report: &mut Report, points: &[Point]) -> Result<()> {
        report.say(format!(
            "Watchers are on up to 100 streams of 10 connections, and puts have {} bytes. To count events, puts go as fast \
             as they can. To measure the latency, there are {} puts a second; it counts from when a put is due until its \
             event arrives.",
            self.value_size, self.rate
        ));
        if let Some(limit) = self.limit {
            let kept_up = points.iter().all(|point| point.is_limited);
            report.say(format!(
                "All this was kept below {limit} events and {PUTS} puts a second{}. `--limit 0` shows what the cluster can \
                 do, at a time when nobody else needs it.",
                if kept_up { ", with which the cluster kept up" } else { "" }
            ));
        }
        for (pattern, watchers) in self.points() {
            if let Some(puts) = self
                .puts(pattern, watchers)
                .filter(|puts| *puts < self.rate)
            {
                report.say(format!(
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
            let found = show_pattern(report, *pattern, &points.collect::<Vec<_>>());
            if !found.is_empty() {
                let name = format!("fanout-{}", pattern.name());
                report.draw(&name, draw(pattern.rows(), &found)?);
            }
        }
        Ok(())
    }
}

const COLUMNS: &[&str] = &["events/s", "p50 ms", "p99 ms", "CPU us/event"];

/// Adds the table of a pattern. Without the server's process, its CPU is not known, and has no column.
fn show_pattern(report: &mut Report, pattern: Pattern, points: &[&Point]) -> Vec<Found> {
    let has_cpu = points.iter().any(|point| point.cpu_us.is_some());
    let columns = if has_cpu { COLUMNS } else { &COLUMNS[..3] };
    let found = points.iter().map(|point| {
        let latency = &point.latency;
        let mut values = vec![
            Some(point.per_second),
            Some(latency.p50_us / 1e3),
            Some(latency.p99_us / 1e3),
            point.cpu_us,
        ];
        values.truncate(columns.len());
        Found {
            row: point.watchers.to_string(),
            server: point.server,
            values,
        }
    });
    let found: Vec<_> = found.collect();
    let servers = report::servers(&found);
    let layout = Layout {
        rows: pattern.rows(),
        servers: &servers,
        columns,
        ratios: usize::from(servers.len() > 1),
    };
    report.show_found(layout, found)
}

/// Draws rate and latency over the number of watchers.
fn draw(title: &str, found: &[Found]) -> Result<String> {
    let curves = |column| Curve::of(found, column);
    plot::draw(
        title,
        Axis::Powers("watchers"),
        &[
            (Axis::Linear("events/s"), curves(0)),
            (Axis::Powers("p99, ms"), curves(2)),
        ],
    )
}

#[cfg(test)]
mod tests {
    use super::{Pattern, Point, draw, show_pattern};
    use crate::latency::Latency;
    use crate::report::Report;
    use crate::servers::Conditions;

    #[test]
    fn there_is_a_picture_and_a_row_for_each_number_of_watchers() {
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
        let mut report = Report::new(Conditions::default());
        let found = show_pattern(
            &mut report,
            Pattern::Prefix,
            &points.iter().collect::<Vec<_>>(),
        );
        let rows: Vec<_> = found
            .iter()
            .map(|found| (&*found.row, found.values.len()))
            .collect();
        assert_eq!(rows, [("10", 3), ("10", 3), ("100", 3)]);
        let picture = draw("title", &found).unwrap();
        assert!(picture.contains("holdfast") && picture.contains("etcd"));
        assert!(picture.contains("p99, ms") && picture.ends_with("</svg>\n"));
    }
}
