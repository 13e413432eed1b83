//! All live keys in memory: a copy-on-write B+tree with subtree counts.
//!
//! - Cloning an index costs one increment and yields an immutable root.
//! - A node that only one index holds is modified in place; a shared one is copied first.
//! - Every key is in one leaf; leaves are in key order, never empty, and all at the same depth.
//! - A separator is the shortest key that divides two siblings: greater than all keys to its left, and not greater than
//!   those to its right. It is a copy, so that it pins no record.
//! - With the counts, counting the keys in a range costs O(log n).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use smallvec::SmallVec;

use super::key_heads::Heads;
use super::key_heads::NODE_WIDTH;
use super::key_heads::common_len;
use crate::mvcc::range::Interval;
use crate::types::record::IndexEntry;

/// The fill of nodes from [`Builder`], chosen so that the first inserts do not split them all.
const BUILDER_FILL: usize = 28;
/// A node with fewer items than this is merged with a sibling, if both fit.
const MERGE_THRESHOLD: usize = 8;

/// The live keys of one revision.
#[derive(Clone, Debug, Default)]
pub struct Index {
    root: Option<Node>,
    len: usize,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Arc<Leaf>),
    Inner(Arc<Inner>),
}

#[derive(Debug)]
struct Leaf {
    entries: SmallVec<[IndexEntry; NODE_WIDTH]>,
    heads: Heads,
    /// Read since the clock hand last passed.
    used: AtomicBool,
}

#[derive(Clone, Debug)]
struct Inner {
    /// One fewer than there are children.
    separators: SmallVec<[Arc<[u8]>; NODE_WIDTH]>,
    heads: Heads,
    children: SmallVec<[Node; NODE_WIDTH]>,
    /// Keys below each child.
    counts: SmallVec<[usize; NODE_WIDTH]>,
}

/// The result of an insert into a node.
enum Inserted {
    Replaced(IndexEntry),
    Added,
    /// The node was full: the keys to the right of the separator moved to a new node.
    Split(Arc<[u8]>, Node),
}

impl Index {
    /// Number of keys.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The revisions at which a key was created and last changed. Returns `None` if there is no such key.
    pub fn revisions(&self, key: &[u8]) -> Option<(i64, i64)> {
        let meta = self.get(key)?.meta();
        Some((meta.create_revision, meta.mod_revision))
    }

    /// The encoded size of a live key with its value, even if the value is not in memory; 0 if there is no such key.
    pub fn stored_len(&self, key: &[u8]) -> usize {
        let len = self.get(key).map_or(0, IndexEntry::encoded_len);
        usize::try_from(len).unwrap_or(usize::MAX)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&IndexEntry> {
        let mut node = self.root.as_ref()?;
        loop {
            match node {
                Node::Inner(inner) => node = &inner.children[inner.child_of(key)],
                Node::Leaf(leaf) => {
                    leaf.mark_used();
                    return leaf.find(key).ok().map(|pos| &leaf.entries[pos]);
                }
            }
        }
    }

    /// Sets a key; returns its previous index entry.
    pub(crate) fn insert(&mut self, entry: IndexEntry) -> Option<IndexEntry> {
        let key = entry.clone();
        self.update(key.key(), |_| entry)
    }

    /// Sets a key to what `build` returns for its previous index entry, in one descent; returns the previous index
    /// entry.
    pub(crate) fn update(
        &mut self,
        key: &[u8],
        build: impl FnOnce(Option<&IndexEntry>) -> IndexEntry,
    ) -> Option<IndexEntry> {
        let Some(root) = &mut self.root else {
            let entries = SmallVec::from_iter([build(None)]);
            self.root = Some(Node::Leaf(Arc::new(Leaf::new(entries, true))));
            self.len = 1;
            return None;
        };
        match root.update(key, build) {
            Inserted::Replaced(prev) => return Some(prev),
            Inserted::Added => {}
            Inserted::Split(separator, right) => {
                let left = root.clone();
                let right_count = right.count();
                *root = Node::Inner(Arc::new(Inner::new(
                    SmallVec::from_iter([separator]),
                    SmallVec::from_iter([left, right]),
                    SmallVec::from_iter([self.len + 1 - right_count, right_count]),
                )));
            }
        }
        self.len += 1;
        None
    }

    /// Removes a key; returns its previous index entry.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<IndexEntry> {
        let root = self.root.as_mut()?;
        // If the key is missing, the path must not be copied.
        let prev = if root.contains(key) {
            root.remove(key)?
        } else {
            return None;
        };
        self.len -= 1;
        if root.width() == 0 {
            self.root = None;
        } else {
            while let Some(Node::Inner(inner)) = &self.root
                && inner.children.len() == 1
            {
                self.root = Some(inner.children[0].clone());
            }
        }
        Some(prev)
    }

