//! Snapshots from etcd to Holdfast and back preserve the data at every revision, the hashes and the events.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, PutRequest, RangeRequest, RequestOp,
    SnapshotRequest, TxnRequest,
};
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use holdfast_testkit::raw::{Client, Keys};
use holdfast_testkit::upstream_etcd::Etcd;
use holdfast_testkit::upstream_etcd::check_version;
use holdfast_testkit::upstream_etcd::peer_url;
use holdfast_testkit::upstream_etcd::run_tool;
use holdfast_testkit::{Node, eventually_async, http};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use sha2::{Digest, Sha256};

fn seeded() -> StdRng {
    let seed = holdfast_testkit::seed();
    StdRng::seed_from_u64(seed)
}

fn holdfast(arguments: &[&str]) -> Output {
    let mut command = Command::new(holdfast_testkit::holdfast());
    command.arg("snapshot").args(arguments).output().unwrap()
}

/// Runs a command that must succeed, and returns its stdout and stderr.
fn run_ok(arguments: &[&str]) -> (String, String) {
    let output = holdfast(arguments);
    let [out, err] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(output.status.success(), "{arguments:?}: {err}");
    (out, err)
}

/// Runs a command that must fail, and returns its stderr.
fn run_err(arguments: &[&str]) -> String {
    let output = holdfast(arguments);
    assert!(!output.status.success(), "{arguments:?} succeeded");
    String::from_utf8(output.stderr).unwrap()
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn random_key(rng: &mut StdRng) -> Bytes {
    match rng.random_range(0..30) {
        0 => vec![0].into(),
        1 => vec![0xff, 0, 0xff].into(),
        2 => vec![b'k', 0].into(),
        number => format!("k{number:02}").into(),
    }
}

fn random_put(rng: &mut StdRng, key: Bytes) -> PutRequest {
    // The longest values need many overflow pages.
    let longest = [1, 100, 100, 5_000, 60_000][rng.random_range(0..5)];
    let len = rng.random_range(0..longest);
    PutRequest {
        key,
        value: vec![rng.random(); len].into(),
        ..PutRequest::default()
    }
}

/// Applies random puts, deletes and transactions, with a compaction halfway through.
async fn fill(client: &Client, rng: &mut StdRng, steps: usize) {
    let mut kv = client.kv();
    let mut revision = 1;
    for step in 0..steps {
        let header = match rng.random_range(0..10) {
            0..6 => {
                let key = random_key(rng);
                kv.put(random_put(rng, key))
                    .await
                    .unwrap()
                    .into_inner()
                    .header
            }
            6..8 => {
                let request = DeleteRangeRequest {
                    key: random_key(rng),
                    range_end: if rng.random_bool(0.2) {
                        random_key(rng)
                    } else {
                        Bytes::new()
                    },
                    ..DeleteRangeRequest::default()
                };
                kv.delete_range(request).await.unwrap().into_inner().header
            }
            _ => {
                let mut keys: Vec<_> = (0..6).map(|_| random_key(rng)).collect();
                keys.sort_unstable();
                keys.dedup();
                let ops = keys.into_iter().map(|key| match rng.random_bool(0.7) {
                    true => Request::RequestPut(random_put(rng, key)),
                    false => Request::RequestDeleteRange(DeleteRangeRequest {
                        key,
                        ..Default::default()
                    }),
                });
                let success = ops.map(|op| RequestOp { request: Some(op) }).collect();
                let request = TxnRequest {
                    success,
                    ..TxnRequest::default()
                };
                kv.txn(request).await.unwrap().into_inner().header
            }
        };
        revision = header.unwrap().revision;
        if step == steps / 2 {
            let request = CompactionRequest {
                revision: revision - revision / 3,
                physical: true,
            };
            kv.compact(request).await.unwrap();
        }
    }
    assert!(revision > 20);
}

/// Everything that a server returns about its keys, at and above its compacted revision.
#[derive(Debug, PartialEq)]
struct Contents {
    revision: i64,
    compacted: i64,
    states: Vec<Vec<KeyValue>>,
    hashes: Vec<u32>,
    events: Vec<Event>,
    /// The error for a read just below the compacted revision.
    compacted_error: String,
}

async fn read_contents(client: &Client) -> Contents {
    let hash = async |revision| {
        let request = HashKvRequest { revision };
        client
            .maintenance()
            .hash_kv(request)
            .await
            .unwrap()
            .into_inner()
    };
    let latest = hash(0).await;
    let (revision, compacted) = (latest.hash_revision, latest.compact_revision);
    let all = |revision| RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        revision,
        ..RangeRequest::default()
    };
    let (mut states, mut hashes) = (Vec::new(), Vec::new());
    for at in compacted.max(1)..=revision {
        states.push(client.kv().range(all(at)).await.unwrap().into_inner().kvs);
        // Skip the compacted revision, for which etcd may return a hash cached during compaction.
        if at > compacted {
            hashes.push(hash(at).await.hash);
        }
    }
    let compacted_error = match client.kv().range(all(compacted - 1)).await {
        Ok(_) => String::new(),
        Err(status) => status.message().to_owned(),
    };
    let mut watch = client
        .stream(Keys::all(), compacted.max(0) + 1)
        .await
        .unwrap();
    let mut events = Vec::new();
    while events
        .last()
        .is_none_or(|event: &Event| event.kv.as_ref().unwrap().mod_revision < revision)
    {
        let next = tokio::time::timeout(Duration::from_secs(10), watch.next()).await;
        let batch = next.unwrap_or_else(|_| panic!("no events after {:?}", events.last()));
        events.extend(batch.unwrap().events);
    }
    Contents {
        revision,
        compacted,
        states,
        hashes,
        events,
        compacted_error,
    }
}

