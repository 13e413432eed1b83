//! The linearizability checker of the simulations. It compares client responses with the store's history.
//!
//! Every write has its own revision, so the order of the history is known, and checking it is a replay rather than a
//! search. Written values are unique, which ties each revision to the operation that created it. The rules:
//!
//! - revisions have no gaps;
//! - a revision is the complete effect of exactly one operation on the preceding state, with the correct create
//!   revision, mod revision and version of every key;
//! - an operation takes effect at most once: at its revision if it was acknowledged, never if it was rejected, and
//!   atomically or not at all if it is indeterminate;
//! - an operation takes effect after everything that any client had observed at its invocation;
//! - a read returns the state at its revision, which is no older than what any client had observed;
//! - whatever was visible stays visible across crashes, and the operations of an earlier incarnation (one run of the
//!   node's process) precede those of a later one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

/// A client operation. Values are unique within a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// An unconditional write.
    Put {
        /// The key.
        key: Bytes,
        /// The new value.
        value: Bytes,
    },
    /// A delete of one key.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// A compare-and-set transaction on the key's mod revision, where 0 means that the key does not exist.
    Update {
        /// The key.
        key: Bytes,
        /// The new value.
        value: Bytes,
        /// The expected mod revision.
        expected: i64,
    },
    /// An unconditional transaction with several puts and deletes.
    Batch {
        /// Keys and their new values.
        puts: Vec<(Bytes, Bytes)>,
        /// Keys to delete. There is at least one put, whose value identifies the operation.
        deletes: Vec<Bytes>,
    },
    /// A linearizable read of one key.
    Get {
        /// The key.
        key: Bytes,
    },
}

/// One version of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// The value.
    pub(crate) value: Bytes,
    /// The revision of its creation.
    pub(crate) create_revision: i64,
    /// The revision of its last change.
    pub(crate) mod_revision: i64,
    /// The number of changes, including the creation.
    pub(crate) version: i64,
}

/// The outcome of a completed operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// A write was acknowledged. If it changed nothing, `revision` is the revision at which it was evaluated.
    Written {
        /// The revision in the response.
        revision: i64,
        /// Whether the store changed, that is, the comparison succeeded or the deleted key existed.
        is_changed: bool,
    },
    /// A read was served from the state at `revision`.
    Read {
        /// The revision in the response.
        revision: i64,
        /// The key's version, if it exists.
        found: Option<Version>,
    },
    /// The operation definitely did not take effect.
    Rejected,
}

/// A change of one key in the store's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    /// The key.
    pub(crate) key: Bytes,
    /// The key's version after the change; `None` after a delete.
    pub(crate) version: Option<Version>,
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation(pub String);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Violation {}

macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(Violation(format!($($message)+)));
        }
    };
}

/// Identifies an invoked operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OperationId(usize);

#[derive(Clone, Debug)]
struct Invocation {
    operation: Operation,
    /// The highest revision observed at the invocation.
    floor: i64,
    /// The node's incarnation at the invocation.
    incarnation: u64,
    outcome: Option<Outcome>,
    /// The revision at which the history shows its effect.
    effect: Option<i64>,
}

/// An unacknowledged delete in the history. It has no unique value, so any pending delete of the key can explain it.
#[derive(Clone, Debug)]
struct Unclaimed {
    key: Bytes,
    /// Operations of earlier incarnations can no longer take effect, so they cannot explain this delete.
    incarnation: u64,
}

/// Statistics of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Acknowledged writes.
    pub(crate) acknowledged: u64,
    /// Successful reads.
    pub(crate) reads: u64,
    /// Operations without a response.
    pub(crate) indeterminate: u64,
    /// Writes without a response.
    pub(crate) indeterminate_writes: u64,
    /// Indeterminate operations that took effect.
    pub(crate) late: u64,
    /// Revisions in the history.
    pub(crate) revisions: u64,
}

/// An incremental checker. It holds the history so far, and all operations with their outcomes.
#[derive(Debug)]
pub(crate) struct Checker {
    operations: Vec<Invocation>,
    by_value: BTreeMap<Bytes, usize>,
    acknowledged: BTreeMap<i64, usize>,
    history: Vec<Vec<Change>>,
    /// The versions of each key in order, with `None` for a delete.
    keys: BTreeMap<Bytes, Vec<(i64, Option<Version>)>>,
    /// Deletes in the history that have not been acknowledged yet.
    unclaimed: BTreeMap<i64, Unclaimed>,
    /// Responses to check once the history reaches their revision.
    unchecked: Vec<usize>,
    known: i64,
    incarnation: u64,
    incarnation_in_history: u64,
}

