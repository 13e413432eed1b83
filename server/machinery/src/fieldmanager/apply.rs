//! Server-side apply: merges the configuration, prunes the fields that the manager no longer applies, and detects
//! conflicts.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::fieldpath::Set;
use super::managed_fields::{Entries, Entry, Operation};
use super::table::TABLE;
use super::typed::{MAX_ERROR_BYTES, Type};
use super::versions::Version;
use super::walk::{Comparer, fields, merge, with_named_ancestors, without};
use super::{Differences, FieldManager, FieldManagerError, UNTRACKED};
use crate::apiextensions;
use crate::json::Value;
use crate::meta::status::{Reason, Status, escape_html};
use crate::scheme::schema::Models;
use crate::serializer::decode;

/// The annotation in which client-side `kubectl apply` records its configuration.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The maximum total size of an object's annotations.
const MAX_ANNOTATION_BYTES: usize = 256 * 1024;

/// Compares values with explicit nulls, because it matters whether an applied value has them.
const EXACT_COMPARER: Comparer = Comparer {
    implies_nulls: false,
    ignores_system_fields: false,
};

/// Returns whether a manager may have dropped fields that it applied before. If so, its last entry has been parsed.
fn may_drop_fields(last: &mut Entry<'_>, current: &Entry<'_>, others: &Entries<'_>) -> bool {
    let has_same_version = |entry: &Entry<'_>| entry.api_version == current.api_version;
    let is_one_version = has_same_version(last) && others.0.iter().all(has_same_version);
    // Most applies have the same fields as the previous one.
    if is_one_version && !last.raw_fields.is_empty() && last.raw_fields == current.raw_fields {
        return false;
    }
    last.parse_fields();
    !is_one_version || !current.fields.contains(&last.fields)
}

impl<'a> FieldManager<'a> {
    /// Returns the object and its `managedFields` after an apply. The object is not defaulted.
    ///
    /// # Errors
    ///
    /// Fails if the configuration does not match the schema, if it conflicts with another manager and is not forced, or
    /// if the conversion webhook must be called first.
    pub fn apply(
        &self,
        old: Option<&'a Value>,
        applied: &'a Value,
        managed_fields: &'a str,
        is_forced: bool,
    ) -> Result<(Value, String), FieldManagerError> {
        let version = self.check(applied).map_err(FieldManagerError::Rejected)?;
        let root = version.root();
        let mut text = String::with_capacity(managed_fields.len());
        let mut entries = Entries::parse_lazy(managed_fields);
        if let Some(old) = old.filter(|_| entries.0.is_empty()) {
            let before = Self {
                manager: "before-first-apply",
                ..*self
            };
            entries = before.track_update(&self.empty(), old, entries)?;
        }
        self.reconcile_with_resource(&mut entries, false);
        let mut live = old.map_or_else(|| Cow::Owned(self.empty()), Cow::Borrowed);
        if self.resource.custom.is_none() && root.lacks_nulls(&live) {
            root.add_nulls(live.to_mut());
        }
        let mut new = Value::clone(&live);
        merge(root, &mut new, applied);

        let mut current = self.entry(Operation::Apply, applied);
        current.fields = fields(root, applied);
        TABLE.reset(self.resource, self.subresource, &mut current.fields);
        let untracked = current.fields.intersection(&UNTRACKED);
        current.fields.remove(&UNTRACKED);
        if !current.fields.is_empty() {
            current.fields.write(&mut text);
            current.raw_fields = &text;
        }
        let mut last = entries.take(&current);
        if let Some(last) = &mut last
            && may_drop_fields(last, &current, &entries)
        {
            let mut whole = current.clone();
            whole.fields.add(untracked);
            new = self.prune(new, version, last, &whole, &mut entries)?;
        }
        let differences = self.differences(EXACT_COMPARER, (&live, &new), &current, &entries)?;
        differences.parse_fields(&mut entries, &current);
        if !is_forced {
            self.check_conflicts(root, &live, &differences, &entries)
                .map_err(FieldManagerError::Rejected)?;
        }
        differences.remove_changed_fields(&mut entries);
        if differences.0.is_empty() {
            current.time = last.map(|last| last.time).unwrap_or_default();
        }
        entries.0.push(current);

        let mut new = self.conform(new).map_err(|error| {
            let message = error
                .message
                .split_once(": ")
                .map_or("", |(_, message)| message);
            let message = format!(
                "failed to convert new object ({}) to proper version: {message}",
                describe_object(applied)
            );
            FieldManagerError::Rejected(Status::new(Reason::Unknown, message))
        })?;
        if self.last_applied(&new).is_some() {
            update_last_applied(&mut new, applied);
        }
        Ok((new, entries.write()))
    }

