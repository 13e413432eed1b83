//! A map by names that is built once and asked very often, as the fields of a schema are.

use std::collections::BTreeMap;

use super::Text;

/// Values in the order of their names. A search compares numbers, and mostly only one name.
#[derive(Clone, Debug)]
pub struct ByName<T> {
    /// The first eight bytes of each name.
    heads: Vec<u64>,
    entries: Vec<(Text, T)>,
}

/// A number that has the order of names, as far as eight bytes tell it.
fn head(name: &str) -> u64 {
    let bytes = name.as_bytes();
    match bytes.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => bytes
            .iter()
            .zip((0..8).rev())
            .map(|(byte, place)| u64::from(*byte) << (8 * place))
            .sum(),
    }
}

impl<T> ByName<T> {
    /// The value of a name, and the map's own copy of the name.
    pub fn get_key_value(&self, name: &str) -> Option<(&str, &T)> {
        let head = head(name);
        let first = self.heads.partition_point(|one| *one < head);
        let rest = &self.heads[first..];
        let count = match rest {
            [one, next, ..] if *one == head && *next == head => {
                rest.partition_point(|one| *one == head)
            }
            [one, ..] if *one == head => {
                let (own, value) = &self.entries[first];
                return super::are_equal(own, name).then_some((own, value));
            }
            _ => return None,
        };
        let alike = &self.entries[first..first + count];
        let (name, value) = &alike[alike
            .binary_search_by(|(one, _)| one.as_str().cmp(name))
            .ok()?];
        Some((name, value))
    }

    /// The value of a name.
    pub fn get(&self, name: &str) -> Option<&T> {
        self.get_key_value(name).map(|(_, value)| value)
    }

    /// Whether it has no names.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// All names with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.entries.iter().map(|(name, value)| (&**name, value))
    }

    /// All values.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().map(|(_, value)| value)
    }

    /// Changes it, and builds it anew.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut BTreeMap<Text, T>)) {
        let mut map = std::mem::take(&mut self.entries).into_iter().collect();
        change(&mut map);
        *self = map.into_iter().collect();
    }
}

impl<T> Default for ByName<T> {
    fn default() -> Self {
        Self::from_iter([])
    }
}

/// Each name must come only once.
impl<T> FromIterator<(Text, T)> for ByName<T> {
    fn from_iter<I: IntoIterator<Item = (Text, T)>>(entries: I) -> Self {
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by(|one, other| one.0.cmp(&other.0));
        entries.shrink_to_fit();
        Self {
            heads: entries.iter().map(|(name, _)| head(name)).collect(),
            entries,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_the_same_beginning_are_told_apart() {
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
            let map: ByName<usize> = names[..count]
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