    /// Number of keys in an interval.
    pub fn count(&self, interval: &Interval<'_>) -> usize {
        let end = interval.end.map_or(self.len, |end| self.rank(end));
        end.saturating_sub(self.rank(interval.start))
    }

    /// Number of keys below `key`.
    fn rank(&self, key: &[u8]) -> usize {
        let mut rank = 0;
        let mut node = match &self.root {
            Some(root) => root,
            None => return 0,
        };
        loop {
            match node {
                Node::Inner(inner) => {
                    let child = inner.child_of(key);
                    rank += inner.counts[..child].iter().sum::<usize>();
                    node = &inner.children[child];
                }
                Node::Leaf(leaf) => return rank + leaf.find(key).unwrap_or_else(|pos| pos),
            }
        }
    }

    /// The index entries in an interval, in key order.
    pub(crate) fn range(&self, interval: &Interval<'_>) -> Range<'_> {
        // Counting first saves a comparison, and so a cache miss, per item.
        let mut range = Range {
            path: SmallVec::new(),
            entries: [].iter(),
            remaining: self.count(interval),
            marks: true,
        };
        if let (Some(root), true) = (&self.root, range.remaining > 0) {
            range.descend(root, interval.start);
        }
        range
    }

    /// Advances the clock hand to the leaf at or after `key`. Returns and clears its used flag, with its entries.
    pub(crate) fn clock(&self, key: &[u8]) -> Option<(bool, &[IndexEntry])> {
        let interval = Interval {
            start: key,
            end: None,
        };
        let mut range = Range {
            path: SmallVec::new(),
            entries: [].iter(),
            remaining: self.count(&interval),
            marks: false,
        };
        if range.remaining == 0 {
            return None;
        }
        let mut leaf = range.descend(self.root.as_ref()?, key);
        if range.entries.as_slice().is_empty() {
            leaf = range.next_leaf();
        }
        leaf.map(|leaf| {
            (
                leaf.used.swap(false, Ordering::Relaxed),
                range.entries.as_slice(),
            )
        })
    }
}

impl Node {
    /// Index entries of a leaf, children of an inner node.
    fn width(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.entries.len(),
            Self::Inner(inner) => inner.children.len(),
        }
    }

    fn count(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.entries.len(),
            Self::Inner(inner) => inner.counts.iter().sum(),
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        let mut node = self;
        loop {
            match node {
                Self::Inner(inner) => node = &inner.children[inner.child_of(key)],
                Self::Leaf(leaf) => return leaf.find(key).is_ok(),
            }
        }
    }

