//! Measures how slow watchers affect the server and the other watchers, and verifies that they receive every event
//! exactly once after they resume reading.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::sync::watch;

use crate::latency::Histogram;
use crate::load::drive::{self, ConnectionSpec, RunControl, Schedule, WorkerId};
use crate::load::watch::readers::Readers;
use crate::load::watch::verify::OrderCheck;
use crate::load::watch::writers::{Clock, Writers};
use crate::load::watch::{delay, reader_connections, writer_connections};
use crate::load::{Lag, Outcome, Plan, Sample, outcome};
use crate::process::Usage;
use crate::wire::{Channel, Event, ResponseSummary};

/// The watchers that never pause.
const OTHER_WATCHERS: usize = 100;
const OTHER_STREAMS: usize = 10;
const OTHER_CONNECTIONS: usize = 2;
/// Additional puts to unwatched keys, so that the lagging watchers fall behind the server's in-memory event buffer.
const FILLER_RATE: f64 = 400.0;
const FILLER_BYTES: usize = 4096;
/// HTTP/2's default window, which bounds what the server can send to a stream that is not read.
const DEFAULT_STREAM_WINDOW: u32 = 64 * 1024 - 1;

/// State shared by all workers of a run.
struct Shared {
    lagging: Readers,
    others: Readers,
    writers: Writers,
    filler: Writers,
    clock: Clock,
    /// When the lagging watchers paused and resumed reading.
    stopped: AtomicU64,
    resumed: AtomicU64,
    /// Event latency of the other watchers, for puts before and during the pause.
    before: Histogram,
    during: Histogram,
}

/// Runs three phases. All watchers read for the plan's duration. The plan's watchers then pause for the same duration.
/// Finally they resume, while puts continue for another fifth of it.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    ensure!(plan.rate.is_some(), "watch-lag requires a rate");
    let others = Plan {
        watchers: OTHER_WATCHERS,
        streams: OTHER_STREAMS,
        connections: OTHER_CONNECTIONS,
        ..plan.clone()
    };
    let filler = Plan {
        prefix: format!("/beside{}", plan.prefix),
        value_size: FILLER_BYTES,
        rate: Some(FILLER_RATE),
        ..plan.clone()
    };
    let clock = Clock::new();
    let shared = Arc::new(Shared {
        lagging: Readers::new(plan)?,
        others: Readers::new(&others)?,
        writers: Writers::new(plan, clock)?,
        filler: Writers::new(&filler, clock)?,
        clock,
        stopped: AtomicU64::new(u64::MAX),
        resumed: AtomicU64::new(u64::MAX),
        before: Histogram::new(),
        during: Histogram::new(),
    });
    let may_read = watch::Sender::new(true);
    let (lagging, readers) = (plan.streams, plan.streams + OTHER_STREAMS);
    let writers = readers + plan.in_flight;
    let start_worker = |id: WorkerId, channel: Channel, control: RunControl| {
        let (shared, may_read) = (shared.clone(), may_read.subscribe());
        async move {
            let number = id.worker;
            if number < lagging {
                tokio::select! {
                    result = read_with_pause(&shared.lagging, number, channel, may_read) => result,
                    () = control.finished() => Ok(()),
                }
            } else if number < readers {
                let inspect = |event: &Event<'_>| shared.record_other(event);
                let others = &shared.others;
                others
                    .run(number - lagging, channel, control, Some(inspect))
                    .await
            } else if number < writers {
                shared.writers.run(number, channel, control).await
            } else {
                shared.filler.run(number, channel, control).await
            }
        }
    };
    let coordinate = |control: &RunControl| coordinate(plan, &shared, &may_read, control);
    let mut connection_specs = reader_connections(plan);
    for spec in &mut connection_specs {
        spec.stream_window = DEFAULT_STREAM_WINDOW;
    }
    let connection_specs: Vec<ConnectionSpec> = [
        connection_specs,
        reader_connections(&others),
        writer_connections(plan),
        writer_connections(&filler),
    ]
    .concat();
    let (span, lag, samples) =
        drive::drive(&connection_specs, plan.threads, start_worker, coordinate)?;
    shared.lagging.check(&shared.writers)?;
    shared.others.check(&shared.writers)?;
    let deliveries = shared.lagging.delivered() + shared.others.delivered();
    let latency = shared.during.latency();
    let mut outcome = outcome(plan, span, deliveries, latency, samples);
    outcome.lag = Some(lag);
    Ok(outcome)
}

impl Shared {
    fn record_other(&self, event: &Event<'_>) -> Result<()> {
        let delay = delay(self.clock, event)?;
        let timestamp = event.timestamp().unwrap_or_default();
        if timestamp < self.stopped.load(Ordering::Relaxed) {
            self.before.record(delay);
        } else if timestamp < self.resumed.load(Ordering::Relaxed) {
            self.during.record(delay);
        }
        Ok(())
    }
}

fn coordinate(
    plan: &Plan,
    shared: &Shared,
    may_read: &watch::Sender<bool>,
    control: &RunControl,
) -> Result<(Duration, Lag, (Sample, Sample))> {
    let rss_kib = || {
        let usage = Usage::for_pids(&plan.pids)?;
        anyhow::Ok(usage.map_or(0, |usage| usage.rss_kib))
    };
    shared.lagging.wait_until_open(control)?;
    shared.others.wait_until_open(control)?;
    let start = Instant::now();
    let [stopped, resumed] = [1, 2].map(|times| start + times * plan.duration);
    let stop = resumed + plan.duration / 5;
    let sample = Sample::take(plan)?;
    control.begin(Schedule { start, stop });
    control.sleep_until(stopped)?;
    let rss_before = rss_kib()?;
    shared.stopped.store(shared.clock.now(), Ordering::Relaxed);
    may_read.send_replace(false);
    control.sleep_until(resumed)?;
    let rss_after = rss_kib()?;
    shared.resumed.store(shared.clock.now(), Ordering::Relaxed);
    let missed = shared.writers.puts() * plan.watchers as u64;
    may_read.send_replace(true);
    let begin = Instant::now();
    control.wait("events of lagging watchers", || {
        let delivered = shared.lagging.delivered();
        (delivered, delivered >= missed)
    })?;
    let caught_up = begin.elapsed();
    control.sleep_until(stop)?;
    shared.lagging.drain(&shared.writers, control)?;
    shared.others.drain(&shared.writers, control)?;
    let lag = Lag {
        rss_growth_kib: rss_after.cast_signed() - rss_before.cast_signed(),
        caught_up_seconds: caught_up.as_secs_f64(),
        others_before: shared.before.latency(),
        others_during: shared.during.latency(),
    };
    Ok((start.elapsed(), lag, (sample, Sample::take(plan)?)))
}

/// Reads one watch stream, pausing while `may_read` is false. During the pause, the server fills the stream's window.
async fn read_with_pause(
    readers: &Readers,
    number: usize,
    channel: Channel,
    mut may_read: watch::Receiver<bool>,
) -> Result<()> {
    let mut stream = readers.open(number, channel).await?;
    let mut order = OrderCheck::default();
    loop {
        let waited = may_read.wait_for(|may_read| *may_read).await;
        waited.context("the run has ended")?;
        let mut on_event = |response: &ResponseSummary, event: &Event<'_>| {
            order.record(response.numbers[2], event.revision()?)
        };
        let record = |response: &ResponseSummary| readers.record(number, response);
        ensure!(
            stream.receive(Some(&mut on_event), record).await?,
            "the server closed a watch stream"
        );
    }
}
