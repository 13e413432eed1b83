//! The parameters of a watcher, and their random generation.

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::WatchCreateRequest;
use holdfast_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::history::WatchSpec;
use crate::model::Change;
use crate::workload::watched_key;

/// The maximum distance of most start revisions from the current revision.
const START_SPREAD: i64 = 100;

impl WatchSpec {
    /// Watches all keys from revision `start`.
    pub(crate) fn everything(start: i64) -> WatchSpec {
        WatchSpec {
            key: "\0".to_owned(),
            end: "\0".to_owned(),
            start,
            no_put: false,
            no_delete: false,
            previous: true,
            progress: true,
            fragment: true,
        }
    }

    /// Returns whether this matches all events.
    pub(crate) fn is_everything(&self) -> bool {
        let everything = WatchSpec::everything(self.start);
        (&self.key, &self.end) == (&everything.key, &everything.end)
            && !self.no_put
            && !self.no_delete
    }

    /// Watches the keys that start with `prefix`, from the next revision.
    pub(crate) fn prefix(prefix: &str) -> WatchSpec {
        let mut end = prefix.to_owned();
        let last = end.pop().map_or('\0', |last| char::from(last as u8 + 1));
        end.push(last);
        WatchSpec {
            key: prefix.to_owned(),
            end,
            previous: false,
            progress: false,
            fragment: false,
            ..WatchSpec::everything(0)
        }
    }

    /// Generates random parameters. Most start near `newest`, the highest observed revision, near `compacted`, or now.
    pub(crate) fn random(newest: i64, compacted: i64, rng: &mut ChaCha8Rng) -> WatchSpec {
        let mut spec = match rng.random_range(0..20) {
            0..6 => WatchSpec {
                end: String::new(),
                ..WatchSpec::prefix(&watched_key(rng))
            },
            6..11 => WatchSpec::prefix(&watched_key(rng)[..4]),
            11..14 => WatchSpec::prefix("w/"),
            14 => WatchSpec::prefix("big/"),
            15..18 => {
                let (one, other) = (watched_key(rng), watched_key(rng));
                let (key, end) = if one < other {
                    (one, other)
                } else {
                    (other, one)
                };
                // Avoid an empty range.
                let end = if key == end { format!("{end}0") } else { end };
                WatchSpec {
                    key,
                    end,
                    ..WatchSpec::prefix("w/")
                }
            }
            18 => WatchSpec {
                end: "\0".to_owned(),
                ..WatchSpec::prefix(&watched_key(rng))
            },
            _ => WatchSpec::everything(0),
        };
        spec.start = match rng.random_range(0..20) {
            0..9 => newest + rng.random_range(-START_SPREAD..=START_SPREAD),
            9..14 => 0,
            14..16 => compacted,
            16 => compacted - rng.random_range(0..20),
            17 => newest + rng.random_range(0..10 * START_SPREAD),
            _ => rng.random_range(compacted.min(newest)..=newest),
        };
        spec.start = spec.start.max(0);
        spec.no_put = rng.random_range(0..8) == 0;
        spec.no_delete = !spec.no_put && rng.random_range(0..8) == 0;
        spec.previous = rng.random();
        spec.progress = rng.random();
        spec.fragment = rng.random();
        spec
    }

    /// Returns whether a change matches the key range and filters, regardless of its revision.
    pub(crate) fn matches(&self, change: &Change) -> bool {
        let is_filtered = match change.after {
            Some(_) => self.no_put,
            None => self.no_delete,
        };
        let key = change.key.as_str();
        let is_in = match self.end.as_str() {
            "" => key == self.key,
            "\0" => key >= self.key.as_str(),
            end => key >= self.key.as_str() && key < end,
        };
        is_in && !is_filtered
    }

    pub(super) fn request(&self) -> WatchCreateRequest {
        let filters = [
            (self.no_put, FilterType::Noput),
            (self.no_delete, FilterType::Nodelete),
        ];
        let filters = filters.into_iter().filter(|(is_on, _)| *is_on);
        WatchCreateRequest {
            key: Bytes::copy_from_slice(self.key.as_bytes()),
            range_end: Bytes::copy_from_slice(self.end.as_bytes()),
            start_revision: self.start,
            progress_notify: self.progress,
            filters: filters.map(|(_, filter)| filter.into()).collect(),
            prev_kv: self.previous,
            watch_id: 0,
            fragment: self.fragment,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_filters_work_as_in_etcd() {
        let change = |key: &str| Change {
            revision: 2,
            key: key.to_owned(),
            after: None,
            previous: None,
        };
        let one = WatchSpec {
            end: String::new(),
            ..WatchSpec::prefix("w/a/1")
        };
        assert!(one.matches(&change("w/a/1")) && !one.matches(&change("w/a/10")));
        let prefix = WatchSpec::prefix("w/a/");
        assert!(prefix.matches(&change("w/a/1")) && !prefix.matches(&change("w/b/1")));
        assert!(WatchSpec::everything(1).matches(&change("a")));
        let puts = WatchSpec {
            no_delete: true,
            ..prefix
        };
        assert!(!puts.matches(&change("w/a/1")));
    }
}
