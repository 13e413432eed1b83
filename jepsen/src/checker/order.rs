//! Checks real-time order: what was observed before an operation's invocation, and invoked before its completion.

use std::collections::BTreeMap;

use super::replay::Replay;
use super::{Findings, describe, seconds};
use crate::history::{History, Outcome};

/// The highest revision observed before each operation's invocation, indexed by operation.
pub(super) struct Floors {
    /// Observed by any client, in a response or an event. Every observed revision is committed.
    pub(super) global: Vec<i64>,
    /// Observed by serializable reads on the same incarnation of the same member.
    pub(super) same_incarnation: Vec<i64>,
    /// The times at which the highest observed revision advanced, with the new revision.
    advances: Vec<(u64, i64)>,
}

impl Floors {
    /// Returns when `revision` or a later one was first observed.
    pub(super) fn first_observed(&self, revision: i64) -> Option<u64> {
        let first = self
            .advances
            .partition_point(|(_, newest)| *newest < revision);
        self.advances.get(first).map(|(time, _)| *time)
    }
}

enum Point {
    Invoke(usize),
    Return(usize),
    Event(i64),
}

/// Computes the floors in one pass over time. Operations that end and begin at the same instant count as concurrent.
pub(super) fn floors(history: &History) -> Floors {
    let operations = &history.operations;
    let mut points: Vec<(u64, u8, Point)> = Vec::with_capacity(operations.len() * 2);
    for (index, operation) in operations.iter().enumerate() {
        points.push((operation.invoke, 0, Point::Invoke(index)));
        if operation.outcome == Outcome::Ok {
            points.push((operation.returned, 1, Point::Return(index)));
        }
    }
    // Deliveries are sorted by time, so only the first one with a new revision matters.
    let mut delivered = 0;
    for delivery in &history.watch.deliveries {
        if let Some(change) = history.watch.last(delivery)
            && change.revision > delivered
        {
            delivered = change.revision;
            points.push((delivery.time, 1, Point::Event(delivered)));
        }
    }
    points.sort_by_key(|(time, order, _)| (*time, *order));
    let mut floors = Floors {
        global: vec![0; operations.len()],
        same_incarnation: vec![0; operations.len()],
        advances: Vec::new(),
    };
    let mut newest = 0;
    let mut by_incarnation: BTreeMap<(usize, u64), i64> = BTreeMap::new();
    for (time, _, point) in points {
        let before = newest;
        match point {
            Point::Invoke(index) => {
                let operation = &operations[index];
                floors.global[index] = newest;
                let incarnation = (operation.node, operation.incarnation.0);
                floors.same_incarnation[index] =
                    by_incarnation.get(&incarnation).copied().unwrap_or(0);
            }
            Point::Return(index) => {
                let operation = &operations[index];
                newest = newest.max(operation.revision);
                if operation.incarnation.0 == operation.incarnation.1
                    && !operation.op.is_linearizable()
                {
                    let floor = by_incarnation
                        .entry((operation.node, operation.incarnation.0))
                        .or_default();
                    *floor = (*floor).max(operation.revision);
                }
            }
            Point::Event(revision) => newest = newest.max(revision),
        }
        if newest > before {
            floors.advances.push((time, newest));
        }
    }
    floors
}

pub(super) fn check(history: &History, floors: &Floors, replay: &Replay, findings: &mut Findings) {
    for (index, operation) in history.operations.iter().enumerate() {
        let floor = floors.global[index];
        let effect = replay.effects[index];
        if let Some(revision) = effect
            && revision <= floor
        {
            let description = describe(operation);
            findings.add(
                "order",
                format!("took effect at revision {revision} although {floor} was observed before its invocation: {description}"),
            );
        }
        if operation.outcome != Outcome::Ok {
            continue;
        }
        let revision = operation.revision;
        if operation.op.is_linearizable() {
            if effect.is_none() && revision < floor {
                let description = describe(operation);
                findings.add(
                    "order",
                    format!("stale read: served at revision {revision} although {floor} was observed before its invocation: {description}"),
                );
            }
        } else if operation.incarnation.0 == operation.incarnation.1
            && revision < floors.same_incarnation[index]
        {
            let before = floors.same_incarnation[index];
            let description = describe(operation);
            findings.add(
                "serializable",
                format!(
                    "went back to revision {revision}; the same incarnation had served {before}: {description}"
                ),
            );
        }
        let earliest_time = replay.earliest_time(revision);
        if operation.returned < earliest_time {
            let description = describe(operation);
            findings.add(
                "order",
                format!(
                    "served at revision {revision}, which has a write that was requested only at {:.3} s: {description}",
                    seconds(earliest_time)
                ),
            );
        }
    }
    for delivery in &history.watch.deliveries {
        let Some(change) = history.watch.last(delivery) else {
            continue;
        };
        let earliest_time = replay.earliest_time(change.revision);
        if delivery.time < earliest_time {
            findings.add(
                "order",
                format!(
                    "a watcher saw revision {} at {:.3} s, before any client had requested that write",
                    change.revision,
                    seconds(delivery.time)
                ),
            );
        }
    }
}
