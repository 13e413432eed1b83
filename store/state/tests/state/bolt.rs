//! The bbolt format: round trips, and files written by etcd.

use std::io::Cursor;

use holdfast_state::backup::bolt::BoltError;
use holdfast_state::backup::bolt::read::{Bucket, Database, VisitedPages};
use holdfast_state::backup::bolt::write::Writer;
use holdfast_testkit::seed;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

type Items = Vec<(Vec<u8>, Vec<u8>)>;

/// A snapshot from etcd 3.7.3, followed by its digest.
const ETCD_SNAPSHOT: &[u8] = include_bytes!("../files/etcd-3.7.3.snapshot");

fn written(page_size: u32, buckets: &[(&str, Items)]) -> Vec<u8> {
    let mut writer = Writer::new(Cursor::new(Vec::new()), page_size).unwrap();
    for (name, items) in buckets {
        writer.begin_bucket(name.as_bytes()).unwrap();
        for (key, value) in items {
            writer.put(key, value).unwrap();
        }
    }
    let (file, size) = writer.finish().unwrap();
    let file = file.into_inner();
    assert_eq!(file.len() as u64, size);
    file
}

fn items_of(bucket: &Bucket<'_>, visited: &mut VisitedPages) -> Result<Items, BoltError> {
    let mut items = bucket.items(visited);
    let mut found = Vec::new();
    while let Some(item) = items.next()? {
        found.push((item.key.to_vec(), item.value.to_vec()));
    }
    Ok(found)
}

/// Reads a whole file with all checks.
fn read(file: &[u8]) -> Result<Vec<(String, Items)>, BoltError> {
    let database = Database::open(&file)?;
    let mut visited = database.visited();
    let mut found = Vec::new();
    for (name, bucket) in database.buckets(&mut visited)? {
        let name = String::from_utf8_lossy(&name).into_owned();
        found.push((name, items_of(&bucket, &mut visited)?));
    }
    database.check_free(&mut visited)?;
    Ok(found)
}

fn random_items(random: &mut StdRng, count: usize, longest: usize) -> Items {
    let mut items = std::collections::BTreeMap::new();
    for _ in 0..count {
        let key: Vec<u8> = (0..random.random_range(1..20))
            .map(|_| random.random())
            .collect();
        let len = match random.random_range(0..50) {
            0 => random.random_range(0..longest),
            _ => random.random_range(0..100),
        };
        items.insert(key, vec![random.random(); len]);
    }
    items.into_iter().collect()
}

#[test]
fn buckets_are_read_back_as_written_for_every_page_size_and_tree_height() {
    let mut random = StdRng::seed_from_u64(seed());
    for page_size in [512, 1024, 4096, 16384, 65536] {
        for count in [0, 1, 2, 3, 10, 200, 20_000] {
            let longest = page_size as usize * 5;
            let buckets = [
                ("b", random_items(&mut random, count, longest)),
                ("a", Vec::new()),
                ("c", random_items(&mut random, 1, longest)),
            ];
            let file = written(page_size, &buckets);
            let mut expected: Vec<_> = buckets
                .into_iter()
                .map(|(name, items)| (name.to_owned(), items))
                .collect();
            expected.sort_unstable();
            assert!(read(&file).unwrap() == expected, "{page_size} {count}");
        }
    }
}

#[test]
fn every_branch_page_has_at_least_two_children() {
    let mut random = StdRng::seed_from_u64(seed());
    for round in 0..60_u32 {
        let count = 2 + round * 7;
        let longest_key = [4, 300, 3000][round as usize % 3];
        let mut keys: Vec<Vec<u8>> = (0..count)
            .map(|position: u32| {
                let mut key = position.to_be_bytes().to_vec();
                key.resize(4 + random.random_range(0..longest_key), 7);
                key
            })
            .collect();
        keys.sort_unstable();
        let items: Items = keys.into_iter().map(|key| (key, vec![1; 300])).collect();
        let file = written(1024, &[("b", items.clone())]);
        assert!(read(&file).unwrap() == [("b".to_owned(), items)]);
        for page in file.chunks(1024) {
            let (flags, count) = (page[8], u16::from_le_bytes([page[10], page[11]]));
            // Overflow pages can have any bytes there, so only pages that carry their own number are checked.
            let id = u64::from_le_bytes(page[..8].try_into().unwrap());
            let own = (page.as_ptr() as usize - file.as_ptr() as usize) / 1024;
            assert!(
                id != own as u64 || flags != 1 || count >= 2,
                "page {id} has {count}"
            );
        }
    }
}

#[test]
fn a_snapshot_of_etcd_is_read_with_its_inline_buckets_and_overflow_pages() {
    let found = read(ETCD_SNAPSHOT).unwrap();
    let names: Vec<_> = found.iter().map(|(name, _)| name.as_str()).collect();
    let expected = [
        "alarm",
        "auth",
        "authRoles",
        "authUsers",
        "cluster",
        "key",
        "lease",
        "members",
        "members_removed",
        "meta",
    ];
    assert_eq!(names, expected);
    let keys = &found[5].1;
    // The deletion at 5 is above the compacted revision 4, so it and what it deleted stay.
    let revisions: Vec<u8> = keys.iter().map(|(key, _)| key[7]).collect();
    assert_eq!(revisions, [2, 3, 4, 5, 6, 7]);
    assert!(keys[5].1.len() > 9000);
    let file = ETCD_SNAPSHOT;
    let database = Database::open(&file).unwrap();
    assert_eq!(database.size() + 32, ETCD_SNAPSHOT.len() as u64);
    let lease = database.bucket(b"lease").unwrap().unwrap();
    assert_eq!(items_of(&lease, &mut database.visited()).unwrap().len(), 1);
    assert!(database.bucket(b"nothing").unwrap().is_none());
}

#[test]
fn the_writer_rejects_invalid_keys_and_buckets() {
    let mut writer = Writer::new(Cursor::new(Vec::new()), 4096).unwrap();
    assert!(writer.put(b"k", b"").is_err());
    writer.begin_bucket(b"b").unwrap();
    writer.put(b"k", b"").unwrap();
    for key in [&b"k"[..], b"a", b"", &[b'z'; 40_000]] {
        assert!(matches!(
            writer.put(key, b""),
            Err(BoltError::Unwritable(_))
        ));
    }
    assert!(writer.begin_bucket(b"b").is_err());
}

#[test]
fn a_truncated_corrupt_or_foreign_file_is_rejected_with_a_reason() {
    let file = written(4096, &[("b", vec![(b"k".to_vec(), vec![0; 10_000])])]);
    let text = |file: &[u8]| read(file).unwrap_err().to_string();
    assert!(text(&file[..file.len() - 1]).starts_with("the file is truncated"));
    assert!(text(&[]).starts_with("this is not an etcd database"));
    assert!(text(&[0; 10_000]).starts_with("this is not an etcd database"));
    let mut one_meta = file.clone();
    one_meta[60] ^= 1;
    assert_eq!(read(&one_meta).unwrap(), read(&file).unwrap());
    one_meta[4096 + 60] ^= 1;
    assert!(text(&one_meta).contains("checksum"));
    let mut wrong_page = file;
    wrong_page[3 * 4096] ^= 1;
    assert_eq!(
        text(&wrong_page),
        "the file is corrupt at page 3: its header has page id 2"
    );
}
