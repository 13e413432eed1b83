//! A cluster is upgraded one member at a time under load: nothing is lost, and no member stops.
//!
//! With `HOLDFAST_NEXT_VERSION`, the binary behaves as the next version (`store/src/level.rs`). As soon as the cluster's
//! level allows it, that version writes a command that this one does not know.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_client::{Keys, ListOptions};
use holdfast_state::FEATURE_LEVEL;
use holdfast_testkit::{Cluster, NAMES, Node, eventually_async};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::clients::Clients as _;
use crate::members::insist;

/// Starts the binary as the next version.
pub(crate) const NEXT: &[&str] = &["env", "HOLDFAST_NEXT_VERSION=1"];
/// As this one.
const THIS: &[&str] = &[];

/// Clients that write through all members until the end.
struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<Vec<String>>>,
}

#[derive(Default)]
struct Shared {
    endpoints: Vec<String>,
    acknowledged: AtomicUsize,
    is_over: AtomicBool,
}

/// Writes one key after the other through a member. Returns those that were acknowledged.
async fn write(place: usize, shared: Arc<Shared>) -> Vec<String> {
    let (mut acknowledged, mut tried) = (Vec::new(), 0);
    let is_over = || shared.is_over.load(Ordering::Relaxed);
    while !is_over() {
        let endpoint = shared.endpoints[place].clone();
        if let Ok(client) = holdfast_client::raw::connect(endpoint).await {
            while !is_over() {
                tried += 1;
                let key = format!("{place}/{tried}");
                // A write that fails may have happened all the same. The next one has another key.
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
        let writers = (0..NAMES.len()).map(|place| tokio::spawn(write(place, shared.clone())));
        Self {
            writers: writers.collect(),
            shared,
        }
    }

    /// Every acknowledged write is on every member.
    async fn ends_well(self, cluster: &mut Cluster) {
        let acknowledged = || self.shared.acknowledged.load(Ordering::Relaxed);
        eventually_async("100 acknowledged writes", async || acknowledged() >= 100).await;
        self.shared.is_over.store(true, Ordering::Relaxed);
        let mut acknowledged = Vec::new();
        for writer in self.writers {
            acknowledged.extend(writer.await.unwrap());
        }
        cluster.agree().await;
        let own = ListOptions {
            serializable: true,
            ..ListOptions::default()
        };
        for (place, name) in NAMES.iter().enumerate() {
            let client = cluster.client(place).await;
            let found = client.list_with(Keys::all(), own).await.unwrap();
            let found: BTreeSet<_> = found.kvs.into_iter().map(|kv| kv.key).collect();
            let is_lost = |key: &&String| !found.contains(key.as_bytes());
            let lost: Vec<_> = acknowledged.iter().filter(is_lost).collect();
            assert!(lost.is_empty(), "{name} lacks {lost:?}");
        }
    }
}

/// Ends a member in order, or kills it, and starts it again as a version.
fn replace(cluster: &mut Cluster, place: usize, version: &[&str], is_killed: bool) {
    let node = cluster.nodes[place].take().unwrap();
    if is_killed {
        node.kill();
    } else {
        assert!(node.terminate().success(), "it had stopped by itself");
    }
    cluster.nodes[place] = Some(cluster.launch_under(version, place, &[]));
    cluster.await_ready(place);
}

/// The cluster's level, as a member tells it to everybody who asks for its status.
async fn level(cluster: &Cluster, place: usize) -> u32 {
    let status = cluster.status(place).await;
    let (_, level) = status.storage_version.rsplit_once("level-").unwrap();
    level.parse().unwrap()
}

async fn await_level(cluster: &mut Cluster, expected: u32) {
    for (place, name) in NAMES.iter().enumerate() {
        let what = format!("{name} to be at level {expected}");
        eventually_async(&what, async || level(cluster, place).await == expected).await;
    }
}

/// With threads of their own, clients go on while the test waits for a member.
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
        for (nth, place) in order.into_iter().enumerate() {
            await_level(&mut cluster, FEATURE_LEVEL).await;
            replace(&mut cluster, place, NEXT, nth == 1);
        }
        await_level(&mut cluster, FEATURE_LEVEL + 1).await;
        for place in order {
            cluster.put(place, "new", "value").await;
        }
        load.ends_well(&mut cluster).await;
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
        replace(&mut cluster, index, THIS, index == 1);
        cluster.put(index, "during", "value").await;
    }
    await_level(&mut cluster, FEATURE_LEVEL).await;
    load.ends_well(&mut cluster).await;
    let client = cluster.client(0).await;
    assert!(client.get("before").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_go_back_to_the_old_version_until_all_are_upgraded() {
    let mut cluster = Cluster::new(3).election_timeout(1000).started();
    let load = Load::start(&cluster);
    for pair in [[0, 1], [1, 2], [2, 0]] {
        for version in [NEXT, THIS] {
            for place in pair {
                replace(&mut cluster, place, version, false);
            }
            // Also an upgraded leader writes only what the old member knows.
            cluster.move_leader(pair[1]).await;
            cluster.put(pair[1], "old", "value").await;
            await_level(&mut cluster, FEATURE_LEVEL).await;
        }
    }
    for place in 0..NAMES.len() {
        replace(&mut cluster, place, NEXT, false);
    }
    await_level(&mut cluster, FEATURE_LEVEL + 1).await;
    cluster.put(1, "new", "value").await;
    load.ends_well(&mut cluster).await;

    // Now the old version is refused, and says what to do.
    let upgraded = cluster.nodes[0].take().unwrap();
    assert!(upgraded.terminate().success());
    let (code, log) = cluster.launch(0).wait();
    let last = log.last().unwrap();
    assert_eq!(code, Some(1), "{last}");
    assert!(last.contains("start the newer version again"), "{last}");
    // The next version has written what this one does not know.
    let dump = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["dump", "log", "--data-dir"])
        .arg(cluster.path(0))
        .output()
        .unwrap();
    let dump = String::from_utf8(dump.stdout).unwrap();
    assert!(dump.contains(r#""next_put":"#), "only known commands");
}

#[test]
fn a_new_member_joins_only_if_it_knows_the_level_of_the_cluster() {
    let folder = TempDir::new().unwrap();
    let peers = [(); 2].map(|()| format!("http://127.0.0.1:{}", holdfast_testkit::free_port()));
    let members = format!("a={},b={}", peers[0], peers[1]);
    let launch = |version: &[&str], place: usize, members: &str, state: &str| {
        let (name, url) = (NAMES[place], &peers[place]);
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
        Node::launch(version, &folder.path().join(name), &flags)
    };
    let mut first = launch(NEXT, 0, &format!("a={}", peers[0]), "new");
    first.wait_for_log("ready to serve client requests");
    let url = format!("--peer-urls={}", peers[1]);
    insist(&first.endpoint, &["member", "add", "b", &url]);

    let (code, log) = launch(THIS, 1, &members, "existing").wait();
    let last = log.last().unwrap();
    assert_eq!(code, Some(1), "{last}");
    assert!(last.contains("cannot join the cluster"), "{last}");
    assert!(
        last.contains("start the version that the other members run"),
        "{last}"
    );
    let mut second = launch(NEXT, 1, &members, "existing");
    second.wait_for_log("ready to serve client requests");
}
