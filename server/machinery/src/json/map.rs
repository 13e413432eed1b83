//! A JSON object, sorted by key.

use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::hash::{Hash, Hasher};
use std::{fmt, ops, slice, vec};

use super::{Text, Value};
use crate::budget;

/// The maximum length of the `Vec` representation; larger maps become a B-tree. Otherwise a client could make each of a
/// million inserts shift all other entries.
pub(super) const MAX_SMALL_LEN: usize = 32;

const ENTRY_BYTES: usize = size_of::<(Text, Value)>();

/// A JSON object, sorted by key.
pub struct Map(Fields);

impl Clone for Map {
    fn clone(&self) -> Self {
        budget::charge_bytes(self.keys().map(|name| ENTRY_BYTES + name.len()).sum());
        Self(self.0.clone())
    }
}

type Fields = Either<Vec<(Text, Value)>, Box<BTreeMap<Text, Value>>>;

#[derive(Clone)]
enum Either<F, M> {
    Small(F),
    Large(M),
}

use Either::{Large, Small};

/// Compares keys. The first byte usually decides, which avoids a call to `memcmp`.
#[inline]
fn order(left: &str, right: &str) -> Ordering {
    let first = |name: &str| name.as_bytes().first().copied();
    first(left).cmp(&first(right)).then_with(|| left.cmp(right))
}

/// Compares strings for equality. Short ones are compared as integers, which avoids a call to `memcmp`.
#[inline]
pub(crate) fn are_equal(left: &str, right: &str) -> bool {
    #[inline]
    fn by_ends<const N: usize>(left: &[u8], right: &[u8]) -> bool {
        left.first_chunk::<N>() == right.first_chunk()
            && left.last_chunk::<N>() == right.last_chunk()
    }
    let (left, right) = (left.as_bytes(), right.as_bytes());
    left.len() == right.len()
        && match left.len() {
            1 => by_ends::<1>(left, right),
            2..4 => by_ends::<2>(left, right),
            4..8 => by_ends::<4>(left, right),
            8..16 => by_ends::<8>(left, right),
            16..=32 => by_ends::<16>(left, right),
            _ => left == right,
        }
}

/// Returns the index of a key.
#[inline]
fn find(fields: &[(Text, Value)], name: &str) -> Option<usize> {
    fields.iter().position(|(left, _)| are_equal(left, name))
}

/// Returns the index of a key, or else its insertion point. Keys usually arrive in order, so this searches from the
/// end.
fn index(fields: &[(Text, Value)], name: &str) -> Result<usize, usize> {
    for (index, (left, _)) in fields.iter().enumerate().rev() {
        match order(left, name) {
            Ordering::Less => return Err(index + 1),
            Ordering::Equal => return Ok(index),
            Ordering::Greater => {}
        }
    }
    Err(0)
}

impl Map {
    /// Creates an empty map.
    pub const fn new() -> Self {
        Self(Small(Vec::new()))
    }

    /// Returns the number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Small(fields) => fields.len(),
            Large(fields) => fields.len(),
        }
    }

    /// Returns whether the map is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the stored key and the value for a key.
    #[inline]
    pub fn get_key_value(&self, name: &str) -> Option<(&Text, &Value)> {
        match &self.0 {
            Small(fields) => find(fields, name).map(|index| (&fields[index].0, &fields[index].1)),
            Large(fields) => fields.get_key_value(name),
        }
    }

    /// Returns the value for a key.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.get_key_value(name).map(|(_, value)| value)
    }

    /// Returns a mutable reference to the value for a key.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Value> {
        match &mut self.0 {
            Small(fields) => find(fields, name).map(|index| &mut fields[index].1),
            Large(fields) => fields.get_mut(name),
        }
    }

    /// Returns whether the map contains a key.
    #[inline]
    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Inserts an entry and returns the previous value.
    #[inline]
    pub fn insert(&mut self, name: impl Into<Text>, value: Value) -> Option<Value> {
        self.set(name.into(), value)
    }

    fn set(&mut self, name: Text, value: Value) -> Option<Value> {
        match self.reserve_one(&name) {
            Small(fields) => match index(fields, &name) {
                Ok(index) => Some(std::mem::replace(&mut fields[index].1, value)),
                Err(index) => {
                    fields.insert(index, (name, value));
                    None
                }
            },
            Large(fields) => fields.insert(name, value),
        }
    }

    /// Returns the entry for a key, which may be vacant.
    pub fn entry(&mut self, name: impl Into<Text>) -> Entry<'_> {
        Entry(self, name.into())
    }

    /// Returns the storage, prepared for one more entry.
    fn reserve_one(&mut self, name: &str) -> &mut Fields {
        // A map that grows has spare capacity.
        budget::charge_bytes(2 * ENTRY_BYTES + name.len());
        match &mut self.0 {
            Small(fields) if fields.len() >= MAX_SMALL_LEN => {
                self.0 = Large(Box::new(fields.drain(..).collect()))
            }
            // Most objects have up to four fields, and most others up to twelve.
            Small(fields) if fields.len() == 4 => fields.reserve_exact(8),
            _ => {}
        }
        &mut self.0
    }

    /// Removes an entry and returns its value.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        match &mut self.0 {
            Small(fields) => find(fields, name).map(|index| fields.remove(index).1),
            Large(fields) => fields.remove(name),
        }
    }

    /// Retains only the entries for which the predicate returns true.
    pub fn retain(&mut self, mut predicate: impl FnMut(&Text, &mut Value) -> bool) {
        match &mut self.0 {
            Small(fields) => fields.retain_mut(|(name, value)| predicate(name, value)),
            Large(fields) => fields.retain(predicate),
        }
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Returns an iterator over the entries.
    #[inline]
    pub fn iter(&self) -> Iter<'_> {
        Iter(match &self.0 {
            Small(fields) => Small(fields.iter()),
            Large(fields) => Large(fields.iter()),
        })
    }

    /// Returns an iterator over the entries, with mutable values.
    pub fn iter_mut(&mut self) -> IterMut<'_> {
        IterMut(match &mut self.0 {
            Small(fields) => Small(fields.iter_mut()),
            Large(fields) => Large(fields.iter_mut()),
        })
    }

    /// Returns an iterator over the keys.
    pub fn keys(&self) -> impl Iterator<Item = &Text> {
        self.iter().map(|(name, _)| name)
    }

    /// Returns an iterator over the values.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns an iterator over mutable references to the values.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        self.iter_mut().map(|(_, value)| value)
    }
}

