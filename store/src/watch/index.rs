//! Maps a key to the IDs of all ranges that contain it.
//!
//! Almost all watchers use exact keys or prefixes, which cost one hash lookup per prefix length in use. Other ranges
//! need an interval search, and ranges that cover all keys are kept in a list.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use smallvec::SmallVec;

use super::watch_spec::KeyRange;

type Ids = SmallVec<[usize; 2]>;

/// An index of key ranges.
#[derive(Default)]
pub(super) struct Index {
    exact: HashMap<Bytes, Ids>,
    prefixes: HashMap<Bytes, Ids>,
    /// How many distinct prefixes of each length there are.
    lengths: BTreeMap<usize, usize>,
    intervals: Intervals,
    all: Vec<usize>,
}

impl Index {
    /// Adds a range with a unique ID.
    pub(super) fn insert(&mut self, range: &KeyRange, id: usize) {
        match range {
            KeyRange::One(key) => self.exact.entry(key.clone()).or_default().push(id),
            KeyRange::Prefix(prefix) => {
                let ids = self.prefixes.entry(prefix.clone()).or_default();
                if ids.is_empty() {
                    *self.lengths.entry(prefix.len()).or_default() += 1;
                }
                ids.push(id);
            }
            KeyRange::Between(from, to) => {
                self.intervals.insert(Interval {
                    from: from.clone(),
                    to: Some(to.clone()),
                    id: Some(id),
                });
            }
            KeyRange::From(from) => {
                self.intervals.insert(Interval {
                    from: from.clone(),
                    to: None,
                    id: Some(id),
                });
            }
            KeyRange::All => self.all.push(id),
        }
    }

    /// Removes a range.
    pub(super) fn remove(&mut self, range: &KeyRange, id: usize) {
        match range {
            KeyRange::One(key) => {
                remove_from(&mut self.exact, key, id);
            }
            KeyRange::Prefix(prefix) => {
                if remove_from(&mut self.prefixes, prefix, id)
                    && let Some(count) = self.lengths.get_mut(&prefix.len())
                {
                    *count -= 1;
                    if *count == 0 {
                        self.lengths.remove(&prefix.len());
                    }
                }
            }
            KeyRange::Between(from, _) | KeyRange::From(from) => self.intervals.remove(from, id),
            KeyRange::All => self.all.retain(|known| *known != id),
        }
    }

    /// Calls `found` once for each range that contains the key.
    pub(super) fn for_each(&self, key: &[u8], mut found: impl FnMut(usize)) {
        if !self.exact.is_empty()
            && let Some(ids) = self.exact.get(key)
        {
            ids.iter().for_each(|id| found(*id));
        }
        for length in self.lengths.keys() {
            let Some(start) = key.get(..*length) else {
                break;
            };
            if let Some(ids) = self.prefixes.get(start) {
                ids.iter().for_each(|id| found(*id));
            }
        }
        self.intervals.for_each(key, &mut found);
        self.all.iter().for_each(|id| found(*id));
    }
}

/// Returns whether the key was removed from the map.
fn remove_from(map: &mut HashMap<Bytes, Ids>, key: &Bytes, id: usize) -> bool {
    let Some(ids) = map.get_mut(key) else {
        return false;
    };
    ids.retain(|known| *known != id);
    let is_gone = ids.is_empty();
    if is_gone {
        map.remove(key);
    }
    is_gone
}

struct Interval {
    from: Bytes,
    /// Exclusive. `None` means unbounded.
    to: Option<Bytes>,
    /// `None` once the interval has been removed.
    id: Option<usize>,
}

impl Interval {
    fn ends_after(&self, key: &[u8]) -> bool {
        self.to.as_ref().is_none_or(|to| key < &to[..])
    }

    fn reaches_further_than(&self, other: &Self) -> bool {
        other.to.as_ref().is_some_and(|to| self.ends_after(to))
    }
}

/// An implicit balanced tree over a sorted list, rebuilt when enough has changed. Newer intervals are scanned.
///
/// General ranges are rare, so this favors simple code over optimal update cost.
#[derive(Default)]
struct Intervals {
    sorted: Vec<Interval>,
    /// For the middle of each subtree: which interval of the subtree ends last.
    furthest: Vec<usize>,
    fresh: Vec<Interval>,
    removed: usize,
}

impl Intervals {
    fn insert(&mut self, interval: Interval) {
        self.fresh.push(interval);
        self.rebuild_if_due();
    }

