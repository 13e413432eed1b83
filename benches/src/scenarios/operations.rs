//! Measures the throughput and latency of a single operation on an existing cluster.

use anyhow::Result;

use crate::args::Invocation;
use crate::cluster::{self, ConnectionArgs, ExistingCluster, Impact, SafetyArgs};
use crate::load::{self, Outcome, Plan, PlanArgs, Workload, keep_alive};
use crate::report::{BaselineArgs, Layout, Measurement, OutputArgs, Report};
use crate::servers::Environment;

pub(crate) const DEFAULTS: &str = "\
Defaults: --endpoints 127.0.0.1:2379 --rate 1000 (list: 20) --keys 1000 --value-size 256 (list, txn: 1024)
--connections 8 --in-flight 8. Latency is measured from the time at which an operation was scheduled.";

/// Options of `put`, `get`, `list`, `txn` and `lease`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    safety: SafetyArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    baseline: BaselineArgs,
}

pub(crate) fn main(args: &Args, invocation: &Invocation, workload: Workload) -> Result<()> {
    let baseline = args.baseline.read(invocation)?;
    let existing = ExistingCluster::connect(&args.connection, &args.safety)?;
    let mut plan = Plan {
        pids: existing.pids.clone(),
        prefix: existing.load_prefix(),
        connections: 8,
        in_flight: 8,
        keys: 1_000,
        rate: Some(match workload {
            Workload::ListPages => 20.0,
            _ => 1_000.0,
        }),
        ..Plan::new(workload, existing.endpoints.clone())
    };
    plan.adjust(&args.plan)?;
    let done = existing.execute(&impact(&plan), || load::run(&plan));
    let mut report = Report::new(Environment::for_existing_cluster(&existing.description))
        .with_baseline(baseline);
    report.add_paragraph(match plan.rate {
        Some(rate) => format!("Target rate: {rate} operations per second."),
        None => "No rate limit.".to_owned(),
    });
    match &done {
        Ok(None) => return Ok(()),
        Ok(Some(outcome)) => add_results(&mut report, workload, outcome),
        Err(error) => report.set_error(error),
    }
    report.publish(
        &args.output,
        invocation,
        &done.as_ref().ok().and_then(Option::as_ref),
    )?;
    done.map(|_| ())
}

fn impact(plan: &Plan) -> Impact {
    let mut impact = Impact {
        duration: plan.warm_up + plan.duration,
        connections: plan.connections + 1,
        keys: plan.keys,
        is_unlimited: plan.rate.is_none(),
        ..Impact::default()
    };
    if plan.workload == Workload::KeepAlive {
        impact.leases = Some((plan.keys, keep_alive::TTL_SECONDS));
        impact.keys = 0;
        return impact;
    }
    // Keys that are read or updated are preloaded.
    if plan.workload != Workload::Put {
        impact.fill(plan.keys, plan.value_size);
    }
    if [Workload::Put, Workload::Update].contains(&plan.workload) {
        let rate = plan.rate.unwrap_or(cluster::ASSUMED_MAX_RATE);
        impact.write(rate, impact.duration, plan.value_size);
    }
    impact
}

/// Adds a table with one metric per row, which leaves columns for a baseline.
fn add_results(report: &mut Report, workload: Workload, outcome: &Outcome) {
    let latency = &outcome.latency;
    let metrics = [
        ("operations/s", Some(outcome.per_second)),
        ("p50, ms", Some(latency.p50_us / 1e3)),
        ("p99, ms", Some(latency.p99_us / 1e3)),
        ("p99.9, ms", Some(latency.p999_us / 1e3)),
        ("max, ms", Some(latency.max_us / 1e3)),
        ("server CPU per operation, us", outcome.server_cpu_us),
    ];
    let metrics = metrics.into_iter();
    let measurements =
        metrics.filter_map(|(row, value)| Some(Measurement::single(row, "", value?)));
    let layout = Layout::single_metric(workload.name(), &[""]);
    report.add_measurements(layout, measurements.collect());
}
