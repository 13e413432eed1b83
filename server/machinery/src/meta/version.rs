//! The priority of API versions: GA before beta before alpha, and higher numbers first.

use std::cmp::Reverse;

/// The sort key of a version. The smallest comes first in discovery and is preferred by clients.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum VersionPriority<'a> {
    /// A Kubernetes-style version, such as `v2` or `v1beta3`.
    Numbered(Reverse<(Stability, u64, u64)>),
    /// Any other name.
    Named(&'a str),
}

/// The stability level of a version.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stability {
    Alpha,
    Beta,
    Stable,
}

impl<'a> VersionPriority<'a> {
    pub(crate) fn new(version: &'a str) -> Self {
        parsed(version).map_or(Self::Named(version), |parsed| {
            Self::Numbered(Reverse(parsed))
        })
    }
}

fn parsed(version: &str) -> Option<(Stability, u64, u64)> {
    let rest = version.strip_prefix('v')?;
    let end = rest.find(|c: char| !c.is_ascii_digit());
    let (major, rest) = rest.split_at(end.unwrap_or(rest.len()));
    let (stability, minor) = match (rest.strip_prefix("alpha"), rest.strip_prefix("beta")) {
        (Some(minor), _) => (Stability::Alpha, minor),
        (_, Some(minor)) => (Stability::Beta, minor),
        _ if rest.is_empty() => (Stability::Stable, "0"),
        _ => return None,
    };
    // `parse` would accept a sign.
    let is_plain = minor.bytes().all(|byte| byte.is_ascii_digit());
    Some((
        stability,
        major.parse().ok()?,
        minor.parse().ok().filter(|_| is_plain)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_sorted_by_kubernetes_priority() {
        let expected = [
            "v10",
            "v2",
            "v1",
            "v11beta2",
            "v10beta3",
            "v3beta1",
            "v12alpha1",
            "v11alpha2",
            "foo1",
            "foo10",
            "v",
            "v1beta",
            "v1beta+1",
            "v1gamma1",
        ];
        let mut versions = expected;
        versions.sort_unstable();
        versions.sort_by_key(|version| VersionPriority::new(version));
        assert_eq!(versions, expected);
    }
}
