//! Validates the query parameters of a request before it is executed.

use holdfast_machinery::json::json;
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Status};

use super::{Request, negotiation};

/// The maximum length of `fieldManager`, in bytes.
pub(crate) const MAX_FIELD_MANAGER_LENGTH: usize = 128;

/// Validates the parameters of the request's verb.
pub(crate) fn validate(request: &Request) -> Result<(), Status> {
    let (verb, query) = (request.verb, &request.query);
    let is_apply =
        verb == "patch" && negotiation::patch_type(&request.headers, &request.resource)?.is_none();
    let numbers: &[&str] = match verb {
        "list" | "watch" | "deletecollection" => &["limit", "timeoutSeconds"],
        "delete" => &["gracePeriodSeconds"],
        _ => &[],
    };
    for name in numbers {
        let text = query.get(name);
        if !text.is_empty() && text.parse::<i64>().is_err() {
            return Err(Status::bad_request(format!(
                "strconv.ParseInt: parsing {text:?}: invalid syntax"
            )));
        }
    }
    let options = match verb {
        "create" => "CreateOptions",
        "update" => "UpdateOptions",
        "patch" => "PatchOptions",
        _ => return Ok(()),
    };
    let mut errors = Vec::new();
    if is_apply && query.get("fieldManager").is_empty() {
        errors.push(FieldError::new(
            "fieldManager",
            ErrorType::Required,
            "is required for apply patch",
        ));
    }
    if verb == "patch" && query.contains("force") && !is_apply {
        let detail = "may not be specified for non-apply patch";
        errors.push(FieldError::new("force", ErrorType::Forbidden, detail));
    }
    validate_field_manager(query.get("fieldManager"), &mut errors);
    errors.extend(check_dry_run(query.get_all("dryRun")));
    let validation = query.get("fieldValidation");
    if !["", "Ignore", "Strict", "Warn"].contains(&validation) {
        let detail = "supported values: \"\", \"Ignore\", \"Strict\", \"Warn\"";
        let error = FieldError::new("fieldValidation", ErrorType::NotSupported, detail);
        errors.push(error.with_value(validation));
    }
    into_result(options, &errors)
}

fn validate_field_manager(manager: &str, errors: &mut Vec<FieldError>) {
    if manager.len() > MAX_FIELD_MANAGER_LENGTH {
        let detail = format!("may not be more than {MAX_FIELD_MANAGER_LENGTH} bytes");
        errors.push(FieldError::new("fieldManager", ErrorType::TooLong, detail));
    }
    // Report only the first such character, because the name may be as long as the URL.
    if let Some((index, invalid)) = manager.char_indices().find(|(_, item)| item.is_control()) {
        let detail = format!(
            "should only contain printable characters (invalid character U+{:04X} at position {index})",
            u32::from(invalid)
        );
        errors
            .push(FieldError::new("fieldManager", ErrorType::Invalid, detail).with_value(manager));
    }
}

/// Returns the error for unknown values of `dryRun`, if there are any.
pub(crate) fn check_dry_run<'a>(stages: impl Iterator<Item = &'a str>) -> Option<FieldError> {
    let stages: Vec<&str> = stages.filter(|stage| !stage.is_empty()).collect();
    stages.iter().any(|stage| *stage != "All").then(|| {
        let detail = "supported values: \"All\"";
        FieldError::new("dryRun", ErrorType::NotSupported, detail).with_value(json!(stages))
    })
}

/// Fails if there are errors in the options.
pub(crate) fn into_result(options: &str, errors: &[FieldError]) -> Result<(), Status> {
    if errors.is_empty() {
        return Ok(());
    }
    let object_ref = ObjectRef {
        group: "meta.k8s.io".to_owned(),
        kind: options.to_owned(),
        name: String::new(),
    };
    Err(Status::invalid(object_ref, errors))
}
