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
pub(super) const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];

const MAX_MATCH_CONDITIONS: usize = 64;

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
        check_rule(&rule, &OPERATIONS, errs);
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
    check_match_conditions(&hook.at("matchConditions"), errs);
    check_review_versions(&hook.at("admissionReviewVersions"), errs);
}

pub(super) fn check_rule(rule: &Field<'_>, supported: &[&str], errs: &mut ErrorList) {
    let operations = rule.at("operations");
    errs.check_required(&operations);
    if operations.len() > 1 && operations.strings().contains(&"*") {
        errs.invalid(
            &operations,
            "if '*' is present, must not specify other operations",
        );
    }
    for operation in operations.items() {
        errs.check_enum(&operation, supported);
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
    check_resources(&rule.at("resources"), errs);
    errs.check_enum(&rule.at("scope"), &["*", "Cluster", "Namespaced"]);
}

/// Checks that no resource of a rule is covered by a wildcard.
fn check_resources(resources: &Field<'_>, errs: &mut ErrorList) {
    errs.check_required(resources);
    let (mut wildcards, mut has_plain_resource) = (HashSet::new(), false);
    for item in resources.items() {
        errs.check_required(&item);
        let name = item.as_str();
        let Some((resource, subresource)) = name.split_once('/') else {
            // As in upstream, only the last such item counts.
            has_plain_resource = name != "*" && (has_plain_resource || !name.is_empty());
            continue;
        };
        for wildcard in [(resource, "*"), ("*", subresource)] {
            if wildcards.contains(&wildcard) {
                let detail = format!(
                    "if '{}/{}' is present, must not specify {name}",
                    wildcard.0, wildcard.1
                );
                errs.invalid(&item, detail);
            }
        }
        wildcards.insert((resource, subresource));
    }
    let names = resources.strings();
    if names.len() > 1 && names.contains(&"*/*") {
        errs.invalid(
            resources,
            "if '*/*' is present, must not specify other resources",
        );
    }
    if has_plain_resource && names.contains(&"*") {
        errs.invalid(
            resources,
            "if '*' is present, must not specify other resources without subresources",
        );
    }
}

pub(super) fn check_match_conditions(conditions: &Field<'_>, errs: &mut ErrorList) {
    if conditions.len() > MAX_MATCH_CONDITIONS {
        errs.too_many(conditions, MAX_MATCH_CONDITIONS);
    }
    let mut seen = HashSet::new();
    for condition in conditions.items() {
        let (expression, name) = (condition.at("expression"), condition.at("name"));
        if expression.as_str().trim().is_empty() {
            errs.required(&expression, "");
        }
        if name.is_empty() {
            errs.required(&name, "");
            continue;
        }
        errs.invalid_each(&name, names::qualified(name.as_str()));
        if !seen.insert(name.as_str()) {
            errs.duplicate(&name);
        }
    }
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
        let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let authority = rest.split('/').next().unwrap_or_default();
        let user = authority.rsplit_once('@').map_or("", |(user, _)| user);
        for (part, detail) in [
            (user, "user information is not permitted in the URL"),
            (fragment, "fragments are not permitted in the URL"),
            (query, "query parameters are not permitted in the URL"),
        ] {
            if !part.is_empty() {
                errs.invalid_value(&address, json!(part), detail);
            }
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
    let segments = path.as_str().get(1..).filter(|rest| !rest.is_empty());
    let segments = segments.map(|rest| rest.strip_suffix('/').unwrap_or(rest).split('/'));
    for (index, segment) in segments.into_iter().flatten().enumerate() {
        if segment.is_empty() {
            errs.invalid(&path, format!("segment[{index}] may not be empty"));
            continue;
        }
        for detail in names::subdomain(segment) {
            errs.invalid(&path, format!("segment[{index}]: {detail}"));
        }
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
