//! Who owns which field of an object (`metadata.managedFields`), and server-side apply.
//!
//! Owners are often larger than their object, and nothing else looks into them. So they are passed beside the object, as
//! JSON text, and never become a tree.
//!
//! - here: what an update does to the owners; `apply`: what an apply does to object and owners; `scale`: the same through
//!   that subresource;
//! - `entries`, `set`: the owners and their fields; `text` looks into them without a parser;
//! - `typed`, `table`, `versions`: what is known of kinds; `walk`: compares and merges values.

mod apply;
mod entries;
mod scale;
mod set;
mod table;
mod text;
mod typed;
mod versions;
mod walk;

use std::borrow::Cow;
use std::sync::LazyLock;

pub use entries::are_same;
use entries::{Entries, Entry, FieldsType, Operation};
pub use scale::{from_scale, to_scale};
use set::Set;
use table::TABLE;
pub use table::reset_metadata;
pub use text::length;
pub use versions::Converted;
use versions::Version;
use walk::{Changes, Comparer};

use crate::json::{Value, json};
use crate::meta::status::Status;
use crate::scheme::defaulting;
use crate::scheme::kind::Kind;

/// Fields that nobody owns.
static UNOWNED: LazyLock<Set> = LazyLock::new(|| {
    Set::of(&[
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

/// Somebody who writes an object.
#[derive(Clone, Copy)]
pub struct Writer<'a> {
    /// The kind, in the version that is written.
    pub kind: &'a Kind,
    /// The name under which the writer owns fields.
    pub manager: &'a str,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// The time, in RFC 3339.
    pub now: &'a str,
    /// What the kind's webhook has converted so far.
    pub converted: &'a [Converted],
}

/// Why there is no result.
#[derive(Debug)]
pub enum Halt {
    /// The write is refused.
    Refused(Status),
    /// A webhook must convert this object to this `apiVersion`. Call again with its answer in [`Writer::converted`].
    Convert(Value, String),
}

/// What has changed, in each version that has an owner.
struct Differences<'a>(Vec<(Version<'a>, Changes)>);

impl Differences<'_> {
    fn seen_by(&self, entry: &Entry<'_>) -> Option<&Changes> {
        let found = self
            .0
            .iter()
            .find(|(version, _)| version.is(&entry.api_version));
        found.map(|(_, changes)| changes)
    }

    /// Opens the entries that are about to change. That of the writer stays as it is if it has all of the writer's fields.
    fn open(&self, entries: &mut Entries<'_>, mine: &Entry<'_>) {
        for (version, changes) in &self.0 {
            for entry in entries
                .0
                .iter_mut()
                .filter(|entry| !entry.unread.is_empty() && version.is(&entry.api_version))
            {
                let kept = if entry.identity() == mine.identity() {
                    &mine.fields
                } else {
                    &Set::NOTHING
                };
                if !changes.touch_only(entry.unread, kept) {
                    entry.open();
                }
            }
        }
    }

    /// Takes the fields that have changed from their owners.
    fn take_from(&self, entries: &mut Entries<'_>) {
        for entry in &mut entries.0 {
            if let Some(changes) = self.seen_by(entry) {
                entry.fields.remove(&changes.written);
                entry.fields.remove(&changes.removed);
            }
        }
    }
}

impl<'a> Writer<'a> {
    /// The owners after any write but an apply: the writer gets what it has changed. `sent` is the `managedFields` of the
    /// request; the objects have none.
    ///
    /// # Errors
    ///
    /// If a webhook must be asked first.
    pub fn update(
        &self,
        old: Option<&Value>,
        new: &Value,
        owners: &str,
        sent: Option<&Value>,
    ) -> Result<String, Halt> {
        let sent = sent.filter(|_| self.subresource.is_empty());
        let mut entries = sent.map(Entries::of).unwrap_or_default();
        let is_sent = !entries.0.is_empty();
        if !is_sent && !sent.is_some_and(|sent| *sent == json!([]) || *sent == json!([{}])) {
            entries = Entries::glance(owners);
        }
        // An object without owners gets none until somebody applies to it.
        if entries.0.is_empty() && old.is_some() {
            return Ok(String::new());
        }
        self.follow_kind(&mut entries, is_sent);
        let entries = match old {
            Some(old) => self.note(old, new, entries),
            None => self.note(&self.empty(), new, entries),
        };
        Ok(entries?.write())
    }

    fn note(
        &self,
        old: &Value,
        new: &'a Value,
        mut entries: Entries<'a>,
    ) -> Result<Entries<'a>, Halt> {
        let mut mine = self.entry(Operation::Update, new);
        let comparer = Comparer {
            implies_nulls: true,
            skips_stamps: true,
        };
        let differences = self.differences(comparer, (old, new), &mine, &entries)?;
        if let Some((_, changes)) = differences.0.first() {
            mine.fields = changes.written.clone();
        }
        mine.fields.remove(&UNOWNED);
        differences.open(&mut entries, &mine);
        differences.take_from(&mut entries);
        if !mine.fields.is_empty() {
            if let Some(before) = entries.take(&mine) {
                mine.fields.add(before.fields);
                mine.unread = before.unread;
            }
            entries.0.push(mine);
        }
        entries.cap();
        Ok(entries)
    }

    /// The writer's entry, without fields.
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
            unread: "",
            subresource: self.subresource.into(),
        }
    }

    /// What a new object is compared with.
    fn empty(&self) -> Value {
        let mut empty = json!({ "apiVersion": self.kind.api_version(), "kind": self.kind.kind });
        defaulting::shape(self.kind, &mut empty);
        empty
    }

    /// Drops the entries of versions that are gone, and brings the others up to their schema.
    fn follow_kind(&self, entries: &mut Entries<'_>, is_sent: bool) {
        entries.0.retain_mut(|entry| {
            let Some(version) = self.version(&entry.api_version) else {
                return false;
            };
            // Schemas that ship with the binary do not change.
            let may_differ = is_sent || self.kind.custom.is_some();
            if may_differ && !walk::follows_schema(version.root(), entry.unread) {
                entry.open();
                walk::follow_schema(version.root(), &mut entry.fields);
            }
            true
        });
    }

    /// Compares two objects, first in the writer's version.
    fn differences(
        &self,
        comparer: Comparer,
        (old, new): (&Value, &Value),
        mine: &Entry<'_>,
        entries: &Entries<'_>,
    ) -> Result<Differences<'a>, Halt> {
        let mut differences = Differences(Vec::new());
        if old == new {
            return Ok(differences);
        }
        for entry in std::iter::once(mine).chain(&entries.0) {
            if differences.seen_by(entry).is_some() {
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
            // For a write to a custom object itself, upstream knows only in the written version what it cannot change.
            if self.kind.custom.is_none()
                || !self.subresource.is_empty()
                || differences.0.is_empty()
            {
                TABLE.reset(self.kind, self.subresource, &mut changes.written);
                TABLE.reset(self.kind, self.subresource, &mut changes.removed);
            }
            differences.0.push((version, changes));
        }
        Ok(differences)
    }
}
