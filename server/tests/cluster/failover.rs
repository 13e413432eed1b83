//! What clients notice when another member fails or restarts, and what a member without a quorum serves.

use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use holdfast_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use holdfast_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, StatusRequest};
use holdfast_testkit::raw::Client;
use holdfast_testkit::{Cluster, NAMES, eventually, eventually_async, http};
use rustix::process::Signal;
use tokio::task::{JoinSet, block_in_place};

use crate::cluster::clients::Clients as _;

const COUNTER: &str = "counter";

/// Clients that put one key, so that its version counts their writes. None of their requests may fail.
#[derive(Default)]
struct Writers {
    tasks: JoinSet<()>,
    acknowledged: Arc<AtomicI64>,
    is_done: Arc<AtomicBool>,
}

impl Writers {
    async fn start(cluster: &Cluster, avoided: usize) -> Self {
        let mut writers = Self::default();
        for index in (0..12)
            .map(|writer| writer % 3)
            .filter(|index| *index != avoided)
        {
            let (client, acknowledged, is_done) = (
                cluster.client(index).await,
                writers.acknowledged.clone(),
                writers.is_done.clone(),
            );
            writers.tasks.spawn(async move {
                while !is_done.load(Ordering::Relaxed) {
                    client.put(COUNTER, "").await.unwrap();
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                    client.get(COUNTER).await.unwrap();
                }
            });
        }
        writers.progress().await;
        writers
    }

    async fn progress(&self) {
        let count = || self.acknowledged.load(Ordering::Relaxed);
        let goal = count() + 50;
        eventually_async("more writes", async || count() >= goal).await;
    }

    /// Returns the number of writes.
    async fn stop(self) -> i64 {
        self.progress().await;
        self.is_done.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        self.acknowledged.load(Ordering::Relaxed)
    }
}

async fn version(client: &Client) -> i64 {
    client.get(COUNTER).await.unwrap().unwrap().version
}

async fn grant(client: &Client) -> i64 {
    let request = LeaseGrantRequest { id: 0, ttl: 600 };
    LeaseClient::new(client.channel())
        .lease_grant(request)
        .await
        .unwrap()
        .into_inner()
        .id
}

