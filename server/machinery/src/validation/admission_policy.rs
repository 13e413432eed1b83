//! Checks for admission policies and their bindings. [`crate::admission`] compiles the expressions.

use super::error_list::ErrorList;
use super::field::Field;
use super::registration::{OPERATIONS, check_match_conditions, check_rule};
use super::{labels, names};

/// A mutating policy cannot match deletes, which have no object to mutate.
const MUTATING_OPERATIONS: [&str; 4] = ["*", "CONNECT", "CREATE", "UPDATE"];

const MAX_AUDIT_ANNOTATIONS: usize = 20;
const MAX_VALUE_EXPRESSION_BYTES: usize = 5 * 1024;

/// The maximum number of variables of a policy. Every expression is compiled with all of them.
pub(crate) const MAX_VARIABLES: usize = 500;

pub(super) fn check_validating_policy(
    new: &Field<'_>,
    _: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    let spec = new.at("spec");
    check_policy(&spec, &OPERATIONS, errs);
    let (validations, annotations) = (spec.at("validations"), spec.at("auditAnnotations"));
    if validations.is_empty() && annotations.is_empty() {
        for list in [&validations, &annotations] {
            errs.required(
                list,
                "validations or auditAnnotations must contain at least one item",
            );
        }
    }
    for validation in validations.items() {
        require_text(
            &validation.at("expression"),
            "expression is not specified",
            errs,
        );
        for field in ["messageExpression", "message"].map(|name| validation.at(name)) {
            if !field.is_empty() && field.as_str().trim().is_empty() {
                errs.invalid(&field, "must be non-empty if specified");
            }
        }
        let message = validation.at("message");
        if message.as_str().trim().contains(['\n', '\r']) {
            errs.invalid(&message, "must not contain line breaks");
        }
        errs.check_enum(
            &validation.at("reason"),
            &["Forbidden", "Invalid", "RequestEntityTooLarge"],
        );
    }
    if annotations.len() > MAX_AUDIT_ANNOTATIONS {
        errs.invalid(
            &annotations,
            format!("must not have more than {MAX_AUDIT_ANNOTATIONS} auditAnnotations"),
        );
    }
    for annotation in annotations.items() {
        let (key, value) = (annotation.at("key"), annotation.at("valueExpression"));
        let qualified = format!("{}/{}", new.at("metadata.name").as_str(), key.as_str());
        for detail in names::qualified(&qualified) {
            errs.invalid_value(&key, qualified.as_str().into(), detail);
        }
        require_text(&value, "valueExpression is not specified", errs);
        if value.as_str().trim().len() > MAX_VALUE_EXPRESSION_BYTES {
            errs.required(
                &value,
                &format!("must not exceed {MAX_VALUE_EXPRESSION_BYTES} bytes in length"),
            );
        }
    }
    errs.check_unique(annotations.items().map(|annotation| annotation.at("key")));
}

pub(super) fn check_mutating_policy(new: &Field<'_>, _: Option<&Field<'_>>, errs: &mut ErrorList) {
    let spec = new.at("spec");
    check_policy(&spec, &MUTATING_OPERATIONS, errs);
    let mutations = spec.at("mutations");
    if mutations.is_empty() {
        errs.required(&mutations, "mutations must contain at least one item");
    }
    for mutation in mutations.items() {
        let patch_type = mutation.at("patchType");
        errs.check_required_enum(&patch_type, &["ApplyConfiguration", "JSONPatch"]);
        let name = patch_type.as_str();
        let [used, unused] = match name {
            "ApplyConfiguration" => ["applyConfiguration", "jsonPatch"],
            "JSONPatch" => ["jsonPatch", "applyConfiguration"],
            _ => continue,
        }
        .map(|field| mutation.at(field));
        match used.is_set() {
            true => require_text(&used.at("expression"), "", errs),
            false => errs.required(
                &used,
                &format!("must be specified when patchType is {name}"),
            ),
        }
        if unused.is_set() {
            errs.invalid(
                &unused,
                format!("must not be specified when patchType is {name}"),
            );
        }
    }
}

pub(super) fn check_validating_binding(
    new: &Field<'_>,
    _: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    check_binding(&new.at("spec"), &OPERATIONS, errs);
    let actions = new.at("spec.validationActions");
    for action in actions.items() {
        errs.check_enum(&action, &["Audit", "Deny", "Warn"]);
    }
    errs.check_unique(actions.items());
    let names = actions.strings();
    if names.contains(&"Deny") && names.contains(&"Warn") {
        errs.invalid(&actions, "must not contain both Deny and Warn");
    } else if names.is_empty() {
        errs.required(&actions, "at least one validation action is required");
    }
}

