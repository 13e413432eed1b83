//! The writers of a watch workload. Puts carry a timestamp and are counted per key.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use anyhow::Result;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::latency::Histogram;
use crate::load::drive::{RunControl, Schedule};
use crate::load::pacer::Pacer;
use crate::load::unary::{PUT, RANGE, TXN, check_revision, nanoseconds};
use crate::load::{MixEntry, PAGE_SIZE, Plan};
use crate::wire::{Channel, Method, Request};

/// The clock for put timestamps, in nanoseconds since its creation.
#[derive(Clone, Copy)]
pub(super) struct Clock(Instant);

impl Clock {
    pub(super) fn new() -> Clock {
        Clock(Instant::now())
    }

    pub(super) fn now(self) -> u64 {
        self.at(Instant::now())
    }

    fn at(self, instant: Instant) -> u64 {
        nanoseconds(instant.saturating_duration_since(self.0))
    }
}

/// One type of operation in the mix.
#[derive(Clone)]
struct Operation {
    method: Method,
    request: Request,
    keys: Range<u64>,
    is_put: bool,
    /// The fraction of all operations that belong to this type or an earlier one.
    cumulative_share: f64,
}

impl Operation {
    /// Returns the operation types of a plan.
    fn all(plan: &Plan) -> Result<Vec<Operation>> {
        let (endpoint, prefix) = (plan.endpoints[0], &plan.prefix);
        if plan.mix.is_empty() {
            return Ok(vec![Operation {
                method: Method::new(endpoint, PUT)?,
                request: Request::put(prefix, plan.value_size),
                keys: 0..plan.keys,
                is_put: true,
                cumulative_share: 1.0,
            }]);
        }
        let all: f64 = plan.mix.iter().map(|entry| entry.rate).sum();
        let mut cumulative_share = 0.0;
        let operations = plan.mix.iter().map(|entry| {
            let MixEntry {
                keys, value_size, ..
            } = entry;
            cumulative_share += entry.rate / all;
            let (path, request) = match value_size {
                Some(size) => (TXN, Request::unconditional_update(prefix, *size)),
                None => (
                    RANGE,
                    Request::page(prefix, keys.end, PAGE_SIZE.cast_signed()),
                ),
            };
            Ok(Operation {
                method: Method::new(endpoint, path)?,
                request,
                keys: keys.clone(),
                is_put: value_size.is_some(),
                cumulative_share,
            })
        });
        operations.collect()
    }
}

/// All writers of a prefix.
pub(super) struct Writers {
    operations: Vec<Operation>,
    clock: Clock,
    pacer: Pacer,
    running: AtomicUsize,
    /// Acknowledged puts, by key.
    puts: Vec<AtomicU64>,
    latencies: Histogram,
    /// Latency of the reads in a mixed workload.
    reads: Histogram,
}

impl Writers {
    pub(super) fn new(plan: &Plan, clock: Clock) -> Result<Writers> {
        Ok(Writers {
            operations: Operation::all(plan)?,
            clock,
            pacer: Pacer::new(plan.rate),
            running: AtomicUsize::new(plan.in_flight),
            puts: (0..plan.keys).map(|_| AtomicU64::new(0)).collect(),
            latencies: Histogram::new(),
            reads: Histogram::new(),
        })
    }

    /// Runs one writer until the schedule ends.
    pub(super) async fn run(
        &self,
        number: usize,
        channel: Channel,
        control: RunControl,
    ) -> Result<()> {
        let schedule = control.schedule().await?;
        let written = self.write(number, channel, &control, schedule).await;
        self.running.fetch_sub(1, Ordering::Release);
        written
    }

    async fn write(
        &self,
        number: usize,
        mut channel: Channel,
        control: &RunControl,
        schedule: Schedule,
    ) -> Result<()> {
        let (mut operations, mut random) = (
            self.operations.clone(),
            SmallRng::seed_from_u64(number as u64),
        );
        while let Some(slot) = self.pacer.next_slot(control, schedule).await {
            let draw = random.random::<u64>() as f64 / u64::MAX as f64;
            let index = operations
                .iter()
                .position(|operation| draw < operation.cumulative_share);
            let operation = &mut operations[index.unwrap_or(0)];
            let key = operation.keys.start
                + random.random_range(0..operation.keys.end - operation.keys.start);
            let timestamp = self.clock.at(slot.begin);
            if slot.is_missed {
                self.latencies.record(self.clock.now() - timestamp);
                continue;
            }
            let request = operation
                .request
                .fill_with_timestamp(key, timestamp, &mut random);
            check_revision(&channel.call(&operation.method, request).await?)?;
            let latency = self.clock.now() - timestamp;
            if operation.is_put {
                self.puts[usize::try_from(key)?].fetch_add(1, Ordering::Relaxed);
                self.latencies.record(latency);
            } else {
                self.reads.record(latency);
            }
        }
        Ok(())
    }

    /// Returns whether all writers have finished, after which the counts are final.
    pub(super) fn are_finished(&self) -> bool {
        self.running.load(Ordering::Acquire) == 0
    }

    /// Returns the number of acknowledged puts.
    pub(super) fn puts(&self) -> u64 {
        let puts = self.puts.iter();
        puts.map(|puts| puts.load(Ordering::Relaxed)).sum()
    }

    /// Returns the prefix sums of acknowledged puts by key number, so that the count for a range is one subtraction.
    pub(super) fn cumulative_puts(&self) -> Vec<u64> {
        let mut below = vec![0];
        let mut sum = 0;
        for puts in &self.puts {
            sum += puts.load(Ordering::Relaxed);
            below.push(sum);
        }
        below
    }

    /// Latency of the puts, excluding event delivery.
    pub(super) fn latencies(&self) -> &Histogram {
        &self.latencies
    }

    /// Latency of the reads in a mixed workload.
    pub(super) fn reads(&self) -> &Histogram {
        &self.reads
    }
}
