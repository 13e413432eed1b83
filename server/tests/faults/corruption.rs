//! Corrupted, failing or tampered disks: a node either loses no acknowledged write, or fails to start with a clear
//! error.

use std::fs;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_testkit::fault::traced;
use holdfast_testkit::raw::Client;
use holdfast_testkit::{Node, check, eventually_async};
use serde_json::Value;

/// Starts a node that must fail, checks that it logs exactly one fatal error, and returns that error.
fn startup_error(data: &Path) -> String {
    startup_error_with_wrapper(&[], data)
}

fn startup_error_with_wrapper(wrapper: &[&str], data: &Path) -> String {
    let (code, log) = Node::launch(wrapper, data, &[]).wait();
    let text = log.join("\n");
    assert_eq!(code, Some(1), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    let is_error = |line: &&Value| line["level"] == "error" || line["level"] == "fatal";
    let lines: Vec<Value> = log
        .iter()
        .map(|line| serde_json::from_str(line).expect("every line is JSON"))
        .collect();
    let errors: Vec<&Value> = lines.iter().filter(is_error).collect();
    let [error] = errors[..] else {
        panic!("expected exactly one error line: {text}");
    };
    assert_eq!(
        (&error["level"], &error["msg"]),
        (&"fatal".into(), &"cannot start".into())
    );
    error["error"].as_str().unwrap().to_owned()
}

fn assert_contains_all(error: &str, fragments: &[&str]) {
    for fragment in fragments {
        assert!(error.contains(fragment), "no {fragment:?} in: {error}");
    }
}

/// Dumps the log records of a stopped node.
fn records(data: &Path) -> Vec<Value> {
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["dump", "--data-dir"])
        .arg(data)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Returns the file and offset of a record.
fn locate(data: &Path, record: &Value) -> (PathBuf, u64) {
    let name = record["segment"].as_str().unwrap();
    let offset = record["offset"].as_u64().unwrap();
    (data.join("member/wal").join(name), offset)
}

fn is_put(record: &Value, key: &str) -> bool {
    record["commands"][0]["put"]["key"] == key
}

fn write_at(file: &Path, offset: u64, bytes: &[u8]) {
    let file = fs::OpenOptions::new().write(true).open(file).unwrap();
    file.write_all_at(bytes, offset).unwrap();
}

/// Inverts one byte.
fn flip(file: &Path, offset: u64) {
    let mut byte = [0];
    fs::File::open(file)
        .unwrap()
        .read_exact_at(&mut byte, offset)
        .unwrap();
    write_at(file, offset, &[!byte[0]]);
}

async fn connect(node: &Node) -> Client {
    holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap()
}

/// Writes `key0` to `key9`, each with its name as the value.
async fn fill(node: &Node) {
    let client = connect(node).await;
    for number in 0..10 {
        let key = format!("key{number}");
        client.put(key.clone(), key).await.unwrap();
    }
}

async fn assert_filled(node: &Node) {
    let client = connect(node).await;
    for number in 0..10 {
        let key = format!("key{number}");
        let found = client.get(key.clone()).await.unwrap().unwrap();
        assert_eq!(found.value, key.as_bytes());
    }
}

/// Fills a node and kills it once its log is idle, so that all but the last record is marked as synced.
async fn fill_and_kill(data: &Path) {
    let node = Node::start(data);
    fill(&node).await;
    wait_for_sync_mark(data).await;
    node.kill();
}

/// Waits until the log is idle. It then ends with an empty batch, which marks everything before it as synced.
pub(crate) async fn wait_for_sync_mark(data: &Path) {
    eventually_async("a sync mark in the log", async || {
        let records = records(data);
        let last = records.iter().rfind(|record| record["kind"] != "committed");
        check(last.unwrap()["kind"] == "batch", last.cloned())
    })
    .await;
}

/// Returns the log line that reports the truncation of a torn tail.
fn truncation_log_line(node: &mut Node) -> Value {
    let line = node.wait_for_log("truncated a torn write");
    serde_json::from_str(&line).unwrap()
}

#[tokio::test]
async fn torn_tail_is_truncated_and_logged_without_losing_acknowledged_writes() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    fill_and_kill(&data).await;

    // Simulate an unacknowledged write: half a record, followed by stale disk contents.
    let found = records(&data);
    let put = found.iter().find(|record| is_put(record, "key3")).unwrap();
    let (file, offset) = locate(&data, put);
    let mut torn = vec![0; 40];
    let bytes = fs::File::open(&file).unwrap();
    bytes.read_exact_at(&mut torn, offset).unwrap();
    torn.extend_from_slice(&[0xa5; 300]);
    let all = fs::read(&file).unwrap();
    let end = all.iter().rposition(|byte| *byte != 0).unwrap() as u64 + 1;
    write_at(&file, end, &torn);
    let mut node = Node::start(&data);
    let truncation = truncation_log_line(&mut node);
    assert_eq!(truncation["level"], "warn");
    assert_eq!(truncation["file"].as_str().map(Path::new), Some(&*file));
    assert!(
        truncation["offset"].as_u64().unwrap() <= end,
        "{truncation}"
    );
    assert!(truncation["bytes"].as_u64().unwrap() >= 340, "{truncation}");
    assert!(truncation["what"].is_string(), "{truncation}");
    assert_filled(&node).await;
    wait_for_sync_mark(&data).await;
    node.kill();

    // Tear the last record itself. Being the last, it contains nothing that was acknowledged.
    let found = records(&data);
    let last = found.last().unwrap();
    let (file, offset) = locate(&data, last);
    write_at(&file, offset + 15, &[0; 15]);
    let mut node = Node::start(&data);
    let truncation = truncation_log_line(&mut node);
    assert_eq!(truncation["file"].as_str().map(Path::new), Some(&*file));
    assert_filled(&node).await;
    connect(&node).await.put("after", "1").await.unwrap();
    node.kill();

    let mut node = Node::start(&data);
    assert_filled(&node).await;
    let after = connect(&node).await.get("after").await.unwrap();
    assert_eq!(after.unwrap().value, "1");
    node.wait_for_log("opened the raft log");
}