    fn update(
        &mut self,
        key: &[u8],
        build: impl FnOnce(Option<&IndexEntry>) -> IndexEntry,
    ) -> Inserted {
        match self {
            Self::Leaf(leaf) => Arc::make_mut(leaf).update(key, build),
            Self::Inner(inner) => Arc::make_mut(inner).update(key, build),
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<IndexEntry> {
        match self {
            Self::Leaf(leaf) => {
                let pos = leaf.find(key).ok()?;
                let leaf = Arc::make_mut(leaf);
                leaf.heads.remove(pos);
                Some(leaf.entries.remove(pos))
            }
            Self::Inner(inner) => Arc::make_mut(inner).remove(key),
        }
    }
}

impl Leaf {
    fn new(entries: SmallVec<[IndexEntry; NODE_WIDTH]>, used: bool) -> Self {
        let heads = Heads::new(entries.iter().map(IndexEntry::key));
        Self {
            entries,
            heads,
            used: AtomicBool::new(used),
        }
    }

    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.heads.search(key, |pos| self.entries[pos].key())
    }

    fn mark_used(&self) {
        // An unconditional store would invalidate the cache line for other readers.
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
    }

    fn update(
        &mut self,
        key: &[u8],
        build: impl FnOnce(Option<&IndexEntry>) -> IndexEntry,
    ) -> Inserted {
        *self.used.get_mut() = true;
        let pos = match self.find(key) {
            Ok(pos) => {
                let entry = build(Some(&self.entries[pos]));
                return Inserted::Replaced(std::mem::replace(&mut self.entries[pos], entry));
            }
            Err(pos) => pos,
        };
        let entry = build(None);
        if self.entries.len() < NODE_WIDTH {
            self.insert(pos, entry);
            return Inserted::Added;
        }
        let right = if pos == NODE_WIDTH {
            // Sequential inserts leave full nodes.
            Self::new(SmallVec::from_iter([entry]), true)
        } else {
            let right = self.entries.drain(NODE_WIDTH / 2..).collect();
            self.heads = Heads::new(self.entries.iter().map(IndexEntry::key));
            let mut right = Self::new(right, true);
            match pos.checked_sub(NODE_WIDTH / 2) {
                Some(pos @ 1..) => right.insert(pos, entry),
                _ => self.insert(pos, entry),
            }
            right
        };
        let separator = shortest_between(
            self.entries[self.entries.len() - 1].key(),
            right.entries[0].key(),
        );
        Inserted::Split(separator, Node::Leaf(Arc::new(right)))
    }

    fn insert(&mut self, pos: usize, entry: IndexEntry) {
        let has_prefix = self.heads.insert(pos, entry.key(), self.entries[0].key());
        self.entries.insert(pos, entry);
        if !has_prefix {
            self.heads = Heads::new(self.entries.iter().map(IndexEntry::key));
        }
    }
}

impl Clone for Leaf {
    fn clone(&self) -> Self {
        let used = AtomicBool::new(self.used.load(Ordering::Relaxed));
        Self {
            entries: self.entries.clone(),
            heads: self.heads.clone(),
            used,
        }
    }
}

impl Inner {
    fn new(
        separators: SmallVec<[Arc<[u8]>; NODE_WIDTH]>,
        children: SmallVec<[Node; NODE_WIDTH]>,
        counts: SmallVec<[usize; NODE_WIDTH]>,
    ) -> Self {
        let heads = Heads::new(separators.iter().map(|separator| &**separator));
        Self {
            separators,
            heads,
            children,
            counts,
        }
    }

    fn rebuild_heads(&mut self) {
        self.heads = Heads::new(self.separators.iter().map(|separator| &**separator));
    }

    /// The child whose keys include `key`, if any do.
    fn child_of(&self, key: &[u8]) -> usize {
        match self.heads.search(key, |pos| &self.separators[pos]) {
            Ok(equal) => equal + 1,
            Err(pos) => pos,
        }
    }

    fn update(
        &mut self,
        key: &[u8],
        build: impl FnOnce(Option<&IndexEntry>) -> IndexEntry,
    ) -> Inserted {
        let pos = self.child_of(key);
        match self.children[pos].update(key, build) {
            Inserted::Replaced(prev) => Inserted::Replaced(prev),
            Inserted::Added => {
                self.counts[pos] += 1;
                Inserted::Added
            }
            Inserted::Split(separator, right) => {
                let right_count = right.count();
                self.counts[pos] = self.counts[pos] + 1 - right_count;
                self.add(pos, separator, right, right_count)
            }
        }
    }

    /// Adds a child after the one at `pos`; splits when full.
    fn add(&mut self, pos: usize, separator: Arc<[u8]>, child: Node, count: usize) -> Inserted {
        if self.children.len() < NODE_WIDTH {
            self.insert(pos, separator, child, count);
            return Inserted::Added;
        }
        let cut = if pos + 1 == NODE_WIDTH {
            NODE_WIDTH - 1
        } else {
            NODE_WIDTH / 2
        };
        let mut right = Self::new(
            self.separators.drain(cut..).collect(),
            self.children.drain(cut..).collect(),
            self.counts.drain(cut..).collect(),
        );
        let middle = self
            .separators
            .pop()
            .expect("a full node is split after its first separator");
        self.rebuild_heads();
        match pos.checked_sub(cut) {
            Some(pos) => right.insert(pos, separator, child, count),
            None => self.insert(pos, separator, child, count),
        }
        Inserted::Split(middle, Node::Inner(Arc::new(right)))
    }

