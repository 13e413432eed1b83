//! The writer's two indexes, a published and a working one, which swap roles after each batch.
//!
//! Copying a shared leaf costs an atomic increment (usually a cache miss) per entry, and as many decrements later. So a
//! batch does not copy from the published index. It modifies the index that was published before that one, after
//! replaying the edits of the last batch on it. That index rarely still has a reader, and is modified in place. If a
//! reader does hold it, only the modified nodes are copied. Nodes are duplicated (about 25 bytes per key); records are
//! not.

use super::index::Index;
use super::pagination_views::EditCounts;
use crate::types::record::IndexEntry;

/// One change to the index.
enum Edit {
    Set(IndexEntry),
    /// The removed index entry.
    Remove(IndexEntry),
}

/// The published and the working index; see the module documentation.
#[derive(Default)]
pub(crate) struct DoubleBuffer {
    published: Index,
    working: Index,
    /// Edits that `published` has and `working` lacks, between batches; within a batch the other way round.
    edits: Vec<Edit>,
    /// Bytes that evicting all values could free.
    cached_bytes: usize,
    /// Bytes of index entries that eviction could not free.
    fixed_bytes: usize,
    /// Totals of all edits so far.
    total: EditCounts,
}

/// Memory overhead per key: its share of the nodes of both indexes, the reference counts, and allocator rounding.
/// Measured: 115 bytes.
const ENTRY_OVERHEAD: usize = 112;

impl DoubleBuffer {
    /// Starts with an index without values, whose index entries take `fixed_bytes` bytes.
    pub(crate) fn new(index: Index, fixed_bytes: usize) -> Self {
        Self {
            working: index.clone(),
            published: index,
            edits: Vec::new(),
            cached_bytes: 0,
            fixed_bytes,
            total: EditCounts::default(),
        }
    }

    /// The index of the last batch.
    pub(crate) fn published(&self) -> &Index {
        &self.published
    }

    /// The index of the current batch.
    pub(crate) fn working(&self) -> &Index {
        &self.working
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Estimates the memory that remains in use when all values are evicted.
    pub(crate) fn index_bytes(&self) -> usize {
        self.working.len() * ENTRY_OVERHEAD + self.fixed_bytes
    }

    pub(crate) fn total(&self) -> EditCounts {
        self.total
    }

    /// Starts a batch: the working index catches up.
    pub(crate) fn begin(&mut self) {
        for edit in self.edits.drain(..) {
            match edit {
                Edit::Set(entry) => self.working.insert(entry),
                Edit::Remove(entry) => self.working.remove(entry.key()),
            };
        }
    }

    /// Sets a key to what `build` returns for its previous index entry; returns the previous index entry.
    pub(crate) fn update(
        &mut self,
        key: &[u8],
        build: impl FnOnce(Option<&IndexEntry>) -> IndexEntry,
    ) -> Option<IndexEntry> {
        let (edits, cached_bytes) = (&mut self.edits, &mut self.cached_bytes);
        let fixed_bytes = &mut self.fixed_bytes;
        let prev = self.working.update(key, |prev| {
            let entry = build(prev);
            *cached_bytes += entry.cached_bytes();
            *fixed_bytes += entry.fixed_bytes();
            edits.push(Edit::Set(entry.clone()));
            entry
        });
        self.cached_bytes -= prev.as_ref().map_or(0, IndexEntry::cached_bytes);
        self.fixed_bytes -= prev.as_ref().map_or(0, IndexEntry::fixed_bytes);
        self.total.count += 1;
        self.total.bytes += prev.as_ref().map_or(0, |entry| entry.memory_bytes() as u64);
        prev
    }

    pub(crate) fn insert(&mut self, entry: IndexEntry) {
        let key = entry.clone();
        self.update(key.key(), |_| entry);
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<IndexEntry> {
        let prev = self.working.remove(key)?;
        self.cached_bytes -= prev.cached_bytes();
        self.fixed_bytes -= prev.fixed_bytes();
        self.total.count += 1;
        self.total.bytes += prev.memory_bytes() as u64;
        self.edits.push(Edit::Remove(prev.clone()));
        Some(prev)
    }

    /// Ends a batch: the working index is the one to publish.
    pub(crate) fn finish(&mut self) -> Index {
        if !self.edits.is_empty() {
            std::mem::swap(&mut self.working, &mut self.published);
        }
        self.published.clone()
    }
}
