//! Checks for Ingresses, IngressClasses, NetworkPolicies, IPAddresses and ServiceCIDRs.

use super::error_list::{ErrorList, IMMUTABLE};
use super::field::Field;
use super::{ip, names};
use crate::json::json;
use crate::scheme::api_resource::NameRule;

/// Reports an Ingress that has neither rules nor a default backend.
pub(super) fn reject_empty_ingress(spec: &Field<'_>, errs: &mut ErrorList) {
    let detail = "either `defaultBackend` or `rules` must be specified";
    errs.invalid_value(spec, spec.at("rules").value.clone(), detail);
}

/// Checks the host of an ingress rule.
pub(super) fn check_ingress_host(host: &Field<'_>, errs: &mut ErrorList) {
    check_not_ip(host, errs);
    check_host(host, errs);
}

pub(super) fn check_not_ip(host: &Field<'_>, errs: &mut ErrorList) {
    if ip::is_address(host.as_str()) {
        errs.invalid(host, "must be a DNS name, not an IP address");
    }
}

/// Checks that a new Ingress does not name two different classes.
pub(super) fn check_class_annotation(
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    let (annotation, class) = (
        new.at("metadata.annotations")
            .key("kubernetes.io/ingress.class"),
        new.at("spec.ingressClassName"),
    );
    if old.is_none() && annotation.is_set() && class.is_set() && annotation.value != class.value {
        errs.invalid(
            &annotation.with_path("annotations.kubernetes.io/ingress.class"),
            "must match `ingressClassName` when both are specified",
        );
    }
}

pub(super) fn check_ip_address(new: &Field<'_>, _: Option<&Field<'_>>, errs: &mut ErrorList) {
    ip::check_canonical(&new.at("metadata.name"), errs);
}

/// Checks that an update of a ServiceCIDR at most adds the second IP family.
pub(super) fn check_service_cidr(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let ranges = new.at("spec.cidrs");
    if old.is_some_and(|old| {
        !ranges
            .strings()
            .starts_with(&old.at("spec.cidrs").strings())
    }) {
        errs.invalid(&ranges, IMMUTABLE);
    }
}

/// Checks a hostname, which may be a wildcard.
pub(super) fn check_host(host: &Field<'_>, errs: &mut ErrorList) {
    let errors = match host.as_str().contains('*') {
        true => names::wildcard_subdomain(host.as_str()),
        false => names::subdomain(host.as_str()),
    };
    errs.invalid_each(host, errors);
}

/// Checks an `Exact` or `Prefix` path.
pub(super) fn check_path(path: &Field<'_>, errs: &mut ErrorList) {
    if !path.as_str().starts_with('/') {
        errs.invalid_str(path, "must be an absolute path");
    }
    for part in ["//", "/./", "/../", "%2f", "%2F"] {
        if path.as_str().contains(part) {
            errs.invalid_str(path, format!("must not contain '{part}'"));
        }
    }
    for end in ["/..", "/."] {
        if path.as_str().ends_with(end) {
            errs.invalid_str(path, format!("cannot end with '{end}'"));
        }
    }
}

/// Checks an ingress backend: a service port or a resource reference.
pub(super) fn check_backend(backend: &Field<'_>, errs: &mut ErrorList) {
    let (service, resource) = (backend.at("service"), backend.at("resource"));
    match (service.is_set(), resource.is_set()) {
        (true, true) => {
            let detail = "cannot set both resource and service backends";
            return errs.invalid_value(backend, json!(""), detail);
        }
        (false, true) => {
            let group = resource.at("apiGroup");
            if group.is_set() {
                errs.invalid_each(&group, names::subdomain(group.as_str()));
            }
            errs.check_required_name(&resource.at("kind"), NameRule::Path);
            return errs.check_required_name(&resource.at("name"), NameRule::Path);
        }
        (false, false) => {
            return errs.required(backend, "resource or service backend is required");
        }
        (true, false) => {}
    }
    errs.check_required_name(&service.at("name"), NameRule::Label);
    let (name, number) = (service.at("port.name"), service.at("port.number"));
    let has_number = number.as_i64().unwrap_or_default() != 0;
    match (name.is_empty(), has_number) {
        (false, true) => {
            let detail = "cannot set both port name & port number";
            errs.invalid_value(backend, json!(""), detail);
        }
        (false, false) => errs.invalid_each(&name, names::port_name(name.as_str())),
        (true, true) => errs.check_port(&number),
        (true, false) => errs.required(backend, "port name or number is required"),
    }
}

/// Checks a domain-prefixed path such as `acme.io/foo`.
pub(super) fn check_domain_path(field: &Field<'_>, errs: &mut ErrorList) {
    match field.as_str().split_once('/') {
        Some((domain, path)) if !domain.is_empty() && !path.is_empty() => {
            for detail in names::subdomain(domain) {
                errs.invalid_value(field, json!(domain), detail);
            }
            let is_allowed =
                |byte: u8| byte.is_ascii_alphanumeric() || br"/-._~%!$&'()*+,;=:".contains(&byte);
            if !path.bytes().all(is_allowed) {
                let detail = r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')";
                errs.invalid_value(field, json!(path), detail);
            }
        }
        _ => {
            let detail = "must be a domain-prefixed path (such as \"acme.io/foo\")";
            errs.invalid_str(field, detail);
        }
    }
}

/// Checks the `policyTypes` of a NetworkPolicy.
pub(super) fn check_policy_types(types: &Field<'_>, errs: &mut ErrorList) {
    if types.len() > 2 {
        return errs.invalid(types, "may not specify more than two policyTypes");
    }
    for kind in types.items() {
        errs.check_enum(&kind, &["Ingress", "Egress"]);
    }
}

/// Checks the port or port range of a NetworkPolicy.
pub(super) fn check_policy_port(port: &Field<'_>, errs: &mut ErrorList) {
    let (number, end) = (port.at("port"), port.at("endPort"));
    if number.value.is_string() && end.is_set() {
        errs.invalid(&end, "may not be specified when `port` is non-numeric");
    }
    errs.check_port_or_name(&number);
    if let (Some(first), Some(last)) = (number.as_i64(), end.as_i64()) {
        if last < first {
            errs.invalid(&end, "must be greater than or equal to `port`");
        }
        errs.check_port(&end);
    }
}

/// Checks an `ipBlock` and its exceptions.
pub(super) fn check_block(block: &Field<'_>, errs: &mut ErrorList) {
    let range = block.at("cidr");
    if range.is_empty() {
        return errs.required(&range, "");
    }
    let Some(range) = ip::validate_cidr(&range, errs) else {
        return;
    };
    for except in block.at("except").items() {
        if let Some(part) = ip::validate_cidr(&except, errs)
            && !range.strictly_contains(part)
        {
            errs.invalid(&except, "must be a strict subset of `cidr`");
        }
    }
}
