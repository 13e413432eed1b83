//! Clients that make one call after another, over etcd's protocol or over the resource API.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::latency::Histogram;
use crate::load::drive::{self, Place, Schedule, Signals};
use crate::load::pace::Pace;
use crate::load::{Outcome, PAGE, Plan, Sample, Work, measure, outcome};
use crate::wire::{Answer, Channel, KEY_DIGITS, Method, Objects, Request};

/// A day: longer than any run.
const NO_END: Duration = Duration::from_secs(24 * 60 * 60);
/// Keys are written at least this fast before a run, however slow it is itself: a second for the usual 1,000 keys.
const FILL_RATE: f64 = 1_000.0;
/// Above the seeds of all other workers, so that an update never writes what the fill wrote: without a change, the
/// resource API makes no revision.
const FILL_SEED: u64 = 1 << 32;

pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";

/// Runs the plan's work for its time. `revisions` has the modification revision of every key, if they exist.
pub(crate) fn run(plan: &Plan, revisions: &[i64]) -> Result<Outcome> {
    let workers = Workers::new(plan, plan.connections * plan.in_flight, revisions)?;
    let latencies: Vec<_> = (0..plan.threads)
        .map(|_| Arc::new(Histogram::new()))
        .collect();
    let pace = Arc::new(Pace::new(plan.rate));
    let start_worker = |place: Place, channel: Channel, signals: Signals| {
        let mut worker = workers.get(place.worker, channel);
        let (latencies, pace) = (latencies[place.thread].clone(), pace.clone());
        async move {
            let schedule = signals.schedule().await?;
            while let Some(turn) = pace.turn(&signals, schedule).await {
                if !turn.is_missed {
                    worker.operate().await?;
                }
                pace.note(turn, schedule, &latencies);
            }
            Ok(())
        }
    };
    let conduct = |signals: &Signals| measure(plan, signals);
    let samples = drive::drive(&plan.links(), plan.threads, start_worker, conduct)?;
    let latency = Histogram::new();
    for part in &latencies {
        latency.merge(part);
    }
    let operations = pace.done(&latency);
    ensure!(
        operations > 0,
        "no operation ended within {:?}",
        plan.duration
    );
    Ok(outcome(
        plan,
        plan.duration,
        operations,
        latency.latency(),
        samples,
    ))
}

/// Writes every key of a plan once; answers with the modification revisions.
pub(crate) fn fill(plan: &Plan) -> Result<(Outcome, Vec<i64>)> {
    let shape = Plan::new(Work::Fill, plan.endpoints.clone());
    let plan = match plan.work {
        Work::Fill => plan.clone(),
        _ => Plan {
            work: Work::Fill,
            connections: shape.connections,
            in_flight: shape.in_flight,
            ..plan.clone()
        },
    };
    let workers = Workers::new(&plan, plan.connections * plan.in_flight, &[])?;
    let revisions: Arc<[AtomicI64]> = (0..plan.keys).map(|_| AtomicI64::new(0)).collect();
    let rate = plan.rate.map(|rate| rate.max(FILL_RATE));
    let (latency, pace) = (Arc::new(Histogram::new()), Arc::new(Pace::new(rate)));
    let start_worker = |place: Place, channel: Channel, signals: Signals| {
        let (revisions, latency, pace) = (revisions.clone(), latency.clone(), pace.clone());
        let mut worker = workers.get(place.worker, channel);
        async move {
            let schedule = signals.schedule().await?;
            while let Some(turn) = pace.turn(&signals, schedule).await {
                let key = usize::try_from(turn.number)?;
                let Some(revision) = revisions.get(key) else {
                    return Ok(());
                };
                revision.store(worker.ask(turn.number, 0).await?.1, Ordering::Relaxed);
                latency.record(nanoseconds(turn.begin.elapsed()));
            }
            Ok(())
        }
    };
    let conduct = |signals: &Signals| {
        let start = Instant::now();
        let before = Sample::take(&plan)?;
        signals.begin(Schedule {
            start,
            stop: start + NO_END,
        });
        signals.wait("keys written", || {
            let written = latency.count();
            (written, written == plan.keys)
        })?;
        Ok((start, (before, Sample::take(&plan)?)))
    };
    let (start, samples) = drive::drive(&plan.links(), plan.threads, start_worker, conduct)?;
    let revisions = revisions
        .iter()
        .map(|revision| revision.load(Ordering::Relaxed))
        .collect();
    Ok((
        outcome(
            &plan,
            start.elapsed(),
            plan.keys,
            latency.latency(),
            samples,
        ),
        revisions,
    ))
}

