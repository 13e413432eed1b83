//! Prevents the log from being purged while a snapshot is being sent.
//!
//! After installing a snapshot, a member needs the entries that follow it. Sending 100 GiB takes a long time. If those
//! entries were purged meanwhile, the member would need another snapshot, and might never catch up.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The pinned indexes, each with its reference count.
#[derive(Clone, Default)]
pub(crate) struct LogPins {
    indexes: Arc<Mutex<BTreeMap<u64, usize>>>,
}

/// Retains the entries after an index until it is dropped.
pub(crate) struct LogPin {
    indexes: Arc<Mutex<BTreeMap<u64, usize>>>,
    index: u64,
}

impl LogPins {
    /// Retains the entries after `index`.
    pub(crate) fn pin(&self, index: u64) -> LogPin {
        *self.indexes.lock().entry(index).or_default() += 1;
        LogPin {
            indexes: self.indexes.clone(),
            index,
        }
    }

    /// Returns the highest index up to which the log may be purged.
    pub(crate) fn oldest(&self) -> u64 {
        let indexes = self.indexes.lock();
        indexes.keys().next().copied().unwrap_or(u64::MAX)
    }
}

impl Drop for LogPin {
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
    fn the_oldest_pin_counts_until_all_pins_at_its_index_are_dropped() {
        let log_pins = LogPins::default();
        assert_eq!(log_pins.oldest(), u64::MAX);
        let (newer, one, other) = (log_pins.pin(9), log_pins.pin(4), log_pins.pin(4));
        drop(one);
        assert_eq!(log_pins.oldest(), 4);
        drop(other);
        assert_eq!(log_pins.oldest(), 9);
        drop(newer);
        assert_eq!(log_pins.oldest(), u64::MAX);
    }
}
