//! Rules for Services and the endpoints behind them that are code.

use std::collections::HashSet;

use super::place::Place;
use super::report::Report;
use super::{address, names, rows};
use crate::json::json;
use crate::scheme::kind::NameRule;

/// Ports of nodes that services may have.
const NODE_PORTS: std::ops::RangeInclusive<i64> = 30_000..=32_767;

/// Rules for ports and for services without addresses. Values that the server gives out itself (addresses, node ports)
/// may be missing.
pub(super) fn check(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let spec = new.at("spec");
    if let Some(old) = old {
        check_change(&spec, &old.at("spec"), report);
    }
    let (kind, ports) = (spec.at("type").text(), spec.at("ports"));
    let is_headless = spec.at("clusterIP").text() == "None"
        || spec.at("clusterIPs").texts().first() == Some(&"None");
    if ports.is_empty() && !is_headless && kind != "ExternalName" {
        report.required(&ports, "");
    }
    match kind {
        "LoadBalancer" | "NodePort" if is_headless => {
            let detail = format!("may not be set to 'None' for {kind} services");
            let first = spec.called(format!("{}.clusterIPs[0]", spec.path));
            report.invalid_value(&first, json!("None"), detail);
        }
        "ExternalName" => check_external_name(&spec, report),
        _ => {}
    }
    let mut known = HashSet::new();
    for port in ports.items() {
        let name = port.at("name");
        if !name.is_empty() {
            report.check_name(&name, NameRule::Label);
            if !known.insert(name.text()) {
                report.duplicate(&name);
            }
        } else if ports.len() > 1 {
            report.required(&name, "");
        }
        rows::check("ServicePort", &port, report);
    }
}

fn check_external_name(spec: &Place<'_>, report: &mut Report) {
    for field in ["clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
        if !spec.at(field).is_empty() {
            report.forbidden(&spec.at(field), "may not be set for ExternalName services");
        }
    }
    let name = spec.at("externalName");
    if name.text().trim_end_matches('.').is_empty() {
        return report.required(&name, "");
    }
    // A single dot at the end is allowed: it says that the name is complete.
    let whole = name.text().strip_suffix('.').unwrap_or(name.text());
    for detail in names::subdomain(whole) {
        report.invalid_value(&name, json!(whole), detail);
    }
}

/// Checks that no port is used twice.
pub(super) fn check_uses(spec: &Place<'_>, report: &mut Report) {
    let (mut of_nodes, mut of_service) = (HashSet::new(), HashSet::new());
    for port in spec.at("ports").items() {
        let protocol = port.at("protocol").text();
        let node = port.at("nodePort");
        let number = node.number().unwrap_or_default();
        if number != 0 {
            if spec.at("type").text() == "ClusterIP" {
                report.forbidden(&node, "may not be used when `type` is 'ClusterIP'");
            } else if !NODE_PORTS.contains(&number) {
                let detail = "provided port is not in the valid range. The range of valid ports is 30000-32767";
                report.invalid(&node, detail);
            }
            if !of_nodes.insert((protocol, number)) {
                report.duplicate(&node);
            }
        }
        let number = port.at("port").number().unwrap_or_default();
        if !of_service.insert((protocol, number)) {
            report.duplicate_value(&port, json!({ "protocol": protocol, "port": number }), "");
        }
    }
}

/// Checks the addresses of a service within the cluster.
pub(super) fn check_addresses(spec: &Place<'_>, report: &mut Report) {
    let (first, all) = (spec.at("clusterIP"), spec.at("clusterIPs"));
    let listed = all.texts().first().copied();
    if !first.is_empty() && listed.is_some_and(|listed| listed != first.text()) {
        report.invalid(&all, "first value must match `clusterIP`");
    }
    if all.len() > 2 {
        report.invalid(&all, "may only hold up to 2 values");
    }
    if all.texts().contains(&"None") && all.len() > 1 {
        let detail = "must be the only value if set to 'None'";
        report.invalid_value(&all, json!("None"), detail);
    }
    let given: Vec<Place<'_>> = match all.is_empty() {
        true => vec![first],
        false => all.items().collect(),
    };
    for address in given {
        if !["", "None"].contains(&address.text()) {
            address::check(&address, report);
        }
    }
}

/// Checks from where a load balancer takes requests. Upstream writes this field with a capital letter.
pub(super) fn check_source_ranges(spec: &Place<'_>, report: &mut Report) {
    let ranges = spec.at("loadBalancerSourceRanges");
    let ranges = ranges.called(format!("{}.LoadBalancerSourceRanges", spec.path));
    if !ranges.is_empty() && spec.at("type").text() != "LoadBalancer" {
        let detail = "may only be used when `type` is 'LoadBalancer'";
        report.forbidden(&ranges, detail);
    }
    for range in ranges.items() {
        address::check_range(&range, report);
    }
}

