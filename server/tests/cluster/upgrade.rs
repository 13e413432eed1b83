//! Rolling upgrades under load: no write is lost and no member crashes.
//!
//! With `HOLDFAST_NEXT_VERSION`, the binary simulates the next version. Once the cluster's feature level allows it,
//! that version writes a command that the current one does not know.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_state::FEATURE_LEVEL;
use holdfast_testkit::raw::Keys;
use holdfast_testkit::{Cluster, NAMES, Node, eventually_async};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::cluster::clients::Clients as _;
use crate::cluster::members::retry_etcdctl;

/// The command prefix that runs the binary as the next version.
pub(crate) const NEXT_VERSION: &[&str] = &["env", "HOLDFAST_NEXT_VERSION=1"];
/// The command prefix for the current version.
const CURRENT_VERSION: &[&str] = &[];

/// Background writers, one per member.
struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<Vec<String>>>,
}

#[derive(Default)]
struct Shared {
    endpoints: Vec<String>,
    acknowledged: AtomicUsize,
    is_stopped: AtomicBool,
}

/// Writes keys sequentially through one member. Returns the acknowledged keys.
async fn write(index: usize, shared: Arc<Shared>) -> Vec<String> {
    let (mut acknowledged, mut attempted) = (Vec::new(), 0);
    let is_stopped = || shared.is_stopped.load(Ordering::Relaxed);
    while !is_stopped() {
        let endpoint = shared.endpoints[index].clone();
        if let Ok(client) = holdfast_testkit::raw::connect(endpoint).await {
            while !is_stopped() {
                attempted += 1;
                let key = format!("{index}/{attempted}");
                // A failed write may still have been applied, so the next one uses a new key.
                if client.put(key.clone(), "value").await.is_err() {
                    break;
                }
                acknowledged.push(key);
                shared.acknowledged.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    acknowledged
}

impl Load {
    fn start(cluster: &Cluster) -> Self {
        let shared = Arc::new(Shared {
            endpoints: cluster.clients.clone(),
            ..Shared::default()
        });
        let writers = (0..NAMES.len()).map(|index| tokio::spawn(write(index, shared.clone())));
        Self {
            writers: writers.collect(),
            shared,
        }
    }

    /// Stops the writers and asserts that every member has every acknowledged write.
    async fn assert_no_data_loss(self, cluster: &mut Cluster) {
        let acknowledged = || self.shared.acknowledged.load(Ordering::Relaxed);
        eventually_async("100 acknowledged writes", async || acknowledged() >= 100).await;
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let mut acknowledged = Vec::new();
        for writer in self.writers {
            acknowledged.extend(writer.await.unwrap());
        }
        cluster.wait_for_consistency().await;
        for (index, name) in NAMES.iter().enumerate() {
            let client = cluster.client(index).await;
            let found = client.list_serializable(Keys::all()).await.unwrap();
            let found: BTreeSet<_> = found.kvs.into_iter().map(|kv| kv.key).collect();
            let is_lost = |key: &&String| !found.contains(key.as_bytes());
            let lost: Vec<_> = acknowledged.iter().filter(is_lost).collect();
            assert!(lost.is_empty(), "{name} lacks {lost:?}");
        }
    }
}

/// Stops a member, gracefully or with SIGKILL, and restarts it as the given version.
fn replace(cluster: &mut Cluster, index: usize, version: &[&str], is_killed: bool) {
    let node = cluster.nodes[index].take().unwrap();
    if is_killed {
        node.kill();
    } else {
        assert!(node.terminate().success(), "the member had already exited");
    }
    cluster.nodes[index] = Some(cluster.launch_with_wrapper(version, index, &[]));
    cluster.await_ready(index);
}

/// Returns the cluster's feature level as reported in a member's status.
async fn feature_level(cluster: &Cluster, index: usize) -> u32 {
    let status = cluster.status(index).await;
    let (_, level) = status.storage_version.rsplit_once("level-").unwrap();
    level.parse().unwrap()
}

async fn await_feature_level(cluster: &mut Cluster, expected: u32) {
    for (index, name) in NAMES.iter().enumerate() {
        let description = format!("{name} to be at level {expected}");
        eventually_async(&description, async || {
            feature_level(cluster, index).await == expected
        })
        .await;
    }
}

/// Multi-threaded, so that the writers keep running while the test blocks on a member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_upgraded_in_every_order_under_load() {
    for order in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        let mut cluster = Cluster::new(3).election_timeout(1000).started();
        let load = Load::start(&cluster);
        for (nth, index) in order.into_iter().enumerate() {
            await_feature_level(&mut cluster, FEATURE_LEVEL).await;
            replace(&mut cluster, index, NEXT_VERSION, nth == 1);
        }
        await_feature_level(&mut cluster, FEATURE_LEVEL + 1).await;
        for index in order {
            cluster.put(index, "new", "value").await;
        }
        load.assert_no_data_loss(&mut cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-long PARTS=upgrade"]
async fn the_last_release_is_upgraded_under_load() {
    let released = std::env::var_os("HOLDFAST_RELEASED_BIN");
    let mut cluster = Cluster::new(3).election_timeout(1000);
    cluster.program = released.expect("HOLDFAST_RELEASED_BIN is set").into();
    cluster.start_all();
    cluster.put(0, "before", "value").await;
    let load = Load::start(&cluster);
    cluster.program = holdfast_testkit::holdfast();
    for index in 0..NAMES.len() {
        replace(&mut cluster, index, CURRENT_VERSION, index == 1);
        cluster.put(index, "during", "value").await;
    }
    await_feature_level(&mut cluster, FEATURE_LEVEL).await;
    load.assert_no_data_loss(&mut cluster).await;
    let client = cluster.client(0).await;
    assert!(client.get("before").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_can_be_downgraded_until_all_are_upgraded() {
    let mut cluster = Cluster::new(3).election_timeout(1000).started();
    let load = Load::start(&cluster);
    for pair in [[0, 1], [1, 2], [2, 0]] {
        for version in [NEXT_VERSION, CURRENT_VERSION] {
            for index in pair {
                replace(&mut cluster, index, version, false);
            }
            // Even an upgraded leader writes only commands that the old member knows.
            cluster.move_leader(pair[1]).await;
            cluster.put(pair[1], "old", "value").await;
            await_feature_level(&mut cluster, FEATURE_LEVEL).await;
        }
    }
    for index in 0..NAMES.len() {
        replace(&mut cluster, index, NEXT_VERSION, false);
    }
    await_feature_level(&mut cluster, FEATURE_LEVEL + 1).await;
    cluster.put(1, "new", "value").await;
    load.assert_no_data_loss(&mut cluster).await;

    // Now the old version fails to start, with instructions.
    let upgraded = cluster.nodes[0].take().unwrap();
    assert!(upgraded.terminate().success());
    let (code, log) = cluster.launch(0).wait();
    let last = log.last().unwrap();
    assert_eq!(code, Some(1), "{last}");
    assert!(last.contains("start the newer version again"), "{last}");
    // The next version has written a command that the current one does not know.
    let dump = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["dump", "log", "--data-dir"])
        .arg(cluster.path(0))
        .output()
        .unwrap();
    let dump = String::from_utf8(dump.stdout).unwrap();
    assert!(
        dump.contains(r#""next_put":"#),
        "the log has no command of the next version"
    );
}

#[test]
fn new_member_joins_only_if_it_supports_the_feature_level() {
    let dir = TempDir::new().unwrap();
    let peers = [(); 2].map(|()| format!("http://127.0.0.1:{}", holdfast_testkit::free_port()));
    let members = format!("a={},b={}", peers[0], peers[1]);
    let launch = |version: &[&str], index: usize, members: &str, state: &str| {
        let (name, url) = (NAMES[index], &peers[index]);
        let flags = [
            "--name",
            name,
            "--listen-peer-urls",
            url,
            "--initial-advertise-peer-urls",
            url,
            "--initial-cluster",
            members,
            "--initial-cluster-state",
            state,
        ];
        Node::launch(version, &dir.path().join(name), &flags)
    };
    let mut first = launch(NEXT_VERSION, 0, &format!("a={}", peers[0]), "new");
    first.wait_for_log("ready to serve client requests");
    let url = format!("--peer-urls={}", peers[1]);
    retry_etcdctl(&first.endpoint, &["member", "add", "b", &url]);

    let (code, log) = launch(CURRENT_VERSION, 1, &members, "existing").wait();
    let last = log.last().unwrap();
    assert_eq!(code, Some(1), "{last}");
    assert!(last.contains("cannot join the cluster"), "{last}");
    assert!(
        last.contains("start the version that the other members run"),
        "{last}"
    );
    let mut second = launch(NEXT_VERSION, 1, &members, "existing");
    second.wait_for_log("ready to serve client requests");
}
