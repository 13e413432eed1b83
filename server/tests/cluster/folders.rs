//! A member loses its data folder, gets an old one back, or holds other data than the others: nothing that was
//! acknowledged is lost, and the member says what is wrong.

use std::path::Path;
use std::process::Command;

use holdfast_state::StateEngine as _;
use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
use holdfast_state::engine::{Batch, Family, Step};
use holdfast_testkit::{Cluster, Node, Signal, check, eventually, http};

use crate::clients::Clients as _;

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp")
        .arg("-a")
        .args([from, to])
        .status()
        .unwrap();
    assert!(copied.success());
}

fn etcdctl(node: &Node, arguments: &[&str]) -> (bool, String) {
    let output = Command::new(holdfast_testkit::etcdctl())
        .args(["--endpoints", &node.endpoint, "--command-timeout=2s"])
        .args(arguments)
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

/// The flag by which an operator confirms a copied folder. The node that refuses the folder names it.
fn confirmation(node: &mut Node) -> String {
    let line = node.wait_for_log("was copied here since the last start");
    let (_, rest) = line.split_once("--accept-copied-data=").unwrap();
    format!("--accept-copied-data={}", &rest[..8])
}

/// Only the leader and one follower have the newest write, and there is an old copy of that follower's folder.
struct Scene {
    cluster: Cluster,
    leader: usize,
    victim: usize,
    third: usize,
}

/// When the victim's folder was copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Copied {
    BeforeTheLastStart,
    WithinTheLastStart,
}

impl Scene {
    async fn set(copied: Copied) -> Self {
        let cluster = Cluster::new(3).election_timeout(700).started();
        cluster.put(0, "old", "1").await;
        cluster.agree().await;
        let leader = cluster.leader();
        let (victim, third) = ((leader + 1) % 3, (leader + 2) % 3);
        let mut scene = Self {
            cluster,
            leader,
            victim,
            third,
        };
        scene.stop(victim);
        if copied == Copied::BeforeTheLastStart {
            scene.copy_away();
        }
        scene.cluster.restart(victim);
        scene.cluster.agree().await;
        scene.third_has_heard();
        scene.stop(third);
        if copied == Copied::WithinTheLastStart {
            scene.cluster.node(victim).signal(Signal::STOP);
            scene.copy_away();
            scene.cluster.node(victim).signal(Signal::CONT);
        }
        scene.cluster.put(leader, "precious", "1").await;
        // With this write, the leader's log shows that the write before was committed.
        scene.cluster.put(leader, "next", "1").await;
        scene.stop(victim);
        scene.stop(leader);
        std::fs::remove_dir_all(scene.cluster.path(victim)).unwrap();
        scene
    }

    /// Waits until the third member has written down the victim's newest start.
    fn third_has_heard(&self) {
        let read = |place, file: &str| {
            std::fs::read_to_string(self.cluster.path(place).join("member").join(file))
        };
        let starts = read(self.victim, "starts").unwrap();
        let newest = &starts.lines().next_back().unwrap()[..16];
        let newest = u64::from_str_radix(newest, 16).unwrap().to_string();
        eventually("the third member to record the start", || {
            read(self.third, "remembered.json").is_ok_and(|text| text.contains(&newest))
        });
    }

    fn stop(&mut self, place: usize) {
        self.cluster.kill(place);
    }

    fn copy_away(&self) {
        let copied = self.cluster.folder.path().join("copy");
        copy(&self.cluster.path(self.victim), &copied);
    }

    fn copy_back(&self) {
        let copied = self.cluster.folder.path().join("copy");
        copy(&copied, &self.cluster.path(self.victim));
    }

    /// Starts the victim and the member that lacks the newest write.
    fn start_without_the_leader(&mut self, flags: &[&str]) {
        let third = self.cluster.launch(self.third);
        let victim = self.cluster.launch_under(&[], self.victim, flags);
        self.cluster.nodes[self.third] = Some(third);
        self.cluster.nodes[self.victim] = Some(victim);
    }

    /// The victim knows that its folder was lost or is old, and the member that lacks the write waits. When the leader
    /// returns, everything is there again.
    async fn ends_well(mut self) {
        let victim = self.cluster.node(self.victim);
        victim.wait_for_log("is quarantined: its data folder was lost, or is an old copy");
        // The victim keeps running, and tells every client why it does not serve.
        let (_, text) = etcdctl(victim, &["get", "precious"]);
        assert!(text.contains("is quarantined"), "{text}");
        let health = http::get(&victim.endpoint, "/health");
        assert!(
            health.status == 503 && health.body.contains("is quarantined"),
            "{health:?}"
        );
        let third = self.cluster.node(self.third);
        assert!(
            third.logged("ready to serve").is_empty(),
            "there is no majority"
        );
        self.cluster.restart(self.leader);
        self.cluster.await_ready(self.third);
        for place in [self.leader, self.third] {
            let client = self.cluster.client(place).await;
            let found = client.get("precious").await.unwrap();
            assert!(found.is_some(), "at {place}");
        }
        self.cluster.put(self.third, "after", "1").await;
        // Clients that know all members are served, whichever member they ask.
        let endpoints = self.cluster.nodes.iter().flatten();
        let endpoints: Vec<_> = endpoints.map(|node| node.endpoint.clone()).collect();
        for _ in 0..9 {
            let put = Command::new(holdfast_testkit::etcdctl())
                .args(["--endpoints", &endpoints.join(","), "put", "by-any", "1"])
                .output()
                .unwrap();
            assert!(put.status.success(), "{put:?}");
        }
        // A restart changes nothing.
        self.stop(self.victim);
        let mut again = self.cluster.launch(self.victim);
        again.wait_for_log("is quarantined: its data folder was lost, or is an old copy");
        assert!(again.terminate().success());
    }
}

