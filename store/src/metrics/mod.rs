//! The metrics of a node, under the names that etcd's alerts and dashboards use.
//!
//! Metrics that are specific to etcd's internals or to Go are omitted. The request path touches only relaxed atomics.
//! All other values are read at scrape time.

mod process;

use std::time::Duration;

use holdfast_state::OperationCounts;
use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, TextEncoder,
};

use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION, HOLDFAST_VERSION};

/// The content type of [`Metrics::render`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

type Refresh = dyn Fn(&Metrics) + Send + Sync;

/// Declares [`Metrics`]. Each row is a field, and the call of [`Registrar`] that creates it. Its help text is its documentation.
macro_rules! metrics {
    ($($field:ident: $type:ty = $create:ident($name:literal, $help:literal $(, $more:expr)*);)*) => {
        /// All metrics of one node, in their own registry.
        pub struct Metrics {
            registry: Registry,
            process: process::Process,
            refresh: Mutex<Vec<Box<Refresh>>>,
            /// Operations that did not go through the log. A scrape adds them to the counters of operations.
            pub reads: Mutex<OperationCounts>,
            $(#[doc = $help] pub $field: $type,)*
        }

        fn register(registry: Registry) -> Metrics {
            let new = Registrar(&registry);
            Metrics {
                process: process::Process::new(&new),
                refresh: Mutex::default(),
                reads: Mutex::default(),
                $($field: new.$create($name, $help $(, $more)*),)*
                registry,
            }
        }
    };
}

metrics! {
    wal_fsync: Histogram = histogram("etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.");
    backend_commit: Histogram = histogram("etcd_disk_backend_commit_duration_seconds",
        "The latency distributions of commit called by backend.");

    has_leader: IntGauge = gauge("etcd_server_has_leader", "Whether a leader exists. 1 is existence.");
    superseded: IntGauge = gauge("holdfast_cluster_superseded",
        "Whether an unauthenticated peer has reported that a recovery or a restore superseded this cluster. 1 if so.");
    is_leader: IntGauge = gauge("etcd_server_is_leader", "Whether this member is the leader. 1 if it is.");
    is_learner: IntGauge = gauge("etcd_server_is_learner", "Whether this member is a learner. 1 if it is.");
    leader_changes: IntCounter = counter("etcd_server_leader_changes_seen_total", "The number of leader changes seen.");
    proposals_committed: IntGauge = gauge("etcd_server_proposals_committed_total", "The newest committed index.");
    proposals_applied: IntGauge = gauge("etcd_server_proposals_applied_total", "The newest applied index.");
    proposals_pending: IntGauge = gauge("etcd_server_proposals_pending", "The current number of pending proposals.");
    proposals_failed: IntCounter = counter("etcd_server_proposals_failed_total", "The total number of failed proposals.");
    quota_bytes: IntGauge = gauge("etcd_server_quota_backend_bytes", "The configured size limit of the database.");
    health_success: IntCounter = counter("etcd_server_health_success", "Health checks that passed.");
    health_failures: IntCounter = counter("etcd_server_health_failures", "Health checks that failed.");
    health_check: IntGaugeVec = gauges("etcd_server_healthcheck",
        "Whether a health check passed the last time.", &["type", "name"]);
    health_checks: IntCounterVec = counters("etcd_server_healthchecks_total",
        "Health checks, by their result.", &["type", "name", "status"]);

    alarms: IntGaugeVec = gauges("etcd_debugging_server_alarms",
        "1 for each active alarm, by member and type.", &["server_id", "alarm_type"]);
    defrag_inflight: IntGauge = gauge("etcd_disk_defrag_inflight", "1 while the database is being defragmented.");
    defrag_duration: Histogram = histogram("etcd_disk_backend_defrag_duration_seconds",
        "The latency distribution of defragmentations.");
    disk_free: IntGaugeVec = gauges("holdfast_disk_free_bytes", "Free disk space in bytes, by volume.", &["volume"]);
    disk_needed: IntGaugeVec = gauges("holdfast_disk_needed_bytes",
        "Free disk space in bytes that is required for writes to be accepted, by volume.", &["volume"]);

    db_size: IntGauge = gauge("etcd_mvcc_db_total_size_in_bytes", "The size of the database in bytes.");
    db_size_in_use: IntGauge = gauge("etcd_mvcc_db_total_size_in_use_in_bytes",
        "The size of the live data in the database in bytes.");
    keys: IntGauge = gauge("etcd_debugging_mvcc_keys_total", "Live keys.");
    current_revision: IntGauge = gauge("etcd_debugging_mvcc_current_revision", "The newest revision.");
    compact_revision: IntGauge = gauge("etcd_debugging_mvcc_compact_revision", "The oldest readable revision.");
    compaction_keys: IntCounter = counter("etcd_debugging_mvcc_db_compaction_keys_total",
        "Versions that compaction has removed.");
    compaction_last: IntGauge = gauge("etcd_debugging_mvcc_db_compaction_last", "The Unix time of the last database compaction.");
    compaction_pause: Histogram = histogram_with_buckets("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
        "The duration of compaction steps in milliseconds.", exponential(1.0, 12));
    compaction_total: Histogram = histogram_with_buckets("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
        "The duration of compactions in milliseconds.", exponential(100.0, 14));
    compaction_horizon: IntGauge = gauge("holdfast_compaction_horizon",
        "Superseded versions before this revision may be dropped: they are durably compacted and have no readers.");
    compaction_collected: IntGauge = gauge("holdfast_compaction_swept",
        "Compacted versions before this revision have been removed.");

    puts: IntCounter = counter("etcd_mvcc_put_total", "Puts executed by this member.");
    ranges: IntCounter = counter("etcd_mvcc_range_total", "Ranges executed by this member.");
    deletes: IntCounter = counter("etcd_mvcc_delete_total", "Range deletes executed by this member.");
    txns: IntCounter = counter("etcd_mvcc_txn_total", "Transactions of more than one operation executed by this member.");

    leases_granted: IntCounter = counter("etcd_debugging_lease_granted_total", "Leases granted since this member started.");
    leases_revoked: IntCounter = counter("etcd_debugging_lease_revoked_total",
        "Leases that ended since this member started, because they were revoked or expired.");
    leases_renewed: IntCounter = counter("etcd_debugging_lease_renewed_total", "Leases renewed by this member as leader.");
    leases_expired: IntCounter = counter("etcd_debugging_server_lease_expired_total", "Leases expired by this member as leader.");
    lock_queue_scans: IntCounter = counter("holdfast_lock_queue_scans_total",
        "Scans of a long lock or election queue, which run outside the connection threads.");

    watch_streams: IntGauge = gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams.");
    watchers: IntGauge = gauge("etcd_debugging_mvcc_watcher_total", "Watchers of all streams.");
    slow_watchers: IntGauge = gauge("etcd_debugging_mvcc_slow_watcher_total", "Unsynced slow watchers.");
    events: IntCounter = counter("etcd_debugging_mvcc_events_total", "Events queued for watchers.");

    scrub_bytes: IntCounter = counter("holdfast_scrub_bytes_total", "Bytes verified by the background scrub.");
    scrub_passes: IntCounter = counter("holdfast_scrub_passes_total", "Completed passes of the background scrub.");
    scrub_last_pass: IntGauge = gauge("holdfast_scrub_last_pass_timestamp_seconds",
        "The Unix time at which the last scrub pass finished.");

    peer_sent_failures: IntCounterVec = counters("etcd_network_peer_sent_failures_total",
        "Sends to a peer that failed.", &["To"]);
    peer_round_trip: HistogramVec = histograms("etcd_network_peer_round_trip_time_seconds",
        "Round trips to a peer.", &["To"], exponential(0.0001, 16));
    peer_sent_bytes: IntCounterVec = counters("etcd_network_peer_sent_bytes_total", "Bytes of requests to a peer.", &["To"]);
    peer_received_bytes: IntCounterVec = counters("etcd_network_peer_received_bytes_total",
        "Bytes of requests from a peer.", &["From"]);

    certificates: IntGaugeVec = gauges("holdfast_certificate_expiry_timestamp_seconds",
        "The Unix time at which the certificates in use expire, by file.", &["file"]);

    list_views: IntGauge = gauge("holdfast_list_views", "Views retained for paginated lists.");

    memory: IntGaugeVec = gauges("holdfast_memory_bytes", "Memory use in bytes, by component.", &["part"]);
    memory_budget: IntGaugeVec = gauges("holdfast_memory_budget_bytes", "Memory budget in bytes, by component.", &["part"]);
    engine: IntGaugeVec = gauges("holdfast_engine", "State engine statistics, by name.", &["figure"]);
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates and registers all metrics.
    pub fn new() -> Self {
        let registry = Registry::new();
        let new = Registrar(&registry);
        new.constant(
            "etcd_server_version",
            "Which version is running.",
            "server_version",
            ETCD_VERSION,
        );
        new.constant(
            "etcd_cluster_version",
            "The cluster version.",
            "cluster_version",
            ETCD_CLUSTER_VERSION,
        );
        new.constant(
            "holdfast_version",
            "Which version of Holdfast is running.",
            "version",
            HOLDFAST_VERSION,
        );
        register(registry)
    }

    /// Returns the registry, for the metrics of the layers above the store.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns a helper that creates metrics in the registry.
    pub fn registrar(&self) -> Registrar<'_> {
        Registrar(&self.registry)
    }

    /// Sets the member ID that `etcd_server_id` reports.
    pub fn set_member(&self, member_id: u64) {
        let id = format!("{member_id:x}");
        Registrar(&self.registry).constant("etcd_server_id", "This member's id.", "server_id", &id);
    }

    /// Records a GC step.
    pub(crate) fn record_gc_step(&self, removed: usize, took: Duration) {
        self.compaction_keys.inc_by(removed as u64);
        self.compaction_pause.observe(took.as_secs_f64() * 1e3);
    }

    /// Records a completed GC run.
    pub(crate) fn record_gc_run(&self, took: Duration, wall_ms: u64) {
        self.compaction_total.observe(took.as_secs_f64() * 1e3);
        set(&self.compaction_last, wall_ms / 1000);
    }

    /// Adds a function that updates gauges at each scrape.
    pub fn refresh_with(&self, refresh: impl Fn(&Self) + Send + Sync + 'static) {
        self.refresh.lock().push(Box::new(refresh));
    }

    /// Drops the functions added with [`Metrics::refresh_with`], and everything that they hold.
    pub fn clear_refreshers(&self) {
        self.refresh.lock().clear();
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        // Hold the lock, because concurrent scrapes would advance a counter twice.
        for refresh in &*self.refresh.lock() {
            refresh(self);
        }
        self.process.refresh();
        let mut text = String::new();
        if let Err(error) = TextEncoder::new().encode_utf8(&self.registry.gather(), &mut text) {
            tracing::warn!(%error, "cannot encode the metrics");
        }
        text
    }
}

