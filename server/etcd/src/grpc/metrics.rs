//! Per-method gRPC metrics, with the names of the Go middleware that etcd uses.

use std::borrow::Borrow;
use std::sync::Arc;
use std::time::Instant;

use holdfast_store::Store;
use holdfast_store::metrics::Registrar;
use prometheus::{Histogram, IntCounter};
use tonic::Code;

use super::Rpc;

/// The names of the status codes, indexed by code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The metrics of one method, resolved in advance to keep label lookups off the request path.
#[derive(Clone)]
pub struct MethodMetrics {
    started: IntCounter,
    messages_received: IntCounter,
    messages_sent: IntCounter,
    bytes_received: IntCounter,
    bytes_sent: IntCounter,
    handled: Arc<[IntCounter; CODES.len()]>,
    handling: Option<Histogram>,
}

/// Tracks a call in progress. A call that is dropped before it finishes is recorded as canceled.
pub struct CallMetrics<M: Borrow<MethodMetrics>> {
    /// `None` once the call is recorded.
    method: Option<M>,
    started_at: Option<Instant>,
}

impl<M: Borrow<MethodMetrics>> CallMetrics<M> {
    /// Records the status code of the call. Later invocations have no effect.
    pub fn finish(&mut self, code: Code) {
        if let Some(method) = self.method.take() {
            let method = method.borrow();
            method.handled[code as usize].inc();
            if let (Some(handling), Some(started_at)) = (&method.handling, self.started_at) {
                handling.observe(started_at.elapsed().as_secs_f64());
            }
        }
    }
}

impl CallMetrics<&MethodMetrics> {
    /// Converts to an owned tracker, which can live as long as a streaming response.
    pub fn into_owned(mut self) -> CallMetrics<MethodMetrics> {
        CallMetrics {
            method: self.method.take().cloned(),
            started_at: self.started_at,
        }
    }
}

impl<M: Borrow<MethodMetrics>> Drop for CallMetrics<M> {
    fn drop(&mut self) {
        self.finish(Code::Cancelled);
    }
}

impl MethodMetrics {
    /// Records the start of a call.
    pub fn begin(&self) -> CallMetrics<&Self> {
        self.started.inc();
        CallMetrics {
            method: Some(self),
            started_at: self.handling.is_some().then(Instant::now),
        }
    }

    /// The number of successful calls.
    pub fn succeeded(&self) -> u64 {
        self.handled[Code::Ok as usize].get()
    }

    /// Records a received message.
    pub fn received(&self, bytes: usize) {
        self.messages_received.inc();
        self.bytes_received.inc_by(bytes as u64);
    }

    /// Records a sent message.
    pub fn sent(&self, bytes: usize) {
        self.sent_batch(1, bytes);
    }

    /// Records several sent messages with a total size of `bytes`.
    pub fn sent_batch(&self, messages: usize, bytes: usize) {
        self.messages_sent.inc_by(messages as u64);
        self.bytes_sent.inc_by(bytes as u64);
    }
}

/// Registers the metrics of all RPCs, initialized to zero, and returns them in the order of [`Rpc::ALL`].
pub fn methods(registrar: &Registrar<'_>, has_extensive_metrics: bool) -> Vec<MethodMetrics> {
    let labels = ["grpc_type", "grpc_service", "grpc_method"];
    let with_code = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
    let started = registrar.counters(
        "grpc_server_started_total",
        "Total number of RPCs started on the server.",
        &labels,
    );
    let handled = registrar.counters(
        "grpc_server_handled_total",
        "Total number of RPCs completed on the server, by code.",
        &with_code,
    );
    let received = registrar.counters(
        "grpc_server_msg_received_total",
        "Total number of gRPC messages received.",
        &labels,
    );
    let sent = registrar.counters(
        "grpc_server_msg_sent_total",
        "Total number of gRPC messages sent.",
        &labels,
    );
    let bytes_received = registrar.counter(
        "etcd_network_client_grpc_received_bytes_total",
        "Bytes of messages from clients.",
    );
    let bytes_sent = registrar.counter(
        "etcd_network_client_grpc_sent_bytes_total",
        "Bytes of messages to clients.",
    );
    let handling = has_extensive_metrics.then(|| {
        let buckets = prometheus::DEFAULT_BUCKETS.to_vec();
        registrar.histograms(
            "grpc_server_handling_seconds",
            "Latency of RPCs handled by the server.",
            &labels,
            buckets,
        )
    });
    let method = |rpc: &Rpc| {
        let (kind, (service, name)) = (rpc.kind(), rpc.names());
        MethodMetrics {
            started: started.with_label_values(&[kind, service, name]),
            messages_received: received.with_label_values(&[kind, service, name]),
            messages_sent: sent.with_label_values(&[kind, service, name]),
            bytes_received: bytes_received.clone(),
            bytes_sent: bytes_sent.clone(),
            handled: Arc::new(
                CODES.map(|code| handled.with_label_values(&[kind, service, name, code])),
            ),
            handling: handling
                .as_ref()
                .map(|handling| handling.with_label_values(&[kind, service, name])),
        }
    };
    Rpc::ALL.iter().map(method).collect()
}

