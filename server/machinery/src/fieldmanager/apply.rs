//! Server-side apply: merge, remove what the writer has given up, and refuse changes to the fields of others.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::entries::{Entries, Entry, Operation};
use super::set::Set;
use super::table::TABLE;
use super::typed::{MOST_TOLD, Type};
use super::versions::Version;
use super::walk::{Comparer, fields, merge, with_ways, without};
use super::{Differences, Halt, UNOWNED, Writer};
use crate::apiextensions;
use crate::json::Value;
use crate::meta::status::{Reason, Status, escaped_as_go};
use crate::scheme::schema::Schemas;
use crate::serializer::decode;

/// Where `kubectl apply` without `--server-side` notes what it has applied.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The most bytes that the annotations of an object may have.
const ANNOTATIONS: usize = 256 * 1024;

/// Here the nulls are in the values, since it matters whether an applied value has them.
const EXACTLY: Comparer = Comparer {
    implies_nulls: false,
    skips_stamps: false,
};

/// Whether a writer may give up fields that it has applied before. If so, its last entry is open.
fn gives_up(last: &mut Entry<'_>, mine: &Entry<'_>, others: &Entries<'_>) -> bool {
    let is_like_mine = |entry: &Entry<'_>| entry.api_version == mine.api_version;
    let is_one_version = is_like_mine(last) && others.0.iter().all(is_like_mine);
    // Most applies name the same fields as the last one.
    if is_one_version && !last.unread.is_empty() && last.unread == mine.unread {
        return false;
    }
    last.open();
    !is_one_version || !mine.fields.contains(&last.fields)
}

impl<'a> Writer<'a> {
    /// The object and its owners after an apply. The object lacks its defaults.
    ///
    /// # Errors
    ///
    /// If the applied object does not fit the kind, if it changes fields of others without force, or if a webhook must be
    /// asked first.
    pub fn apply(
        &self,
        old: Option<&'a Value>,
        applied: &'a Value,
        owners: &'a str,
        is_forced: bool,
    ) -> Result<(Value, String), Halt> {
        let version = self.check(applied).map_err(Halt::Refused)?;
        let root = version.root();
        let mut text = String::with_capacity(owners.len());
        let mut entries = Entries::glance(owners);
        if let Some(old) = old.filter(|_| entries.0.is_empty()) {
            let before = Self {
                manager: "before-first-apply",
                ..*self
            };
            entries = before.note(&self.empty(), old, entries)?;
        }
        self.follow_kind(&mut entries, false);
        let mut live = old.map_or_else(|| Cow::Owned(self.empty()), Cow::Borrowed);
        if self.kind.custom.is_none() && root.lacks_nulls(&live) {
            root.add_nulls(live.to_mut());
        }
        let mut new = Value::clone(&live);
        merge(root, &mut new, applied);

        let mut mine = self.entry(Operation::Apply, applied);
        mine.fields = fields(root, applied);
        TABLE.reset(self.kind, self.subresource, &mut mine.fields);
        let unowned = mine.fields.common(&UNOWNED);
        mine.fields.remove(&UNOWNED);
        if !mine.fields.is_empty() {
            mine.fields.write(&mut text);
            mine.unread = &text;
        }
        let mut last = entries.take(&mine);
        if let Some(last) = &mut last
            && gives_up(last, &mine, &entries)
        {
            let mut whole = mine.clone();
            whole.fields.add(unowned);
            new = self.prune(new, version, last, &whole, &mut entries)?;
        }
        let differences = self.differences(EXACTLY, (&live, &new), &mine, &entries)?;
        differences.open(&mut entries, &mine);
        if !is_forced {
            self.check_conflicts(root, &live, &differences, &entries)
                .map_err(Halt::Refused)?;
        }
        differences.take_from(&mut entries);
        if differences.0.is_empty() {
            mine.time = last.map(|last| last.time).unwrap_or_default();
        }
        entries.0.push(mine);

        let mut new = self.conform(new).map_err(|error| {
            let why = error.message.split_once(": ").map_or("", |(_, why)| why);
            let message = format!(
                "failed to convert new object ({}) to proper version: {why}",
                named(applied)
            );
            Halt::Refused(Status::new(Reason::Unknown, message))
        })?;
        if self.last_applied(&new).is_some() {
            note_last_applied(&mut new, applied);
        }
        Ok((new, entries.write()))
    }

