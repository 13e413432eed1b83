//! Counters of each gRPC method, under the names of the Go middleware that etcd uses.

use std::borrow::Borrow;
use std::sync::Arc;
use std::time::Instant;

use holdfast_store::metrics::Registered;
use holdfast_store::raft::node::Node;
use prometheus::{Histogram, IntCounter};
use tonic::Code;

use crate::service::Rpc;

/// The names of the codes in the order of their numbers.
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

/// The counters of one method: no name is looked up on the path of a request.
#[derive(Clone)]
pub struct GrpcMethod {
    started: IntCounter,
    messages_received: IntCounter,
    messages_sent: IntCounter,
    bytes_received: IntCounter,
    bytes_sent: IntCounter,
    handled: Arc<[IntCounter; CODES.len()]>,
    handling: Option<Histogram>,
}

/// A call that has begun. Its end is always counted: a call that is dropped was canceled.
pub struct GrpcCall<M: Borrow<GrpcMethod>> {
    /// None once the end is counted.
    method: Option<M>,
    began: Option<Instant>,
}

impl<M: Borrow<GrpcMethod>> GrpcCall<M> {
    /// The call ended with a code; only the first end counts.
    pub fn ended(&mut self, code: Code) {
        if let Some(method) = self.method.take() {
            let method = method.borrow();
            method.handled[code as usize].inc();
            if let (Some(handling), Some(began)) = (&method.handling, self.began) {
                handling.observe(began.elapsed().as_secs_f64());
            }
        }
    }
}

impl GrpcCall<&GrpcMethod> {
    /// The same call, now for as long as its answer streams.
    pub fn into_owned(mut self) -> GrpcCall<GrpcMethod> {
        GrpcCall {
            method: self.method.take().cloned(),
            began: self.began,
        }
    }
}

impl<M: Borrow<GrpcMethod>> Drop for GrpcCall<M> {
    fn drop(&mut self) {
        self.ended(Code::Cancelled);
    }
}

impl GrpcMethod {
    /// A call begins.
    pub fn begin(&self) -> GrpcCall<&Self> {
        self.started.inc();
        GrpcCall {
            method: Some(self),
            began: self.handling.is_some().then(Instant::now),
        }
    }

    /// Calls that succeeded.
    pub fn succeeded(&self) -> u64 {
        self.handled[Code::Ok as usize].get()
    }

    /// A message of so many bytes came in.
    pub fn received(&self, bytes: usize) {
        self.messages_received.inc();
        self.bytes_received.inc_by(bytes as u64);
    }

    /// A message of so many bytes went out.
    pub fn sent(&self, bytes: usize) {
        self.sent_many(1, bytes);
    }

    /// Several messages went out; `bytes` is the sum of their lengths.
    pub fn sent_many(&self, messages: usize, bytes: usize) {
        self.messages_sent.inc_by(messages as u64);
        self.bytes_sent.inc_by(bytes as u64);
    }
}

/// The counters of all RPCs, in the order of [`Rpc::ALL`]. Each is shown from the start, at zero.
pub fn methods(new: &Registered<'_>, has_extensive: bool) -> Vec<GrpcMethod> {
    let labels = ["grpc_type", "grpc_service", "grpc_method"];
    let with_code = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
    let started = new.counters("grpc_server_started_total", "Calls begun.", &labels);
    let handled = new.counters(
        "grpc_server_handled_total",
        "Calls ended, by code.",
        &with_code,
    );
    let received = new.counters(
        "grpc_server_msg_received_total",
        "Messages that came in.",
        &labels,
    );
    let sent = new.counters(
        "grpc_server_msg_sent_total",
        "Messages that went out.",
        &labels,
    );
    let bytes_received = new.counter(
        "etcd_network_client_grpc_received_bytes_total",
        "Bytes of messages from clients.",
    );
    let bytes_sent = new.counter(
        "etcd_network_client_grpc_sent_bytes_total",
        "Bytes of messages to clients.",
    );
    let handling = has_extensive.then(|| {
        let buckets = prometheus::DEFAULT_BUCKETS.to_vec();
        new.histograms(
            "grpc_server_handling_seconds",
            "How long calls took.",
            &labels,
            buckets,
        )
    });
    let method = |rpc: &Rpc| {
        let (kind, (service, name)) = (rpc.kind(), rpc.names());
        GrpcMethod {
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

/// Makes each scrape update the total of ranges, which counts `Range` calls and the ranges in transactions.
pub(crate) fn export_range_total(node: &Node, methods: &[GrpcMethod]) {
    let calls = [Rpc::Range, Rpc::RangeStream].map(|rpc| methods[rpc as usize].clone());
    let reader = node.reader().clone();
    node.metrics().refresh_with(move |metrics| {
        let calls: u64 = calls.iter().map(GrpcMethod::succeeded).sum();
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
        call.ended(Code::OutOfRange);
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

    /// The names in the alerting rules that the etcd project publishes.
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
        call.ended(Code::InvalidArgument);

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
