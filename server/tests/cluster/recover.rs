//! A cluster whose majority is lost for good continues with one survivor: `holdfast recover`, on real processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_client::{Client, ListOptions};
use holdfast_testkit::{Cluster, NAMES, Node, eventually_async};
use tempfile::TempDir;

/// How long a test watches for something that must not happen.
const SHORT: Duration = Duration::from_secs(3);

async fn client(node: &Node) -> Client {
    holdfast_client::raw::connect(node.endpoint.clone())
        .await
        .unwrap()
}

/// Exit code, standard output and standard error; without a terminal.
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

/// All files below a folder, with their content, except the lock and RocksDB's own log.
fn content(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap() {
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

    // The other members are lost. A write is now in one log alone, and nobody acknowledges it.
    let [gone, back] = [1, 2].map(|step| (survivor + step) % NAMES.len());
    cluster.kill(gone);
    cluster.kill(back);
    let unanswered = tokio::time::timeout(SHORT, writer.put("unanswered", "value")).await;
    assert!(!matches!(unanswered, Ok(Ok(_))));
    cluster.kill(survivor);
    let aside = cluster.folder.path().join("aside");
    std::fs::remove_dir_all(cluster.path(gone)).unwrap();
    // Move the folder: a member would notice a copy.
    std::fs::rename(cluster.path(back), &aside).unwrap();

    // Alone, the survivor answers no linearizable read.
    let alone = cluster.launch(survivor);
    let asked = async {
        holdfast_client::raw::connect(alone.endpoint.clone())
            .await?
            .get("key-0")
            .await
    };
    let answer = tokio::time::timeout(SHORT, asked).await;
    assert!(!matches!(answer, Ok(Ok(_))));
    alone.kill();

    let before = content(&path);
    let (code, plan, error) = recover(&path, &["--dry-run"]);
    assert_eq!(code, Some(0), "{error}");
    for expected in [
        format!("member {} (", NAMES[survivor]),
        format!("{} (", NAMES[gone]),
        format!("{} (", NAMES[back]),
        "the first removes".to_owned(),
        "not known to be committed".to_owned(),
        "Never start another old member".to_owned(),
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
    assert!(before == content(&path), "a refusal changed something");

    let (code, text, error) = recover(&path, &["--yes"]);
    assert_eq!(code, Some(0), "{error}");
    assert!(text.contains("\nDone. Member") && text.contains("etcdctl member add"));
    let (code, text, _) = recover(&path, &["--yes"]);
    assert_eq!(code, Some(0));
    assert!(text.contains("There is nothing to recover"), "{text}");

    let mut alone = cluster.launch(survivor);
    alone.wait_for_log("ready to serve client requests");
    let reader = client(&alone).await;
    for number in 0..20 {
        let key = format!("key-{number}");
        assert!(reader.get(key.clone()).await.unwrap().is_some(), "{key}");
    }
    assert!(reader.get("unanswered").await.unwrap().is_some());
    reader.put("after", "value").await.unwrap();
    let (_, list) = etcdctl(&alone.endpoint, &["member", "list"]);
    assert_eq!(list.lines().count(), 1, "{list}");
    let old_cluster = plan.split("in cluster ").nth(1).unwrap();
    let old_cluster = u64::from_str_radix(old_cluster.split('.').next().unwrap(), 16).unwrap();
    let header = reader.status().await.unwrap();
    assert_ne!(header.cluster_id, old_cluster);

    // An old member returns with its old folder, and the survivor refuses it.
    std::fs::rename(&aside, cluster.path(back)).unwrap();
    let term = reader.status().await.unwrap().raft_term;
    let mut old = cluster.launch(back);
    let refusal = alone.wait_for_log("refused a peer");
    assert!(refusal.contains(" is of cluster "), "{refusal}");
    tokio::time::sleep(SHORT).await;
    reader.put("beside", "value").await.unwrap();
    assert_eq!(reader.status().await.unwrap().raft_term, term);
    assert!(old.logged("ready to serve client requests").is_empty());
    drop(old);

    // A new member with an empty folder takes its place, name and address.
    std::fs::remove_dir_all(cluster.path(back)).unwrap();
    let peer = &cluster.peers[back];
    let url = format!("--peer-urls={peer}");
    crate::members::insist(&alone.endpoint, &["member", "add", NAMES[back], &url]);
    let members =
        [survivor, back].map(|index| format!("{}={}", NAMES[index], cluster.peers[index]));
    let members = format!("--initial-cluster={}", members.join(","));
    let mut new = cluster.launch_under(&[], back, &["--initial-cluster-state=existing", &members]);
    new.wait_for_log("ready to serve client requests");
    let joined = client(&new).await;
    for key in ["key-19", "unanswered", "after", "beside"] {
        let options = ListOptions {
            serializable: true,
            ..ListOptions::default()
        };
        eventually_async(key, async || {
            !joined.list_with(key, options).await.unwrap().kvs.is_empty()
        })
        .await;
    }
    eventually_async("a write through the new member", async || {
        joined.put("from-new", "value").await
    })
    .await;
    // The cluster can be stopped and started as usual.
    assert!(new.terminate().success());
    alone.kill();
    let new = cluster.launch(survivor);
    let mut other = cluster.launch(back);
    other.wait_for_log("ready to serve client requests");
    let found = client(&other).await.get("from-new").await.unwrap();
    assert!(found.is_some());
    drop(new);
}

#[test]
fn a_recovery_refuses_a_missing_folder_and_does_not_change_a_single_member() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("missing");
    let (code, _, error) = recover(&path, &["--yes"]);
    assert_eq!(code, Some(1));
    assert!(
        error.starts_with("holdfast recover: no data folder at "),
        "{error}"
    );
    assert!(!path.exists());
    let path = folder.path().join("alone");
    let node = Node::start(&path);
    node.kill();
    let (code, text, _) = recover(&path, &[]);
    assert_eq!(code, Some(0));
    assert!(text.contains("There is nothing to recover"), "{text}");
    // The node starts as before.
    drop(Node::start(&path));
}
