//! Checks for Services, Endpoints and EndpointSlices.

use std::collections::HashSet;

use super::error_list::ErrorList;
use super::field::Field;
use super::{ip, names, rules};
use crate::json::{Value, json};
use crate::scheme::api_resource::NameRule;

/// The node port range.
const NODE_PORTS: std::ops::RangeInclusive<i64> = 30_000..=32_767;

/// Checks ports and the rules for headless and ExternalName services. Values that the server allocates (cluster IPs,
/// node ports) may be missing.
pub(super) fn check(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let spec = new.at("spec");
    if let Some(old) = old {
        check_update(&spec, &old.at("spec"), errs);
    }
    check_annotations(&new.at("metadata.annotations"), &spec, errs);
    let (kind, ports) = (spec.at("type").as_str(), spec.at("ports"));
    let is_headless = spec.at("clusterIP").as_str() == "None"
        || spec.at("clusterIPs").strings().first() == Some(&"None");
    if ports.is_empty() && !is_headless && kind != "ExternalName" {
        errs.required(&ports, "");
    }
    match kind {
        "LoadBalancer" | "NodePort" if is_headless => {
            let detail = format!("may not be set to 'None' for {kind} services");
            let first = spec.with_path(format!("{}.clusterIPs[0]", spec.path));
            errs.invalid_value(&first, json!("None"), detail);
        }
        "ExternalName" => check_external_name(&spec, errs),
        _ => {}
    }
    let mut seen = HashSet::new();
    for port in ports.items() {
        let name = port.at("name");
        if !name.is_empty() {
            errs.check_name(&name, NameRule::Label);
            if !seen.insert(name.as_str()) {
                errs.duplicate(&name);
            }
        } else if ports.len() > 1 {
            errs.required(&name, "");
        }
        rules::check("ServicePort", &port, errs);
    }
}

fn check_annotations(annotations: &Field<'_>, spec: &Field<'_>, errs: &mut ErrorList) {
    const HINTS: &str = "service.kubernetes.io/topology-aware-hints";
    let (mode, hints) = (
        annotations.key("service.kubernetes.io/topology-mode"),
        annotations.key(HINTS),
    );
    if mode.is_set() && hints.is_set() && mode.value != hints.value {
        errs.invalid(
            &mode,
            format!("must match annotations[{HINTS}] when both are specified"),
        );
    }
    let ranges = annotations.key("service.beta.kubernetes.io/load-balancer-source-ranges");
    if ranges.is_set() && spec.at("loadBalancerSourceRanges").is_empty() {
        if spec.at("type").as_str() != "LoadBalancer" {
            errs.forbidden(&ranges, "may only be used when `type` is 'LoadBalancer'");
        }
        let is_blank = ranges.as_str().trim().is_empty();
        for range in ranges.as_str().split(',').filter(|_| !is_blank) {
            check_padded_cidr(range, &ranges.path, errs);
        }
    }
}

fn check_padded_cidr(range: &str, path: &str, errs: &mut ErrorList) {
    ip::check_cidr(
        &Field::root(&Value::from(range.trim())).with_path(path),
        errs,
    );
}

fn check_external_name(spec: &Field<'_>, errs: &mut ErrorList) {
    let addresses = ["clusterIPs", "clusterIP"]
        .map(|name| spec.at(name))
        .into_iter()
        .find(|field| !field.is_empty());
    let addresses = addresses.map(|field| field.with_path(format!("{}.clusterIPs", spec.path)));
    for field in addresses
        .into_iter()
        .chain([spec.at("ipFamilies"), spec.at("ipFamilyPolicy")])
        .filter(Field::is_set)
    {
        errs.forbidden(&field, "may not be set for ExternalName services");
    }
    let name = spec.at("externalName");
    if name.as_str().trim_end_matches('.').is_empty() {
        return errs.required(&name, "");
    }
    // A single trailing dot is allowed and marks a fully qualified name.
    let trimmed = name.as_str().strip_suffix('.').unwrap_or(name.as_str());
    for detail in names::subdomain(trimmed) {
        errs.invalid_value(&name, json!(trimmed), detail);
    }
}

