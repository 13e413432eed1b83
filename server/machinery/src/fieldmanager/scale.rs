//! The owners of a `Scale`: whoever owns the number of replicas in the object owns it in the `Scale`, and the other way round.

use super::entries::{Entries, Entry};
use super::set::Set;
use crate::scheme::kind::Kind;

fn in_scale() -> Set {
    Set::of(&["spec.replicas"])
}

/// Where the objects of a version have the number.
fn in_object(kind: &Kind, api_version: &str) -> Option<Set> {
    let Some(custom) = &kind.custom else {
        return Some(in_scale());
    };
    let version = custom
        .versions
        .iter()
        .find(|version| version.api_version == api_version)?;
    Some(Set::at(
        version.replicas.as_ref()?.iter().map(String::as_str),
    ))
}

/// The place of the number, if an entry owns it.
fn owned_by(kind: &Kind, entry: &Entry<'_>) -> Option<Set> {
    in_object(kind, &entry.api_version).filter(|replicas| entry.fields.contains(replicas))
}

/// The owners of the `Scale` of an object.
#[must_use]
pub fn to_scale(kind: &Kind, owners: &str) -> String {
    let mut entries = Entries::read(owners);
    entries.0.retain(|entry| owned_by(kind, entry).is_some());
    for entry in &mut entries.0 {
        entry.api_version = "autoscaling/v1".into();
        entry.fields = in_scale();
    }
    entries.write()
}

/// The owners of an object after its `Scale` was written.
#[must_use]
pub fn from_scale(kind: &Kind, owners: &str, of_scale: &str) -> String {
    let (mut entries, mut of_scale) = (Entries::read(owners), Entries::read(of_scale));
    for entry in &mut entries.0 {
        if let Some(replicas) = owned_by(kind, entry)
            && of_scale.take(entry).is_none()
        {
            entry.fields.remove(&replicas);
        }
    }
    let api_version = kind.api_version();
    of_scale
        .0
        .retain(|entry| entry.fields.contains(&in_scale()));
    for mut entry in of_scale.0 {
        entry.time = entries
            .take(&entry)
            .map(|before| before.time)
            .unwrap_or_default();
        entry.fields = in_object(kind, &api_version).unwrap_or_default();
        entry.api_version = api_version.as_str().into();
        entries.0.push(entry);
    }
    entries.write()
}
