//! Replays the history. Each revision must be the complete effect of one operation, and each response must match the
//! model at its revision.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::order::Floors;
use super::{Findings, describe, invariant};
use crate::history::{History, Operation, Outcome};
use crate::model::{Body, Change, Op, State, StepResult};
use crate::node::name;

/// The result of the replay.
pub(super) struct Replay {
    /// The revision that each operation created, if any, indexed by operation.
    pub(super) effects: Vec<Option<i64>>,
    /// For each revision, starting at 1, the latest invocation among the writes up to that revision.
    earliest_times: Vec<u64>,
    /// The revision at which each lease with keys ended.
    pub(super) ends: BTreeMap<i64, i64>,
    /// The successive key sets of each lease, each with its first revision.
    attached: BTreeMap<i64, Vec<(i64, BTreeSet<String>)>>,
}

impl Replay {
    /// Returns the keys that were attached to a lease at a revision.
    pub(super) fn attached(&self, lease: i64, revision: i64) -> Option<&BTreeSet<String>> {
        let sets = self.attached.get(&lease)?;
        let next = sets.partition_point(|(from, _)| *from <= revision);
        Some(&sets[next.checked_sub(1)?].1)
    }

    /// Returns whether exactly these keys were attached to a lease at some revision in `from..=until`.
    pub(super) fn was_attached(
        &self,
        lease: i64,
        from: i64,
        until: i64,
        keys: &BTreeSet<&str>,
    ) -> bool {
        let matches =
            |set: &BTreeSet<String>| set.iter().map(String::as_str).eq(keys.iter().copied());
        let at_first = match self.attached(lease, from) {
            Some(set) => matches(set),
            None => keys.is_empty(),
        };
        let later = self.attached.get(&lease).into_iter().flatten();
        at_first
            || later
                .filter(|(since, _)| *since > from && *since <= until)
                .any(|(_, set)| matches(set))
    }

    /// Returns the highest revision that can have existed at `time`.
    pub(super) fn newest(&self, time: u64) -> i64 {
        i64::try_from(
            self.earliest_times
                .partition_point(|earliest_time| *earliest_time <= time),
        )
        .unwrap_or(i64::MAX)
    }

    /// Records how a revision changed the keys attached to leases.
    fn track_leases(&mut self, state: &State, changes: &[Change], revision: i64) {
        for change in changes {
            let before = state.get(&change.key).map_or(0, |kv| kv.lease);
            let after = change.after.as_ref().map_or(0, |kv| kv.lease);
            if before == after {
                continue;
            }
            for (lease, is_in) in [(before, false), (after, true)] {
                if lease == 0 {
                    continue;
                }
                let sets = self.attached.entry(lease).or_default();
                let mut set = sets.last().map(|(_, set)| set.clone()).unwrap_or_default();
                match is_in {
                    true => set.insert(change.key.clone()),
                    false => set.remove(&change.key),
                };
                // Only the state at the end of a revision counts.
                sets.retain(|(since, _)| *since != revision);
                sets.push((revision, set));
            }
        }
    }

    /// Returns the earliest time at which `revision` can have existed.
    pub(super) fn earliest_time(&self, revision: i64) -> u64 {
        let Some(last) = self.earliest_times.len().checked_sub(1) else {
            return 0;
        };
        let index = usize::try_from(revision - 1).unwrap_or(0).min(last);
        self.earliest_times[index]
    }
}

/// Returns whether the response reports that the operation changed the store.
fn reports_change(operation: &Operation) -> bool {
    match &operation.body {
        Some(Body::Put { .. }) => true,
        Some(Body::Delete { deleted, .. }) => *deleted > 0,
        Some(Body::Txn { steps, .. }) => steps
            .iter()
            .any(|step| matches!(step, StepResult::Put | StepResult::Delete(1..))),
        // The response to a revoke does not contain the revision that it created.
        Some(_) | None => false,
    }
}

struct Operations<'a> {
    all: &'a [Operation],
    floors: &'a Floors,
    /// Operations by the values that they write.
    by_value: HashMap<&'a str, usize>,
    /// Operations whose response reports a change, by revision.
    acknowledged: HashMap<i64, usize>,
    /// Operations whose response reports no change, in descending order of revision so that they can be popped.
    unchanged: Vec<(i64, usize)>,
    /// Indeterminate deletes, by key.
    indeterminate_deletes: HashMap<&'a str, Vec<usize>>,
    /// Revokes that may have taken effect, by lease.
    revocations: HashMap<i64, Vec<usize>>,
    effects: Vec<Option<i64>>,
}

