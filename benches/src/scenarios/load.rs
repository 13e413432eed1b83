//! Runs one workload without safety limits, and prints its result as JSON.

use std::time::Duration;

use anyhow::Result;

use crate::args::{self, reject_if};
use crate::cluster::{self, ConnectionArgs};
use crate::console;
use crate::load::{self, Plan, PlanArgs, Workload, set};

/// Options of `load`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The workload to run
    #[arg(long)]
    workload: Workload,
    /// Unmeasured time before the run (default: 1)
    #[arg(long, value_name = "SECONDS", value_parser = args::seconds)]
    warm_up: Option<Duration>,
    /// Load generator threads (default: half of the cores, at most 4)
    #[arg(long, value_name = "N", value_parser = args::at_least::<usize>(1))]
    threads: Option<usize>,
    /// Watch streams, in watch workloads
    #[arg(long, value_name = "N", value_parser = args::at_least::<usize>(1))]
    streams: Option<usize>,
    /// Watchers on all streams together, in watch workloads
    #[arg(long, value_name = "N", value_parser = args::at_least::<usize>(1))]
    watchers: Option<usize>,

    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(crate) fn main(args: &Args) -> Result<()> {
    let workload = args.workload;
    reject_if(
        !workload.name().starts_with("watch") && args.streams.or(args.watchers).is_some(),
        "--streams and --watchers only apply to watch workloads",
    )?;
    reject_if(
        workload == Workload::Fill && args.warm_up.or(args.plan.seconds).is_some(),
        "--warm-up and --seconds do not apply to fill, which writes every key once",
    )?;
    let mut plan = Plan::new(workload, cluster::endpoints(&args.connection)?);
    set(&mut plan.pids, args.connection.pid.clone());
    set(&mut plan.warm_up, args.warm_up);
    set(&mut plan.threads, args.threads);
    set(&mut plan.streams, args.streams);
    set(&mut plan.watchers, args.watchers);
    plan.adjust(&args.plan)?;
    let outcome = load::run(&plan)?;
    console::print(serde_json::to_string_pretty(&outcome)?)
}
