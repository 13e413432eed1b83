//! Metrics of the Kubernetes API.

use std::time::Duration;

use holdfast_machinery::auth::Action;
use prometheus::{HistogramVec, IntCounterVec, IntGauge};

pub(super) struct ApiMetrics {
    api_requests: IntCounterVec,
    api_durations: HistogramVec,
    pub(super) api_decoded_peak_bytes: IntGauge,
}

impl ApiMetrics {
    pub(super) fn new(new: &holdfast_store::metrics::Registered<'_>) -> Self {
        Self {
            api_requests: new.counters(
                "apiserver_request_total",
                "Requests of the resource API, by what they ask for and by the code of the answer.",
                &["verb", "group", "resource", "subresource", "code"],
            ),
            api_decoded_peak_bytes: new.gauge(
                "holdfast_api_decoded_peak_bytes",
                "The most stored bytes of large objects that writes have held decoded at the same time.",
            ),
            api_durations: new.histograms(
                "apiserver_request_duration_seconds",
                "How long requests of the resource API take until their answer begins.",
                &["verb", "group", "resource", "subresource"],
                vec![0.001, 0.005, 0.025, 0.1, 0.2, 0.4, 1.0, 2.0, 5.0, 15.0, 30.0],
            ),
}
    }

    /// Counts a request of the resource API. The verbs are written as kube-apiserver's dashboards expect them.
    pub(crate) fn api_request(&self, action: &Action<'_>, code: &str, took: Duration) {
        let verb = match action.verb {
            "get" => "GET",
            "list" => "LIST",
            "watch" => "WATCH",
            "create" => "POST",
            "update" => "PUT",
            "patch" => "PATCH",
            "delete" | "deletecollection" => "DELETE",
            _ => "",
        };
        let labels = [
            verb,
            action.group,
            action.resource,
            action.subresource,
            code,
        ];
        self.api_requests.with_label_values(&labels).inc();
        self.api_durations
            .with_label_values(&labels[..4])
            .observe(took.as_secs_f64());
    }
}
