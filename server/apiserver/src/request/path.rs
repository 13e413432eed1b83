//! Parses the path and the query of a request.

use std::sync::Arc;

use std::borrow::Cow;

use http::Method;
use percent_encoding::percent_decode_str;
use smallvec::SmallVec;

/// The endpoint that a path names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Path {
    /// `/`.
    Root,
    /// `/version`.
    Version,
    /// `/healthz`, `/livez` or `/readyz`, optionally followed by one check.
    Health(String),
    /// `/api`.
    CoreVersions,
    /// `/apis`.
    Groups,
    /// `/apis/<group>`.
    Group(String),
    /// `/api/v1`, `/apis/<group>/<version>`.
    GroupVersion(String, String),
    /// `/openapi/v2`.
    OpenApi2,
    /// `/openapi/v3`.
    OpenApi3,
    /// `/openapi/v3/<name>`.
    OpenApi3Document(String),
    /// `/metrics`.
    Metrics,
    /// `/.well-known/openid-configuration`.
    OpenId,
    /// `/openid/v1/jwks`.
    Jwks,
    /// `/holdfast/<name>`: a path of the web UI.
    Ui(String),
    /// An object, a collection, or a subresource.
    Resource(Target),
    /// Any other path.
    Unknown,
}

/// The target of a resource request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) group: String,
    pub(crate) version: String,
    pub(crate) plural: String,
    /// Empty for all namespaces, and for cluster-scoped resources.
    pub(crate) namespace: String,
    /// Empty for a collection.
    pub(crate) name: String,
    pub(crate) subresource: String,
    /// Whether the path has the legacy `watch/` prefix.
    pub(crate) is_legacy_watch: bool,
    /// Whether the path continues after the subresource, as a proxy path does.
    pub(crate) has_trailing_path: bool,
}

impl Target {
    /// Returns the Kubernetes verb for an HTTP method on this target.
    pub(crate) fn verb(&self, method: &Method, query: &Query) -> Option<&'static str> {
        Some(match (method, !self.name.is_empty()) {
            (&Method::GET | &Method::HEAD, true) => "get",
            (&Method::GET | &Method::HEAD, false) if query.is_true("watch") => "watch",
            (&Method::GET | &Method::HEAD, false) => "list",
            (&Method::POST, _) => "create",
            (&Method::PUT, _) => "update",
            (&Method::PATCH, _) => "patch",
            (&Method::DELETE, true) => "delete",
            (&Method::DELETE, false) => "deletecollection",
            _ => return None,
        })
    }
}

impl Path {
    /// Returns the group and the version that the path belongs to.
    pub(crate) fn group_version(&self) -> Option<(&str, &str)> {
        match self {
            Self::Resource(Target { group, version, .. }) | Self::GroupVersion(group, version) => {
                Some((group, version))
            }
            Self::OpenApi3Document(name) => name.strip_prefix("apis/")?.split_once('/'),
            _ => None,
        }
    }

