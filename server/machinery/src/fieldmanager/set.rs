//! Sets of fields, as trees, and their form in `fieldsV1`.

use std::cmp::Ordering;
use std::fmt;

use serde::de::{Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::text::Cursor;
use crate::json::{Map, Text, Value};

/// The way from a value to one of its parts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) by: By,
    /// The name of a field; otherwise JSON.
    pub(super) text: Text,
}

/// How a part is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum By {
    Name,
    Keys,
    Value,
    Index,
}

impl Step {
    pub(super) fn new(by: By, text: impl Into<Text>) -> Self {
        Self {
            by,
            text: text.into(),
        }
    }

    pub(super) fn name(name: &str) -> Self {
        Self::new(By::Name, name)
    }

    /// The keys of an item, or its value with an empty name.
    fn parts(&self) -> Map {
        match (
            self.by,
            serde_json::from_str(&self.text).unwrap_or_default(),
        ) {
            (By::Keys, Value::Object(keys)) => keys,
            (_, value) => Map::from_iter([(String::new(), value)]),
        }
    }

    /// The order in errors, where port 80 comes before port 443.
    fn order_for_people(&self, other: &Self) -> Ordering {
        if self.by != other.by || self.by == By::Name {
            return self.cmp(other);
        }
        let key = |step: &Self| -> Vec<_> {
            let parts = step.parts().into_iter();
            parts
                .map(|(name, value)| (name, value.as_i64(), value.to_string()))
                .collect()
        };
        key(self).cmp(&key(other))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.by {
            By::Name => write!(out, ".{}", self.text),
            By::Index => write!(out, "[{}]", self.text),
            By::Keys | By::Value => {
                let parts = self.parts().into_iter();
                let parts: Vec<_> = parts
                    .map(|(name, value)| format!("{name}={value}"))
                    .collect();
                write!(out, "[{}]", parts.join(","))
            }
        }
    }
}

/// Some places in a value. A place can be a member while those below it are not, and the other way round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Set {
    pub(super) is_member: bool,
    /// Sorted, and none of them is empty.
    pub(super) below: Vec<(Step, Set)>,
}

impl Set {
    /// No place at all.
    pub(super) const NOTHING: Self = Self {
        is_member: false,
        below: Vec::new(),
    };

    /// Only the value itself.
    pub(super) const ITSELF: Self = Self {
        is_member: true,
        below: Vec::new(),
    };

