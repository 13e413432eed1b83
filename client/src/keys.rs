//! Key ranges, and their encoding as etcd's `key` and `range_end`.

use bytes::Bytes;

/// The `range_end` that means "to the end of the key space".
pub(crate) const OPEN_END: Bytes = Bytes::from_static(b"\0");
/// The smallest possible key.
const MIN_KEY: Bytes = Bytes::from_static(b"\0");
/// An empty range. An empty `range_end` cannot express this, because it selects a single key.
const EMPTY_RANGE: Keys = Keys {
    key: Bytes::from_static(b"\0\0"),
    range_end: Bytes::from_static(b"\0\0"),
};

/// A single key or a range of keys in byte order. Strings and bytes convert into a single key.
///
/// ```
/// use holdfast_client::Keys;
///
/// let one = Keys::from("pods/web");
/// let all_pods = Keys::prefix("pods/");
/// let up_to_m = Keys::range("pods/", "pods/m");
/// # assert_ne!(all_pods, up_to_m);
/// # assert_ne!(one, all_pods);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Keys {
    key: Bytes,
    range_end: Bytes,
}

impl Keys {
    /// Selects the keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Keys {
        let prefix = bytes(prefix);
        if prefix.is_empty() {
            return Keys::all();
        }
        // Increment the last byte that is not 0xff and drop the bytes after it.
        let range_end = match prefix.iter().rposition(|byte| *byte != 0xff) {
            Some(position) => {
                let mut end = prefix[..=position].to_vec();
                end[position] += 1;
                Bytes::from(end)
            }
            None => OPEN_END,
        };
        Keys {
            key: prefix,
            range_end,
        }
    }

    /// Selects the keys in the half-open range `[start, end)`.
    pub fn range(start: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> Keys {
        let (start, end) = (first_if_empty(start), bytes(end));
        if end <= start {
            return EMPTY_RANGE;
        }
        Keys {
            key: start,
            range_end: end,
        }
    }

    /// Selects all keys greater than or equal to `start`.
    pub fn from_key(start: impl Into<Vec<u8>>) -> Keys {
        Keys {
            key: first_if_empty(start),
            range_end: OPEN_END,
        }
    }

    /// Selects all keys.
    pub fn all() -> Keys {
        Keys {
            key: MIN_KEY,
            range_end: OPEN_END,
        }
    }

    /// Returns the `key` and `range_end` fields for a request.
    pub(crate) fn into_wire(self) -> (Bytes, Bytes) {
        (self.key, self.range_end)
    }

    pub(crate) fn from_wire(key: Bytes, range_end: Bytes) -> Keys {
        Keys { key, range_end }
    }
}

impl From<Bytes> for Keys {
    fn from(key: Bytes) -> Keys {
        Keys {
            key,
            range_end: Bytes::new(),
        }
    }
}

impl From<&str> for Keys {
    fn from(key: &str) -> Keys {
        Bytes::copy_from_slice(key.as_bytes()).into()
    }
}

impl From<&[u8]> for Keys {
    fn from(key: &[u8]) -> Keys {
        Bytes::copy_from_slice(key).into()
    }
}

impl From<String> for Keys {
    fn from(key: String) -> Keys {
        Bytes::from(key).into()
    }
}

impl From<&String> for Keys {
    fn from(key: &String) -> Keys {
        key.as_str().into()
    }
}

impl From<Vec<u8>> for Keys {
    fn from(key: Vec<u8>) -> Keys {
        Bytes::from(key).into()
    }
}

fn first_if_empty(key: impl Into<Vec<u8>>) -> Bytes {
    let key = bytes(key);
    if key.is_empty() { MIN_KEY } else { key }
}

/// Converts a caller's key or value to `Bytes`.
pub(crate) fn bytes(from: impl Into<Vec<u8>>) -> Bytes {
    let from: Vec<u8> = from.into();
    from.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire(keys: Keys) -> (Vec<u8>, Vec<u8>) {
        let (key, range_end) = keys.into_wire();
        (key.to_vec(), range_end.to_vec())
    }

    fn pair(key: &[u8], range_end: &[u8]) -> (Vec<u8>, Vec<u8>) {
        (key.to_vec(), range_end.to_vec())
    }

    #[test]
    fn single_key_has_no_range_end() {
        assert_eq!(wire(Keys::from("a")), pair(b"a", b""));
    }

    #[test]
    fn prefix_ends_before_the_next_possible_prefix() {
        assert_eq!(wire(Keys::prefix("a/")), pair(b"a/", b"a0"));
        assert_eq!(
            wire(Keys::prefix(&b"a\xff\xff"[..])),
            pair(b"a\xff\xff", b"b")
        );
    }

    #[test]
    fn prefix_of_only_ff_bytes_has_an_open_end() {
        assert_eq!(
            wire(Keys::prefix(&b"\xff\xff"[..])),
            pair(b"\xff\xff", b"\0")
        );
    }

    #[test]
    fn empty_prefix_is_every_key() {
        assert_eq!(wire(Keys::prefix("")), pair(b"\0", b"\0"));
    }

    #[test]
    fn range_is_sent_with_its_start_and_end() {
        assert_eq!(wire(Keys::range("a", "c")), pair(b"a", b"c"));
        assert_eq!(wire(Keys::range("", "c")), pair(b"\0", b"c"));
    }

    #[test]
    fn empty_range_never_becomes_a_range_with_keys() {
        for (start, end) in [
            ("a", ""),
            ("a", "\0"),
            ("\0", "\0"),
            ("", ""),
            ("b", "a"),
            ("a", "a"),
        ] {
            let (key, range_end) = wire(Keys::range(start, end));
            assert!(
                range_end.len() > 1 && range_end <= key,
                "{start:?}..{end:?}: {key:?}, {range_end:?}"
            );
        }
    }
}