    pub(crate) fn parse(path: &str) -> Self {
        let trimmed = path.trim_matches('/');
        if trimmed.is_empty() {
            return Self::Root;
        }
        let decode = |segment| {
            percent_decode_str(segment)
                .decode_utf8()
                .ok()
                .filter(|segment| !segment.is_empty())
        };
        let segments: Option<SmallVec<[Cow<'_, str>; 8]>> =
            trimmed.split('/').map(decode).collect();
        let Some(segments) = segments else {
            return Self::Unknown;
        };
        let segments: SmallVec<[&str; 8]> = segments.iter().map(Cow::as_ref).collect();
        let to_owned = str::to_owned;
        match segments.as_slice() {
            ["version"] => Self::Version,
            ["healthz" | "livez" | "readyz", ..] if segments.len() <= 3 => {
                Self::Health(trimmed.into())
            }
            ["metrics"] => Self::Metrics,
            [".well-known", "openid-configuration"] => Self::OpenId,
            ["openid", "v1", "jwks"] => Self::Jwks,
            ["holdfast", name] => Self::Ui(to_owned(name)),
            ["openapi", "v2"] => Self::OpenApi2,
            ["openapi", "v3"] => Self::OpenApi3,
            ["openapi", "v3", rest @ ..] => Self::OpenApi3Document(rest.join("/")),
            ["api"] => Self::CoreVersions,
            ["apis"] => Self::Groups,
            ["api", version] => Self::GroupVersion(String::new(), to_owned(version)),
            ["apis", group] => Self::Group(to_owned(group)),
            ["apis", group, version] => Self::GroupVersion(to_owned(group), to_owned(version)),
            ["api", version, rest @ ..] => target("", version, rest),
            ["apis", group, version, rest @ ..] => target(group, version, rest),
            _ => Self::Unknown,
        }
    }
}

fn target(group: &str, version: &str, rest: &[&str]) -> Path {
    let (is_legacy_watch, rest) = match rest {
        ["watch", rest @ ..] if !rest.is_empty() => (true, rest),
        _ => (false, rest),
    };
    let (namespace, rest) = match rest {
        // These are subresources of the namespace, not resources in it.
        ["namespaces", _, "status" | "finalize", ..] => ("", rest),
        ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
        _ => ("", rest),
    };
    let segment = |index: usize| rest.get(index).copied().unwrap_or_default().to_owned();
    Path::Resource(Target {
        group: group.to_owned(),
        version: version.to_owned(),
        plural: segment(0),
        namespace: namespace.to_owned(),
        name: segment(1),
        subresource: segment(2),
        is_legacy_watch,
        has_trailing_path: rest.len() > 3,
    })
}

/// The query parameters of a request.
#[derive(Clone, Debug, Default)]
pub struct Query(Arc<[(String, String)]>);

impl Query {
    pub(crate) fn parse(query: Option<&str>) -> Self {
        let pairs = form_urlencoded::parse(query.unwrap_or_default().as_bytes());
        Self(pairs.into_owned().collect())
    }

    pub(crate) fn encode(&self) -> String {
        form_urlencoded::Serializer::new(String::new())
            .extend_pairs(self.0.iter())
            .finish()
    }

    /// Returns the first value of a parameter; empty if it is missing.
    pub fn get(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(item, _)| item == name);
        found.map_or("", |(_, value)| value.as_str())
    }

    /// Replaces all values of a parameter with one value.
    pub(crate) fn set(&mut self, name: &str, value: String) {
        let others = self.0.iter().filter(|(item, _)| item != name).cloned();
        self.0 = others.chain([(name.to_owned(), value)]).collect();
    }

    /// Returns all values of a parameter.
    pub(crate) fn get_all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |(item, _)| item == name);
        named.map(|(_, value)| value.as_str())
    }

    /// Returns whether a parameter is present, with or without a value.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|(item, _)| item == name)
    }

    /// Returns whether a boolean parameter is true. As in upstream, any value but `false` and `0` is true.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        let value = self.get(name);
        self.contains(name) && !value.eq_ignore_ascii_case("false") && value != "0"
    }

    /// Returns the value of an integer parameter, or `None` if it is missing or malformed.
    pub fn get_int(&self, name: &str) -> Option<i64> {
        self.get(name).parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_objects_collections_and_subresources_are_read() {
        let parse = |path: &str| match Path::parse(path) {
            Path::Resource(target) => format!(
                "{}|{}|{}|{}|{}|{}",
                target.group,
                target.version,
                target.plural,
                target.namespace,
                target.name,
                target.subresource
            ),
            other => format!("{other:?}"),
        };
        assert_eq!(parse("/api/v1/pods"), "|v1|pods|||");
        assert_eq!(parse("/api/v1/namespaces"), "|v1|namespaces|||");
        assert_eq!(parse("/api/v1/namespaces/a"), "|v1|namespaces||a|");
        assert_eq!(
            parse("/api/v1/namespaces/a/status"),
            "|v1|namespaces||a|status"
        );
        assert_eq!(
            parse("/api/v1/namespaces/a/finalize"),
            "|v1|namespaces||a|finalize"
        );
        assert_eq!(parse("/api/v1/namespaces/a/pods"), "|v1|pods|a||");
        assert_eq!(parse("/api/v1/nodes/n/status"), "|v1|nodes||n|status");
        assert_eq!(
            parse("/apis/apps/v1/namespaces/a/deployments/web/scale"),
            "apps|v1|deployments|a|web|scale"
        );
        assert_eq!(
            parse("/api/v1/namespaces/a/configmaps/x%2Fy"),
            "|v1|configmaps|a|x/y|"
        );
        assert_eq!(parse("/apis"), "Groups");
        assert_eq!(
            parse("/openapi/v3/apis/apps/v1"),
            "OpenApi3Document(\"apis/apps/v1\")"
        );
        assert_eq!(parse("/else"), "Unknown");
    }
}
