//! One operation over and over, on a cluster that is there already: how many a second, and how long each takes.

use anyhow::Result;

use crate::cli::Invocation;
use crate::cluster::{self, ConnectionArgs, Cost, SafetyArgs, Visit};
use crate::load::{self, Outcome, Plan, PlanArgs, Work, keep_alive};
use crate::report::{BaselineArgs, Found, Layout, OutputArgs, Report};
use crate::servers::Conditions;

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

pub(crate) fn main(args: &Args, invocation: &Invocation, work: Work) -> Result<()> {
    let before = args.baseline.read(invocation)?;
    let visit = Visit::of(&args.connection, &args.safety)?;
    let mut plan = Plan {
        pids: visit.pids.clone(),
        prefix: visit.load_prefix(),
        connections: 8,
        in_flight: 8,
        keys: 1_000,
        rate: Some(match work {
            Work::ListPages => 20.0,
            _ => 1_000.0,
        }),
        ..Plan::new(work, visit.endpoints.clone())
    };
    plan.adjust(&args.plan)?;
    let done = visit.host(&cost(&plan), || load::run(&plan));
    let mut report = Report::new(Conditions::of_client(&visit.about)).beside(before);
    report.say(match plan.rate {
        Some(rate) => format!("{rate} operations a second were due."),
        None => "As many operations as possible.".to_owned(),
    });
    match &done {
        Ok(None) => return Ok(()),
        Ok(Some(outcome)) => show(&mut report, work, outcome),
        Err(error) => report.fail(error),
    }
    report.publish(
        &args.output,
        invocation,
        &done.as_ref().ok().and_then(Option::as_ref),
    )?;
    done.map(|_| ())
}

fn cost(plan: &Plan) -> Cost {
    let mut cost = Cost {
        duration: plan.warm_up + plan.duration,
        connections: plan.connections + 1,
        keys: plan.keys,
        is_unlimited: plan.rate.is_none(),
        ..Cost::default()
    };
    if plan.work == Work::KeepAlive {
        cost.leases = Some((plan.keys, keep_alive::TTL_SECONDS));
        cost.keys = 0;
        return cost;
    }
    // What is read or updated must be there.
    if plan.work != Work::Put {
        cost.fill(plan.keys, plan.value_size);
    }
    if [Work::Put, Work::Update].contains(&plan.work) {
        let rate = plan.rate.unwrap_or(cluster::UNLIMITED);
        cost.write(rate, cost.duration, plan.value_size);
    }
    cost
}

/// The figures of a run, below each other, so that those of an earlier one find place beside them.
fn show(report: &mut Report, work: Work, outcome: &Outcome) {
    let latency = &outcome.latency;
    let figures = [
        ("operations/s", Some(outcome.per_second)),
        ("p50, ms", Some(latency.p50_us / 1e3)),
        ("p99, ms", Some(latency.p99_us / 1e3)),
        ("p99.9, ms", Some(latency.p999_us / 1e3)),
        ("longest, ms", Some(latency.max_us / 1e3)),
        ("servers' CPU for each, us", outcome.server_cpu_us),
    ];
    let figures = figures.into_iter();
    let found = figures.filter_map(|(row, value)| Some(Found::one(row, "", value?)));
    let layout = Layout::of_figures(work.name(), &[""]);
    report.show_found(layout, found.collect());
}