/// Checks that no port is used twice.
pub(super) fn check_duplicate_ports(spec: &Field<'_>, errs: &mut ErrorList) {
    let (mut node_ports, mut service_ports) = (HashSet::new(), HashSet::new());
    for port in spec.at("ports").items() {
        let protocol = port.at("protocol").as_str();
        let node = port.at("nodePort");
        let number = node.as_i64().unwrap_or_default();
        if number != 0 {
            if spec.at("type").as_str() == "ClusterIP" {
                errs.forbidden(&node, "may not be used when `type` is 'ClusterIP'");
            } else if !NODE_PORTS.contains(&number) {
                let detail = "provided port is not in the valid range. The range of valid ports is 30000-32767";
                errs.invalid(&node, detail);
            }
            if !node_ports.insert((protocol, number)) {
                errs.duplicate(&node);
            }
        }
        let number = port.at("port").as_i64().unwrap_or_default();
        if !service_ports.insert((protocol, number)) {
            errs.duplicate_value(&port, json!({ "protocol": protocol, "port": number }), "");
        }
    }
}

/// Checks the cluster IPs.
pub(super) fn check_addresses(spec: &Field<'_>, errs: &mut ErrorList) {
    let (first, all) = (spec.at("clusterIP"), spec.at("clusterIPs"));
    let listed = all.strings().first().copied();
    if !first.is_empty() && listed.is_some_and(|listed| listed != first.as_str()) {
        errs.invalid(&all, "first value must match `clusterIP`");
    }
    ip::check_pair(&all, errs);
    if all.strings().contains(&"None") && all.len() > 1 {
        let detail = "must be the only value if set to 'None'";
        errs.invalid_value(&all, json!("None"), detail);
    }
    let addresses: Vec<Field<'_>> = match all.is_empty() {
        true => vec![first],
        false => all.items().collect(),
    };
    for address in addresses {
        if !["", "None"].contains(&address.as_str()) {
            ip::check(&address, errs);
        }
    }
}

/// Checks `loadBalancerSourceRanges`. Upstream capitalizes the field in errors.
pub(super) fn check_source_ranges(spec: &Field<'_>, errs: &mut ErrorList) {
    let ranges = spec.at("loadBalancerSourceRanges");
    let ranges = ranges.with_path(format!("{}.LoadBalancerSourceRanges", spec.path));
    if !ranges.is_empty() && spec.at("type").as_str() != "LoadBalancer" {
        let detail = "may only be used when `type` is 'LoadBalancer'";
        errs.forbidden(&ranges, detail);
    }
    for range in ranges.items() {
        check_padded_cidr(range.as_str(), &range.path, errs);
    }
}

/// Checks `externalTrafficPolicy` and `healthCheckNodePort`.
pub(super) fn check_traffic(spec: &Field<'_>, errs: &mut ErrorList) {
    let (policy, port) = (
        spec.at("externalTrafficPolicy"),
        spec.at("healthCheckNodePort"),
    );
    let kind = spec.at("type").as_str();
    let is_external = match kind {
        "LoadBalancer" | "NodePort" => true,
        _ => kind == "ClusterIP" && !spec.at("externalIPs").is_empty(),
    };
    if is_external {
        errs.check_enum(&policy, &["Cluster", "Local"]);
    } else if !policy.is_empty() {
        let detail = "may only be set for externally-accessible services";
        errs.invalid(&policy, detail);
    }
    if port.as_i64().unwrap_or_default() != 0 {
        if kind == "LoadBalancer" && policy.as_str() == "Local" {
            errs.check_port(&port);
        } else {
            let detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
            errs.invalid(&port, detail);
        }
    }
}