/// A duration in nanoseconds, for the histogram; more than 500 years count as 500 years.
pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

pub(crate) fn check_revision(answer: &Answer) -> Result<()> {
    ensure!(answer.revision > 0, "an answer without a revision");
    Ok(())
}

/// The requests of a work.
#[derive(Clone)]
enum Requests {
    Etcd {
        method: Method,
        request: Request,
        /// For the pages after the first.
        next_page: Option<Request>,
    },
    Api(Objects),
}

impl Requests {
    fn new(plan: &Plan) -> Result<Requests> {
        let (endpoint, prefix) = (plan.endpoints[0], &plan.prefix);
        if plan.is_api {
            return Ok(Requests::Api(Objects::new(endpoint, plan.value_size)?));
        }
        let limit = PAGE.cast_signed();
        let (path, request, next_page) = match plan.work {
            Work::Create | Work::Update => (TXN, Request::update(prefix, plan.value_size), None),
            Work::Get => (RANGE, Request::get(prefix, false), None),
            Work::GetSerializable => (RANGE, Request::get(prefix, true), None),
            Work::ListPages => (
                RANGE,
                Request::list(prefix, limit),
                Some(Request::next_page(prefix, limit)),
            ),
            Work::ListAll => (RANGE, Request::list(prefix, 0), None),
            _ => (PUT, Request::put(prefix, plan.value_size), None),
        };
        debug_assert!(
            plan.keys.to_string().len() <= KEY_DIGITS + 1,
            "keys must fit their digits"
        );
        Ok(Requests::Etcd {
            method: Method::new(endpoint, path)?,
            request,
            next_page,
        })
    }
}

/// What the workers of a run have in common.
pub(super) struct Workers<'a> {
    plan: &'a Plan,
    count: usize,
    revisions: &'a [i64],
    requests: Requests,
    /// The next key that does not exist yet.
    next: Arc<AtomicU64>,
}

impl<'a> Workers<'a> {
    /// So many workers, which share the plan's keys.
    pub(super) fn new(plan: &'a Plan, count: usize, revisions: &'a [i64]) -> Result<Workers<'a>> {
        ensure!(
            plan.work != Work::Update || plan.keys >= count as u64,
            "{count} workers need a key each, there are {}",
            plan.keys
        );
        Ok(Workers {
            plan,
            count,
            revisions,
            requests: Requests::new(plan)?,
            next: Arc::new(AtomicU64::new(0)),
        })
    }

    /// The worker of a number.
    pub(super) fn get(&self, number: usize, channel: Channel) -> Worker {
        let (plan, workers, number) = (self.plan, self.count as u64, number as u64);
        let keys = match plan.work {
            Work::Update => plan.keys * number / workers..plan.keys * (number + 1) / workers,
            _ => 0..plan.keys,
        };
        let own = usize::try_from(keys.start)
            .ok()
            .zip(usize::try_from(keys.end).ok());
        let revisions = match own.and_then(|(start, end)| self.revisions.get(start..end)) {
            Some(revisions) if plan.work == Work::Update => revisions.to_vec(),
            _ => Vec::new(),
        };
        Worker {
            work: plan.work,
            channel,
            requests: self.requests.clone(),
            random: SmallRng::seed_from_u64(match plan.work {
                Work::Fill => FILL_SEED + number,
                _ => number,
            }),
            keys,
            revisions,
            next: self.next.clone(),
            listed: 0,
            listed_at: 0,
        }
    }
}

