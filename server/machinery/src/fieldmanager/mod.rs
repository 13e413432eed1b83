//! Field management (`metadata.managedFields`) and server-side apply.
//!
//! `managedFields` is often larger than the rest of its object, and nothing else reads it. It is therefore passed next
//! to the object as unparsed JSON, and never becomes a [`Value`].
//!
//! - this module: how an update changes `managedFields`; `apply`: server-side apply; `scale`: both through the scale
//!   subresource;
//! - `managed_fields`, `fieldpath`: the entries and their field sets;
//! - `typed`, `table`, `versions`: schema information and conversion; `walk`: compares and merges values.

mod apply;
mod fieldpath;
mod managed_fields;
mod merge;
mod scale;
mod table;

mod typed;
mod versions;
mod walk;

use std::borrow::Cow;

use fieldpath::Set;
pub use managed_fields::equal_ignoring_timestamps;
use managed_fields::{Entries, Entry, FieldsType, Operation};
pub(crate) use merge::merge_configuration;
pub use scale::{from_scale, to_scale};
use table::TABLE;
pub use table::reset_metadata;
pub use versions::Converted;
use versions::Version;
use walk::{Changes, Comparer};

use crate::budget::Lazy;
use crate::json::{Value, json};
use crate::meta::status::Status;
use crate::scheme::api_resource::ApiResource;
use crate::scheme::defaulting;

/// Fields that are never tracked in `managedFields`.
static UNTRACKED: Lazy<Set> = Lazy::new(|| {
    Set::from_paths(&[
        "apiVersion",
        "kind",
        "metadata",
        "metadata.name",
        "metadata.namespace",
        "metadata.creationTimestamp",
        "metadata.selfLink",
        "metadata.uid",
        "metadata.generation",
        "metadata.managedFields",
        "metadata.resourceVersion",
    ])
});

/// Tracks the fields of one write.
#[derive(Clone, Copy)]
pub struct FieldManager<'a> {
    /// The resource, in the version that is written.
    pub resource: &'a ApiResource,
    /// The name of the field manager.
    pub manager: &'a str,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// The time, in RFC 3339.
    pub now: &'a str,
    /// The results of the conversion webhook so far.
    pub converted: &'a [Converted],
}

/// The error of an update or an apply.
#[derive(Debug)]
pub enum FieldManagerError {
    /// The write is rejected.
    Rejected(Status),
    /// The conversion webhook must convert this object to this `apiVersion`. Call again with the result in
    /// [`FieldManager::converted`].
    NeedsConversion(Value, String),
}

/// The changes of a write, in each version that has a `managedFields` entry.
struct Differences<'a>(Vec<(Version<'a>, Changes)>);

impl Differences<'_> {
    fn for_entry(&self, entry: &Entry<'_>) -> Option<&Changes> {
        let found = self
            .0
            .iter()
            .find(|(version, _)| version.is(&entry.api_version));
        found.map(|(_, changes)| changes)
    }

    /// Parses the entries that are about to change. The current manager's entry stays unparsed if it already has all
    /// written fields.
    fn parse_fields(&self, entries: &mut Entries<'_>, current: &Entry<'_>) {
        for (version, changes) in &self.0 {
            for entry in entries
                .0
                .iter_mut()
                .filter(|entry| !entry.raw_fields.is_empty() && version.is(&entry.api_version))
            {
                let kept = if entry.identity() == current.identity() {
                    &current.fields
                } else {
                    &Set::EMPTY
                };
                if !changes.touches_only(entry.raw_fields, kept) {
                    entry.parse_fields();
                }
            }
        }
    }

    /// Removes the changed fields from the entries that manage them.
    fn remove_changed_fields(&self, entries: &mut Entries<'_>) {
        for entry in &mut entries.0 {
            if let Some(changes) = self.for_entry(entry) {
                entry.fields.remove(&changes.written);
                entry.fields.remove(&changes.removed);
            }
        }
    }
}

