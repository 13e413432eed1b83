//! The metrics of a controller.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The live metrics of a [`Controller`](super::Controller). Clones share their values.
#[derive(Clone, Debug)]
pub struct Metrics {
    controller: String,
    values: Arc<Mutex<Values>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Values {
    pub(super) is_leader: bool,
    pub(super) queued: usize,
    pub(super) active: usize,
    pub(super) reconciles: u64,
    pub(super) errors: u64,
    pub(super) panics: u64,
    pub(super) time: Duration,
}

impl Metrics {
    pub(super) fn new(controller: &str) -> Metrics {
        Metrics {
            controller: controller.to_owned(),
            values: Arc::default(),
        }
    }

    pub(super) fn values(&self) -> MutexGuard<'_, Values> {
        self.values.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether this process is the leader.
    pub fn is_leader(&self) -> bool {
        self.values().is_leader
    }

    /// The number of names that wait for a reconcile, including those that are requeued for later.
    pub fn queued(&self) -> usize {
        self.values().queued
    }

    /// The number of reconciles in progress.
    pub fn active(&self) -> usize {
        self.values().active
    }

    /// The number of finished reconciles, including the failed ones.
    pub fn reconciles(&self) -> u64 {
        self.values().reconciles
    }

    /// The number of failed reconciles, including those that panicked.
    pub fn errors(&self) -> u64 {
        self.values().errors
    }

    /// The number of reconciles that panicked.
    pub fn panics(&self) -> u64 {
        self.values().panics
    }

    /// The total duration of the finished reconciles.
    pub fn reconcile_time(&self) -> Duration {
        self.values().time
    }

    /// Encodes the metrics of one or more controllers in Prometheus' text format, for a `/metrics` endpoint. The names
    /// start with `controller_`, as in `controller_reconciles_total`, and the label `controller` tells them apart.
    pub fn encode(controllers: &[Metrics]) -> String {
        type Read = fn(&Values) -> f64;
        let families: [(&str, &str, &str, Read); 7] = [
            (
                "is_leader",
                "gauge",
                "Whether this process is the leader.",
                |v| f64::from(u8::from(v.is_leader)),
            ),
            (
                "queue_depth",
                "gauge",
                "Names that wait for a reconcile.",
                |v| v.queued as f64,
            ),
            (
                "active_reconciles",
                "gauge",
                "Reconciles in progress.",
                |v| v.active as f64,
            ),
            ("reconciles_total", "counter", "Finished reconciles.", |v| {
                v.reconciles as f64
            }),
            (
                "reconcile_errors_total",
                "counter",
                "Failed reconciles.",
                |v| v.errors as f64,
            ),
            (
                "reconcile_panics_total",
                "counter",
                "Reconciles that panicked.",
                |v| v.panics as f64,
            ),
            (
                "reconcile_seconds_total",
                "counter",
                "Time spent in reconciles.",
                |v| v.time.as_secs_f64(),
            ),
        ];
        let mut text = String::new();
        for (name, kind, help, read) in families {
            let _ = writeln!(text, "# HELP controller_{name} {help}");
            let _ = writeln!(text, "# TYPE controller_{name} {kind}");
            for metrics in controllers {
                let label = metrics.controller.replace('\\', r"\\");
                let label = label.replace('"', "\\\"").replace('\n', r"\n");
                let value = read(&metrics.values());
                let _ = writeln!(text, "controller_{name}{{controller=\"{label}\"}} {value}");
            }
        }
        text
    }
}

/// Reports leadership until it is dropped, which also happens if the controller's future is.
pub(super) struct Leading<'a>(&'a Metrics);

impl Leading<'_> {
    pub(super) fn new(metrics: &Metrics) -> Leading<'_> {
        metrics.values().is_leader = true;
        Leading(metrics)
    }
}

impl Drop for Leading<'_> {
    fn drop(&mut self) {
        let mut values = self.0.values();
        (values.is_leader, values.queued, values.active) = (false, 0, 0);
    }
}
