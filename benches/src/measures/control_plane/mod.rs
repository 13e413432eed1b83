//! What a Kubernetes control plane costs: the real controllers and scheduler start pods on machines that run nothing, on
//! Holdfast's resource API, and on the real kube-apiserver with the real etcd.

pub(crate) mod access;
mod api;
pub(crate) mod objects;
mod plane;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::Serialize;

use crate::cli::{self, Invocation};
use crate::console::note;
use crate::report::{Found, Layout, OutputArgs, Report, Table, count};

use plane::{Plane, Setup, SetupArgs};

/// Options of `control-plane`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Pods to start
    #[arg(long, value_name = "N", default_value = "3000", value_parser = cli::at_least::<u32>(1))]
    pods: u32,
    /// Fake nodes to schedule them on
    #[arg(long, value_name = "N", default_value = "500", value_parser = cli::at_least::<u32>(1))]
    nodes: u32,
    /// How often each server is measured
    #[arg(long, value_name = "N", default_value = "3", value_parser = cli::at_least::<usize>(1))]
    rounds: usize,
    /// Client-side rate limit of each controller and of the scheduler
    #[arg(long, value_name = "N", default_value = "1000", value_parser = cli::at_least::<u32>(1))]
    qps: u32,
    #[command(flatten)]
    setup: SetupArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const HOLDFAST: &str = "holdfast";
const KUBE_APISERVER: &str = "kube-apiserver";
const SERVERS: [&str; 2] = [HOLDFAST, KUBE_APISERVER];

const ALL_RUN: &str = "all pods run after, s";
const CPU: &str = "server CPU meanwhile, s";
const CPU_IN_ALL: &str = "server CPU from its start to the end, s";
/// Shows that both did the same work.
const CHANGES: &str = "changes of objects meanwhile";
const CLIENTS_CPU: &str = "CPU of its clients meanwhile, s";
const PEAK: &str = "most server memory, MB";
const END: &str = "server memory at the end, MB";

/// How long the programs may finish what they do, before the Deployments are created and after all pods run.
const REST: Duration = Duration::from_secs(10);
/// For so long, no more pods may begin to run.
const STANDSTILL: Duration = Duration::from_secs(180);
/// Time between two words about how far it is.
const NEWS: Duration = Duration::from_secs(10);

/// How much there is to start.
struct Size {
    nodes: u32,
    pods: u32,
}

/// What one server needed in one round.
#[derive(Debug, Serialize)]
struct Run {
    round: usize,
    server: &'static str,
    nodes: u32,
    pods: u32,
    /// From the first Deployment until all pods are ready.
    seconds: f64,
    /// CPU time of the server meanwhile.
    cpu_seconds: f64,
    /// The same from its start until it has rested at the end.
    cpu_seconds_in_all: f64,
    /// Revisions of the store meanwhile.
    changes: u64,
    /// CPU time meanwhile of the controllers, the scheduler and the nodes.
    clients_cpu_seconds: f64,
    /// The most resident memory of the server at any time.
    peak_megabytes: f64,
    /// The same after the rest.
    end_megabytes: f64,
}

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let Args {
        pods,
        nodes,
        rounds,
        qps,
        ..
    } = *args;
    let size = Size { nodes, pods };
    let names = args.setup.servers();
    let (setup, conditions) = Setup::new(&args.setup, Some(qps))?;
    let mut runs = Vec::new();
    for round in 1..=rounds {
        let mut names = names.clone();
        // A machine that slows down for a while slows both of them down.
        if round % 2 == 0 {
            names.reverse();
        }
        for server in names {
            note!(
                "[{round}/{rounds}] {server}: starting it, and {} nodes",
                size.nodes
            );
            let run = setup.run(server, |plane| size.measure(round, server, plane));
            let run = run.with_context(|| format!("a control plane on {server}"))?;
            note!("[{round}/{rounds}] {}", run.words());
            runs.push(run);
        }
    }

    let mut report = Report::new(conditions);
    report.say(size.words(rounds, qps));
    report.show(table(&runs));
    report.publish(&args.output, invocation, &runs)
}