    fn insert(&mut self, pos: usize, separator: Arc<[u8]>, child: Node, count: usize) {
        let other = self.separators.first();
        let has_prefix = other.is_some_and(|other| self.heads.insert(pos, &separator, other));
        self.separators.insert(pos, separator);
        self.children.insert(pos + 1, child);
        self.counts.insert(pos + 1, count);
        if !has_prefix {
            self.rebuild_heads();
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<IndexEntry> {
        let pos = self.child_of(key);
        let prev = self.children[pos].remove(key)?;
        self.counts[pos] -= 1;
        let width = self.children[pos].width();
        if width == 0 {
            self.children.remove(pos);
            self.counts.remove(pos);
            if !self.separators.is_empty() {
                self.separators.remove(pos.saturating_sub(1));
                self.heads.remove(pos.saturating_sub(1));
            }
        } else if width < MERGE_THRESHOLD && self.children.len() > 1 {
            // Merge with the right sibling; the last child merges with its left one.
            let left = pos.min(self.children.len() - 2);
            if self.children[left].width() + self.children[left + 1].width() <= NODE_WIDTH / 4 * 3 {
                self.merge(left);
            }
        }
        Some(prev)
    }

    fn merge(&mut self, left: usize) {
        let separator = self.separators.remove(left);
        self.heads.remove(left);
        let right = self.children.remove(left + 1);
        self.counts[left] += self.counts.remove(left + 1);
        match (&mut self.children[left], right) {
            (Node::Leaf(left), Node::Leaf(right)) => {
                let left = Arc::make_mut(left);
                left.entries.extend(right.entries.iter().cloned());
                left.heads = Heads::new(left.entries.iter().map(IndexEntry::key));
            }
            (Node::Inner(left), Node::Inner(right)) => {
                let left = Arc::make_mut(left);
                left.separators.push(separator);
                left.separators.extend(right.separators.iter().cloned());
                left.children.extend(right.children.iter().cloned());
                left.counts.extend(right.counts.iter().copied());
                left.rebuild_heads();
            }
            _ => unreachable!("siblings have the same depth"),
        }
    }
}

/// Index entries in key order.
pub(crate) struct Range<'a> {
    /// The inner nodes above the current leaf, each with the next child to visit.
    path: SmallVec<[(&'a Inner, usize); 8]>,
    entries: std::slice::Iter<'a, IndexEntry>,
    remaining: usize,
    /// Whether iterating marks leaves as used.
    marks: bool,
}

impl<'a> Range<'a> {
    fn descend(&mut self, mut node: &'a Node, from: &[u8]) -> Option<&'a Leaf> {
        loop {
            match node {
                Node::Inner(inner) => {
                    let child = inner.child_of(from);
                    self.path.push((inner, child + 1));
                    node = &inner.children[child];
                }
                Node::Leaf(leaf) => {
                    let pos = leaf.find(from).unwrap_or_else(|pos| pos);
                    self.enter(leaf, pos);
                    return Some(leaf);
                }
            }
        }
    }

    fn next_leaf(&mut self) -> Option<&'a Leaf> {
        loop {
            let (inner, next) = self.path.last_mut()?;
            let Some(child) = inner.children.get(*next) else {
                self.path.pop();
                continue;
            };
            *next += 1;
            match child {
                Node::Inner(inner) => self.path.push((inner, 0)),
                Node::Leaf(leaf) => {
                    self.enter(leaf, 0);
                    return Some(leaf);
                }
            }
        }
    }

    fn enter(&mut self, leaf: &'a Leaf, pos: usize) {
        if self.marks {
            leaf.mark_used();
        }
        self.entries = leaf.entries[pos..].iter();
    }
}

impl<'a> Iterator for Range<'a> {
    type Item = &'a IndexEntry;

    fn next(&mut self) -> Option<&'a IndexEntry> {
        if self.remaining == 0 {
            return None;
        }
        self.remaining -= 1;
        loop {
            match self.entries.next() {
                Some(entry) => return Some(entry),
                None => self.next_leaf()?,
            };
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl ExactSizeIterator for Range<'_> {}

/// Builds an index from index entries in key order, one leaf after the other.
#[derive(Default)]
pub(crate) struct Builder {
    entries: SmallVec<[IndexEntry; NODE_WIDTH]>,
    leaves: Vec<(Arc<[u8]>, Node, usize)>,
    last: Option<IndexEntry>,
    len: usize,
}

impl Builder {
    /// Adds an index entry after all others.
    pub(crate) fn push(&mut self, entry: IndexEntry) {
        assert!(
            self.entries
                .last()
                .or(self.last.as_ref())
                .is_none_or(|l| l.key() < entry.key())
        );
        if self.entries.len() == BUILDER_FILL {
            self.close_leaf();
        }
        self.entries.push(entry);
        self.len += 1;
    }

    /// The index.
    pub(crate) fn finish(mut self) -> Index {
        self.close_leaf();
        let mut level = self.leaves;
        while level.len() > 1 {
            let mut above = Vec::with_capacity(level.len() / BUILDER_FILL + 1);
            let mut nodes = level.into_iter().peekable();
            while nodes.peek().is_some() {
                above.push(build_inner(nodes.by_ref().take(BUILDER_FILL)));
            }
            level = above;
        }
        Index {
            root: level.pop().map(|(_, node, _)| node),
            len: self.len,
        }
    }

    fn close_leaf(&mut self) {
        let entries = std::mem::take(&mut self.entries);
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        let separator = match &self.last {
            Some(before) => shortest_between(before.key(), first.key()),
            None => Arc::from([]),
        };
        self.last = Some(last.clone());
        let count = entries.len();
        self.leaves.push((
            separator,
            Node::Leaf(Arc::new(Leaf::new(entries, false))),
            count,
        ));
    }
}

/// Builds an inner node. The separator to its left is that of its first child.
fn build_inner(nodes: impl Iterator<Item = (Arc<[u8]>, Node, usize)>) -> (Arc<[u8]>, Node, usize) {
    let (mut separators, mut children, mut counts) = Default::default();
    let mut left_of = None;
    for (separator, child, count) in nodes {
        match left_of {
            None => left_of = Some(separator),
            Some(_) => SmallVec::push(&mut separators, separator),
        }
        SmallVec::push(&mut children, child);
        SmallVec::push(&mut counts, count);
    }
    let count = counts.iter().sum();
    let inner = Inner::new(separators, children, counts);
    (
        left_of.unwrap_or_default(),
        Node::Inner(Arc::new(inner)),
        count,
    )
}

/// Returns the shortest key in `(left, right]`. Requires `left < right`.
fn shortest_between(left: &[u8], right: &[u8]) -> Arc<[u8]> {
    Arc::from(&right[..(common_len(left, right) + 1).min(right.len())])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::types::record::{Fields, Record};

    type Model = BTreeMap<Vec<u8>, i64>;

    fn entry(key: &[u8], mod_revision: i64) -> IndexEntry {
        IndexEntry::from(Record::new(&Fields {
            key,
            mod_revision,
            ..Fields::default()
        }))
    }

    /// Few distinct bytes make long common prefixes; zero bytes and prefixes of other keys are among them.
    fn random_key(random: &mut StdRng) -> Vec<u8> {
        let len = random.random_range(1..8);
        (0..len)
            .map(|_| {
                *[0, 1, b'a', b'b', 0xff]
                    .get(random.random_range(0..5))
                    .unwrap()
            })
            .collect()
    }

    fn check_shape(node: &Node, depth: usize, is_root: bool) -> usize {
        match node {
            Node::Leaf(leaf) => {
                assert!(!leaf.entries.is_empty() && !leaf.entries.spilled());
                assert!(
                    leaf.entries
                        .is_sorted_by(|left, right| left.key() < right.key())
                );
                for (pos, entry) in leaf.entries.iter().enumerate() {
                    assert_eq!(leaf.find(entry.key()), Ok(pos));
                }
                depth
            }
            Node::Inner(inner) => {
                assert!(inner.children.len() > usize::from(is_root));
                assert!(!inner.children.spilled() && !inner.separators.spilled());
                assert_eq!(inner.separators.len() + 1, inner.children.len());
                let depths: Vec<_> = inner
                    .children
                    .iter()
                    .map(|child| check_shape(child, depth + 1, false))
                    .collect();
                assert!(
                    depths.iter().all(|&other| other == depths[0]),
                    "leaves equally deep"
                );
                for (child, &count) in inner.children.iter().zip(&inner.counts) {
                    assert_eq!(child.count(), count);
                }
                depths[0]
            }
        }
    }

    fn check(index: &Index, model: &Model, random: &mut StdRng) {
        assert_eq!(index.len(), model.len());
        if let Some(root) = &index.root {
            check_shape(root, 0, true);
        }
        let all = Interval {
            start: &[],
            end: None,
        };
        let found: Vec<_> = index
            .range(&all)
            .map(|entry| (entry.key().to_vec(), entry.mod_revision()))
            .collect();
        assert_eq!(found, model.clone().into_iter().collect::<Vec<_>>());
        for _ in 0..20 {
            let (start, end) = (random_key(random), random_key(random));
            let end = random.random_bool(0.8).then_some(end);
            let interval = Interval {
                start: &start,
                end: end.as_deref(),
            };
            let expected: Vec<_> = model
                .range(start.clone()..)
                .take_while(|(key, _)| end.as_ref().is_none_or(|end| *key < end))
                .map(|(key, _)| key.clone())
                .collect();
            let found: Vec<_> = index
                .range(&interval)
                .map(|entry| entry.key().to_vec())
                .collect();
            assert_eq!(found, expected);
            assert_eq!(index.count(&interval), expected.len());
            assert_eq!(
                index.get(&start).map(IndexEntry::mod_revision),
                model.get(&start).copied()
            );
        }
    }

    #[test]
    fn an_index_is_a_sorted_map_whose_old_roots_stay_unchanged() {
        for seed in holdfast_testkit::each_seed(40) {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut index, mut model) = (Index::default(), Model::new());
            let mut held: Vec<(Index, Model)> = Vec::new();
            for round in 0..8 {
                // Growing and shrinking phases reach splits, merges and the empty tree.
                let grows = if round % 2 == 0 { 0.9 } else { 0.1 };
                for step in 0..600 {
                    let key = random_key(&mut random);
                    if random.random_bool(grows) {
                        let prev = index.insert(entry(&key, step));
                        assert_eq!(
                            prev.map(|entry| entry.mod_revision()),
                            model.insert(key, step)
                        );
                    } else {
                        let prev = index.remove(&key);
                        assert_eq!(prev.map(|entry| entry.mod_revision()), model.remove(&key));
                    }
                    if random.random_bool(0.01) {
                        held.push((index.clone(), model.clone()));
                    }
                }
                check(&index, &model, &mut random);
            }
            for (index, model) in &held {
                check(index, model, &mut random);
            }
            for key in model.keys() {
                index.remove(key);
            }
            assert!(index.is_empty() && index.root.is_none());
        }
    }

    #[test]
    fn keys_inserted_in_order_fill_their_nodes() {
        let mut index = Index::default();
        let mut model = Model::new();
        for number in 0..20_000_i64 {
            let key = number.to_be_bytes();
            index.insert(entry(&key, number));
            model.insert(key.to_vec(), number);
        }
        check(&index, &model, &mut StdRng::seed_from_u64(1));
        let Some(Node::Inner(root)) = &index.root else {
            panic!("20,000 keys need inner nodes")
        };
        assert!(
            root.children.len() <= 21,
            "{} children of the root",
            root.children.len()
        );
    }

    #[test]
    fn an_index_from_the_builder_equals_one_made_by_inserts() {
        let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
        for len in [0, 1, BUILDER_FILL, BUILDER_FILL + 1, 1000, 30_000] {
            let model: Model = (0..len)
                .map(|n| ((n as u64 * 7).to_be_bytes().to_vec(), n as i64))
                .collect();
            let mut builder = Builder::default();
            model
                .iter()
                .for_each(|(key, &revision)| builder.push(entry(key, revision)));
            let mut index = builder.finish();
            check(&index, &model, &mut random);
            index.insert(entry(b"zz", 1));
            assert_eq!(index.len(), len + 1);
        }
    }

    #[test]
    fn the_clock_visits_every_leaf_once_a_round_and_spares_used_leaves_once() {
        let mut builder = Builder::default();
        (0..1000_u64).for_each(|number| builder.push(entry(&number.to_be_bytes(), 1)));
        let index = builder.finish();
        index.get(&500_u64.to_be_bytes());
        let round = || {
            let (mut hand, mut used, mut seen) = (Vec::new(), 0, 0);
            while let Some((is_used, entries)) = index.clock(&hand) {
                used += usize::from(is_used);
                seen += entries.len();
                hand = [entries.last().unwrap().key(), &[0]].concat();
            }
            (used, seen)
        };
        assert_eq!(round(), (1, 1000));
        assert_eq!(round(), (0, 1000));
    }
}