/// The revision of an empty store.
const INITIAL_REVISION: i64 = 1;

impl Default for Checker {
    fn default() -> Self {
        Checker {
            operations: Vec::new(),
            by_value: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            history: Vec::new(),
            keys: BTreeMap::new(),
            unclaimed: BTreeMap::new(),
            unchecked: Vec::new(),
            known: INITIAL_REVISION,
            incarnation: 0,
            incarnation_in_history: 0,
        }
    }
}

impl Operation {
    fn puts(&self) -> Vec<(&Bytes, &Bytes)> {
        match self {
            Operation::Put { key, value } | Operation::Update { key, value, .. } => {
                vec![(key, value)]
            }
            Operation::Batch { puts, .. } => puts.iter().map(|(k, v)| (k, v)).collect(),
            Operation::Delete { .. } | Operation::Get { .. } => Vec::new(),
        }
    }

    fn deletes(&self) -> &[Bytes] {
        match self {
            Operation::Delete { key } => std::slice::from_ref(key),
            Operation::Batch { deletes, .. } => deletes,
            _ => &[],
        }
    }
}

impl Checker {
    /// Returns the latest revision of the history.
    #[must_use]
    pub(crate) fn revision(&self) -> i64 {
        INITIAL_REVISION + i64::try_from(self.history.len()).unwrap_or(i64::MAX)
    }

    /// Returns the highest observed revision.
    #[must_use]
    pub(crate) fn known(&self) -> i64 {
        self.known
    }

    /// Records the invocation of an operation.
    pub(crate) fn invoke(&mut self, operation: Operation) -> OperationId {
        self.invoke_with_floor(operation, self.known)
    }

    /// Records the invocation of a read that may be stale, but not older than `floor`.
    pub(crate) fn invoke_with_floor(&mut self, operation: Operation, floor: i64) -> OperationId {
        let id = self.operations.len();
        for (_, value) in operation.puts() {
            self.by_value.insert(value.clone(), id);
        }
        self.operations.push(Invocation {
            operation,
            floor,
            incarnation: self.incarnation,
            outcome: None,
            effect: None,
        });
        OperationId(id)
    }

    /// Records the response to an operation. Without this call, the operation stays indeterminate.
    pub(crate) fn complete(&mut self, id: OperationId, outcome: Outcome) -> Result<(), Violation> {
        let invocation = &mut self.operations[id.0];
        if let Outcome::Written { revision, .. } | Outcome::Read { revision, .. } = outcome {
            ensure!(
                revision >= invocation.floor,
                "{:?} returned revision {revision}, but {} was observed before its invocation",
                invocation.operation,
                invocation.floor
            );
            self.known = self.known.max(revision);
        }
        if let Outcome::Written {
            revision,
            is_changed: true,
        } = outcome
        {
            ensure!(
                revision > invocation.floor,
                "{:?} was written at revision {revision}, which was observed before its invocation",
                invocation.operation
            );
            if let Some(other) = self.acknowledged.insert(revision, id.0) {
                return Err(Violation(format!(
                    "revision {revision} was acknowledged to {:?} and to {:?}",
                    self.operations[other].operation, self.operations[id.0].operation
                )));
            }
            let invocation = &mut self.operations[id.0];
            if let Operation::Delete { key } = &invocation.operation
                && self.unclaimed.get(&revision).is_some_and(|unclaimed| {
                    unclaimed.key == *key && unclaimed.incarnation <= invocation.incarnation
                })
            {
                self.unclaimed.remove(&revision);
                invocation.effect = Some(revision);
            }
        }
        self.operations[id.0].outcome = Some(outcome);
        self.unchecked.push(id.0);
        Ok(())
    }

    /// Records that the node restarted and replayed its log up to `revision`.
    pub(crate) fn restarted(&mut self, revision: i64) -> Result<(), Violation> {
        let needed = self.known.max(self.revision());
        ensure!(
            revision >= needed,
            "after a restart the store is at revision {revision}, but {needed} was visible before: \
             {} acknowledged or visible revisions are lost",
            needed - revision
        );
        self.incarnation += 1;
        Ok(())
    }