fn table(runs: &[Run]) -> Table {
    let found = runs.iter().flat_map(|run| {
        let figures = [
            (ALL_RUN, run.seconds),
            (CPU, run.cpu_seconds),
            (CPU_IN_ALL, run.cpu_seconds_in_all),
            (CHANGES, run.changes as f64),
            (CLIENTS_CPU, run.clients_cpu_seconds),
            (PEAK, run.peak_megabytes),
            (END, run.end_megabytes),
        ];
        figures.map(|(name, value)| Found::one(name, run.server, value))
    });
    let found: Vec<_> = found.collect();
    Layout::of_figures("control plane", &SERVERS).table(&found)
}

impl Size {
    fn words(&self, rounds: usize, qps: u32) -> String {
        format!(
            "The real kube-controller-manager and kube-scheduler start {} pods of {} Deployments on {} of kwok's nodes, with at \
             most {qps} requests a second for each controller. `holdfast` is one node with its resource API; `kube-apiserver` \
             is that and its etcd, added up. `Meanwhile` is from the first Deployment until all pods are ready. The memory at \
             the end is that after {REST:?} more. Rounds: {rounds}. A figure is the median over the rounds.",
            count(self.pods.into()),
            api::deployments(self.pods).len(),
            count(self.nodes.into()),
        )
    }

    /// Starts all pods, and looks at what the server needs for that.
    fn measure(&self, round: usize, server: &'static str, plane: &mut Plane) -> Result<Run> {
        plane.add_nodes(self.nodes)?;
        plane.rest(REST)?;
        note!(
            "  {} nodes are ready: creating the Deployments",
            count(self.nodes.into())
        );
        let revision = plane.api.revision()?;
        let (server_before, clients_before) = (plane.server_usage()?, plane.clients_usage()?);
        let begin = Instant::now();
        for (name, replicas) in api::deployments(self.pods) {
            plane
                .api
                .create(api::DEPLOYMENTS, &api::deployment(&name, replicas))?;
        }
        self.wait(plane)?;
        let seconds = begin.elapsed().as_secs_f64();
        let (server_after, clients_after) = (plane.server_usage()?, plane.clients_usage()?);
        let changes = plane.api.revision()?.saturating_sub(revision);
        plane.rest(REST)?;
        let end = plane.server_usage()?;
        let megabytes = |kib: u64| kib as f64 * 1024.0 / 1e6;
        Ok(Run {
            round,
            server,
            nodes: self.nodes,
            pods: self.pods,
            seconds,
            cpu_seconds: server_after.cpu_seconds - server_before.cpu_seconds,
            cpu_seconds_in_all: end.cpu_seconds,
            changes,
            clients_cpu_seconds: clients_after.cpu_seconds - clients_before.cpu_seconds,
            peak_megabytes: megabytes(plane.peak_kib),
            end_megabytes: megabytes(end.rss_kib),
        })
    }

    /// Waits until all pods are ready, and says from time to time how many are.
    fn wait(&self, plane: &mut Plane) -> Result<()> {
        let (mut ready, mut changed, mut told) = (0, Instant::now(), Instant::now());
        loop {
            plane.tick()?;
            let now_ready = plane.api.ready_pods()?;
            if now_ready >= u64::from(self.pods) {
                return Ok(());
            }
            if now_ready != ready {
                (ready, changed) = (now_ready, Instant::now());
            }
            let state = || format!("{} of {} pods run", count(ready), count(self.pods.into()));
            if changed.elapsed() > STANDSTILL {
                bail!(
                    "{}, and no more for {STANDSTILL:?}; the last words of its clients:\n{}",
                    state(),
                    plane.last_words()
                );
            }
            if told.elapsed() > NEWS {
                note!("  {}", state());
                told = Instant::now();
            }
        }
    }
}

impl Run {
    fn words(&self) -> String {
        format!(
            "{}: {} pods run after {:.1} s; server CPU {:.1} s, memory {:.0} MB, at the end {:.0} MB",
            self.server,
            count(self.pods.into()),
            self.seconds,
            self.cpu_seconds,
            self.peak_megabytes,
            self.end_megabytes
        )
    }
}