#[tokio::test]
async fn a_flipped_byte_in_the_log_prevents_the_start_and_no_file_is_changed() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    fill_and_kill(&data).await;
    let found = records(&data);
    let put = found.iter().find(|record| is_put(record, "key5")).unwrap();
    let (file, offset) = locate(&data, put);
    flip(&file, offset + 40);
    let before = fs::read(&file).unwrap();

    let error = startup_error(&data);
    assert_contains_all(
        &error,
        &[
            "cannot open the raft log: ",
            &format!("corrupt in {} at byte {offset}: ", file.display()),
            "checksum",
            "entries that were acknowledged may be lost",
            "nothing was changed",
            "holdfast dump",
            "restore from a snapshot",
        ],
    );
    assert!(fs::read(&file).unwrap() == before);
    let corruption = records(&data);
    let corruption = corruption
        .iter()
        .find(|record| record["kind"] == "corruption");
    assert_eq!(
        corruption.unwrap()["offset"],
        offset,
        "the dump shows it, too"
    );

    flip(&file, offset + 40);
    assert_filled(&Node::start(&data)).await;
}

/// Nothing has been flushed yet, so the log is the only copy. Without it the node would start empty under its old
/// identity.
#[tokio::test]
async fn a_missing_log_is_reported_and_not_replaced_by_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start(&data);
    connect(&node).await.put("k", "v").await.unwrap();
    node.kill();
    let (wal, moved) = (data.join("member/wal"), dir.path().join("away"));
    fs::rename(&wal, &moved).unwrap();
    let fragments = [
        &*format!("there is no log in {}", wal.display()),
        "Is the disk mounted?",
        "restore the data directory and the log from the same backup",
    ];
    assert_contains_all(&startup_error(&data), &fragments);
    // An unmounted mount point is an empty directory.
    fs::create_dir(&wal).unwrap();
    assert_contains_all(&startup_error(&data), &fragments);
    fs::remove_dir(&wal).unwrap();
    fs::rename(&moved, &wal).unwrap();
    let node = Node::start(&data);
    let value = connect(&node).await.get("k").await.unwrap().unwrap().value;
    assert_eq!(value, "v");
}

#[tokio::test]
async fn the_error_names_a_missing_log_segment() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start(&data);
    let client = connect(&node).await;
    for number in 0..5 {
        let value = vec![b'v'; 1_000_000];
        client.put(format!("big{number}"), value).await.unwrap();
    }
    node.kill();
    let found = records(&data);
    let (last, _) = locate(&data, found.last().unwrap());
    let (first, _) = locate(&data, &found[0]);
    assert_ne!(first, last, "the log is longer than its first segment");
    for file in [first, last] {
        let moved = dir.path().join("away");
        fs::rename(&file, &moved).unwrap();
        assert_contains_all(
            &startup_error(&data),
            &[
                &format!("the raft log is incomplete: {} is missing", file.display()),
                "Put it back",
                "restore from a snapshot",
            ],
        );
        fs::rename(&moved, &file).unwrap();
    }
    let node = Node::start(&data);
    let client = connect(&node).await;
    assert_eq!(
        client.get("big4").await.unwrap().unwrap().value.len(),
        1_000_000
    );
}

