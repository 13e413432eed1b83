//! Tests of validation, persistence and crash recovery of the data directory.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use super::*;

const IDENTITY: Identity = Identity {
    cluster_id: 0xcdf8_1819_4e3a_8c32,
    member_id: 0x8e9e_05c5_2164_694d,
};

fn open(path: &Path) -> Result<DataDir, DataDirError> {
    DataDir::open(path, None, None, || Ok(IDENTITY))
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[test]
fn a_new_directory_is_private_and_keeps_its_identity() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a/default.etcd");

    let first = open(&path).unwrap();
    assert!(first.is_new() && first.boot() == 1 && first.warning().is_none());
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o700
    );
    assert!(path.join("member/wal").is_dir() && first.database().is_dir());
    drop(first);

    let second = DataDir::open(&path, None, None, || -> Result<_, DataDirError> {
        panic!("the directory exists")
    })
    .unwrap();
    assert!(!second.is_new());
    assert_eq!((second.identity(), second.boot()), (IDENTITY, 2));
}

#[test]
fn the_error_for_a_locked_directory_names_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let held = open(&path).unwrap();
    let error = open(&path).unwrap_err().to_string();
    assert!(
        error.contains(&format!("in use by process {}", std::process::id())),
        "{error}"
    );
    assert_eq!(
        lock_holder(&path),
        Some(format!("process {}", std::process::id()))
    );
    drop(held);
    assert_eq!(lock_holder(&path), None);
    assert_eq!(
        open(&path).unwrap().boot(),
        2,
        "the failed start does not count"
    );
}

#[test]
fn directories_writable_by_others_are_rejected_and_readable_ones_cause_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    fs::create_dir(&path).unwrap();
    for (mode, expected) in [(0o775, "mode 0775"), (0o777, "mode 0777")] {
        set_mode(&path, mode);
        let error = open(&path).unwrap_err().to_string();
        let advice = format!("chmod 700 {}", path.display());
        assert!(
            error.contains(expected) && error.contains(&advice),
            "{error}"
        );
    }
    set_mode(&path, 0o755);
    assert!(
        open(&path)
            .unwrap()
            .warning()
            .unwrap()
            .contains("mode 0755")
    );
}

#[test]
fn a_newer_format_is_rejected_even_with_unknown_content() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()).unwrap());
    fs::write(
        dir.path().join("member/identity.json"),
        r#"{"format": 7, "new": []}"#,
    )
    .unwrap();
    let error = open(dir.path()).unwrap_err().to_string();
    assert!(
        error.contains("newer Holdfast (format 7, this version supports 3)"),
        "{error}"
    );
}

#[test]
fn a_corrupt_or_missing_identity_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()).unwrap());
    let path = dir.path().join("member/identity.json");
    for text in [
        "",
        "{",
        r#"{"format":3,"cluster_id":"x","member_id":"1","boot":1,"wal_dir":"wal"}"#,
    ] {
        fs::write(&path, text).unwrap();
        assert!(
            matches!(open(dir.path()), Err(DataDirError::Corrupt { .. })),
            "{text:?}"
        );
    }
    fs::remove_file(&path).unwrap();
    drop(open(dir.path()).expect("no data was written yet"));
    fs::remove_file(&path).unwrap();
    fs::write(dir.path().join("member/wal/0001.wal"), "x").unwrap();
    let error = open(dir.path()).unwrap_err().to_string();
    assert!(error.contains("wal/ beside it has data"), "{error}");
}