/// An entry of a [`Map`], which may be vacant.
pub struct Entry<'a>(&'a mut Map, Text);

impl<'a> Entry<'a> {
    /// Inserts `value` if the entry is vacant, and returns the entry's value.
    pub fn or_insert(self, value: Value) -> &'a mut Value {
        self.or_insert_with(|| value)
    }

    /// Inserts the result of the closure if the entry is vacant, and returns the entry's value.
    pub fn or_insert_with(self, default: impl FnOnce() -> Value) -> &'a mut Value {
        let Self(map, name) = self;
        match map.reserve_one(&name) {
            Small(fields) => {
                let index = index(fields, &name).unwrap_or_else(|index| {
                    fields.insert(index, (name, default()));
                    index
                });
                &mut fields[index].1
            }
            Large(fields) => fields.entry(name).or_insert_with(default),
        }
    }
}

/// Defines an iterator over both representations of a map.
macro_rules! iterator {
    ($name:ident $(<$life:lifetime>)?, $few:ty, $many:ty, $item:ty, $pair:expr) => {
        /// An iterator over the entries of a map.
        pub struct $name $(<$life>)? (Either<$few, $many>);

        impl $(<$life>)? Iterator for $name $(<$life>)? {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                match &mut self.0 {
                    Small(fields) => fields.next().map($pair),
                    Large(fields) => fields.next(),
                }
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                match &self.0 {
                    Small(fields) => fields.size_hint(),
                    Large(fields) => fields.size_hint(),
                }
            }
        }
    };
}

iterator!(
    Iter<'a>,
    slice::Iter<'a, (Text, Value)>,
    btree_map::Iter<'a, Text, Value>,
    (&'a Text, &'a Value),
    |(name, value)| (name, value)
);
iterator!(
    IterMut<'a>,
    slice::IterMut<'a, (Text, Value)>,
    btree_map::IterMut<'a, Text, Value>,
    (&'a Text, &'a mut Value),
    |(name, value)| (&*name, value)
);
iterator!(
    IntoIter,
    vec::IntoIter<(Text, Value)>,
    btree_map::IntoIter<Text, Value>,
    (Text, Value),
    std::convert::identity
);

impl<'a> IntoIterator for &'a Map {
    type Item = (&'a Text, &'a Value);
    type IntoIter = Iter<'a>;

    #[inline]
    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl<'a> IntoIterator for &'a mut Map {
    type Item = (&'a Text, &'a mut Value);
    type IntoIter = IterMut<'a>;

    fn into_iter(self) -> IterMut<'a> {
        self.iter_mut()
    }
}

impl IntoIterator for Map {
    type Item = (Text, Value);
    type IntoIter = IntoIter;

    fn into_iter(self) -> IntoIter {
        IntoIter(match self.0 {
            Small(fields) => Small(fields.into_iter()),
            Large(fields) => Large(fields.into_iter()),
        })
    }
}

/// If a key is repeated, the last value wins.
impl<N: Into<Text>> Extend<(N, Value)> for Map {
    fn extend<I: IntoIterator<Item = (N, Value)>>(&mut self, fields: I) {
        for (name, value) in fields {
            self.insert(name, value);
        }
    }
}

impl<N: Into<Text>> FromIterator<(N, Value)> for Map {
    fn from_iter<I: IntoIterator<Item = (N, Value)>>(fields: I) -> Self {
        let mut map = Self::new();
        map.extend(fields);
        map
    }
}

/// Panics if the key is missing.
impl ops::Index<&str> for Map {
    type Output = Value;

    fn index(&self, name: &str) -> &Value {
        self.get(name).expect("the key exists")
    }
}

impl Default for Map {
    fn default() -> Self {
        Self::new()
    }
}

impl PartialEq for Map {
    fn eq(&self, right: &Self) -> bool {
        match (&self.0, &right.0) {
            (Small(left), Small(right)) => {
                let mut pairs = left.iter().zip(right);
                left.len() == right.len()
                    && pairs.all(|(left, right)| are_equal(&left.0, &right.0) && left.1 == right.1)
            }
            // A map that has shrunk remains a B-tree.
            _ => self.len() == right.len() && self.iter().eq(right),
        }
    }
}

impl Eq for Map {}

impl Hash for Map {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len());
        self.iter().for_each(|field| field.hash(state));
    }
}

impl fmt::Debug for Map {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map().entries(self).finish()
    }
}
