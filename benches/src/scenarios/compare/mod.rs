//! Runs the same workloads on each server for several rounds, each run on fresh data, and tabulates the results.
//!
//! Within a round, all servers run a workload before the next workload starts, and the server order alternates between
//! rounds. A temporary slowdown of the machine therefore affects all servers.

mod auth;
mod mode;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mode::{BULK, Mode, PUT_LONE_FOLLOWER};
use rustix::process::Signal;
use serde::Serialize;

use crate::args::{self, Invocation, reject_if};
use crate::console::note;
use crate::load::{self, Outcome, Plan, Workload};
use crate::report::{Layout, Measurement, OutputArgs, Report, number};
use crate::servers::{
    Cluster, Environment, LocalServers, LocalServersArgs, MEMBERS, Server, ServerKind, ServerSpec,
    member_count,
};
use crate::wire::Endpoint;

/// Options of `compare`.
#[derive(clap::Args)]
#[command(after_help = workload_help())]
pub(crate) struct Args {
    /// Members per cluster, 1 or 3
    #[arg(long, value_name = "N", default_value = "1", value_parser = member_count)]
    members: usize,
    /// Clients connect with mutual TLS
    #[arg(long)]
    tls: bool,
    /// Enable authentication; clients use the token of a user with access to one key prefix. Skips bulk
    #[arg(long)]
    auth: bool,
    /// Run only these workloads (see below)
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<String>,
    /// How often each workload runs on each server (default: 3; with --quick: 1)
    #[arg(long, value_name = "N", value_parser = args::at_least::<usize>(1))]
    rounds: Option<usize>,
    /// Duration of each run (default: 60 for put, 30 for update, otherwise 15)
    #[arg(long, value_parser = args::seconds)]
    seconds: Option<Duration>,
    /// Short, small runs to check the setup; the results are not meaningful
    #[arg(long, conflicts_with = "seconds")]
    quick: bool,
    #[command(flatten)]
    local: LocalServersArgs,
    #[command(flatten)]
    output: OutputArgs,
}

fn workload_help() -> String {
    let [node, cluster] = [Mode::Node, Mode::Cluster].map(|mode| {
        let names = mode.workloads().into_iter().map(|(name, _)| name);
        names.collect::<Vec<_>>().join(", ")
    });
    format!("Workloads:\n  --members 1: {node}\n  --members 3: {cluster}")
}

/// How long memory usage gets to settle after the last write.
const SETTLE_DELAY: Duration = Duration::from_secs(3);

/// The table for workloads that report per-operation metrics.
const OPERATIONS: &str = "workload";
const COLUMNS: &[&str] = &["us", "ops/s", "p50 us", "p99 us"];

/// Metrics that are not per operation, each with a label that includes its unit.
type Metrics = Vec<(&'static str, f64)>;

/// One workload on one server in one round.
struct Job<'a> {
    round: usize,
    name: &'static str,
    workload: Workload,
    spec: &'a ServerSpec,
}

/// The result of a job.
#[derive(Debug, Serialize)]
struct Run {
    round: usize,
    server: &'static str,
    #[serde(rename = "work")]
    workload: &'static str,
    load: Outcome,
    /// The table that this run belongs to.
    table: &'static str,
    #[serde(rename = "found")]
    measurements: Vec<Measurement>,
    /// For clusters: whether the leader was unchanged after the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_leader_same: Option<bool>,
}

/// What to measure, and for how long.
struct Settings {
    mode: Mode,
    workloads: Vec<(&'static str, Workload)>,
    rounds: usize,
    /// Overrides the duration of each run.
    duration: Option<Duration>,
    is_quick: bool,
    has_auth: bool,
}

impl Settings {
    fn new(args: &Args) -> Result<Settings> {
        let mode = match args.members {
            MEMBERS => Mode::Cluster,
            _ => Mode::Node,
        };
        let mut workloads = mode.workloads();
        // The restarts in `bulk` would invalidate the token.
        workloads.retain(|(name, _)| !(args.auth && *name == BULK));
        let names: Vec<_> = workloads.iter().map(|(name, _)| *name).collect();
        for name in &args.workloads {
            reject_if(
                !names.contains(&name.as_str()),
                format!("--workloads: `{name}` is not one of {}", names.join(", ")),
            )?;
        }
        if !args.workloads.is_empty() {
            workloads.retain(|(name, _)| args.workloads.iter().any(|selected| selected == name));
        }
        Ok(Settings {
            mode,
            workloads,
            rounds: args.rounds.unwrap_or(if args.quick { 1 } else { 3 }),
            duration: args.seconds,
            is_quick: args.quick,
            has_auth: args.auth,
        })
    }

