//! A member's data directory is lost, restored from a stale copy, or diverges from the others. No acknowledged write is
//! lost, and the member reports the problem.

use std::path::Path;
use std::process::Command;

use holdfast_state::StateEngine as _;
use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
use holdfast_state::engine::{Batch, Step};
use holdfast_state::schema::ColumnFamily;
use holdfast_testkit::{Cluster, Node, Signal, check, eventually, http};

use crate::cluster::clients::Clients as _;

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

fn wait_for_read_error(node: &Node, reason: &str) {
    eventually(reason, || {
        let (succeeded, text) = etcdctl(node, &["get", "precious"]);
        assert!(!succeeded, "{text}");
        check(text.contains(reason), text)
    });
}

/// Returns the flag with which an operator confirms a copied data directory, taken from the node's log.
fn confirmation(node: &mut Node) -> String {
    let line = node.wait_for_log("was copied here since the last start");
    let (_, rest) = line.split_once("--accept-copied-data=").unwrap();
    format!("--accept-copied-data={}", &rest[..8])
}

/// Only the leader and one follower (the victim) have the latest write, and a stale copy of the victim's data exists.
struct Scenario {
    cluster: Cluster,
    leader: usize,
    victim: usize,
    third: usize,
}

/// When the victim's data directory was copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Copied {
    BeforeLastStart,
    AfterLastStart,
}

impl Scenario {
    async fn set_up(copied: Copied) -> Self {
        let cluster = Cluster::new(3).started();
        cluster.put(0, "old", "1").await;
        cluster.wait_for_consistency().await;
        let leader = cluster.leader();
        let (victim, third) = ((leader + 1) % 3, (leader + 2) % 3);
        let mut scenario = Self {
            cluster,
            leader,
            victim,
            third,
        };
        scenario.stop(victim);
        if copied == Copied::BeforeLastStart {
            scenario.save_copy();
        }
        scenario.cluster.restart(victim);
        scenario.cluster.wait_for_consistency().await;
        scenario.wait_until_third_records_start();
        scenario.stop(third);
        if copied == Copied::AfterLastStart {
            scenario.cluster.node(victim).signal(Signal::STOP);
            scenario.save_copy();
            scenario.cluster.node(victim).signal(Signal::CONT);
        }
        scenario.cluster.put(leader, "precious", "1").await;
        // This write records in the leader's log that the previous one was committed.
        scenario.cluster.put(leader, "next", "1").await;
        scenario.stop(victim);
        scenario.stop(leader);
        std::fs::remove_dir_all(scenario.cluster.path(victim)).unwrap();
        scenario
    }

    /// Waits until the third member has persisted the victim's latest start.
    fn wait_until_third_records_start(&self) {
        let read = |index, file: &str| {
            std::fs::read_to_string(self.cluster.path(index).join("member").join(file))
        };
        let starts = read(self.victim, "starts").unwrap();
        let latest = &starts.lines().next_back().unwrap()[..16];
        let latest = u64::from_str_radix(latest, 16).unwrap().to_string();
        eventually("the third member to record the start", || {
            read(self.third, "remembered.json").is_ok_and(|text| text.contains(&latest))
        });
    }

    fn stop(&mut self, index: usize) {
        self.cluster.kill(index);
    }

    fn save_copy(&self) {
        let copied = self.cluster.dir.path().join("copy");
        copy(&self.cluster.path(self.victim), &copied);
    }

    fn restore_copy(&self) {
        let copied = self.cluster.dir.path().join("copy");
        copy(&copied, &self.cluster.path(self.victim));
    }

    /// Starts the victim and the member that lacks the latest write.
    fn start_without_the_leader(&mut self, flags: &[&str]) {
        let third = self.cluster.launch(self.third);
        let victim = self.cluster.launch_with_wrapper(&[], self.victim, flags);
        self.cluster.nodes[self.third] = Some(third);
        self.cluster.nodes[self.victim] = Some(victim);
    }

    /// Asserts that the victim quarantines itself, that the member without the write waits for a quorum, and that no
    /// data is missing once the leader returns.
    async fn assert_no_data_loss(mut self) {
        let victim = self.cluster.node(self.victim);
        victim.wait_for_log("is quarantined: its data directory was lost, or is an old copy");
        // The victim keeps running, and its errors explain why it does not serve requests.
        wait_for_read_error(victim, "is quarantined");
        let health = http::get(&victim.endpoint, "/health");
        assert!(
            health.status == 503 && health.body.contains("is quarantined"),
            "{health:?}"
        );
        let third = self.cluster.node(self.third);
        assert!(
            third.logs_containing("ready to serve").is_empty(),
            "the member should have no quorum"
        );
        self.cluster.restart(self.leader);
        self.cluster.await_ready(self.third);
        for index in [self.leader, self.third] {
            let client = self.cluster.client(index).await;
            let found = client.get("precious").await.unwrap();
            assert!(found.is_some(), "at {index}");
        }
        self.cluster.put(self.third, "after", "1").await;
        // Clients configured with all endpoints succeed, whichever member they try first.
        let endpoints = self.cluster.nodes.iter().flatten();
        let endpoints: Vec<_> = endpoints.map(|node| node.endpoint.clone()).collect();
        for _ in 0..9 {
            let put = Command::new(holdfast_testkit::etcdctl())
                .args(["--endpoints", &endpoints.join(","), "put", "by-any", "1"])
                .output()
                .unwrap();
            assert!(put.status.success(), "{put:?}");
        }
        // The quarantine survives a restart.
        self.stop(self.victim);
        let mut again = self.cluster.launch(self.victim);
        again.wait_for_log("is quarantined: its data directory was lost, or is an old copy");
        assert!(again.terminate().success());
    }
}

