//! Statistics of a run: throughput, latency, and unavailability after the loss of the leader.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::minority;
use crate::config::RunConfig;
use crate::history::ResponseKind;
use crate::history::{Fault, History, Operation, Outcome};

/// The time within which a member that cannot serve a request should return an error.
const FAIL_FAST_NS: u64 = 2_000_000_000;

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stats {
    /// Operations that succeeded.
    pub ok: u64,
    /// Operations that definitely did not take effect.
    #[serde(rename = "definite")]
    pub failed: u64,
    /// Operations that may have taken effect.
    #[serde(rename = "indefinite")]
    pub indeterminate: u64,
    /// Successful operations per second, over the whole run.
    pub rate: f64,
    /// Successful linearizable reads.
    pub linearizable_reads: u64,
    /// Successful linearizable operations that were invoked during a leader failover.
    pub in_transition: u64,
    /// Acknowledged writes.
    pub writes: u64,
    /// Member incarnations with an indeterminate write, that is, one in flight when the process ended.
    pub interrupted: u64,
    /// Number of revisions in the history.
    pub revisions: i64,
    /// Watch statistics.
    pub watch: Watch,
    /// Median latency of successful operations, in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile latency of successful operations, in milliseconds.
    pub p99_ms: f64,
    /// Number of injected faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// The window of unavailability after each loss of the leader.
    pub gaps: Vec<Gap>,
    /// Time from the end of each fault until every member served a linearizable read, in milliseconds.
    pub recoveries_ms: Vec<f64>,
    /// Time from the end of each fault until all members had the same hash, in milliseconds.
    pub convergences_ms: Vec<f64>,
    /// Linearizable requests sent to a minority more than two election timeouts after the partition.
    pub minority: Minority,
    /// Number of occurrences of each error, with addresses masked.
    pub errors: BTreeMap<String, u64>,
}

/// Totals over all watchers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Watch {
    /// Number of watchers. A resumed watcher counts as a new one.
    pub watchers: u64,
    /// Watchers that resumed another one.
    pub resumed: u64,
    /// Events, counted once per delivery.
    pub events: u64,
    /// Response fragments.
    #[serde(rename = "pieces")]
    pub fragments: u64,
    /// Progress notifications.
    pub progress: u64,
    /// Watchers canceled by a compaction.
    pub compacted: u64,
}

/// The time from the loss of the leader to the first acknowledged write that was invoked after it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Gap {
    /// The name of the fault.
    pub kind: String,
    /// Start of the fault, in seconds since the start of the run.
    pub at_s: f64,
    /// Duration in milliseconds, or `None` if no write was acknowledged before the fault ended.
    pub ms: Option<f64>,
}

/// How a partitioned minority responded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Minority {
    /// Requests sent at least two seconds before the partition healed.
    #[serde(rename = "asked")]
    pub requests: u64,
    /// Of these, the requests that failed within two seconds.
    #[serde(rename = "clear_within_2s")]
    pub failed_fast: u64,
    /// Of these, the requests that timed out on the client.
    #[serde(rename = "silent")]
    pub timed_out: u64,
}

