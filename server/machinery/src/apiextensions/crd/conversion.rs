//! Validates the conversion settings of a CRD.

use std::collections::HashSet;

use super::ca_bundle;
use super::ratcheting::ValidationOptions;
use crate::json::{Value, json};
use crate::scheme::api_resource::NameRule;
use crate::validation::{ErrorList, Field, name_errors};

const URL_FORMAT_HINT: &str = "; desired format: https://host[/path]";

/// Validates `spec.conversion`. Errors use the field paths of upstream's internal type.
pub(super) fn check(conversion: &Field<'_>, options: &ValidationOptions<'_>, errs: &mut ErrorList) {
    if !conversion.is_set() {
        return;
    }
    let strategy = conversion.at("strategy");
    errs.check_required_enum(&strategy, &["None", "Webhook"]);
    let client = conversion.at("webhook.clientConfig");
    let client = client.with_path(conversion.at("webhookClientConfig").path);
    let review_versions = conversion.at("webhook.conversionReviewVersions");
    let review_versions = review_versions.with_path(conversion.at("conversionReviewVersions").path);
    if strategy.as_str() == "Webhook" {
        check_client(&client, options, errs);
        check_review_versions(&review_versions, options, errs);
        return;
    }
    let detail = "should not be set when strategy is not set to Webhook";
    if client.is_set() {
        errs.forbidden(&client, detail);
    }
    if !review_versions.is_empty() {
        errs.forbidden(&review_versions, detail);
    }
}

fn check_client(client: &Field<'_>, options: &ValidationOptions<'_>, errs: &mut ErrorList) {
    if !client.is_set() {
        return errs.required(client, "required when strategy is set to Webhook");
    }
    let (url, service) = (client.at("url"), client.at("service"));
    if url.is_set() == service.is_set() {
        errs.required(client, "exactly one of url or service is required");
    } else if url.is_set() {
        check_url(&url, errs);
    } else {
        check_service(&service, errs);
    }
    let bundle = client.at("caBundle");
    if options.certificates
        && let Some(error_message) = ca_bundle::error_message(bundle.value)
    {
        errs.invalid(&bundle, error_message);
    }
}

fn check_url(url: &Field<'_>, errs: &mut ErrorList) {
    let (scheme, rest) = url.as_str().split_once(':').unwrap_or(("", url.as_str()));
    let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let authority = rest
        .strip_prefix("//")
        .and_then(|rest| rest.split('/').next());
    let (user, host) = match authority.unwrap_or_default().rsplit_once('@') {
        Some((user, host)) => (Some(user), host),
        None => (None, authority.unwrap_or_default()),
    };
    let mut reject = |value: &str, detail: &str| errs.invalid_value(url, json!(value), detail);
    if scheme != "https" {
        reject(
            scheme,
            &format!("'https' is the only allowed URL scheme{URL_FORMAT_HINT}"),
        );
    }
    if host.is_empty() {
        reject(host, &format!("host must be specified{URL_FORMAT_HINT}"));
    }
    if let Some(user) = user {
        reject(user, "user information is not permitted in the URL");
    }
    if !fragment.is_empty() {
        reject(fragment, "fragments are not permitted in the URL");
    }
    if !query.is_empty() {
        reject(query, "query parameters are not permitted in the URL");
    }
}

fn check_service(service: &Field<'_>, errs: &mut ErrorList) {
    // Upstream swaps the two: it reports a missing namespace as a missing name, and vice versa.
    for (given, named) in [("namespace", "name"), ("name", "namespace")] {
        if service.at(given).is_empty() {
            errs.required(&service.at(named), "");
        }
    }
    let port = service.at("port").as_i64().unwrap_or_default();
    if !(1..=65535).contains(&port) {
        let detail = "port is not valid: must be between 1 and 65535, inclusive";
        errs.invalid_value(&service.at("port"), json!(port), detail);
    }
    let path = service.at("path");
    let str_value = path.as_str();
    if str_value.is_empty() || str_value == "/" {
        return;
    }
    if str_value == "//" {
        return errs.invalid(&path, "segment[0] may not be empty");
    }
    if !str_value.starts_with('/') {
        errs.invalid(&path, "must start with a '/'");
    }
    let inner: String = str_value.chars().skip(1).collect();
    let inner = inner.strip_suffix('/').unwrap_or(&inner);
    for (index, segment) in inner.split('/').enumerate() {
        if segment.is_empty() {
            errs.invalid(&path, format!("segment[{index}] may not be empty"));
            continue;
        }
        for error_message in name_errors(NameRule::Subdomain, segment) {
            errs.invalid(&path, format!("segment[{index}]: {error_message}"));
        }
    }
}

fn check_review_versions(
    review_versions: &Field<'_>,
    options: &ValidationOptions<'_>,
    errs: &mut ErrorList,
) {
    if review_versions.is_empty() {
        return errs.required(review_versions, "");
    }
    let mut seen = HashSet::new();
    for version in review_versions.items() {
        match seen.insert(version.as_str()) {
            true => errs.invalid_each(
                &version,
                name_errors(NameRule::ServiceLabel, version.as_str()),
            ),
            false => errs.invalid_str(&version, "duplicate version"),
        }
    }
    if options.known_review_version && !seen.contains("v1") && !seen.contains("v1beta1") {
        let value: Value = review_versions.value.clone();
        errs.invalid_value(
            review_versions,
            value,
            "must include at least one of v1, v1beta1",
        );
    }
}
