//! The entries of `metadata.managedFields`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::fieldpath::{Set, write_escaped};
use crate::json::Value;

/// With more `Update` entries than this, the oldest are merged.
const MAX_UPDATE_MANAGERS: usize = 10;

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
    /// RFC 3339 in UTC, so times sort as strings. Empty if there is none.
    #[serde(borrow, default)]
    pub(super) time: Cow<'a, str>,
    pub(super) fields_type: FieldsType,
    #[serde(default, rename = "fieldsV1")]
    pub(super) fields: Set,
    /// The unparsed `fieldsV1`, or empty once it is parsed. Most writes change few entries, and copy the others.
    #[serde(skip)]
    pub(super) raw_fields: &'a str,
    #[serde(borrow, default)]
    pub(super) subresource: Cow<'a, str>,
}

/// An [`Entry`] whose `fieldsV1` is not parsed.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawEntry<'a> {
    #[serde(borrow, default)]
    manager: Cow<'a, str>,
    operation: Operation,
    #[serde(borrow)]
    api_version: Cow<'a, str>,
    #[serde(borrow, default)]
    time: Cow<'a, str>,
    fields_type: FieldsType,
    #[serde(borrow)]
    fields_v1: &'a RawValue,
    #[serde(borrow, default)]
    subresource: Cow<'a, str>,
}

impl<'a> RawEntry<'a> {
    /// Returns `None` unless `fieldsV1` is a compact, non-empty object.
    fn into_entry(self) -> Option<Entry<'a>> {
        let raw_fields = self.fields_v1.get();
        raw_fields.starts_with("{\"").then(|| Entry {
            manager: self.manager,
            operation: self.operation,
            api_version: self.api_version,
            time: self.time,
            fields_type: self.fields_type,
            fields: Set::default(),
            raw_fields,
            subresource: self.subresource,
        })
    }
}

impl Entry<'_> {
    /// Parses `fieldsV1`, so that the fields can be modified.
    pub(super) fn parse_fields(&mut self) {
        if !self.raw_fields.is_empty() {
            self.fields =
                serde_json::from_str(std::mem::take(&mut self.raw_fields)).unwrap_or_default();
            self.fields.is_member = false;
        }
    }

    fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.raw_fields.is_empty()
    }

    /// Returns what identifies an entry, in the order of upstream's errors. A manager has one `Apply` entry for all
    /// versions.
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

    /// Describes the manager as conflict errors do.
    pub(super) fn describe(&self) -> String {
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
        match self.raw_fields {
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
    /// Parses JSON. As in upstream, malformed entries are treated as no entries.
    pub(super) fn parse(text: &'a str) -> Self {
        if text.is_empty() {
            return Self::default();
        }
        Self::normalize(serde_json::from_str(text).unwrap_or_default())
    }

    /// Like [`Entries::read`], but leaves each `fieldsV1` unparsed until [`Entry::parse_fields`].
    pub(super) fn parse_lazy(json: &'a str) -> Self {
        if json.is_empty() {
            return Self::default();
        }
        let entries = serde_json::from_str::<Vec<RawEntry<'a>>>(json).ok();
        let entries =
            entries.and_then(|entries| entries.into_iter().map(RawEntry::into_entry).collect());
        entries.map_or_else(|| Self::parse(json), Self::normalize)
    }

    /// Parses the fields of all entries.
    pub(super) fn parse_fields(&mut self) {
        self.0.iter_mut().for_each(Entry::parse_fields);
    }

    /// Deserializes the entries from a value.
    pub(super) fn from_value(value: &'a Value) -> Self {
        Self::normalize(Vec::deserialize(value).unwrap_or_default())
    }

    fn normalize(mut entries: Vec<Entry<'a>>) -> Self {
        if entries.iter().any(|entry| entry.api_version.is_empty()) {
            return Self::default();
        }
        for entry in &mut entries {
            entry.fields.is_member = false;
        }
        // If an entry occurs twice, the last one wins.
        entries.reverse();
        entries.sort_by(|one, other| one.identity().cmp(&other.identity()));
        entries.dedup_by(|one, other| one.identity() == other.identity());
        Self(entries)
    }

    /// Removes and returns the entry with the same identity as `like`.
    pub(super) fn take(&mut self, like: &Entry<'_>) -> Option<Entry<'a>> {
        let index = self
            .0
            .iter()
            .position(|one| one.identity() == like.identity())?;
        Some(self.0.remove(index))
    }

    /// Merges the oldest `Update` entries of each version until the limit is met.
    pub(super) fn cap(&mut self) {
        self.0.retain(|entry| !entry.is_empty());
        let is_update = |entry: &Entry<'_>| entry.operation == Operation::Update;
        let mut count = self.0.iter().filter(|entry| is_update(entry)).count();
        if count <= MAX_UPDATE_MANAGERS {
            return;
        }
        self.parse_fields();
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
                _ if count <= MAX_UPDATE_MANAGERS => self.0.push(entry),
                None => drop(oldest.insert(entry.api_version.clone(), entry)),
                Some(ancient) => {
                    ancient.manager = "ancient-changes".into();
                    ancient.subresource = "".into();
                    ancient.time = entry.time;
                    ancient.fields.children.append(&mut entry.fields.children);
                    count -= 1;
                }
            }
        }
        for mut entry in oldest.into_values() {
            entry.fields.sort();
            self.0.push(entry);
        }
    }

    /// Serializes the entries as JSON; empty if no field is managed.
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
        let mut out = String::with_capacity(
            self.0
                .iter()
                .map(|entry| 512 + entry.raw_fields.len())
                .sum(),
        );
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

/// Returns whether two `managedFields` are equal, ignoring their timestamps.
#[must_use]
pub fn equal_ignoring_timestamps(one: &str, other: &str) -> bool {
    let without_timestamps = |text| {
        let mut entries = Entries::parse(text);
        entries
            .0
            .iter_mut()
            .for_each(|entry| entry.time = "".into());
        entries
    };
    one == other || without_timestamps(one) == without_timestamps(other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn lazy_and_eager_parsing_agree_for_unusual_names() {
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
        let mut unparsed = 0;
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
            let parsed = Entries::from_value(&value);
            let text = parsed.clone().write();

            let mut lazy = Entries::parse_lazy(&text);
            for (lazy, parsed) in lazy
                .0
                .iter()
                .zip(&parsed.0)
                .filter(|(lazy, _)| !lazy.raw_fields.is_empty())
            {
                unparsed += 1;
                let sets = [
                    Set::from_paths(&["a", "z"]),
                    Set::from_paths(&["a.none", "z.y"]),
                    Set::from_names(["a", field].into_iter()),
                    Set::EMPTY,
                ];
                for set in sets.iter().chain([&parsed.fields]) {
                    assert_eq!(
                        set.intersect_raw(lazy.raw_fields),
                        Some(set.intersection(&parsed.fields)),
                        "{text}"
                    );
                }
            }
            lazy.parse_fields();
            assert_eq!(lazy, parsed, "{text}");
        }
        assert!(unparsed > 100);
    }
}
