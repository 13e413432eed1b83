//! A watcher's spec: its key range and its delivery options.

use std::borrow::Cow;

use bytes::Bytes;

/// A key range, classified for fast matching.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyRange {
    /// Exactly this key.
    One(Bytes),
    /// Every key that starts with this.
    Prefix(Bytes),
    /// From the first key (inclusive) to the second (exclusive).
    Between(Bytes, Bytes),
    /// From this key on.
    From(Bytes),
    /// Every key.
    All,
}

impl KeyRange {
    /// Parses etcd's `key` and `range_end`. Returns `None` if the range is empty.
    ///
    /// The keys are copied: a slice of the request would pin its whole buffer for the life of the watcher.
    pub fn new(key: &[u8], range_end: &[u8]) -> Option<Self> {
        let key = if key.is_empty() { b"\0" } else { key };
        Some(match range_end {
            [] => Self::One(Bytes::copy_from_slice(key)),
            // No key is empty, so "from \0 on" covers all keys.
            [0] if key == b"\0" => Self::All,
            [0] => Self::From(Bytes::copy_from_slice(key)),
            end if key >= end => return None,
            end if is_end_of_prefix(key, end) => Self::Prefix(Bytes::copy_from_slice(key)),
            end => Self::Between(Bytes::copy_from_slice(key), Bytes::copy_from_slice(end)),
        })
    }

    /// Returns the range as etcd's `key` and `range_end`.
    pub(super) fn bounds(&self) -> (&[u8], Cow<'_, [u8]>) {
        match self {
            Self::One(key) => (&key[..], Cow::Borrowed(&b""[..])),
            Self::Prefix(key) => (&key[..], Cow::Owned(end_of_prefix(key))),
            Self::Between(from, to) => (&from[..], Cow::Borrowed(&to[..])),
            Self::From(key) => (&key[..], Cow::Borrowed(&b"\0"[..])),
            Self::All => (&b"\0"[..], Cow::Borrowed(&b"\0"[..])),
        }
    }

    /// Returns the total length of the bounds.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::One(key) | Self::Prefix(key) | Self::From(key) => key.len(),
            Self::Between(from, to) => from.len() + to.len(),
            Self::All => 0,
        }
    }

    /// Returns whether the range contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(one) => key == one,
            Self::Prefix(prefix) => key.starts_with(prefix),
            Self::Between(from, to) => key >= &from[..] && key < &to[..],
            Self::From(from) => key >= &from[..],
            Self::All => true,
        }
    }
}

/// Returns the `range_end` that selects all keys with `prefix`.
pub fn end_of_prefix(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end;
        }
    }
    vec![0]
}

/// Returns whether `end` is the first key after all that start with `key`.
fn is_end_of_prefix(key: &[u8], end: &[u8]) -> bool {
    let Some(last) = key.iter().rposition(|byte| *byte != 0xff) else {
        return false;
    };
    end.len() == last + 1 && end[..last] == key[..last] && end[last] == key[last] + 1
}

/// A key range with delivery options. Watchers with equal specs share the matching and encoding of their events.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WatchSpec {
    /// The keys to watch.
    pub range: KeyRange,
    /// Whether to filter out put events.
    pub no_put: bool,
    /// Whether to filter out delete events.
    pub no_delete: bool,
    /// Whether events include the previous key-value pair.
    pub prev_kv: bool,
    /// Whether large responses may be fragmented.
    pub fragment: bool,
    /// Whether the watcher is in-process, and receives records instead of encoded bytes.
    pub is_local: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static [u8], end: &'static [u8]) -> Option<KeyRange> {
        KeyRange::new(key, end)
    }

    #[test]
    fn range_ends_mean_the_same_as_in_etcd() {
        assert_eq!(range(b"a", b""), Some(KeyRange::One("a".into())));
        assert_eq!(range(b"", b""), Some(KeyRange::One("\0".into())));
        assert_eq!(range(b"\0", b"\0"), Some(KeyRange::All));
        assert_eq!(range(b"", b"\0"), Some(KeyRange::All));
        assert_eq!(range(b"a", b"\0"), Some(KeyRange::From("a".into())));
        assert_eq!(range(b"a/", b"a0"), Some(KeyRange::Prefix("a/".into())));
        assert_eq!(
            range(b"a", b"c"),
            Some(KeyRange::Between("a".into(), "c".into()))
        );
        assert_eq!(range(b"b", b"a"), None);
        assert_eq!(range(b"a", b"a"), None);
    }

    #[test]
    fn bounds_round_trip() {
        let ranges: [(&[u8], &[u8]); 6] = [
            (b"a", b""),
            (b"a/", b"a0"),
            (b"a\xff", b"b"),
            (b"a", b"c"),
            (b"\xff", b"\0"),
            (b"\0", b"\0"),
        ];
        for (key, end) in ranges {
            let range = KeyRange::new(key, end).unwrap();
            let (from, to) = range.bounds();
            assert_eq!((from, &to[..]), (key, end));
        }
        assert_eq!(end_of_prefix(b"\xff"), b"\0");
    }

    #[test]
    fn a_prefix_that_ends_in_ff_is_recognised() {
        assert_eq!(
            range(b"a\xff", b"b"),
            Some(KeyRange::Prefix(Bytes::from_static(b"a\xff")))
        );
        assert_eq!(
            range(b"\xff", b"\0"),
            Some(KeyRange::From(Bytes::from_static(b"\xff")))
        );
        let prefix = range(b"a\xff", b"b").unwrap();
        assert!(prefix.contains(b"a\xff\x01"));
        assert!(!prefix.contains(b"a\xfe"));
        assert!(!prefix.contains(b"b"));
    }
}
