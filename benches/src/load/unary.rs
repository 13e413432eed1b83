//! Workloads of unary requests.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::latency::Histogram;
use crate::load::drive::{self, RunControl, Schedule, WorkerId};
use crate::load::pacer::Pacer;
use crate::load::{Outcome, PAGE_SIZE, Plan, Sample, Workload, measure, outcome};
use crate::wire::{Channel, KEY_DIGITS, Method, Request, ResponseSummary};

/// A day: longer than any run.
const NO_DEADLINE: Duration = Duration::from_secs(24 * 60 * 60);
/// Minimum rate for preloading keys, even if the run itself is slower. The default 1,000 keys take one second.
const MIN_FILL_RATE: f64 = 1_000.0;
/// Distinct from the seeds of all other workers, so that an update never repeats a preloaded value.
const FILL_SEED: u64 = 1 << 32;

pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";

/// Runs the plan's workload. `revisions` holds the mod revision of each key, if the keys were preloaded.
pub(crate) fn run(plan: &Plan, revisions: &[i64]) -> Result<Outcome> {
    let workers = Workers::new(plan, plan.connections * plan.in_flight, revisions)?;
    let latencies: Vec<_> = (0..plan.threads)
        .map(|_| Arc::new(Histogram::new()))
        .collect();
    let pacer = Arc::new(Pacer::new(plan.rate));
    let start_worker = |id: WorkerId, channel: Channel, control: RunControl| {
        let mut worker = workers.get(id.worker, channel);
        let (latencies, pacer) = (latencies[id.thread].clone(), pacer.clone());
        async move {
            let schedule = control.schedule().await?;
            while let Some(slot) = pacer.next_slot(&control, schedule).await {
                if !slot.is_missed {
                    worker.run_operation().await?;
                }
                pacer.record(slot, schedule, &latencies);
            }
            Ok(())
        }
    };
    let coordinate = |control: &RunControl| measure(plan, control);
    let samples = drive::drive(
        &plan.connection_specs(),
        plan.threads,
        start_worker,
        coordinate,
    )?;
    let latency = Histogram::new();
    for part in &latencies {
        latency.merge(part);
    }
    let operations = pacer.completed(&latency);
    ensure!(
        operations > 0,
        "no operation completed within {:?}",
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

/// Writes each key of a plan once. Returns the outcome and the mod revisions.
pub(crate) fn fill(plan: &Plan) -> Result<(Outcome, Vec<i64>)> {
    let defaults = Plan::new(Workload::Fill, plan.endpoints.clone());
    let plan = match plan.workload {
        Workload::Fill => plan.clone(),
        _ => Plan {
            workload: Workload::Fill,
            connections: defaults.connections,
            in_flight: defaults.in_flight,
            ..plan.clone()
        },
    };
    let workers = Workers::new(&plan, plan.connections * plan.in_flight, &[])?;
    let revisions: Arc<[AtomicI64]> = (0..plan.keys).map(|_| AtomicI64::new(0)).collect();
    let rate = plan.rate.map(|rate| rate.max(MIN_FILL_RATE));
    let (latency, pacer) = (Arc::new(Histogram::new()), Arc::new(Pacer::new(rate)));
    let start_worker = |id: WorkerId, channel: Channel, control: RunControl| {
        let (revisions, latency, pacer) = (revisions.clone(), latency.clone(), pacer.clone());
        let mut worker = workers.get(id.worker, channel);
        async move {
            let schedule = control.schedule().await?;
            while let Some(slot) = pacer.next_slot(&control, schedule).await {
                let key = usize::try_from(slot.number)?;
                let Some(revision) = revisions.get(key) else {
                    return Ok(());
                };
                revision.store(worker.send(slot.number, 0).await?.1, Ordering::Relaxed);
                latency.record(nanoseconds(slot.begin.elapsed()));
            }
            Ok(())
        }
    };
    let coordinate = |control: &RunControl| {
        let start = Instant::now();
        let before = Sample::take(&plan)?;
        control.begin(Schedule {
            start,
            stop: start + NO_DEADLINE,
        });
        control.wait("keys written", || {
            let written = latency.count();
            (written, written == plan.keys)
        })?;
        Ok((start, (before, Sample::take(&plan)?)))
    };
    let (start, samples) = drive::drive(
        &plan.connection_specs(),
        plan.threads,
        start_worker,
        coordinate,
    )?;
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

/// Converts a duration to nanoseconds, saturating at `u64::MAX`.
pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

pub(crate) fn check_revision(response: &ResponseSummary) -> Result<()> {
    ensure!(response.revision > 0, "a response without a revision");
    Ok(())
}

/// The request templates of a workload.
#[derive(Clone)]
struct Requests {
    method: Method,
    request: Request,
    /// For the pages after the first.
    next_page: Option<Request>,
}

impl Requests {
    fn new(plan: &Plan) -> Result<Requests> {
        let (endpoint, prefix) = (plan.endpoints[0], &plan.prefix);
        let limit = PAGE_SIZE.cast_signed();
        let (path, request, next_page) = match plan.workload {
            Workload::Create | Workload::Update => {
                (TXN, Request::update(prefix, plan.value_size), None)
            }
            Workload::Get => (RANGE, Request::get(prefix, false), None),
            Workload::GetSerializable => (RANGE, Request::get(prefix, true), None),
            Workload::ListPages => (
                RANGE,
                Request::list(prefix, limit),
                Some(Request::next_page(prefix, limit)),
            ),
            Workload::ListAll => (RANGE, Request::list(prefix, 0), None),
            _ => (PUT, Request::put(prefix, plan.value_size), None),
        };
        debug_assert!(
            plan.keys.to_string().len() <= KEY_DIGITS + 1,
            "keys must fit their digits"
        );
        Ok(Requests {
            method: Method::new(endpoint, path)?,
            request,
            next_page,
        })
    }
}

/// State shared by the workers of a run.
pub(super) struct Workers<'a> {
    plan: &'a Plan,
    count: usize,
    revisions: &'a [i64],
    requests: Requests,
    /// The next key that does not exist yet.
    next: Arc<AtomicU64>,
}

impl<'a> Workers<'a> {
    /// Prepares `count` workers that share the plan's keys.
    pub(super) fn new(plan: &'a Plan, count: usize, revisions: &'a [i64]) -> Result<Workers<'a>> {
        ensure!(
            plan.workload != Workload::Update || plan.keys >= count as u64,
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

    /// Creates the worker with index `number`.
    pub(super) fn get(&self, number: usize, channel: Channel) -> Worker {
        let (plan, workers, number) = (self.plan, self.count as u64, number as u64);
        let keys = match plan.workload {
            Workload::Update => plan.keys * number / workers..plan.keys * (number + 1) / workers,
            _ => 0..plan.keys,
        };
        let bounds = usize::try_from(keys.start)
            .ok()
            .zip(usize::try_from(keys.end).ok());
        let revisions = match bounds.and_then(|(start, end)| self.revisions.get(start..end)) {
            Some(revisions) if plan.workload == Workload::Update => revisions.to_vec(),
            _ => Vec::new(),
        };
        Worker {
            workload: plan.workload,
            channel,
            requests: self.requests.clone(),
            random: SmallRng::seed_from_u64(match plan.workload {
                Workload::Fill => FILL_SEED + number,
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

/// A client with one request in flight at a time.
pub(super) struct Worker {
    workload: Workload,
    channel: Channel,
    requests: Requests,
    random: SmallRng,
    /// The keys that this worker uses: a disjoint range for updates, otherwise all.
    keys: Range<u64>,
    /// For `Update`: the mod revision of each key in `keys`.
    revisions: Vec<i64>,
    /// For `Create`: the next key, shared by all workers.
    next: Arc<AtomicU64>,
    /// For `ListPages`: the number of keys seen in this pass, and the revision that the pass reads at.
    listed: u64,
    listed_at: i64,
}

impl Worker {
    /// Performs one operation and verifies its response.
    pub(super) async fn run_operation(&mut self) -> Result<()> {
        let offset = self.random.random_range(0..self.keys.end - self.keys.start);
        let key = self.keys.start + offset;
        match self.workload {
            Workload::Create => {
                let key = self.next.fetch_add(1, Ordering::Relaxed);
                let (created, _) = self.send(key, 0).await?;
                ensure!(created == 1, "key {key} already exists");
            }
            Workload::Update => {
                let slot = usize::try_from(offset)?;
                let last = self.revisions[slot];
                let (updated, revision) = self.send(key, last).await?;
                ensure!(
                    updated == 1,
                    "another writer changed key {key} before its update at revision {last}"
                );
                self.revisions[slot] = revision;
            }
            Workload::Get | Workload::GetSerializable => {
                let (found, _) = self.send(key, 0).await?;
                ensure!(found == 1, "a get of key {key} found {found}");
            }
            Workload::ListPages => self.list_page().await?,
            Workload::ListAll => {
                let (found, _) = self.send(0, 0).await?;
                ensure!(
                    found == self.keys.end,
                    "a list found {found} keys, not {}",
                    self.keys.end
                );
            }
            _ => {
                self.send(key, 0).await?;
            }
        }
        Ok(())
    }

    async fn list_page(&mut self) -> Result<()> {
        let (found, revision) = self.send(self.listed, self.listed_at).await?;
        let expected = PAGE_SIZE.min(self.keys.end - self.listed);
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

    /// Sends the workload's request for a key and revision. Returns the number of keys found, created or updated, and
    /// the response's revision.
    async fn send(&mut self, key: u64, revision: i64) -> Result<(u64, i64)> {
        let (channel, random) = (&mut self.channel, &mut self.random);
        let Requests {
            method,
            request,
            next_page,
        } = &mut self.requests;
        let request = match next_page {
            Some(next_page) if key > 0 => next_page.fill(key - 1, revision, random),
            _ => request.fill(key, revision, random),
        };
        let response = channel.call(method, request).await?;
        check_revision(&response)?;
        // Field 2 is `kvs` in a range response, and `succeeded` in a transaction response.
        let count = u64::from(response.counts[2]) + response.numbers[2];
        Ok((count, response.revision))
    }
}
