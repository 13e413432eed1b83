//! SubjectAccessReview, and its local and self variants.

use holdfast_machinery::auth::{Attributes, UserInfo};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Status};
use holdfast_machinery::selector::fields::escape_value;

use crate::registry::Registry;
use crate::registry::review::string_field;
use crate::request::Request;

impl Registry {
    pub(crate) async fn review_access(&self, user: &UserInfo, spec: &Value) -> Value {
        let (resource_attributes, path) =
            (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
        let fields = field_selector(&resource_attributes["fieldSelector"]);
        let attrs = Attributes {
            verb: string_field(
                if path.is_null() {
                    resource_attributes
                } else {
                    path
                },
                "verb",
            ),
            path: path.is_object().then(|| string_field(path, "path")),
            group: string_field(resource_attributes, "group"),
            version: string_field(resource_attributes, "version"),
            resource: string_field(resource_attributes, "resource"),
            subresource: string_field(resource_attributes, "subresource"),
            namespace: string_field(resource_attributes, "namespace"),
            name: string_field(resource_attributes, "name"),
            field_selector: fields.as_deref().unwrap_or_default(),
        };
        let decision = self.authorizer.authorize(user, &attrs).await;
        let mut status = json!({ "allowed": decision.preconditions.is_some() });
        if decision.is_denied {
            status["denied"] = true.into();
        }
        if let Some(reason) = decision.reason {
            status["reason"] = json!(*reason);
        }
        let ignored = fields
            .is_none()
            .then(|| "spec.resourceAttributes.fieldSelector ignored due to parse error".to_owned());
        if let Some(error) = decision.error.or(ignored) {
            status["evaluationError"] = error.into();
        }
        status
    }
}

/// Returns the field selector of a review as a string, or `None` if it has no string form. It is then ignored, which
/// only requires broader permissions.
fn field_selector(requested: &Value) -> Option<String> {
    let term = |term: &Value| {
        let (operator, value) = match (
            string_field(term, "operator"),
            term["values"].as_array()?.as_slice(),
        ) {
            ("In", [value]) => ("=", value),
            ("NotIn", [value]) => ("!=", value),
            _ => return None,
        };
        Some(format!(
            "{}{operator}{}",
            escape_value(string_field(term, "key")),
            escape_value(value.as_str()?)
        ))
    };
    match requested["requirements"].as_array() {
        Some(terms) => Some(
            terms
                .iter()
                .map(term)
                .collect::<Option<Vec<_>>>()?
                .join(","),
        ),
        None => Some(string_field(requested, "rawSelector").to_owned()),
    }
}

/// Validates an access review. A namespaced review must be about its own namespace.
pub(crate) fn validate_access_review(
    request: &Request,
    review: &Value,
    user: &UserInfo,
) -> Result<(), Status> {
    let spec = &review["spec"];
    let (resource_attributes, path) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
    let namespace = &request.target.namespace;
    let mut errors = Vec::new();
    let mut reject = |field: &str, value: &Value, message: &str| {
        errors.push(FieldError::new(field, ErrorType::Invalid, message).with_value(value.clone()))
    };
    if resource_attributes.is_null() == path.is_null() {
        reject(
            "spec",
            path,
            "exactly one of nonResourceAttributes or resourceAttributes must be specified",
        );
    }
    if user.name.is_empty() && user.groups.is_empty() {
        reject(
            "spec.user",
            &json!(""),
            "at least one of user or group must be specified",
        );
    }
    if !namespace.is_empty()
        && resource_attributes.is_object()
        && string_field(resource_attributes, "namespace") != namespace
    {
        reject(
            "spec.resourceAttributes.namespace",
            &json!(string_field(resource_attributes, "namespace")),
            "must match metadata.namespace",
        );
    }
    if !namespace.is_empty() && path.is_object() {
        reject(
            "spec.nonResourceAttributes",
            path,
            "disallowed on this kind of request",
        );
    }
    let is_ignored = |name: &str, value: &Value| {
        let is_empty = value.is_null()
            || *value == ""
            || value.as_i64() == Some(0)
            || *value == json!({})
            || *value == json!([]);
        is_empty || name == "managedFields" || (name == "namespace" && !namespace.is_empty())
    };
    if review["metadata"]
        .as_object()
        .is_some_and(|metadata| !metadata.iter().all(|(name, value)| is_ignored(name, value)))
    {
        reject("metadata", &review["metadata"], "must be empty");
    }
    errors.extend(holdfast_machinery::validation::validate_review_attributes(
        review,
    ));
    if errors.is_empty() {
        return Ok(());
    }
    let object_ref = ObjectRef {
        group: request.resource.group.clone(),
        ..ObjectRef::default()
    };
    Err(Status::invalid(object_ref, &errors))
}