fn save(endpoint: &str, file: &Path) {
    run_tool(
        "etcdctl",
        &["--endpoints", endpoint, "snapshot", "save", text(file)],
    );
}

/// Asserts that Holdfast and etcdutl print the same status for a file.
fn assert_same_status(file: &Path) {
    for format in ["simple", "table", "json", "fields"] {
        let arguments = ["snapshot", "status", text(file), "-w", format];
        assert_eq!(run_ok(&arguments[1..]).0, run_tool("etcdutl", &arguments));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_moves_from_etcd_to_holdfast_and_back() {
    check_version();
    let mut rng = seeded();
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let peer = peer_url();
    let etcd = Etcd::start_on(&path("etcd"), &peer, &["--unsafe-no-fsync"]);
    let theirs = holdfast_testkit::raw::connect(etcd.endpoint.clone())
        .await
        .unwrap();
    fill(&theirs, &mut rng, 150).await;
    let expected = read_contents(&theirs).await;
    save(&etcd.endpoint, &path("from-etcd.db"));
    assert_same_status(&path("from-etcd.db"));
    drop(etcd);

    // Restore into Holdfast, both from the snapshot and from the raw database of the stopped etcd.
    let (data, bare) = (path("holdfast"), path("bare"));
    let (_, stderr) = run_ok(&[
        "restore",
        text(&path("from-etcd.db")),
        "--data-dir",
        text(&data),
    ]);
    assert!(
        stderr.contains(&format!(" to {} (versions", expected.revision)),
        "{stderr}"
    );
    let database = path("etcd/member/snap/db");
    assert_same_status(&database);
    let stderr = run_err(&["restore", text(&database), "--data-dir", text(&bare)]);
    assert!(
        stderr.contains("--skip-hash-check") && !bare.exists(),
        "{stderr}"
    );
    run_ok(&[
        "restore",
        text(&database),
        "--data-dir",
        text(&bare),
        "--skip-hash-check",
    ]);
    for data in [&bare, &data] {
        let node = Node::start(data);
        let ours = holdfast_testkit::raw::connect(node.endpoint.clone())
            .await
            .unwrap();
        assert_eq!(read_contents(&ours).await, expected);
        assert!(node.terminate().success());
    }

    // The node accepts writes and keeps them across a restart. A kill loses none of the restored data.
    let node = Node::start(&data);
    let ours = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    assert_eq!(
        ours.put("moved", "in").await.unwrap(),
        expected.revision + 1
    );
    fill(&ours, &mut rng, 40).await;
    node.kill();
    let node = Node::start(&data);
    let ours = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    let expected = read_contents(&ours).await;

    // Restore back into a new etcd, which continues from there.
    save(&node.endpoint, &path("from-holdfast.db"));
    let ours_saved = path("by-holdfast.db");
    run_ok(&["save", text(&ours_saved), "--endpoints", &node.endpoint]);
    for file in [path("from-holdfast.db"), ours_saved] {
        assert_same_status(&file);
        let status = run_tool("etcdutl", &["snapshot", "status", text(&file)]);
        assert!(
            status.ends_with(", 3.6.0\n"),
            "etcd 3.6 would reject {status}"
        );
        let file = fs::read(file).unwrap();
        assert_eq!(file.len() % 512, 32);
        let (database, digest) = file.split_at(file.len() - 32);
        assert_eq!(Sha256::digest(database)[..], *digest);
    }
    let again = path("etcd-again");
    let member = format!("default={peer}");
    run_tool(
        "etcdutl",
        &[
            "snapshot",
            "restore",
            text(&path("from-holdfast.db")),
            "--data-dir",
            text(&again),
            "--initial-cluster",
            &member,
            "--initial-advertise-peer-urls",
            &peer,
        ],
    );
    let etcd = Etcd::start_on(&again, &peer, &["--unsafe-no-fsync"]);
    let theirs = holdfast_testkit::raw::connect(etcd.endpoint.clone())
        .await
        .unwrap();
    assert_eq!(read_contents(&theirs).await, expected);
    assert_eq!(
        theirs.put("moved", "out").await.unwrap(),
        expected.revision + 1
    );
    // Make etcd free and reuse pages of the file that Holdfast wrote.
    fill(&theirs, &mut rng, 100).await;
    let expected = read_contents(&theirs).await;
    run_tool("etcdctl", &["--endpoints", &etcd.endpoint, "defrag"]);
    save(&etcd.endpoint, &path("third.db"));
    run_tool("etcdutl", &["snapshot", "status", text(&path("third.db"))]);
    drop(etcd);
    let etcd = Etcd::start_on(&again, &peer, &["--unsafe-no-fsync"]);
    let theirs = holdfast_testkit::raw::connect(etcd.endpoint.clone())
        .await
        .unwrap();
    assert_eq!(read_contents(&theirs).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_restores_on_another_node_with_or_without_a_revision_bump() {
    let mut rng = seeded();
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let node = Node::start(&path("first"));
    let first = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    fill(&first, &mut rng, 100).await;
    let expected = read_contents(&first).await;
    let file = path("file.db");
    save(&node.endpoint, &file);
    drop(node);

    run_ok(&["restore", text(&file), "--data-dir", text(&path("second"))]);
    let node = Node::start(&path("second"));
    let second = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    assert_eq!(read_contents(&second).await, expected);
    drop(node);

    let wal = path("log elsewhere");
    let bumped = path("raised");
    run_ok(&[
        "restore",
        text(&file),
        "--data-dir",
        text(&bumped),
        "--wal-dir",
        text(&wal),
        "--bump-revision",
        "1000000",
        "--mark-compacted",
        "--name",
        "m",
        "--initial-cluster",
        "m=http://10.0.0.1:2380",
        "--initial-advertise-peer-urls",
        "http://10.0.0.1:2380",
        "--initial-cluster-token",
        "other",
    ]);
    let node = Node::start_with(&bumped, &["--wal-dir", text(&wal)]);
    let third = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    let found = read_latest(&third).await;
    assert_eq!(
        found,
        (
            expected.revision + 1_000_000,
            expected.states.last().unwrap().clone()
        )
    );
    let old = RangeRequest {
        key: "k".into(),
        revision: expected.revision,
        ..RangeRequest::default()
    };
    let rejected = third.kv().range(old).await.unwrap_err();
    assert!(
        rejected
            .message()
            .contains("required revision has been compacted")
    );
    assert_eq!(
        third.put("k", "v").await.unwrap(),
        expected.revision + 1_000_001
    );
}

/// Returns the latest revision and all current keys.
async fn read_latest(client: &Client) -> (i64, Vec<KeyValue>) {
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        ..RangeRequest::default()
    };
    let response = client.kv().range(all).await.unwrap().into_inner();
    (response.header.unwrap().revision, response.kvs)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_stream_has_the_same_format_as_in_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    client.put("k", vec![b'v'; 200_000]).await.unwrap();
    let response = client
        .maintenance()
        .snapshot(SnapshotRequest {})
        .await
        .unwrap();
    let mut stream = response.into_inner();
    let (mut digest, mut messages) = (Sha256::new(), Vec::new());
    while let Some(message) = stream.message().await.unwrap() {
        assert_eq!((message.header, &*message.version), (None, "3.7.0"));
        messages.push((message.remaining_bytes, message.blob));
    }
    let (last, data) = messages.split_last().unwrap();
    let mut expected_remaining: u64 = data.iter().map(|(_, blob)| blob.len() as u64).sum();
    assert!(expected_remaining > 200_000 && expected_remaining.is_multiple_of(4096));
    for (index, (remaining, blob)) in data.iter().enumerate() {
        assert!(blob.len() == 32 * 1024 || index + 1 == data.len());
        expected_remaining -= blob.len() as u64;
        assert_eq!(*remaining, expected_remaining);
        digest.update(blob);
    }
    assert_eq!(last, &(0, Bytes::copy_from_slice(&digest.finalize())));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_snapshots_is_limited_and_no_files_are_left_behind() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let node = Node::start(&data);
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    for number in 0..30 {
        client
            .put(format!("k{number}"), vec![number; 1 << 20])
            .await
            .unwrap();
    }
    let snapshot = async || client.maintenance().snapshot(SnapshotRequest {}).await;
    // These snapshots are not read, so they stall once the connection's window is full.
    let mut first = snapshot().await.unwrap().into_inner();
    let second = snapshot().await.unwrap();
    let third = snapshot().await.unwrap_err();
    assert_eq!(third.message(), "etcdserver: too many requests");
    // Writers do not wait for a snapshot.
    let revision = client.put("later", "than the snapshot").await.unwrap();
    assert_eq!(revision, 32);
    drop(second);
    let fourth = eventually_async("a free snapshot slot", async || snapshot().await).await;
    let mut file = Vec::new();
    while let Some(message) = first.message().await.unwrap() {
        file.extend_from_slice(&message.blob);
    }
    let path = dir.path().join("file.db");
    fs::write(&path, &file).unwrap();
    let (status, _) = run_ok(&["status", text(&path)]);
    // The snapshot is from some point after the request, either before or after that put.
    let (before, after) = (", 31, 30, ", ", 32, 31, ");
    assert!(
        status.contains(before) || status.contains(after),
        "{status}"
    );
    drop((first, fourth));
    let names: Vec<_> = fs::read_dir(data.join("member"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert!(
        names.iter().all(
            |name| ["lock", "identity.json", "starts", "wal", "db", "ballast"]
                .iter()
                .any(|known| name == known)
        ),
        "{names:?}"
    );
}

/// Returns the path of a snapshot written by etcd 3.7.3, with roles, users and a lease.
fn etcd_snapshot_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../store/state/tests/files/etcd-3.7.3.snapshot")
}

#[test]
fn corrupt_and_foreign_snapshots_are_rejected_and_leave_no_data_dir() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("file.db"), dir.path().join("data"));
    let valid = fs::read(etcd_snapshot_path()).unwrap();
    let restore = |content: &[u8], extra_flags: &[&str]| {
        fs::write(&file, content).unwrap();
        let stderr = run_err(
            &[
                &["restore", text(&file), "--data-dir", text(&data)],
                extra_flags,
            ]
            .concat(),
        );
        assert!(!data.exists(), "{stderr}");
        stderr
    };
    let mut flipped = valid.clone();
    flipped[5000] ^= 1;
    assert!(restore(&flipped, &[]).contains("is corrupt: its SHA-256 is"));
    assert!(restore(&valid[..valid.len() - 512], &[]).contains("is corrupt"));
    assert!(restore(&valid[..valid.len() - 1], &[]).contains("has no digest at its end"));
    let truncated = &valid[..valid.len() - 8192 - 32];
    assert!(
        restore(truncated, &["--skip-hash-check"])
            .contains("the file is truncated: expected 36864 bytes, found 28672")
    );
    assert!(restore(b"", &["--skip-hash-check"]).contains("this is not an etcd database"));
    assert!(restore(&[7; 40_000], &["--skip-hash-check"]).contains("this is not an etcd database"));
    assert!(
        run_err(&["restore", "/nowhere/file.db", "--data-dir", text(&data)])
            .contains("cannot open /nowhere/file.db")
    );
    fs::write(&file, &flipped).unwrap();
    assert!(run_err(&["status", text(&file)]).contains("is corrupt"));

    // A non-empty directory is left untouched.
    fs::create_dir(&data).unwrap();
    fs::write(data.join("mine"), "precious").unwrap();
    let stderr = run_err(&[
        "restore",
        text(&etcd_snapshot_path()),
        "--data-dir",
        text(&data),
    ]);
    assert!(stderr.contains("is not empty"), "{stderr}");
    assert_eq!(fs::read(data.join("mine")).unwrap(), b"precious");
}

#[test]
fn authentication_is_enforced_immediately_after_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("file.db"), dir.path().join("data"));
    let mut database = fs::read(etcd_snapshot_path()).unwrap();
    database.truncate(database.len() - 32);
    // In the inline `auth` bucket of both transactions, replace `authRevision` with `authEnabled` set to true.
    let mut found = 0;
    while let Some(at) = database
        .windows(12)
        .position(|part| part == b"authRevision")
    {
        database[at..at + 12].copy_from_slice(b"authEnabled\x01");
        // The item's element had a 12-byte key and an 8-byte value. It now has 11 and 1.
        let element = at - 16;
        assert_eq!(
            database[element + 8..element + 16],
            [12, 0, 0, 0, 8, 0, 0, 0]
        );
        database[element + 8..element + 16].copy_from_slice(&[11, 0, 0, 0, 1, 0, 0, 0]);
        found += 1;
    }
    assert!(found > 0);
    fs::write(&file, database).unwrap();
    let arguments = [
        "restore",
        text(&file),
        "--data-dir",
        text(&data),
        "--skip-hash-check",
    ];
    let (_, stderr) = run_ok(&arguments);
    assert!(stderr.contains("clients must log in"), "{stderr}");
    let node = Node::start(&data);
    let get = http::post(&node.endpoint, "/v3/kv/range", r#"{"key":"YQ=="}"#);
    assert!(get.body.contains("user name is empty"), "{get:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_restore_leaves_no_usable_data_dir_and_can_be_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let node = Node::start(&path("first"));
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    for number in 0..40 {
        client
            .put(format!("k{number:02}"), vec![number; 500_000])
            .await
            .unwrap();
    }
    let file = path("file.db");
    save(&node.endpoint, &file);
    let expected = read_contents(&client).await;
    drop(node);

    let mut rng = seeded();
    let data = path("data");
    let mut kills = 0;
    for _ in 0..40 {
        let mut restore = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
            .args([
                "snapshot",
                "restore",
                text(&file),
                "--data-dir",
                text(&data),
            ])
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        // Most of the time is spent on the digest. Kill the restore after that, once its directory has appeared.
        while !data.join("member/restoring").exists() && restore.try_wait().unwrap().is_none() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..60))).await;
        restore.kill().unwrap();
        let exit_status = restore.wait().unwrap();
        if exit_status.success() || data.join("member/identity.json").exists() {
            if kills > 0 {
                break;
            }
            // On a fast machine the kill may come too late, so try again.
            fs::remove_dir_all(&data).unwrap();
            continue;
        }
        kills += 1;
        let (code, log) = Node::launch(&[], &data, &[]).wait();
        assert_eq!(code, Some(1));
        assert!(
            log.iter()
                .any(|line| line.contains("was not finished; run it again")),
            "{log:?}"
        );
    }
    assert!(kills > 0, "no restore was killed in time");
    if !data.join("member/identity.json").exists() {
        run_ok(&["restore", text(&file), "--data-dir", text(&data)]);
    }
    let node = Node::start(&data);
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    assert_eq!(read_contents(&client).await, expected);
}

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Restores one of three members and starts it without the restore flags.
fn restore_member(dir: &Path, urls: &[String; 3], index: usize, file: &Path) -> Node {
    let pairs = NAMES.iter().zip(urls);
    let pairs: Vec<_> = pairs.map(|(name, url)| format!("{name}={url}")).collect();
    let (name, url) = (NAMES[index], &urls[index]);
    let data_dir = dir.join(name);
    run_ok(&[
        "restore",
        text(file),
        "--data-dir",
        text(&data_dir),
        "--name",
        name,
        "--initial-cluster",
        &pairs.join(","),
        "--initial-advertise-peer-urls",
        url,
        "--initial-cluster-token",
        "after-the-restore",
    ]);
    Node::launch(&[], &data_dir, &["--name", name, "--listen-peer-urls", url])
}

