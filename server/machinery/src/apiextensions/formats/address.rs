//! Formats of addresses and names in networks.

use std::net::{IpAddr, Ipv6Addr};

use super::codes::by_pattern;

by_pattern! {
    /// One name, or several with dots between. Its parts have no upper limit here: they may have 63 bytes anyway.
    has_host_name_form: r"^([a-zA-Z0-9\p{S}\p{L}]-?[a-zA-Z0-9\p{S}\p{L}]*|([a-zA-Z0-9\p{S}\p{L}]([a-zA-Z0-9\p{S}\p{L}-]*[a-zA-Z0-9\p{S}\p{L}])?\.)+[a-zA-Z\p{L}]{2,})$";
}

/// A name of a host.
pub(super) fn is_host_name(text: &str) -> bool {
    text.len() <= 255 && text.split('.').all(|part| part.len() <= 63) && has_host_name_form(text)
}

/// A name of at most 63 small letters, digits and dashes.
pub(super) fn is_short_name(text: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_dash = |byte: Option<&u8>| byte == Some(&b'-');
    let bytes = text.as_bytes();
    (1..=63).contains(&bytes.len())
        && bytes.iter().all(|byte| is_inner(*byte))
        && !is_dash(bytes.first())
        && !is_dash(bytes.last())
}

/// Such names, of any length, with dots between; at most 253 characters.
pub(super) fn is_long_name(text: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_part = |part: &str| {
        !part.is_empty()
            && part.bytes().all(is_inner)
            && !part.starts_with('-')
            && !part.ends_with('-')
    };
    text.len() <= 253 && text.split('.').all(is_part)
}

/// An address that is written with dots. Its numbers may have zeros in front.
pub(super) fn is_ipv4(text: &str) -> bool {
    text.contains('.') && address(text).is_some()
}

/// An address that is written with colons.
pub(super) fn is_ipv6(text: &str) -> bool {
    text.parse::<Ipv6Addr>().is_ok()
}

/// A range of addresses: `10.0.0.0/8`.
pub(super) fn is_range(text: &str) -> bool {
    let Some((start, length)) = text.split_once('/') else {
        return false;
    };
    let most = match address(start) {
        Some(IpAddr::V4(_)) => 32,
        Some(IpAddr::V6(_)) => 128,
        None => return false,
    };
    number(length).is_some_and(|length| length <= most)
}

/// An address whose decimal numbers may have zeros in front.
fn address(text: &str) -> Option<IpAddr> {
    let start = text.rfind(':').map_or(0, |colon| colon + 1);
    let (groups, numbers) = text.split_at(start);
    if text.len() > 1000 || !numbers.contains('.') {
        return text.parse().ok();
    }
    let numbers: Option<Vec<String>> = numbers
        .split('.')
        .map(|one| number(one).map(|one| one.to_string()))
        .collect();
    format!("{groups}{}", numbers?.join(".")).parse().ok()
}

fn number(text: &str) -> Option<u32> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok()).flatten()
}

/// 6, 8 or 20 bytes: `00:00:5e:00:53:01`, `00-00-5e-00-53-01` or `0000.5e00.5301`.
pub(super) fn is_mac(text: &str) -> bool {
    let (separator, width) = match text.as_bytes().get(2) {
        Some(b':') => (':', 2),
        Some(b'-') => ('-', 2),
        _ => ('.', 4),
    };
    let is_group =
        |part: &str| part.len() == width && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let groups = text.split(separator).count();
    matches!(groups * width / 2, 6 | 8 | 20) && text.split(separator).all(is_group)
}
