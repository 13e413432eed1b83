//! Watchers that stop reading for a while, beside others that go on: what that costs the server and the others, and
//! whether those that read again get every event exactly once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::sync::watch;

use crate::latency::Histogram;
use crate::load::drive::{self, Link, Place, Schedule, Signals};
use crate::load::watch::once::Order;
use crate::load::watch::readers::Readers;
use crate::load::watch::writers::{Clock, Writers};
use crate::load::watch::{delay, reader_links, writer_links};
use crate::load::{Lag, Outcome, Plan, Sample, outcome};
use crate::process::Usage;
use crate::wire::{Answer, Channel, Event};

/// The other watchers, which always read.
const OTHER_WATCHERS: usize = 100;
const OTHER_STREAMS: usize = 10;
const OTHER_CONNECTIONS: usize = 2;
/// More puts, to keys that nobody watches: so the lagging watchers miss more than a server keeps at hand.
const FILLER_RATE: f64 = 400.0;
const FILLER_BYTES: usize = 4096;
/// The default window of a stream: as much as a server can send to a client that does not read.
const WINDOW: u32 = 64 * 1024 - 1;

/// What all workers of a run share.
struct Shared {
    lagging: Readers,
    others: Readers,
    writers: Writers,
    filler: Writers,
    clock: Clock,
    /// When the lagging watchers stopped reading, and when they began again.
    stopped: AtomicU64,
    resumed: AtomicU64,
    /// Latency of deliveries to the other watchers: of puts before the pause, and of puts during the pause.
    before: Histogram,
    meanwhile: Histogram,
}

/// First all watchers read for the plan's time. For the same time again, the plan's watchers do not read. Then they
/// read again, while puts go on for a fifth of the time.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    ensure!(plan.rate.is_some(), "lag is measured at a rate");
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
        meanwhile: Histogram::new(),
    });
    let may_read = watch::Sender::new(true);
    let (lagging, readers) = (plan.streams, plan.streams + OTHER_STREAMS);
    let writers = readers + plan.in_flight;
    let start_worker = |place: Place, channel: Channel, signals: Signals| {
        let (shared, may_read) = (shared.clone(), may_read.subscribe());
        async move {
            let number = place.worker;
            if number < lagging {
                tokio::select! {
                    ended = read_with_pause(&shared.lagging, number, channel, may_read) => ended,
                    () = signals.finished() => Ok(()),
                }
            } else if number < readers {
                let look = |event: &Event<'_>| shared.note_other(event);
                let others = &shared.others;
                others
                    .run(number - lagging, channel, signals, Some(look))
                    .await
            } else if number < writers {
                shared.writers.run(number, channel, signals).await
            } else {
                shared.filler.run(number, channel, signals).await
            }
        }
    };
    let conduct = |signals: &Signals| conduct(plan, &shared, &may_read, signals);
    let mut links = reader_links(plan);
    for link in &mut links {
        link.stream_window = WINDOW;
    }
    let links: Vec<Link> = [
        links,
        reader_links(&others),
        writer_links(plan),
        writer_links(&filler),
    ]
    .concat();
    let (span, lag, samples) = drive::drive(&links, plan.threads, start_worker, conduct)?;
    shared.lagging.check(&shared.writers)?;
    shared.others.check(&shared.writers)?;
    let deliveries = shared.lagging.delivered() + shared.others.delivered();
    let latency = shared.meanwhile.latency();
    let mut outcome = outcome(plan, span, deliveries, latency, samples);
    outcome.lag = Some(lag);
    Ok(outcome)
}

impl Shared {
    fn note_other(&self, event: &Event<'_>) -> Result<()> {
        let delay = delay(self.clock, event)?;
        let stamp = event.stamp().unwrap_or_default();
        if stamp < self.stopped.load(Ordering::Relaxed) {
            self.before.record(delay);
        } else if stamp < self.resumed.load(Ordering::Relaxed) {
            self.meanwhile.record(delay);
        }
        Ok(())
    }
}

fn conduct(
    plan: &Plan,
    shared: &Shared,
    may_read: &watch::Sender<bool>,
    signals: &Signals,
) -> Result<(Duration, Lag, (Sample, Sample))> {
    let rss_kib = || {
        let usage = Usage::of_all(&plan.pids)?;
        anyhow::Ok(usage.map_or(0, |usage| usage.rss_kib))
    };
    shared.lagging.wait_until_open(signals)?;
    shared.others.wait_until_open(signals)?;
    let start = Instant::now();
    let [stopped, resumed] = [1, 2].map(|times| start + times * plan.duration);
    let stop = resumed + plan.duration / 5;
    let sample = Sample::take(plan)?;
    signals.begin(Schedule { start, stop });
    signals.sleep_until(stopped)?;
    let rss_before = rss_kib()?;
    shared.stopped.store(shared.clock.now(), Ordering::Relaxed);
    may_read.send_replace(false);
    signals.sleep_until(resumed)?;
    let rss_after = rss_kib()?;
    shared.resumed.store(shared.clock.now(), Ordering::Relaxed);
    let missed = shared.writers.puts() * plan.watchers as u64;
    may_read.send_replace(true);
    let begin = Instant::now();
    signals.wait("events of lagging watchers", || {
        let delivered = shared.lagging.delivered();
        (delivered, delivered >= missed)
    })?;
    let caught_up = begin.elapsed();
    signals.sleep_until(stop)?;
    shared.lagging.drain(&shared.writers, signals)?;
    shared.others.drain(&shared.writers, signals)?;
    let lag = Lag {
        rss_growth_kib: rss_after.cast_signed() - rss_before.cast_signed(),
        caught_up_seconds: caught_up.as_secs_f64(),
        others_before: shared.before.latency(),
        others_meanwhile: shared.meanwhile.latency(),
    };
    Ok((start.elapsed(), lag, (sample, Sample::take(plan)?)))
}

/// One stream of watchers that wait while they may not read; what the server sends meanwhile fills the stream's window.
async fn read_with_pause(
    readers: &Readers,
    number: usize,
    channel: Channel,
    mut may_read: watch::Receiver<bool>,
) -> Result<()> {
    let mut stream = readers.open(number, channel).await?;
    let mut order = Order::default();
    loop {
        let waited = may_read.wait_for(|may_read| *may_read).await;
        waited.context("the run has ended")?;
        let mut on_event =
            |answer: &Answer, event: &Event<'_>| order.note(answer.numbers[2], event.revision()?);
        let note = |answer: &Answer| readers.note(number, answer);
        ensure!(
            stream.receive(Some(&mut on_event), note).await?,
            "the server ended a watch stream"
        );
    }
}
