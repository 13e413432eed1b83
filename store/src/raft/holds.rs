//! Which part of the log must stay because a snapshot is being sent.
//!
//! After a snapshot, a member needs the log entries that follow it. Sending 100 GiB takes long: if the log were purged
//! far beyond the snapshot meanwhile, the member would need another snapshot, for ever.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The entries after which the log is needed, each with its number of holds.
#[derive(Clone, Default)]
pub(crate) struct Holds {
    indexes: Arc<Mutex<BTreeMap<u64, usize>>>,
}

/// Keeps the log after an entry until this is dropped.
pub(crate) struct Hold {
    indexes: Arc<Mutex<BTreeMap<u64, usize>>>,
    index: u64,
}

impl Holds {
    /// Keeps the entries after this one.
    pub(crate) fn hold(&self, index: u64) -> Hold {
        *self.indexes.lock().entry(index).or_default() += 1;
        Hold {
            indexes: self.indexes.clone(),
            index,
        }
    }

    /// The last entry that nobody needs.
    pub(crate) fn oldest(&self) -> u64 {
        let indexes = self.indexes.lock();
        indexes.keys().next().copied().unwrap_or(u64::MAX)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut indexes = self.indexes.lock();
        if let Some(count) = indexes.get_mut(&self.index) {
            *count -= 1;
            if *count == 0 {
                indexes.remove(&self.index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_hold_counts_until_all_holds_at_its_index_are_dropped() {
        let holds = Holds::default();
        assert_eq!(holds.oldest(), u64::MAX);
        let (newer, one, other) = (holds.hold(9), holds.hold(4), holds.hold(4));
        drop(one);
        assert_eq!(holds.oldest(), 4);
        drop(other);
        assert_eq!(holds.oldest(), 9);
        drop(newer);
        assert_eq!(holds.oldest(), u64::MAX);
    }
}