impl<'a> FieldManager<'a> {
    /// Returns `managedFields` after any write except an apply: the manager acquires the fields that it changed. `sent`
    /// is the `managedFields` of the request; `old` and `new` have none.
    ///
    /// # Errors
    ///
    /// Fails if the conversion webhook must be called first.
    pub fn update(
        &self,
        old: Option<&Value>,
        new: &Value,
        managed_fields: &str,
        sent: Option<&Value>,
    ) -> Result<String, FieldManagerError> {
        let sent = sent.filter(|_| self.subresource.is_empty());
        let mut entries = sent.map(Entries::from_value).unwrap_or_default();
        let is_sent = !entries.0.is_empty();
        if !is_sent && !sent.is_some_and(|sent| *sent == json!([]) || *sent == json!([{}])) {
            entries = Entries::parse_lazy(managed_fields);
        }
        // An object without `managedFields` is not tracked until its first apply.
        if entries.0.is_empty() && old.is_some() {
            return Ok(String::new());
        }
        self.reconcile_with_resource(&mut entries, is_sent);
        let entries = match old {
            Some(old) => self.track_update(old, new, entries),
            None => self.track_update(&self.empty(), new, entries),
        };
        Ok(entries?.write())
    }

    fn track_update(
        &self,
        old: &Value,
        new: &'a Value,
        mut entries: Entries<'a>,
    ) -> Result<Entries<'a>, FieldManagerError> {
        let mut current = self.entry(Operation::Update, new);
        let comparer = Comparer {
            implies_nulls: true,
            ignores_system_fields: true,
        };
        let differences = self.differences(comparer, (old, new), &current, &entries)?;
        if let Some((_, changes)) = differences.0.first() {
            current.fields = changes.written.clone();
        }
        current.fields.remove(&UNTRACKED);
        differences.parse_fields(&mut entries, &current);
        differences.remove_changed_fields(&mut entries);
        if !current.fields.is_empty() {
            if let Some(before) = entries.take(&current) {
                current.fields.add(before.fields);
                current.raw_fields = before.raw_fields;
            }
            entries.0.push(current);
        }
        entries.cap();
        Ok(entries)
    }

    /// Returns the manager's entry, without fields.
    fn entry(&self, operation: Operation, object: &'a Value) -> Entry<'a> {
        Entry {
            manager: if self.manager.is_empty() {
                "unknown"
            } else {
                self.manager
            }
            .into(),
            operation,
            api_version: object["apiVersion"].as_str().unwrap_or_default().into(),
            time: self.now.into(),
            fields_type: FieldsType::FieldsV1,
            fields: Set::default(),
            raw_fields: "",
            subresource: self.subresource.into(),
        }
    }

    /// Returns the empty object that a new object is compared with.
    fn empty(&self) -> Value {
        let mut empty =
            json!({ "apiVersion": self.resource.api_version(), "kind": self.resource.kind });
        defaulting::normalize(self.resource, &mut empty);
        empty
    }

    /// Drops the entries of versions that no longer exist, and reconciles the others with their schema.
    fn reconcile_with_resource(&self, entries: &mut Entries<'_>, is_sent: bool) {
        entries.0.retain_mut(|entry| {
            let Some(version) = self.version(&entry.api_version) else {
                return false;
            };
            // Built-in schemas do not change.
            let may_differ = is_sent || self.resource.custom.is_some();
            if may_differ && !walk::matches_schema(version.root(), entry.raw_fields) {
                entry.parse_fields();
                walk::reconcile_with_schema(version.root(), &mut entry.fields);
            }
            true
        });
    }

    /// Compares two objects in each version, starting with the written one.
    fn differences(
        &self,
        comparer: Comparer,
        (old, new): (&Value, &Value),
        current: &Entry<'_>,
        entries: &Entries<'_>,
    ) -> Result<Differences<'a>, FieldManagerError> {
        let mut differences = Differences(Vec::new());
        if old == new {
            return Ok(differences);
        }
        for entry in std::iter::once(current).chain(&entries.0) {
            if differences.for_entry(entry).is_some() {
                continue;
            }
            let Some(version) = self.version(&entry.api_version) else {
                continue;
            };
            let (old, new) = (self.convert(old, version)?, self.convert(new, version)?);
            let mut changes = match (&old, &new) {
                (Cow::Borrowed(old), Cow::Borrowed(new)) => {
                    comparer.compare_different(version.root(), Some(old), Some(new))
                }
                _ => comparer.compare(version.root(), Some(&old), Some(&new)),
            };
            // For a write to the main resource of a CRD, upstream has reset fields only for the written version.
            if self.resource.custom.is_none()
                || !self.subresource.is_empty()
                || differences.0.is_empty()
            {
                TABLE.reset(self.resource, self.subresource, &mut changes.written);
                TABLE.reset(self.resource, self.subresource, &mut changes.removed);
            }
            differences.0.push((version, changes));
        }
        Ok(differences)
    }
}
