//! Cells for services, endpoints and ingresses.

use std::collections::BTreeSet;

use super::accessors::{as_int, as_str, display, items, join_truncated};
use super::expression::Call;
use crate::json::Value;

/// Returns ports such as `80/TCP,443:30443/TCP`.
pub(super) fn service_ports(call: &Call<'_>) -> Option<Value> {
    let ports = items(call.arg(0)).iter().map(|port| {
        let protocol = as_str(&port["protocol"]);
        match (as_int(&port["port"]), as_int(&port["nodePort"])) {
            (number, 1..) => format!("{number}:{}/{protocol}", port["nodePort"]),
            (number, _) => format!("{number}/{protocol}"),
        }
    });
    let ports: Vec<String> = ports.collect();
    Some(ports.join(",").into())
}

/// Returns the external addresses of a service.
pub(super) fn external_addresses(call: &Call<'_>) -> Option<Value> {
    let service = call.object();
    let spec = &service["spec"];
    let mut external_ips: Vec<String> = items(&spec["externalIPs"]).iter().map(display).collect();
    let (placeholder, mut all) = match as_str(&spec["type"]) {
        "ClusterIP" | "NodePort" => ("<none>", Vec::new()),
        "LoadBalancer" => (
            "<pending>",
            addresses(&service["status"]["loadBalancer"]["ingress"]),
        ),
        "ExternalName" => return Some(spec["externalName"].clone()),
        _ => return Some("<unknown>".into()),
    };
    all.append(&mut external_ips);
    Some(match all.as_slice() {
        [] => placeholder.into(),
        all => all.join(",").into(),
    })
}

/// Returns the ingress addresses of a load balancer.
pub(super) fn balancers(call: &Call<'_>) -> Option<Value> {
    Some(addresses(call.arg(0)).join(",").into())
}

/// Returns the IP, or else the hostname, of each load balancer ingress, sorted and deduplicated.
fn addresses(ingress: &Value) -> Vec<String> {
    let address = |one: &Value| match (as_str(&one["ip"]), as_str(&one["hostname"])) {
        ("", "") => None,
        ("", name) => Some(name.to_owned()),
        (ip, _) => Some(ip.to_owned()),
    };
    let all: BTreeSet<String> = items(ingress).iter().filter_map(address).collect();
    all.into_iter().collect()
}

/// Returns the first three address and port pairs, and the number of omitted pairs.
pub(super) fn endpoints(call: &Call<'_>) -> Option<Value> {
    const MAX_DISPLAYED: usize = 3;
    let mut displayed = Vec::new();
    let mut count = 0;
    for subset in items(call.arg(0)) {
        let addresses = items(&subset["addresses"]);
        let ports = items(&subset["ports"]);
        count += addresses.len() * ports.len().max(1);
        let remaining = MAX_DISPLAYED - displayed.len();
        let ip = |address: &Value| as_str(&address["ip"]).to_owned();
        if ports.is_empty() {
            displayed.extend(addresses.iter().take(remaining).map(ip));
        }
        let pairs = ports
            .iter()
            .flat_map(|port| addresses.iter().map(move |address| (address, port)));
        displayed.extend(pairs.take(remaining).map(|(address, port)| {
            let port = as_int(&port["port"]);
            match ip(address) {
                ip if ip.contains(':') => format!("[{ip}]:{port}"),
                ip => format!("{ip}:{port}"),
            }
        }));
    }
    let mut cell = displayed.join(",");
    if count > MAX_DISPLAYED {
        cell.push_str(&format!(" + {} more...", count - MAX_DISPLAYED));
    }
    Some(cell.into())
}

/// Returns the first three ports of an EndpointSlice, each as its number, its name, or `*`.
pub(super) fn slice_ports(call: &Call<'_>) -> Option<Value> {
    let ports = items(call.arg(0))
        .iter()
        .map(|port| match (&port["port"], &port["name"]) {
            (Value::Null, Value::Null) => "*".to_owned(),
            (Value::Null, name) => display(name),
            (number, _) => display(number),
        });
    Some(join_truncated(ports, 3).into())
}

/// Returns the hosts of an ingress, or `*` for all hosts. The "more" count refers to rules, not hosts.
pub(super) fn hosts(call: &Call<'_>) -> Option<Value> {
    let rules = items(call.arg(0));
    let mut displayed = Vec::new();
    let mut has_more = false;
    for rule in rules {
        has_more |= displayed.len() == 3;
        match as_str(&rule["host"]) {
            "" => {}
            host if !has_more => displayed.push(host),
            _ => {}
        }
    }
    Some(match (displayed.is_empty(), has_more) {
        (true, _) => "*".into(),
        (_, false) => displayed.join(",").into(),
        (_, true) => format!("{} + {} more...", displayed.join(","), rules.len() - 3).into(),
    })
}

/// Returns the ports of an ingress, including 443 if it uses TLS.
pub(super) fn ingress_ports(call: &Call<'_>) -> Option<Value> {
    let has_certificates = !items(&call.object()["spec"]["tls"]).is_empty();
    Some(if has_certificates { "80, 443" } else { "80" }.into())
}

/// Returns the parameters reference of an IngressClass as `Kind.group/name`.
pub(super) fn class_parameters(call: &Call<'_>) -> Option<Value> {
    let reference = call.value(0)?;
    let (kind, name) = (as_str(&reference["kind"]), as_str(&reference["name"]));
    Some(match reference["apiGroup"].as_str() {
        Some(group) => format!("{kind}.{group}/{name}").into(),
        None => format!("{kind}/{name}").into(),
    })
}

/// Returns the parent reference of an IPAddress, such as `services/default/web`.
pub(super) fn address_parent(call: &Call<'_>) -> Option<Value> {
    let reference = call.value(0)?;
    let mut parent = as_str(&reference["resource"]).to_lowercase();
    for (separator, component) in [(".", "group"), ("/", "namespace")] {
        let component = as_str(&reference[component]);
        if !component.is_empty() {
            parent.push_str(separator);
            parent.push_str(component);
        }
    }
    Some(format!("{parent}/{}", as_str(&reference["name"])).into())
}
