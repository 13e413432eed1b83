//! `holdfast dump state` on the data directories of stopped, running and corrupted nodes.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use holdfast_testkit::Node;
use holdfast_testkit::http::post;
use serde_json::{Value, json};

fn dump(data: &Path, flags: &[&str]) -> (bool, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["dump", "state", "--data-dir"])
        .arg(data)
        .args(flags)
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.success(),
        text(output.stdout),
        text(output.stderr),
    )
}

/// Returns the JSON lines of one kind.
fn lines(data: &Path, flags: &[&str], kind: &str) -> Vec<Value> {
    let (succeeded, output, error) = dump(data, &[flags, &["--json"]].concat());
    assert!(succeeded, "{error}");
    output
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .filter(|line| line["kind"] == kind)
        .collect()
}

/// Creates a data directory with the keys `a` (three versions, compacted to the second) and `b\0` (deleted). All values
/// are `secret`.
fn populate(data: &Path) {
    let node = Node::start(data);
    let call = |path: &str, request: Value| {
        let response = post(&node.endpoint, path, &request.to_string());
        assert_eq!(response.status, 200, "{response:?}");
    };
    let put = |key: &str| call("/v3/kv/put", json!({"key": key, "value": "c2VjcmV0"}));
    for key in ["YQ==", "YQ==", "YgA=", "YQ=="] {
        put(key);
    }
    call("/v3/kv/deleterange", json!({"key": "YgA="}));
    call("/v3/kv/compaction", json!({"revision": 3}));
    assert!(node.terminate().success());
}

#[test]
fn the_dump_prints_the_state_of_a_stopped_node_after_a_summary() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    populate(&data);
    let before = listing(&data);

    let (succeeded, output, error) = dump(&data, &[]);
    assert!(succeeded, "{error}");
    let first = output.lines().next().unwrap();
    let level = format!("level {}", holdfast_state::FEATURE_LEVEL);
    for word in ["summary", "revision 6", "compact_revision 3", &level] {
        assert!(first.contains(word), "no {word:?} in {first}");
    }
    assert!(first.contains("member_table"), "{first}");
    assert!(output.contains("\nlive keys  count 1\n"), "{output}");
    assert!(
        !output.contains("secret"),
        "values should be hidden by default"
    );
    assert!(dump(&data, &["--values"]).1.contains("value \"secret\""));

    let live = lines(&data, &[], "tip");
    assert_eq!(
        live,
        [json!({
            "kind": "tip", "key": "a", "revision": 5, "create_revision": 2, "version": 3,
            "value_bytes": 6,
        })]
    );
    let changes: Vec<_> = lines(&data, &["--from-revision=5"], "log")
        .iter()
        .map(|line| (line["revision"].clone(), line["op"].clone()))
        .collect();
    assert_eq!(
        changes,
        [(5.into(), "put".into()), (6.into(), "delete".into())]
    );
    let versions = lines(&data, &["--prefix=b", "--family=kv"], "kv");
    assert_eq!(
        versions[0]["op"], "delete",
        "the newest comes first: {versions:?}"
    );
    assert_eq!(versions[0]["key_base64"], "YgA=");
    assert_eq!(lines(&data, &["--family=kv"], "tip"), [] as [Value; 0]);
    assert_eq!(lines(&data, &["--limit=1"], "log").len(), 1);
    assert_eq!(lines(&data, &["--limit=0"], "meta").len(), 0);
    let names: Vec<_> = lines(&data, &["--family=meta"], "meta")
        .iter()
        .map(|line| line["name"].clone())
        .collect();
    assert!(names.contains(&"state".into()), "{names:?}");

    assert_eq!(listing(&data), before, "nothing is changed");
    let node = Node::start(&data);
    let response = post(&node.endpoint, "/v3/kv/range", r#"{"key":"YQ=="}"#);
    assert!(response.body.contains("c2VjcmV0"), "{response:?}");
}

/// Lists all files with their sizes.
fn listing(dir: &Path) -> Vec<(String, u64)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_dir() {
            files.extend(listing(&entry.path()));
        } else {
            let name = entry.path().display().to_string();
            files.push((name, entry.metadata().unwrap().len()));
        }
    }
    files.sort();
    files
}

#[test]
fn dump_rejects_a_locked_or_missing_data_dir() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let (succeeded, _, error) = dump(&data, &[]);
    assert!(
        !succeeded && error.contains("no data directory at"),
        "{error}"
    );
    let node = Node::start(&data);
    let (succeeded, output, error) = dump(&data, &[]);
    assert!(!succeeded && output.is_empty(), "{output}");
    let holder = format!("process {}", node.pid());
    assert!(
        error.contains(&holder) && error.contains("stop it"),
        "{error}"
    );
}

#[test]
fn dump_reports_corruption_and_prints_all_readable_data() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    populate(&data);
    let (_, original, _) = dump(&data, &["--json"]);
    let is_table = |path: &std::path::PathBuf| path.extension().is_some_and(|kind| kind == "sst");
    let tables = fs::read_dir(data.join("member/db")).unwrap();
    let tables: Vec<_> = tables
        .map(|entry| entry.unwrap().path())
        .filter(is_table)
        .collect();
    assert!(!tables.is_empty());
    let mut found = 0;
    for table in tables {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(&table)
            .unwrap();
        let mut byte = [0];
        // Inside the first block, which holds the items.
        file.read_exact_at(&mut byte, 20).unwrap();
        file.write_all_at(&[!byte[0]], 20).unwrap();
        let (succeeded, output, error) = dump(&data, &["--json"]);
        file.write_all_at(&byte, 20).unwrap();
        assert!(!succeeded, "{output}");
        assert!(error.contains("corrupt items"), "{error}");
        let is_corruption = |line: &&str| line.contains(r#""corrupt":true"#);
        let corruptions: Vec<_> = output.lines().filter(is_corruption).collect();
        assert!(
            corruptions.iter().any(|line| line.contains(".sst")),
            "{corruptions:?}"
        );
        assert!(
            output.lines().count() > corruptions.len() + 4,
            "the readable data should be printed: {output}"
        );
        found += 1;
    }
    assert!(
        found >= 4,
        "expected a table per column family, found {found}"
    );
    assert_eq!(dump(&data, &["--json"]), (true, original, String::new()));
}
