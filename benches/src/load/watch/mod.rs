//! Many watchers, a few writers that do not wait for them, and a check that every event arrives.

pub(super) mod idle;
pub(super) mod lag;
mod once;
pub(super) mod progress;
mod readers;
mod watched;
mod writers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::latency::Histogram;
use crate::load::drive::{self, Link, Place, Schedule, Signals};
use crate::load::unary::Workers;
use crate::load::{Fanout, Outcome, Plan, Sample, Work, outcome, share};
use crate::wire::{Channel, Event};

use readers::Readers;
use writers::{Clock, Writers};

pub(crate) use watched::Watched;

/// What all workers of a run share.
struct Shared {
    readers: Readers,
    writers: Writers,
    clock: Clock,
    /// Time from before a put is sent until its event arrives, for each watcher. Only at a fixed rate: otherwise it
    /// would show how long the writers' queues are.
    deliveries: Option<Histogram>,
}

/// Runs writers for the plan's time, then waits until every event has reached every watcher: the measured span
/// ends there, so that a server does not win by falling behind. `revisions` has that of every object of the resource
/// API.
pub(crate) fn run(plan: &Plan, revisions: &[i64]) -> Result<Outcome> {
    let readers = if plan.is_api {
        ensure!(
            plan.streams == plan.watchers && plan.rate.is_none(),
            "with the resource API, each watcher has its own stream, and there is no rate"
        );
        let last = revisions.iter().max().context("a watch needs objects")?;
        Readers::of_objects(plan, *last)?
    } else {
        ensure!(
            plan.watched != Watched::OwnKey || plan.keys == plan.watchers as u64,
            "every key has a watcher: there are {} keys and {} watchers",
            plan.keys,
            plan.watchers
        );
        Readers::new(plan)?
    };
    let clock = Clock::new();
    let shared = Arc::new(Shared {
        readers,
        writers: Writers::new(plan, clock)?,
        clock,
        deliveries: plan.rate.map(|_| Histogram::new()),
    });
    let updates = Plan {
        work: Work::Update,
        ..plan.clone()
    };
    let updaters = if plan.is_api {
        Some(Workers::new(&updates, plan.in_flight, revisions)?)
    } else {
        None
    };
    let streams = plan.streams;
    let start_worker = |place: Place, channel: Channel, signals: Signals| {
        let shared = shared.clone();
        let writer = place.worker.checked_sub(streams);
        let updater = writer.zip(updaters.as_ref());
        let updater = updater.map(|(number, updaters)| updaters.get(number, channel.clone()));
        async move {
            if let Some(updater) = updater {
                return shared.writers.update(updater, signals).await;
            }
            if writer.is_some() {
                return shared.writers.run(place.worker, channel, signals).await;
            }
            let look = shared.deliveries.as_ref().map(|deliveries| {
                |event: &Event<'_>| {
                    deliveries.record(delay(shared.clock, event)?);
                    Ok(())
                }
            });
            let readers = &shared.readers;
            readers.run(place.worker, channel, signals, look).await
        }
    };
    let conduct = |signals: &Signals| {
        shared.readers.wait_until_open(signals)?;
        let start = Instant::now();
        let stop = start + plan.duration;
        let before = Sample::take(plan)?;
        signals.begin(Schedule { start, stop });
        signals.sleep_until(stop)?;
        shared.readers.drain(&shared.writers, signals)?;
        Ok((start.elapsed(), (before, Sample::take(plan)?)))
    };
    let (span, samples) = drive::drive(&links(plan), plan.threads, start_worker, conduct)?;
    report(plan, &shared, span, samples)
}

fn report(
    plan: &Plan,
    shared: &Shared,
    span: Duration,
    samples: (Sample, Sample),
) -> Result<Outcome> {
    let Shared {
        readers, writers, ..
    } = shared;
    readers.check(writers)?;
    let (puts, deliveries) = (writers.puts(), readers.delivered());
    ensure!(deliveries > 0, "no event within {:?}", plan.duration);
    let operations = match plan.work {
        Work::WatchKeys => puts,
        _ => deliveries,
    };
    let latencies = shared.deliveries.as_ref().unwrap_or(writers.latencies());
    let mut outcome = outcome(plan, span, operations, latencies.latency(), samples);
    outcome.watch = Some(Fanout {
        streams: plan.streams,
        watchers: plan.watchers,
        puts,
        events_per_response: deliveries as f64 / readers.responses().max(1) as f64,
        put_latency: writers.latencies().latency(),
        read_latency: writers.reads().latency(),
    });
    Ok(outcome)
}

/// The streams' connections, to each member in turn, and the writers' own.
fn links(plan: &Plan) -> Vec<Link> {
    let mut links = reader_links(plan);
    links.extend(writer_links(plan));
    links
}

fn reader_links(plan: &Plan) -> Vec<Link> {
    let connections = plan.connections.min(plan.streams);
    let streams = (0..connections).map(|part| share::of(plan.streams, connections, part).len());
    Link::in_turn(&plan.endpoints, streams)
}

fn writer_links(plan: &Plan) -> Vec<Link> {
    let first = &plan.endpoints[..1];
    let (connections, endpoints) = match plan.watched {
        // The puts are the work here, and have as many connections as those of `put`.
        Watched::OwnKey => (16.min(plan.in_flight), first),
        // As the API servers of Kubernetes do, which write to the member that they read from.
        Watched::Kinds => (plan.connections, &plan.endpoints[..]),
        // With many watchers of a key, a few writers make enough work for the server, and share a connection to the
        // member that leads.
        Watched::All | Watched::Nodes => (1, first),
    };
    let writers = (0..connections).map(|part| share::of(plan.in_flight, connections, part).len());
    Link::in_turn(endpoints, writers)
}

/// How long an event has taken.
fn delay(clock: Clock, event: &Event<'_>) -> Result<u64> {
    let stamp = event.stamp();
    let stamp = stamp.context("somebody else deleted or changed keys of this run")?;
    // Another run's puts may be stamped by another clock.
    let delay = clock.now().checked_sub(stamp);
    delay.context("an event of a put from another client")
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::links;
    use crate::load::{Plan, Work};
    use crate::wire::Endpoint;

    #[test]
    fn streams_are_spread_over_the_members_and_writers_talk_to_the_first() {
        let members = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut plan = Plan::new(Work::Watch, members.map(Endpoint::from).to_vec());
        (plan.connections, plan.streams, plan.in_flight) = (4, 10, 64);
        let links = links(&plan);
        let links = links
            .iter()
            .map(|link| (link.endpoint.address.port(), link.workers));
        assert_eq!(
            links.collect::<Vec<_>>(),
            [(1, 2), (2, 3), (3, 2), (1, 3), (1, 64)]
        );
    }

    #[test]
    fn there_are_no_more_connections_than_streams() {
        let server = SocketAddr::from(([127, 0, 0, 1], 1));
        let mut plan = Plan::new(Work::WatchKeys, vec![server.into()]);
        (plan.connections, plan.streams, plan.in_flight) = (10, 2, 40);
        let workers: Vec<_> = links(&plan).iter().map(|link| link.workers).collect();
        assert_eq!(workers[..2], [1, 1]);
        assert_eq!((workers.len(), workers.iter().sum()), (18, 42));
    }
}
