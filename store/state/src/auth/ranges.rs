//! The key ranges that a user may read or write. They are merged when permissions change, so checks are lookups.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use holdfast_proto::etcd::authpb::Permission;

/// Sorted, non-adjacent ranges. Any covered key range therefore is within one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(Vec<Range>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    start: Bytes,
    /// The exclusive end; `None` if unbounded.
    end: Option<Bytes>,
}

impl Range {
    /// The range of a permission; `None` if it is empty.
    fn from_permission(permission: &Permission) -> Option<Self> {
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
        let mut ranges: Vec<Range> = permissions.filter_map(Range::from_permission).collect();
        ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        let mut merged: Vec<Range> = Vec::with_capacity(ranges.len());
        for range in ranges {
            match merged.last_mut() {
                Some(last) if last.end.as_ref().is_none_or(|end| *end >= range.start) => {
                    // `None` means unbounded and must win, unlike in the ordering of `Option`.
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

    /// Returns the range that contains `key`.
    fn find(&self, key: &[u8]) -> Option<&Range> {
        let after = self.0.partition_point(|range| &range.start[..] <= key);
        let range = &self.0[after.checked_sub(1)?];
        range.contains(key).then_some(range)
    }

    /// Returns whether all keys from `key` to `range_end` are covered. For an empty range, only `key` is checked.
    pub(super) fn covers(&self, key: &[u8], range_end: &[u8]) -> bool {
        self.find(key)
            .is_some_and(|range| match (range_end, &range.end) {
                ([], _) | (_, None) => true,
                ([0], Some(_)) => false,
                (wanted, Some(end)) => wanted <= &end[..],
            })
    }

    /// Returns whether all of these keys are covered. The cost depends on the number of ranges, not of keys.
    pub(super) fn covers_all(&self, keys: &BTreeSet<Bytes>) -> bool {
        let mut next = keys.first();
        while let Some(key) = next {
            next = match self.find(key) {
                None => return false,
                Some(Range { end: None, .. }) => None,
                Some(Range { end: Some(end), .. }) => {
                    let after = (Bound::Included(&end[..]), Bound::Unbounded);
                    keys.range::<[u8], _>(after).next()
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

    /// Short keys from a small alphabet, so that ranges overlap.
    fn random_key(random: &mut StdRng) -> Vec<u8> {
        let len = random.random_range(1..4);
        (0..len).map(|_| random.random_range(0..4)).collect()
    }

    fn random_end(random: &mut StdRng) -> Vec<u8> {
        match random.random_range(0..5) {
            0 => Vec::new(),
            1 => vec![0],
            _ => random_key(random),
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

    /// Returns whether the range contains a key, by etcd's convention.
    fn in_range(key: &[u8], end: &[u8], one: &[u8]) -> bool {
        match end {
            [] => one == key,
            [0] => one >= key,
            end => one >= key && one < end,
        }
    }

    #[test]
    fn merged_ranges_cover_what_the_single_permissions_allow_together() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        let all = all_keys();
        let mut covered = 0;
        for _ in 0..3000 {
            let permissions: Vec<Permission> = (0..random.random_range(0..6))
                .map(|_| Permission {
                    key: random_key(&mut random).into(),
                    range_end: random_end(&mut random).into(),
                    ..Permission::default()
                })
                .collect();
            let ranges = Ranges::new(permissions.iter());
            let allows = |one: &[u8]| {
                let mut permissions = permissions.iter();
                permissions.any(|existing| in_range(&existing.key, &existing.range_end, one))
            };
            for one in &all {
                assert_eq!(
                    ranges.covers(one, b""),
                    allows(one),
                    "{one:?} {permissions:?}"
                );
            }
            let (key, end) = (random_key(&mut random), random_end(&mut random));
            let wanted: Vec<_> = all.iter().filter(|one| in_range(&key, &end, one)).collect();
            let is_covered = ranges.covers(&key, &end);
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
            assert_eq!(ranges.covers_all(&some), some.iter().all(|one| allows(one)));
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
            // For an empty range, only its first key is checked.
            (b"b", b"a", true),
            (b"z", b"a", false),
        ];
        for (key, end, expected) in table {
            assert_eq!(ranges.covers(key, end), expected, "{key:?} {end:?}");
        }
        let open = Ranges::new([permission(b"b", b"\0"), permission(b"a", b"c")].iter());
        assert!(open.covers(b"a", b"\0") && open.covers(b"a", b"zz") && !open.covers(b"A", b"\0"));
    }
}