/// Advances a counter to a total that is tracked elsewhere.
pub fn advance(counter: &IntCounter, to: u64) {
    counter.inc_by(to.saturating_sub(counter.get()));
}

/// Sets a gauge to an unsigned value.
pub(crate) fn set(gauge: &IntGauge, to: u64) {
    gauge.set(i64::try_from(to).unwrap_or(i64::MAX));
}

/// Returns bucket bounds that double from `start`.
fn exponential(start: f64, count: usize) -> Vec<f64> {
    std::iter::successors(Some(start), |bound| Some(bound * 2.0))
        .take(count)
        .collect()
}

/// Creates and registers metrics. Names and labels are literals, so this cannot fail.
pub struct Registrar<'a>(&'a Registry);

impl Registrar<'_> {
    fn add<C: Collector + Clone + 'static>(&self, metric: prometheus::Result<C>) -> C {
        let metric = metric.expect("the name and labels are valid");
        self.0
            .register(Box::new(metric.clone()))
            .expect("each metric is registered once");
        metric
    }

    /// Registers a counter.
    pub fn counter(&self, name: &str, help: &str) -> IntCounter {
        self.add(IntCounter::new(name, help))
    }

    /// Registers a gauge.
    pub fn gauge(&self, name: &str, help: &str) -> IntGauge {
        self.add(IntGauge::new(name, help))
    }

    /// Registers a counter with labels.
    pub fn counters(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        self.add(IntCounterVec::new(Opts::new(name, help), labels))
    }

    fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        self.add(IntGaugeVec::new(Opts::new(name, help), labels))
    }

    /// Registers a histogram with the buckets of etcd's disk histograms: 1 ms to 8 s.
    fn histogram(&self, name: &str, help: &str) -> Histogram {
        self.histogram_with_buckets(name, help, exponential(0.001, 14))
    }

    fn histogram_with_buckets(&self, name: &str, help: &str, buckets: Vec<f64>) -> Histogram {
        self.add(Histogram::with_opts(
            HistogramOpts::new(name, help).buckets(buckets),
        ))
    }

    /// Registers a histogram with labels.
    pub fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: Vec<f64>,
    ) -> HistogramVec {
        self.add(HistogramVec::new(
            HistogramOpts::new(name, help).buckets(buckets),
            labels,
        ))
    }

    /// Registers an info gauge, which is always 1. If it is registered twice, the first one is kept.
    fn constant(&self, name: &str, help: &str, label: &str, value: &str) {
        let gauge = IntGauge::with_opts(Opts::new(name, help).const_label(label, value));
        let gauge = gauge.expect("the name and label are valid");
        gauge.set(1);
        let _ = self.0.register(Box::new(gauge));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scrape_refreshes_the_metrics() {
        let metrics = Metrics::new();
        metrics.refresh_with(|metrics| {
            advance(&metrics.leader_changes, 3);
            set(&metrics.db_size, 42);
        });
        metrics.set_member(0xab);
        for _ in 0..2 {
            let text = metrics.render();
            assert!(text.contains("\netcd_server_leader_changes_seen_total 3\n"));
            assert!(text.contains("\netcd_mvcc_db_total_size_in_bytes 42\n"));
            assert!(text.contains("\netcd_server_id{server_id=\"ab\"} 1\n"));
        }
    }
}