    /// Records the store's changes at `revision`. A revision may be observed again, but only with the same changes.
    pub(crate) fn observe(&mut self, revision: i64, changes: Vec<Change>) -> Result<(), Violation> {
        let newest = self.revision();
        if revision <= newest {
            let known = usize::try_from(revision - INITIAL_REVISION - 1)
                .ok()
                .and_then(|nth| self.history.get(nth));
            ensure!(
                known == Some(&changes),
                "revision {revision} was {known:?}, but is {changes:?} now"
            );
            return Ok(());
        }
        ensure!(
            revision == newest + 1,
            "revision {revision} follows revision {newest}"
        );
        ensure!(!changes.is_empty(), "revision {revision} changes nothing");

        let Some(id) = self.find(revision, &changes) else {
            return self.observe_delete(revision, changes);
        };
        let invocation = &self.operations[id];
        let expected = self.effect(&invocation.operation, revision);
        ensure!(
            expected == changes,
            "revision {revision} is {changes:?}, but {:?} should have produced {expected:?}",
            invocation.operation
        );
        ensure!(
            invocation.effect.is_none(),
            "{:?} took effect at revision {:?} and again at {revision}",
            invocation.operation,
            invocation.effect
        );
        ensure!(
            revision > invocation.floor,
            "{:?} took effect at revision {revision}, but {} was observed before its invocation",
            invocation.operation,
            invocation.floor
        );
        ensure!(
            invocation.incarnation >= self.incarnation_in_history,
            "{:?} of incarnation {} took effect at revision {revision}, after operations of incarnation {}",
            invocation.operation,
            invocation.incarnation,
            self.incarnation_in_history
        );
        match &invocation.outcome {
            None => {}
            Some(Outcome::Written {
                revision: acked,
                is_changed: true,
            }) => ensure!(
                *acked == revision,
                "{:?} was acknowledged at revision {acked} and took effect at {revision}",
                invocation.operation
            ),
            Some(outcome) => {
                return Err(Violation(format!(
                    "{:?} returned {outcome:?} and took effect at revision {revision}",
                    invocation.operation
                )));
            }
        }

        self.incarnation_in_history = invocation.incarnation;
        self.operations[id].effect = Some(revision);
        self.extend(revision, changes);
        Ok(())
    }

    fn extend(&mut self, revision: i64, changes: Vec<Change>) {
        for change in &changes {
            let versions = self.keys.entry(change.key.clone()).or_default();
            versions.push((revision, change.version.clone()));
        }
        self.history.push(changes);
        self.known = self.known.max(revision);
    }

    /// Records a delete. It has no unique value, so it is matched to an operation later.
    fn observe_delete(&mut self, revision: i64, changes: Vec<Change>) -> Result<(), Violation> {
        let [Change { key, version: None }] = &changes[..] else {
            return Err(Violation(format!(
                "revision {revision} is {changes:?}, which no operation requested"
            )));
        };
        ensure!(
            self.newest(key).is_some(),
            "revision {revision} deletes {key:?}, which does not exist"
        );
        let unclaimed = Unclaimed {
            key: key.clone(),
            incarnation: self.incarnation_in_history,
        };
        self.unclaimed.insert(revision, unclaimed);
        self.extend(revision, changes);
        self.check_deletes()
    }

    /// Checks that each unclaimed delete is explained by a distinct operation.
    fn check_deletes(&self) -> Result<(), Violation> {
        let mut taken = BTreeSet::new();
        // Both lists are in order. A later delete excludes more old operations and fewer new ones,
        // so the first match is the right one.
        for (revision, unclaimed) in &self.unclaimed {
            let found = self.operations.iter().enumerate().position(|(id, invocation)| {
                invocation.outcome.is_none()
                    && invocation.effect.is_none()
                    && invocation.incarnation >= unclaimed.incarnation
                    && invocation.floor < *revision
                    && !taken.contains(&id)
                    && matches!(&invocation.operation, Operation::Delete { key } if *key == unclaimed.key)
            });
            let Some(found) = found else {
                return Err(Violation(format!(
                    "revision {revision} deletes {:?}, which no operation requested",
                    unclaimed.key
                )));
            };
            taken.insert(found);
        }
        Ok(())
    }

    /// Finds the operation that created a revision.
    fn find(&self, revision: i64, changes: &[Change]) -> Option<usize> {
        if let Some(id) = self.acknowledged.get(&revision) {
            return Some(*id);
        }
        let versions = changes.iter().filter_map(|change| change.version.as_ref());
        versions
            .filter_map(|version| self.by_value.get(&version.value))
            .next()
            .copied()
    }

