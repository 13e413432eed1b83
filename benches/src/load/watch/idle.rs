//! Measures the memory and CPU usage of idle watchers and streams.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::sync::watch;

use crate::latency::Latency;
use crate::load::drive::{self, ConnectionSpec, RunControl, WorkerId};
use crate::load::watch::reader_connections;
use crate::load::watch::readers::Readers;
use crate::load::{Idle, Outcome, Plan, Sample, outcome};
use crate::process::Usage;
use crate::wire::{Channel, Event};

/// How long memory usage gets to settle before it is sampled.
const SETTLE_DELAY: Duration = Duration::from_secs(3);
/// The plan's duration is divided evenly among the stages.
const STAGE_COUNT: u32 = 3;

/// The stages of the run, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Only connections are open.
    Connected,
    /// Many watchers share a few streams.
    Watchers,
    /// In addition, there is one single-watcher stream for every ten of those watchers.
    Streams,
}

/// Opens the plan's watchers, then one more stream per ten watchers, and samples the server at each stage. Each watcher
/// has its own key, so that it costs as much as a real client's.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    ensure!(
        !plan.pids.is_empty(),
        "idle memory is read from the server's process: specify it with --pid"
    );
    let streams = Plan {
        streams: plan.watchers.div_ceil(10),
        watchers: plan.watchers.div_ceil(10),
        prefix: format!("{}alone/", plan.prefix),
        ..plan.clone()
    };
    let readers = Arc::new([Readers::new(plan)?, Readers::new(&streams)?]);
    let stage = watch::Sender::new(Stage::Connected);
    let first = plan.streams;
    let start_worker = |id: WorkerId, channel: Channel, control: RunControl| {
        let (readers, mut stage) = (readers.clone(), stage.subscribe());
        async move {
            let (readers, number, start_stage) = if id.worker < first {
                (&readers[0], id.worker, Stage::Watchers)
            } else {
                (&readers[1], id.worker - first, Stage::Streams)
            };
            tokio::select! {
                reached = stage.wait_for(|reached| *reached >= start_stage) => reached.is_ok(),
                () = control.finished() => return Ok(()),
            };
            readers.run(number, channel, control, NO_INSPECTOR).await
        }
    };
    let begin = Instant::now();
    let coordinate = |control: &RunControl| {
        let before = Sample::take(plan)?;
        let connected = measure_idle(plan, control)?;
        stage.send_replace(Stage::Watchers);
        readers[0].wait_until_open(control)?;
        let with_watchers = measure_idle(plan, control)?;
        stage.send_replace(Stage::Streams);
        readers[1].wait_until_open(control)?;
        let with_streams = measure_idle(plan, control)?;
        let idle = Idle {
            watchers: plan.watchers,
            bytes_per_watcher: growth(&connected, &with_watchers, plan.watchers),
            streams: streams.streams,
            bytes_per_stream: growth(&with_watchers, &with_streams, streams.streams),
            cpu_percent_connected: connected.cpu_percent,
            cpu_percent_with_watchers: with_watchers.cpu_percent,
            cpu_percent_with_streams: with_streams.cpu_percent,
        };
        Ok((idle, (before, Sample::take(plan)?)))
    };
    let connection_specs: Vec<ConnectionSpec> =
        [reader_connections(plan), reader_connections(&streams)].concat();
    let (idle, samples) = drive::drive(&connection_specs, plan.threads, start_worker, coordinate)?;
    let opened = (plan.watchers + streams.watchers) as u64;
    let mut outcome = outcome(plan, begin.elapsed(), opened, Latency::default(), samples);
    outcome.idle = Some(idle);
    Ok(outcome)
}

/// Idle watchers receive no events to inspect.
const NO_INSPECTOR: Option<fn(&Event<'_>) -> Result<()>> = None;

/// Resource usage of an idle server.
struct IdleUsage {
    rss_kib: u64,
    /// Percent of one core.
    cpu_percent: f64,
}

/// Lets the server settle, then measures it for one stage. Called by the coordinator.
fn measure_idle(plan: &Plan, control: &RunControl) -> Result<IdleUsage> {
    let duration = plan.duration / STAGE_COUNT;
    control.sleep_until(Instant::now() + SETTLE_DELAY.min(plan.duration))?;
    let usage = || Usage::for_pids(&plan.pids)?.context("no process");
    let (begin, before) = (Instant::now(), usage()?);
    control.sleep_until(begin + duration)?;
    let after = usage()?;
    let cpu_seconds = after.cpu_seconds - before.cpu_seconds;
    Ok(IdleUsage {
        rss_kib: after.rss_kib,
        cpu_percent: 100.0 * cpu_seconds / begin.elapsed().as_secs_f64(),
    })
}

fn growth(from: &IdleUsage, to: &IdleUsage, count: usize) -> f64 {
    (to.rss_kib as f64 - from.rss_kib as f64) * 1024.0 / count as f64
}