impl<'a> Operations<'a> {
    fn new(history: &'a History, floors: &'a Floors, findings: &mut Findings) -> Operations<'a> {
        let all = &history.operations;
        let mut found = Operations {
            all,
            floors,
            by_value: HashMap::new(),
            acknowledged: HashMap::new(),
            unchanged: Vec::new(),
            indeterminate_deletes: HashMap::new(),
            revocations: HashMap::new(),
            effects: vec![None; all.len()],
        };
        for (index, operation) in all.iter().enumerate() {
            for value in operation.op.values() {
                found.by_value.insert(value, index);
            }
            if let Op::Revoke { lease } = operation.op {
                if operation.outcome != Outcome::Failed {
                    found.revocations.entry(lease).or_default().push(index);
                }
                continue;
            }
            match operation.outcome {
                Outcome::Ok if reports_change(operation) => {
                    let other = found.acknowledged.insert(operation.revision, index);
                    if let Some(other) = other {
                        findings.add(
                            "write",
                            format!(
                                "revision {} was acknowledged for two writes: {}; {}",
                                operation.revision,
                                describe(&all[other]),
                                describe(operation)
                            ),
                        );
                    }
                }
                Outcome::Ok => found.unchanged.push((operation.revision, index)),
                Outcome::Indeterminate => {
                    if let Op::Delete { key, .. } = &operation.op {
                        found
                            .indeterminate_deletes
                            .entry(key)
                            .or_default()
                            .push(index);
                    }
                }
                Outcome::Failed => {}
            }
        }
        found.unchanged.sort_unstable_by(|a, b| b.cmp(a));
        found
    }

    /// Finds what created a revision.
    fn author(&mut self, state: &State, revision: i64, changes: &[Change]) -> Author {
        let value = changes.iter().find_map(|change| change.after.as_ref());
        let client = |index: Option<usize>| index.map_or(Author::Unknown, Author::Client);
        if let Some(kv) = value {
            return client(self.by_value.get(kv.value.as_str()).copied());
        }
        if let Some(&index) = self.acknowledged.get(&revision) {
            return Author::Client(index);
        }
        if let Some(lease) = lease_of(state, changes) {
            return Author::Lease(lease, self.revocation(lease, revision));
        }
        client(self.deletion(revision, changes))
    }

    /// Finds a revoke of `lease` that can have created `revision`.
    fn revocation(&self, lease: i64, revision: i64) -> Option<usize> {
        let revocations = self.revocations.get(&lease)?;
        let fits = revocations.iter().find(|&&index| {
            let operation = &self.all[index];
            let is_before = operation.outcome == Outcome::Ok && operation.revision < revision;
            self.floors.global[index] < revision && !is_before
        });
        fits.copied()
    }

    fn deletion(&mut self, revision: i64, changes: &[Change]) -> Option<usize> {
        // Any indeterminate delete of the key will do: one that fits here also fits every later revision.
        let [change] = changes else { return None };
        let open = self.indeterminate_deletes.get_mut(change.key.as_str())?;
        let floors = &self.floors.global;
        let fits = open.iter().position(|&index| floors[index] < revision)?;
        Some(open.swap_remove(fits))
    }

    /// Compares one revision of the history with the operation that created it.
    fn check_write(
        &mut self,
        state: &State,
        revision: i64,
        changes: &[Change],
        findings: &mut Findings,
    ) -> Option<usize> {
        let index = match self.author(state, revision, changes) {
            Author::Client(index) => index,
            Author::Lease(lease, index) => {
                let expected = state.end_of(lease);
                if !is_same(&expected, changes) {
                    let message = format!(
                        "revision {revision} is {changes:?}, not the end {expected:?} of lease {lease}"
                    );
                    findings.add("lease-atomic", message);
                }
                if let Some(index) = index {
                    self.effects[index] = Some(revision);
                }
                return index;
            }
            Author::Unknown => {
                let message = format!("no client requested revision {revision}: {changes:?}");
                findings.add("write", message);
                return None;
            }
        };
        let operation = &self.all[index];
        let description = describe(operation);
        if let Some(first) = self.effects[index] {
            findings.add(
                "write",
                format!("took effect twice, at revisions {first} and {revision}: {description}"),
            );
            return None;
        }
        self.effects[index] = Some(revision);
        match operation.outcome {
            Outcome::Failed => findings.add(
                "write",
                format!(
                    "took effect at revision {revision} although it was rejected with `{}`: {description}",
                    operation.error.as_deref().unwrap_or_default()
                ),
            ),
            Outcome::Ok if !reports_change(operation) || operation.revision != revision => findings
                .add(
                    "write",
                    format!(
                        "is at revision {revision}, but its response reported {}{}: {description}",
                        operation.revision,
                        if reports_change(operation) {
                            ""
                        } else {
                            " without a change"
                        }
                    ),
                ),
            Outcome::Ok | Outcome::Indeterminate => {}
        }
        let (body, expected) = state.evaluate(&operation.op);
        if !is_same(&expected, changes) {
            findings.add(
                "write",
                format!(
                    "revision {revision} is {changes:?}, not the effect {expected:?} of {description}"
                ),
            );
        }
        if let (Some(reported), Some(body)) = (&operation.body, &body)
            && reported != body
        {
            let message = format!(
                "returned {reported:?}, but the history has {body:?} at revision {revision}: {description}"
            );
            findings.add("response", message);
        }
        Some(index)
    }

    /// Checks the responses of the read-only and no-op operations that were served from this state.
    fn check_responses(&mut self, state: &State, findings: &mut Findings) {
        while let Some(&(revision, index)) = self.unchanged.last() {
            if revision > state.revision() {
                break;
            }
            self.unchanged.pop();
            let operation = &self.all[index];
            let (body, changes) = state.evaluate(&operation.op);
            let reported = operation.body.as_ref();
            // Responses that depend only on a lease are covered by the lease checker.
            let is_correct = body.is_none() || reported == body.as_ref();
            if revision < state.revision() || !is_correct || !changes.is_empty() {
                findings.add(
                    "response",
                    format!(
                        "returned {reported:?} at revision {revision}, but the history has {body:?}: {}",
                        describe(operation)
                    ),
                );
            }
        }
    }
}