pub(super) fn check_mutating_binding(new: &Field<'_>, _: Option<&Field<'_>>, errs: &mut ErrorList) {
    check_binding(&new.at("spec"), &MUTATING_OPERATIONS, errs);
}

fn check_policy(spec: &Field<'_>, operations: &[&str], errs: &mut ErrorList) {
    errs.check_enum(&spec.at("failurePolicy"), &["Fail", "Ignore"]);
    check_param_kind(&spec.at("paramKind"), errs);
    let constraints = spec.at("matchConstraints");
    if constraints.is_set() {
        check_match_resources(&constraints, operations, errs);
        errs.check_required(&constraints.at("resourceRules"));
    } else {
        errs.required(&constraints, "");
    }
    check_match_conditions(&spec.at("matchConditions"), errs);
    let variables = spec.at("variables");
    if variables.len() > MAX_VARIABLES {
        errs.too_many(&variables, MAX_VARIABLES);
    }
    for variable in variables.items() {
        let name = variable.at("name");
        require_text(&name, "name is not specified", errs);
        if !name.as_str().trim().is_empty() && !is_identifier(name.as_str()) {
            errs.invalid(&name, "name is not a valid CEL identifier");
        }
        require_text(
            &variable.at("expression"),
            "expression is not specified",
            errs,
        );
    }
}

fn check_param_kind(param_kind: &Field<'_>, errs: &mut ErrorList) {
    if !param_kind.is_set() {
        return;
    }
    let (api_version, kind) = (param_kind.at("apiVersion"), param_kind.at("kind"));
    let (group, version) = api_version
        .as_str()
        .split_once('/')
        .unwrap_or(("", api_version.as_str()));
    let group_errors = if group.is_empty() {
        Vec::new()
    } else {
        names::subdomain(group)
    };
    for (field, errors) in [
        (
            &api_version,
            [group_errors, names::service_label(version)].concat(),
        ),
        (&kind, names::service_label(&kind.as_str().to_lowercase())),
    ] {
        if field.is_empty() {
            errs.required(field, "");
        } else if !errors.is_empty() {
            errs.invalid(field, errors.join(","));
        }
    }
}

fn check_binding(spec: &Field<'_>, operations: &[&str], errs: &mut ErrorList) {
    let param_ref = spec.at("paramRef");
    if param_ref.is_set() {
        let (name, selector) = (param_ref.at("name"), param_ref.at("selector"));
        errs.invalid_each(&name, names::path_segment(name.as_str()));
        labels::check_selector(&selector, errs);
        if !name.is_empty() && selector.is_set() {
            errs.forbidden(&name, "name and selector are mutually exclusive");
            errs.forbidden(&selector, "name and selector are mutually exclusive");
        } else if name.is_empty() && !selector.is_set() {
            errs.required(&param_ref, "one of name or selector must be specified");
        }
        errs.check_required_enum(&param_ref.at("parameterNotFoundAction"), &["Deny", "Allow"]);
    }
    check_match_resources(&spec.at("matchResources"), operations, errs);
}

fn check_match_resources(criteria: &Field<'_>, operations: &[&str], errs: &mut ErrorList) {
    errs.check_enum(&criteria.at("matchPolicy"), &["Equivalent", "Exact"]);
    labels::check_selector(&criteria.at("namespaceSelector"), errs);
    labels::check_selector(&criteria.at("objectSelector"), errs);
    for (list, operations) in [
        ("resourceRules", operations),
        ("excludeResourceRules", &OPERATIONS),
    ] {
        for rule in criteria.at(list).items() {
            let resource_names = rule.at("resourceNames");
            for name in resource_names.items() {
                errs.invalid_each(&name, names::path_segment(name.as_str()));
            }
            errs.check_unique(resource_names.items());
            check_rule(&rule, operations, errs);
        }
    }
}

fn require_text(field: &Field<'_>, detail: &str, errs: &mut ErrorList) {
    if field.as_str().trim().is_empty() {
        errs.required(field, detail);
    }
}

fn is_identifier(name: &str) -> bool {
    !name.starts_with(|first: char| first.is_ascii_digit())
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}