    fn check(&self, applied: &Value) -> Result<Version<'a>, Status> {
        let api_version = self.resource.api_version();
        let is_of_kind =
            applied["apiVersion"] == api_version && applied["kind"] == self.resource.kind;
        let Some(version) = self.version(&api_version).filter(|_| is_of_kind) else {
            return Err(Status::bad_request(format!(
                "invalid object type: {}",
                type_of(applied)
            )));
        };
        if applied["metadata"]["managedFields"].is_array() {
            return Err(Status::bad_request("metadata.managedFields must be nil"));
        }
        version.root().check(applied).map_err(|message| {
            Status::new(
                Reason::Unknown,
                format!(
                    "failed to create typed patch object ({}): {message}",
                    describe_object(applied)
                ),
            )
        })?;
        Ok(version)
    }

    /// Decodes the result as an object of its resource.
    fn conform(&self, object: Value) -> Result<Value, Status> {
        Ok(match (&self.resource.custom, self.resource.schema) {
            (Some(crd), _) => apiextensions::coerce_applied(crd, object)?,
            (None, Some(model)) => {
                decode::from_unstructured(object, Models::builtin(), model)?.value
            }
            (None, None) => object,
        })
    }

    /// Removes the fields that the manager applied before, no longer applies, and that no other manager has.
    fn prune(
        &self,
        merged: Value,
        version: Version<'_>,
        last: &Entry<'_>,
        current: &Entry<'_>,
        others: &mut Entries<'_>,
    ) -> Result<Value, FieldManagerError> {
        let Some(last_version) = self.version(&last.api_version) else {
            return Ok(merged);
        };
        others.parse_fields();
        let present_fields =
            |ty: Type<'_>, value: &Value| with_named_ancestors(ty, fields(ty, value));
        let merged = self.convert(&merged, last_version)?;
        let previously_applied = with_named_ancestors(last_version.root(), last.fields.clone());
        let mut rest = without(last_version.root(), &merged, &previously_applied);

        // Add back the fields that any manager has, version by version.
        let mut managed: BTreeMap<(bool, &str), Set> = BTreeMap::new();
        for entry in others.0.iter().chain([current]) {
            let version_fields =
                managed.entry((entry.api_version != last.api_version, &entry.api_version));
            version_fields
                .or_default()
                .children
                .extend_from_slice(&entry.fields.children);
        }
        for ((_, api_version), mut managed) in managed {
            let Some(version) = self.version(api_version) else {
                continue;
            };
            let (root, whole) = (version.root(), self.convert(&merged, version)?);
            managed.sort();
            let mut removed = present_fields(root, &whole);
            removed.remove(&present_fields(root, &*self.convert(&rest, version)?));
            removed.remove(&with_named_ancestors(root, managed));
            rest = without(root, &whole, &removed);
        }

        // Add back the fields that this manager never had.
        let mut removed = present_fields(last_version.root(), &merged);
        removed.remove(&present_fields(
            last_version.root(),
            &*self.convert(&rest, last_version)?,
        ));
        let pruned = without(
            last_version.root(),
            &merged,
            &removed.intersection(&previously_applied),
        );
        Ok(self.convert(&pruned, version)?.into_owned())
    }

    fn check_conflicts(
        &self,
        root: Type<'_>,
        live: &Value,
        differences: &Differences<'_>,
        entries: &Entries<'_>,
    ) -> Result<(), Status> {
        let mut conflicts = Vec::new();
        let mut client_side_fields = None;
        for entry in &entries.0 {
            let Some(changes) = differences.for_entry(entry) else {
                continue;
            };
            let mut conflicting = entry.fields.intersection(&changes.written);
            if !conflicting.is_empty() {
                conflicting.remove(
                    client_side_fields.get_or_insert_with(|| {
                        self.applied_by_client(root, live).unwrap_or_default()
                    }),
                );
            }
            if !conflicting.is_empty() {
                conflicts.push((entry.describe(), conflicting));
            }
        }
        if conflicts.is_empty() {
            Ok(())
        } else {
            Err(conflict(&conflicts))
        }
    }

    /// Returns the last-applied annotation, if the manager is kubectl.
    fn last_applied<'v>(&self, object: &'v Value) -> Option<&'v str> {
        let text = object["metadata"]["annotations"][LAST_APPLIED].as_str();
        text.filter(|text| self.manager == "kubectl" && !text.is_empty())
    }

    /// Returns the fields that are unchanged since a client-side `kubectl apply`. kubectl may take them without a
    /// conflict.
    fn applied_by_client(&self, root: Type<'_>, live: &Value) -> Option<Set> {
        let applied: Value = serde_json::from_str(self.last_applied(live)?).ok()?;
        if applied["apiVersion"] != live["apiVersion"]
            || root.check(&applied).is_err()
            || root.check(live).is_err()
        {
            return None;
        }
        let mut set = fields(root, &applied);
        let changes = EXACT_COMPARER.compare(root, Some(&applied), Some(live));
        set.remove(&changes.written);
        set.remove(&changes.removed);
        Some(set)
    }
}