/// What created a revision.
enum Author {
    Client(usize),
    /// The end of a lease: an expiry, or the given revoke operation.
    Lease(i64, Option<usize>),
    Unknown,
}

/// Returns the lease that all deleted keys were attached to, if there is one.
fn lease_of(state: &State, changes: &[Change]) -> Option<i64> {
    let mut leases = changes
        .iter()
        .map(|change| state.get(&change.key).map_or(0, |kv| kv.lease));
    let first = leases.next().filter(|lease| *lease != 0)?;
    leases.all(|lease| lease == first).then_some(first)
}

/// Compares changes, ignoring previous values, which the final history does not contain.
fn is_same(expected: &[Change], found: &[Change]) -> bool {
    expected.len() == found.len()
        && expected.iter().zip(found).all(|(expected, found)| {
            (expected.revision, &expected.key, &expected.after)
                == (found.revision, &found.key, &found.after)
        })
}

pub(super) fn replay(history: &History, floors: &Floors, findings: &mut Findings) -> Replay {
    let mut operations = Operations::new(history, floors, findings);
    let mut replay = Replay {
        effects: Vec::new(),
        earliest_times: vec![0],
        ends: BTreeMap::new(),
        attached: BTreeMap::new(),
    };
    let Some(log) = history.logs.first() else {
        findings.add(
            "log",
            "the history could not be read at the end of the run".to_owned(),
        );
        replay.effects = operations.effects;
        return replay;
    };
    for (node, other) in history.logs.iter().enumerate().skip(1) {
        if let Some(index) =
            (0..log.len().max(other.len())).find(|&at| log.get(at) != other.get(at))
        {
            findings.add(
                "log",
                format!(
                    "members have different histories: {:?} on {}, {:?} on {}",
                    log.get(index),
                    name(0),
                    other.get(index),
                    name(node)
                ),
            );
        }
    }
    let mut state = State::new();
    let mut invariants = invariant::Invariants::default();
    operations.check_responses(&state, findings);
    for changes in log.chunk_by(|a, b| a.revision == b.revision) {
        let revision = changes[0].revision;
        if revision != state.revision() + 1 {
            findings.add(
                "log",
                format!("revision {revision} follows {}", state.revision()),
            );
            // The replay can skip a gap, but cannot go backwards.
            if revision <= state.revision() {
                break;
            }
        }
        let author = operations.check_write(&state, revision, changes, findings);
        if changes.iter().all(|change| change.after.is_none())
            && let Some(lease) = lease_of(&state, changes)
        {
            replay.ends.entry(lease).or_insert(revision);
        }
        for lease in changes
            .iter()
            .filter_map(|change| Some(change.after.as_ref()?.lease))
        {
            if let Some(end) = replay.ends.get(&lease) {
                let message =
                    format!("revision {revision} writes with lease {lease}, which ended at {end}");
                findings.add("lease-ended", message);
            }
        }
        replay.track_leases(&state, changes, revision);
        state.apply(changes, revision);
        let began = author.map_or(0, |index| operations.all[index].invoke);
        let earliest_times = &mut replay.earliest_times;
        earliest_times.push(began.max(earliest_times.last().copied().unwrap_or(0)));
        invariants.check(&state, changes, findings);
        operations.check_responses(&state, findings);
    }
    for (revision, index) in std::mem::take(&mut operations.unchanged) {
        findings.add(
            "response",
            format!(
                "served at revision {revision}, but the history ends at {}: {}",
                state.revision(),
                describe(&operations.all[index])
            ),
        );
    }
    for (index, operation) in operations.all.iter().enumerate() {
        let is_acknowledged = operation.outcome == Outcome::Ok && reports_change(operation);
        if is_acknowledged && operations.effects[index].is_none() {
            findings.add(
                "write",
                format!(
                    "lost write: acknowledged at revision {}, but missing from the history: {}",
                    operation.revision,
                    describe(operation)
                ),
            );
        }
    }
    replay.effects = operations.effects;
    replay
}