/// Updates the range total on every scrape. It counts `Range` calls and the ranges in transactions.
pub(crate) fn export_range_total(store: &Store, methods: &[MethodMetrics]) {
    let calls = [Rpc::Range, Rpc::RangeStream].map(|rpc| methods[rpc as usize].clone());
    let reader = store.reader().clone();
    store.metrics().refresh_with(move |metrics| {
        let calls: u64 = calls.iter().map(MethodMetrics::succeeded).sum();
        let in_txns = reader.view().operations.ranges + metrics.reads.lock().ranges;
        holdfast_store::metrics::advance(&metrics.ranges, calls + in_txns);
    });
}

#[cfg(test)]
mod tests {
    use holdfast_store::metrics::Metrics;

    use super::*;

    #[test]
    fn a_call_is_counted_once_at_its_end_and_as_canceled_if_it_is_dropped() {
        let method = &methods(&Metrics::new().registrar(), false)[Rpc::Put as usize];
        let codes = || method.handled.each_ref().map(IntCounter::get);
        let mut call = method.begin();
        assert_eq!((method.started.get(), codes().iter().sum()), (1, 0));
        call.finish(Code::OutOfRange);
        drop(call);
        assert_eq!(codes()[Code::OutOfRange as usize], 1);
        let streaming = method.begin().into_owned();
        assert_eq!(codes().iter().sum::<u64>(), 1);
        drop(streaming);
        assert_eq!(codes()[Code::Cancelled as usize], 1);
        assert_eq!(codes().iter().sum::<u64>(), 2);
    }

    #[test]
    fn codes_are_in_the_order_of_their_numbers() {
        for (number, name) in CODES.iter().enumerate() {
            let code = Code::from_i32(i32::try_from(number).unwrap());
            let ours = name.to_lowercase().replace("canceled", "cancelled");
            assert_eq!(ours, format!("{code:?}").to_lowercase());
        }
    }

    /// The metrics used by the alerting rules that the etcd project publishes.
    const ALERTED: &[&str] = &[
        "etcd_server_has_leader",
        "etcd_server_leader_changes_seen_total",
        "grpc_server_handled_total",
        "grpc_server_handling_seconds_bucket",
        "etcd_network_peer_sent_failures_total",
        "etcd_network_peer_round_trip_time_seconds_bucket",
        "etcd_server_proposals_failed_total",
        "etcd_disk_wal_fsync_duration_seconds_bucket",
        "etcd_disk_backend_commit_duration_seconds_bucket",
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "etcd_server_quota_backend_bytes",
    ];

    #[test]
    fn every_metric_that_etcds_alerts_use_is_served() {
        let metrics = Metrics::new();
        methods(&metrics.registrar(), true);
        metrics.peer_sent_failures.with_label_values(&["b"]).inc();
        metrics
            .peer_round_trip
            .with_label_values(&["b"])
            .observe(0.01);
        let text = metrics.render();
        for name in ALERTED {
            assert!(text.lines().any(|line| line.starts_with(name)), "{name}");
        }
    }

    #[test]
    fn grpc_metrics_start_at_zero_and_count_calls() {
        let metrics = Metrics::new();
        let methods = methods(&metrics.registrar(), false);
        let labels = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
        let started = format!("grpc_server_started_total{{{labels}}}");
        assert!(metrics.render().contains(&format!("{started} 0\n")));

        let put = &methods[Rpc::Put as usize];
        let mut call = put.begin();
        put.received(10);
        put.sent(20);
        call.finish(Code::InvalidArgument);

        let text = metrics.render();
        assert!(text.contains(&format!("{started} 1\n")));
        let handled = r#"grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#;
        assert!(text.contains(handled));
        assert!(text.contains(&format!("grpc_server_msg_received_total{{{labels}}} 1\n")));
        assert!(text.contains(&format!("grpc_server_msg_sent_total{{{labels}}} 1\n")));
        assert!(text.contains("etcd_network_client_grpc_received_bytes_total 10\n"));
        assert!(text.contains("etcd_network_client_grpc_sent_bytes_total 20\n"));
        assert!(
            !text.contains("grpc_server_handling_seconds"),
            "only with extensive metrics"
        );
    }
}
