//! Where a measure runs: on a cluster that is there already, or on servers that this process starts, one after the other.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ArgGroup;

use crate::cli::{SERVERS_HEADING, reject_if};
use crate::cluster::{ConnectionArgs, Cost, SafetyArgs, Visit};
use crate::console::note;
use crate::report::BaselineArgs;
use crate::servers::{
    Cluster, Conditions, Folder, Kind, Server, Side, Sides, SidesArgs, member_count,
};
use crate::wire::Endpoint;

pub(super) const TARGET_HELP: &str = "\
Runs against an existing cluster if --endpoints or ETCDCTL_ENDPOINTS is set. Otherwise, or with any option for local
servers, it starts Holdfast and etcd on this machine, with empty data directories for each run.";

/// Selects either an existing cluster or local servers.
#[derive(clap::Args)]
#[command(group = ArgGroup::new("local")
    .args(["members", "tls", "servers", "holdfast", "data_dir"])
    .multiple(true)
    .conflicts_with_all(["ConnectionArgs", "SafetyArgs"]))]
pub(super) struct PlaceArgs {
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
    sides: SidesArgs,
    #[command(flatten)]
    pub(super) baseline: BaselineArgs,
}

/// A cluster that is there already, or what can be started.
pub(super) enum Place {
    There(Box<Visit>),
    /// Servers, or clusters of so many members.
    Own(Box<Sides>, usize),
}

/// One server or cluster.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    There(&'a Visit),
    Own(&'a Side, &'a Folder, usize),
}

/// How to reach a subject in a run.
pub(super) struct Target {
    pub(super) endpoints: Vec<Endpoint>,
    /// Processes on this machine.
    pub(super) pids: Vec<u32>,
    /// What the keys of the run begin with.
    pub(super) prefix: String,
}

impl Place {
    /// See [`TARGET_HELP`].
    pub(super) fn of(args: &PlaceArgs, default_members: usize) -> Result<Place> {
        let is_local = args.members.is_some() || args.tls || args.sides != SidesArgs::default();
        if !is_local && args.connection.urls().is_some() {
            let visit = Visit::of(&args.connection, &args.safety)?;
            return Ok(Place::There(Box::new(visit)));
        }
        reject_if(
            args.connection != ConnectionArgs::default() || args.safety != SafetyArgs::default(),
            "options for an existing cluster require --endpoints or ETCDCTL_ENDPOINTS",
        )?;
        let sides = Sides::of(&args.sides, &Kind::BOTH, args.tls)?;
        reject_if(
            sides.servers.len() > 1 && args.baseline.compare.is_some(),
            "--compare requires a single server in --servers",
        )?;
        let members = args.members.unwrap_or(default_members);
        Ok(Place::Own(Box::new(sides), members))
    }

    /// Whether it belongs to somebody else, so that a load must have limits.
    pub(super) fn is_there(&self) -> bool {
        matches!(self, Place::There(_))
    }

    pub(super) fn conditions(&self) -> Conditions {
        match self {
            Place::There(visit) => Conditions::of_client(&visit.about),
            Place::Own(sides, _) => sides.conditions.clone(),
        }
    }

    /// All that is measured, side by side.
    pub(super) fn subjects(&self) -> Vec<Subject<'_>> {
        match self {
            Place::There(visit) => vec![Subject::There(visit)],
            Place::Own(sides, members) => {
                let servers = sides.servers.iter();
                let subjects = servers.map(|side| Subject::Own(side, &sides.folder, *members));
                subjects.collect()
            }
        }
    }

    /// Lets `work` run. A cluster that is there already is told the cost before, and has no keys of the work afterwards.
    /// None if the cost was only to be told.
    pub(super) fn host<T>(
        &self,
        cost: &Cost,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<Option<T>> {
        match self {
            Place::There(visit) => visit.host(cost, work),
            Place::Own(..) => work().map(Some),
        }
    }
}

impl Subject<'_> {
    /// The name in tables. A cluster alone needs none.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Subject::There(_) => "",
            Subject::Own(side, ..) => side.kind.name(),
        }
    }

    /// Does one run, on a fresh server if it is started here.
    pub(super) fn run<T>(&self, work: impl FnOnce(Target) -> Result<T>) -> Result<T> {
        let (side, folder, members) = match self {
            Subject::There(visit) => {
                return work(Target {
                    endpoints: visit.endpoints.clone(),
                    pids: visit.pids.clone(),
                    prefix: visit.load_prefix(),
                });
            }
            Subject::Own(side, folder, members) => (side, folder.path.join("server"), *members),
        };
        let target = |endpoints, pids| Target {
            endpoints,
            pids,
            prefix: "/bench/".to_owned(),
        };
        let done = if members == 1 {
            side.run(&folder, &[], |server: &mut Server| {
                work(target(vec![server.endpoint()], vec![server.pid()]))
            })
        } else {
            side.run(&folder, &[], |cluster: &mut Cluster| {
                let leader = cluster.wait_until_healthy()?;
                work(target(cluster.endpoints(leader), cluster.pids()))
            })
        };
        done.with_context(|| format!("on {}", self.name()))
    }
}

/// Tells on standard error what runs, and how long all takes.
pub(super) struct Progress {
    begin: Instant,
    runs: u32,
    /// How long a run takes, as far as one can tell before.
    each: Duration,
    begun: u32,
}

impl Progress {
    pub(super) fn new(runs: usize, each: Duration) -> Progress {
        Progress {
            begin: Instant::now(),
            runs: u32::try_from(runs).unwrap_or(u32::MAX),
            each,
            begun: 0,
        }
    }

    /// How long all runs take.
    pub(super) fn whole(&self) -> Duration {
        self.each * self.runs
    }

    /// Begins the next run.
    pub(super) fn next(&mut self, words: &str) {
        // What the runs so far have taken says more than any estimate.
        if self.begun > 0 {
            self.each = self.begin.elapsed() / self.begun;
        } else {
            self.begin = Instant::now();
        }
        let left = (self.each * (self.runs - self.begun)).as_secs();
        self.begun += 1;
        note!(
            "[{}/{}, {} min {} s left] {words}",
            self.begun,
            self.runs,
            left / 60,
            left % 60
        );
    }
}
