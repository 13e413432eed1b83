//! Checks for webhook configurations and APIServices. For CRDs, see [`crate::apiextensions::crd`].

use std::collections::HashSet;

use super::error_list::ErrorList;
use super::field::Field;
use super::{labels, names};
use crate::json::json;
use crate::scheme::api_resource::NameRule;

/// The supported AdmissionReview versions.
const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

/// The operations that a webhook rule can match.
const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];

/// Checks a mutating or validating webhook configuration.
pub(super) fn check_webhooks(new: &Field<'_>, _: Option<&Field<'_>>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for hook in new.at("webhooks").items() {
        check_webhook(&hook, errs);
        let name = hook.at("name");
        if !name.is_empty() && !seen.insert(name.as_str()) {
            errs.duplicate(&name);
        }
    }
}

fn check_webhook(hook: &Field<'_>, errs: &mut ErrorList) {
    let name = hook.at("name");
    let errors = names::subdomain(name.as_str());
    if name.is_empty() {
        errs.required(&name, "");
    } else if !errors.is_empty() {
        errs.invalid(&name, errors.join(","));
    } else if name.as_str().split('.').count() < 3 {
        errs.invalid(
            &name,
            "should be a domain with at least three segments separated by dots",
        );
    }
    for rule in hook.at("rules").items() {
        check_rule(&rule, errs);
    }
    errs.check_enum(&hook.at("failurePolicy"), &["Fail", "Ignore"]);
    errs.check_enum(&hook.at("matchPolicy"), &["Equivalent", "Exact"]);
    errs.check_enum(&hook.at("reinvocationPolicy"), &["IfNeeded", "Never"]);
    let effects = hook.at("sideEffects");
    match effects.is_set() {
        true => errs.check_enum(&effects, &["None", "NoneOnDryRun"]),
        false => errs.required(&effects, "must specify one of None, NoneOnDryRun"),
    }
    let timeout = hook.at("timeoutSeconds");
    if timeout
        .as_i64()
        .is_some_and(|seconds| !(1..=30).contains(&seconds))
    {
        errs.invalid(
            &timeout,
            "the timeout value must be between 1 and 30 seconds",
        );
    }
    labels::check_selector(&hook.at("namespaceSelector"), errs);
    labels::check_selector(&hook.at("objectSelector"), errs);
    check_client(&hook.at("clientConfig"), errs);
    check_review_versions(&hook.at("admissionReviewVersions"), errs);
}

fn check_rule(rule: &Field<'_>, errs: &mut ErrorList) {
    let operations = rule.at("operations");
    errs.check_required(&operations);
    if operations.len() > 1 && operations.strings().contains(&"*") {
        errs.invalid(
            &operations,
            "if '*' is present, must not specify other operations",
        );
    }
    for operation in operations.items() {
        errs.check_enum(&operation, &OPERATIONS);
    }
    for (field, label) in [("apiGroups", "API groups"), ("apiVersions", "API versions")] {
        let list = rule.at(field);
        errs.check_required(&list);
        if list.len() > 1 && list.strings().contains(&"*") {
            errs.invalid(
                &list,
                format!("if '*' is present, must not specify other {label}"),
            );
        }
    }
    for version in rule.at("apiVersions").items() {
        errs.check_required(&version);
    }
    let resources = rule.at("resources");
    errs.check_required(&resources);
    for resource in resources.items() {
        errs.check_required(&resource);
    }
    if resources.len() > 1 && resources.strings().contains(&"*/*") {
        errs.invalid(
            &resources,
            "if '*/*' is present, must not specify other resources",
        );
    }
    errs.check_enum(&rule.at("scope"), &["*", "Cluster", "Namespaced"]);
}

fn check_client(client: &Field<'_>, errs: &mut ErrorList) {
    let (address, service) = (client.at("url"), client.at("service"));
    if address.is_set() == service.is_set() {
        return errs.required(client, "exactly one of url or service is required");
    }
    if address.is_set() {
        let (scheme, rest) = address.as_str().split_once("://").unwrap_or(("", ""));
        if scheme != "https" {
            let detail =
                "'https' is the only allowed URL scheme; desired format: https://host[/path]";
            errs.invalid_value(&address, json!(scheme), detail);
        }
        if rest.is_empty() || rest.starts_with('/') {
            let detail = "host must be specified; desired format: https://host[/path]";
            errs.invalid_value(&address, json!(""), detail);
        }
        return;
    }
    for field in ["name", "namespace"] {
        let value = service.at(field);
        if value.is_empty() {
            errs.required(&value, &format!("service {field} is required"));
        }
    }
    let path = service.at("path");
    if !path.is_empty() && !path.as_str().starts_with('/') {
        errs.invalid(&path, "must start with a '/'");
    }
    if service
        .at("port")
        .as_i64()
        .is_some_and(|port| !(1..=65535).contains(&port))
    {
        let detail = "port is not valid: must be between 1 and 65535, inclusive";
        errs.invalid(&service.at("port"), detail);
    }
}

fn check_review_versions(versions: &Field<'_>, errs: &mut ErrorList) {
    if versions.is_empty() {
        return errs.required(versions, "must specify one of v1, v1beta1");
    }
    let mut seen = HashSet::new();
    for version in versions.items() {
        match seen.insert(version.as_str()) {
            true => errs.invalid_each(&version, names::service_label(version.as_str())),
            false => errs.invalid_str(&version, "duplicate version"),
        }
    }
    if !REVIEW_VERSIONS.iter().any(|review| seen.contains(review)) {
        errs.invalid(versions, "must include at least one of v1, v1beta1");
    }
}

/// Checks an APIService.
pub(super) fn check_api_service(new: &Field<'_>, _: Option<&Field<'_>>, errs: &mut ErrorList) {
    let spec = new.at("spec");
    let (name, version, group) = (
        new.at("metadata.name"),
        spec.at("version"),
        spec.at("group"),
    );
    let expected = format!("{}.{}", version.as_str(), group.as_str());
    if name.as_str() != expected {
        errs.invalid_str(
            &name,
            format!("must be `spec.version+\".\"+spec.group`: {expected:?}"),
        );
    }
    if !group.is_empty() {
        errs.check_name(&group, NameRule::Subdomain);
    }
    errs.check_required_name(&version, NameRule::ServiceLabel);
    for (field, max) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1000)] {
        let value = spec.at(field);
        let number = value.as_i64().unwrap_or_default();
        if !(1..=max).contains(&number) {
            let detail = format!("must be positive and less than {max}");
            errs.invalid_value(&value, json!(number), detail);
        }
    }
}