/// Checks where requests from outside may go.
pub(super) fn check_traffic(spec: &Place<'_>, report: &mut Report) {
    let (policy, port) = (
        spec.at("externalTrafficPolicy"),
        spec.at("healthCheckNodePort"),
    );
    let kind = spec.at("type").text();
    let is_outside = match kind {
        "LoadBalancer" | "NodePort" => true,
        _ => kind == "ClusterIP" && !spec.at("externalIPs").is_empty(),
    };
    if is_outside {
        report.check_choice(&policy, &["Cluster", "Local"]);
    } else if !policy.is_empty() {
        let detail = "may only be set for externally-accessible services";
        report.invalid(&policy, detail);
    }
    if port.number().unwrap_or_default() != 0 {
        if kind == "LoadBalancer" && policy.text() == "Local" {
            report.check_port(&port);
        } else {
            let detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
            report.invalid(&port, detail);
        }
    }
}

/// Addresses may not change, unless the old or the new service has none. An address or node port that is left out is
/// taken over from the old service.
fn check_change(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    let is_of = |spec: &Place<'_>, kind: &str| spec.at("type").text() == kind;
    if is_of(new, "ExternalName") || is_of(old, "ExternalName") {
        return;
    }
    let first = |spec: &Place<'_>| match spec.at("clusterIP").text() {
        "" => spec
            .at("clusterIPs")
            .texts()
            .first()
            .copied()
            .unwrap_or_default()
            .to_owned(),
        text => text.to_owned(),
    };
    let (now, before) = (first(new), first(old));
    if !before.is_empty() && !now.is_empty() && now != before {
        let list = new.at("clusterIPs");
        let shown = match list.is_empty() {
            true => json!([now]),
            false => list.value.clone(),
        };
        let place = list.called(format!("{}[0]", list.path));
        report.invalid_value(&place, shown, "may not change once set");
    }
    let class = new.at("loadBalancerClass");
    if is_of(new, "LoadBalancer")
        && is_of(old, "LoadBalancer")
        && class.text() != old.at("loadBalancerClass").text()
    {
        report.invalid_text(&class, "may not change once set");
    }
}

/// Checks the ports of endpoints. A single one needs no name.
pub(super) fn check_endpoint_ports(ports: &Place<'_>, report: &mut Report) {
    for port in ports.items() {
        let name = port.at("name");
        match name.is_empty() {
            true if ports.len() > 1 => report.required(&name, ""),
            _ => report.check_name(&name, NameRule::Label),
        }
        rows::check("EndpointPort", &port, report);
    }
}

/// Rules for EndpointSlices.
pub(super) fn check_slice(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let kind = new.at("addressType");
    if let Some(old) = old {
        report.check_unchanged(&kind, &old.at("addressType"));
    }
    report.check_needed_choice(&kind, &["FQDN", "IPv4", "IPv6"]);
    let (endpoints, ports) = (new.at("endpoints"), new.at("ports"));
    if endpoints.len() > 1000 {
        return report.too_many(&endpoints, 1000);
    }
    for endpoint in endpoints.items() {
        let addresses = endpoint.at("addresses");
        if addresses.is_empty() {
            report.required(&addresses, "must contain at least 1 address");
        }
        if addresses.len() > 100 {
            report.too_many(&addresses, 100);
        }
        for address in addresses.items() {
            check_address(&address, kind.text(), report);
        }
        report.check_name(&endpoint.at("nodeName"), NameRule::Subdomain);
        report.check_name(&endpoint.at("hostname"), NameRule::Label);
    }
    if ports.len() > 20_000 {
        return report.too_many(&ports, 20_000);
    }
    let mut known = HashSet::new();
    for port in ports.items() {
        let name = port.at("name");
        report.check_name(&name, NameRule::Label);
        if !known.insert(name.text()) {
            report.duplicate_value(&name, json!(name.text()), "");
        }
        report.check_choice(&port.at("protocol"), &["SCTP", "TCP", "UDP"]);
        if port.at("port").is_there() {
            report.check_port(&port.at("port"));
        }
    }
}

fn check_address(address: &Place<'_>, kind: &str, report: &mut Report) {
    let is_good = |rule: fn(std::net::IpAddr) -> bool| address.text().parse().is_ok_and(rule);
    match kind {
        "IPv4" if !is_good(|address| address.is_ipv4()) => {
            report.invalid_text(address, "must be a valid IPv4 address");
        }
        "IPv6" if !is_good(|address| address.is_ipv6()) => {
            report.invalid_text(address, "must be a valid IPv6 address");
        }
        "IPv4" | "IPv6" => address::check_reachable(address, report),
        _ => report.invalid_each(address, names::subdomain(address.text())),
    }
}
