//! The entry points of validation, like `Validate` and `ValidateUpdate` of upstream's REST strategies. They combine
//! [`crate::validation`] with the validation of CRDs and custom resources in [`crate::apiextensions`], and of the
//! expressions in [`crate::admission`].

use crate::apiextensions::{self, crd};
use crate::json::Value;
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::api_resource::ApiResource;
use crate::validation::{self, Field};
use crate::{admission, cel};

const DEVICE_GROUP: &str = "resource.k8s.io";

/// Longer selectors are rejected for their length.
const MAX_SELECTOR_BYTES: usize = 10 * 1024;

/// Validates a new object. It must already be defaulted, and have its generated name.
pub fn validate_create(resource: &ApiResource, object: &Value) -> Vec<FieldError> {
    let mut errors = validation::create_errors(resource, object);
    if is_crd(resource) {
        crd::validate(&Field::root(object), None, &mut errors);
    }
    let mut errors = errors.into_errors();
    if let Some(custom) = &resource.custom {
        errors.extend(apiextensions::validate_custom_resource(custom, object));
    } else if resource.group == admission::GROUP {
        errors.extend(admission::compile_errors(&resource.kind, object, false));
    } else if resource.group == DEVICE_GROUP {
        check_device_selectors("spec", &object["spec"], &mut errors);
    }
    errors
}

/// Validates an update: the rules for new objects apply, and immutable fields must not change.
///
/// `subresource` is the subresource that was written, or empty. The caller must have reset the fields that the
/// subresource may not change.
pub fn validate_update(
    resource: &ApiResource,
    new: &Value,
    old: &Value,
    subresource: &str,
) -> Vec<FieldError> {
    let mut errors = validation::update_errors(resource, new, old, subresource);
    if is_crd(resource) {
        let (new, old) = (Field::root(new), Field::root(old));
        match subresource {
            "status" => crd::validate_status(&new, &mut errors),
            _ => crd::validate(&new, Some(&old), &mut errors),
        }
    }
    let mut errors = errors.into_errors();
    if let Some(custom) = &resource.custom {
        errors.extend(apiextensions::validate_custom_resource_update(
            custom,
            new,
            old,
            subresource,
        ));
    } else if resource.group == admission::GROUP
        && ["spec", "webhooks"]
            .iter()
            .any(|field| new[field] != old[field])
    {
        errors.extend(admission::compile_errors(&resource.kind, new, true));
    } else if resource.group == DEVICE_GROUP && new["spec"] != old["spec"] {
        check_device_selectors("spec", &new["spec"], &mut errors);
    }
    errors
}

/// Checks the syntax of the CEL selectors in a part of a device class or a claim. The scheduler checks their types.
fn check_device_selectors(path: &str, value: &Value, errors: &mut Vec<FieldError>) {
    let source = value["cel"]["expression"].text();
    if value["cel"].is_object()
        && source.len() <= MAX_SELECTOR_BYTES
        && let Err(error) = cel::check_syntax(source)
    {
        let error = FieldError::new(
            format!("{path}.cel.expression"),
            ErrorType::Invalid,
            format!("compilation failed: {error}"),
        );
        errors.push(error.with_value(source));
    }
    for name in [
        "spec",
        "devices",
        "requests",
        "exactly",
        "firstAvailable",
        "selectors",
    ] {
        if value[name].is_object() {
            check_device_selectors(&format!("{path}.{name}"), &value[name], errors);
        }
        for (index, item) in value[name].items().iter().enumerate() {
            check_device_selectors(&format!("{path}.{name}[{index}]"), item, errors);
        }
    }
}

fn is_crd(resource: &ApiResource) -> bool {
    resource.group == "apiextensions.k8s.io" && resource.kind == "CustomResourceDefinition"
}
