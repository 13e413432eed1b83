//! `holdfast recover` rebuilds a cluster from one survivor after a permanent loss of quorum.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_testkit::raw::Client;
use holdfast_testkit::{Cluster, NAMES, Node, eventually_async, http};
use tempfile::TempDir;

use crate::cluster::clients::Clients as _;

/// How long to wait to confirm that something does not happen.
const QUIET_PERIOD: Duration = Duration::from_secs(3);

async fn client(node: &Node) -> Client {
    holdfast_testkit::raw::connect(&node.endpoint)
        .await
        .unwrap()
}

/// Runs `holdfast recover` without a terminal. Returns the exit code, stdout and stderr.
fn recover(data_dir: &Path, flags: &[&str]) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .arg("recover")
        .arg("--data-dir")
        .arg(data_dir)
        .args(flags)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.code(),
        text(output.stdout),
        text(output.stderr),
    )
}

fn etcdctl(endpoint: &str, arguments: &[&str]) -> (bool, String) {
    let output = Command::new(holdfast_testkit::etcdctl())
        .args(["--endpoints", endpoint])
        .args(arguments)
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

/// Reads all files under a directory, except the lock file and RocksDB's info log.
fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            files.extend(content(&path));
        } else if name != "LOG" && !name.starts_with("LOG.old") && name != "lock" {
            files.insert(path.clone(), std::fs::read(&path).unwrap());
        }
    }
    files
}

#[tokio::test]
async fn a_surviving_member_becomes_a_new_cluster_with_its_whole_log() {
    let mut cluster = Cluster::new(3).started();
    let survivor = cluster.leader();
    let path = cluster.path(survivor);
    let writer = client(cluster.node(survivor)).await;
    for number in 0..20 {
        writer.put(format!("key-{number}"), "value").await.unwrap();
    }
    let (code, _, error) = recover(&path, &["--yes"]);
    assert_eq!(code, Some(1));
    assert!(
        error.contains("only a stopped member can be recovered"),
        "{error}"
    );

    cluster.kill(survivor);
    let (code, _, error) = recover(&path, &["--yes"]);
    assert!(
        code == Some(1) && error.contains("can form a quorum"),
        "{error}"
    );
    cluster.restart(survivor);
    cluster.move_leader(survivor).await;
    let writer = cluster.client(survivor).await;
    let revision = writer.list("key-0").await.unwrap().header.unwrap().revision;

    // Lose the other members. The next write reaches only the survivor's log and is never acknowledged.
    let [lost, returning] = [1, 2].map(|step| (survivor + step) % NAMES.len());
    cluster.kill(lost);
    cluster.kill(returning);
    let unacknowledged =
        tokio::time::timeout(QUIET_PERIOD, writer.put("unanswered", "value")).await;
    assert!(!matches!(unacknowledged, Ok(Ok(_))));
    cluster.kill(survivor);
    let aside = cluster.dir.path().join("aside");
    std::fs::remove_dir_all(cluster.path(lost)).unwrap();
    // Move the directory, because a member would detect a copy.
    std::fs::rename(cluster.path(returning), &aside).unwrap();

    // Without quorum, the survivor serves no linearizable reads.
    let survivor_node = cluster.launch(survivor);
    let read = async {
        let client = holdfast_testkit::raw::connect(&survivor_node.endpoint).await?;
        anyhow::Ok(client.get("key-0").await?)
    };
    let response = tokio::time::timeout(QUIET_PERIOD, read).await;
    assert!(!matches!(response, Ok(Ok(_))));
    survivor_node.kill();

    let before = content(&path);
    let (code, plan, error) = recover(&path, &["--dry-run"]);
    assert_eq!(code, Some(0), "{error}");
    for expected in [
        format!("member {} (", NAMES[survivor]),
        format!("{} (", NAMES[lost]),
        format!("{} (", NAMES[returning]),
        "the first removes".to_owned(),
        "not known to be committed".to_owned(),
        "Fence the other members".to_owned(),
        "nothing was changed".to_owned(),
    ] {
        assert!(plan.contains(&expected), "{expected}: {plan}");
    }
    assert!(before == content(&path), "a dry run changed something");
    let (code, _, error) = recover(&path, &[]);
    assert_eq!(code, Some(1));
    assert!(
        error.contains("standard input is not a terminal"),
        "{error}"
    );
    assert!(
        before == content(&path),
        "an unconfirmed recovery changed something"
    );

    let (code, text, error) = recover(&path, &["--yes"]);
    assert_eq!(code, Some(0), "{error}");
    assert!(text.contains("\nDone. Member") && text.contains("etcdctl member add"));
    let (code, text, _) = recover(&path, &["--yes"]);
    assert_eq!(code, Some(0));
    assert!(text.contains("There is nothing to recover"), "{text}");

    let mut survivor_node = cluster.launch(survivor);
    survivor_node.wait_for_log("ready to serve client requests");
    let reader = client(&survivor_node).await;
    for number in 0..20 {
        let key = format!("key-{number}");
        assert!(reader.get(key.clone()).await.unwrap().is_some(), "{key}");
    }
    assert!(reader.get("unanswered").await.unwrap().is_some());
    let compacted = reader.list_at("key-0", revision).await.unwrap_err();
    assert!(compacted.message().contains("compacted"), "{compacted}");
    let mut watch = reader.stream_with_leader("after").await.unwrap();
    reader.put("after", "value").await.unwrap();
    while watch.next().await.unwrap().events.is_empty() {}
    assert!(reader.get("after").await.unwrap().unwrap().mod_revision > revision + 1_000_000_000);
    let (_, list) = etcdctl(&survivor_node.endpoint, &["member", "list"]);
    assert_eq!(list.lines().count(), 1, "{list}");
    let old_cluster = plan.split("in cluster ").nth(1).unwrap();
    let old_cluster = u64::from_str_radix(old_cluster.split('.').next().unwrap(), 16).unwrap();
    let header = reader.status().await.unwrap();
    assert_ne!(header.cluster_id, old_cluster);

    // An old member returns with its old data, and the survivor rejects it.
    std::fs::rename(&aside, cluster.path(returning)).unwrap();
    let term = reader.status().await.unwrap().raft_term;
    let mut old = cluster.launch(returning);
    let rejection = survivor_node.wait_for_log("rejected a peer");
    assert!(rejection.contains(" was superseded "), "{rejection}");
    // Without TLS, it only raises an alert.
    old.wait_for_log("This member keeps serving");
    assert!(
        http::get(&old.endpoint, "/metrics")
            .body
            .contains("holdfast_cluster_superseded 1")
    );
    tokio::time::sleep(QUIET_PERIOD).await;
    reader.put("beside", "value").await.unwrap();
    assert_eq!(reader.status().await.unwrap().raft_term, term);
    assert!(
        old.logs_containing("ready to serve client requests")
            .is_empty()
    );
    drop(old);

    // A new member with an empty data directory takes over its name and address.
    std::fs::remove_dir_all(cluster.path(returning)).unwrap();
    let peer = &cluster.peers[returning];
    let url = format!("--peer-urls={peer}");
    crate::cluster::members::retry_etcdctl(
        &survivor_node.endpoint,
        &["member", "add", NAMES[returning], &url],
    );
    let members =
        [survivor, returning].map(|index| format!("{}={}", NAMES[index], cluster.peers[index]));
    let members = format!("--initial-cluster={}", members.join(","));
    let mut new = cluster.launch_with_wrapper(
        &[],
        returning,
        &["--initial-cluster-state=existing", &members],
    );
    new.wait_for_log("ready to serve client requests");
    let joined = client(&new).await;
    for key in ["key-19", "unanswered", "after", "beside"] {
        eventually_async(key, async || {
            !joined.list_serializable(key).await.unwrap().kvs.is_empty()
        })
        .await;
    }
    eventually_async("a write through the new member", async || {
        joined.put("from-new", "value").await
    })
    .await;
    // The cluster restarts normally.
    assert!(new.terminate().success());
    survivor_node.kill();
    let new = cluster.launch(survivor);
    let mut other = cluster.launch(returning);
    other.wait_for_log("ready to serve client requests");
    let found = client(&other).await.get("from-new").await.unwrap();
    assert!(found.is_some());
    drop(new);
}

