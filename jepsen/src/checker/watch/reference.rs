//! The reference history that watch events are compared with.

use std::collections::HashMap;

use crate::history::WatchSpec;
use crate::model::{Change, Kv};

/// All changes in order, each with the previous value of its key.
pub(super) struct Reference<'a> {
    pub(super) log: &'a [Change],
    previous: Vec<Option<&'a Kv>>,
    positions: HashMap<(i64, &'a str), usize>,
}

/// The previous value in an event, compared with the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Previous {
    Missing,
    Correct,
    Wrong,
}

/// The watcher-independent result of comparing an event with the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct EventCheck {
    /// Its index in the history, if that key changed at that revision.
    pub(super) index: Option<usize>,
    /// Whether it equals the change in the history.
    pub(super) is_same: bool,
    /// Whether it correctly reports if the key was created.
    pub(super) is_create_correct: bool,
    pub(super) previous: Previous,
    /// Whether the key existed before the event.
    pub(super) had_previous: bool,
}

impl<'a> Reference<'a> {
    pub(super) fn new(log: &'a [Change]) -> Reference<'a> {
        let mut newest: HashMap<&str, &Kv> = HashMap::new();
        let mut previous = Vec::with_capacity(log.len());
        let mut positions = HashMap::with_capacity(log.len());
        for (index, change) in log.iter().enumerate() {
            previous.push(match &change.after {
                Some(kv) => newest.insert(&change.key, kv),
                None => newest.remove(change.key.as_str()),
            });
            positions.insert((change.revision, change.key.as_str()), index);
        }
        Reference {
            log,
            previous,
            positions,
        }
    }

    pub(super) fn check_event(&self, event: &Change) -> EventCheck {
        let index = self
            .positions
            .get(&(event.revision, event.key.as_str()))
            .copied();
        let before = index.and_then(|index| self.previous[index]);
        let is_create = |kv: &Kv| kv.created == kv.modified;
        EventCheck {
            index,
            is_same: index.is_some_and(|index| self.log[index].after == event.after),
            is_create_correct: index.is_none()
                || event
                    .after
                    .as_ref()
                    .is_none_or(|kv| is_create(kv) == before.is_none()),
            previous: match (&event.previous, before) {
                (None, _) => Previous::Missing,
                (Some(reported), Some(before)) if reported == before => Previous::Correct,
                _ => Previous::Wrong,
            },
            had_previous: before.is_some(),
        }
    }

    /// Returns the index of the first change at or above a revision.
    pub(super) fn from(&self, revision: i64) -> usize {
        self.log
            .partition_point(|change| change.revision < revision)
    }

    /// Returns the index of the first change at or after `from` that matches `spec`.
    pub(super) fn next(&self, spec: &WatchSpec, from: usize) -> Option<usize> {
        let rest = self.log.get(from..)?;
        let wanted = rest.iter().position(|change| spec.matches(change))?;
        Some(from + wanted)
    }
}