#[tokio::test]
async fn a_write_survives_a_lost_folder_an_outdated_member_and_an_absent_leader() {
    let mut scene = Scene::set(Copied::BeforeTheLastStart).await;
    scene.start_without_the_leader(&[]);
    scene.ends_well().await;
}

#[tokio::test]
async fn a_write_survives_an_old_folder_even_if_its_operator_confirms_it_as_newest() {
    let mut scene = Scene::set(Copied::BeforeTheLastStart).await;
    scene.copy_back();
    let mut refused = scene.cluster.launch(scene.victim);
    let confirmation = confirmation(&mut refused);
    let (_, text) = etcdctl(&refused, &["get", "old"]);
    assert!(text.contains("was copied here"), "{text}");
    assert!(refused.terminate().success());
    scene.start_without_the_leader(&[&confirmation]);
    scene.ends_well().await;
}

/// The limit: no running member knows of anything after the copy. When the leader returns, it has the write that the
/// others lost, and keeps it for its operator.
#[tokio::test]
async fn a_member_with_the_only_copy_of_a_write_keeps_it_and_can_be_recovered() {
    let mut scene = Scene::set(Copied::WithinTheLastStart).await;
    scene.copy_back();
    let mut refused = scene.cluster.launch(scene.victim);
    let confirmation = confirmation(&mut refused);
    refused.kill();
    scene.start_without_the_leader(&[&confirmation]);
    let (victim, leader) = (scene.victim, scene.leader);
    scene.cluster.await_ready(victim);
    scene.cluster.put(victim, "other", "1").await;
    let client = scene.cluster.client(victim).await;
    assert!(
        client.get("precious").await.unwrap().is_none(),
        "it is lost"
    );

    let mut returned = scene.cluster.launch(leader);
    let line = returned.wait_for_log("is quarantined");
    assert!(
        line.contains("the only copy of an acknowledged write"),
        "{line}"
    );
    assert!(line.contains("holdfast recover"), "{line}");
    assert!(returned.terminate().success());
    let path = scene.cluster.path(leader);
    let recovered = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["recover", "--yes", "--data-dir"])
        .arg(&path)
        .output()
        .unwrap();
    assert!(recovered.status.success(), "{recovered:?}");
    scene.cluster.restart(leader);
    let client = scene.cluster.client(leader).await;
    assert!(client.get("precious").await.unwrap().is_some());
}

/// Changes one value in the database of a member that does not run.
fn damage(data_dir: &Path) {
    let folder = data_dir.join("member/db");
    let engine = RocksEngine::open(&folder, &RocksOptions::default()).unwrap();
    let mut found = None;
    engine
        .scan(Family::Kv, b"damaged", None, &mut |key, value, _| {
            found = Some((key.to_vec(), value.to_vec()));
            Step::Stop
        })
        .unwrap();
    let (key, mut value) = found.unwrap();
    assert!(key.starts_with(b"damaged"));
    *value.last_mut().unwrap() ^= 1;
    let mut batch = Batch::default();
    batch.put(
        Family::Kv,
        |out| out.extend_from_slice(&key),
        |out| out.extend_from_slice(&value),
    );
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
}

#[tokio::test]
async fn a_member_whose_data_differs_from_the_majority_is_found_after_its_start() {
    let mut cluster = Cluster::new(3).started();
    cluster.put(0, "damaged", "value").await;
    cluster.agree().await;
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    assert!(
        cluster.nodes[follower]
            .take()
            .unwrap()
            .terminate()
            .success()
    );
    damage(&cluster.path(follower));
    let mut changed = cluster.launch(follower);
    let line = changed.wait_for_log("its data differs from that of most members");
    // A member that really has the only copy can be found in this way, too.
    assert!(line.contains("only copy of an acknowledged"), "{line}");
    cluster.put(leader, "after", "1").await;
}

#[tokio::test]
async fn without_a_majority_for_either_state_writes_are_refused() {
    let mut cluster = Cluster::new(3).started();
    cluster.put(0, "damaged", "value").await;
    cluster.agree().await;
    let leader = cluster.leader();
    let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
    assert!(cluster.nodes[third].take().unwrap().terminate().success());
    assert!(
        cluster.nodes[follower]
            .take()
            .unwrap()
            .terminate()
            .success()
    );
    damage(&cluster.path(follower));
    cluster.restart(follower);
    // The leader compares at most every ten seconds. Then it waits twelve more for the third member.
    eventually("writes to be refused", || {
        let (is_done, text) = etcdctl(cluster.node(leader), &["put", "after", "1"]);
        check(!is_done && text.contains("corrupt cluster"), text)
    });
    let (_, alarms) = etcdctl(cluster.node(leader), &["alarm", "list"]);
    assert!(alarms.contains("alarm:CORRUPT"), "{alarms}");
    // If an operator clears the alarm while the data still differ, it comes back.
    assert!(etcdctl(cluster.node(leader), &["alarm", "disarm"]).0);
    eventually("the alarm to come back", || {
        let (_, alarms) = etcdctl(cluster.node(leader), &["alarm", "list"]);
        alarms.contains("alarm:CORRUPT")
    });
}
