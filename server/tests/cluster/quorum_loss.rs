//! The errors and metrics of a member that has lost quorum.

use std::process::Command;

use holdfast_testkit::{Cluster, check, etcdctl, eventually, http};

use crate::cluster::clients::Clients as _;

/// Returns the per-peer values of a metric.
fn peer_metric(endpoint: &str, name: &str) -> Vec<f64> {
    let text = http::get(endpoint, "/metrics").body;
    let lines = text.lines().filter_map(|line| line.strip_prefix(name));
    let values = lines.filter_map(|line| line.strip_prefix("{To=")?.rsplit(' ').next());
    values.map(|value| value.parse().unwrap()).collect()
}

#[tokio::test]
async fn without_quorum_etcdctl_prints_a_short_error_and_metrics_show_unreachable_peers() {
    let mut cluster = Cluster::new(3).election_timeout(1000).started();
    cluster.put(0, "key", "value").await;
    let endpoint = cluster.node(0).endpoint.clone();
    let trips = || peer_metric(&endpoint, "etcd_network_peer_round_trip_time_seconds_count");
    eventually("round trip times of both peers", || {
        let trips = trips();
        check(
            trips.len() == 2 && trips.iter().all(|&count| count > 0.0),
            trips,
        )
    });
    let sent = peer_metric(&endpoint, "etcd_network_peer_sent_bytes_total");
    assert!(
        sent.len() == 2 && sent.iter().all(|&bytes| bytes > 0.0),
        "{sent:?}"
    );

    cluster.nodes.truncate(1);
    let read = Command::new(etcdctl())
        .args(["--endpoints", &endpoint, "get", "key"])
        .output()
        .unwrap();
    assert!(!read.status.success());
    let stderr = String::from_utf8(read.stderr).unwrap();
    assert!(stderr.lines().count() < 10, "{stderr}");
    let failed = peer_metric(&endpoint, "etcd_network_peer_sent_failures_total");
    assert!(
        failed.len() == 2 && failed.iter().all(|&count| count > 1.0),
        "{failed:?}"
    );
}
