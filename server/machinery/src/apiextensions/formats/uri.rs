//! URIs as they may stand in a request: absolute ones, and absolute paths.

use std::net::Ipv6Addr;

/// As Go's `url.ParseRequestURI` decides it.
pub(super) fn is_uri(text: &str) -> bool {
    if text.is_empty() || text.bytes().any(|byte| byte < b' ' || byte == 0x7f) {
        return false;
    }
    if text == "*" {
        return true;
    }
    let Some((scheme, rest)) = scheme(text) else {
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

/// The scheme, if there is one, and the rest. `None` if the text begins with a colon.
fn scheme(text: &str) -> Option<(&str, &str)> {
    let is_inner = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
    let length = text.bytes().take_while(is_inner).count();
    let (scheme, rest) = text.split_at(length);
    match rest.strip_prefix(':') {
        Some(_) if scheme.is_empty() => None,
        Some(rest) if scheme.starts_with(|one: char| one.is_ascii_alphabetic()) => {
            Some((scheme, rest))
        }
        _ => Some(("", text)),
    }
}

/// Whether each percent sign has two hexadecimal digits.
fn is_escaped(text: &str) -> bool {
    let is_digit = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_hexdigit);
    let bytes = text.as_bytes();
    let mut signs = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'%');
    signs.all(|(place, _)| is_digit(bytes.get(place + 1)) && is_digit(bytes.get(place + 2)))
}

fn is_user(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=%@".contains(&byte);
    text.bytes().all(is_allowed) && is_escaped(text)
}

/// A host with or without a port. Only in `http` and `https`, a host may not have colons itself.
fn is_host(text: &str, scheme: &str) -> bool {
    match text.rfind('[') {
        Some(0) => {
            let Some((address, port)) = text[1..].rsplit_once(']') else {
                return false;
            };
            // The zone of an address begins with an escaped percent sign.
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
                .any(|one| scheme.eq_ignore_ascii_case(one));
            let colon = if is_strict {
                text.find(':')
            } else {
                text.rfind(':')
            };
            colon.is_none_or(|colon| is_port(&text[colon..])) && is_host_name(text)
        }
    }
}

fn is_port(text: &str) -> bool {
    let digits = text.strip_prefix(':');
    text.is_empty() || digits.is_some_and(|port| port.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_host_byte(byte: u8) -> bool {
    !byte.is_ascii() || byte.is_ascii_alphanumeric() || b"-_.~!$&'()*+,;=:[]<>\"".contains(&byte)
}

/// Only bytes that are not ASCII, and the percent sign itself, may be escaped in a host.
fn is_host_name(text: &str) -> bool {
    let bytes = text.as_bytes();
    let is_right = |(place, byte): (usize, &u8)| match byte {
        b'%' => {
            matches!(
                bytes.get(place + 1),
                Some(b'8' | b'9' | b'a'..=b'f' | b'A'..=b'F')
            ) || bytes[place..].starts_with(b"%25")
        }
        byte => is_host_byte(*byte),
    };
    is_escaped(text) && bytes.iter().enumerate().all(is_right)
}

fn is_zone(text: &str) -> bool {
    is_escaped(text) && text.bytes().all(|byte| byte == b'%' || is_host_byte(byte))
}
