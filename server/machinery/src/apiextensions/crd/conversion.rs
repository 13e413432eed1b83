//! How objects are converted between versions.

use std::collections::HashSet;

use super::certificates;
use super::ratchet::Strictness;
use crate::json::{Value, json};
use crate::scheme::kind::NameRule;
use crate::validation::{Place, Report, name_errors};

const FORM: &str = "; desired format: https://host[/path]";

/// Checks `spec.conversion`. Errors name fields as upstream's internal form has them.
pub(super) fn check(conversion: &Place<'_>, strictness: &Strictness<'_>, report: &mut Report) {
    if !conversion.is_there() {
        return;
    }
    let strategy = conversion.at("strategy");
    report.check_needed_choice(&strategy, &["None", "Webhook"]);
    let client = conversion.at("webhook.clientConfig");
    let client = client.called(conversion.at("webhookClientConfig").path);
    let reviews = conversion.at("webhook.conversionReviewVersions");
    let reviews = reviews.called(conversion.at("conversionReviewVersions").path);
    if strategy.text() == "Webhook" {
        check_client(&client, strictness, report);
        check_reviews(&reviews, strictness, report);
        return;
    }
    let detail = "should not be set when strategy is not set to Webhook";
    if client.is_there() {
        report.forbidden(&client, detail);
    }
    if !reviews.is_empty() {
        report.forbidden(&reviews, detail);
    }
}

fn check_client(client: &Place<'_>, strictness: &Strictness<'_>, report: &mut Report) {
    if !client.is_there() {
        return report.required(client, "required when strategy is set to Webhook");
    }
    let (address, service) = (client.at("url"), client.at("service"));
    if address.is_there() == service.is_there() {
        report.required(client, "exactly one of url or service is required");
    } else if address.is_there() {
        check_address(&address, report);
    } else {
        check_service(&service, report);
    }
    let bundle = client.at("caBundle");
    if strictness.certificates
        && let Some(fault) = certificates::fault(bundle.value)
    {
        report.invalid(&bundle, fault);
    }
}

fn check_address(address: &Place<'_>, report: &mut Report) {
    let (scheme, rest) = address
        .text()
        .split_once(':')
        .unwrap_or(("", address.text()));
    let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let authority = rest
        .strip_prefix("//")
        .and_then(|rest| rest.split('/').next());
    let (user, host) = match authority.unwrap_or_default().rsplit_once('@') {
        Some((user, host)) => (Some(user), host),
        None => (None, authority.unwrap_or_default()),
    };
    let mut refuse =
        |shown: &str, detail: &str| report.invalid_value(address, json!(shown), detail);
    if scheme != "https" {
        refuse(
            scheme,
            &format!("'https' is the only allowed URL scheme{FORM}"),
        );
    }
    if host.is_empty() {
        refuse(host, &format!("host must be specified{FORM}"));
    }
    if let Some(user) = user {
        refuse(user, "user information is not permitted in the URL");
    }
    if !fragment.is_empty() {
        refuse(fragment, "fragments are not permitted in the URL");
    }
    if !query.is_empty() {
        refuse(query, "query parameters are not permitted in the URL");
    }
}

fn check_service(service: &Place<'_>, report: &mut Report) {
    // Upstream confuses the two: if the namespace is missing, it complains about the name.
    for (given, named) in [("namespace", "name"), ("name", "namespace")] {
        if service.at(given).is_empty() {
            report.required(&service.at(named), "");
        }
    }
    let port = service.at("port").number().unwrap_or_default();
    if !(1..=65535).contains(&port) {
        let detail = "port is not valid: must be between 1 and 65535, inclusive";
        report.invalid_value(&service.at("port"), json!(port), detail);
    }
    let path = service.at("path");
    let text = path.text();
    if text.is_empty() || text == "/" {
        return;
    }
    if text == "//" {
        return report.invalid(&path, "segment[0] may not be empty");
    }
    if !text.starts_with('/') {
        report.invalid(&path, "must start with a '/'");
    }
    let inner: String = text.chars().skip(1).collect();
    let inner = inner.strip_suffix('/').unwrap_or(&inner);
    for (index, segment) in inner.split('/').enumerate() {
        if segment.is_empty() {
            report.invalid(&path, format!("segment[{index}] may not be empty"));
            continue;
        }
        for fault in name_errors(NameRule::Subdomain, segment) {
            report.invalid(&path, format!("segment[{index}]: {fault}"));
        }
    }
}

fn check_reviews(reviews: &Place<'_>, strictness: &Strictness<'_>, report: &mut Report) {
    if reviews.is_empty() {
        return report.required(reviews, "");
    }
    let mut known = HashSet::new();
    for version in reviews.items() {
        match known.insert(version.text()) {
            true => report.invalid_each(
                &version,
                name_errors(NameRule::ServiceLabel, version.text()),
            ),
            false => report.invalid_text(&version, "duplicate version"),
        }
    }
    if strictness.known_reviews && !known.contains("v1") && !known.contains("v1beta1") {
        let shown: Value = reviews.value.clone();
        report.invalid_value(reviews, shown, "must include at least one of v1, v1beta1");
    }
}
