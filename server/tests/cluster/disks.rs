//! A leader with a full or slow disk transfers leadership, and writes continue.

use holdfast_proto::etcd::etcdserverpb::MoveLeaderRequest;
use holdfast_testkit::disk::Disk;
use holdfast_testkit::fault::Fault;
use holdfast_testkit::{Cluster, eventually_async};

use crate::cluster::clients::Clients as _;

/// Writes through the second member until the first member is no longer the leader.
async fn wait_for_new_leader(cluster: &Cluster) {
    let client = cluster.client(1).await;
    eventually_async("another leader", async || {
        let _ = client.put("meanwhile", "value").await;
        cluster.leader() != 0
    })
    .await;
    for index in [1, 2] {
        cluster.put(index, "after", "value").await;
    }
}

#[tokio::test]
async fn leader_with_a_full_disk_transfers_leadership_as_root() {
    let mut cluster = Cluster::new(3).election_timeout(1000);
    let disk = Disk::at(cluster.path(0), 3 << 30);
    cluster.start_all();
    cluster.move_leader(0).await;
    cluster.put(1, "before", "value").await;
    disk.fill_leaving(8 << 20);
    wait_for_new_leader(&cluster).await;
    // The member with the full disk rejects writes with an explanation.
    let rejected = cluster.client(0).await.put("here", "value").await;
    let rejected = rejected.unwrap_err().to_string();
    assert!(rejected.contains("space"), "{rejected}");
    disk.clear();
    cluster.put(0, "here", "value").await;
    cluster.wait_for_consistency().await;
    cluster.nodes.clear();
}

#[tokio::test]
async fn leader_with_a_slow_disk_transfers_leadership_as_root() {
    let mut cluster = Cluster::new(3).started();
    cluster.move_leader(0).await;
    cluster.put(0, "before", "value").await;
    cluster.wait_for_consistency().await;
    let _slow = Fault::new(cluster.node(0), &[], "fdatasync", "delay_enter=3500ms");
    let client = cluster.client(1).await;
    client.put("meanwhile", "value").await.unwrap();
    cluster
        .node(0)
        .wait_for_log("its fsyncs take much longer than those of the other members");
    wait_for_new_leader(&cluster).await;
}

#[tokio::test]
async fn leadership_moves_and_survives_a_kill_when_all_syncs_are_slow_as_root() {
    let mut cluster = Cluster::new(3).election_timeout(1000).started();
    cluster.move_leader(0).await;
    let target_id = cluster.status(1).await.member_id;
    let _slow = [0, 1, 2].map(|index| {
        Fault::new(
            cluster.node(index),
            &[],
            "fsync,fdatasync",
            "delay_enter=200ms",
        )
    });
    cluster
        .client(0)
        .await
        .maintenance()
        .move_leader(MoveLeaderRequest { target_id })
        .await
        .unwrap();
    cluster.kill(1);
    cluster.put(0, "after", "value").await;
}

#[tokio::test]
async fn a_hung_disk_does_not_hold_up_the_shutdown_as_root() {
    let mut cluster = Cluster::new(3).election_timeout(1000).started();
    cluster.move_leader(0).await;
    let _hung = Fault::new(cluster.node(1), &[], "fdatasync", "delay_enter=600s");
    cluster.put(0, "meanwhile", "value").await;
    cluster.node(1).signal(rustix::process::Signal::TERM);
    cluster.node(1).wait_for_log("the shutdown ends without it");
    cluster.node(1).wait_for_log("\"stopped\"");
}