#[tokio::test]
async fn write_survives_a_lost_data_dir_a_lagging_member_and_an_absent_leader() {
    let mut scenario = Scenario::set_up(Copied::BeforeLastStart).await;
    scenario.start_without_the_leader(&[]);
    scenario.assert_no_data_loss().await;
}

#[tokio::test]
async fn write_survives_a_stale_data_dir_that_the_operator_confirms() {
    let mut scenario = Scenario::set_up(Copied::BeforeLastStart).await;
    scenario.restore_copy();
    let mut rejected = scenario.cluster.launch(scenario.victim);
    let confirmation = confirmation(&mut rejected);
    wait_for_read_error(&rejected, "was copied here");
    assert!(rejected.terminate().success());
    scenario.start_without_the_leader(&[&confirmation]);
    scenario.assert_no_data_loss().await;
}

/// A known limitation: no running member has seen anything newer than the copy. When the old leader returns, it has the
/// write that the others lost, and preserves it for the operator to recover.
#[tokio::test]
async fn a_member_with_the_only_copy_of_a_write_keeps_it_and_can_be_recovered() {
    let mut scenario = Scenario::set_up(Copied::AfterLastStart).await;
    scenario.restore_copy();
    let mut rejected = scenario.cluster.launch(scenario.victim);
    let confirmation = confirmation(&mut rejected);
    rejected.kill();
    scenario.start_without_the_leader(&[&confirmation]);
    let (victim, leader) = (scenario.victim, scenario.leader);
    scenario.cluster.await_ready(victim);
    scenario.cluster.put(victim, "other", "1").await;
    let client = scenario.cluster.client(victim).await;
    assert!(
        client.get("precious").await.unwrap().is_none(),
        "the write should be lost"
    );

    let mut returned = scenario.cluster.launch(leader);
    let line = returned.wait_for_log("is quarantined");
    assert!(
        line.contains("the only copy of an acknowledged write"),
        "{line}"
    );
    assert!(line.contains("holdfast recover"), "{line}");
    assert!(returned.terminate().success());
    let path = scenario.cluster.path(leader);
    let recovered = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["recover", "--yes", "--force", "--data-dir"])
        .arg(&path)
        .output()
        .unwrap();
    assert!(recovered.status.success(), "{recovered:?}");
    scenario.cluster.restart(leader);
    let client = scenario.cluster.client(leader).await;
    assert!(client.get("precious").await.unwrap().is_some());
}

/// Corrupts one value in the database of a stopped member.
fn corrupt(data_dir: &Path) {
    let dir = data_dir.join("member/db");
    let engine = RocksEngine::open(&dir, &RocksOptions::default()).unwrap();
    let mut found = None;
    engine
        .scan(ColumnFamily::Kv, b"damaged", None, &mut |key, value, _| {
            found = Some((key.to_vec(), value.to_vec()));
            Step::Stop
        })
        .unwrap();
    let (key, mut value) = found.unwrap();
    assert!(key.starts_with(b"damaged"));
    *value.last_mut().unwrap() ^= 1;
    let mut batch = Batch::default();
    batch.put(
        ColumnFamily::Kv,
        |out| out.extend_from_slice(&key),
        |out| out.extend_from_slice(&value),
    );
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
}

#[tokio::test]
async fn diverged_member_is_detected_after_startup() {
    let mut cluster = Cluster::new(3).started();
    cluster.put(0, "damaged", "value").await;
    cluster.wait_for_consistency().await;
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    assert!(
        cluster.nodes[follower]
            .take()
            .unwrap()
            .terminate()
            .success()
    );
    corrupt(&cluster.path(follower));
    let mut corrupted = cluster.launch(follower);
    let line = corrupted.wait_for_log("its data differs from that of most members");
    // The message also covers the case that this member has the only copy of a write.
    assert!(line.contains("only copy of an acknowledged"), "{line}");
    cluster.put(leader, "after", "1").await;
}

#[tokio::test]
async fn divergence_without_a_majority_raises_the_corrupt_alarm() {
    let mut cluster = Cluster::new(3).started();
    cluster.put(0, "damaged", "value").await;
    cluster.wait_for_consistency().await;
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
    corrupt(&cluster.path(follower));
    cluster.restart(follower);
    // The leader compares hashes at most every ten seconds, and then waits twelve more for the third member.
    eventually("writes to be rejected", || {
        let (succeeded, text) = etcdctl(cluster.node(leader), &["put", "after", "1"]);
        check(!succeeded && text.contains("corrupt cluster"), text)
    });
    let (_, alarms) = etcdctl(cluster.node(leader), &["alarm", "list"]);
    assert!(alarms.contains("alarm:CORRUPT"), "{alarms}");
    // If an operator disarms the alarm while the data still differs, it is raised again.
    assert!(etcdctl(cluster.node(leader), &["alarm", "disarm"]).0);
    eventually("the alarm to be raised again", || {
        let (_, alarms) = etcdctl(cluster.node(leader), &["alarm", "list"]);
        alarms.contains("alarm:CORRUPT")
    });
}
