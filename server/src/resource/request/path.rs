//! Reads the path and the query of a request to Kubernetes' API.

use std::borrow::Cow;

use http::Method;
use percent_encoding::percent_decode_str;
use smallvec::SmallVec;

/// What a path asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Path {
    /// `/`.
    Root,
    /// `/version`.
    Version,
    /// `/healthz`, `/livez`, `/readyz`, with the check that is asked for.
    Health(String),
    /// `/api`.
    CoreVersions,
    /// `/apis`.
    Groups,
    /// `/apis/<group>`.
    Group(String),
    /// `/api/v1`, `/apis/<group>/<version>`.
    Resources(String, String),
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
    Keys,
    /// `/holdfast/<name>`: a part of the page for people.
    Face(String),
    /// An object, a collection, or a part of an object.
    Objects(Target),
    /// Nothing that is served.
    Unknown,
}

/// The objects that a path names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) group: String,
    pub(crate) version: String,
    pub(crate) plural: String,
    /// Empty for all namespaces, and for objects that have none.
    pub(crate) namespace: String,
    /// Empty for a collection.
    pub(crate) name: String,
    pub(crate) subresource: String,
    /// Whether the path begins with `watch/`, as it did before there was a parameter for that.
    pub(crate) is_old_watch: bool,
    /// Whether the path goes on behind the subresource, as that of a proxy does.
    pub(crate) goes_on: bool,
}

impl Target {
    /// The verb that a method stands for here.
    pub(crate) fn verb(&self, method: &Method, query: &Query) -> Option<&'static str> {
        Some(match (method, !self.name.is_empty()) {
            (&Method::GET | &Method::HEAD, true) => "get",
            (&Method::GET | &Method::HEAD, false) if query.is_set("watch") => "watch",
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
    pub(crate) fn read(path: &str) -> Self {
        let trimmed = path.trim_matches('/');
        if trimmed.is_empty() {
            return Self::Root;
        }
        let decode = |part| {
            percent_decode_str(part)
                .decode_utf8()
                .ok()
                .filter(|part| !part.is_empty())
        };
        let parts: Option<SmallVec<[Cow<'_, str>; 8]>> = trimmed.split('/').map(decode).collect();
        let Some(parts) = parts else {
            return Self::Unknown;
        };
        let parts: SmallVec<[&str; 8]> = parts.iter().map(Cow::as_ref).collect();
        let text = str::to_owned;
        match parts.as_slice() {
            ["version"] => Self::Version,
            ["healthz" | "livez" | "readyz", ..] if parts.len() <= 3 => {
                Self::Health(trimmed.into())
            }
            ["metrics"] => Self::Metrics,
            [".well-known", "openid-configuration"] => Self::OpenId,
            ["openid", "v1", "jwks"] => Self::Keys,
            ["holdfast", name] => Self::Face(text(name)),
            ["openapi", "v2"] => Self::OpenApi2,
            ["openapi", "v3"] => Self::OpenApi3,
            ["openapi", "v3", rest @ ..] => Self::OpenApi3Document(rest.join("/")),
            ["api"] => Self::CoreVersions,
            ["apis"] => Self::Groups,
            ["api", version] => Self::Resources(String::new(), text(version)),
            ["apis", group] => Self::Group(text(group)),
            ["apis", group, version] => Self::Resources(text(group), text(version)),
            ["api", version, rest @ ..] => target("", version, rest),
            ["apis", group, version, rest @ ..] => target(group, version, rest),
            _ => Self::Unknown,
        }
    }
}

fn target(group: &str, version: &str, rest: &[&str]) -> Path {
    let (is_old_watch, rest) = match rest {
        ["watch", rest @ ..] if !rest.is_empty() => (true, rest),
        _ => (false, rest),
    };
    let (namespace, rest) = match rest {
        // These are parts of the namespace itself, not objects in it.
        ["namespaces", _, "status" | "finalize", ..] => ("", rest),
        ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
        _ => ("", rest),
    };
    let part = |place: usize| rest.get(place).copied().unwrap_or_default().to_owned();
    Path::Objects(Target {
        group: group.to_owned(),
        version: version.to_owned(),
        plural: part(0),
        namespace: namespace.to_owned(),
        name: part(1),
        subresource: part(2),
        is_old_watch,
        goes_on: rest.len() > 3,
    })
}

/// The parameters of a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(crate) fn read(text: Option<&str>) -> Self {
        let pairs = form_urlencoded::parse(text.unwrap_or_default().as_bytes());
        Self(pairs.into_owned().collect())
    }

    /// The first value of a name; empty if there is none.
    pub(crate) fn text(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(one, _)| one == name);
        found.map_or("", |(_, value)| value.as_str())
    }

    /// Gives a name one value, in place of all that it has.
    pub(crate) fn set(&mut self, name: &str, value: String) {
        self.0.retain(|(one, _)| one != name);
        self.0.push((name.to_owned(), value));
    }

    /// Every value of a name.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |(one, _)| one == name);
        named.map(|(_, value)| value.as_str())
    }

    /// Whether a name is there, with or without a value.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(one, _)| one == name)
    }

    /// Whether a name is there and its value means yes. As upstream, any value but `false` and `0` means yes.
    pub(crate) fn is_set(&self, name: &str) -> bool {
        let value = self.text(name);
        self.has(name) && !value.eq_ignore_ascii_case("false") && value != "0"
    }

    /// The value as a number; `None` if it is missing or not a number.
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.text(name).parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_objects_collections_and_subresources_are_read() {
        let read = |path: &str| match Path::read(path) {
            Path::Objects(target) => format!(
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
        assert_eq!(read("/api/v1/pods"), "|v1|pods|||");
        assert_eq!(read("/api/v1/namespaces"), "|v1|namespaces|||");
        assert_eq!(read("/api/v1/namespaces/a"), "|v1|namespaces||a|");
        assert_eq!(
            read("/api/v1/namespaces/a/status"),
            "|v1|namespaces||a|status"
        );
        assert_eq!(
            read("/api/v1/namespaces/a/finalize"),
            "|v1|namespaces||a|finalize"
        );
        assert_eq!(read("/api/v1/namespaces/a/pods"), "|v1|pods|a||");
        assert_eq!(read("/api/v1/nodes/n/status"), "|v1|nodes||n|status");
        assert_eq!(
            read("/apis/apps/v1/namespaces/a/deployments/web/scale"),
            "apps|v1|deployments|a|web|scale"
        );
        assert_eq!(
            read("/api/v1/namespaces/a/configmaps/x%2Fy"),
            "|v1|configmaps|a|x/y|"
        );
        assert_eq!(read("/apis"), "Groups");
        assert_eq!(
            read("/openapi/v3/apis/apps/v1"),
            "OpenApi3Document(\"apis/apps/v1\")"
        );
        assert_eq!(read("/else"), "Unknown");
    }
}
