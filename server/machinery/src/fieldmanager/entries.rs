//! The entries of `metadata.managedFields`: who owns which fields, and since when.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;

use super::set::{Set, write_escaped};
use super::text::{self, Cursor};
use crate::json::Value;

/// With more entries of updates than these, the oldest are joined.
const MOST_UPDATES: usize = 10;

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Apply,
    Update,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
pub(super) enum FieldsType {
    FieldsV1,
}

#[derive(Clone, Debug, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry<'a> {
    #[serde(borrow, default)]
    pub(super) manager: Cow<'a, str>,
    pub(super) operation: Operation,
    #[serde(borrow)]
    pub(super) api_version: Cow<'a, str>,
    /// RFC 3339 in UTC, so times are in order as text. Empty if there is none.
    #[serde(borrow, default)]
    pub(super) time: Cow<'a, str>,
    pub(super) fields_type: FieldsType,
    #[serde(default, rename = "fieldsV1")]
    pub(super) fields: Set,
    /// If not empty, the fields are still this text. Most writes change few entries, and copy the others.
    #[serde(skip)]
    pub(super) unread: &'a str,
    #[serde(borrow, default)]
    pub(super) subresource: Cow<'a, str>,
}

impl<'a> Entry<'a> {
    /// Reads what [`Entry::write`] has written between the braces, but not the fields. `None` if it is written otherwise.
    fn glance(text: &'a str) -> Option<Self> {
        let mut text = Cursor(text);
        let manager = text.field("\"manager\":")?;
        let operation = match text.field("\"operation\":")? {
            "Apply" => Operation::Apply,
            "Update" => Operation::Update,
            _ => return None,
        };
        let (api_version, time) = (text.field("\"apiVersion\":")?, text.field("\"time\":")?);
        text.eat("\"fieldsType\":\"FieldsV1\",\"fieldsV1\":")?;
        let (unread, subresource) = match text.0.strip_suffix('"') {
            Some(rest) => {
                let (rest, subresource) = rest.rsplit_once('"')?;
                (rest.strip_suffix(",\"subresource\":")?, subresource)
            }
            None => (text.0, ""),
        };
        (unread.starts_with("{\"") && unread.ends_with('}') && !subresource.contains('\\')).then(
            || Self {
                manager: manager.into(),
                operation,
                api_version: api_version.into(),
                time: time.into(),
                fields_type: FieldsType::FieldsV1,
                fields: Set::default(),
                unread,
                subresource: subresource.into(),
            },
        )
    }

    /// Reads its fields, so that they can be changed.
    pub(super) fn open(&mut self) {
        if !self.unread.is_empty() {
            self.fields =
                serde_json::from_str(std::mem::take(&mut self.unread)).unwrap_or_default();
            self.fields.is_member = false;
        }
    }

    fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.unread.is_empty()
    }

    /// What tells an entry from the others, in the order of upstream's errors. A manager has one entry for its applies in
    /// all versions.
    pub(super) fn identity(&self) -> (&str, Operation, &str, bool, &str) {
        let version = if self.operation == Operation::Update {
            &*self.api_version
        } else {
            ""
        };
        (
            &self.manager,
            self.operation,
            version,
            self.subresource.is_empty(),
            &self.subresource,
        )
    }

    /// As errors name it.
    pub(super) fn shown(&self) -> String {
        let mut text = format!("{:?}", self.manager);
        if !self.subresource.is_empty() {
            text += &format!(" with subresource {:?}", self.subresource);
        }
        if self.operation == Operation::Update {
            text += &format!(" using {}", self.api_version);
        }
        text
    }

    fn write(&self, out: &mut String) {
        fn field(name: &str, text: &str, out: &mut String) {
            if !text.is_empty() {
                out.push_str(name);
                write_escaped(text, out);
                out.push_str("\",");
            }
        }
        let operation = if self.operation == Operation::Apply {
            "Apply"
        } else {
            "Update"
        };
        out.push('{');
        field("\"manager\":\"", &self.manager, out);
        field("\"operation\":\"", operation, out);
        field("\"apiVersion\":\"", &self.api_version, out);
        field("\"time\":\"", &self.time, out);
        out.push_str("\"fieldsType\":\"FieldsV1\",\"fieldsV1\":");
        match self.unread {
            "" => self.fields.write(out),
            text => out.push_str(text),
        }
        out.push(',');
        field("\"subresource\":\"", &self.subresource, out);
        out.pop();
        out.push('}');
    }
}

/// All entries of an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Entries<'a>(pub(super) Vec<Entry<'a>>);

impl<'a> Entries<'a> {
    /// Reads JSON. As in upstream, entries that cannot be read count as none.
    pub(super) fn read(text: &'a str) -> Self {
        if text.is_empty() {
            return Self::default();
        }
        Self::checked(serde_json::from_str(text).unwrap_or_default())
    }

    /// The same, but the fields stay text until [`Entry::open`].
    pub(super) fn glance(text: &'a str) -> Self {
        let entries = text::entries(text).and_then(|all| all.map(Entry::glance).collect());
        entries.map_or_else(|| Self::read(text), Self::checked)
    }

    /// Reads the fields of all.
    pub(super) fn open(&mut self) {
        self.0.iter_mut().for_each(Entry::open);
    }

    /// Reads a tree.
    pub(super) fn of(value: &'a Value) -> Self {
        Self::checked(Vec::deserialize(value).unwrap_or_default())
    }