    /// One place, by the names on the way to it.
    pub(super) fn at<'a>(path: impl DoubleEndedIterator<Item = &'a str>) -> Self {
        path.rfold(Self::ITSELF, |set, name| Self {
            is_member: false,
            below: vec![(Step::name(name), set)],
        })
    }

    /// Places such as `metadata.name`.
    pub(super) fn of(paths: &[impl AsRef<str>]) -> Self {
        let mut set = Self::default();
        for path in paths {
            set.add(Self::at(path.as_ref().split('.')));
        }
        set
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.is_member && self.below.is_empty()
    }

    fn place(&self, by: By, text: &str) -> Option<usize> {
        self.below
            .binary_search_by(|(step, _)| (step.by, &*step.text).cmp(&(by, text)))
            .ok()
    }

    pub(super) fn field(&self, name: &str) -> Option<&Self> {
        Some(&self.below[self.place(By::Name, name)?].1)
    }

    pub(super) fn get(&self, step: &Step) -> Option<&Self> {
        Some(&self.below[self.place(step.by, &step.text)?].1)
    }

    /// Appends a part, unless it is empty. [`Set::sort`] must follow.
    pub(super) fn push(&mut self, step: impl FnOnce() -> Step, set: Self) {
        if !set.is_empty() {
            self.below.push((step(), set));
        }
    }

    /// Sorts the parts, and joins those with the same step.
    pub(super) fn sort(&mut self) {
        if self.below.is_sorted_by(|one, other| one.0 < other.0) {
            return;
        }
        self.below.sort_by(|one, other| one.0.cmp(&other.0));
        self.below.dedup_by(|later, kept| {
            let is_same = later.0 == kept.0;
            if is_same {
                kept.1.is_member |= later.1.is_member;
                kept.1.below.append(&mut later.1.below);
            }
            is_same
        });
        self.below.iter_mut().for_each(|(_, set)| set.sort());
    }

    /// The union.
    pub(super) fn add(&mut self, mut other: Self) {
        self.is_member |= other.is_member;
        self.below.append(&mut other.below);
        self.sort();
    }

    /// The difference.
    pub(super) fn remove(&mut self, other: &Self) {
        self.is_member &= !other.is_member;
        self.with_parts_of(other, Self::remove);
    }

    /// Removes the members of another set, with all that is below them.
    pub(super) fn cut(&mut self, other: &Self) {
        if other.is_member {
            *self = Self::default();
        }
        self.with_parts_of(other, Self::cut);
    }

    fn with_parts_of(&mut self, other: &Self, change: fn(&mut Self, &Self)) {
        if other.below.is_empty() {
            return;
        }
        self.below.retain_mut(|(step, set)| {
            if let Some(other) = other.get(step) {
                change(set, other);
            }
            !set.is_empty()
        });
    }

    /// Keeps what is on the way to the members of a pattern, or below them. `*` stands for any step.
    pub(super) fn narrow(&mut self, pattern: &Self) {
        if pattern.is_member {
            return;
        }
        self.below.retain_mut(|(step, set)| {
            let Some(pattern) = pattern.get(step).or(pattern.field("*")) else {
                return false;
            };
            set.narrow(pattern);
            !set.is_empty()
        });
    }

    /// The intersection.
    pub(super) fn common(&self, other: &Self) -> Self {
        let mut common = Self {
            is_member: self.is_member && other.is_member,
            below: Vec::new(),
        };
        for (step, set) in &self.below {
            if let Some(other) = other.get(step) {
                common.push(|| step.clone(), set.common(other));
            }
        }
        common
    }

    /// The intersection with a set that is still `fieldsV1`. It reads only what is on the way to its own members. `None` if
    /// only a parser can tell.
    pub(super) fn common_with_text(&self, text: &str) -> Option<Self> {
        self.common_at(&mut Cursor(text), true)
    }

    /// If `is_last`, nobody reads on, so the cursor may stay anywhere.
    fn common_at(&self, text: &mut Cursor<'_>, is_last: bool) -> Option<Self> {
        let (mut common, mut is_leaf, mut missing) = (Self::default(), true, self.below.len());
        text.eat("{")?;
        while text.eat("}").is_none() {
            if is_last && missing == 0 && common.is_member == self.is_member {
                break;
            }
            text.eat(",");
            let quoted = text.string()?;
            text.eat(":")?;
            let place = match quoted.as_bytes() {
                b"\".\"" => {
                    common.is_member = self.is_member;
                    None
                }
                [b'"', b'f', b':', name @ .., b'"'] if !name.contains(&b'\\') => {
                    is_leaf = false;
                    let name = &quoted[3..quoted.len() - 1];
                    // Names are written in their order, so none of the wanted ones can follow.
                    let is_passed =
                        |(last, _): &(Step, Self)| last.by == By::Name && *last.text < *name;
                    if is_last && self.below.last().is_some_and(is_passed) {
                        break;
                    }
                    self.place(By::Name, name)
                }
                _ => {
                    let Name::Step(step) = serde_json::from_str(quoted).ok()? else {
                        return None;
                    };
                    is_leaf = false;
                    self.place(step.by, &step.text)
                }
            };
            let Some((step, wanted)) = place.map(|place| &self.below[place]) else {
                text.skip_object()?;
                continue;
            };
            missing = missing.checked_sub(1)?;
            let is_done = is_last && missing == 0 && common.is_member == self.is_member;
            common.push(|| step.clone(), wanted.common_at(text, is_done)?);
            if is_done {
                break;
            }
        }
        common.is_member |= is_leaf && self.is_member;
        common.sort();
        Some(common)
    }

    /// Whether it has all members of another set.
    pub(super) fn contains(&self, other: &Self) -> bool {
        let has =
            |(step, other): &(Step, Self)| self.get(step).is_some_and(|set| set.contains(other));
        (self.is_member || !other.is_member) && other.below.iter().all(has)
    }

    /// Shows the path of each member, in the order of upstream's errors.
    pub(super) fn paths(&self, path: &mut String, show: &mut dyn FnMut(&str)) {
        let mut parts: Vec<_> = self.below.iter().collect();
        parts.sort_by(|one, other| one.0.order_for_people(&other.0));
        let length = path.len();
        for is_deeper in [false, true] {
            for (step, set) in &parts {
                path.push_str(&step.to_string());
                if is_deeper {
                    set.paths(path, show);
                } else if set.is_member {
                    show(path);
                }
                path.truncate(length);
            }
        }
    }

    /// Appends it as `fieldsV1`.
    pub(super) fn write(&self, out: &mut String) {
        out.push('{');
        if self.is_member && !self.below.is_empty() {
            out.push_str("\".\":{},");
        }
        for (number, (step, set)) in self.below.iter().enumerate() {
            if number > 0 {
                out.push(',');
            }
            out.push_str(match step.by {
                By::Name => "\"f:",
                By::Keys => "\"k:",
                By::Value => "\"v:",
                By::Index => "\"i:",
            });
            write_escaped(&step.text, out);
            out.push_str("\":");
            set.write(out);
        }
        out.push('}');
    }
}

/// Appends text as the inside of a string of JSON.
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

/// A name in `fieldsV1`.
enum Name {
    Itself,
    Step(Step),
    /// A later version may have other kinds of steps.
    Unknown,
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_str(Name::Unknown)
    }
}

impl Visitor<'_> for Name {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a step such as f:name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self, E> {
        let by = match name.as_bytes() {
            [b'f', b':', ..] => return Ok(Self::Step(Step::name(&name[2..]))),
            [b'.'] => return Ok(Self::Itself),
            [b'k', b':', b'{', ..] => By::Keys,
            [b'v', b':', ..] => By::Value,
            [b'i', b':', b'0'..=b'9', ..] => By::Index,
            [other, b':', ..] if !b"ki".contains(other) => return Ok(Self::Unknown),
            _ => return Err(E::custom("not a step")),
        };
        // Steps are compared as text, so each has only one spelling. Most cannot have another one.
        let text = &name[2..];
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"{}\":-_./".contains(&byte);
        if text.bytes().all(is_plain) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
            return Ok(Self::Step(Step::new(by, text)));
        }
        let value: Value = serde_json::from_str(text).map_err(E::custom)?;
        Ok(Self::Step(Step::new(by, value.to_string())))
    }
}

impl<'de> Deserialize<'de> for Set {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_map(Self::default())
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
                Name::Itself => self.is_member = true,
                Name::Step(step) => self.below.push((step, set)),
                Name::Unknown => {}
            }
        }
        self.is_member |= self.below.is_empty();
        self.sort();
        Ok(self)
    }
}
