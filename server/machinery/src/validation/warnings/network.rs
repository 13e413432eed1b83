//! Warnings about endpoints, and about addresses in an unusual form.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::validation::{Place, Report};

/// Addresses in endpoints that no controller wrote.
pub(crate) fn check_endpoints(endpoints: &Place<'_>, report: &mut Report) {
    let labels = endpoints.at("metadata.labels");
    let manager = labels.key("endpoints.kubernetes.io/managed-by");
    if manager.text() == "endpoint-controller" {
        return;
    }
    for subset in endpoints.at("subsets").items() {
        for list in ["addresses", "notReadyAddresses"] {
            for address in subset.at(list).items() {
                check_address(&address.at("ip"), report);
            }
        }
    }
}

/// The same for slices of endpoints.
pub(crate) fn check_slice(slice: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    if old.is_none() && slice.at("addressType").text() == "FQDN" {
        report.warn("spec.addressType: FQDN endpoints are deprecated");
    }
    let labels = slice.at("metadata.labels");
    let manager = labels.key("endpointslice.kubernetes.io/managed-by");
    let controllers = [
        "endpointslice-controller.k8s.io",
        "endpointslicemirroring-controller.k8s.io",
    ];
    if controllers.contains(&manager.text()) {
        return;
    }
    for endpoint in slice.at("endpoints").items() {
        for address in endpoint.at("addresses").items() {
            check_address(&address, report);
        }
    }
}

/// Addresses that a load balancer has. Upstream's warnings leave out the name of the field.
pub(crate) fn check_balancer(entries: &Place<'_>, report: &mut Report) {
    for entry in entries.items() {
        check_address(&entry.at("ip").called(entry.path), report);
    }
}

/// Reads an address as upstream once did: its parts may begin with zeros.
fn read(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        return text.parse::<Ipv6Addr>().ok().map(IpAddr::V6);
    }
    let parts = text.split('.');
    let part = |text: &str| match text.bytes().all(|byte| byte.is_ascii_digit()) {
        true => text.parse::<u8>().ok(),
        false => None,
    };
    let parts: Option<Vec<u8>> = parts.map(part).collect();
    match parts?.as_slice() {
        [a, b, c, d] => Some(Ipv4Addr::new(*a, *b, *c, *d).into()),
        _ => None,
    }
}

/// An address as Go writes it: IPv4 within IPv6 becomes plain IPv4.
fn written(address: IpAddr) -> String {
    address.to_canonical().to_string()
}

fn is_mapped(address: IpAddr) -> bool {
    address.is_ipv6() && address.to_canonical().is_ipv4()
}

/// Warns if an address is in an unusual form. Text that is not an address is ignored.
pub(crate) fn check_address(place: &Place<'_>, report: &mut Report) {
    let (path, text) = (&place.path, place.text());
    let Some(address) = read(text) else {
        return;
    };
    if text.parse::<IpAddr>().is_err() || is_mapped(address) {
        report.warn(format!(
            "{path}: non-standard IP address {text:?} is invalid: use {:?}",
            written(address)
        ));
    } else if address.is_ipv6() && address.to_string() != text {
        report.warn(format!(
            "{path}: IPv6 address {text:?} should be in RFC 5952 canonical format ({:?})",
            address.to_string()
        ));
    }
}

/// An address with all bits after the first `bits` cleared.
fn masked(address: IpAddr, bits: u32) -> IpAddr {
    match address {
        IpAddr::V4(address) => {
            let mask = u32::MAX.checked_shl(32 - bits).unwrap_or_default();
            Ipv4Addr::from_bits(address.to_bits() & mask).into()
        }
        IpAddr::V6(address) => {
            let mask = u128::MAX.checked_shl(128 - bits).unwrap_or_default();
            Ipv6Addr::from_bits(address.to_bits() & mask).into()
        }
    }
}

/// The same for a range of addresses. Its address should have no bits set after the length of the range.
pub(crate) fn check_range(place: &Place<'_>, report: &mut Report) {
    let (path, text) = (&place.path, place.text());
    let Some((start, length)) = text.split_once('/') else {
        return;
    };
    let (Some(address), Ok(bits)) = (read(start), length.parse::<u32>()) else {
        return;
    };
    let width = if address.is_ipv4() { 32 } else { 128 };
    if bits > width || !length.bytes().all(|byte| byte.is_ascii_digit()) {
        return;
    }
    let network = masked(address, bits);
    // An IPv4 range within IPv6 is written as IPv4.
    let range = match is_mapped(network) && bits >= 96 {
        true => format!("{}/{}", written(network), bits - 96),
        false => format!("{network}/{bits}"),
    };
    if network != address {
        let single = format!("{}/{width}", written(address));
        report.warn(format!(
            "{path}: CIDR value {text:?} is ambiguous in this context (should be {range:?} or {single:?}?)"
        ));
    }
    let is_standard =
        start.parse::<IpAddr>().is_ok() && (length == "0" || !length.starts_with('0'));
    if !is_standard || is_mapped(address) {
        report.warn(format!(
            "{path}: non-standard CIDR value {text:?} is invalid: use {range:?}"
        ));
    }
    let is_good = network == address && is_standard && !is_mapped(address);
    if is_good && address.is_ipv6() && format!("{address}/{bits}") != text {
        report.warn(format!(
            "{path}: IPv6 CIDR value {text:?} should be in RFC 5952 canonical format (\"{address}/{bits}\")"
        ));
    }
}
