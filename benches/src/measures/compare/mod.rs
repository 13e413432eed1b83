//! The same works on each server in turn, several rounds, every run on fresh data; then one table.
//!
//! Within a round all servers do a work before the next work begins, and the order of the servers changes with
//! each round: what slows the machine down for a while then hits all of them.

mod auth;
mod contest;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::Signal;
use serde::Serialize;

use crate::cli::{self, Invocation, reject_if};
use crate::console::note;
use crate::load::{self, Outcome, Plan, Work};
use crate::report::{Found, Layout, OutputArgs, Report, number};
use crate::servers::{
    Cluster, Conditions, Kind, MEMBERS, Server, Side, Sides, SidesArgs, member_count,
};
use crate::wire::Endpoint;

use contest::{BULK, Contest, PUT_LONE_FOLLOWER};

/// Options of `compare`.
#[derive(clap::Args)]
#[command(after_help = workload_help())]
pub(crate) struct Args {
    /// Members per cluster, 1 or 3
    #[arg(long, value_name = "N", default_value = "1", value_parser = member_count)]
    members: usize,
    /// Compare Holdfast's Kubernetes API with its own etcd port instead, using ConfigMaps of 1 KiB
    #[arg(long, conflicts_with_all = ["members", "tls", "auth", "servers"])]
    api: bool,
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
    #[arg(long, value_name = "N", value_parser = cli::at_least::<usize>(1))]
    rounds: Option<usize>,
    /// Duration of each run (default: 60 for put, 30 for update, otherwise 15; with --api: 10)
    #[arg(long, value_parser = cli::seconds)]
    seconds: Option<Duration>,
    /// Short, small runs to check the setup; the results are not meaningful
    #[arg(long, conflicts_with = "seconds")]
    quick: bool,
    #[command(flatten)]
    sides: SidesArgs,
    #[command(flatten)]
    output: OutputArgs,
}

fn workload_help() -> String {
    let [node, cluster, api] = [Contest::Node, Contest::Cluster, Contest::Api].map(|contest| {
        let names = contest.works().into_iter().map(|(name, _)| name);
        names.collect::<Vec<_>>().join(", ")
    });
    format!("Workloads:\n  --members 1: {node}\n  --members 3: {cluster}\n  --api: {api}")
}

/// Time that memory gets to settle after the last write.
const SETTLE: Duration = Duration::from_secs(3);
/// Bytes of an object as a client of the resource API sends it, and of the value of a key beside it.
const OBJECT_SIZE: usize = 1024;

/// The table of all works that count operations.
const OPERATIONS: &str = "workload";
const COLUMNS: &[&str] = &["us", "ops/s", "p50 us", "p99 us"];

/// Figures that do not count per operation, with their names and units.
type Figures = Vec<(&'static str, f64)>;

/// One work on one server in one round.
struct Job<'a> {
    round: usize,
    name: &'static str,
    work: Option<Work>,
    side: &'a Side,
}

/// A job that was done.
#[derive(Debug, Serialize)]
struct Run {
    round: usize,
    server: &'static str,
    work: &'static str,
    load: Option<Outcome>,
    /// The table that shows the run, and what it shows.
    table: &'static str,
    found: Vec<Found>,
    /// Of a cluster: whether the leader was the same after the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_leader_same: Option<bool>,
}