    fn remove(&mut self, from: &Bytes, id: usize) {
        if let Some(position) = self
            .fresh
            .iter()
            .position(|interval| interval.id == Some(id))
        {
            self.fresh.swap_remove(position);
            return;
        }
        let first = self
            .sorted
            .partition_point(|interval| interval.from < *from);
        let same_start = self.sorted[first..]
            .iter_mut()
            .take_while(|interval| interval.from == *from);
        for interval in same_start {
            if interval.id == Some(id) {
                interval.id = None;
                self.removed += 1;
            }
        }
        self.rebuild_if_due();
    }

    fn rebuild_if_due(&mut self) {
        let allowed = 32 + self.sorted.len() / 8;
        if self.fresh.len() <= allowed && self.removed <= allowed {
            return;
        }
        self.sorted.retain(|interval| interval.id.is_some());
        self.sorted.append(&mut self.fresh);
        self.sorted.sort_by(|a, b| a.from.cmp(&b.from));
        self.removed = 0;
        self.furthest = vec![0; self.sorted.len()];
        self.find_furthest(0, self.sorted.len());
    }

    fn find_furthest(&mut self, start: usize, end: usize) -> Option<usize> {
        if start >= end {
            return None;
        }
        let middle = start.midpoint(end);
        let mut furthest = middle;
        let sides = [
            self.find_furthest(start, middle),
            self.find_furthest(middle + 1, end),
        ];
        for side in sides.into_iter().flatten() {
            if self.sorted[side].reaches_further_than(&self.sorted[furthest]) {
                furthest = side;
            }
        }
        self.furthest[middle] = furthest;
        Some(furthest)
    }

    fn for_each(&self, key: &[u8], found: &mut impl FnMut(usize)) {
        self.search(0, self.sorted.len(), key, found);
        for interval in &self.fresh {
            if key >= &interval.from[..] && interval.ends_after(key) {
                interval.id.into_iter().for_each(&mut *found);
            }
        }
    }

    fn search(&self, start: usize, end: usize, key: &[u8], found: &mut impl FnMut(usize)) {
        if start >= end {
            return;
        }
        let middle = start.midpoint(end);
        if !self.sorted[self.furthest[middle]].ends_after(key) {
            return;
        }
        self.search(start, middle, key, found);
        let interval = &self.sorted[middle];
        if key >= &interval.from[..] {
            if interval.ends_after(key) {
                interval.id.into_iter().for_each(&mut *found);
            }
            self.search(middle + 1, end, key, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    fn random_key(random: &mut StdRng) -> Vec<u8> {
        let length = random.random_range(1..5);
        (0..length)
            .map(|_| b"ab\xff"[random.random_range(0..3)])
            .collect()
    }

    fn random_range(random: &mut StdRng) -> Option<KeyRange> {
        let key = random_key(random);
        let mut end = match random.random_range(0..5) {
            0 => Vec::new(),
            1 => vec![0],
            2 => return Some(KeyRange::Prefix(key.into())),
            3 => return Some(KeyRange::All),
            _ => random_key(random),
        };
        if random.random_bool(0.1) {
            end.push(b'a');
        }
        KeyRange::new(&key, &end)
    }

    #[test]
    fn the_index_finds_exactly_the_ranges_that_contain_a_key() {
        for seed in holdfast_testkit::each_seed(20) {
            let mut random = StdRng::seed_from_u64(seed);
            let mut index = Index::default();
            let mut model: BTreeMap<usize, KeyRange> = BTreeMap::new();
            for id in 0..1000 {
                if let Some(range) = random_range(&mut random) {
                    index.insert(&range, id);
                    model.insert(id, range);
                }
                if random.random_bool(0.4)
                    && let Some(id) = model
                        .keys()
                        .nth(random.random_range(0..model.len().max(1)))
                        .copied()
                    && let Some(range) = model.remove(&id)
                {
                    index.remove(&range, id);
                }
                let key = random_key(&mut random);
                let mut found = Vec::new();
                index.for_each(&key, |id| found.push(id));
                found.sort_unstable();
                let expected: Vec<usize> = model
                    .iter()
                    .filter(|(_, range)| range.contains(&key))
                    .map(|(id, _)| *id)
                    .collect();
                assert_eq!(found, expected, "seed {seed}, key {key:?}");
            }
            for (id, range) in model {
                index.remove(&range, id);
            }
            assert!(
                index.exact.is_empty() && index.prefixes.is_empty() && index.lengths.is_empty()
            );
        }
    }
}
