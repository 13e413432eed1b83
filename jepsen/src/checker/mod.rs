//! Checks a history for linearizability and the other guarantees. Every response carries a revision, so the total order
//! of writes is known. Replaying in that order checks every operation in linear time, without a search.
//!
//! | rule | property |
//! |---|---|
//! | `log` | all members have the same history, and revisions have no gaps |
//! | `write` | each revision is the complete effect of one operation; an acknowledged write is at the revision in its response, a failed one never takes effect, an indeterminate one at most once |
//! | `response` | every response, including versions, previous values and branches, matches the replay at its revision |
//! | `order` | an operation sees everything observed before its invocation, and nothing invoked after its completion |
//! | `serializable` | serializable reads are monotonic within one incarnation of a member |
//! | `watch` | every watcher receives the history without gaps, duplicates, reordering or split revisions |
//! | `election` | each term has at most one leader, and terms never decrease |
//! | `minority` | a partitioned minority completes no linearizable request after two election timeouts |
//! | `converge` | after each fault all members serve requests and reach the same hash, within five seconds for Holdfast |
//! | `invariant` | workload invariants hold in every state: constant account total, equal group values, gapless counters |
//! | `process` | no process exits or panics unexpectedly |
//!
//! A run also needs coverage: every requested fault was injected, and enough operations succeeded. Otherwise it is
//! invalid and does not pass.

mod converge;
mod coverage;
mod election;
mod invariant;
mod lease;
mod minority;
mod order;
mod replay;
mod stats;
mod watch;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::stats::{Gap, Stats};
use super::config::RunConfig;
use super::history::{History, Operation};
use super::node::name;

/// Maximum number of violations reported per rule. The rest are only counted.
const MAX_REPORTED: usize = 12;
/// Maximum length of a violation message, which may otherwise contain a response with all keys.
const MAX_MESSAGE_CHARS: usize = 4_000;

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the rule.
    pub rule: String,
    /// A description of the violation.
    #[serde(rename = "text")]
    pub message: String,
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// The first few violations of each rule.
    pub violations: Vec<Violation>,
    /// The number of violations, by rule.
    #[serde(rename = "broken")]
    pub violation_counts: BTreeMap<String, u64>,
    /// Reasons why the run is invalid even if it has no violations.
    #[serde(rename = "lacking")]
    pub coverage_gaps: Vec<String>,
    /// The statistics of the run.
    #[serde(rename = "measures")]
    pub stats: Stats,
}

impl Verdict {
    /// Returns whether the run has no violations and no coverage gaps.
    #[must_use]
    pub fn is_pass(&self) -> bool {
        self.violation_counts.is_empty() && self.coverage_gaps.is_empty()
    }

    /// Returns `ok`, `INVALID` or `VIOLATED`.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match (
            self.violation_counts.is_empty(),
            self.coverage_gaps.is_empty(),
        ) {
            (false, _) => "VIOLATED",
            (true, false) => "INVALID",
            (true, true) => "ok",
        }
    }
}

/// Collects violations.
#[derive(Debug, Default)]
struct Findings {
    violations: Vec<Violation>,
    violation_counts: BTreeMap<String, u64>,
}

impl Findings {
    fn add(&mut self, rule: &str, message: String) {
        let count = self.violation_counts.entry(rule.to_owned()).or_default();
        *count += 1;
        if *count <= MAX_REPORTED as u64 {
            self.violations.push(Violation {
                rule: rule.to_owned(),
                message: message.chars().take(MAX_MESSAGE_CHARS).collect(),
            });
        }
    }
}

/// Runs all checkers on a history.
pub(crate) fn check(config: &RunConfig, history: &History) -> Verdict {
    let mut findings = Findings::default();
    for message in &history.final_state.unexpected_errors {
        findings.add("process", message.clone());
    }
    let floors = order::floors(history);
    let replay = replay::replay(history, &floors, &mut findings);
    order::check(history, &floors, &replay, &mut findings);
    watch::check(history, &mut findings);
    election::check(config, history, &mut findings);
    minority::check(config, history, &mut findings);
    converge::check(config, history, &mut findings);
    lease::check(config, history, &floors, &replay, &mut findings);
    Verdict {
        violations: findings.violations,
        violation_counts: findings.violation_counts,
        coverage_gaps: coverage::gaps(config, history),
        stats: stats::compute(config, history),
    }
}

/// Formats an operation for a report.
fn describe(operation: &Operation) -> String {
    let op = serde_json::to_string(&operation.op).unwrap_or_default();
    let op: String = op.chars().take(220).collect();
    format!(
        "process {} on {} at {:.3} to {:.3} s: {op}",
        operation.process,
        name(operation.node),
        seconds(operation.invoke),
        seconds(operation.returned),
    )
}

/// Converts nanoseconds to seconds for a report.
#[allow(
    clippy::cast_precision_loss,
    reason = "a time in a report needs no more than microseconds"
)]
fn seconds(nanoseconds: u64) -> f64 {
    (nanoseconds / 1_000) as f64 / 1e6
}