    /// Returns all jobs in execution order.
    fn jobs<'a>(&self, servers: &'a [ServerSpec]) -> Vec<Job<'a>> {
        let mut jobs = Vec::new();
        for round in 1..=self.rounds {
            for &(name, workload) in &self.workloads {
                let begin = jobs.len();
                for spec in servers {
                    jobs.push(Job {
                        round,
                        name,
                        workload,
                        spec,
                    });
                }
                if round % 2 == 0 {
                    jobs[begin..].reverse();
                }
            }
        }
        jobs
    }

    /// Runs a workload on a server, or on the members of a cluster.
    fn load(
        &self,
        workload: Workload,
        endpoints: Vec<Endpoint>,
        pids: Vec<u32>,
    ) -> Result<Outcome> {
        let mut plan = Plan::new(workload, endpoints);
        plan.pids = pids;
        plan.duration = self.duration(workload);
        if self.is_quick {
            plan.shorten();
        }
        if self.has_auth {
            auth::enable(&mut plan)?;
        }
        load::run(&plan)
    }

    fn duration(&self, workload: Workload) -> Duration {
        let seconds = match workload {
            // Long enough to include compactions and snapshots.
            Workload::Put => 60,
            Workload::Update => 30,
            _ => 15,
        };
        self.duration.unwrap_or(Duration::from_secs(seconds))
    }

    /// Estimates the duration of a run in seconds.
    fn estimate(&self, workload: Workload) -> u64 {
        // Startup, preload and warm-up add to the duration. A bulk run is a fill and two restarts.
        match workload {
            _ if self.is_quick => 3,
            Workload::Fill => 45,
            Workload::WatchIdle => 30,
            Workload::WatchLag => 2 * self.duration(Workload::WatchLag).as_secs() + 10,
            workload => self.duration(workload).as_secs() + 4,
        }
    }
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let settings = Settings::new(args)?;
    let LocalServers {
        servers,
        dir,
        environment,
    } = LocalServers::new(&args.local, &ServerKind::BOTH, args.tls)?;
    let jobs = settings.jobs(&servers);
    note!(
        "holdfast-bench: {} runs, about {} s; data in {}",
        jobs.len(),
        jobs.iter()
            .map(|job| settings.estimate(job.workload))
            .sum::<u64>(),
        dir.path.display()
    );
    let begin = Instant::now();
    let mut runs = Vec::new();
    for job in &jobs {
        let run = run(&settings, job, &dir.path.join("server"))
            .with_context(|| format!("{} on {}", job.name, job.spec.kind.name()))?;
        note!(
            "[{}/{}, {} s] {}",
            runs.len() + 1,
            jobs.len(),
            begin.elapsed().as_secs(),
            progress(&run)
        );
        runs.push(run);
    }
    let report = report(&settings, environment, &runs);
    report.publish(&args.output, invocation, &runs)
}

fn run(settings: &Settings, job: &Job<'_>, dir: &Path) -> Result<Run> {
    let kind = job.spec.kind;
    let mut is_leader_same = None;
    let (load, (table, metrics)) = match job.workload {
        workload if settings.mode == Mode::Cluster => {
            job.spec.run(dir, &[], |cluster: &mut Cluster| {
                let leader = cluster.wait_until_healthy()?;
                let endpoints = client_endpoints(job.name, cluster.endpoints(leader));
                let load = settings.load(workload, endpoints, cluster.pids())?;
                // With authentication enabled, the status request would need a token.
                is_leader_same = (!settings.has_auth).then(|| cluster.leader() == Some(leader));
                let watchers = watchers(&load);
                Ok((load, watchers))
            })?
        }
        workload => job.spec.run(dir, &[], |server: &mut Server| {
            let (endpoints, pids) = (vec![server.endpoint()], vec![server.pid()]);
            let load = settings.load(workload, endpoints, pids)?;
            let measurements = if job.name == BULK {
                ("bulk data", bulk(server, settings)?)
            } else {
                watchers(&load)
            };
            Ok((load, measurements))
        })?,
    };
    let server = kind.name();
    let metrics = metrics.into_iter();
    let mut measurements: Vec<_> = metrics
        .map(|(name, value)| Measurement::single(name, server, value))
        .collect();
    if table == OPERATIONS {
        let has_latency = job.workload.has_latency();
        let latencies = [load.latency.p50_us, load.latency.p99_us];
        let [p50, p99] = latencies.map(|latency| has_latency.then_some(latency));
        measurements.push(Measurement {
            row: job.name.to_owned(),
            server,
            values: vec![load.server_cpu_us, Some(load.per_second), p50, p99],
        });
    }
    Ok(Run {
        round: job.round,
        server,
        workload: job.name,
        load,
        table,
        measurements,
        is_leader_same,
    })
}

/// Selects the members that a workload's clients connect to. The first of `endpoints` is the leader.
fn client_endpoints<T: Clone>(workload: &str, endpoints: Vec<T>) -> Vec<T> {
    if workload == Workload::PutLone.name() {
        endpoints[..1].to_vec()
    } else if workload == PUT_LONE_FOLLOWER {
        endpoints[1..2].to_vec()
    } else {
        endpoints
    }
}