/// Returns the database files whose path contains `part`.
fn database_files(data: &Path, part: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(data.join("member/db")).unwrap();
    let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.to_str().unwrap().contains(part));
    files.sort();
    files
}

/// Returns the offset of a record's payload near the middle of a RocksDB manifest. A record is a 4-byte checksum, a
/// 2-byte length, a type and the payload. The length must stay intact, because a corrupt length can look like a tail
/// torn by a crash. RocksDB would then fall back to an earlier state, and the Raft log would replay the rest.
fn record_payload_offset(manifest: &[u8]) -> u64 {
    let mut start = 0;
    loop {
        let length = u16::from_le_bytes([manifest[start + 4], manifest[start + 5]]);
        let data = start + 7;
        let end = data + usize::from(length);
        if length > 0 && end > manifest.len() / 2 {
            return data as u64;
        }
        start = end;
    }
}

#[tokio::test]
async fn corrupt_database_is_reported_and_never_returns_wrong_data() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start(&data);
    fill(&node).await;
    assert!(node.terminate().success());
    let database = data.join("member/db").display().to_string();

    let current = data.join("member/db/CURRENT");
    let original = fs::read(&current).unwrap();
    fs::write(&current, "nonsense").unwrap();
    assert_contains_all(
        &startup_error(&data),
        &["cannot open the database in ", &database, "CURRENT"],
    );
    fs::write(&current, &original).unwrap();

    let manifest = database_files(&data, "MANIFEST-").pop().unwrap();
    let original = fs::read(&manifest).unwrap();
    flip(&manifest, record_payload_offset(&original));
    assert_contains_all(
        &startup_error(&data),
        &["cannot open the database in ", &database, "corrupt"],
    );
    fs::remove_file(&manifest).unwrap();
    let name = manifest.file_name().unwrap().to_str().unwrap();
    assert_contains_all(
        &startup_error(&data),
        &["cannot open the database in ", &database, name],
    );
    fs::write(&manifest, &original).unwrap();

    // Remove or corrupt one file at a time.
    let files = database_files(&data, ".sst");
    assert!(files.len() >= 4, "one for each family: {files:?}");
    let mut detected = 0;
    for file in &files {
        let original = fs::read(file).unwrap();
        fs::remove_file(file).unwrap();
        let name = file.file_name().unwrap().to_str().unwrap();
        assert_contains_all(
            &startup_error(&data),
            &["cannot open the database in ", &database, name],
        );
        fs::write(file, &original).unwrap();

        flip(file, 10);
        // Disable the scrub, which would detect the corruption at an unpredictable time.
        let mut node = Node::launch(&[], &data, &["--scrub-rate", "0"]);
        if node.becomes_ready() {
            // Files that are not read at startup are read by the first request that needs them.
            let client = connect(&node).await;
            let past = 5;
            match client
                .list_at(holdfast_testkit::raw::Keys::prefix("key"), past)
                .await
            {
                Ok(list) => {
                    let values = list.kvs.iter().map(|kv| (&kv.key[..], &kv.value[..]));
                    assert!(values.clone().count() == 4 && values.clone().all(|(k, v)| k == v));
                    node.kill();
                    fs::write(file, &original).unwrap();
                    continue;
                }
                Err(error) => assert!(
                    error.to_string().contains("the store could not be read"),
                    "{error}"
                ),
            }
        }
        let (code, log) = node.wait();
        let text = log.join("\n");
        assert_eq!(code, Some(1), "{text}");
        assert!(!text.contains("panicked"), "{text}");
        let last: Value = serde_json::from_str(log.last().unwrap()).unwrap();
        assert_eq!(last["level"], "fatal", "{text}");
        // Corruption detected after Raft has started is logged on a separate line before the fatal one.
        let stop = log.iter().find(|line| line.contains("the node stops"));
        let message = format!("{}{}", stop.map_or("", String::as_str), last["error"]);
        assert_contains_all(&message, &["the state database is corrupt", name]);
        detected += 1;
        fs::write(file, &original).unwrap();
    }
    assert!(detected >= 2, "most corruption should be detected");
    assert_filled(&Node::start(&data)).await;
}

