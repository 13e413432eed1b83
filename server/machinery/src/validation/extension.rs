//! Rules for kinds that extend the API: webhooks and other servers. Those for custom kinds are in
//! [`crate::apiextensions::crd`].

use std::collections::HashSet;

use super::place::Place;
use super::report::Report;
use super::{labels, names};
use crate::json::json;
use crate::scheme::kind::NameRule;

/// The versions of reviews that webhooks may support.
const REVIEWS: [&str; 2] = ["v1", "v1beta1"];

/// The operations that webhooks may be called for.
const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];

/// Rules for both kinds of webhook configurations.
pub(super) fn check_webhooks(new: &Place<'_>, _: Option<&Place<'_>>, report: &mut Report) {
    let mut known = HashSet::new();
    for hook in new.at("webhooks").items() {
        check_webhook(&hook, report);
        let name = hook.at("name");
        if !name.is_empty() && !known.insert(name.text()) {
            report.duplicate(&name);
        }
    }
}

fn check_webhook(hook: &Place<'_>, report: &mut Report) {
    let name = hook.at("name");
    let errors = names::subdomain(name.text());
    if name.is_empty() {
        report.required(&name, "");
    } else if !errors.is_empty() {
        report.invalid(&name, errors.join(","));
    } else if name.text().split('.').count() < 3 {
        report.invalid(
            &name,
            "should be a domain with at least three segments separated by dots",
        );
    }
    for rule in hook.at("rules").items() {
        check_rule(&rule, report);
    }
    report.check_choice(&hook.at("failurePolicy"), &["Fail", "Ignore"]);
    report.check_choice(&hook.at("matchPolicy"), &["Equivalent", "Exact"]);
    report.check_choice(&hook.at("reinvocationPolicy"), &["IfNeeded", "Never"]);
    let effects = hook.at("sideEffects");
    match effects.is_there() {
        true => report.check_choice(&effects, &["None", "NoneOnDryRun"]),
        false => report.required(&effects, "must specify one of None, NoneOnDryRun"),
    }
    let timeout = hook.at("timeoutSeconds");
    if timeout
        .number()
        .is_some_and(|seconds| !(1..=30).contains(&seconds))
    {
        report.invalid(
            &timeout,
            "the timeout value must be between 1 and 30 seconds",
        );
    }
    labels::check_selector(&hook.at("namespaceSelector"), report);
    labels::check_selector(&hook.at("objectSelector"), report);
    check_client(&hook.at("clientConfig"), report);
    check_reviews(&hook.at("admissionReviewVersions"), report);
}

fn check_rule(rule: &Place<'_>, report: &mut Report) {
    let operations = rule.at("operations");
    report.check_there(&operations);
    if operations.len() > 1 && operations.texts().contains(&"*") {
        report.invalid(
            &operations,
            "if '*' is present, must not specify other operations",
        );
    }
    for operation in operations.items() {
        report.check_choice(&operation, &OPERATIONS);
    }
    for (field, words) in [("apiGroups", "API groups"), ("apiVersions", "API versions")] {
        let list = rule.at(field);
        report.check_there(&list);
        if list.len() > 1 && list.texts().contains(&"*") {
            report.invalid(
                &list,
                format!("if '*' is present, must not specify other {words}"),
            );
        }
    }
    for version in rule.at("apiVersions").items() {
        report.check_there(&version);
    }
    let resources = rule.at("resources");
    report.check_there(&resources);
    for resource in resources.items() {
        report.check_there(&resource);
    }
    if resources.len() > 1 && resources.texts().contains(&"*/*") {
        report.invalid(
            &resources,
            "if '*/*' is present, must not specify other resources",
        );
    }
    report.check_choice(&rule.at("scope"), &["*", "Cluster", "Namespaced"]);
}

fn check_client(client: &Place<'_>, report: &mut Report) {
    let (address, service) = (client.at("url"), client.at("service"));
    if address.is_there() == service.is_there() {
        return report.required(client, "exactly one of url or service is required");
    }
    if address.is_there() {
        let (scheme, rest) = address.text().split_once("://").unwrap_or(("", ""));
        if scheme != "https" {
            let detail =
                "'https' is the only allowed URL scheme; desired format: https://host[/path]";
            report.invalid_value(&address, json!(scheme), detail);
        }
        if rest.is_empty() || rest.starts_with('/') {
            let detail = "host must be specified; desired format: https://host[/path]";
            report.invalid_value(&address, json!(""), detail);
        }
        return;
    }
    for field in ["name", "namespace"] {
        let place = service.at(field);
        if place.is_empty() {
            report.required(&place, &format!("service {field} is required"));
        }
    }
    let path = service.at("path");
    if !path.is_empty() && !path.text().starts_with('/') {
        report.invalid(&path, "must start with a '/'");
    }
    if service
        .at("port")
        .number()
        .is_some_and(|port| !(1..=65535).contains(&port))
    {
        let detail = "port is not valid: must be between 1 and 65535, inclusive";
        report.invalid(&service.at("port"), detail);
    }
}

fn check_reviews(versions: &Place<'_>, report: &mut Report) {
    if versions.is_empty() {
        return report.required(versions, "must specify one of v1, v1beta1");
    }
    let mut known = HashSet::new();
    for version in versions.items() {
        match known.insert(version.text()) {
            true => report.invalid_each(&version, names::service_label(version.text())),
            false => report.invalid_text(&version, "duplicate version"),
        }
    }
    if !REVIEWS.iter().any(|review| known.contains(review)) {
        report.invalid(versions, "must include at least one of v1, v1beta1");
    }
}

/// Rules for APIServices, which are other servers.
pub(super) fn check_server(new: &Place<'_>, _: Option<&Place<'_>>, report: &mut Report) {
    let spec = new.at("spec");
    let (name, version, group) = (
        new.at("metadata.name"),
        spec.at("version"),
        spec.at("group"),
    );
    let wanted = format!("{}.{}", version.text(), group.text());
    if name.text() != wanted {
        report.invalid_text(
            &name,
            format!("must be `spec.version+\".\"+spec.group`: {wanted:?}"),
        );
    }
    if !group.is_empty() {
        report.check_name(&group, NameRule::Subdomain);
    }
    report.check_needed_name(&version, NameRule::ServiceLabel);
    for (field, most) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1000)] {
        let place = spec.at(field);
        let number = place.number().unwrap_or_default();
        if !(1..=most).contains(&number) {
            let detail = format!("must be positive and less than {most}");
            report.invalid_value(&place, json!(number), detail);
        }
    }
}
