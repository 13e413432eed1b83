//! The keys that a user may read, or write: ranges that are merged when rights change, and only looked up afterwards.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use holdfast_proto::etcd::authpb::Permission;

/// Ranges in order. No two of them touch each other, so a range of keys that is covered lies within one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(Vec<Range>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    start: Bytes,
    /// The first key behind it; none if it has no end.
    end: Option<Bytes>,
}

impl Range {
    /// The range of a permission; none if it is empty.
    fn of(permission: &Permission) -> Option<Self> {
        let (start, end) = (&permission.key, &permission.range_end);
        let end = match &end[..] {
            [] => Some([&start[..], &[0]].concat().into()),
            [0] => None,
            end if end <= &start[..] => return None,
            _ => Some(end.clone()),
        };
        let start = start.clone();
        Some(Self { start, end })
    }

    fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }
}

impl Ranges {
    /// Merges the ranges of permissions.
    pub(super) fn new<'a>(permissions: impl Iterator<Item = &'a Permission>) -> Self {
        let mut ranges: Vec<Range> = permissions.filter_map(Range::of).collect();
        ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        let mut merged: Vec<Range> = Vec::with_capacity(ranges.len());
        for range in ranges {
            match merged.last_mut() {
                Some(last) if last.end.as_ref().is_none_or(|end| *end >= range.start) => {
                    // Without an end comes last, which `None` does not say by itself.
                    last.end = match (last.end.take(), range.end) {
                        (Some(one), Some(other)) => Some(one.max(other)),
                        _ => None,
                    };
                }
                _ => merged.push(range),
            }
        }
        Self(merged)
    }

    /// The range that has a key.
    fn find(&self, key: &[u8]) -> Option<&Range> {
        let behind = self.0.partition_point(|range| &range.start[..] <= key);
        let range = &self.0[behind.checked_sub(1)?];
        range.contains(key).then_some(range)
    }

    /// Whether all keys that `key` and `range_end` name belong to the ranges. If they name none, the first key counts.
    pub(super) fn cover(&self, key: &[u8], range_end: &[u8]) -> bool {
        self.find(key)
            .is_some_and(|range| match (range_end, &range.end) {
                ([], _) | (_, None) => true,
                ([0], Some(_)) => false,
                (wanted, Some(end)) => wanted <= &end[..],
            })
    }

    /// Whether all of these keys belong to the ranges. Takes time for each range, not for each key.
    pub(super) fn cover_all(&self, keys: &BTreeSet<Bytes>) -> bool {
        let mut next = keys.first();
        while let Some(key) = next {
            next = match self.find(key) {
                None => return false,
                Some(Range { end: None, .. }) => None,
                Some(Range { end: Some(end), .. }) => {
                    let behind = (Bound::Included(&end[..]), Bound::Unbounded);
                    keys.range::<[u8], _>(behind).next()
                }
            };
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    /// Short keys of few letters, so that ranges meet.
    fn any_key(random: &mut StdRng) -> Vec<u8> {
        let len = random.random_range(1..4);
        (0..len).map(|_| random.random_range(0..4)).collect()
    }

    fn any_end(random: &mut StdRng) -> Vec<u8> {
        match random.random_range(0..5) {
            0 => Vec::new(),
            1 => vec![0],
            _ => any_key(random),
        }
    }

    /// Every key of up to four letters.
    fn all_keys() -> Vec<Vec<u8>> {
        let mut all: Vec<Vec<u8>> = vec![Vec::new()];
        for from in 0.. {
            let Some(key) = all.get(from).filter(|key| key.len() < 4).cloned() else {
                break;
            };
            all.extend((0..4).map(|letter| [&key[..], &[letter]].concat()));
        }
        all.retain(|key| !key.is_empty());
        all
    }

    /// etcd's convention, key by key.
    fn names(key: &[u8], end: &[u8], one: &[u8]) -> bool {
        match end {
            [] => one == key,
            [0] => one >= key,
            end => one >= key && one < end,
        }
    }

    #[test]
    fn merged_ranges_cover_what_the_single_permissions_allow_together() {
        eprintln!("seed 31");
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        let all = all_keys();
        let mut covered = 0;
        for _ in 0..3000 {
            let permissions: Vec<Permission> = (0..random.random_range(0..6))
                .map(|_| Permission {
                    key: any_key(&mut random).into(),
                    range_end: any_end(&mut random).into(),
                    ..Permission::default()
                })
                .collect();
            let ranges = Ranges::new(permissions.iter());
            let allows = |one: &[u8]| {
                let mut permissions = permissions.iter();
                permissions.any(|known| names(&known.key, &known.range_end, one))
            };
            for one in &all {
                assert_eq!(
                    ranges.cover(one, b""),
                    allows(one),
                    "{one:?} {permissions:?}"
                );
            }
            let (key, end) = (any_key(&mut random), any_end(&mut random));
            let wanted: Vec<_> = all.iter().filter(|one| names(&key, &end, one)).collect();
            let is_covered = ranges.cover(&key, &end);
            covered += usize::from(is_covered);
            // Keys may be longer than those tried here, so a range that is covered key by key may still have a gap.
            assert!(
                !is_covered || wanted.iter().all(|one| allows(one)),
                "{key:?} {end:?} {permissions:?}"
            );
            let some: BTreeSet<Bytes> = all
                .iter()
                .filter(|_| random.random_bool(0.02))
                .map(|key| Bytes::copy_from_slice(key))
                .collect();
            assert_eq!(ranges.cover_all(&some), some.iter().all(|one| allows(one)));
        }
        assert!(covered > 100, "{covered}");
    }

    #[test]
    fn neighbouring_ranges_cover_a_range_over_both() {
        let permission = |key: &'static [u8], end: &'static [u8]| Permission {
            key: key.into(),
            range_end: end.into(),
            ..Permission::default()
        };
        let ranges = Ranges::new([permission(b"c", b"e"), permission(b"a", b"c")].iter());
        let table: [(&[u8], &[u8], bool); 7] = [
            (b"a", b"e", true),
            (b"b", b"d", true),
            (b"a", b"f", false),
            (b"a", b"\0", false),
            (b"e", b"", false),
            // Without any key, the first one counts.
            (b"b", b"a", true),
            (b"z", b"a", false),
        ];
        for (key, end, expected) in table {
            assert_eq!(ranges.cover(key, end), expected, "{key:?} {end:?}");
        }
        let open = Ranges::new([permission(b"b", b"\0"), permission(b"a", b"c")].iter());
        assert!(open.cover(b"a", b"\0") && open.cover(b"a", b"zz") && !open.cover(b"A", b"\0"));
    }
}
