//! Sets of field paths, like upstream's `fieldpath.Set`, and their `fieldsV1` serialization.

use std::cmp::Ordering;
use std::fmt;

use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::json::{Map, Text, Value};

/// One step of a field path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PathElement {
    pub(super) kind: ElementKind,
    /// The field name, or JSON for the other kinds.
    pub(super) text: Text,
}

/// How a path element selects a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ElementKind {
    Name,
    Keys,
    Value,
    Index,
}

impl PathElement {
    pub(super) fn new(kind: ElementKind, text: impl Into<Text>) -> Self {
        Self {
            kind,
            text: text.into(),
        }
    }

    pub(super) fn name(name: &str) -> Self {
        Self::new(ElementKind::Name, name)
    }

    /// Returns the keys of a list item, or its value under an empty name.
    fn parts(&self) -> Map {
        match (
            self.kind,
            serde_json::from_str(&self.text).unwrap_or_default(),
        ) {
            (ElementKind::Keys, Value::Object(keys)) => keys,
            (_, value) => Map::from_iter([(String::new(), value)]),
        }
    }

    /// Compares in the order of error messages, where port 80 precedes port 443.
    fn cmp_for_display(&self, other: &Self) -> Ordering {
        if self.kind != other.kind || self.kind == ElementKind::Name {
            return self.cmp(other);
        }
        let key = |element: &Self| -> Vec<_> {
            let parts = element.parts().into_iter();
            parts
                .map(|(name, value)| (name, value.as_i64(), value.to_string()))
                .collect()
        };
        key(self).cmp(&key(other))
    }
}

impl fmt::Display for PathElement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ElementKind::Name => write!(out, ".{}", self.text),
            ElementKind::Index => write!(out, "[{}]", self.text),
            ElementKind::Keys | ElementKind::Value => {
                let parts = self.parts().into_iter();
                let parts: Vec<_> = parts
                    .map(|(name, value)| format!("{name}={value}"))
                    .collect();
                write!(out, "[{}]", parts.join(","))
            }
        }
    }
}

/// A set of field paths, as a trie. A path can be a member while its children are not, and vice versa.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Set {
    pub(super) is_member: bool,
    /// Sorted, and none is empty.
    pub(super) children: Vec<(PathElement, Set)>,
}

impl Set {
    /// The empty set.
    pub(super) const EMPTY: Self = Self {
        is_member: false,
        children: Vec::new(),
    };

    /// The set of only the root path.
    pub(super) const ROOT: Self = Self {
        is_member: true,
        children: Vec::new(),
    };

    /// Returns the set of one path, given as field names.
    pub(super) fn from_names<'a>(path: impl DoubleEndedIterator<Item = &'a str>) -> Self {
        path.rfold(Self::ROOT, |set, name| Self {
            is_member: false,
            children: vec![(PathElement::name(name), set)],
        })
    }

    /// Returns the set of dotted paths such as `metadata.name`.
    pub(super) fn from_paths(paths: &[impl AsRef<str>]) -> Self {
        let mut set = Self::default();
        for path in paths {
            set.add(Self::from_names(path.as_ref().split('.')));
        }
        set
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }

    fn position(&self, kind: ElementKind, text: &str) -> Option<usize> {
        self.children
            .binary_search_by(|(element, _)| (element.kind, &*element.text).cmp(&(kind, text)))
            .ok()
    }

    pub(super) fn field(&self, name: &str) -> Option<&Self> {
        Some(&self.children[self.position(ElementKind::Name, name)?].1)
    }

    pub(super) fn get(&self, element: &PathElement) -> Option<&Self> {
        Some(&self.children[self.position(element.kind, &element.text)?].1)
    }

    /// Appends a child, unless it is empty. [`Set::sort`] must follow.
    pub(super) fn push(&mut self, element: impl FnOnce() -> PathElement, set: Self) {
        if !set.is_empty() {
            self.children.push((element(), set));
        }
    }

    /// Sorts the children, and merges those with the same path element.
    pub(super) fn sort(&mut self) {
        if self.children.is_sorted_by(|one, other| one.0 < other.0) {
            return;
        }
        self.children.sort_by(|one, other| one.0.cmp(&other.0));
        self.children.dedup_by(|later, kept| {
            let is_same = later.0 == kept.0;
            if is_same {
                kept.1.is_member |= later.1.is_member;
                kept.1.children.append(&mut later.1.children);
            }
            is_same
        });
        self.children.iter_mut().for_each(|(_, set)| set.sort());
    }

    /// Adds the members of another set.
    pub(super) fn add(&mut self, mut other: Self) {
        self.is_member |= other.is_member;
        self.children.append(&mut other.children);
        self.sort();
    }

    /// Removes the members of another set.
    pub(super) fn remove(&mut self, other: &Self) {
        self.is_member &= !other.is_member;
        self.update_children(other, Self::remove);
    }

    /// Removes the members of another set, and all their descendants.
    pub(super) fn remove_recursive(&mut self, other: &Self) {
        if other.is_member {
            *self = Self::default();
        }
        self.update_children(other, Self::remove_recursive);
    }

    fn update_children(&mut self, other: &Self, change: fn(&mut Self, &Self)) {
        if other.children.is_empty() {
            return;
        }
        self.children.retain_mut(|(element, set)| {
            if let Some(other) = other.get(element) {
                change(set, other);
            }
            !set.is_empty()
        });
    }

    /// Keeps only the ancestors and descendants of a pattern's members. `*` matches any path element.
    pub(super) fn retain_matching(&mut self, pattern: &Self) {
        if pattern.is_member {
            return;
        }
        self.children.retain_mut(|(element, set)| {
            let Some(pattern) = pattern.get(element).or(pattern.field("*")) else {
                return false;
            };
            set.retain_matching(pattern);
            !set.is_empty()
        });
    }

    /// Returns the intersection.
    pub(super) fn intersection(&self, other: &Self) -> Self {
        let mut intersection = Self {
            is_member: self.is_member && other.is_member,
            children: Vec::new(),
        };
        for (element, set) in &self.children {
            if let Some(other) = other.get(element) {
                intersection.push(|| element.clone(), set.intersection(other));
            }
        }
        intersection
    }

    /// Returns the intersection with a set in `fieldsV1` form, without building that set. Returns `None` if it is
    /// malformed.
    pub(super) fn intersect_raw(&self, json: &str) -> Option<Self> {
        if self.is_empty() {
            return Some(Self::default());
        }
        Intersection(self)
            .deserialize(&mut serde_json::Deserializer::from_str(json))
            .ok()
    }

    /// Returns whether this set has all members of another.
    pub(super) fn contains(&self, other: &Self) -> bool {
        let has = |(element, other): &(PathElement, Self)| {
            self.get(element).is_some_and(|set| set.contains(other))
        };
        (self.is_member || !other.is_member) && other.children.iter().all(has)
    }

    /// Visits the path of each member, in the order of upstream's errors.
    pub(super) fn paths(&self, path: &mut String, visit: &mut dyn FnMut(&str)) {
        let mut parts: Vec<_> = self.children.iter().collect();
        parts.sort_by(|one, other| one.0.cmp_for_display(&other.0));
        let length = path.len();
        for is_deeper in [false, true] {
            for (element, set) in &parts {
                path.push_str(&element.to_string());
                if is_deeper {
                    set.paths(path, visit);
                } else if set.is_member {
                    visit(path);
                }
                path.truncate(length);
            }
        }
    }

    /// Appends the set as `fieldsV1`.
    pub(super) fn write(&self, out: &mut String) {
        out.push('{');
        if self.is_member && !self.children.is_empty() {
            out.push_str("\".\":{},");
        }
        for (index, (element, set)) in self.children.iter().enumerate() {
            if index > 0 {
                out.push(',');
            }
            out.push_str(match element.kind {
                ElementKind::Name => "\"f:",
                ElementKind::Keys => "\"k:",
                ElementKind::Value => "\"v:",
                ElementKind::Index => "\"i:",
            });
            write_escaped(&element.text, out);
            out.push_str("\":");
            set.write(out);
        }
        out.push('}');
    }
}

