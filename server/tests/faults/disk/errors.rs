//! Failing reads, writes and syncs, and slow disks.

use std::path::Path;
use std::time::Duration;

use holdfast_testkit::Node;
use holdfast_testkit::fault::Fault;
use holdfast_testkit::raw::{Client, Options};

use crate::faults::disk::template::{
    ADVICE, FLAGS, Outcome, Template, connect, file_name, files_matching, outcome,
};

/// Writes until the node stops, and returns the acknowledged writes.
async fn put_until_stopped(client: &Client, prefix: &str, bytes: usize) -> Vec<(String, i64)> {
    let mut acknowledged = Vec::new();
    for number in 0..200 {
        let key = format!("{prefix}/{number}");
        match client.put(key.clone(), "v".repeat(bytes)).await {
            Ok(revision) => acknowledged.push((key, revision)),
            Err(_) => return acknowledged,
        }
    }
    panic!("the node never stopped");
}

/// Waits for a node to stop on a fatal error, and returns the reason.
fn stop_reason(node: Node) -> String {
    let (code, log) = node.wait();
    let text = log.join("\n");
    assert_eq!(code, Some(1), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    let stop = log.iter().find(|line| line.contains("the node stops"));
    let stop = stop.unwrap_or_else(|| panic!("no reason in: {text}"));
    assert!(has_advice(stop), "no advice in: {stop}");
    stop.clone()
}

fn has_advice(text: &str) -> bool {
    let text = text.to_lowercase();
    ADVICE.iter().any(|advice| text.contains(advice))
}

async fn assert_persisted(data: &Path, acknowledged: &[(String, i64)]) {
    let node = Node::start_with(data, &FLAGS);
    let client = connect(&node).await;
    for (key, revision) in acknowledged {
        let found = client.get(key.clone()).await.unwrap();
        assert_eq!(found.map(|kv| kv.mod_revision), Some(*revision), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_names_a_file_that_cannot_be_read() {
    let template = Template::new().await;
    for part in [".wal", ".sst", "MANIFEST"] {
        let copy = template.copy();
        // The first table belongs to the large column family, and the first segment has entries.
        let file = files_matching(copy.path(), part).remove(0);
        let path = file.display().to_string();
        let wrapper = ["strace", "-D", "-f", "-qq", "-o", "/dev/null", "-P", &path];
        let inject = [
            "-e",
            "trace=pread64,read",
            "-e",
            "inject=pread64,read:error=EIO",
        ];
        let (code, log) =
            Node::launch(&[&wrapper[..], &inject[..]].concat(), copy.path(), &FLAGS).wait();
        let text = log.join("\n");
        assert_eq!(code, Some(1), "{part}: {text}");
        assert!(!text.contains("panicked"), "{text}");
        assert!(text.contains(&file_name(&file)), "{part}: {text}");
        assert!(has_advice(&text), "{part}: {text}");
        assert!(
            text.to_lowercase().contains("input/output error"),
            "{part}: {text}"
        );
        let found = outcome(copy.path(), &template.expected).await;
        assert!(matches!(found, Outcome::Harmless), "{part}: {found:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_read_stops_a_running_node_as_root() {
    let template = Template::new().await;
    let copy = template.copy();
    let tables = files_matching(copy.path(), ".sst");
    let node = Node::start_with(copy.path(), &FLAGS);
    let client = connect(&node).await;
    let tables: Vec<&Path> = tables.iter().map(AsRef::as_ref).collect();
    let fault = Fault::new(&node, &tables, "pread64", "error=EIO");
    let past = 30;
    let error = client
        .list_at(holdfast_testkit::raw::Keys::prefix("large"), past)
        .await;
    // At revision 30 no large key exists yet, so no table is read. At revision 66 one does.
    let error = match error {
        Ok(list) => {
            assert!(list.kvs.is_empty());
            let past = 66;
            client
                .list_at(holdfast_testkit::raw::Keys::prefix("large"), past)
                .await
                .map(|_| ())
        }
        Err(error) => Err(error),
    };
    assert!(error.is_err(), "the list should fail without its table");
    let text = tokio::task::block_in_place(|| stop_reason(node));
    assert!(
        text.contains(".sst") && text.contains("Input/output error"),
        "{text}"
    );
    drop(fault);
    let found = outcome(copy.path(), &template.expected).await;
    assert!(matches!(found, Outcome::Harmless), "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_write_stops_the_node_and_no_acknowledged_write_is_lost_as_root() {
    // Log writes fail. The fault is in the second segment, so that a segment rotation precedes it.
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    assert!(Node::start_with(&data, &FLAGS).terminate().success());
    let node = Node::start_with(&data, &FLAGS);
    let client = connect(&node).await;
    let second = data.join("member/wal/0000000002.wal");
    let fault = Fault::new(&node, &[&second], "pwrite64", "error=EIO");
    let acknowledged = put_until_stopped(&client, "log", 400_000).await;
    assert!(!acknowledged.is_empty());
    let text = tokio::task::block_in_place(|| stop_reason(node));
    assert!(
        text.contains("the raft log cannot be written") && text.contains("os error 5"),
        "{text}"
    );
    drop(fault);
    assert_persisted(&data, &acknowledged).await;

    // Database writes fail: the directory sync after a flush returns an error.
    let node = Node::start_with(&data, &FLAGS);
    let client = connect(&node).await;
    let database = data.join("member/db");
    let fault = Fault::new(&node, &[&database], "fsync,fdatasync", "error=EIO");
    let more = put_until_stopped(&client, "state", 1_000_000).await;
    assert!(!more.is_empty());
    let text = tokio::task::block_in_place(|| stop_reason(node));
    assert!(
        text.contains("IO error") && text.contains("Input/output error"),
        "{text}"
    );
    drop(fault);
    let acknowledged = [acknowledged, more].concat();
    assert_persisted(&data, &acknowledged).await;

    // A flush cannot write its new tables, which are numbered sequentially.
    let node = Node::start_with(&data, &FLAGS);
    let client = connect(&node).await;
    let number = |file: &Path| file_name(file)[..6].parse::<u32>().unwrap();
    let latest = files_matching(&data, ".sst")
        .iter()
        .map(|file| number(file))
        .max();
    let next = latest.unwrap()..latest.unwrap() + 60;
    let tables: Vec<_> = next
        .map(|number| database.join(format!("{:06}.sst", number + 1)))
        .collect();
    let tables: Vec<&Path> = tables.iter().map(AsRef::as_ref).collect();
    let fault = Fault::new(&node, &tables, "write,pwrite64", "error=EIO");
    let more = put_until_stopped(&client, "table", 1_000_000).await;
    assert!(!more.is_empty());
    let text = tokio::task::block_in_place(|| stop_reason(node));
    assert!(
        text.contains(".sst") && text.contains("Input/output error"),
        "{text}"
    );
    drop(fault);
    assert_persisted(&data, &[acknowledged, more].concat()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disk_blocks_only_writes_and_a_timed_out_write_has_an_unknown_outcome_as_root() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start_with(&data, &FLAGS);
    let client = connect(&node).await;
    client.put("key", "before").await.unwrap();
    // Longer than the server's request timeout of 7 s.
    let fault = Fault::new(&node, &[], "fdatasync", "delay_enter=9s:when=1");
    let long_timeout = Options {
        timeout: Duration::from_secs(30),
        ..Options::default()
    };
    let writer = long_timeout.connect(node.endpoint.clone()).await.unwrap();
    let late = tokio::spawn(async move { writer.put("key", "late").await });
    tokio::time::sleep(Duration::from_millis(500)).await;
    for _ in 0..20 {
        let found = client.get("key").await.unwrap().unwrap();
        assert_eq!(found.value, "before", "a write is seen before it is synced");
    }
    assert!(!late.is_finished(), "the write does not wait for the disk");
    let error = late.await.unwrap().unwrap_err();
    assert!(
        error.message() == "etcdserver: request timed out",
        "{error}"
    );
    drop(fault);
    // The node recovers by itself. A write that timed out may still be applied, and this one is.
    let revision = client.put("other", "after").await.unwrap();
    let late = client.get("key").await.unwrap().unwrap();
    assert_eq!((&late.value[..], revision), (&b"late"[..], 4));
    node.kill();
    assert_persisted(&data, &[("key".to_owned(), 3), ("other".to_owned(), 4)]).await;
}
