//! The Prometheus metrics of the API server.

use std::time::Duration;

use holdfast_machinery::auth::Attributes;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGauge, Opts};

pub(crate) struct Metrics {
    requests: IntCounterVec,
    request_durations: HistogramVec,
    pub(crate) decoded_peak_bytes: IntGauge,
}

impl Metrics {
    pub(crate) fn register(registry: &prometheus::Registry) -> prometheus::Result<Self> {
        let labels = ["verb", "group", "resource", "subresource", "code"];
        let requests = Opts::new(
            "apiserver_request_total",
            "Requests to the Kubernetes API, by verb, resource and HTTP status code.",
        );
        let durations = HistogramOpts::new(
            "apiserver_request_duration_seconds",
            "Latency of requests to the Kubernetes API, until the response headers are sent.",
        )
        .buckets(vec![
            0.001, 0.005, 0.025, 0.1, 0.2, 0.4, 1.0, 2.0, 5.0, 15.0, 30.0,
        ]);
        let metrics = Self {
            requests: IntCounterVec::new(requests, &labels)?,
            request_durations: HistogramVec::new(durations, &labels[..4])?,
            decoded_peak_bytes: IntGauge::new(
                "holdfast_api_decoded_peak_bytes",
                "Peak stored size of the large objects that concurrent writes held in decoded form.",
            )?,
        };
        registry.register(Box::new(metrics.requests.clone()))?;
        registry.register(Box::new(metrics.request_durations.clone()))?;
        registry.register(Box::new(metrics.decoded_peak_bytes.clone()))?;
        Ok(metrics)
    }

    /// Records a request. Verbs are spelled as kube-apiserver's dashboards expect them.
    pub(crate) fn record_request(&self, attrs: &Attributes<'_>, code: &str, elapsed: Duration) {
        let verb = match attrs.verb {
            "get" => "GET",
            "list" => "LIST",
            "watch" => "WATCH",
            "create" => "POST",
            "update" => "PUT",
            "patch" => "PATCH",
            "delete" | "deletecollection" => "DELETE",
            _ => "",
        };
        let labels = [verb, attrs.group, attrs.resource, attrs.subresource, code];
        self.requests.with_label_values(&labels).inc();
        self.request_durations
            .with_label_values(&labels[..4])
            .observe(elapsed.as_secs_f64());
    }
}