#[tokio::test]
async fn an_old_majority_with_tls_stops_serving_until_the_operator_reverts_that() {
    let (mut cluster, _ca) = crate::cluster::tls::prepare();
    cluster.start_all();
    cluster.put(0, "before", "value").await;
    cluster.wait_for_consistency().await;
    (0..3).for_each(|index| cluster.kill(index));
    assert_eq!(recover(&cluster.path(0), &["--yes"]).0, Some(0));
    cluster.restart(0);
    cluster.nodes[1] = Some(cluster.launch(1));
    cluster.node(1).wait_for_log("To return to the old cluster");
    // The third member can learn it only from the second.
    cluster.kill(0);
    cluster.nodes[2] = Some(cluster.launch(2));
    cluster.node(2).wait_for_log("To return to the old cluster");
    for index in [1, 2] {
        assert!(
            cluster
                .node(index)
                .logs_containing("ready to serve")
                .is_empty()
        );
        cluster.kill(index);
        std::fs::remove_file(cluster.path(index).join("member/quarantined")).unwrap();
    }
    cluster.nodes[1] = Some(cluster.launch(1));
    cluster.restart(2);
    assert!(
        cluster
            .client(2)
            .await
            .get("before")
            .await
            .unwrap()
            .is_some()
    );
}

#[test]
fn recover_rejects_a_missing_data_dir_and_leaves_a_single_member_unchanged() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("missing");
    let (code, _, error) = recover(&path, &["--yes"]);
    assert_eq!(code, Some(1));
    assert!(
        error.starts_with("holdfast recover: no data directory at "),
        "{error}"
    );
    assert!(!path.exists());
    let path = dir.path().join("alone");
    let node = Node::start(&path);
    node.kill();
    let (code, text, _) = recover(&path, &[]);
    assert_eq!(code, Some(0));
    assert!(text.contains("There is nothing to recover"), "{text}");
    // The node still starts.
    drop(Node::start(&path));
}