    fn checked(mut entries: Vec<Entry<'a>>) -> Self {
        if entries.iter().any(|entry| entry.api_version.is_empty()) {
            return Self::default();
        }
        for entry in &mut entries {
            entry.fields.is_member = false;
        }
        // If an entry is there twice, the last one counts.
        entries.reverse();
        entries.sort_by(|one, other| one.identity().cmp(&other.identity()));
        entries.dedup_by(|one, other| one.identity() == other.identity());
        Self(entries)
    }

    /// Takes out the entry with the identity of another one.
    pub(super) fn take(&mut self, like: &Entry<'_>) -> Option<Entry<'a>> {
        let place = self
            .0
            .iter()
            .position(|one| one.identity() == like.identity())?;
        Some(self.0.remove(place))
    }

    /// Joins the oldest updates of each version, until there are few enough.
    pub(super) fn cap(&mut self) {
        self.0.retain(|entry| !entry.is_empty());
        let is_update = |entry: &Entry<'_>| entry.operation == Operation::Update;
        let mut count = self.0.iter().filter(|entry| is_update(entry)).count();
        if count <= MOST_UPDATES {
            return;
        }
        self.open();
        let mut updates: Vec<_> = self.0.extract_if(.., |entry| is_update(entry)).collect();
        let is_recent =
            |entry: &Entry<'_>| entry.manager != "ancient-changes" || !entry.subresource.is_empty();
        updates.sort_by(|one, other| {
            (is_recent(one), &one.time, one.identity()).cmp(&(
                is_recent(other),
                &other.time,
                other.identity(),
            ))
        });
        let mut oldest: BTreeMap<Cow<'a, str>, Entry<'a>> = BTreeMap::new();
        for mut entry in updates {
            match oldest.get_mut(&entry.api_version) {
                _ if count <= MOST_UPDATES => self.0.push(entry),
                None => drop(oldest.insert(entry.api_version.clone(), entry)),
                Some(ancient) => {
                    ancient.manager = "ancient-changes".into();
                    ancient.subresource = "".into();
                    ancient.time = entry.time;
                    ancient.fields.below.append(&mut entry.fields.below);
                    count -= 1;
                }
            }
        }
        for mut entry in oldest.into_values() {
            entry.fields.sort();
            self.0.push(entry);
        }
    }

    /// As JSON; empty if nobody owns anything.
    pub(super) fn write(mut self) -> String {
        fn order<'e>(entry: &'e Entry<'_>) -> (Operation, [&'e str; 4]) {
            (
                entry.operation,
                [
                    &entry.time,
                    &entry.manager,
                    &entry.api_version,
                    &entry.subresource,
                ],
            )
        }
        self.0.retain(|entry| !entry.is_empty());
        self.0.sort_by(|one, other| order(one).cmp(&order(other)));
        let mut out =
            String::with_capacity(self.0.iter().map(|entry| 512 + entry.unread.len()).sum());
        for entry in &self.0 {
            out.push(if out.is_empty() { '[' } else { ',' });
            entry.write(&mut out);
        }
        if !out.is_empty() {
            out.push(']');
        }
        out
    }
}

/// Whether two lists of owners differ at most in their times.
#[must_use]
pub fn are_same(one: &str, other: &str) -> bool {
    let timeless = |text| {
        let mut entries = Entries::read(text);
        entries
            .0
            .iter_mut()
            .for_each(|entry| entry.time = "".into());
        entries
    };
    one == other || timeless(one) == timeless(other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn a_glance_sees_what_a_parser_sees_whatever_the_names_are() {
        let names = [
            "",
            "a",
            "ä",
            "},{",
            "},{\"manager\":\"",
            "}],",
            "[",
            "\"",
            "\\",
            ",\"subresource\":\"",
            ".",
        ];
        let mut glanced = 0;
        for [manager, field, subresource] in names
            .iter()
            .flat_map(|a| names.iter().flat_map(move |b| names.map(|c| [a, b, c])))
        {
            let key = format!("k:{}", json!({ "name": field }));
            let fields = json!({ "f:a": { ".": {}, (format!("f:{field}")): {}, key: { "f:b": {} } }, "f:z": {} });
            let entry = |manager: &str, operation| {
                json!({
                    "manager": manager, "operation": operation, "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields,
                    "subresource": subresource,
                })
            };
            let value = json!([entry("first", "Apply"), entry(manager, "Update")]);
            let parsed = Entries::of(&value);
            let text = parsed.clone().write();
            assert!(
                crate::fieldmanager::length(format!("{text},\"name\":[]").as_bytes())
                    .is_none_or(|length| length == text.len())
            );
            let mut seen = Entries::glance(&text);
            for (seen, parsed) in seen
                .0
                .iter()
                .zip(&parsed.0)
                .filter(|(seen, _)| !seen.unread.is_empty())
            {
                glanced += 1;
                let sets = [
                    Set::of(&["a", "z"]),
                    Set::of(&["a.none", "z.y"]),
                    Set::at(["a", field].into_iter()),
                    Set::NOTHING,
                ];
                for set in sets.iter().chain([&parsed.fields]) {
                    assert_eq!(
                        set.common_with_text(seen.unread),
                        Some(set.common(&parsed.fields)),
                        "{text}"
                    );
                }
            }
            seen.open();
            assert_eq!(seen, parsed, "{text}");
        }
        assert!(glanced > 100);
    }
}
