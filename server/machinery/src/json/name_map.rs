//! A read-optimized map with string keys, used for the properties of a schema.

use std::collections::BTreeMap;

use super::Text;

/// A map sorted by name. A lookup compares integer prefixes, and usually only one full name.
#[derive(Clone, Debug)]
pub struct NameMap<T> {
    /// The first eight bytes of each name.
    prefixes: Vec<u64>,
    entries: Vec<(Text, T)>,
}

/// Returns the first eight bytes of a name as an integer that sorts like them.
fn prefix(name: &str) -> u64 {
    let bytes = name.as_bytes();
    match bytes.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => bytes
            .iter()
            .zip((0..8).rev())
            .map(|(byte, index)| u64::from(*byte) << (8 * index))
            .sum(),
    }
}

impl<T> NameMap<T> {
    /// Returns the stored name and the value for a name.
    pub fn get_key_value(&self, name: &str) -> Option<(&str, &T)> {
        let prefix = prefix(name);
        let first = self.prefixes.partition_point(|left| *left < prefix);
        let rest = &self.prefixes[first..];
        let count = match rest {
            [left, next, ..] if *left == prefix && *next == prefix => {
                rest.partition_point(|left| *left == prefix)
            }
            [left, ..] if *left == prefix => {
                let (own, value) = &self.entries[first];
                return super::are_equal(own, name).then_some((own, value));
            }
            _ => return None,
        };
        let candidates = &self.entries[first..first + count];
        let (name, value) = &candidates[candidates
            .binary_search_by(|(left, _)| left.as_str().cmp(name))
            .ok()?];
        Some((name, value))
    }

    /// Returns the value for a name.
    pub fn get(&self, name: &str) -> Option<&T> {
        self.get_key_value(name).map(|(_, value)| value)
    }

    /// Returns whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns an iterator over the entries, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.entries.iter().map(|(name, value)| (&**name, value))
    }

    /// Returns an iterator over the values.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().map(|(_, value)| value)
    }

    /// Modifies the entries and rebuilds the map.
    pub(crate) fn modify(&mut self, modify: impl FnOnce(&mut BTreeMap<Text, T>)) {
        let mut map = std::mem::take(&mut self.entries).into_iter().collect();
        modify(&mut map);
        *self = map.into_iter().collect();
    }
}

impl<T> Default for NameMap<T> {
    fn default() -> Self {
        Self::from_iter([])
    }
}

/// The names must be unique.
impl<T> FromIterator<(Text, T)> for NameMap<T> {
    fn from_iter<I: IntoIterator<Item = (Text, T)>>(entries: I) -> Self {
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by(|left, right| left.0.cmp(&right.0));
        entries.shrink_to_fit();
        Self {
            prefixes: entries.iter().map(|(name, _)| prefix(name)).collect(),
            entries,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_a_common_prefix_are_distinguished() {
        let names = [
            "containers",
            "",
            "a\0",
            "a",
            "container",
            "containerPort",
            "containe",
            "ä",
            "b",
        ];
        for count in 0..=names.len() {
            let map: NameMap<usize> = names[..count]
                .iter()
                .map(|name| (*name).into())
                .zip(0..)
                .collect();
            for (number, name) in names.iter().enumerate() {
                assert_eq!(
                    map.get(name),
                    (number < count).then_some(&number),
                    "{name:?}"
                );
            }
        }
    }
}
