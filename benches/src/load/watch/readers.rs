//! Watch streams that create their watchers, count events, and verify exactly-once, in-order delivery.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;

use crate::load::drive::RunControl;
use crate::load::watch::verify::{self, OrderCheck};
use crate::load::watch::writers::Writers;
use crate::load::{Plan, partition};
use crate::wire::{self, Channel, Event, Method, ResponseSummary, Stream, key_at, range_of};

const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// A group of watch streams that share one watch pattern.
pub(super) struct Readers {
    method: Method,
    prefix: String,
    keys: u64,
    /// The range of key numbers for each watcher.
    key_ranges: Vec<Range<u64>>,
    open: AtomicU64,
    responses: AtomicU64,
    /// The event count of each stream.
    events: Vec<AtomicU64>,
}

impl Readers {
    /// Creates readers with the plan's keys, watchers and streams.
    pub(super) fn new(plan: &Plan) -> Result<Readers> {
        let (streams, watchers) = (plan.streams, plan.watchers);
        ensure!(
            watchers >= streams,
            "{streams} streams need a watcher each, there are {watchers}"
        );
        Ok(Readers {
            method: Method::new(plan.endpoints[0], WATCH)?,
            prefix: plan.prefix.clone(),
            keys: plan.keys,

            key_ranges: (0..watchers)
                .map(|watcher| plan.watch_pattern.keys(plan, watcher))
                .collect(),
            open: AtomicU64::new(0),
            responses: AtomicU64::new(0),
            events: (0..streams).map(|_| AtomicU64::new(0)).collect(),
        })
    }

    /// Returns the key ranges of a stream's watchers.
    fn stream_watchers(&self, stream: usize) -> &[Range<u64>] {
        &self.key_ranges[partition::range(self.key_ranges.len(), self.events.len(), stream)]
    }

    /// Opens a stream and sends the create requests for its watchers.
    pub(super) async fn open(&self, stream: usize, mut channel: Channel) -> Result<Stream> {
        let mut creates = self.stream_watchers(stream).iter().map(|keys| {
            let (key, range_end) = match keys.end - keys.start {
                1 => (key_at(&self.prefix, keys.start), Bytes::new()),
                all if all == self.keys => range_of(&self.prefix),
                _ => (
                    key_at(&self.prefix, keys.start),
                    key_at(&self.prefix, keys.end),
                ),
            };
            wire::watch(key, range_end)
        });
        let first = creates.next().context("a stream without a watcher")?;
        let mut stream = channel.stream(&self.method, first).await?;
        for create in creates {
            stream.send(create)?;
        }
        Ok(stream)
    }

    /// Opens one stream and reads it until the run ends. Passes each event to `inspect`, if given.
    pub(super) async fn run(
        &self,
        number: usize,
        channel: Channel,
        control: RunControl,
        mut inspect: Option<impl FnMut(&Event<'_>) -> Result<()> + Send>,
    ) -> Result<()> {
        let read = async {
            let mut stream = self.open(number, channel).await?;
            let mut order = OrderCheck::default();
            loop {
                let mut on_event = |response: &ResponseSummary, event: &Event<'_>| {
                    order.record(response.numbers[2], event.revision()?)?;
                    inspect.as_mut().map_or(Ok(()), |inspect| inspect(event))
                };
                let record = |response: &ResponseSummary| self.record(number, response);
                ensure!(
                    stream.receive(Some(&mut on_event), record).await?,
                    "the server closed a watch stream"
                );
            }
        };
        tokio::select! {
            result = read => result,
            () = control.finished() => Ok(()),
        }
    }

    /// Updates the counters for a watch response.
    pub(super) fn record(&self, stream: usize, response: &ResponseSummary) -> Result<()> {
        ensure!(response.numbers[4] == 0, "the server cancelled a watcher");
        self.open.fetch_add(response.numbers[3], Ordering::Relaxed);
        if response.counts[11] > 0 {
            self.responses.fetch_add(1, Ordering::Relaxed);
            self.events[stream].fetch_add(u64::from(response.counts[11]), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Waits until all watchers are created. Called by the coordinator.
    pub(super) fn wait_until_open(&self, control: &RunControl) -> Result<()> {
        control.wait("watchers opened", || {
            let open = self.open.load(Ordering::Relaxed);
            (open, open >= self.key_ranges.len() as u64)
        })
    }

    /// Waits for the writers to finish and then for the remaining events, as long as events keep arriving. Missing
    /// events are reported by [`Readers::check`]. Called by the coordinator.
    pub(super) fn drain(&self, writers: &Writers, control: &RunControl) -> Result<()> {
        let is_complete = control.wait_while_progressing(|| {
            // Read in this order: the counts are only final once the writers have finished.
            let are_finished = writers.are_finished();
            let delivered = self.delivered();
            let has_all = || delivered >= self.expected(writers).iter().sum::<u64>();
            (delivered, are_finished && has_all())
        })?;
        ensure!(
            is_complete || writers.are_finished(),
            "timed out waiting for put responses"
        );
        Ok(())
    }

    /// Fails unless each stream received exactly the expected number of events.
    pub(super) fn check(&self, writers: &Writers) -> Result<()> {
        let events = self.events.iter();
        let found: Vec<_> = events
            .map(|events| events.load(Ordering::Relaxed))
            .collect();
        verify::check(&found, &self.expected(writers))
    }

    /// Returns the expected event count of each stream, which is the number of puts to its watchers' keys.
    fn expected(&self, writers: &Writers) -> Vec<u64> {
        let cumulative = writers.cumulative_puts();
        let cumulative = |key: u64| {
            usize::try_from(key)
                .ok()
                .and_then(|key| cumulative.get(key))
        };
        let puts = |keys: &Range<u64>| match (cumulative(keys.start), cumulative(keys.end)) {
            (Some(start), Some(end)) => end - start,
            _ => 0,
        };
        let streams = 0..self.events.len();
        streams
            .map(|stream| self.stream_watchers(stream).iter().map(puts).sum())
            .collect()
    }

    /// Returns the total number of events received.
    pub(super) fn delivered(&self) -> u64 {
        let events = self.events.iter();
        events.map(|events| events.load(Ordering::Relaxed)).sum()
    }

    /// Returns the number of responses that contained events.
    pub(super) fn responses(&self) -> u64 {
        self.responses.load(Ordering::Relaxed)
    }
}
