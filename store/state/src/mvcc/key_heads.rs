//! Key heads: the first distinguishing bytes of a node's keys, stored contiguously for fast search.
//!
//! Each key is a separate allocation, so each comparison of a binary search is a cache miss. The keys of a node usually
//! share a prefix, and the four bytes after it nearly always distinguish them.

use smallvec::SmallVec;

/// The heads of one node's keys, in key order.
#[derive(Clone, Debug, Default)]
pub(super) struct Heads {
    /// The length of the common prefix.
    common: usize,
    /// The four bytes after the prefix, as big-endian numbers, padded with zeros.
    heads: SmallVec<[u32; NODE_WIDTH]>,
}

/// The maximum number of keys in a node.
pub(super) const NODE_WIDTH: usize = 32;

impl Heads {
    /// Computes the heads of sorted keys.
    pub(super) fn new<'k>(
        keys: impl DoubleEndedIterator<Item = &'k [u8]> + ExactSizeIterator + Clone,
    ) -> Self {
        let mut ends = keys.clone();
        let first = ends.next().unwrap_or_default();
        let common = ends
            .next_back()
            .map_or(first.len(), |last| common_len(first, last));
        Self {
            common,
            heads: keys.map(|key| head(key, common)).collect(),
        }
    }

    /// Searches for `key` like `binary_search`. `key_at` returns the full key at an index.
    pub(super) fn search<'k>(
        &self,
        key: &[u8],
        key_at: impl Fn(usize) -> &'k [u8],
    ) -> Result<usize, usize> {
        let len = self.heads.len();
        if len == 0 {
            return Err(0);
        }
        let wanted = head(key, self.common);
        let mut pos = self.heads.partition_point(|&head| head < wanted);
        let other = key_at(pos.min(len - 1));
        let common = self.common.min(key.len());
        match key[..common].cmp(&other[..common]) {
            std::cmp::Ordering::Less => return Err(0),
            std::cmp::Ordering::Greater => return Err(len),
            std::cmp::Ordering::Equal if key.len() < self.common => return Err(0),
            std::cmp::Ordering::Equal => {}
        }
        while pos < len && self.heads[pos] == wanted {
            match key_at(pos)[common..].cmp(&key[common..]) {
                std::cmp::Ordering::Less => pos += 1,
                std::cmp::Ordering::Equal => return Ok(pos),
                std::cmp::Ordering::Greater => return Err(pos),
            }
        }
        Err(pos)
    }

    /// Inserts the head of `key`. Returns false if it lacks the common prefix; the caller must then rebuild all heads.
    #[must_use]
    pub(super) fn insert(&mut self, pos: usize, key: &[u8], other: &[u8]) -> bool {
        let has_prefix = key
            .get(..self.common)
            .is_some_and(|begin| begin == &other[..self.common]);
        if has_prefix {
            self.heads.insert(pos, head(key, self.common));
        }
        has_prefix
    }

    /// Removes the head at `pos`.
    pub(super) fn remove(&mut self, pos: usize) {
        self.heads.remove(pos);
    }
}

/// Returns the length of the common prefix of two keys.
pub(super) fn common_len(left: &[u8], right: &[u8]) -> usize {
    left.iter()
        .zip(right)
        .take_while(|(left, right)| left == right)
        .count()
}

fn head(key: &[u8], common: usize) -> u32 {
    let rest = key.get(common..).unwrap_or_default();
    match rest.first_chunk() {
        Some(bytes) => u32::from_be_bytes(*bytes),
        None => {
            let mut bytes = [0; 4];
            bytes[..rest.len()].copy_from_slice(rest);
            u32::from_be_bytes(bytes)
        }
    }
}