/// What to measure, and for how long.
struct Scope {
    contest: Contest,
    works: Vec<(&'static str, Option<Work>)>,
    rounds: usize,
    /// Of each run, if it was given.
    duration: Option<Duration>,
    is_quick: bool,
    has_auth: bool,
}

impl Scope {
    fn of(args: &Args) -> Result<Scope> {
        let contest = match args.members {
            _ if args.api => Contest::Api,
            MEMBERS => Contest::Cluster,
            _ => Contest::Node,
        };
        let mut works = contest.works();
        // Its restarts would invalidate the token.
        works.retain(|(name, _)| !(args.auth && *name == BULK));
        let names: Vec<_> = works.iter().map(|(name, _)| *name).collect();
        for name in &args.workloads {
            reject_if(
                !names.contains(&name.as_str()),
                format!("--workloads: `{name}` is not one of {}", names.join(", ")),
            )?;
        }
        if !args.workloads.is_empty() {
            works.retain(|(name, _)| args.workloads.iter().any(|selected| selected == name));
        }
        Ok(Scope {
            contest,
            works,
            rounds: args.rounds.unwrap_or(if args.quick { 1 } else { 3 }),
            duration: args.seconds,
            is_quick: args.quick,
            has_auth: args.auth,
        })
    }

    /// All runs in their order.
    fn jobs<'a>(&self, servers: &'a [Side]) -> Vec<Job<'a>> {
        let mut jobs = Vec::new();
        for round in 1..=self.rounds {
            for &(name, work) in &self.works {
                let begin = jobs.len();
                for side in servers {
                    // Without a workload, it is the same node as that of the API.
                    if side.kind != Kind::EtcdPort || work.is_some() {
                        jobs.push(Job {
                            round,
                            name,
                            work,
                            side,
                        });
                    }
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
        kind: Kind,
        work: Work,
        endpoints: Vec<Endpoint>,
        pids: Vec<u32>,
    ) -> Result<Outcome> {
        let mut plan = Plan::new(work, endpoints);
        plan.pids = pids;
        plan.duration = self.duration(work);
        plan.is_api = kind == Kind::Api;
        if self.contest == Contest::Api {
            plan.value_size = OBJECT_SIZE;
            if work == Work::WatchStreams {
                plan.connections = 100;
            }
        }
        if self.is_quick {
            plan.shorten();
        }
        if self.has_auth {
            auth::enable(&mut plan)?;
        }
        load::run(&plan)
    }

    fn duration(&self, work: Work) -> Duration {
        let seconds = match work {
            _ if self.contest == Contest::Api => 10,
            // Long enough to see compactions and snapshots.
            Work::Put => 60,
            Work::Update => 30,
            _ => 15,
        };
        self.duration.unwrap_or(Duration::from_secs(seconds))
    }

    /// About how many seconds a run takes.
    fn estimate(&self, work: Option<Work>) -> u64 {
        // A start, the keys to read and the warm-up come on top; a bulk run is a fill and two restarts.
        match work {
            _ if self.is_quick => 3,
            None => 4,
            Some(Work::Fill) => 45,
            Some(Work::WatchIdle) => 30,
            Some(Work::WatchLag) => 2 * self.duration(Work::WatchLag).as_secs() + 10,
            Some(work) => self.duration(work).as_secs() + 4,
        }
    }
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let scope = Scope::of(args)?;
    let Sides {
        servers,
        folder,
        conditions,
    } = Sides::of(&args.sides, scope.contest.servers(), args.tls)?;
    let jobs = scope.jobs(&servers);
    note!(
        "holdfast-bench: {} runs, about {} s; data in {}",
        jobs.len(),
        jobs.iter().map(|job| scope.estimate(job.work)).sum::<u64>(),
        folder.path.display()
    );
    let begin = Instant::now();
    let mut runs = Vec::new();
    for job in &jobs {
        let run = run(&scope, job, &folder.path.join("server"))
            .with_context(|| format!("{} on {}", job.name, job.side.kind.name()))?;
        note!(
            "[{}/{}, {} s] {}",
            runs.len() + 1,
            jobs.len(),
            begin.elapsed().as_secs(),
            progress(&run)
        );
        runs.push(run);
    }
    let report = report(&scope, conditions, &runs);
    report.publish(&args.output, invocation, &runs)
}

fn run(scope: &Scope, job: &Job<'_>, folder: &Path) -> Result<Run> {
    let kind = job.side.kind;
    let mut is_leader_same = None;
    let (load, (table, figures)) = match job.work {
        None => (None, ("a fresh node", idle(job.side, folder)?)),
        Some(work) if scope.contest == Contest::Cluster => {
            job.side.run(folder, &[], |cluster: &mut Cluster| {
                let leader = cluster.wait_until_healthy()?;
                let endpoints = asked(job.name, cluster.endpoints(leader));
                let load = scope.load(kind, work, endpoints, cluster.pids())?;
                // With authentication enabled, the status request would need a token.
                is_leader_same = (!scope.has_auth).then(|| cluster.leader() == Some(leader));
                let watchers = watchers(&load);
                Ok((Some(load), watchers))
            })?
        }
        Some(work) => job.side.run(folder, &[], |server: &mut Server| {
            let (endpoints, pids) = (vec![server.endpoint()], vec![server.pid()]);
            let load = scope.load(kind, work, endpoints, pids)?;
            let found = if job.name == BULK {
                ("with many keys", bulk(server, scope)?)
            } else {
                watchers(&load)
            };
            Ok((Some(load), found))
        })?,
    };
    let server = kind.name();
    let figures = figures.into_iter();
    let mut found: Vec<_> = figures
        .map(|(name, value)| Found::one(name, server, value))
        .collect();
    if let (OPERATIONS, Some(load)) = (table, &load) {
        let has_latency = scope.contest == Contest::Api || job.work.is_some_and(Work::has_latency);
        let latencies = [load.latency.p50_us, load.latency.p99_us];
        let [p50, p99] = latencies.map(|latency| has_latency.then_some(latency));
        found.push(Found {
            row: job.name.to_owned(),
            server,
            values: vec![load.server_cpu_us, Some(load.per_second), p50, p99],
        });
    }
    Ok(Run {
        round: job.round,
        server,
        work: job.name,
        load,
        table,
        found,
        is_leader_same,
    })
}

/// The members that the clients of a work talk to. The leader is the first of `endpoints`.
fn asked<T: Clone>(work: &str, endpoints: Vec<T>) -> Vec<T> {
    if work == Work::PutLone.name() {
        endpoints[..1].to_vec()
    } else if work == PUT_LONE_FOLLOWER {
        endpoints[1..2].to_vec()
    } else {
        endpoints
    }
}

/// How soon a fresh node is ready, and its memory a few seconds later.
fn idle(side: &Side, folder: &Path) -> Result<Figures> {
    let begin = Instant::now();
    side.run(folder, &[], |server: &mut Server| {
        let ready = begin.elapsed();
        thread::sleep(SETTLE);
        Ok(vec![
            ("idle memory, MB", server.megabytes()?),
            ("start to ready, ms", ready.as_secs_f64() * 1e3),
        ])
    })
}

/// What a server with many keys needs.
fn bulk(server: &mut Server, scope: &Scope) -> Result<Figures> {
    if !scope.is_quick {
        thread::sleep(SETTLE);
    }
    let memory = server.megabytes()?;
    // The kill comes first: after a clean end there would be little left to replay.
    let after_kill = server.restart(Signal::KILL)?;
    let after_term = server.restart(Signal::TERM)?;
    Ok(vec![
        ("resident memory, MB", memory),
        ("restart after SIGTERM, s", after_term.as_secs_f64()),
        ("restart after SIGKILL, s", after_kill.as_secs_f64()),
    ])
}

/// The table of a load, and the figures of watchers that are idle or lag.
fn watchers(load: &Outcome) -> (&'static str, Figures) {
    let mut figures = Vec::new();
    if let Some(idle) = &load.idle {
        let [watcher, stream] = [idle.bytes_per_watcher, idle.bytes_per_stream];
        let connected = idle.cpu_percent_connected;
        let [watchers, streams] = [
            idle.cpu_percent_with_watchers,
            idle.cpu_percent_with_streams,
        ];
        figures.extend([
            ("memory of an idle watcher, KiB", watcher / 1024.0),
            ("memory of an idle stream, KiB", stream / 1024.0),
            ("CPU without watchers, % of a core", connected),
            ("CPU with idle watchers, % of a core", watchers),
            ("CPU with idle streams, too, % of a core", streams),
        ]);
    }
    if let Some(lag) = &load.lag {
        let growth = lag.rss_growth_kib as f64 * 1024.0 / 1e6;
        let [before, meanwhile] = [&lag.others_before, &lag.others_meanwhile];
        figures.extend([
            ("memory added while many lag, MB", growth),
            ("p99 of the others before, ms", before.p99_us / 1e3),
            ("p99 of the others meanwhile, ms", meanwhile.p99_us / 1e3),
            ("lagging ones caught up after, s", lag.caught_up_seconds),
        ]);
    }
    let table = if figures.is_empty() {
        OPERATIONS
    } else {
        "watchers that are idle or lag"
    };
    (table, figures)
}

/// A run in one line, as soon as it has ended.
fn progress(run: &Run) -> String {
    let figures = run.found.iter().flat_map(|found| {
        let names = match run.table {
            OPERATIONS => COLUMNS.to_vec(),
            _ => vec![found.row.as_str()],
        };
        let values = names.into_iter().zip(&found.values);
        values.filter_map(|(name, value)| Some(format!("{name} {}", number((*value)?))))
    });
    let figures: Vec<_> = figures.collect();
    format!("{} on {}: {}", run.work, run.server, figures.join("; "))
}

fn report(scope: &Scope, conditions: Conditions, runs: &[Run]) -> Report {
    let mut report = Report::new(conditions);
    report.say(format!(
        "Rounds: {}. A figure is the median over the rounds, with the least and the most in brackets. `us` is the CPU \
         time of the server for an operation, in microseconds.",
        scope.rounds
    ));
    if scope.is_quick {
        report.say("A quick run, to see that everything works: its figures mean nothing.");
    }
    report.say(scope.contest.words());
    if scope.has_auth {
        report.say("Authentication is enabled. Clients use the token of a user with access to one key prefix.");
    }
    let changed = runs.iter().filter(|run| run.is_leader_same == Some(false));
    let changed =
        changed.map(|run| format!("{} on {} (round {})", run.work, run.server, run.round));
    let changed: Vec<_> = changed.collect();
    if !changed.is_empty() {
        report.say(format!(
            "The leader changed during: {}.",
            changed.join(", ")
        ));
    }

    let servers: Vec<_> = scope
        .contest
        .servers()
        .iter()
        .map(|kind| kind.name())
        .collect();
    let mut tables: Vec<&'static str> = Vec::new();
    for run in runs {
        if !tables.contains(&run.table) {
            tables.push(run.table);
        }
    }
    for table in tables {
        let found = runs.iter().filter(|run| run.table == table);
        let found: Vec<Found> = found.flat_map(|run| run.found.clone()).collect();
        let layout = match (table, scope.contest) {
            (OPERATIONS, contest) => Layout {
                rows: table,
                servers: &servers,
                columns: COLUMNS,
                ratios: if contest == Contest::Cluster { 4 } else { 1 },
            },
            (_, Contest::Api) => Layout::of_figures(table, &servers[..1]),
            _ => Layout::of_figures(table, &servers),
        };
        report.show(layout.table(&found));
    }
    report
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::asked;

    #[test]
    fn a_lone_client_talks_to_one_member_and_other_clients_talk_to_all() {
        let members: Vec<SocketAddr> = [1, 2, 3]
            .map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
            .to_vec();
        assert_eq!(asked("put-lone", members.clone()), members[..1]);
        assert_eq!(asked("put-lone-follower", members.clone()), members[1..2]);
        assert_eq!(asked("get", members.clone()), members);
    }
}
