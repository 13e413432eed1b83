//! The scrub detects corruption in data that no request reads.

use std::fs;
use std::path::Path;

use holdfast_testkit::Node;
use serde_json::Value;

use crate::faults::disk::template::{Outcome, Template, file_name, files_matching, flip, outcome};

/// Waits for a node to stop on a fatal error, and returns the reason.
fn stop_reason(node: Node) -> String {
    let (code, log) = node.wait();
    let text = log.join("\n");
    assert_eq!(code, Some(1), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    let stop = log.iter().find(|line| line.contains("the node stops"));
    let stop = stop.unwrap_or_else(|| panic!("no reason in: {text}"));
    let stop: Value = serde_json::from_str(stop).unwrap();
    stop["reason"].as_str().unwrap().to_owned()
}

fn contains(file: &Path, needle: &[u8]) -> bool {
    let bytes = fs::read(file).unwrap();
    bytes.windows(needle.len()).any(|found| found == needle)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_detects_corruption_in_unread_data() {
    let template = Template::new().await;

    // Corrupt a history table, which is not read at startup. The file is identified by the column family name in it.
    let copy = template.copy();
    let tables = files_matching(copy.path(), ".sst");
    let table = tables.iter().find(|table| contains(table, b"namelog"));
    let table = table.expect("a table of the history");
    flip(table, 8 * 20);
    let flags = ["--memory-budget", "64MiB", "--scrub-rate", "1GiB"];
    let reason = stop_reason(Node::launch(&[], copy.path(), &flags));
    for fragment in [
        "the scrub: ",
        "the state database is corrupt",
        &file_name(table),
        "restore from a snapshot",
    ] {
        assert!(reason.contains(fragment), "no {fragment:?} in: {reason}");
    }
    flip(table, 8 * 20);
    let healed = outcome(copy.path(), &template.expected).await;
    assert!(matches!(healed, Outcome::Harmless), "{healed:?}");

    // Corrupt a sealed segment. Startup reads all of it, so do this after startup but before the scrub reaches it.
    let copy = template.copy();
    let segment = files_matching(copy.path(), ".wal").remove(0);
    let flags = ["--memory-budget", "64MiB", "--scrub-rate", "1MiB"];
    let node = Node::start_with_wrapper(&[], copy.path(), &flags);
    flip(&segment, 8 * 1000);
    let reason = stop_reason(node);
    for fragment in [
        "the scrub: ",
        &*segment.to_string_lossy(),
        "restore from a snapshot",
    ] {
        assert!(reason.contains(fragment), "no {fragment:?} in: {reason}");
    }
    flip(&segment, 8 * 1000);
    let healed = outcome(copy.path(), &template.expected).await;
    assert!(matches!(healed, Outcome::Harmless), "{healed:?}");
}
