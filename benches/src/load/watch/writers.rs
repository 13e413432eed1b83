//! Operations beside watchers: as fast as possible or at a rate. Puts are stamped with the time, and counted by key.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use anyhow::Result;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::latency::Histogram;
use crate::load::drive::{Schedule, Signals};
use crate::load::pace::Pace;
use crate::load::unary::{PUT, RANGE, TXN, Worker, check_revision, nanoseconds};
use crate::load::{PAGE, Plan, Portion};
use crate::wire::{Channel, Method, Request};

/// Stamps puts and reads the stamps of events: nanoseconds since it was made.
#[derive(Clone, Copy)]
pub(super) struct Clock(Instant);

impl Clock {
    pub(super) fn new() -> Clock {
        Clock(Instant::now())
    }

    pub(super) fn now(self) -> u64 {
        self.at(Instant::now())
    }

    fn at(self, moment: Instant) -> u64 {
        nanoseconds(moment.saturating_duration_since(self.0))
    }
}

/// Operations that are alike.
#[derive(Clone)]
struct Kind {
    method: Method,
    request: Request,
    keys: Range<u64>,
    is_put: bool,
    /// The share of all operations that this kind and those before it have.
    until: f64,
}

impl Kind {
    /// Those of a plan.
    fn all(plan: &Plan) -> Result<Vec<Kind>> {
        let (endpoint, prefix) = (plan.endpoints[0], &plan.prefix);
        if plan.mix.is_empty() {
            return Ok(vec![Kind {
                method: Method::new(endpoint, PUT)?,
                request: Request::put(prefix, plan.value_size),
                keys: 0..plan.keys,
                is_put: true,
                until: 1.0,
            }]);
        }
        let all: f64 = plan.mix.iter().map(|portion| portion.rate).sum();
        let mut until = 0.0;
        let kinds = plan.mix.iter().map(|portion| {
            let Portion {
                keys, value_size, ..
            } = portion;
            until += portion.rate / all;
            let (path, request) = match value_size {
                Some(size) => (TXN, Request::change(prefix, *size)),
                None => (RANGE, Request::page(prefix, keys.end, PAGE.cast_signed())),
            };
            Ok(Kind {
                method: Method::new(endpoint, path)?,
                request,
                keys: keys.clone(),
                is_put: value_size.is_some(),
                until,
            })
        });
        kinds.collect()
    }
}

/// All writers of a prefix.
pub(super) struct Writers {
    kinds: Vec<Kind>,
    clock: Clock,
    pace: Pace,
    running: AtomicUsize,
    /// Acknowledged puts, by key.
    puts: Vec<AtomicU64>,
    latencies: Histogram,
    /// Of reads between the puts.
    reads: Histogram,
}

impl Writers {
    /// The writers of a plan.
    pub(super) fn new(plan: &Plan, clock: Clock) -> Result<Writers> {
        Ok(Writers {
            kinds: Kind::all(plan)?,
            clock,
            pace: Pace::new(plan.rate),
            running: AtomicUsize::new(plan.in_flight),
            puts: (0..plan.keys).map(|_| AtomicU64::new(0)).collect(),
            latencies: Histogram::new(),
            reads: Histogram::new(),
        })
    }

    /// One writer: one operation after the other until the time is up.
    pub(super) async fn run(
        &self,
        number: usize,
        channel: Channel,
        signals: Signals,
    ) -> Result<()> {
        let schedule = signals.schedule().await?;
        let written = self.write(number, channel, &signals, schedule).await;
        self.running.fetch_sub(1, Ordering::Release);
        written
    }

    async fn write(
        &self,
        number: usize,
        mut channel: Channel,
        signals: &Signals,
        schedule: Schedule,
    ) -> Result<()> {
        let (mut kinds, mut random) = (self.kinds.clone(), SmallRng::seed_from_u64(number as u64));
        while let Some(turn) = self.pace.turn(signals, schedule).await {
            let place = random.random::<u64>() as f64 / u64::MAX as f64;
            let place = kinds.iter().position(|kind| place < kind.until);
            let kind = &mut kinds[place.unwrap_or(0)];
            let key = kind.keys.start + random.random_range(0..kind.keys.end - kind.keys.start);
            let stamp = self.clock.at(turn.begin);
            if turn.is_missed {
                self.latencies.record(self.clock.now() - stamp);
                continue;
            }
            let request = kind.request.fill_stamped(key, stamp, &mut random);
            check_revision(&channel.call(&kind.method, request).await?)?;
            let took = self.clock.now() - stamp;
            if kind.is_put {
                self.puts[usize::try_from(key)?].fetch_add(1, Ordering::Relaxed);
                self.latencies.record(took);
            } else {
                self.reads.record(took);
            }
        }
        Ok(())
    }

    /// One writer of the resource API: updates its own objects until the time is up.
    pub(super) async fn update(&self, mut worker: Worker, signals: Signals) -> Result<()> {
        let schedule = signals.schedule().await?;
        while self.pace.turn(&signals, schedule).await.is_some() {
            let begin = self.clock.now();
            worker.operate().await?;
            // Everybody watches all objects, so it does not matter which one it was.
            self.puts[0].fetch_add(1, Ordering::Relaxed);
            self.latencies.record(self.clock.now() - begin);
        }
        self.running.fetch_sub(1, Ordering::Release);
        Ok(())
    }

    /// Whether the last answer has come: then the counts are final.
    pub(super) fn have_ended(&self) -> bool {
        self.running.load(Ordering::Acquire) == 0
    }

    /// Acknowledged puts.
    pub(super) fn puts(&self) -> u64 {
        let puts = self.puts.iter();
        puts.map(|puts| puts.load(Ordering::Relaxed)).sum()
    }

    /// Acknowledged puts of the keys below each number, so that those of a range are a difference.
    pub(super) fn puts_below(&self) -> Vec<u64> {
        let mut below = vec![0];
        let mut sum = 0;
        for puts in &self.puts {
            sum += puts.load(Ordering::Relaxed);
            below.push(sum);
        }
        below
    }

    /// Latencies of puts, which do not wait for deliveries.
    pub(super) fn latencies(&self) -> &Histogram {
        &self.latencies
    }

    /// Latencies of reads between the puts.
    pub(super) fn reads(&self) -> &Histogram {
        &self.reads
    }
}
