//! The order of versions: stable ones first, then beta, then alpha, and the newest of each first.

use std::cmp::Reverse;

/// The place of a version among others. The least one is the first in discovery, which clients prefer.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum VersionRank<'a> {
    /// `v2`, `v1beta3`.
    Numbered(Reverse<(Stage, u64, u64)>),
    /// Any other name.
    Named(&'a str),
}

/// How far a version is.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Alpha,
    Beta,
    Stable,
}

impl<'a> VersionRank<'a> {
    pub(crate) fn of(version: &'a str) -> Self {
        numbers(version).map_or(Self::Named(version), |numbers| {
            Self::Numbered(Reverse(numbers))
        })
    }
}

fn numbers(version: &str) -> Option<(Stage, u64, u64)> {
    let rest = version.strip_prefix('v')?;
    let end = rest.find(|letter: char| !letter.is_ascii_digit());
    let (major, rest) = rest.split_at(end.unwrap_or(rest.len()));
    let (stage, minor) = match (rest.strip_prefix("alpha"), rest.strip_prefix("beta")) {
        (Some(minor), _) => (Stage::Alpha, minor),
        (_, Some(minor)) => (Stage::Beta, minor),
        _ if rest.is_empty() => (Stage::Stable, "0"),
        _ => return None,
    };
    // A sign would be read as part of the number.
    let is_plain = minor.bytes().all(|byte| byte.is_ascii_digit());
    Some((
        stage,
        major.parse().ok()?,
        minor.parse().ok().filter(|_| is_plain)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_in_the_order_of_kubernetes() {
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
        versions.sort_by_key(|version| VersionRank::of(version));
        assert_eq!(versions, expected);
    }
}
