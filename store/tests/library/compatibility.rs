//! Data directories and snapshots of earlier versions.
//!
//! The server wrote `fixtures/level-8.tar.gz` at feature level 8. It holds a data directory, a snapshot of it, and a
//! directory that was restored from the snapshot and never started.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
use holdfast_state::engine::{Batch, StateEngine as _};
use holdfast_state::schema::{self, ColumnFamily};
use holdfast_store::internal::storage::data_dir::existing_database;
use holdfast_store::{Keys, Revision, Store};
use tempfile::TempDir;

fn unpack() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/level-8.tar.gz");
    let tar = Command::new("tar")
        .args(["--no-same-owner", "-xzf", archive])
        .current_dir(&directory)
        .status();
    assert!(tar.unwrap().success());
    directory
}

async fn assert_has_fixture_data(store: &Store) {
    let page = store.range(Keys::all()).await.unwrap();
    let kvs: Vec<_> = page
        .kvs
        .iter()
        .map(|kv| (&kv.key[..], &kv.value[..], kv.lease.is_some()))
        .collect();
    assert_eq!(
        kvs,
        [
            (&b"color"[..], &b"blue"[..], false),
            (b"session", b"open", true)
        ]
    );
    let old = store
        .range("color")
        .at(Revision::FIRST.next())
        .await
        .unwrap();
    assert_eq!(old.kvs[0].value, "red");
    store.put("color", "blue").await.unwrap();
}

fn set_feature_level(data_dir: &Path, level: u32) {
    let engine = RocksEngine::open(
        &existing_database(data_dir).unwrap(),
        &RocksOptions::default(),
    )
    .unwrap();
    let mut batch = Batch::default();
    batch.put(
        ColumnFamily::Meta,
        |out| out.extend_from_slice(schema::META_FORMAT),
        |out| schema::put_feature_level(out, level),
    );
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
}

/// Returns the checksum of every file below a directory.
fn checksums(directory: &Path) -> BTreeMap<PathBuf, u32> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.append(&mut checksums(&path));
        } else {
            let checksum = crc32c::crc32c(&std::fs::read(&path).unwrap());
            files.insert(path, checksum);
        }
    }
    files
}

#[tokio::test]
async fn data_directories_and_snapshots_of_level_8_open() {
    let fixtures = unpack();
    let builder = |name| Store::builder().data_dir(fixtures.path().join(name));
    builder("new")
        .restore(fixtures.path().join("backup.snapshot"))
        .await
        .map(drop)
        .unwrap();
    for name in ["data", "restored", "new"] {
        for _restart in 0..2 {
            assert_has_fixture_data(&builder(name).start().await.unwrap()).await;
        }
    }
}

#[tokio::test]
async fn level_7_opens_and_older_levels_are_rejected_untouched() {
    let fixtures = unpack();
    let data_dir = fixtures.path().join("data");
    set_feature_level(&data_dir, 6);
    let before = checksums(&data_dir);
    let error = Store::builder()
        .data_dir(&data_dir)
        .start()
        .await
        .unwrap_err();
    let cause = error.source().unwrap().to_string();
    assert!(
        cause.contains("feature level 6") && cause.contains("snapshot"),
        "{cause}"
    );
    assert_eq!(checksums(&data_dir), before);

    set_feature_level(&data_dir, 7);
    assert_has_fixture_data(&Store::builder().data_dir(&data_dir).start().await.unwrap()).await;
}