/// Keeps the last-applied annotation up to date, so that users can return to client-side apply.
fn update_last_applied(object: &mut Value, applied: &Value) {
    let mut applied = applied.clone();
    if let Some(Value::Object(annotations)) = applied.pointer_mut("/metadata/annotations") {
        annotations.remove(LAST_APPLIED);
    }
    let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") else {
        return;
    };
    let text = escape_html(&format!("{applied}\n"));
    annotations.insert(LAST_APPLIED, text.into());
    let sizes = annotations
        .iter()
        .map(|(name, text)| name.len() + text.as_str().map_or(0, str::len));
    if sizes.sum::<usize>() > MAX_ANNOTATION_BYTES {
        annotations.remove(LAST_APPLIED);
    }
}

/// Returns the error for conflicts with other managers.
fn conflict(conflicts: &[(String, Set)]) -> Status {
    let (mut count, mut lines, mut causes) = (0, String::new(), Vec::new());
    for (manager, set) in conflicts {
        lines += &format!("\nconflicts with {manager}:");
        set.paths(&mut String::new(), &mut |path| {
            count += 1;
            if lines.len() < MAX_ERROR_BYTES {
                lines += &format!("\n- {path}");
                causes.push((format!("conflict with {manager}"), path.to_owned()));
            }
        });
    }
    let message = match &causes[..] {
        [(with, path)] if count == 1 => format!("Apply failed with 1 conflict: {with}: {path}"),
        _ => format!(
            "Apply failed with {count} conflicts: {}",
            lines.trim_start()
        ),
    };
    let status = Status::new(Reason::Conflict, message);
    causes.into_iter().fold(status, |status, (with, path)| {
        status.with_cause("FieldManagerConflict", with, &path)
    })
}

/// Formats the type of an object, such as `apps/v1, Kind=Deployment`.
fn type_of(object: &Value) -> String {
    let text = |name: &str| object[name].as_str().unwrap_or_default();
    let group = if text("apiVersion").contains('/') {
        ""
    } else {
        "/"
    };
    format!("{group}{}, Kind={}", text("apiVersion"), text("kind"))
}

/// Describes an object as errors do.
fn describe_object(object: &Value) -> String {
    let text = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
    format!(
        "{}/{}; {}",
        text("namespace"),
        text("name"),
        type_of(object)
    )
}