    /// Returns the changes that an operation makes to the latest state, sorted by key.
    fn effect(&self, operation: &Operation, revision: i64) -> Vec<Change> {
        let mut changes = Vec::new();
        if let Operation::Update { key, expected, .. } = operation {
            let modified = self.newest(key).map_or(0, |version| version.mod_revision);
            if modified != *expected {
                return changes;
            }
        }
        for (key, value) in operation.puts() {
            let before = self.newest(key);
            changes.push(Change {
                key: key.clone(),
                version: Some(Version {
                    value: value.clone(),
                    create_revision: before.map_or(revision, |version| version.create_revision),
                    mod_revision: revision,
                    version: before.map_or(1, |version| version.version + 1),
                }),
            });
        }
        for key in operation.deletes() {
            if self.newest(key).is_some() {
                changes.push(Change {
                    key: key.clone(),
                    version: None,
                });
            }
        }
        changes.sort_by(|a, b| a.key.cmp(&b.key));
        changes
    }

    fn newest(&self, key: &Bytes) -> Option<&Version> {
        self.keys.get(key)?.last()?.1.as_ref()
    }

    /// Returns the version of a key at a revision.
    #[must_use]
    pub(crate) fn at(&self, key: &Bytes, revision: i64) -> Option<&Version> {
        let versions = self.keys.get(key)?;
        let after = versions.partition_point(|(changed, _)| *changed <= revision);
        versions.get(after.checked_sub(1)?)?.1.as_ref()
    }

    /// Returns the keys that exist at the latest revision.
    #[must_use]
    pub(crate) fn live(&self) -> BTreeMap<Bytes, Version> {
        self.keys
            .iter()
            .filter_map(|(key, versions)| Some((key.clone(), versions.last()?.1.clone()?)))
            .collect()
    }

    /// Checks all responses against the history. Call this after observing everything that is visible, since a higher
    /// revision in a response then means a lost write.
    pub(crate) fn check(&mut self) -> Result<(), Violation> {
        let newest = self.revision();
        self.check_deletes()?;
        for id in std::mem::take(&mut self.unchecked) {
            let invocation = &self.operations[id];
            match &invocation.outcome {
                Some(Outcome::Written {
                    revision,
                    is_changed,
                }) => {
                    ensure!(
                        *revision <= newest,
                        "{:?} was acknowledged at revision {revision}, but the newest is {newest}",
                        invocation.operation
                    );
                    if *is_changed {
                        ensure!(
                            invocation.effect == Some(*revision),
                            "{:?} was acknowledged at revision {revision}; its effect is at {:?}",
                            invocation.operation,
                            invocation.effect
                        );
                    } else {
                        self.check_unchanged(invocation, *revision)?;
                    }
                }
                Some(Outcome::Read { revision, found }) => {
                    ensure!(
                        *revision <= newest,
                        "{:?} was read at revision {revision}, but the newest is {newest}",
                        invocation.operation
                    );
                    let Operation::Get { key } = &invocation.operation else {
                        return Err(Violation(format!(
                            "{:?} returned a read response",
                            invocation.operation
                        )));
                    };
                    let expected = self.at(key, *revision);
                    ensure!(
                        expected == found.as_ref(),
                        "{:?} at revision {revision} read {found:?}; the history has {expected:?}",
                        invocation.operation
                    );
                }
                Some(Outcome::Rejected) | None => {}
            }
        }
        Ok(())
    }

    /// Checks that a write that reported no change was really a no-op.
    fn check_unchanged(&self, invocation: &Invocation, revision: i64) -> Result<(), Violation> {
        let should_have_changed = match &invocation.operation {
            Operation::Delete { key } => self.at(key, revision).is_some(),
            Operation::Update { key, expected, .. } => {
                let modified = self.at(key, revision).map_or(0, |found| found.mod_revision);
                modified == *expected
            }
            Operation::Put { .. } | Operation::Batch { .. } | Operation::Get { .. } => true,
        };
        ensure!(
            !should_have_changed,
            "{:?} reported no change at revision {revision}, but should have made one",
            invocation.operation
        );
        Ok(())
    }