/// One client that waits for each answer before it asks again.
pub(super) struct Worker {
    work: Work,
    channel: Channel,
    requests: Requests,
    random: SmallRng,
    /// Keys that this worker uses: its own for updates, else all.
    keys: Range<u64>,
    /// `Update`: modification revision of each key of `keys`.
    revisions: Vec<i64>,
    /// `Create`: the next key, for all workers.
    next: Arc<AtomicU64>,
    /// `ListPages`: keys seen in this pass, and the revision it reads at.
    listed: u64,
    listed_at: i64,
}

impl Worker {
    /// One operation, and whether its answer is what it must be.
    pub(super) async fn operate(&mut self) -> Result<()> {
        let offset = self.random.random_range(0..self.keys.end - self.keys.start);
        let key = self.keys.start + offset;
        match self.work {
            Work::Create => {
                let key = self.next.fetch_add(1, Ordering::Relaxed);
                let (created, _) = self.ask(key, 0).await?;
                ensure!(created == 1, "key {key} is there already");
            }
            Work::Update => {
                let slot = usize::try_from(offset)?;
                let last = self.revisions[slot];
                let (updated, revision) = self.ask(key, last).await?;
                ensure!(
                    updated == 1,
                    "another writer changed key {key} before its update at revision {last}"
                );
                self.revisions[slot] = revision;
            }
            Work::Get | Work::GetSerializable => {
                let (found, _) = self.ask(key, 0).await?;
                ensure!(found == 1, "a get of key {key} found {found}");
            }
            Work::ListPages => self.list_page().await?,
            Work::ListAll => {
                let (found, _) = self.ask(0, 0).await?;
                ensure!(
                    found == self.keys.end,
                    "a list found {found} keys, not {}",
                    self.keys.end
                );
            }
            _ => {
                self.ask(key, 0).await?;
            }
        }
        Ok(())
    }

    async fn list_page(&mut self) -> Result<()> {
        let (found, revision) = self.ask(self.listed, self.listed_at).await?;
        let expected = PAGE.min(self.keys.end - self.listed);
        ensure!(
            found == expected,
            "a page after {} keys has {found} keys, not {expected}",
            self.listed
        );
        if self.listed == 0 {
            self.listed_at = revision;
        }
        self.listed += found;
        if self.listed == self.keys.end {
            self.listed = 0;
        }
        Ok(())
    }

    /// Sends the work's request for a key and a revision. Answers with how many keys were found, created or updated,
    /// and with the revision.
    async fn ask(&mut self, key: u64, revision: i64) -> Result<(u64, i64)> {
        let (channel, random) = (&mut self.channel, &mut self.random);
        match &mut self.requests {
            Requests::Etcd {
                method,
                request,
                next_page,
            } => {
                let request = match next_page {
                    Some(next_page) if key > 0 => next_page.fill(key - 1, revision, random),
                    _ => request.fill(key, revision, random),
                };
                let answer = channel.call(method, request).await?;
                check_revision(&answer)?;
                // Field 2 has the keys of a range, or whether a transaction did what it was for.
                let count = u64::from(answer.counts[2]) + answer.numbers[2];
                Ok((count, answer.revision))
            }
            Requests::Api(objects) => {
                let (head, body) = match self.work {
                    Work::Get => (objects.get(key)?, Bytes::new()),
                    Work::ListAll => (objects.list()?, Bytes::new()),
                    _ => objects.put(key, revision, random)?,
                };
                let (count, found) = objects.receive(channel.ask(head, body).await?).await?;
                ensure!(
                    found > revision,
                    "an answer has revision {found}, which is not after {revision}"
                );
                Ok((count, found))
            }
        }
    }
}