/// Measures memory usage and restart times of a server with many keys.
fn bulk(server: &mut Server, settings: &Settings) -> Result<Metrics> {
    if !settings.is_quick {
        thread::sleep(SETTLE_DELAY);
    }
    let memory = server.megabytes()?;
    // SIGKILL comes first, because a clean shutdown would leave little log to replay.
    let after_kill = server.restart(Signal::KILL)?;
    let after_term = server.restart(Signal::TERM)?;
    Ok(vec![
        ("resident memory, MB", memory),
        ("restart after SIGTERM, s", after_term.as_secs_f64()),
        ("restart after SIGKILL, s", after_kill.as_secs_f64()),
    ])
}

/// Returns the table for a run, and the metrics of idle or lagging watchers if it has any.
fn watchers(load: &Outcome) -> (&'static str, Metrics) {
    let mut metrics = Vec::new();
    if let Some(idle) = &load.idle {
        let [watcher, stream] = [idle.bytes_per_watcher, idle.bytes_per_stream];
        let connected = idle.cpu_percent_connected;
        let [watchers, streams] = [
            idle.cpu_percent_with_watchers,
            idle.cpu_percent_with_streams,
        ];
        metrics.extend([
            ("memory of an idle watcher, KiB", watcher / 1024.0),
            ("memory of an idle stream, KiB", stream / 1024.0),
            ("CPU without watchers, % of a core", connected),
            ("CPU with idle watchers, % of a core", watchers),
            ("CPU with idle watchers and streams, % of a core", streams),
        ]);
    }
    if let Some(lag) = &load.lag {
        let growth = lag.rss_growth_kib as f64 * 1024.0 / 1e6;
        let [before, during] = [&lag.others_before, &lag.others_during];
        metrics.extend([
            ("memory growth during lag, MB", growth),
            ("p99 of other watchers before lag, ms", before.p99_us / 1e3),
            ("p99 of other watchers during lag, ms", during.p99_us / 1e3),
            (
                "catch-up time of lagging watchers, s",
                lag.caught_up_seconds,
            ),
        ]);
    }
    let table = if metrics.is_empty() {
        OPERATIONS
    } else {
        "idle and lagging watchers"
    };
    (table, metrics)
}

/// Formats a finished run as a progress line.
fn progress(run: &Run) -> String {
    let metrics = run.measurements.iter().flat_map(|measurements| {
        let names = match run.table {
            OPERATIONS => COLUMNS.to_vec(),
            _ => vec![measurements.row.as_str()],
        };
        let values = names.into_iter().zip(&measurements.values);
        values.filter_map(|(name, value)| Some(format!("{name} {}", number((*value)?))))
    });
    let metrics: Vec<_> = metrics.collect();
    format!("{} on {}: {}", run.workload, run.server, metrics.join("; "))
}

fn report(settings: &Settings, environment: Environment, runs: &[Run]) -> Report {
    let mut report = Report::new(environment);
    report.add_paragraph(format!(
        "Rounds: {}. Values are medians over the rounds, with the minimum and maximum in parentheses. `us` is the CPU \
         time of the server per operation, in microseconds.",
        settings.rounds
    ));
    if settings.is_quick {
        report.add_paragraph(
            "This was a quick run to check the setup. The results are not meaningful.",
        );
    }
    report.add_paragraph(settings.mode.description());
    if settings.has_auth {
        report.add_paragraph("Authentication is enabled. Clients use the token of a user with access to one key prefix.");
    }
    let changed = runs.iter().filter(|run| run.is_leader_same == Some(false));
    let changed =
        changed.map(|run| format!("{} on {} (round {})", run.workload, run.server, run.round));
    let changed: Vec<_> = changed.collect();
    if !changed.is_empty() {
        report.add_paragraph(format!(
            "The leader changed during: {}.",
            changed.join(", ")
        ));
    }

    let servers = ServerKind::NAMES;
    let mut tables: Vec<&'static str> = Vec::new();
    for run in runs {
        if !tables.contains(&run.table) {
            tables.push(run.table);
        }
    }
    for table in tables {
        let measurements = runs.iter().filter(|run| run.table == table);
        let measurements: Vec<Measurement> = measurements
            .flat_map(|run| run.measurements.clone())
            .collect();
        let layout = match (table, settings.mode) {
            (OPERATIONS, mode) => Layout {
                rows: table,
                servers: &servers,
                columns: COLUMNS,
                ratios: if mode == Mode::Cluster { 4 } else { 1 },
            },
            _ => Layout::single_metric(table, &servers),
        };
        report.add_table(layout.table(&measurements));
    }
    report
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::client_endpoints;

    #[test]
    fn a_single_client_uses_one_member_and_other_workloads_use_all() {
        let members: Vec<SocketAddr> = [1, 2, 3]
            .map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
            .to_vec();
        assert_eq!(client_endpoints("put-lone", members.clone()), members[..1]);
        assert_eq!(
            client_endpoints("put-lone-follower", members.clone()),
            members[1..2]
        );
        assert_eq!(client_endpoints("get", members.clone()), members);
    }
}
