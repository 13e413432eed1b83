//! Request URIs: absolute URIs and absolute paths.

use std::net::Ipv6Addr;

/// Returns whether Go's `url.ParseRequestURI` accepts a string.
pub(super) fn is_uri(input: &str) -> bool {
    if input.is_empty() || input.bytes().any(|byte| byte < b' ' || byte == 0x7f) {
        return false;
    }
    if input == "*" {
        return true;
    }
    let Some((scheme, rest)) = scheme(input) else {
        return false;
    };
    let rest = rest.split('?').next().unwrap_or_default();
    if !rest.starts_with('/') {
        return !scheme.is_empty();
    }
    let authority = rest.strip_prefix("//").filter(|_| !scheme.is_empty());
    let Some(authority) = authority else {
        return is_escaped(rest);
    };
    let (authority, path) = match authority.find('/') {
        Some(slash) => authority.split_at(slash),
        None => (authority, ""),
    };
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    is_host(host, scheme) && is_user(user) && is_escaped(path)
}

/// Splits off the scheme, which may be empty. Returns `None` if the input starts with a colon.
fn scheme(input: &str) -> Option<(&str, &str)> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
    let length = input.bytes().take_while(is_allowed).count();
    let (scheme, rest) = input.split_at(length);
    match rest.strip_prefix(':') {
        Some(_) if scheme.is_empty() => None,
        Some(rest) if scheme.starts_with(|part: char| part.is_ascii_alphabetic()) => {
            Some((scheme, rest))
        }
        _ => Some(("", input)),
    }
}

/// Returns whether every percent sign is followed by two hex digits.
fn is_escaped(input: &str) -> bool {
    let is_digit = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_hexdigit);
    let bytes = input.as_bytes();
    let mut signs = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'%');
    signs.all(|(index, _)| is_digit(bytes.get(index + 1)) && is_digit(bytes.get(index + 2)))
}

fn is_user(input: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=%@".contains(&byte);
    input.bytes().all(is_allowed) && is_escaped(input)
}

/// Validates a host with an optional port. Extra colons in the host are only rejected for `http` and `https`.
fn is_host(input: &str, scheme: &str) -> bool {
    match input.rfind('[') {
        Some(0) => {
            let Some((address, port)) = input[1..].rsplit_once(']') else {
                return false;
            };
            // An IPv6 zone starts with an escaped percent sign.
            let (address, has_zone) = match address.split_once("%25") {
                Some((address, zone)) => (address, !zone.is_empty() && is_zone(zone)),
                None => (address, true),
            };
            has_zone && is_port(port) && address.parse::<Ipv6Addr>().is_ok()
        }
        Some(_) => false,
        None => {
            let is_strict = ["http", "https"]
                .iter()
                .any(|part| scheme.eq_ignore_ascii_case(part));
            let colon = if is_strict {
                input.find(':')
            } else {
                input.rfind(':')
            };
            colon.is_none_or(|colon| is_port(&input[colon..])) && is_host_name(input)
        }
    }
}

fn is_port(input: &str) -> bool {
    let digits = input.strip_prefix(':');
    input.is_empty() || digits.is_some_and(|port| port.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_host_byte(byte: u8) -> bool {
    !byte.is_ascii() || byte.is_ascii_alphanumeric() || b"-_.~!$&'()*+,;=:[]<>\"".contains(&byte)
}

/// In a host name, only non-ASCII bytes and the percent sign itself may be escaped.
fn is_host_name(input: &str) -> bool {
    let bytes = input.as_bytes();
    let is_valid = |(index, byte): (usize, &u8)| match byte {
        b'%' => {
            matches!(
                bytes.get(index + 1),
                Some(b'8' | b'9' | b'a'..=b'f' | b'A'..=b'F')
            ) || bytes[index..].starts_with(b"%25")
        }
        byte => is_host_byte(*byte),
    };
    is_escaped(input) && bytes.iter().enumerate().all(is_valid)
}

fn is_zone(input: &str) -> bool {
    is_escaped(input) && input.bytes().all(|byte| byte == b'%' || is_host_byte(byte))
}