/// Appends a string with JSON escapes, but without quotes.
pub(super) fn write_escaped(text: &str, out: &mut String) {
    if text
        .bytes()
        .all(|byte| byte >= b' ' && byte != b'"' && byte != b'\\')
    {
        out.push_str(text);
    } else {
        let quoted = Value::from(text).to_string();
        out.push_str(&quoted[1..quoted.len() - 1]);
    }
}

/// A key in `fieldsV1`.
enum Name {
    Dot,
    PathElement(PathElement),
    /// A future version may add other kinds of path elements.
    Unknown,
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(Name::Unknown)
    }
}

impl Visitor<'_> for Name {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a path element such as f:name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self, E> {
        let kind = match name.as_bytes() {
            [b'f', b':', ..] => return Ok(Self::PathElement(PathElement::name(&name[2..]))),
            [b'.'] => return Ok(Self::Dot),
            [b'k', b':', b'{', ..] => ElementKind::Keys,
            [b'v', b':', ..] => ElementKind::Value,
            [b'i', b':', b'0'..=b'9', ..] => ElementKind::Index,
            [other, b':', ..] if !b"ki".contains(other) => return Ok(Self::Unknown),
            _ => return Err(E::custom("not a path element")),
        };
        // Path elements are compared as strings, so they must be canonical. Most have only one possible spelling.
        let text = &name[2..];
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"{}\":-_./".contains(&byte);
        if text.bytes().all(is_plain) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
            return Ok(Self::PathElement(PathElement::new(kind, text)));
        }
        let value: Value = serde_json::from_str(text).map_err(E::custom)?;
        Ok(Self::PathElement(PathElement::new(kind, value.to_string())))
    }
}

impl<'de> Deserialize<'de> for Set {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Set {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a set of fields")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, set)) = map.next_entry::<Name, Self>()? {
            match name {
                Name::Dot => self.is_member = true,
                Name::PathElement(element) => self.children.push((element, set)),
                Name::Unknown => {}
            }
        }
        self.is_member |= self.children.is_empty();
        self.sort();
        Ok(self)
    }
}

/// Deserializes only the part of a `fieldsV1` that is also in the given set.
struct Intersection<'a>(&'a Set);

impl<'de> DeserializeSeed<'de> for Intersection<'_> {
    type Value = Set;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Set, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Intersection<'_> {
    type Value = Set;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a set of fields")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Set, A::Error> {
        let (mut intersection, mut is_leaf) = (Set::default(), true);
        while let Some(name) = map.next_key::<Name>()? {
            match name {
                Name::PathElement(element) => {
                    is_leaf = false;
                    if let Some(child) = self.0.get(&element) {
                        intersection.push(|| element, map.next_value_seed(Intersection(child))?);
                        continue;
                    }
                }
                Name::Dot => intersection.is_member = self.0.is_member,
                Name::Unknown => {}
            }
            map.next_value::<IgnoredAny>()?;
        }
        intersection.is_member |= is_leaf && self.0.is_member;
        intersection.sort();
        Ok(intersection)
    }
}
