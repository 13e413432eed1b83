//! The fields of an object, in the order of their names.

use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::hash::{Hash, Hasher};
use std::{fmt, ops, slice, vec};

use super::{Text, Value};

/// With more fields than these, a map becomes a tree. In a list, a client could make each of a million inserts move all others.
pub(super) const FEW: usize = 32;

/// The fields of an object, in the order of their names.
#[derive(Clone)]
pub struct Map(Fields);

type Fields = Either<Vec<(Text, Value)>, Box<BTreeMap<Text, Value>>>;

#[derive(Clone)]
enum Either<F, M> {
    Few(F),
    Many(M),
}

use Either::{Few, Many};

/// The order of names. The first byte mostly decides, without a call.
#[inline]
fn order(one: &str, other: &str) -> Ordering {
    let first = |name: &str| name.as_bytes().first().copied();
    first(one).cmp(&first(other)).then_with(|| one.cmp(other))
}

/// Whether two texts are equal. Short ones are compared as a few numbers, without a call.
#[inline]
pub(crate) fn are_equal(one: &str, other: &str) -> bool {
    #[inline]
    fn by_ends<const N: usize>(one: &[u8], other: &[u8]) -> bool {
        one.first_chunk::<N>() == other.first_chunk() && one.last_chunk::<N>() == other.last_chunk()
    }
    let (one, other) = (one.as_bytes(), other.as_bytes());
    one.len() == other.len()
        && match one.len() {
            1 => by_ends::<1>(one, other),
            2..4 => by_ends::<2>(one, other),
            4..8 => by_ends::<4>(one, other),
            8..16 => by_ends::<8>(one, other),
            16..=32 => by_ends::<16>(one, other),
            _ => one == other,
        }
}

/// Where a name is.
#[inline]
fn find(fields: &[(Text, Value)], name: &str) -> Option<usize> {
    fields.iter().position(|(one, _)| are_equal(one, name))
}

/// Where a name is, or else where it belongs. Names mostly come in order, so the search begins at the end.
fn place(fields: &[(Text, Value)], name: &str) -> Result<usize, usize> {
    for (place, (one, _)) in fields.iter().enumerate().rev() {
        match order(one, name) {
            Ordering::Less => return Err(place + 1),
            Ordering::Equal => return Ok(place),
            Ordering::Greater => {}
        }
    }
    Err(0)
}

impl Map {
    /// A map without fields.
    pub const fn new() -> Self {
        Self(Few(Vec::new()))
    }

