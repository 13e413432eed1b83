//! What happens to a changed object before it is written: preconditions, fields that must stay, and rules.

use holdfast_machinery::json::{Text, Value, json};
use holdfast_machinery::meta::status::{Fault, FieldError, Status};
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::validation::warnings;
use holdfast_machinery::{apiextensions, fieldmanager, validation};

use crate::resource::request::Request;
use crate::resource::{Api, meta, strategy};

/// Completes and checks a changed object. Returns the warnings about it.
pub(super) fn settle(
    api: &Api,
    request: &Request,
    old: &Value,
    new: &mut Value,
) -> Result<Vec<String>, Status> {
    let kind = &request.kind;
    // A new number of replicas is a change of the object itself.
    let subresource = Some(request.target.subresource.as_str())
        .filter(|part| *part != "scale")
        .unwrap_or_default();
    check_preconditions(request, old, new)?;
    merge(kind, old, new, subresource);
    strategy::merging(api, kind, old, new, subresource);
    // The defaults of a job come from its uid, which the client may have left out.
    if kind.kind == "Job" {
        defaulting::fill(kind, new);
    }
    defaulting::prepare_update(kind, new, old);
    if !matches!(subresource, "status" | "binding") {
        count(kind, old, new);
    }
    let mut errors = validation::updated(kind, new, old, subresource);
    let tolerated = kind
        .custom
        .as_ref()
        .map(|known| apiextensions::follow_rules(known, new, Some(old), &mut errors));
    let mut found = tolerated.unwrap_or_default();
    if !errors.is_empty() {
        return Err(meta::invalid(kind, &request.target.name, &errors));
    }
    found.extend(match subresource {
        "" => warnings::warnings(kind, new, Some(old)),
        _ => warnings::status_warnings(kind, new),
    });
    Ok(found)
}

/// Checks that the object is the one that the client means, at the revision that it means.
fn check_preconditions(request: &Request, old: &Value, new: &Value) -> Result<(), Status> {
    let kind = &request.kind;
    let version = meta::text(new, "resourceVersion");
    // 0 means that the client names no revision.
    let version = Some(version).filter(|version| *version != "0");
    let version = version.unwrap_or_default();
    if kind.needs_version && version.is_empty() {
        let detail = "must be specified for an update";
        let error = FieldError::new("metadata.resourceVersion", Fault::Invalid, detail).of(0);
        // Here alone, upstream names the resource where the kind should be.
        return Err(Status::invalid(request.about(), &[error]));
    }
    if !version.is_empty() && version != meta::text(old, "resourceVersion") {
        if version.parse::<u64>().is_err() {
            let detail = "must be a whole number";
            let error = FieldError::new("metadata.resourceVersion", Fault::Invalid, detail);
            let error = error.of(version);
            return Err(meta::invalid(kind, &request.target.name, &[error]));
        }
        return Err(Status::conflict(
            request.about(),
            "the object has been modified; please apply your changes to the latest version and try again",
        ));
    }
    if request.target.subresource.is_empty()
        && meta::is_being_deleted(new)
        && !meta::is_being_deleted(old)
    {
        let error = FieldError::new(
            "metadata.deletionTimestamp",
            Fault::Invalid,
            "field is immutable",
        );
        return Err(meta::invalid(
            kind,
            &request.target.name,
            &[error.of(meta::text(new, "deletionTimestamp"))],
        ));
    }
    let uid = meta::text(new, "uid");
    if !uid.is_empty() && uid != meta::text(old, "uid") {
        if request.verb == "patch" {
            let error =
                FieldError::new("metadata.uid", Fault::Invalid, "field is immutable").of(uid);
            return Err(meta::invalid(kind, &request.target.name, &[error]));
        }
        let why = format!(
            "Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
            meta::text(old, "uid")
        );
        return Err(Status::conflict(request.about(), &why));
    }
    Ok(())
}

/// Checks that the object has the name and the namespace of the path.
pub(super) fn check_name(request: &Request, object: &Value) -> Result<(), Status> {
    let (name, namespace) = (&request.target.name, &request.target.namespace);
    let (said, place) = (meta::text(object, "name"), meta::text(object, "namespace"));
    Err(Status::bad_request(if said.is_empty() {
        format!(
            "the name of the object ({name} based on URL) was undeterminable: name must be provided"
        )
    } else if said != name {
        format!("the name of the object ({said}) does not match the name on the URL ({name})")
    } else if !namespace.is_empty() && !place.is_empty() && place != namespace {
        format!(
            "the namespace of the object ({place}) does not match the namespace on the request ({namespace})"
        )
    } else {
        return Ok(());
    }))
}

/// Restores the fields that this write may not change.
fn merge(kind: &Kind, old: &Value, new: &mut Value, subresource: &str) {
    let metadata = meta::of(new);
    for name in [
        "namespace",
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "generation",
        "resourceVersion",
    ] {
        match old["metadata"].get(name) {
            Some(value) => metadata.insert(name, value.clone()),
            None => metadata.remove(name),
        };
    }
    metadata.remove("selfLink");
    fieldmanager::reset_metadata(kind, subresource, &old["metadata"], metadata);
    let (Some(fields), Some(before)) = (new.as_object_mut(), old.as_object()) else {
        return;
    };
    if subresource.is_empty() {
        if kind.has_status() {
            match before.get("status") {
                Some(status) => fields.insert("status", status.clone()),
                None => fields.remove("status"),
            };
        }
        return;
    }
    // A part was written: everything else stays.
    let parts = strategy::parts(subresource);
    let is_written = |name: &str| name == "metadata" || parts.contains(&name);
    fields.retain(|name, _| is_written(name));
    for (name, value) in before {
        if !is_written(name) {
            fields.insert(name.clone(), value.clone());
        }
    }
}

/// Counts a new generation if more than metadata and status has changed.
fn count(kind: &Kind, old: &Value, new: &mut Value) {
    if !kind.counts_generations {
        return;
    }
    let (Some(before), Some(after)) = (old.as_object(), new.as_object()) else {
        return;
    };
    // A custom kind may have a status that is like any other field.
    let has_status = kind.has_status() || kind.custom.is_none();
    let wanted = |name: &&Text| match name.as_str() {
        "metadata" => false,
        "status" => !has_status,
        _ => true,
    };
    let is_same = before
        .keys()
        .filter(wanted)
        .all(|name| after.contains_key(name))
        && after
            .iter()
            .filter(|(name, _)| wanted(name))
            .all(|(name, value)| before.get(name) == Some(value))
        && strategy::counts_same(kind, old, new);
    if !is_same {
        let generation = old["metadata"]["generation"].as_i64().unwrap_or(0) + 1;
        meta::of(new).insert("generation", json!(generation));
    }
}
