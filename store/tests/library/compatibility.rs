//! Data directories and snapshots of earlier versions.
//!
//! The server wrote `fixtures/level-8.tar.gz` at feature level 8. It holds a data directory, a snapshot of it, and a
//! directory that was restored from the snapshot and never started.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_client::{Keys, ListOptions, Revision};
use holdfast_store::Store;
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
    let client = crate::client(store);
    let page = client.list(Keys::all()).await.unwrap();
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
    let old = client
        .list_with("color", ListOptions::new().revision(Revision::FIRST.next()))
        .await
        .unwrap();
    assert_eq!(old.kvs[0].value, "red");
    client.put("color", "blue").await.unwrap();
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
async fn a_snapshot_of_an_earlier_version_is_restored() {
    let fixtures = unpack();
    let builder = Store::builder().data_dir(fixtures.path().join("new"));
    let builder = builder
        .restore(fixtures.path().join("backup.snapshot"))
        .await
        .unwrap();
    for _restart in 0..2 {
        assert_has_fixture_data(&builder.clone().start().await.unwrap()).await;
    }
}

#[tokio::test]
async fn a_data_directory_of_an_earlier_version_is_rejected_untouched() {
    let fixtures = unpack();
    for name in ["data", "restored"] {
        let data_dir = fixtures.path().join(name);
        let before = checksums(&data_dir);
        let error = Store::builder()
            .data_dir(&data_dir)
            .start()
            .await
            .unwrap_err();
        assert!(error.to_string().contains("save a snapshot"), "{error}");
        assert_eq!(checksums(&data_dir), before);
    }
}