    /// How many fields it has.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Few(fields) => fields.len(),
            Many(fields) => fields.len(),
        }
    }

    /// Whether it has no fields.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A field, with the map's own copy of its name.
    #[inline]
    pub fn get_key_value(&self, name: &str) -> Option<(&Text, &Value)> {
        match &self.0 {
            Few(fields) => find(fields, name).map(|place| (&fields[place].0, &fields[place].1)),
            Many(fields) => fields.get_key_value(name),
        }
    }

    /// The value of a field.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.get_key_value(name).map(|(_, value)| value)
    }

    /// The value of a field.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Value> {
        match &mut self.0 {
            Few(fields) => find(fields, name).map(|place| &mut fields[place].1),
            Many(fields) => fields.get_mut(name),
        }
    }

    /// Whether it has a field.
    #[inline]
    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Sets a field, and returns its former value.
    #[inline]
    pub fn insert(&mut self, name: impl Into<Text>, value: Value) -> Option<Value> {
        self.set(name.into(), value)
    }

    fn set(&mut self, name: Text, value: Value) -> Option<Value> {
        match self.with_room() {
            Few(fields) => match place(fields, &name) {
                Ok(place) => Some(std::mem::replace(&mut fields[place].1, value)),
                Err(place) => {
                    fields.insert(place, (name, value));
                    None
                }
            },
            Many(fields) => fields.insert(name, value),
        }
    }

    /// A field that may be missing.
    pub fn entry(&mut self, name: impl Into<Text>) -> Entry<'_> {
        Entry(self, name.into())
    }

    /// The fields, in a form that takes one more.
    fn with_room(&mut self) -> &mut Fields {
        match &mut self.0 {
            Few(fields) if fields.len() >= FEW => {
                self.0 = Many(Box::new(fields.drain(..).collect()))
            }
            // Most objects have up to four fields, and most others up to twelve.
            Few(fields) if fields.len() == 4 => fields.reserve_exact(8),
            _ => {}
        }
        &mut self.0
    }

    /// Takes a field out.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        match &mut self.0 {
            Few(fields) => find(fields, name).map(|place| fields.remove(place).1),
            Many(fields) => fields.remove(name),
        }
    }

    /// Removes the fields of which `keeps` says no.
    pub fn retain(&mut self, mut keeps: impl FnMut(&Text, &mut Value) -> bool) {
        match &mut self.0 {
            Few(fields) => fields.retain_mut(|(name, value)| keeps(name, value)),
            Many(fields) => fields.retain(keeps),
        }
    }

    /// Removes all fields.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// All names with their values.
    #[inline]
    pub fn iter(&self) -> Iter<'_> {
        Iter(match &self.0 {
            Few(fields) => Few(fields.iter()),
            Many(fields) => Many(fields.iter()),
        })
    }

    /// All names with their values.
    pub fn iter_mut(&mut self) -> IterMut<'_> {
        IterMut(match &mut self.0 {
            Few(fields) => Few(fields.iter_mut()),
            Many(fields) => Many(fields.iter_mut()),
        })
    }

    /// All names.
    pub fn keys(&self) -> impl Iterator<Item = &Text> {
        self.iter().map(|(name, _)| name)
    }

    /// All values.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.iter().map(|(_, value)| value)
    }

    /// All values.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        self.iter_mut().map(|(_, value)| value)
    }
}

/// A field that may be missing.
pub struct Entry<'a>(&'a mut Map, Text);

impl<'a> Entry<'a> {
    /// Its value, which is this one if it was missing.
    pub fn or_insert(self, value: Value) -> &'a mut Value {
        self.or_insert_with(|| value)
    }

    /// Its value, which is made if it was missing.
    pub fn or_insert_with(self, make: impl FnOnce() -> Value) -> &'a mut Value {
        let Self(map, name) = self;
        match map.with_room() {
            Few(fields) => {
                let place = place(fields, &name).unwrap_or_else(|place| {
                    fields.insert(place, (name, make()));
                    place
                });
                &mut fields[place].1
            }
            Many(fields) => fields.entry(name).or_insert_with(make),
        }
    }
}

/// Defines an iterator over both forms of a map.
macro_rules! iterator {
    ($name:ident $(<$life:lifetime>)?, $few:ty, $many:ty, $item:ty, $pair:expr) => {
        /// The names and values of a map.
        pub struct $name $(<$life>)? (Either<$few, $many>);

        impl $(<$life>)? Iterator for $name $(<$life>)? {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                match &mut self.0 {
                    Few(fields) => fields.next().map($pair),
                    Many(fields) => fields.next(),
                }
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                match &self.0 {
                    Few(fields) => fields.size_hint(),
                    Many(fields) => fields.size_hint(),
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
            Few(fields) => Few(fields.into_iter()),
            Many(fields) => Many(fields.into_iter()),
        })
    }
}

/// If a name comes twice, the last value counts.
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

/// A field, which must be there.
impl ops::Index<&str> for Map {
    type Output = Value;

    fn index(&self, name: &str) -> &Value {
        self.get(name).expect("the field is there")
    }
}

impl Default for Map {
    fn default() -> Self {
        Self::new()
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Few(one), Few(other)) => {
                let mut pairs = one.iter().zip(other);
                one.len() == other.len()
                    && pairs.all(|(one, other)| are_equal(&one.0, &other.0) && one.1 == other.1)
            }
            // A map that has lost fields is still a tree.
            _ => self.len() == other.len() && self.iter().eq(other),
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
