//! The `managedFields` of a `Scale`: the manager of the replica count in the object manages it in the `Scale`, and vice
//! versa.

use super::fieldpath::Set;
use super::managed_fields::{Entries, Entry};
use crate::scheme::api_resource::ApiResource;

fn scale_replicas_path() -> Set {
    Set::from_paths(&["spec.replicas"])
}

/// Returns the path of the replica count in a version.
fn replicas_path(resource: &ApiResource, api_version: &str) -> Option<Set> {
    let Some(crd_info) = &resource.custom else {
        return Some(scale_replicas_path());
    };
    let version = crd_info
        .versions
        .iter()
        .find(|version| version.api_version == api_version)?;
    Some(Set::from_names(
        version.replicas.as_ref()?.iter().map(String::as_str),
    ))
}

/// Returns the path of the replica count, if an entry manages it.
fn managed_replicas_path(resource: &ApiResource, entry: &Entry<'_>) -> Option<Set> {
    replicas_path(resource, &entry.api_version).filter(|replicas| entry.fields.contains(replicas))
}

/// Returns the `managedFields` of an object's `Scale`.
#[must_use]
pub fn to_scale(resource: &ApiResource, managed_fields: &str) -> String {
    let mut entries = Entries::parse(managed_fields);
    entries
        .0
        .retain(|entry| managed_replicas_path(resource, entry).is_some());
    for entry in &mut entries.0 {
        entry.api_version = "autoscaling/v1".into();
        entry.fields = scale_replicas_path();
    }
    entries.write()
}

/// Returns the `managedFields` of an object after a write to its `Scale`.
#[must_use]
pub fn from_scale(resource: &ApiResource, managed_fields: &str, scale_entries: &str) -> String {
    let (mut entries, mut scale_entries) = (
        Entries::parse(managed_fields),
        Entries::parse(scale_entries),
    );
    for entry in &mut entries.0 {
        if let Some(replicas) = managed_replicas_path(resource, entry)
            && scale_entries.take(entry).is_none()
        {
            entry.fields.remove(&replicas);
        }
    }
    let api_version = resource.api_version();
    scale_entries
        .0
        .retain(|entry| entry.fields.contains(&scale_replicas_path()));
    for mut entry in scale_entries.0 {
        entry.time = entries
            .take(&entry)
            .map(|before| before.time)
            .unwrap_or_default();
        entry.fields = replicas_path(resource, &api_version).unwrap_or_default();
        entry.api_version = api_version.as_str().into();
        entries.0.push(entry);
    }
    entries.write()
}