    fn check(&self, applied: &Value) -> Result<Version<'a>, Status> {
        let api_version = self.kind.api_version();
        let is_of_kind = applied["apiVersion"] == api_version && applied["kind"] == self.kind.kind;
        let Some(version) = self.version(&api_version).filter(|_| is_of_kind) else {
            return Err(Status::bad_request(format!(
                "invalid object type: {}",
                type_of(applied)
            )));
        };
        if applied["metadata"]["managedFields"].is_array() {
            return Err(Status::bad_request("metadata.managedFields must be nil"));
        }
        version.root().check(applied).map_err(|why| {
            Status::new(
                Reason::Unknown,
                format!(
                    "failed to create typed patch object ({}): {why}",
                    named(applied)
                ),
            )
        })?;
        Ok(version)
    }

    /// Reads the result as an object of its kind.
    fn conform(&self, object: Value) -> Result<Value, Status> {
        Ok(match (&self.kind.custom, self.kind.schema) {
            (Some(known), _) => apiextensions::conform_applied(known, object)?,
            (None, Some(definition)) => {
                decode::restore(object, Schemas::builtin(), definition)?.value
            }
            (None, None) => object,
        })
    }

    /// Removes what the writer has applied before, does not apply now, and nobody else owns.
    fn prune(
        &self,
        merged: Value,
        version: Version<'_>,
        last: &Entry<'_>,
        mine: &Entry<'_>,
        others: &mut Entries<'_>,
    ) -> Result<Value, Halt> {
        let Some(former) = self.version(&last.api_version) else {
            return Ok(merged);
        };
        others.open();
        let present = |of: Type<'_>, value: &Value| with_ways(of, fields(of, value));
        let merged = self.convert(&merged, former)?;
        let given_up = with_ways(former.root(), last.fields.clone());
        let mut rest = without(former.root(), &merged, &given_up);

        // What anybody owns comes back, version by version.
        let mut owned: BTreeMap<(bool, &str), Set> = BTreeMap::new();
        for entry in others.0.iter().chain([mine]) {
            let of_version =
                owned.entry((entry.api_version != last.api_version, &entry.api_version));
            of_version
                .or_default()
                .below
                .extend_from_slice(&entry.fields.below);
        }
        for ((_, api_version), mut owned) in owned {
            let Some(version) = self.version(api_version) else {
                continue;
            };
            let (root, whole) = (version.root(), self.convert(&merged, version)?);
            owned.sort();
            let mut gone = present(root, &whole);
            gone.remove(&present(root, &*self.convert(&rest, version)?));
            gone.remove(&with_ways(root, owned));
            rest = without(root, &whole, &gone);
        }

        // So does what the writer never had.
        let mut gone = present(former.root(), &merged);
        gone.remove(&present(former.root(), &*self.convert(&rest, former)?));
        let pruned = without(former.root(), &merged, &gone.common(&given_up));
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
        let mut own = None;
        for entry in &entries.0 {
            let Some(changes) = differences.seen_by(entry) else {
                continue;
            };
            let mut taken = entry.fields.common(&changes.written);
            if !taken.is_empty() {
                taken.remove(
                    own.get_or_insert_with(|| {
                        self.applied_by_client(root, live).unwrap_or_default()
                    }),
                );
            }
            if !taken.is_empty() {
                conflicts.push((entry.shown(), taken));
            }
        }
        if conflicts.is_empty() {
            Ok(())
        } else {
            Err(conflict(&conflicts))
        }
    }

    /// What kubectl has noted in an object, if kubectl is the writer.
    fn last_applied<'v>(&self, object: &'v Value) -> Option<&'v str> {
        let text = object["metadata"]["annotations"][LAST_APPLIED].as_str();
        text.filter(|text| self.manager == "kubectl" && !text.is_empty())
    }

    /// The fields that are still as `kubectl apply` without `--server-side` wrote them. kubectl may take these over.
    fn applied_by_client(&self, root: Type<'_>, live: &Value) -> Option<Set> {
        let applied: Value = serde_json::from_str(self.last_applied(live)?).ok()?;
        if applied["apiVersion"] != live["apiVersion"]
            || root.check(&applied).is_err()
            || root.check(live).is_err()
        {
            return None;
        }
        let mut set = fields(root, &applied);
        let changes = EXACTLY.compare(root, Some(&applied), Some(live));
        set.remove(&changes.written);
        set.remove(&changes.removed);
        Some(set)
    }
}

/// Keeps kubectl's note up to date, so that people can go back to `kubectl apply` without `--server-side`.
fn note_last_applied(object: &mut Value, applied: &Value) {
    let mut applied = applied.clone();
    if let Some(Value::Object(annotations)) = applied.pointer_mut("/metadata/annotations") {
        annotations.remove(LAST_APPLIED);
    }
    let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") else {
        return;
    };
    let text = escaped_as_go(&format!("{applied}\n"));
    annotations.insert(LAST_APPLIED, text.into());
    let sizes = annotations
        .iter()
        .map(|(name, text)| name.len() + text.as_str().map_or(0, str::len));
    if sizes.sum::<usize>() > ANNOTATIONS {
        annotations.remove(LAST_APPLIED);
    }
}

/// The error for fields that others own.
fn conflict(conflicts: &[(String, Set)]) -> Status {
    let (mut count, mut lines, mut causes) = (0, String::new(), Vec::new());
    for (owner, set) in conflicts {
        lines += &format!("\nconflicts with {owner}:");
        set.paths(&mut String::new(), &mut |path| {
            count += 1;
            if lines.len() < MOST_TOLD {
                lines += &format!("\n- {path}");
                causes.push((format!("conflict with {owner}"), path.to_owned()));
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
        status.because("FieldManagerConflict", with, &path)
    })
}

/// `apps/v1, Kind=Deployment`.
fn type_of(object: &Value) -> String {
    let text = |name: &str| object[name].as_str().unwrap_or_default();
    let group = if text("apiVersion").contains('/') {
        ""
    } else {
        "/"
    };
    format!("{group}{}, Kind={}", text("apiVersion"), text("kind"))
}

/// An object as errors name it.
fn named(object: &Value) -> String {
    let text = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
    format!(
        "{}/{}; {}",
        text("namespace"),
        text("name"),
        type_of(object)
    )
}