/// Starts a new three-member cluster, with each member restored from its own file.
fn restored(dir: &Path, files: [&Path; 3]) -> [Node; 3] {
    let urls = NAMES.map(|_| peer_url());
    [0, 1, 2].map(|index| restore_member(dir, &urls, index, files[index]))
}

#[tokio::test]
async fn a_backup_can_be_restored_a_second_time_machine_by_machine() {
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    let source = Node::start(&dir.path().join("source"));
    let client = holdfast_testkit::raw::connect(source.endpoint.clone())
        .await
        .unwrap();
    client.put("key", "saved").await.unwrap();
    save(&source.endpoint, &backup);
    let urls = NAMES.map(|_| peer_url());
    let first = dir.path().join("first");
    let mut nodes = Vec::from([0, 1, 2].map(|index| restore_member(&first, &urls, index, &backup)));
    for node in &mut nodes {
        node.wait_for_log("ready to serve client requests");
        let client = holdfast_testkit::raw::connect(node.endpoint.clone())
            .await
            .unwrap();
        client.put("key", "later").await.unwrap();
    }

    for index in 0..NAMES.len() {
        nodes.remove(index).kill();
        let mut node = restore_member(&dir.path().join("second"), &urls, index, &backup);
        if index == 0 {
            node.wait_for_log("another restore of the same backup");
        }
        nodes.insert(index, node);
    }
    for node in &mut nodes {
        node.wait_for_log("ready to serve client requests");
        let client = holdfast_testkit::raw::connect(node.endpoint.clone())
            .await
            .unwrap();
        assert_eq!(&*client.get("key").await.unwrap().unwrap().value, b"saved");
        assert!(node.logs_containing("quarantined").is_empty());
    }
}

#[tokio::test]
async fn a_member_restored_from_another_snapshot_cannot_join_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let (early, late) = (dir.path().join("early"), dir.path().join("late"));
    let node = Node::start(&dir.path().join("source"));
    let source = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    source.put("key", "value").await.unwrap();
    save(&node.endpoint, &early);
    source.put("key", "later").await.unwrap();
    save(&node.endpoint, &late);
    drop(node);

    let mut nodes = restored(&dir.path().join("other"), [&early, &early, &late]);
    nodes[2].wait_for_log("belongs to cluster");
    for node in &mut nodes[..2] {
        node.wait_for_log("ready to serve client requests");
        let client = holdfast_testkit::raw::connect(node.endpoint.clone())
            .await
            .unwrap();
        client.put("after", "value").await.unwrap();
        let found = client.get("key").await.unwrap().unwrap();
        assert_eq!(&*found.value, b"value");
    }
}