pub(super) fn compute(config: &RunConfig, history: &History) -> Stats {
    let mut stats = Stats {
        revisions: history.final_state.revisions.first().copied().unwrap_or(0),
        ..Stats::default()
    };
    let mut latencies = Vec::new();
    let mut interrupted = BTreeSet::new();
    let gaps: Vec<(Gap, Option<u64>)> = history
        .faults
        .iter()
        .filter(|fault| fault.injected && fault.deposed_leader)
        .map(|fault| gap(history, fault))
        .collect();
    let windows: Vec<(u64, u64)> = history
        .faults
        .iter()
        .filter(|fault| fault.injected && fault.deposed_leader)
        .zip(&gaps)
        .map(|(fault, (_, end))| (fault.begin, end.unwrap_or(fault.end)))
        .collect();
    for operation in &history.operations {
        match operation.outcome {
            Outcome::Ok => {
                stats.ok += 1;
                let is_write = operation.op.may_write();
                stats.writes += u64::from(is_write);
                let is_linearizable = operation.op.is_linearizable();
                stats.linearizable_reads += u64::from(is_linearizable && !is_write);
                let began = operation.invoke;
                let is_in = |&(begin, end): &(u64, u64)| began >= begin && began <= end;
                stats.in_transition += u64::from(is_linearizable && windows.iter().any(is_in));
                latencies.push(operation.returned - operation.invoke);
            }
            Outcome::Failed => stats.failed += 1,
            Outcome::Indeterminate => {
                stats.indeterminate += 1;
                if operation.op.may_write() {
                    interrupted.insert((operation.node, operation.incarnation.0));
                }
            }
        }
        if let Some(error) = &operation.error {
            *stats.errors.entry(normalize_error(error)).or_default() += 1;
        }
    }
    stats.interrupted = interrupted.len() as u64;
    stats.rate = ratio(stats.ok, config.seconds);
    stats.watch = watch(history);
    latencies.sort_unstable();
    stats.p50_ms = milliseconds(percentile(&latencies, 50));
    stats.p99_ms = milliseconds(percentile(&latencies, 99));
    for fault in history.faults.iter().filter(|fault| fault.injected) {
        *stats.faults.entry(fault.kind.clone()).or_default() += 1;
        let since = |moment: Option<u64>| {
            moment.map(|moment| milliseconds(moment.saturating_sub(fault.end)))
        };
        stats.recoveries_ms.extend(since(fault.recovered));
        stats.convergences_ms.extend(since(fault.converged));
        let unavailable_from = minority::unavailable_from(config, fault);
        // Only count requests that had time to complete before the partition healed.
        let is_due = |operation: &&Operation| {
            operation.invoke > unavailable_from && operation.invoke + FAIL_FAST_NS <= fault.end
        };
        for operation in minority::requests(history, fault).filter(is_due) {
            stats.minority.requests += 1;
            let took = operation.returned - operation.invoke;
            let error = operation.error.as_deref().unwrap_or_default();
            let is_fast_failure = operation.outcome != Outcome::Ok && took <= FAIL_FAST_NS;
            stats.minority.timed_out += u64::from(error.starts_with("no response"));
            stats.minority.failed_fast += u64::from(is_fast_failure);
        }
    }
    stats.gaps = gaps.into_iter().map(|(gap, _)| gap).collect();
    stats
}

fn watch(history: &History) -> Watch {
    let record = &history.watch;
    let mut watch = Watch {
        watchers: record.watchers.len() as u64,
        resumed: record
            .watchers
            .iter()
            .filter(|watcher| watcher.resumes.is_some())
            .count() as u64,
        events: record.count(),
        ..Watch::default()
    };
    for delivery in &record.deliveries {
        match delivery.kind {
            ResponseKind::Fragment => watch.fragments += 1,
            ResponseKind::Empty => watch.progress += 1,
            ResponseKind::Cancelled(1..) => watch.compacted += 1,
            _ => {}
        }
    }
    watch
}

fn gap(history: &History, fault: &Fault) -> (Gap, Option<u64>) {
    let writes = history.operations.iter().filter(|operation| {
        operation.outcome == Outcome::Ok
            && operation.op.may_write()
            && operation.invoke >= fault.begin
    });
    let first = writes.map(|operation| operation.returned).min();
    // A later write succeeded only because the fault was healed.
    let first = first.filter(|&first| first <= fault.end);
    let gap = Gap {
        kind: fault.kind.clone(),
        at_s: super::seconds(fault.begin),
        ms: first.map(|first| milliseconds(first - fault.begin)),
    };
    (gap, first)
}

/// Returns a percentile of sorted values, or 0 if there are none.
pub(crate) fn percentile<T: Copy + Default>(sorted: &[T], percent: usize) -> T {
    let last = sorted.len().saturating_sub(1);
    sorted
        .get(last * percent / 100)
        .copied()
        .unwrap_or_default()
}

/// Masks addresses, which vary between runs, so that equal errors are counted together.
fn normalize_error(error: &str) -> String {
    if !error.contains("://") {
        return error.chars().take(120).collect();
    }
    let mut masked = String::new();
    for c in error.chars().take(90) {
        let c = if c.is_ascii_digit() { '0' } else { c };
        if !(c == '0' && masked.ends_with('0')) {
            masked.push(c);
        }
    }
    masked
}

#[allow(clippy::cast_precision_loss, reason = "only used for display")]
fn milliseconds(nanoseconds: u64) -> f64 {
    (nanoseconds / 1_000) as f64 / 1e3
}

#[allow(clippy::cast_precision_loss, reason = "only used for display")]
fn ratio(count: u64, seconds: u64) -> f64 {
    count as f64 / seconds.max(1) as f64
}
