//! The steps of an update before it is stored: preconditions, immutable fields, the strategy and validation.

use holdfast_machinery::admission::podsecurity::forbid_privileged;
use holdfast_machinery::json::{Text, Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::validation::warnings;
use holdfast_machinery::{apiextensions, fieldmanager};

use crate::meta;
use crate::registry::{Registry, strategy_for};
use crate::request::Request;

/// Completes and validates an updated object. Returns the warnings about it.
pub(crate) fn before_update(
    registry: &Registry,
    request: &Request,
    old: &Value,
    new: &mut Value,
) -> Result<Vec<String>, Status> {
    let resource = &request.resource;
    // A write to `scale` is an update of the object itself.
    let subresource = Some(request.target.subresource.as_str())
        .filter(|name| *name != "scale")
        .unwrap_or_default();
    check_preconditions(request, old, new)?;
    restore_immutable_fields(resource, old, new, subresource);
    strategy_for(resource).prepare_for_update(registry, old, new, subresource);
    defaulting::prepare_for_update(resource, new, old);
    if !matches!(subresource, "status" | "binding") {
        update_generation(resource, old, new);
    }
    let mut errors = holdfast_machinery::strategy::validate_update(resource, new, old, subresource);
    let ratcheted = resource
        .custom
        .as_ref()
        .map(|crd| apiextensions::validate_cel_rules(crd, new, Some(old), &mut errors));
    let mut found = ratcheted.unwrap_or_default();
    if !registry.auth_options.allow_privileged && matches!(subresource, "" | "ephemeralcontainers")
    {
        errors.extend(forbid_privileged(resource, new));
    }
    if !errors.is_empty() {
        return Err(meta::invalid(resource, &request.target.name, &errors));
    }
    found.extend(match subresource {
        "" => warnings::warnings(resource, new, Some(old)),
        _ => warnings::status_warnings(resource, new),
    });
    Ok(found)
}

/// Checks the resourceVersion and the UID that the client sent.
fn check_preconditions(request: &Request, old: &Value, new: &Value) -> Result<(), Status> {
    let resource = &request.resource;
    let version = meta::field(new, "resourceVersion");
    // "0" means that the client sets no precondition.
    let version = Some(version).filter(|version| *version != "0");
    let version = version.unwrap_or_default();
    if resource.needs_version && version.is_empty() {
        let detail = "must be specified for an update";
        let error =
            FieldError::new("metadata.resourceVersion", ErrorType::Invalid, detail).with_value(0);
        // In this error, upstream uses the resource in place of the kind.
        return Err(Status::invalid(request.object_ref(), &[error]));
    }
    if !version.is_empty() && version != meta::field(old, "resourceVersion") {
        if version.parse::<u64>().is_err() {
            let detail = "must be a whole number";
            let error = FieldError::new("metadata.resourceVersion", ErrorType::Invalid, detail);
            let error = error.with_value(version);
            return Err(meta::invalid(resource, &request.target.name, &[error]));
        }
        return Err(Status::conflict(
            request.object_ref(),
            "the object has been modified; please apply your changes to the latest version and try again",
        ));
    }
    if request.target.subresource.is_empty()
        && meta::is_terminating(new)
        && !meta::is_terminating(old)
    {
        let error = FieldError::new(
            "metadata.deletionTimestamp",
            ErrorType::Invalid,
            "field is immutable",
        );
        return Err(meta::invalid(
            resource,
            &request.target.name,
            &[error.with_value(meta::field(new, "deletionTimestamp"))],
        ));
    }
    let grace_period = &new["metadata"]["deletionGracePeriodSeconds"];
    if request.target.subresource.is_empty()
        && !grace_period.is_null()
        && *grace_period != old["metadata"]["deletionGracePeriodSeconds"]
    {
        let error = FieldError::new(
            "metadata.deletionGracePeriodSeconds",
            ErrorType::Invalid,
            "field is immutable",
        );
        return Err(meta::invalid(
            resource,
            &request.target.name,
            &[error.with_value(grace_period.clone())],
        ));
    }
    let uid = meta::field(new, "uid");
    if !uid.is_empty() && uid != meta::field(old, "uid") {
        if request.verb == "patch" {
            let error = FieldError::new("metadata.uid", ErrorType::Invalid, "field is immutable")
                .with_value(uid);
            return Err(meta::invalid(resource, &request.target.name, &[error]));
        }
        let message = format!(
            "Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
            meta::field(old, "uid")
        );
        return Err(Status::conflict(request.object_ref(), &message));
    }
    Ok(())
}

/// Checks that the name and the namespace of the object match those of the request.
pub(crate) fn check_name(request: &Request, object: &Value) -> Result<(), Status> {
    let (name, namespace) = (&request.target.name, &request.target.namespace);
    let (sent, sent_namespace) = (
        meta::field(object, "name"),
        meta::field(object, "namespace"),
    );
    Err(Status::bad_request(if sent.is_empty() {
        format!(
            "the name of the object ({name} based on URL) was undeterminable: name must be provided"
        )
    } else if sent != name {
        format!("the name of the object ({sent}) does not match the name on the URL ({name})")
    } else if !namespace.is_empty() && !sent_namespace.is_empty() && sent_namespace != namespace {
        format!(
            "the namespace of the object ({sent_namespace}) does not match the namespace on the request ({namespace})"
        )
    } else {
        return Ok(());
    }))
}

/// Restores the fields that this write may not change.
fn restore_immutable_fields(
    resource: &ApiResource,
    old: &Value,
    new: &mut Value,
    subresource: &str,
) {
    let metadata = meta::metadata_mut(new);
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
    fieldmanager::reset_metadata(resource, subresource, &old["metadata"], metadata);
    let (Some(fields), Some(before)) = (new.as_object_mut(), old.as_object()) else {
        return;
    };
    if subresource.is_empty() {
        if resource.has_status() {
            match before.get("status") {
                Some(status) => fields.insert("status", status.clone()),
                None => fields.remove("status"),
            };
        }
        return;
    }
    // A subresource write leaves all other fields unchanged.
    let writable = writable_fields(subresource);
    let is_written = |name: &str| name == "metadata" || writable.contains(&name);
    fields.retain(|name, _| is_written(name));
    for (name, value) in before {
        if !is_written(name) {
            fields.insert(name.clone(), value.clone());
        }
    }
}

/// Increments the generation if anything but metadata and status has changed.
fn update_generation(resource: &ApiResource, old: &Value, new: &mut Value) {
    if !resource.counts_generations {
        return;
    }
    let (Some(before), Some(after)) = (old.as_object(), new.as_object()) else {
        return;
    };
    // A custom resource without the status subresource treats `status` like any other field.
    let has_status = resource.has_status() || resource.custom.is_none();
    let is_counted = |name: &&Text| match name.as_str() {
        "metadata" => false,
        "status" => !has_status,
        _ => true,
    };
    let is_same = before
        .keys()
        .filter(is_counted)
        .all(|name| after.contains_key(name))
        && after
            .iter()
            .filter(|(name, _)| is_counted(name))
            .all(|(name, value)| before.get(name) == Some(value))
        && !strategy_for(resource).increments_generation(old, new);
    if !is_same {
        let generation = old["metadata"]["generation"].as_i64().unwrap_or(0) + 1;
        meta::metadata_mut(new).insert("generation", json!(generation));
    }
}

/// Returns the top-level fields that a subresource writes. A strategy may restrict them further.
fn writable_fields(subresource: &str) -> &'static [&'static str] {
    match subresource {
        "finalize" | "ephemeralcontainers" | "resize" => &["spec"],
        "binding" => &["spec", "status"],
        _ => &["status"],
    }
}
