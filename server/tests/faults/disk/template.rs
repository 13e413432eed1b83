//! A representative data directory, and the data that a node must find in it.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use holdfast_proto::etcd::mvccpb::KeyValue;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_testkit::Node;
use holdfast_testkit::raw::{Client, Keys};
use serde_json::Value;

use crate::faults::corruption::wait_for_sync_mark;

/// The minimum memory budget, so that values are read from disk, and no background scrub.
pub(crate) const FLAGS: [&str; 4] = ["--memory-budget", "64MiB", "--scrub-rate", "0"];

/// Everything a node can return: the current keys and the complete history.
#[derive(PartialEq, Eq)]
pub(crate) struct Contents {
    now: Vec<KeyValue>,
    changes: Vec<(bool, KeyValue)>,
}

impl Contents {
    pub(crate) fn latest(&self) -> i64 {
        self.changes.last().map_or(1, |(_, kv)| kv.mod_revision)
    }
}

/// Reads the current keys and the complete history.
pub(crate) async fn read_all(client: &Client) -> anyhow::Result<Contents> {
    let list = client.list(Keys::all()).await?;
    let mut changes = Vec::new();
    let mut watch = client.stream(Keys::all(), 1).await?;
    let latest = |changes: &[(bool, KeyValue)]| changes.last().map_or(1, |(_, kv)| kv.mod_revision);
    while latest(&changes) < list.header.as_ref().unwrap().revision {
        let batch = tokio::time::timeout(Duration::from_secs(20), watch.next()).await;
        for event in batch.expect("the history should arrive")?.events {
            changes.push((event.r#type() == EventType::Put, event.kv.unwrap()));
        }
    }
    Ok(Contents {
        now: list.kvs,
        changes,
    })
}

pub(crate) fn connect(node: &Node) -> impl Future<Output = Client> + Send + use<> {
    let connecting = holdfast_testkit::raw::connect(node.endpoint.clone());
    async { connecting.await.unwrap() }
}

/// A data directory that is built once and copied for each case.
pub(crate) struct Template {
    dir: tempfile::TempDir,
    pub(crate) expected: Contents,
}

impl Template {
    /// Builds the template from three runs. The first two flush, so that each column family has several tables. The
    /// third is killed, so that its writes are only in the log. The log has a sealed segment.
    pub(crate) async fn new() -> Template {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let mut acknowledged = Vec::new();
        for run in 0..3 {
            let node = Node::start_with(&data, &FLAGS);
            let client = connect(&node).await;
            for number in 0..60 {
                let key = format!("key/{number:03}");
                let value = format!("{run}-{number}-").repeat(20);
                let revision = client.put(key.clone(), value).await.unwrap();
                acknowledged.push((key, revision));
            }
            let revision = client.delete(format!("key/{run:03}")).await.unwrap();
            acknowledged.push((format!("key/{run:03}"), revision));
            if run == 0 {
                // Fill the first segment, which is small.
                for number in 0..5 {
                    let value = format!("{number}-").repeat(500_000);
                    let revision = client.put(format!("large/{number}"), value).await.unwrap();
                    acknowledged.push((format!("large/{number}"), revision));
                }
            }
            if run == 1 {
                // After this, the large values are in blocks that only historical reads need.
                for number in 0..5 {
                    let key = format!("large/{number}");
                    let revision = client.delete(key.clone()).await.unwrap();
                    acknowledged.push((key, revision));
                }
            }
            if run < 2 {
                assert!(node.terminate().success());
            } else {
                // Wait until the log marks its last batch as synced, so that startup can distinguish corruption from a
                // torn tail.
                wait_for_sync_mark(&data).await;
                node.kill();
            }
        }
        let template = Template {
            dir,
            expected: Contents {
                now: Vec::new(),
                changes: Vec::new(),
            },
        };
        let copy = template.copy();
        let node = Node::start_with(copy.path(), &FLAGS);
        let expected = read_all(&connect(&node).await).await.unwrap();
        for (key, revision) in acknowledged {
            let is_match = |kv: &KeyValue| kv.key == key && kv.mod_revision == revision;
            assert!(expected.changes.iter().any(|(_, kv)| is_match(kv)), "{key}");
        }
        Template {
            expected,
            ..template
        }
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Copies the data directory. Segments are mostly zeros, so the copy is sparse.
    pub(crate) fn copy(&self) -> Copy {
        let copy = Copy(tempfile::tempdir().unwrap());
        copy_dir(&self.data(), copy.path());
        copy
    }
}

pub(crate) struct Copy(tempfile::TempDir);

impl Copy {
    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

/// Replaces `to` with a copy of `from`.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    let copied = Command::new("cp")
        .args(["-a", "--sparse=always"])
        .args([from, to])
        .status();
    assert!(copied.unwrap().success());
}

/// Lists all files of a data directory.
pub(crate) fn files(data: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for dir in ["member", "member/wal", "member/db"] {
        for entry in fs::read_dir(data.join(dir)).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

/// Lists the files of a data directory whose name contains `part`.
pub(crate) fn files_matching(data: &Path, part: &str) -> Vec<PathBuf> {
    let mut files = files(data);
    files.retain(|file| file_name(file).contains(part));
    files
}

pub(crate) fn file_name(file: &Path) -> String {
    file.file_name().unwrap().to_string_lossy().into_owned()
}

/// Inverts one bit.
pub(crate) fn flip(file: &Path, bit: u64) {
    let file = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(file)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, bit / 8).unwrap();
    byte[0] ^= 1 << (bit % 8);
    file.write_all_at(&byte, bit / 8).unwrap();
}

/// The effect of a corruption.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// All data is intact.
    Harmless,
    /// The node failed to start, with this message.
    FailedToStart(String),
    /// The node stopped when it detected the corruption, with this message.
    Stopped(String),
    /// The node serves wrong data.
    WrongData,
}

impl Outcome {
    /// Returns the node's error message, if it failed to start or stopped.
    pub(crate) fn message(&self) -> Option<&str> {
        match self {
            Outcome::FailedToStart(text) | Outcome::Stopped(text) => Some(text),
            Outcome::Harmless | Outcome::WrongData => None,
        }
    }
}

/// An actionable error message contains one of these.
pub(crate) const ADVICE: [&str; 6] = [
    "restore",
    "choose another directory",
    "wrong data directory",
    "start the newer version",
    "start it with that version",
    "check the disk",
];

/// Starts a node on the data directory and compares all its data with `expected`.
pub(crate) async fn outcome(data: &Path, expected: &Contents) -> Outcome {
    let mut node = Node::launch(&[], data, &FLAGS);
    let becomes_ready = node.becomes_ready();
    if becomes_ready {
        let client = connect(&node).await;
        match read_all(&client).await {
            Ok(found) if found == *expected => return Outcome::Harmless,
            Ok(_) => return Outcome::WrongData,
            Err(_) => {}
        }
    }
    let (code, log) = node.wait();
    let text = log.join("\n");
    assert_eq!(code, Some(1), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    let is_fatal = |line: &&String| line.contains(r#""level":"fatal""#);
    let fatal = log
        .iter()
        .find(is_fatal)
        .expect("the node should log a fatal error");
    let fatal: Value = serde_json::from_str(fatal).unwrap();
    let error = fatal["error"].as_str().or(fatal["reason"].as_str());
    // Corruption detected after Raft has started is logged on a separate line before the fatal one.
    let stop = log.iter().find(|line| line.contains("the node stops"));
    let message = format!("{} {}", error.unwrap(), stop.map_or("", String::as_str));
    assert!(
        ADVICE
            .iter()
            .any(|advice| message.to_lowercase().contains(advice)),
        "no advice in: {message}"
    );
    if becomes_ready {
        Outcome::Stopped(message)
    } else {
        Outcome::FailedToStart(message)
    }
}
