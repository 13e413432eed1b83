//! Workload invariants that hold in every state. This check is independent of the recorded operations.

use std::collections::BTreeSet;

use super::Findings;
use crate::model::{Change, State};
use crate::workload::{ACCOUNTS, DEPOSIT, number};

/// Checks the invariants incrementally, only for keys that changed.
#[derive(Debug, Default)]
pub(super) struct Invariants {
    /// The last value of each counter.
    counted: std::collections::BTreeMap<String, i64>,
}

impl Invariants {
    pub(super) fn check(&mut self, state: &State, changes: &[Change], findings: &mut Findings) {
        let revision = state.revision();
        if changes
            .iter()
            .any(|change| change.key.starts_with("account/"))
        {
            let sum: i64 = state
                .list("account/")
                .filter_map(|kv| number(&kv.value))
                .sum();
            let expected = DEPOSIT * i64::try_from(ACCOUNTS).unwrap_or(0);
            if sum != expected {
                let message =
                    format!("at revision {revision} all accounts hold {sum}, not {expected}");
                findings.add("invariant", message);
            }
        }
        let groups: BTreeSet<&str> = changes
            .iter()
            .filter(|change| change.key.starts_with("group/"))
            .filter_map(|change| change.key.rsplit_once('/'))
            .map(|(group, _)| group)
            .collect();
        for group in groups {
            let values: BTreeSet<&str> = state
                .list(&format!("{group}/"))
                .map(|kv| kv.value.as_str())
                .collect();
            if values.len() > 1 {
                let message =
                    format!("at revision {revision} the keys of {group} differ: {values:?}");
                findings.add("invariant", message);
            }
        }
        for change in changes
            .iter()
            .filter(|change| change.key.starts_with("counter/"))
        {
            let count = change
                .after
                .as_ref()
                .and_then(|kv| number(&kv.value))
                .unwrap_or(0);
            let before = self.counted.insert(change.key.clone(), count).unwrap_or(0);
            if count != before + 1 {
                let message = format!(
                    "at revision {revision} {} goes from {before} to {count}",
                    change.key
                );
                findings.add("invariant", message);
            }
        }
    }
}
