//! Watch workloads: many watchers, a few independent writers, and a check that every event is delivered.

pub(super) mod idle;
pub(super) mod lag;
mod pattern;
pub(super) mod progress;
mod readers;
mod verify;
mod writers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
pub(crate) use pattern::WatchPattern;
use readers::Readers;
use writers::{Clock, Writers};

use crate::latency::Histogram;
use crate::load::drive::{self, ConnectionSpec, RunControl, Schedule, WorkerId};
use crate::load::{Fanout, Outcome, Plan, Sample, Workload, outcome, partition};
use crate::wire::{Channel, Event};

/// State shared by all workers of a run.
struct Shared {
    readers: Readers,
    writers: Writers,
    clock: Clock,
    /// Latency from a put's scheduled time to its event, for each watcher. Only recorded at a fixed rate, because it
    /// would otherwise measure the writers' queue length.
    deliveries: Option<Histogram>,
}

/// Runs the writers for the plan's duration, then waits until every watcher has received every event. The measurement
/// includes that wait, so a server gains nothing by falling behind.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    ensure!(
        plan.watch_pattern != WatchPattern::OwnKey || plan.keys == plan.watchers as u64,
        "each key needs exactly one watcher, but there are {} keys and {} watchers",
        plan.keys,
        plan.watchers
    );
    let readers = Readers::new(plan)?;
    let clock = Clock::new();
    let shared = Arc::new(Shared {
        readers,
        writers: Writers::new(plan, clock)?,
        clock,
        deliveries: plan.rate.map(|_| Histogram::new()),
    });
    let streams = plan.streams;
    let start_worker = |id: WorkerId, channel: Channel, control: RunControl| {
        let shared = shared.clone();
        let writer = id.worker.checked_sub(streams);
        async move {
            if writer.is_some() {
                return shared.writers.run(id.worker, channel, control).await;
            }
            let inspect = shared.deliveries.as_ref().map(|deliveries| {
                |event: &Event<'_>| {
                    deliveries.record(delay(shared.clock, event)?);
                    Ok(())
                }
            });
            let readers = &shared.readers;
            readers.run(id.worker, channel, control, inspect).await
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
        Ok((start.elapsed(), (before, Sample::take(plan)?)))
    };
    let (span, samples) = drive::drive(
        &connection_specs(plan),
        plan.threads,
        start_worker,
        coordinate,
    )?;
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
    let operations = match plan.workload {
        Workload::WatchKeys => puts,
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

/// Returns the readers' connections, assigned to the members round-robin, followed by the writers' connections.
fn connection_specs(plan: &Plan) -> Vec<ConnectionSpec> {
    let mut connection_specs = reader_connections(plan);
    connection_specs.extend(writer_connections(plan));
    connection_specs
}

fn reader_connections(plan: &Plan) -> Vec<ConnectionSpec> {
    let connections = plan.connections.min(plan.streams);
    let streams =
        (0..connections).map(|part| partition::range(plan.streams, connections, part).len());
    ConnectionSpec::round_robin(&plan.endpoints, streams)
}

fn writer_connections(plan: &Plan) -> Vec<ConnectionSpec> {
    let first = &plan.endpoints[..1];
    let (connections, endpoints) = match plan.watch_pattern {
        // This workload measures puts, so it uses as many connections as `put`.
        WatchPattern::OwnKey => (16.min(plan.in_flight), first),
        // Like kube-apiservers, which write to the member that they read from.
        WatchPattern::Resources => (plan.connections, &plan.endpoints[..]),
        // With many watchers per key, a few writers saturate the server. They share one connection to the leader.
        WatchPattern::All | WatchPattern::Nodes => (1, first),
    };
    let writers =
        (0..connections).map(|part| partition::range(plan.in_flight, connections, part).len());
    ConnectionSpec::round_robin(endpoints, writers)
}

/// Returns the delivery latency of an event in nanoseconds.
fn delay(clock: Clock, event: &Event<'_>) -> Result<u64> {
    let timestamp = event.timestamp();
    let timestamp = timestamp.context("another client deleted or changed keys of this run")?;
    // Puts from another run may carry timestamps from a different clock.
    let delay = clock.now().checked_sub(timestamp);
    delay.context("an event of a put from another client")
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::connection_specs;
    use crate::load::{Plan, Workload};
    use crate::wire::Endpoint;

    #[test]
    fn streams_are_spread_over_the_members_and_writers_use_the_first() {
        let members = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut plan = Plan::new(Workload::Watch, members.map(Endpoint::from).to_vec());
        (plan.connections, plan.streams, plan.in_flight) = (4, 10, 64);
        let connection_specs = connection_specs(&plan);
        let connection_specs = connection_specs
            .iter()
            .map(|spec| (spec.endpoint.address.port(), spec.workers));
        assert_eq!(
            connection_specs.collect::<Vec<_>>(),
            [(1, 2), (2, 3), (3, 2), (1, 3), (1, 64)]
        );
    }

    #[test]
    fn there_are_no_more_connections_than_streams() {
        let server = SocketAddr::from(([127, 0, 0, 1], 1));
        let mut plan = Plan::new(Workload::WatchKeys, vec![server.into()]);
        (plan.connections, plan.streams, plan.in_flight) = (10, 2, 40);
        let workers: Vec<_> = connection_specs(&plan)
            .iter()
            .map(|spec| spec.workers)
            .collect();
        assert_eq!(workers[..2], [1, 1]);
        assert_eq!((workers.len(), workers.iter().sum()), (18, 42));
    }
}
