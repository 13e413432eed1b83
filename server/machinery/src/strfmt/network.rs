//! Formats of network addresses and host names.

use std::net::{IpAddr, Ipv6Addr};

use super::codes::regex_validators;

regex_validators! {
    /// One or more dot-separated labels. Their length is checked separately.
    matches_host_name_pattern: r"^([a-zA-Z0-9\p{S}\p{L}]-?[a-zA-Z0-9\p{S}\p{L}]*|([a-zA-Z0-9\p{S}\p{L}]([a-zA-Z0-9\p{S}\p{L}-]*[a-zA-Z0-9\p{S}\p{L}])?\.)+[a-zA-Z\p{L}]{2,})$";
}

/// The `hostname` format.
pub(super) fn is_host_name(input: &str) -> bool {
    input.len() <= 255
        && input.split('.').all(|part| part.len() <= 63)
        && matches_host_name_pattern(input)
}

/// The `k8s-short-name` format: at most 63 lowercase letters, digits and dashes.
pub(super) fn is_short_name(input: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_dash = |byte: Option<&u8>| byte == Some(&b'-');
    let bytes = input.as_bytes();
    (1..=63).contains(&bytes.len())
        && bytes.iter().all(|byte| is_allowed(*byte))
        && !is_dash(bytes.first())
        && !is_dash(bytes.last())
}

/// The `k8s-long-name` format: dot-separated short names of any length, at most 253 characters in total.
pub(super) fn is_long_name(input: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_part = |part: &str| {
        !part.is_empty()
            && part.bytes().all(is_allowed)
            && !part.starts_with('-')
            && !part.ends_with('-')
    };
    input.len() <= 253 && input.split('.').all(is_part)
}

/// The `ipv4` format. Leading zeros are allowed.
pub(super) fn is_ipv4(input: &str) -> bool {
    input.contains('.') && address(input).is_some()
}

/// The `ipv6` format.
pub(super) fn is_ipv6(input: &str) -> bool {
    input.parse::<Ipv6Addr>().is_ok()
}

/// The `cidr` format, such as `10.0.0.0/8`.
pub(super) fn is_cidr(input: &str) -> bool {
    let Some((start, length)) = input.split_once('/') else {
        return false;
    };
    let max = match address(start) {
        Some(IpAddr::V4(_)) => 32,
        Some(IpAddr::V6(_)) => 128,
        None => return false,
    };
    number(length).is_some_and(|length| length <= max)
}

/// Parses an IP address, allowing leading zeros in decimal octets.
fn address(input: &str) -> Option<IpAddr> {
    let start = input.rfind(':').map_or(0, |colon| colon + 1);
    let (groups, numbers) = input.split_at(start);
    if input.len() > 1000 || !numbers.contains('.') {
        return input.parse().ok();
    }
    let numbers: Option<Vec<String>> = numbers
        .split('.')
        .map(|part| number(part).map(|part| part.to_string()))
        .collect();
    format!("{groups}{}", numbers?.join(".")).parse().ok()
}

fn number(input: &str) -> Option<u32> {
    let is_number = input.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| input.parse().ok()).flatten()
}

/// The `mac` format, with 6, 8 or 20 bytes: `00:00:5e:00:53:01`, `00-00-5e-00-53-01` or `0000.5e00.5301`.
pub(super) fn is_mac(input: &str) -> bool {
    let (separator, width) = match input.as_bytes().get(2) {
        Some(b':') => (':', 2),
        Some(b'-') => ('-', 2),
        _ => ('.', 4),
    };
    let is_group =
        |part: &str| part.len() == width && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let groups = input.split(separator).count();
    matches!(groups * width / 2, 6 | 8 | 20) && input.split(separator).all(is_group)
}
