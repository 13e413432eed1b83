//! Rules for Ingresses, their classes, and NetworkPolicies that are code.

use super::place::Place;
use super::report::Report;
use super::{address, names};
use crate::json::json;
use crate::scheme::kind::NameRule;

/// The longest name of a controller.
const CONTROLLER: usize = 250;

/// The error for an Ingress without rules.
pub(super) fn refuse_empty(spec: &Place<'_>, report: &mut Report) {
    let detail = "either `defaultBackend` or `rules` must be specified";
    report.invalid_value(spec, spec.at("rules").value.clone(), detail);
}

/// Checks the name of a host that requests are for.
pub(super) fn check_ingress_host(host: &Place<'_>, report: &mut Report) {
    if address::is_address(host.text()) {
        report.invalid(host, "must be a DNS name, not an IP address");
    }
    check_host(host, report);
}

/// Checks the name of a host or, with `*`, of many.
pub(super) fn check_host(host: &Place<'_>, report: &mut Report) {
    let errors = match host.text().contains('*') {
        true => names::wildcard_subdomain(host.text()),
        false => names::subdomain(host.text()),
    };
    report.invalid_each(host, errors);
}

/// Checks a path that is compared with that of a request.
pub(super) fn check_path(path: &Place<'_>, report: &mut Report) {
    if !path.text().starts_with('/') {
        report.invalid_text(path, "must be an absolute path");
    }
    for part in ["//", "/./", "/../", "%2f", "%2F"] {
        if path.text().contains(part) {
            report.invalid_text(path, format!("must not contain '{part}'"));
        }
    }
    for end in ["/..", "/."] {
        if path.text().ends_with(end) {
            report.invalid_text(path, format!("cannot end with '{end}'"));
        }
    }
}

/// Checks where requests go: to a port of a service, or to another object.
pub(super) fn check_backend(backend: &Place<'_>, report: &mut Report) {
    let (service, resource) = (backend.at("service"), backend.at("resource"));
    match (service.is_there(), resource.is_there()) {
        (true, true) => {
            let detail = "cannot set both resource and service backends";
            return report.invalid_value(backend, json!(""), detail);
        }
        (false, true) => {
            report.check_there(&resource.at("kind"));
            return report.check_there(&resource.at("name"));
        }
        (false, false) => {
            return report.required(backend, "resource or service backend is required");
        }
        (true, false) => {}
    }
    report.check_needed_name(&service.at("name"), NameRule::ServiceLabel);
    let (name, number) = (service.at("port.name"), service.at("port.number"));
    let has_number = number.number().unwrap_or_default() != 0;
    match (name.is_empty(), has_number) {
        (false, true) => {
            let detail = "cannot set both port name & port number";
            report.invalid_value(backend, json!(""), detail);
        }
        (false, false) => report.invalid_each(&name, names::port_name(name.text())),
        (true, true) => report.check_port(&number),
        (true, false) => report.required(backend, "port name or number is required"),
    }
}

/// Checks a name such as `acme.io/foo`.
pub(super) fn check_controller(place: &Place<'_>, report: &mut Report) {
    if place.len() > CONTROLLER {
        report.too_long(place, CONTROLLER);
    }
    match place.text().split_once('/') {
        Some((domain, path)) if !domain.is_empty() && !path.is_empty() => {
            for detail in names::subdomain(domain) {
                report.invalid_value(place, json!(domain), detail);
            }
            let is_inner =
                |byte: u8| byte.is_ascii_alphanumeric() || br"/-._~%!$&'()*+,;=:".contains(&byte);
            if !path.bytes().all(is_inner) {
                let detail = r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')";
                report.invalid_value(place, json!(path), detail);
            }
        }
        _ => {
            let detail = "must be a domain-prefixed path (such as \"acme.io/foo\")";
            report.invalid_text(place, detail);
        }
    }
}

/// Checks which directions a policy is for.
pub(super) fn check_policy_types(types: &Place<'_>, report: &mut Report) {
    if types.len() > 2 {
        return report.invalid(types, "may not specify more than two policyTypes");
    }
    for kind in types.items() {
        report.check_choice(&kind, &["Ingress", "Egress"]);
    }
}

/// Checks the port of a policy, or its range of ports.
pub(super) fn check_policy_port(port: &Place<'_>, report: &mut Report) {
    let (number, end) = (port.at("port"), port.at("endPort"));
    if number.value.is_string() && end.is_there() {
        report.invalid(&end, "may not be specified when `port` is non-numeric");
    }
    report.check_port_or_name(&number);
    if let (Some(first), Some(last)) = (number.number(), end.number()) {
        if last < first {
            report.invalid(&end, "must be greater than or equal to `port`");
        }
        report.check_port(&end);
    }
}

/// Checks a range of addresses, and those that it leaves out.
pub(super) fn check_block(block: &Place<'_>, report: &mut Report) {
    let range = block.at("cidr");
    if range.is_empty() {
        return report.required(&range, "");
    }
    let Some(range) = address::check_range(&range, report) else {
        return;
    };
    for except in block.at("except").items() {
        if let Some(part) = address::check_range(&except, report)
            && !range.has_within(part)
        {
            report.invalid(&except, "must be a strict subset of `cidr`");
        }
    }
}
