//! The compaction filter: which versions of a key an engine may drop when it compacts some of them.

/// Decides whether to keep each item of column family `kv`. Items must arrive in order, latest version first.
///
/// A compaction of some files sees only part of the items. So a version is dropped only if another item in that part
/// proves that it is superseded. A tombstone is never dropped for its age, because an older version that it hides may
/// be in any file. GC removes tombstones.
#[derive(Debug)]
pub(crate) struct Retention {
    horizon: i64,
    /// The escaped key of the previous item.
    key: Vec<u8>,
    /// The latest revision seen for this key at or below the horizon.
    latest_below_horizon: Option<i64>,
}

impl Retention {
    /// Keeps what reads at `horizon` and later need, and the changes from that revision on.
    pub(crate) fn new(horizon: i64) -> Self {
        Self {
            horizon,
            key: Vec::new(),
            latest_below_horizon: None,
        }
    }

    /// Returns whether to keep an item. An undecodable item is kept, so that its next reader reports it.
    pub(crate) fn keeps(&mut self, stored_key: &[u8]) -> bool {
        let Ok(found) = super::split_kv_key(stored_key) else {
            return true;
        };
        let revision = found.mod_revision;
        if found.escaped != self.key {
            self.key.clear();
            self.key.extend_from_slice(found.escaped);
            self.latest_below_horizon = None;
        }
        if revision > self.horizon {
            return true;
        }
        if self
            .latest_below_horizon
            .is_some_and(|latest_below_horizon| latest_below_horizon > revision)
        {
            return false;
        }
        if found.superseded.is_some() {
            // Only the history of this revision shows it, and the history starts at the horizon.
            return revision == self.horizon;
        }
        self.latest_below_horizon = Some(revision);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema;
    use crate::schema::Op;
    use crate::types::record::{Fields, Record};

    type Item = (Vec<u8>, Vec<u8>);

    fn item(key: &[u8], revision: i64, superseded: Option<u32>, op: Op) -> Item {
        let mut stored_key = Vec::new();
        match superseded {
            Some(sub) => schema::put_superseded_kv_key(&mut stored_key, key, revision, sub),
            None => schema::put_kv_key(&mut stored_key, key, revision),
        }
        let record = match op {
            Op::Put => Record::new(&Fields {
                key,
                create_revision: revision,
                mod_revision: revision,
                version: 1,
                value: b"value",
                lease: 0,
            }),
            Op::Delete => Record::tombstone(&mut Vec::new(), key, revision),
        };
        let mut stored = Vec::new();
        schema::put_kv_value(&mut stored, op, 0, &record);
        (stored_key, stored)
    }

    fn put(key: &[u8], revision: i64) -> Item {
        item(key, revision, None, Op::Put)
    }

    fn delete(key: &[u8], revision: i64) -> Item {
        item(key, revision, None, Op::Delete)
    }

    /// Returns the indexes of the kept items.
    fn kept(horizon: i64, items: &[Item]) -> Vec<usize> {
        assert!(items.is_sorted_by(|left, right| left.0 < right.0));
        let mut retention = Retention::new(horizon);
        let mut keeps = |pos: &usize| retention.keeps(&items[*pos].0);
        (0..items.len()).filter(|pos| keeps(pos)).collect()
    }

    #[test]
    fn compaction_keeps_the_newest_version_at_the_horizon_and_all_newer_ones() {
        let items = [put(b"a", 9), put(b"a", 7), put(b"a", 5), put(b"a", 3)];
        assert_eq!(kept(-1, &items), [0, 1, 2, 3]);
        assert_eq!(kept(2, &items), [0, 1, 2, 3]);
        assert_eq!(kept(4, &items), [0, 1, 2, 3]);
        assert_eq!(kept(5, &items), [0, 1, 2]);
        assert_eq!(kept(6, &items), [0, 1, 2]);
        assert_eq!(kept(7, &items), [0, 1]);
        assert_eq!(kept(9, &items), [0]);
        assert_eq!(kept(100, &items), [0]);
    }

    #[test]
    fn each_key_is_filtered_independently_even_if_it_is_a_prefix_of_another() {
        let items = [put(b"a", 9), put(b"a\0", 5), put(b"a\0b", 4), put(b"ab", 3)];
        assert_eq!(kept(100, &items), [0, 1, 2, 3]);
    }

    #[test]
    fn a_tombstone_is_kept_unless_a_newer_version_is_visible() {
        let items = [delete(b"a", 7), put(b"a", 5), put(b"b", 8), delete(b"b", 6)];
        for horizon in [7, 8, 100] {
            let expected: &[usize] = if horizon == 7 { &[0, 2, 3] } else { &[0, 2] };
            assert_eq!(kept(horizon, &items), expected, "{horizon}");
        }
        assert_eq!(kept(100, &items[..1]), [0]);
        assert_eq!(kept(100, &items[3..]), [0]);
    }

    #[test]
    fn a_version_is_kept_if_no_newer_version_is_visible() {
        // The newer version is in a file that is not rewritten now.
        let items = [put(b"a", 5), put(b"b", 9), put(b"c", 4)];
        assert_eq!(kept(100, &items), [0, 1, 2]);
    }

    #[test]
    fn a_superseded_version_is_dropped_when_its_revision_is_below_the_horizon() {
        let items = [
            put(b"a", 7),
            item(b"a", 7, Some(0), Op::Delete),
            item(b"a", 7, Some(1), Op::Put),
            put(b"a", 5),
            item(b"a", 5, Some(0), Op::Put),
        ];
        assert_eq!(kept(4, &items), [0, 1, 2, 3, 4]);
        assert_eq!(kept(5, &items), [0, 1, 2, 3, 4]);
        assert_eq!(kept(6, &items), [0, 1, 2, 3]);
        assert_eq!(kept(7, &items), [0, 1, 2]);
        assert_eq!(kept(8, &items), [0]);
        // The last write of revision 7 is elsewhere. It hides older versions, too, but nothing here proves it.
        assert_eq!(kept(7, &items[1..]), [0, 1, 2]);
        assert_eq!(kept(8, &items[1..]), [2]);
    }

    #[test]
    fn items_that_cannot_be_decoded_are_kept() {
        let items = [
            (b"\0\0short".to_vec(), Vec::new()),
            (b"a".to_vec(), vec![9]),
        ];
        assert_eq!(kept(100, &items), [0, 1]);
    }
}
