//! Warnings about endpoints and non-canonical IP addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::validation::{ErrorList, Field};

/// Warns about the addresses in Endpoints that are not managed by the controller.
pub(crate) fn check_endpoints(endpoints: &Field<'_>, errs: &mut ErrorList) {
    let labels = endpoints.at("metadata.labels");
    let manager = labels.key("endpoints.kubernetes.io/managed-by");
    if manager.as_str() == "endpoint-controller" {
        return;
    }
    for subset in endpoints.at("subsets").items() {
        for list in ["addresses", "notReadyAddresses"] {
            for address in subset.at(list).items() {
                check_address(&address.at("ip"), errs);
            }
        }
    }
}

/// Like [`check_endpoints`], for EndpointSlices.
pub(crate) fn check_slice(slice: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    if old.is_none() && slice.at("addressType").as_str() == "FQDN" {
        errs.warn("spec.addressType: FQDN endpoints are deprecated");
    }
    let labels = slice.at("metadata.labels");
    let manager = labels.key("endpointslice.kubernetes.io/managed-by");
    let controllers = [
        "endpointslice-controller.k8s.io",
        "endpointslicemirroring-controller.k8s.io",
    ];
    if controllers.contains(&manager.as_str()) {
        return;
    }
    for endpoint in slice.at("endpoints").items() {
        for address in endpoint.at("addresses").items() {
            check_address(&address, errs);
        }
    }
}

/// Warns about load balancer ingress IPs. Upstream omits the field name from the path.
pub(crate) fn check_load_balancer(entries: &Field<'_>, errs: &mut ErrorList) {
    for entry in entries.items() {
        check_address(&entry.at("ip").with_path(entry.path), errs);
    }
}

/// Parses an IP address like upstream's `ParseIPSloppy`, which allows leading zeros.
fn parse_sloppy(input: &str) -> Option<IpAddr> {
    if input.contains(':') {
        return input.parse::<Ipv6Addr>().ok().map(IpAddr::V6);
    }
    let parts = input.split('.');
    let part = |input: &str| match input.bytes().all(|byte| byte.is_ascii_digit()) {
        true => input.parse::<u8>().ok(),
        false => None,
    };
    let parts: Option<Vec<u8>> = parts.map(part).collect();
    match parts?.as_slice() {
        [a, b, c, d] => Some(Ipv4Addr::new(*a, *b, *c, *d).into()),
        _ => None,
    }
}

/// Formats an address like Go, which prints IPv4-mapped addresses as IPv4.
fn canonical(address: IpAddr) -> String {
    address.to_canonical().to_string()
}

fn is_mapped(address: IpAddr) -> bool {
    address.is_ipv6() && address.to_canonical().is_ipv4()
}

/// Warns about a non-canonical IP address. Unparsable input is ignored.
pub(crate) fn check_address(field: &Field<'_>, errs: &mut ErrorList) {
    let (path, input) = (&field.path, field.as_str());
    let Some(address) = parse_sloppy(input) else {
        return;
    };
    if input.parse::<IpAddr>().is_err() || is_mapped(address) {
        errs.warn(format!(
            "{path}: non-standard IP address {input:?} is invalid: use {:?}",
            canonical(address)
        ));
    } else if address.is_ipv6() && address.to_string() != input {
        errs.warn(format!(
            "{path}: IPv6 address {input:?} should be in RFC 5952 canonical format ({:?})",
            address.to_string()
        ));
    }
}

/// Clears all but the first `bits` bits of an address.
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

/// Warns about a CIDR that is non-canonical or has host bits set.
pub(crate) fn check_range(field: &Field<'_>, errs: &mut ErrorList) {
    let (path, input) = (&field.path, field.as_str());
    let Some((start, length)) = input.split_once('/') else {
        return;
    };
    let (Some(address), Ok(bits)) = (parse_sloppy(start), length.parse::<u32>()) else {
        return;
    };
    let width = if address.is_ipv4() { 32 } else { 128 };
    if bits > width || !length.bytes().all(|byte| byte.is_ascii_digit()) {
        return;
    }
    let network = masked(address, bits);
    // An IPv4-mapped CIDR is printed as IPv4.
    let range = match is_mapped(network) && bits >= 96 {
        true => format!("{}/{}", canonical(network), bits - 96),
        false => format!("{network}/{bits}"),
    };
    if network != address {
        let single = format!("{}/{width}", canonical(address));
        errs.warn(format!(
            "{path}: CIDR value {input:?} is ambiguous in this context (should be {range:?} or {single:?}?)"
        ));
    }
    let is_standard =
        start.parse::<IpAddr>().is_ok() && (length == "0" || !length.starts_with('0'));
    if !is_standard || is_mapped(address) {
        errs.warn(format!(
            "{path}: non-standard CIDR value {input:?} is invalid: use {range:?}"
        ));
    }
    let is_valid = network == address && is_standard && !is_mapped(address);
    if is_valid && address.is_ipv6() && format!("{address}/{bits}") != input {
        errs.warn(format!(
            "{path}: IPv6 CIDR value {input:?} should be in RFC 5952 canonical format (\"{address}/{bits}\")"
        ));
    }
}
