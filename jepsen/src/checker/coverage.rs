//! Checks that a run exercised what it was configured to test.

use super::seconds;
use crate::config::RunConfig;
use crate::history::ResponseKind;
use crate::history::{History, Outcome};
use crate::node::name;

/// The minimum fraction of the planned operations that must succeed.
const MIN_OK_RATIO: f64 = 0.1;

pub(super) fn gaps(config: &RunConfig, history: &History) -> Vec<String> {
    let mut gaps = Vec::new();
    for fault in history.faults.iter().filter(|fault| !fault.injected) {
        gaps.push(format!(
            "{} at {:.1} s was not injected: {}",
            fault.kind,
            seconds(fault.begin),
            fault.evidence
        ));
    }
    for wanted in &config.faults {
        if !history.faults.iter().any(|fault| fault.kind == *wanted) {
            gaps.push(format!("{wanted} was never injected: increase --seconds"));
        }
    }
    let succeeded = history
        .operations
        .iter()
        .filter(|operation| operation.outcome == Outcome::Ok);
    let succeeded: Vec<usize> = succeeded.map(|operation| operation.node).collect();
    #[allow(clippy::cast_precision_loss, reason = "a rough bound")]
    let wanted = config.rate * config.seconds as f64 * MIN_OK_RATIO;
    #[allow(clippy::cast_precision_loss, reason = "a rough bound")]
    if (succeeded.len() as f64) < wanted {
        gaps.push(format!("only {} operations succeeded", succeeded.len()));
    }
    for node in 0..config.nodes {
        if !succeeded.contains(&node) {
            gaps.push(format!("no operation succeeded on {}", name(node)));
        }
    }
    let record = &history.watch;
    let mut has_seen = vec![false; config.nodes];
    for delivery in &record.deliveries {
        let watcher = delivery
            .watcher
            .and_then(|number| record.watchers.get(number));
        if let Some(watcher) = watcher
            && let Some(seen) = has_seen.get_mut(watcher.node)
        {
            *seen |= delivery.kind == ResponseKind::Events;
        }
    }
    for (node, _) in has_seen.iter().enumerate().filter(|(_, seen)| !**seen) {
        gaps.push(format!("the watchers on {} received no events", name(node)));
    }
    gaps
}
