//! The entry points of validation, like `Validate` and `ValidateUpdate` of upstream's REST strategies. They combine
//! [`crate::validation`] with the validation of CRDs and custom resources in [`crate::apiextensions`], and of the
//! expressions in [`crate::admission`].

use crate::admission;
use crate::apiextensions::{self, crd};
use crate::json::Value;
use crate::meta::status::FieldError;
use crate::scheme::api_resource::ApiResource;
use crate::validation::{self, Field};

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
    }
    errors
}

fn is_crd(resource: &ApiResource) -> bool {
    resource.group == "apiextensions.k8s.io" && resource.kind == "CustomResourceDefinition"
}
