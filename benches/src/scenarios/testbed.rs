//! Where a scenario runs: on an existing cluster, or on local servers that are started one at a time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ArgGroup;

use crate::args::{SERVERS_HEADING, reject_if};
use crate::cluster::{ConnectionArgs, ExistingCluster, Impact, SafetyArgs};
use crate::console::note;
use crate::report::BaselineArgs;
use crate::servers::{
    Cluster, Environment, LocalServers, LocalServersArgs, RunDir, Server, ServerKind, ServerSpec,
    member_count,
};
use crate::wire::Endpoint;

pub(super) const TARGET_HELP: &str = "\
Runs against an existing cluster if --endpoints or ETCDCTL_ENDPOINTS is set. Otherwise, or with any option for local
servers, it starts Holdfast and etcd on this machine, with empty data directories for each run.";

/// Selects either an existing cluster or local servers.
#[derive(clap::Args)]
#[command(group = ArgGroup::new("local")
    .args(["members", "tls", "servers", "holdfast", "data_dir", "topology", "round_trip_ms", "sync_ms"])
    .multiple(true)
    .conflicts_with_all(["ConnectionArgs", "SafetyArgs"]))]
pub(super) struct TestbedArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    safety: SafetyArgs,
    /// Members per cluster, 1 or 3 (default: 1 for fanout, 3 for kubernetes)
    #[arg(long, value_name = "N", value_parser = member_count, help_heading = SERVERS_HEADING)]
    members: Option<usize>,
    /// Clients connect with mutual TLS
    #[arg(long, help_heading = SERVERS_HEADING)]
    tls: bool,
    #[command(flatten)]
    local: LocalServersArgs,
    #[command(flatten)]
    pub(super) baseline: BaselineArgs,
}

/// An existing cluster, or local servers to start.
pub(super) enum Testbed {
    Existing(Box<ExistingCluster>),
    /// The servers, and the number of members per cluster.
    Local(Box<LocalServers>, usize),
}

/// The system under test: one server or cluster.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    Existing(&'a ExistingCluster),
    Local(&'a ServerSpec, &'a RunDir, usize),
}

/// The connection details of a subject for one run.
pub(super) struct Target {
    pub(super) endpoints: Vec<Endpoint>,
    /// The IDs of its local processes.
    pub(super) pids: Vec<u32>,
    /// The key prefix for the run.
    pub(super) prefix: String,
}

impl Testbed {
    /// See [`TARGET_HELP`].
    pub(super) fn new(args: &TestbedArgs, default_members: usize) -> Result<Testbed> {
        let is_local =
            args.members.is_some() || args.tls || args.local != LocalServersArgs::default();
        if !is_local && args.connection.urls().is_some() {
            let existing = ExistingCluster::connect(&args.connection, &args.safety)?;
            return Ok(Testbed::Existing(Box::new(existing)));
        }
        reject_if(
            args.connection != ConnectionArgs::default() || args.safety != SafetyArgs::default(),
            "options for an existing cluster require --endpoints or ETCDCTL_ENDPOINTS",
        )?;
        let local = LocalServers::new(&args.local, &ServerKind::BOTH, args.tls)?;
        reject_if(
            local.servers.len() > 1 && args.baseline.compare.is_some(),
            "--compare requires a single server in --servers",
        )?;
        let members = args.members.unwrap_or(default_members);
        Ok(Testbed::Local(Box::new(local), members))
    }

    /// Returns whether this is an existing cluster, where the load must be limited.
    pub(super) fn is_existing(&self) -> bool {
        matches!(self, Testbed::Existing(_))
    }

    pub(super) fn environment(&self) -> Environment {
        match self {
            Testbed::Existing(existing) => Environment::for_existing_cluster(&existing.description),
            Testbed::Local(local, _) => local.environment.clone(),
        }
    }

    /// Returns the systems to measure.
    pub(super) fn subjects(&self) -> Vec<Subject<'_>> {
        match self {
            Testbed::Existing(existing) => vec![Subject::Existing(existing)],
            Testbed::Local(local, members) => {
                let servers = local.servers.iter();
                let subjects = servers.map(|spec| Subject::Local(spec, &local.dir, *members));
                subjects.collect()
            }
        }
    }

    /// Runs `body`. For an existing cluster, prints the expected impact first and deletes the keys afterwards. Returns
    /// `None` for a dry run.
    pub(super) fn execute<T>(
        &self,
        impact: &Impact,
        body: impl FnOnce() -> Result<T>,
    ) -> Result<Option<T>> {
        match self {
            Testbed::Existing(existing) => existing.execute(impact, body),
            Testbed::Local(..) => body().map(Some),
        }
    }
}

impl Subject<'_> {
    /// Returns the name for tables, which is empty for an existing cluster.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Subject::Existing(_) => "",
            Subject::Local(spec, ..) => spec.kind.name(),
        }
    }

    /// Performs one run. A local server is started on fresh data.
    pub(super) fn run<T>(&self, body: impl FnOnce(Target) -> Result<T>) -> Result<T> {
        let (spec, dir, members) = match self {
            Subject::Existing(existing) => {
                return body(Target {
                    endpoints: existing.endpoints.clone(),
                    pids: existing.pids.clone(),
                    prefix: existing.load_prefix(),
                });
            }
            Subject::Local(spec, dir, members) => (spec, dir.path.join("server"), *members),
        };
        let target = |endpoints, pids| Target {
            endpoints,
            pids,
            prefix: "/bench/".to_owned(),
        };
        let done = if members == 1 {
            spec.run(&dir, &[], |server: &mut Server| {
                body(target(vec![server.endpoint()], vec![server.pid()]))
            })
        } else {
            spec.run(&dir, &[], |cluster: &mut Cluster| {
                let leader = cluster.wait_until_healthy()?;
                body(target(cluster.endpoints(leader), cluster.pids()))
            })
        };
        done.with_context(|| format!("on {}", self.name()))
    }
}

/// Reports the current run and the estimated remaining time on standard error.
pub(super) struct Progress {
    begin: Instant,
    runs: u32,
    /// The estimated duration of one run.
    run_duration: Duration,
    started: u32,
}

impl Progress {
    pub(super) fn new(runs: usize, run_duration: Duration) -> Progress {
        Progress {
            begin: Instant::now(),
            runs: u32::try_from(runs).unwrap_or(u32::MAX),
            run_duration,
            started: 0,
        }
    }

    /// Returns the estimated duration of all runs.
    pub(super) fn total(&self) -> Duration {
        self.run_duration * self.runs
    }

    /// Reports the start of the next run.
    pub(super) fn next(&mut self, description: &str) {
        // Once runs have completed, use their mean duration instead of the initial estimate.
        if self.started > 0 {
            self.run_duration = self.begin.elapsed() / self.started;
        } else {
            self.begin = Instant::now();
        }
        let remaining = (self.run_duration * (self.runs - self.started)).as_secs();
        self.started += 1;
        note!(
            "[{}/{}, {} min {} s left] {description}",
            self.started,
            self.runs,
            remaining / 60,
            remaining % 60
        );
    }
}