#[tokio::test]
async fn unusable_data_dir_is_rejected_with_a_one_line_reason() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let path = data.display().to_string();
    let node = Node::start(&data);
    let in_use = format!("{path} is in use by process {}", node.pid());
    assert_contains_all(&startup_error(&data), &[&in_use, "--data-dir"]);
    assert!(node.terminate().success());

    let set_mode = |mode| fs::set_permissions(&data, fs::Permissions::from_mode(mode)).unwrap();
    set_mode(0o777);
    assert_contains_all(
        &startup_error(&data),
        &[&format!(
            "{path} may be written by other users (mode 0777); run: chmod 700 {path}"
        )],
    );
    set_mode(0o700);

    let identity = data.join("member/identity.json");
    let text = fs::read_to_string(&identity).unwrap();
    let newer = text.replace("\"format\": 3", "\"format\": 9");
    assert_ne!(newer, text);
    fs::write(&identity, newer).unwrap();
    assert_contains_all(
        &startup_error(&data),
        &[&format!(
            "{} was written by a newer Holdfast (format 9, this version supports 3); start it with that version",
            identity.display()
        )],
    );
    fs::write(&identity, text).unwrap();
    assert_empty(&Node::start(&data)).await;
}

/// Asserts that the node serves requests and has no data.
async fn assert_empty(node: &Node) {
    assert!(connect(node).await.get("key0").await.unwrap().is_none());
}

#[test]
fn read_only_data_dir_is_rejected_with_a_one_line_reason() {
    let dir = tempfile::tempdir().unwrap();
    let read_only = dir.path().join("read-only");
    fs::create_dir(&read_only).unwrap();
    fs::set_permissions(&read_only, fs::Permissions::from_mode(0o500)).unwrap();
    // Without capabilities, even root cannot write there.
    let wrapper: &[&str] = if rustix::process::geteuid().is_root() {
        &["setpriv", "--bounding-set=-all", "--inh-caps=-all"]
    } else {
        &[]
    };
    let data = read_only.join("data");
    assert_contains_all(
        &startup_error_with_wrapper(wrapper, &data),
        &[
            &format!("{} is not writable for this user", data.display()),
            "change its owner to the user that runs holdfast, or choose another directory (--data-dir)",
        ],
    );
    assert!(!data.exists());

    let file = dir.path().join("file");
    fs::write(&file, "").unwrap();
    assert_contains_all(
        &startup_error(&file.join("data")),
        &["cannot use ", &*file.to_string_lossy(), "Not a directory"],
    );
}

#[tokio::test]
async fn a_failed_sync_stops_the_node_and_nothing_is_acknowledged_after_it() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    // The first start creates files. Its syncs must not fail.
    assert!(Node::start(&data).terminate().success());
    let wrapper = traced("inject=fdatasync:error=EIO:when=30+");
    let node = Node::start_with_wrapper(&wrapper, &data, &[]);
    let client = connect(&node).await;
    // Use enough clients that some are always waiting for a sync.
    let puts = (0..8).map(|writer| {
        let client = client.clone();
        tokio::spawn(async move {
            let mut acknowledged = Vec::new();
            for number in 0..1000 {
                let key = format!("{writer}/{number}");
                match client.put(key.clone(), "v").await {
                    Ok(revision) => acknowledged.push((key, revision)),
                    Err(error) => return (acknowledged, error.to_string()),
                }
            }
            panic!("every put succeeded");
        })
    });
    let puts: Vec<_> = puts.collect();
    let mut acknowledged = Vec::new();
    for put in puts {
        let (keys, _) = put.await.unwrap();
        acknowledged.extend(keys);
    }
    assert!(!acknowledged.is_empty());
    let (code, log) = tokio::task::spawn_blocking(|| node.wait()).await.unwrap();
    let text = log.join("\n");
    assert_eq!(code, Some(1), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    let stops: Vec<&String> = log
        .iter()
        .filter(|line| line.contains("the node stops because of a fatal error"))
        .collect();
    let [stop] = stops[..] else {
        panic!("expected exactly one error line: {text}");
    };
    assert_contains_all(stop, &["the raft log cannot be written", "os error 5"]);
    let fatal = log.iter().find(|line| line.contains(r#""level":"fatal""#));
    assert_contains_all(fatal.unwrap(), &["the node cannot continue", "os error 5"]);

    // Writes in flight at the failed sync may or may not be present. Acknowledged writes must be.
    let node = Node::start(&data);
    let client = connect(&node).await;
    for (key, revision) in acknowledged {
        let found = client.get(key.clone()).await.unwrap();
        assert_eq!(found.map(|kv| kv.mod_revision), Some(revision), "{key}");
    }
}
