//! Missing, truncated and stale files.

use std::fs;

use holdfast_testkit::Node;

use crate::faults::disk::template::{
    FLAGS, Outcome, Template, connect, copy_dir, file_name, files, files_matching, outcome,
    read_all,
};

/// Returns whether a node starts normally without this file.
fn is_dispensable(name: &str, preallocated: &str) -> bool {
    name == preallocated
        || matches!(name, "lock" | "ballast" | "LOCK" | "LOG" | "IDENTITY")
        || name.starts_with("LOG.old")
        // Only other members need their contents.
        || matches!(name, "starts" | "start")
        // RocksDB's own write-ahead log, which is disabled.
        || name.ends_with(".log")
        || name.starts_with("OPTIONS-")
}

/// Returns the name of the preallocated, empty segment.
fn preallocated(template: &Template) -> String {
    file_name(files_matching(&template.data(), ".wal").last().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_file_is_reported_or_not_needed() {
    let template = Template::new().await;
    let preallocated = preallocated(&template);
    for file in files(&template.data()) {
        let name = file_name(&file);
        let copy = template.copy();
        fs::remove_file(
            copy.path()
                .join(file.strip_prefix(template.data()).unwrap()),
        )
        .unwrap();
        match outcome(copy.path(), &template.expected).await {
            Outcome::Harmless => {
                assert!(
                    is_dispensable(&name, &preallocated),
                    "{name} is not needed?"
                );
                continue;
            }
            Outcome::FailedToStart(text) => {
                assert!(!is_dispensable(&name, &preallocated), "{name}: {text}");
                assert!(text.contains(&name), "{name} is not named: {text}");
            }
            other => panic!("{name}: {other:?}"),
        }
        // The failed start changed nothing: once the file is back, all data is intact.
        let restored = copy
            .path()
            .join(file.strip_prefix(template.data()).unwrap());
        fs::copy(&file, &restored).unwrap();
        let found = outcome(copy.path(), &template.expected).await;
        assert!(matches!(found, Outcome::Harmless), "{name}: {found:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncated_file_is_detected_or_not_needed() {
    let template = Template::new().await;
    let preallocated = preallocated(&template);
    for file in files(&template.data()) {
        let name = file_name(&file);
        let size = fs::metadata(&file).unwrap().len();
        let copy = template.copy();
        let truncated = copy
            .path()
            .join(file.strip_prefix(template.data()).unwrap());
        let truncated = fs::OpenOptions::new().write(true).open(truncated).unwrap();
        truncated.set_len(size / 2).unwrap();
        match outcome(copy.path(), &template.expected).await {
            // Half a manifest is an older manifest. The Raft log replays the rest, unless it was purged.
            Outcome::Harmless => assert!(
                is_dispensable(&name, &preallocated) || name.starts_with("MANIFEST"),
                "{name} is not needed?"
            ),
            Outcome::FailedToStart(text) => {
                assert!(!is_dispensable(&name, &preallocated), "{name}: {text}");
                let is_named =
                    text.contains(&name) || name.starts_with("MANIFEST") || name == "CURRENT";
                assert!(is_named, "{name} is not named: {text}");
            }
            other => panic!("{name}: {other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_database_or_log_is_rejected_or_caught_up() {
    let dir = tempfile::tempdir().unwrap();
    let (data, early) = (dir.path().join("data"), dir.path().join("early"));
    let put = async |from: i64, to: i64| {
        let node = Node::start_with(&data, &FLAGS);
        let client = connect(&node).await;
        for number in from..to {
            client
                .put(format!("key/{number}"), format!("{number}"))
                .await
                .unwrap();
        }
        let all = read_all(&client).await.unwrap();
        assert!(node.terminate().success());
        all
    };
    let before = put(0, 50).await;
    copy_dir(&data, &early);
    let after = put(50, 100).await;
    let late = dir.path().join("late");
    copy_dir(&data, &late);
    let member = data.join("member");

    // A stale database: the log replays the rest.
    copy_dir(&early.join("member/db"), &member.join("db"));
    assert!(matches!(outcome(&data, &after).await, Outcome::Harmless));

    // A stale log: the database is ahead of it, and the log may have lost even entries that the database lacks.
    copy_dir(&late, &data);
    copy_dir(&early.join("member/wal"), &member.join("wal"));
    let found = outcome(&data, &after).await;
    let Outcome::FailedToStart(text) = &found else {
        panic!("{found:?}");
    };
    assert!(text.contains("member/wal is an old copy"), "{text}");

    // A missing database is handled like a stale one.
    copy_dir(&late, &data);
    fs::remove_dir_all(member.join("db")).unwrap();
    assert!(matches!(outcome(&data, &after).await, Outcome::Harmless));

    // The whole directory is stale. The node cannot detect this by itself, and serves exactly the old state.
    copy_dir(&early, &data);
    assert!(before.latest() < after.latest());
    assert!(matches!(outcome(&data, &before).await, Outcome::Harmless));
}
