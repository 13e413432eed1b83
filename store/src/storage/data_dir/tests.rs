//! What is refused, what is kept, and what a crash leaves.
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
fn a_new_folder_is_private_and_keeps_its_identity() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a/default.etcd");

    let first = open(&path).unwrap();
    assert!(first.is_new() && first.boot() == 1 && first.warning().is_none());
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o700
    );
    assert!(path.join("member/wal").is_dir() && first.database().is_dir());
    drop(first);

    let second = DataDir::open(&path, None, None, || -> Result<_, DataDirError> {
        panic!("it is there")
    })
    .unwrap();
    assert!(!second.is_new());
    assert_eq!((second.identity(), second.boot()), (IDENTITY, 2));
}

#[test]
fn the_error_for_a_folder_in_use_names_the_process() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data");
    let held = open(&path).unwrap();
    let error = open(&path).unwrap_err().to_string();
    assert!(
        error.contains(&format!("in use by process {}", std::process::id())),
        "{error}"
    );
    assert_eq!(
        holder(&path),
        Some(format!("process {}", std::process::id()))
    );
    drop(held);
    assert_eq!(holder(&path), None);
    assert_eq!(
        open(&path).unwrap().boot(),
        2,
        "the refused start does not count"
    );
}

#[test]
fn folders_writable_by_others_are_refused_and_readable_ones_cause_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data");
    fs::create_dir(&path).unwrap();
    for (mode, shown) in [(0o775, "mode 0775"), (0o777, "mode 0777")] {
        set_mode(&path, mode);
        let error = open(&path).unwrap_err().to_string();
        let advice = format!("chmod 700 {}", path.display());
        assert!(error.contains(shown) && error.contains(&advice), "{error}");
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
fn a_newer_format_is_refused_even_with_unknown_content() {
    let folder = tempfile::tempdir().unwrap();
    drop(open(folder.path()).unwrap());
    fs::write(
        folder.path().join("member/identity.json"),
        r#"{"format": 7, "new": []}"#,
    )
    .unwrap();
    let error = open(folder.path()).unwrap_err().to_string();
    assert!(
        error.contains("newer Holdfast (format 7, this one knows 2)"),
        "{error}"
    );
}

#[test]
fn a_damaged_or_lost_identity_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    drop(open(folder.path()).unwrap());
    let path = folder.path().join("member/identity.json");
    for text in [
        "",
        "{",
        r#"{"format":1,"cluster_id":"x","member_id":"1","boot":1,"wal_dir":"wal"}"#,
    ] {
        fs::write(&path, text).unwrap();
        assert!(
            matches!(open(folder.path()), Err(DataDirError::Damaged { .. })),
            "{text:?}"
        );
    }
    fs::remove_file(&path).unwrap();
    drop(open(folder.path()).expect("nothing was kept yet"));
    fs::remove_file(&path).unwrap();
    fs::write(folder.path().join("member/wal/0001.wal"), "x").unwrap();
    let error = open(folder.path()).unwrap_err().to_string();
    assert!(error.contains("wal/ beside it has data"), "{error}");
}

#[test]
fn a_folder_opens_the_database_that_was_made_current() {
    let folder = tempfile::tempdir().unwrap();
    let opened = open(folder.path()).unwrap();
    let member = folder.path().join("member");
    assert_eq!(opened.database(), member.join("db"));
    let other = opened.place().next_path();
    fs::create_dir(&other).unwrap();
    fs::write(other.join("CURRENT"), "").unwrap();
    opened.place().switch(&other).unwrap();
    drop(opened);
    assert_eq!(existing_database(folder.path()).unwrap(), other);
    assert_eq!(open(folder.path()).unwrap().database(), other);
    assert!(!member.join("db").exists());

    // Without the file that names it, the database is neither removed nor replaced by a new one.
    fs::remove_file(member.join("db.current")).unwrap();
    let error = open(folder.path()).unwrap_err().to_string();
    assert!(error.contains("db.current is missing"), "{error}");
    fs::write(member.join("db.current"), "db-1").unwrap();
    fs::remove_file(member.join("identity.json")).unwrap();
    let error = open(folder.path()).unwrap_err().to_string();
    assert!(error.contains("db-1/ beside it has data"), "{error}");
    assert!(other.join("CURRENT").exists());
}

#[test]
fn etcd_folders_and_plain_files_are_refused_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join("member/snap")).unwrap();
    let error = open(folder.path()).unwrap_err().to_string();
    assert!(error.contains("data folder of an etcd"), "{error}");
    assert!(!folder.path().join("member/lock").exists());

    let file = folder.path().join("file");
    fs::write(&file, "x").unwrap();
    assert!(open(&file).is_err());
}

#[test]
fn a_refused_bootstrap_leaves_no_folder_behind() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data");
    let refuse = || Err(DataDirError::Missing(PathBuf::new()));
    assert!(DataDir::open(&path, None, None, refuse).is_err());
    assert!(!path.exists());
}

#[test]
fn a_folder_remembers_where_its_log_is() {
    let folder = tempfile::tempdir().unwrap();
    let (data, wal) = (folder.path().join("data"), folder.path().join("wal"));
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
fn a_repeated_restore_empties_the_folders_but_does_not_replace_them() {
    let folder = tempfile::tempdir().unwrap();
    let (data, wal) = (folder.path().join("data"), folder.path().join("wal"));
    fs::create_dir(&wal).unwrap();
    // A folder that was removed and made again would have another mode.
    set_mode(&wal, 0o750);
    for _ in 0..2 {
        let restoring = Restoring::begin(&data, Some(&wal), IDENTITY).unwrap();
        assert_eq!(restoring.wal(), wal);
        for folder in [restoring.wal(), restoring.database()] {
            assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
            fs::create_dir_all(folder.join("a/b")).unwrap();
            fs::write(folder.join("half"), "x").unwrap();
        }
        // It is killed here.
    }
    let mode = fs::metadata(&wal).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o750);
}

#[test]
fn a_missing_data_folder_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let error = existing_wal(&folder.path().join("no"), None)
        .unwrap_err()
        .to_string();
    assert!(error.starts_with("no data folder at "), "{error}");
}

#[test]
fn a_log_that_is_older_than_its_folder_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (data, wal) = (folder.path().join("data"), folder.path().join("wal"));
    let open = || DataDir::open(&data, Some(&wal), None, || Ok::<_, DataDirError>(IDENTITY));
    drop(open().unwrap());
    let of_first = fs::read(wal.join("start")).unwrap();
    drop(open().unwrap());
    let of_second = fs::read(wal.join("start")).unwrap();
    fs::write(wal.join("start"), of_first).unwrap();
    let error = open().unwrap_err();
    assert!(matches!(error, DataDirError::OlderLog(_)), "{error}");
    fs::write(wal.join("start"), of_second).unwrap();
    let starts = fs::read(data.join("member/starts")).unwrap();
    drop(open().unwrap());
    // A crash came between the two files: the log has a start that the folder does not know.
    fs::write(data.join("member/starts"), starts).unwrap();
    assert_eq!(open().unwrap().starts().all.len(), 3);
}
