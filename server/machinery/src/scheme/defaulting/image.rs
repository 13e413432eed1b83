//! Parses image references, as far as needed to default the pull policy.

use super::str_at;
use crate::json::{Map, Value};

/// Defaults a pull policy: `Always` if the image has the tag `latest` or neither tag nor digest, else `IfNotPresent`.
pub(super) fn default_pull_policy(object: &mut Map, image: &str, policy: &str) {
    if object.contains_key(policy) {
        return;
    }
    let value = if is_latest(str_at(object, image)) {
        "Always"
    } else {
        "IfNotPresent"
    };
    object.insert(policy, Value::from(value));
}

/// The maximum length of a repository name.
const MAX_NAME_LEN: usize = 255;

/// Returns whether a reference resolves to the tag `latest`. An invalid reference does not.
fn is_latest(image: &str) -> bool {
    let (name, digest) = match image.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => (image, None),
    };
    let (repository, tag) = match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
        _ => (name, None),
    };
    if is_image_id(image) || !is_repository(repository) || !digest.is_none_or(is_digest) {
        return false;
    }
    match tag {
        Some(tag) => tag == "latest",
        None => digest.is_none(),
    }
}

/// Returns whether a string is a bare image ID, which is not a valid reference.
fn is_image_id(input: &str) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    input.len() == 64 && input.bytes().all(is_digit)
}

/// Returns whether a name is a lowercase path with an optional registry host.
fn is_repository(name: &str) -> bool {
    let path = match name.split_once('/') {
        Some((host, path)) if looks_like_host(host) => {
            if !is_host(host) {
                return false;
            }
            path
        }
        _ => name,
    };
    name.len() <= MAX_NAME_LEN && path.split('/').all(is_path_component)
}

/// Returns whether the first component of a name denotes a registry host rather than a path component.
fn looks_like_host(part: &str) -> bool {
    let has_uppercase = part.bytes().any(|byte| byte.is_ascii_uppercase());
    part == "localhost" || part.contains(['.', ':']) || has_uppercase
}

/// Returns whether a string is a host with an optional port.
fn is_host(input: &str) -> bool {
    let (host, port) = match input.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (input, "0"),
    };
    let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    if let Some(address) = host.strip_prefix('[') {
        let address = address.strip_suffix(']').unwrap_or_default();
        let is_address = |byte: u8| byte.is_ascii_hexdigit() || byte == b':';
        return is_port && !address.is_empty() && address.bytes().all(is_address);
    }
    is_port && host.split('.').all(is_label)
}

/// Returns whether a string is alphanumeric, with optional inner dashes.
fn is_label(input: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    !input.is_empty()
        && input.bytes().all(is_part)
        && !input.starts_with('-')
        && !input.ends_with('-')
}

/// Returns whether a string is lowercase alphanumeric, separated by `.`, `_`, `__` or any number of `-`.
fn is_path_component(part: &str) -> bool {
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let mut separator = String::new();
    for byte in part.bytes() {
        if !is_alphanumeric(byte) {
            separator.push(char::from(byte));
            continue;
        }
        let is_valid_separator = matches!(separator.as_str(), "" | "." | "_" | "__")
            || separator.bytes().all(|byte| byte == b'-');
        if !is_valid_separator {
            return false;
        }
        separator.clear();
    }
    part.bytes().next().is_some_and(is_alphanumeric) && separator.is_empty()
}

/// Returns whether a string is `algorithm:hash` with at least 32 hex digits.
fn is_digest(digest: &str) -> bool {
    digest.split_once(':').is_some_and(|(algorithm, hash)| {
        algorithm
            .bytes()
            .next()
            .is_some_and(|byte| byte.is_ascii_alphabetic())
            && hash.len() >= 32
            && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_images_are_recognized_by_their_tag() {
        let digest = "sha256:e4720093a3c1381245b53a5a51b417963b3c4472d3f47fc301930a4f3b17666a";
        for image in [
            "nginx",
            "nginx:latest",
            "library/nginx",
            "localhost:5000/nginx",
            "registry.example.com:5000/team/nginx:latest",
            "Registry/nginx",
            "[::1]:5000/nginx",
            &format!("nginx:latest@{digest}"),
        ] {
            assert!(is_latest(image), "{image}");
        }
        for image in [
            "",
            "nginx:1.25",
            "registry:5000/nginx:1",
            &format!("nginx@{digest}"),
            &format!("nginx:1@{digest}"),
            "Nginx",
            "nginx@sha256:short",
            "a//b",
            "a_-b",
            "-registry.example.com/a",
            "registry.example.com:port/a",
            &"0".repeat(64),
        ] {
            assert!(!is_latest(image), "{image}");
        }
    }
}