/// Checks that the cluster IP is unchanged, unless the old or new service has none. An omitted cluster IP or node port
/// is carried over from the old service.
fn check_update(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    let has_type = |spec: &Field<'_>, kind: &str| spec.at("type").as_str() == kind;
    if has_type(new, "ExternalName") || has_type(old, "ExternalName") {
        return;
    }
    let first = |spec: &Field<'_>| match spec.at("clusterIP").as_str() {
        "" => spec
            .at("clusterIPs")
            .strings()
            .first()
            .copied()
            .unwrap_or_default()
            .to_owned(),
        ip => ip.to_owned(),
    };
    let (now, before) = (first(new), first(old));
    if !before.is_empty() && !now.is_empty() && now != before {
        let list = new.at("clusterIPs");
        let displayed = match list.is_empty() {
            true => json!([now]),
            false => list.value.clone(),
        };
        let field = list.with_path(format!("{}[0]", list.path));
        errs.invalid_value(&field, displayed, "may not change once set");
    }
    let (family, old_family) = (
        new.at("ipFamilies").items().next(),
        old.at("ipFamilies").items().next(),
    );
    if let (Some(family), Some(old_family)) = (family, old_family)
        && now != "None"
        && family.value != old_family.value
    {
        errs.invalid(&family, "may not change once set");
    }
    let policy = new.at("ipFamilyPolicy");
    if new.at("ipFamilies").len() == 1
        && old.at("ipFamilies").len() == 2
        && policy.as_str() != "SingleStack"
    {
        errs.invalid(
            &policy,
            "must be 'SingleStack' to release the secondary IP family",
        );
    }
    let (port, old_port) = (new.at("healthCheckNodePort"), old.at("healthCheckNodePort"));
    if port.is_set()
        && old_port.is_set()
        && has_type(new, "LoadBalancer")
        && new.value["externalTrafficPolicy"] == "Local"
    {
        errs.forbid_change(&port, &old_port, "field is immutable");
    }
    let class = new.at("loadBalancerClass");
    if has_type(new, "LoadBalancer")
        && has_type(old, "LoadBalancer")
        && class.as_str() != old.at("loadBalancerClass").as_str()
    {
        errs.invalid_str(&class, "may not change once set");
    }
}

/// Checks endpoint ports. The name is optional if there is only one.
pub(super) fn check_endpoint_ports(ports: &Field<'_>, errs: &mut ErrorList) {
    for port in ports.items() {
        let name = port.at("name");
        match name.is_empty() {
            true if ports.len() > 1 => errs.required(&name, ""),
            _ => errs.check_name(&name, NameRule::Label),
        }
        rules::check("EndpointPort", &port, errs);
    }
}

/// Checks an EndpointSlice.
pub(super) fn check_slice(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let kind = new.at("addressType");
    if let Some(old) = old {
        errs.check_immutable(&kind, &old.at("addressType"));
    }
    errs.check_required_enum(&kind, &["FQDN", "IPv4", "IPv6"]);
    let (endpoints, ports) = (new.at("endpoints"), new.at("ports"));
    if endpoints.len() > 1000 {
        return errs.too_many(&endpoints, 1000);
    }
    for endpoint in endpoints.items() {
        let addresses = endpoint.at("addresses");
        if addresses.is_empty() {
            errs.required(&addresses, "must contain at least 1 address");
        }
        if addresses.len() > 100 {
            errs.too_many(&addresses, 100);
        }
        for address in addresses.items() {
            check_address(&address, kind.as_str(), errs);
        }
        rules::check("Endpoint", &endpoint, errs);
    }
    if ports.len() > 20_000 {
        return errs.too_many(&ports, 20_000);
    }
    let mut seen = HashSet::new();
    for port in ports.items() {
        let name = port.at("name");
        errs.check_name(&name, NameRule::Label);
        if !seen.insert(name.as_str()) {
            errs.duplicate_value(&name, json!(name.as_str()), "");
        }
        errs.check_enum(&port.at("protocol"), &["SCTP", "TCP", "UDP"]);
        let protocol = port.at("appProtocol");
        if protocol.is_set() {
            errs.invalid_each(&protocol, names::qualified(protocol.as_str()));
        }
    }
}

fn check_address(address: &Field<'_>, kind: &str, errs: &mut ErrorList) {
    let is_valid = |rule: fn(std::net::IpAddr) -> bool| address.as_str().parse().is_ok_and(rule);
    match kind {
        "IPv4" if !is_valid(|address| address.is_ipv4()) => {
            errs.invalid_str(address, "must be a valid IPv4 address");
        }
        "IPv6" if !is_valid(|address| address.is_ipv6()) => {
            errs.invalid_str(address, "must be a valid IPv6 address");
        }
        "IPv4" | "IPv6" => {
            ip::check_canonical(address, errs);
            ip::check_non_special(address, errs);
        }
        "FQDN" => {
            let name = address
                .as_str()
                .strip_suffix('.')
                .unwrap_or(address.as_str());
            errs.invalid_each(address, names::subdomain(name));
            if !name.contains('.') {
                errs.invalid_str(
                    address,
                    "should be a domain with at least two segments separated by dots",
                );
            } else if name.split('.').any(|label| label.len() > 63) {
                errs.invalid_str(address, names::too_long(63));
            }
        }
        _ => {}
    }
}
