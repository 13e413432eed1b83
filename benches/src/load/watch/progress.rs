//! Measures the latency of watch progress requests under concurrent puts, and verifies the notifications.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{WatchProgressRequest, WatchRequest};

use crate::latency::Histogram;
use crate::load::drive::{self, RunControl, Schedule, WorkerId};
use crate::load::unary::nanoseconds;
use crate::load::watch::connection_specs;
use crate::load::watch::readers::Readers;
use crate::load::watch::writers::{Clock, Writers};
use crate::load::{Outcome, Plan, Sample, outcome};
use crate::wire::{Channel, Event, ResponseSummary, framed};

/// Delay between a response and the next request on the same stream.
const REQUEST_DELAY: Duration = Duration::from_millis(10);
/// A server may drop a progress request while a watcher on the stream is unsynced. The client then retries after this
/// interval, and latency is measured from the first attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// State shared by all workers of a run.
struct Shared {
    readers: Readers,
    writers: Writers,
    /// The number of requests, not counting retries.
    requested: AtomicU64,
    /// Time from request to notification.
    latencies: Histogram,
    request: Bytes,
}

/// Runs the writers at their rate, and repeatedly requests progress on every stream.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    let request = WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
    };
    let shared = Arc::new(Shared {
        readers: Readers::new(plan)?,
        writers: Writers::new(plan, Clock::new())?,
        requested: AtomicU64::new(0),
        latencies: Histogram::new(),
        request: framed(&request),
    });
    let streams = plan.streams;
    let start_worker = |id: WorkerId, channel: Channel, control: RunControl| {
        let shared = shared.clone();
        async move {
            if id.worker >= streams {
                return shared.writers.run(id.worker, channel, control).await;
            }
            tokio::select! {
                result = run_stream(&shared, id.worker, channel, &control) => result,
                () = control.finished() => Ok(()),
            }
        }
    };
    let coordinate = |control: &RunControl| {
        shared.readers.wait_until_open(control)?;
        let start = Instant::now();
        let stop = start + plan.duration;
        let before = Sample::take(plan)?;
        control.begin(Schedule { start, stop });
        control.sleep_until(stop)?;
        shared.readers.drain(&shared.writers, control)?;
        control.wait("progress notifications received", || {
            let received = shared.latencies.count();
            (
                received,
                received == shared.requested.load(Ordering::Relaxed),
            )
        })?;
        Ok((start.elapsed(), (before, Sample::take(plan)?)))
    };
    let (span, samples) = drive::drive(
        &connection_specs(plan),
        plan.threads,
        start_worker,
        coordinate,
    )?;
    shared.readers.check(&shared.writers)?;
    let responses = shared.latencies.count();
    ensure!(responses > 0, "no progress within {:?}", plan.duration);
    let latency = shared.latencies.latency();
    let mut outcome = outcome(plan, span, responses, latency, samples);
    // Most of the CPU time was spent on the puts.
    outcome.server_cpu_us = None;
    Ok(outcome)
}

/// Reads the events of one stream, and sends a new progress request after each notification.
async fn run_stream(
    shared: &Shared,
    number: usize,
    channel: Channel,
    control: &RunControl,
) -> Result<()> {
    let mut stream = shared.readers.open(number, channel).await?;
    let order = OrderCheck::default();
    let started = control.schedule();
    tokio::pin!(started);
    let mut schedule: Option<Schedule> = None;
    // When the pending request was first sent, and when the next request or retry is due.
    let (mut requested, mut due) = (None, Instant::now());
    loop {
        let may_request =
            schedule.is_some_and(|schedule| requested.is_some() || due < schedule.stop);
        let mut has_response = false;
        let mut on_event =
            |_: &ResponseSummary, event: &Event<'_>| order.record_event(event.revision()?);
        let record = |response: &ResponseSummary| {
            if is_progress(response) {
                has_response = true;
                order.record_progress(response.revision.cast_unsigned())?;
            }
            shared.readers.record(number, response)
        };
        tokio::select! {
            more = stream.receive(Some(&mut on_event), record) => {
                ensure!(more?, "the server closed a watch stream");
            }
            started = &mut started, if schedule.is_none() => {
                let started = started?;
                (schedule, due) = (Some(started), started.start);
            }
            () = tokio::time::sleep_until(due.into()), if may_request => {
                let now = Instant::now();
                if requested.is_none() {
                    requested = Some(now);
                    shared.requested.fetch_add(1, Ordering::Relaxed);
                }
                stream.send(shared.request.clone())?;
                due = now + RETRY_INTERVAL;
            }
        }
        if let (true, Some(first)) = (has_response, requested) {
            let now = Instant::now();
            shared.latencies.record(nanoseconds(now - first));
            (requested, due) = (None, now + REQUEST_DELAY);
        }
    }
}

fn is_progress(response: &ResponseSummary) -> bool {
    // Watch ID -1 addresses all watchers of the stream.
    response.numbers[2] == u64::MAX && response.numbers[3] == 0 && response.counts[11] == 0
}

/// Checks the order on a stream: after a progress notification for a revision, no event up to that revision may arrive.
#[derive(Default)]
struct OrderCheck {
    event: AtomicU64,
    progress: AtomicU64,
}

impl OrderCheck {
    fn record_event(&self, revision: u64) -> Result<()> {
        let progress = self.progress.load(Ordering::Relaxed);
        ensure!(
            revision > progress,
            "an event of revision {revision} arrived after progress to {progress}"
        );
        self.event.store(revision, Ordering::Relaxed);
        Ok(())
    }

    fn record_progress(&self, revision: u64) -> Result<()> {
        let event = self.event.load(Ordering::Relaxed);
        ensure!(
            revision >= event,
            "progress to {revision} arrived after an event of revision {event}"
        );
        self.progress.store(revision, Ordering::Relaxed);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::OrderCheck;

    #[test]
    fn an_event_at_or_below_the_reported_progress_is_an_error() {
        let order = OrderCheck::default();
        order.record_event(5).unwrap();
        order.record_progress(5).unwrap();
        order.record_progress(8).unwrap();
        let late = order.record_event(8).unwrap_err().to_string();
        assert!(
            late.contains("revision 8 arrived after progress to 8"),
            "{late}"
        );
        order.record_event(9).unwrap();
        let early = order.record_progress(8).unwrap_err().to_string();
        assert!(early.contains("progress to 8 arrived after"), "{early}");
    }
}