    /// Returns the statistics of the history.
    #[must_use]
    pub(crate) fn counts(&self) -> Counts {
        let mut counts = Counts {
            revisions: u64::try_from(self.history.len()).unwrap_or(u64::MAX),
            ..Counts::default()
        };
        for invocation in &self.operations {
            match invocation.outcome {
                Some(Outcome::Written { .. }) => counts.acknowledged += 1,
                Some(Outcome::Read { .. }) => counts.reads += 1,
                Some(Outcome::Rejected) => {}
                None => {
                    counts.indeterminate += 1;
                    let is_write = !matches!(invocation.operation, Operation::Get { .. });
                    counts.indeterminate_writes += u64::from(is_write);
                    counts.late += u64::from(invocation.effect.is_some());
                }
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &'static str) -> Bytes {
        Bytes::from_static(name.as_bytes())
    }

    fn put(name: &'static str, value: &'static str) -> Operation {
        Operation::Put {
            key: key(name),
            value: key(value),
        }
    }

    fn written(revision: i64) -> Outcome {
        Outcome::Written {
            revision,
            is_changed: true,
        }
    }

    fn version(value: &'static str, create: i64, modified: i64, nth: i64) -> Version {
        Version {
            value: key(value),
            create_revision: create,
            mod_revision: modified,
            version: nth,
        }
    }

    fn change(name: &'static str, version: Option<Version>) -> Vec<Change> {
        vec![Change {
            key: key(name),
            version,
        }]
    }

    #[test]
    fn a_correct_history_passes() {
        let mut checker = Checker::default();
        let first = checker.invoke(put("a", "1"));
        checker.complete(first, written(2)).unwrap();
        checker
            .observe(2, change("a", Some(version("1", 2, 2, 1))))
            .unwrap();
        let read = checker.invoke(Operation::Get { key: key("a") });
        let found = Some(version("1", 2, 2, 1));
        checker
            .complete(read, Outcome::Read { revision: 2, found })
            .unwrap();
        let delete = checker.invoke(Operation::Delete { key: key("a") });
        checker.observe(3, change("a", None)).unwrap();
        checker.complete(delete, written(3)).unwrap();
        checker.check().unwrap();
        assert!(checker.live().is_empty());
    }

    #[test]
    fn a_lost_acknowledged_write_is_caught_at_the_restart() {
        let mut checker = Checker::default();
        let id = checker.invoke(put("a", "1"));
        checker.complete(id, written(2)).unwrap();
        assert!(checker.restarted(1).is_err());
    }

    #[test]
    fn an_acknowledged_write_that_is_missing_in_the_history_is_caught() {
        let mut checker = Checker::default();
        let id = checker.invoke(put("a", "1"));
        checker.complete(id, written(2)).unwrap();
        assert!(checker.check().is_err());
    }

    #[test]
    fn a_change_of_an_old_revision_is_caught() {
        let mut checker = Checker::default();
        checker.invoke(put("a", "1"));
        checker.invoke(put("a", "2"));
        checker
            .observe(2, change("a", Some(version("1", 2, 2, 1))))
            .unwrap();
        assert!(
            checker
                .observe(2, change("a", Some(version("2", 2, 2, 1))))
                .is_err()
        );
    }

    #[test]
    fn a_gap_in_the_revisions_is_caught() {
        let mut checker = Checker::default();
        checker.invoke(put("a", "1"));
        assert!(
            checker
                .observe(3, change("a", Some(version("1", 3, 3, 1))))
                .is_err()
        );
    }

    #[test]
    fn a_write_that_takes_effect_twice_is_caught() {
        let mut checker = Checker::default();
        checker.invoke(put("a", "1"));
        checker
            .observe(2, change("a", Some(version("1", 2, 2, 1))))
            .unwrap();
        assert!(
            checker
                .observe(3, change("a", Some(version("1", 2, 3, 2))))
                .is_err()
        );
    }

    #[test]
    fn a_half_applied_transaction_is_caught() {
        let mut checker = Checker::default();
        checker.invoke(Operation::Batch {
            puts: vec![(key("a"), key("1")), (key("b"), key("2"))],
            deletes: Vec::new(),
        });
        assert!(
            checker
                .observe(2, change("a", Some(version("1", 2, 2, 1))))
                .is_err()
        );
    }

    #[test]
    fn rejected_write_that_takes_effect_is_caught() {
        let mut checker = Checker::default();
        let id = checker.invoke(put("a", "1"));
        checker.complete(id, Outcome::Rejected).unwrap();
        assert!(
            checker
                .observe(2, change("a", Some(version("1", 2, 2, 1))))
                .is_err()
        );
    }

    #[test]
    fn a_stale_read_is_caught() {
        let mut checker = Checker::default();
        let id = checker.invoke(put("a", "1"));
        checker.complete(id, written(2)).unwrap();
        let read = checker.invoke(Operation::Get { key: key("a") });
        let stale = Outcome::Read {
            revision: 1,
            found: None,
        };
        assert!(checker.complete(read, stale).is_err());
    }

    #[test]
    fn a_read_of_a_value_that_never_existed_is_caught() {
        let mut checker = Checker::default();
        let read = checker.invoke(Operation::Get { key: key("a") });
        let found = Some(version("1", 1, 1, 1));
        checker
            .complete(read, Outcome::Read { revision: 1, found })
            .unwrap();
        assert!(checker.check().is_err());
    }

    #[test]
    fn an_update_that_ignores_its_condition_is_caught() {
        let mut checker = Checker::default();
        checker.invoke(Operation::Update {
            key: key("a"),
            value: key("1"),
            expected: 7,
        });
        assert!(
            checker
                .observe(2, change("a", Some(version("1", 2, 2, 1))))
                .is_err()
        );
    }

    #[test]
    fn an_update_that_is_incorrectly_a_no_op_is_caught() {
        let mut checker = Checker::default();
        let id = checker.invoke(Operation::Update {
            key: key("a"),
            value: key("1"),
            expected: 0,
        });
        let outcome = Outcome::Written {
            revision: 1,
            is_changed: false,
        };
        checker.complete(id, outcome).unwrap();
        assert!(checker.check().is_err());
    }

    #[test]
    fn a_write_from_before_a_restart_that_takes_effect_late_is_caught() {
        let mut checker = Checker::default();
        checker.invoke(put("a", "1"));
        checker.restarted(1).unwrap();
        checker.invoke(put("a", "2"));
        checker
            .observe(2, change("a", Some(version("2", 2, 2, 1))))
            .unwrap();
        assert!(
            checker
                .observe(3, change("a", Some(version("1", 2, 3, 2))))
                .is_err()
        );
    }

    /// Returns a checker with one key, and `count` pending deletes of it.
    fn deletes(count: usize) -> (Checker, Vec<OperationId>) {
        let mut checker = Checker::default();
        let id = checker.invoke(put("a", "1"));
        checker.complete(id, written(2)).unwrap();
        checker
            .observe(2, change("a", Some(version("1", 2, 2, 1))))
            .unwrap();
        let delete = |_| checker.invoke(Operation::Delete { key: key("a") });
        let ids = (0..count).map(delete).collect();
        (checker, ids)
    }

    #[test]
    fn delete_may_be_observed_before_its_response() {
        let (mut checker, ids) = deletes(2);
        checker.observe(3, change("a", None)).unwrap();
        checker.check().unwrap();
        // Only this delete is acknowledged. The other stays pending.
        checker.complete(ids[1], written(3)).unwrap();
        checker.check().unwrap();
    }

    #[test]
    fn a_delete_without_a_request_is_caught() {
        let (mut checker, _) = deletes(0);
        assert!(checker.observe(3, change("a", None)).is_err());
    }

    #[test]
    fn one_delete_request_does_not_explain_two_deletes() {
        let (mut checker, _) = deletes(1);
        checker.observe(3, change("a", None)).unwrap();
        checker.invoke(put("a", "2"));
        checker
            .observe(4, change("a", Some(version("2", 4, 4, 1))))
            .unwrap();
        assert!(checker.observe(5, change("a", None)).is_err());
    }

    #[test]
    fn rejected_delete_does_not_explain_a_deletion() {
        let (mut checker, ids) = deletes(1);
        checker.observe(3, change("a", None)).unwrap();
        checker.complete(ids[0], Outcome::Rejected).unwrap();
        assert!(checker.check().is_err());
    }

    #[test]
    fn serializable_read_may_be_stale_but_not_below_its_floor() {
        let (mut checker, _) = deletes(0);
        let read = |checker: &mut Checker, floor| {
            let id = checker.invoke_with_floor(Operation::Get { key: key("a") }, floor);
            let old = Outcome::Read {
                revision: 1,
                found: None,
            };
            checker.complete(id, old)
        };
        read(&mut checker, 1).unwrap();
        checker.check().unwrap();
        assert!(read(&mut checker, 2).is_err());
    }
}
