//! A leader whose disk is full or slow lets another member lead, and writes continue.

use holdfast_testkit::disk::Disk;
use holdfast_testkit::fault::Fault;
use holdfast_testkit::{Cluster, eventually_async};

use crate::clients::Clients as _;

/// Writes through the second member until the first member no longer leads.
async fn is_replaced(cluster: &Cluster) {
    let client = cluster.client(1).await;
    eventually_async("another leader", async || {
        let _ = client.put("meanwhile", "value").await;
        cluster.leader() != 0
    })
    .await;
    for place in [1, 2] {
        cluster.put(place, "after", "value").await;
    }
}

#[tokio::test]
async fn a_leader_with_a_full_disk_lets_another_lead() {
    let mut cluster = Cluster::new(3).election_timeout(1000);
    let Some(disk) = Disk::at(cluster.path(0), 3 << 30) else {
        return;
    };
    cluster.start_all();
    cluster.move_leader(0).await;
    cluster.put(1, "before", "value").await;
    disk.leave(8 << 20);
    is_replaced(&cluster).await;
    // The member with the full disk tells its clients why it refuses.
    let refused = cluster.client(0).await.put("here", "value").await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("space"), "{refused}");
    disk.clear();
    cluster.put(0, "here", "value").await;
    cluster.agree().await;
    cluster.nodes.clear();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_slow_disk_lets_another_lead() {
    let mut cluster = Cluster::new(3).started();
    cluster.move_leader(0).await;
    // A new leader opens its connections first, and each one waits for a sync. If the disk were slow already, the others
    // would elect another leader before this one hands over. A write and a read show that the connections are there.
    cluster.put(0, "before", "value").await;
    cluster.agree().await;
    cluster.client(0).await.get("before").await.unwrap();
    let _slow = Fault::new(cluster.node(0), &[], "fdatasync", "delay_enter=3500ms");
    let client = cluster.client(1).await;
    let writes = tokio::spawn(async move {
        loop {
            let _ = client.put("meanwhile", "value").await;
        }
    });
    // The disk counts as slow after ten seconds.
    let line = tokio::task::block_in_place(|| {
        cluster
            .node(0)
            .wait_for_log("handing leadership to another member")
    });
    assert!(
        line.contains("syncs of its disk take longer than an election"),
        "{line}"
    );
    writes.abort();
    is_replaced(&cluster).await;
}