fn holdfast(arguments: &[&str]) -> Output {
    Command::new(holdfast_testkit::holdfast())
        .args(arguments)
        .output()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_write_succeeds_once_when_the_leader_is_killed_or_hangs() {
    let mut cluster = Cluster::new(3).started();
    let mut writes = 0;
    for signal in [Signal::KILL, Signal::STOP, Signal::KILL] {
        let leader = block_in_place(|| cluster.leader());
        let client = cluster.client((leader + 1) % 3).await;
        let (id, writers) = (grant(&client).await, Writers::start(&cluster, leader).await);
        let mut watch = client.stream_with_leader("after").await.unwrap();
        cluster.node(leader).signal(signal);
        let requests = stream::iter([LeaseKeepAliveRequest { id }]);
        let renewals = LeaseClient::new(client.channel())
            .lease_keep_alive(requests)
            .await;
        assert!(
            renewals
                .unwrap()
                .into_inner()
                .message()
                .await
                .unwrap()
                .unwrap()
                .ttl
                > 0
        );
        writes += writers.stop().await;
        assert_eq!(version(&client).await, writes);
        client.put("after", "").await.unwrap();
        while watch.next().await.unwrap().events.is_empty() {}
        cluster.kill(leader);
        block_in_place(|| cluster.restart(leader));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_fails_no_request_on_the_etcd_port() {
    let mut cluster = Cluster::new(3).started();
    let mut writes = 0;
    for index in 0..3 {
        cluster.move_leader(index).await;
        let (client, writers) = (
            cluster.client(index).await,
            Writers::start(&cluster, index).await,
        );
        let requests = stream::iter([LeaseKeepAliveRequest {
            id: grant(&client).await,
        }])
        .chain(stream::pending());
        let mut renewals = LeaseClient::new(client.channel())
            .lease_keep_alive(requests)
            .await
            .unwrap()
            .into_inner();
        renewals.message().await.unwrap();
        let node = cluster.nodes[index].take().unwrap();
        node.signal(Signal::TERM);
        assert_eq!(
            renewals.message().await.unwrap_err().message(),
            "etcdserver: server stopped"
        );
        drop((renewals, client));
        let (code, log) = block_in_place(|| node.wait());
        assert!(
            code == Some(0) && !log.concat().contains("did not finish in time"),
            "{log:#?}"
        );
        block_in_place(|| cluster.restart(index));
        writes += writers.stop().await;
    }
    assert_eq!(version(&cluster.client(0).await).await, writes);
}

#[tokio::test]
async fn a_member_that_starts_without_a_quorum_serves_status_and_backups() {
    let mut cluster = Cluster::new(3).election_timeout(500).started();
    cluster.put(0, "key", "value").await;
    (0..3).for_each(|index| cluster.kill(index));
    let socket = cluster.dir.path().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&socket).unwrap();
    systemd
        .set_read_timeout(Some(holdfast_testkit::TIMEOUT))
        .unwrap();
    let notification = || {
        let mut buffer = [0; 1024];
        let length = systemd.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    cluster.nodes[0] = Some(cluster.launch_with_wrapper(
        &["env", &format!("NOTIFY_SOCKET={}", socket.display())],
        0,
        &[],
    ));
    let (client, endpoint) = (
        async || cluster.client(0).await,
        cluster.clients[0].trim_start_matches("http://").to_owned(),
    );
    let names_the_others = |text: &str| {
        NAMES[1..]
            .iter()
            .all(|name| text.contains(&format!("{name} (http")))
    };

    let ready = notification();
    assert!(
        ready.starts_with("READY=1\nSTATUS=") && names_the_others(&ready),
        "{ready}"
    );
    let status = client()
        .await
        .maintenance()
        .status(StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert!(names_the_others(&status.errors.concat()), "{status:?}");
    let readyz = http::get(&endpoint, "/readyz");
    assert!(
        readyz.status == 503 && names_the_others(&readyz.body),
        "{}",
        readyz.body
    );
    assert_eq!(
        ["/livez", "/metrics"].map(|path| http::get(&endpoint, path).status),
        [200; 2]
    );
    // Its state may be older than what it served before.
    assert_eq!(
        client()
            .await
            .list_serializable("key")
            .await
            .unwrap_err()
            .message(),
        "etcdserver: no leader"
    );
    let snapshot = cluster.dir.path().join("snapshot.db");
    let saved = holdfast(&[
        "snapshot",
        "save",
        "--endpoints",
        &endpoint,
        snapshot.to_str().unwrap(),
    ]);
    assert!(saved.status.success(), "{saved:?}");
    assert!(
        !holdfast(&["status", "--endpoints", &endpoint, "--wait", "300ms"])
            .status
            .success()
    );

    cluster.nodes[1] = Some(cluster.launch(1));
    assert!(
        holdfast(&["status", "--endpoints", &endpoint, "--wait", "1m"])
            .status
            .success()
    );
    assert_eq!(notification(), "STATUS=");
    assert!(cluster.client(0).await.get("key").await.unwrap().is_some());
}

#[tokio::test]
async fn a_dead_member_costs_a_few_log_lines() {
    let mut cluster = Cluster::new(3).started();
    cluster.move_leader(0).await;
    let before = cluster.node(0).logs_containing("").len();
    cluster.kill(1);
    cluster.node(0).wait_for_log("cannot reach a peer");
    // Each write and each heartbeat fails to reach it.
    for _ in 0..50 {
        cluster.put(0, "key", "value").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let lines = cluster.node(0).logs_containing("").split_off(before);
    assert!(lines.len() < 12, "{lines:#?}");
    cluster.restart(1);
    eventually("a line about its return", || {
        !cluster
            .node(0)
            .logs_containing("reachable again")
            .is_empty()
    });
}