#[test]
fn the_current_database_is_opened() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path()).unwrap();
    let member = dir.path().join("member");
    assert_eq!(opened.database(), member.join("db"));
    let other = opened.db_dirs().next_path();
    fs::create_dir(&other).unwrap();
    fs::write(other.join("CURRENT"), "").unwrap();
    opened.db_dirs().switch(&other).unwrap();
    drop(opened);
    assert_eq!(existing_database(dir.path()).unwrap(), other);
    assert_eq!(open(dir.path()).unwrap().database(), other);
    assert!(!member.join("db").exists());

    // Without `db.current`, the database is neither removed nor replaced by a new one.
    fs::remove_file(member.join("db.current")).unwrap();
    let error = open(dir.path()).unwrap_err().to_string();
    assert!(error.contains("db.current is missing"), "{error}");
    fs::write(member.join("db.current"), "db-1").unwrap();
    fs::remove_file(member.join("identity.json")).unwrap();
    let error = open(dir.path()).unwrap_err().to_string();
    assert!(error.contains("db-1/ beside it has data"), "{error}");
    assert!(other.join("CURRENT").exists());
}

#[test]
fn etcd_directories_and_plain_files_are_rejected_and_not_changed() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("member/snap")).unwrap();
    let error = open(dir.path()).unwrap_err().to_string();
    assert!(error.contains("is an etcd data directory"), "{error}");
    assert!(!dir.path().join("member/lock").exists());

    let file = dir.path().join("file");
    fs::write(&file, "x").unwrap();
    assert!(open(&file).is_err());
}

#[test]
fn a_failed_bootstrap_leaves_no_directory_behind() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let fail = || Err(DataDirError::Missing(PathBuf::new()));
    assert!(DataDir::open(&path, None, None, fail).is_err());
    assert!(!path.exists());
}

#[test]
fn the_wal_location_is_persisted() {
    let dir = tempfile::tempdir().unwrap();
    let (data, wal) = (dir.path().join("data"), dir.path().join("wal"));
    let open = |wal_dir| DataDir::open(&data, wal_dir, None, || Ok::<_, DataDirError>(IDENTITY));
    assert_eq!(open(Some(&wal)).unwrap().wal(), wal);
    assert_eq!(existing_wal(&data, None).unwrap(), wal);
    let error = open(None).unwrap_err().to_string();
    assert!(
        error.contains(&format!("kept in {}", wal.display())),
        "{error}"
    );
}

#[test]
fn a_repeated_restore_empties_the_directories_but_does_not_replace_them() {
    let dir = tempfile::tempdir().unwrap();
    let (data, wal) = (dir.path().join("data"), dir.path().join("wal"));
    fs::create_dir(&wal).unwrap();
    // A directory that was removed and recreated would have a different mode.
    set_mode(&wal, 0o750);
    for _ in 0..2 {
        let restoring = RestoreDir::begin(&data, Some(&wal), IDENTITY).unwrap();
        assert_eq!(restoring.wal(), wal);
        for dir in [restoring.wal(), restoring.database()] {
            assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
            fs::create_dir_all(dir.join("a/b")).unwrap();
            fs::write(dir.join("half"), "x").unwrap();
        }
        // The restore is killed here.
    }
    let mode = fs::metadata(&wal).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o750);
}

#[test]
fn a_missing_data_directory_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let error = existing_wal(&dir.path().join("no"), None)
        .unwrap_err()
        .to_string();
    assert!(error.starts_with("no data directory at "), "{error}");
}

#[test]
fn a_stale_wal_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (data, wal) = (dir.path().join("data"), dir.path().join("wal"));
    let open = || DataDir::open(&data, Some(&wal), None, || Ok::<_, DataDirError>(IDENTITY));
    drop(open().unwrap());
    let of_first = fs::read(wal.join("start")).unwrap();
    drop(open().unwrap());
    let of_second = fs::read(wal.join("start")).unwrap();
    fs::write(wal.join("start"), of_first).unwrap();
    let error = open().unwrap_err();
    assert!(matches!(error, DataDirError::StaleWal(_)), "{error}");
    fs::write(wal.join("start"), of_second).unwrap();
    let boot_ids = fs::read(data.join("member/starts")).unwrap();
    drop(open().unwrap());
    // A crash between the two writes: the WAL has a boot ID that the data directory lacks.
    fs::write(data.join("member/starts"), boot_ids).unwrap();
    assert_eq!(open().unwrap().boot_ids().all.len(), 3);
}
