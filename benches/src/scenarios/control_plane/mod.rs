//! Measures the server cost of a Kubernetes control plane. The upstream controllers and scheduler start pods on fake
//! nodes, once on Holdfast's Kubernetes API and once on kube-apiserver with etcd.

pub(crate) mod access;
mod api;
pub(crate) mod objects;
mod setup;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::Serialize;
use setup::{ControlPlane, Setup, SetupArgs};

use crate::args::{self, Invocation};
use crate::console::note;
use crate::report::{Layout, Measurement, OutputArgs, Report, Table, count};

/// Options of `admin-plane`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Pods to start
    #[arg(long, value_name = "N", default_value = "3000", value_parser = args::at_least::<u32>(1))]
    pods: u32,
    /// Fake nodes to schedule them on
    #[arg(long, value_name = "N", default_value = "500", value_parser = args::at_least::<u32>(1))]
    nodes: u32,
    /// How often each server is measured
    #[arg(long, value_name = "N", default_value = "3", value_parser = args::at_least::<usize>(1))]
    rounds: usize,
    /// Client-side rate limit of each controller and of the scheduler
    #[arg(long, value_name = "N", default_value = "1000", value_parser = args::at_least::<u32>(1))]
    qps: u32,
    #[command(flatten)]
    setup: SetupArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const HOLDFAST: &str = "holdfast";
const KUBE_APISERVER: &str = "kube-apiserver";
const SERVERS: [&str; 2] = [HOLDFAST, KUBE_APISERVER];

const ALL_RUNNING: &str = "time until all pods are ready, s";
const CPU: &str = "server CPU during rollout, s";
const TOTAL_CPU: &str = "total server CPU, s";
/// Shows that both servers did the same work.
const CHANGES: &str = "object changes during rollout";
const CLIENTS_CPU: &str = "client CPU during rollout, s";
const PEAK: &str = "peak server memory, MB";
const END: &str = "server memory at the end, MB";

/// How long the components get to settle, before the Deployments are created and after all pods are running.
const SETTLE_DELAY: Duration = Duration::from_secs(10);
/// The run fails if the number of ready pods does not change for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(180);
/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The size of the simulated cluster.
struct Size {
    nodes: u32,
    pods: u32,
}

/// The result for one server in one round.
#[derive(Debug, Serialize)]
struct Run {
    round: usize,
    server: &'static str,
    nodes: u32,
    pods: u32,
    /// Duration of the rollout: from creating the first Deployment until all pods are ready.
    seconds: f64,
    /// Server CPU time during the rollout.
    cpu_seconds: f64,
    /// Server CPU time from its start until it has settled after the rollout.
    #[serde(rename = "cpu_seconds_in_all")]
    total_cpu_seconds: f64,
    /// Store revisions created during the rollout.
    changes: u64,
    /// CPU time of the controllers, the scheduler and kwok during the rollout.
    clients_cpu_seconds: f64,
    /// Peak resident memory of the server.
    peak_megabytes: f64,
    /// Resident memory of the server after it has settled.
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
    let (setup, environment) = Setup::new(&args.setup, Some(qps))?;
    let mut runs = Vec::new();
    for round in 1..=rounds {
        let mut names = names.clone();
        // Alternate the order, so that a temporary slowdown of the machine affects both servers.
        if round % 2 == 0 {
            names.reverse();
        }
        for server in names {
            note!(
                "[{round}/{rounds}] {server}: starting with {} nodes",
                size.nodes
            );
            let run = setup.run(server, |plane| size.measure(round, server, plane));
            let run = run.with_context(|| format!("a control plane on {server}"))?;
            note!("[{round}/{rounds}] {}", run.describe());
            runs.push(run);
        }
    }

    let mut report = Report::new(environment);
    report.add_paragraph(size.describe(rounds, qps));
    report.add_table(table(&runs));
    report.publish(&args.output, invocation, &runs)
}

fn table(runs: &[Run]) -> Table {
    let measurements = runs.iter().flat_map(|run| {
        let metrics = [
            (ALL_RUNNING, run.seconds),
            (CPU, run.cpu_seconds),
            (TOTAL_CPU, run.total_cpu_seconds),
            (CHANGES, run.changes as f64),
            (CLIENTS_CPU, run.clients_cpu_seconds),
            (PEAK, run.peak_megabytes),
            (END, run.end_megabytes),
        ];
        metrics.map(|(name, value)| Measurement::single(name, run.server, value))
    });
    let measurements: Vec<_> = measurements.collect();
    Layout::single_metric("control plane", &SERVERS).table(&measurements)
}

impl Size {
    fn describe(&self, rounds: usize, qps: u32) -> String {
        format!(
            "The real kube-controller-manager and kube-scheduler start {} pods of {} Deployments on {} kwok nodes, with at \
             most {qps} requests per second per controller. `holdfast` is one node with its Kubernetes API; \
             `kube-apiserver` includes its etcd. The rollout lasts from the first Deployment until all pods are ready. \
             The memory at the end is measured {SETTLE_DELAY:?} later. Values are medians of {rounds} rounds.",
            count(self.pods.into()),
            api::deployments(self.pods).len(),
            count(self.nodes.into()),
        )
    }

    /// Starts all pods and measures the server's resource usage.
    fn measure(&self, round: usize, server: &'static str, plane: &mut ControlPlane) -> Result<Run> {
        plane.add_nodes(self.nodes)?;
        plane.settle(SETTLE_DELAY)?;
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
        plane.settle(SETTLE_DELAY)?;
        let end = plane.server_usage()?;
        let megabytes = |kib: u64| kib as f64 * 1024.0 / 1e6;
        Ok(Run {
            round,
            server,
            nodes: self.nodes,
            pods: self.pods,
            seconds,
            cpu_seconds: server_after.cpu_seconds - server_before.cpu_seconds,
            total_cpu_seconds: end.cpu_seconds,
            changes,
            clients_cpu_seconds: clients_after.cpu_seconds - clients_before.cpu_seconds,
            peak_megabytes: megabytes(plane.peak_kib),
            end_megabytes: megabytes(end.rss_kib),
        })
    }

    /// Waits until all pods are ready, and reports progress periodically.
    fn wait(&self, plane: &mut ControlPlane) -> Result<()> {
        let (mut ready, mut changed, mut reported) = (0, Instant::now(), Instant::now());
        loop {
            plane.tick()?;
            let now_ready = plane.api.ready_pods()?;
            if now_ready >= u64::from(self.pods) {
                return Ok(());
            }
            if now_ready != ready {
                (ready, changed) = (now_ready, Instant::now());
            }
            let state = || {
                format!(
                    "{} of {} pods are ready",
                    count(ready),
                    count(self.pods.into())
                )
            };
            if changed.elapsed() > STALL_TIMEOUT {
                bail!(
                    "{}, with no progress for {STALL_TIMEOUT:?}; last log lines of the components:\n{}",
                    state(),
                    plane.log_tail()
                );
            }
            if reported.elapsed() > PROGRESS_INTERVAL {
                note!("  {}", state());
                reported = Instant::now();
            }
        }
    }
}

impl Run {
    fn describe(&self) -> String {
        format!(
            "{}: {} pods ready after {:.1} s; server CPU {:.1} s, memory {:.0} MB, at the end {:.0} MB",
            self.server,
            count(self.pods.into()),
            self.seconds,
            self.cpu_seconds,
            self.peak_megabytes,
            self.end_megabytes
        )
    }
}
