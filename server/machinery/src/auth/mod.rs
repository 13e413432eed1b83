//! Authentication and authorization: user info, request attributes and policies.
//!
//! - [`rbac`]: roles and bindings, indexed by subject. [`escalation`]: privilege escalation prevention.
//! - [`bootstrap_policy`]: the default roles and ClusterRole aggregation.
//! - [`node_authorizer`]: the Node authorizer for kubelets.
//! - [`audit`]: the audit policy. [`oidc`]: OIDC claim mapping.

pub mod audit;
pub mod bootstrap_policy;
pub mod escalation;
pub mod node_authorizer;
pub mod oidc;
pub mod rbac;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::json::Value;
use crate::meta::status::{ObjectRef, Status};

/// The superuser group.
pub const MASTERS_GROUP: &str = "system:masters";
/// The group of all authenticated users.
pub const AUTHENTICATED_GROUP: &str = "system:authenticated";
/// The group of anonymous users.
pub const UNAUTHENTICATED_GROUP: &str = "system:unauthenticated";
/// The username of requests without credentials.
pub const ANONYMOUS_USER: &str = "system:anonymous";
/// The key in [`UserInfo::extra`] that identifies the certificate or token used to authenticate.
pub const CREDENTIAL_ID_KEY: &str = "authentication.kubernetes.io/credential-id";

const SERVICE_ACCOUNT_PREFIX: &str = "system:serviceaccount:";

/// The identity of a client. Serializes as Kubernetes' `UserInfo`.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct UserInfo {
    /// The username, as used in bindings and logs.
    #[serde(rename = "username", skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Distinguishes users that had the same name at different times.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The groups that the user belongs to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// Additional information from the authenticator.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub extra: BTreeMap<String, Vec<String>>,
}

impl UserInfo {
    /// Creates a user with the given name and groups.
    pub fn new(name: &str, groups: &[&str]) -> Self {
        Self {
            name: name.to_owned(),
            groups: groups.iter().map(|&group| group.to_owned()).collect(),
            ..Self::default()
        }
    }

    /// Creates the user of a service account.
    pub fn for_service_account(namespace: &str, name: &str) -> Self {
        let namespace_group = format!("system:serviceaccounts:{namespace}");
        Self::new(
            &service_account_username(namespace, name),
            &["system:serviceaccounts", &namespace_group],
        )
    }

    /// Adds `system:authenticated`, or `system:unauthenticated` for the anonymous user.
    #[must_use]
    pub fn with_authentication_group(mut self) -> Self {
        let is_anonymous = self.name == ANONYMOUS_USER;
        if !self.is_in_group(UNAUTHENTICATED_GROUP)
            && (is_anonymous || !self.is_in_group(AUTHENTICATED_GROUP))
        {
            let group = if is_anonymous {
                UNAUTHENTICATED_GROUP
            } else {
                AUTHENTICATED_GROUP
            };
            self.groups.push(group.to_owned());
        }
        self
    }

    /// Returns whether the user belongs to `group`.
    pub fn is_in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|item| item == group)
    }

    /// Returns the node name if the user is a kubelet.
    pub fn node(&self) -> Option<&str> {
        let name = self.name.strip_prefix("system:node:");
        name.filter(|_| self.is_in_group("system:nodes"))
    }
}

fn service_account_username(namespace: &str, name: &str) -> String {
    format!("{SERVICE_ACCOUNT_PREFIX}{namespace}:{name}")
}

/// Splits a service account username into namespace and name.
pub fn split_service_account_username(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix(SERVICE_ACCOUNT_PREFIX)?.split_once(':')?;
    let is_name = |name: &str| {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        !name.is_empty() && name.bytes().all(is_allowed)
    };
    (is_name(namespace) && is_name(name)).then_some((namespace, name))
}

/// The attributes of a request that authorizers evaluate, like upstream's `authorizer.Attributes`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Attributes<'a> {
    /// `get`, `create`, `bind` and so on. For a non-resource request, the lowercase HTTP method.
    pub verb: &'a str,
    /// The path of a non-resource request. If set, the fields below are empty.
    pub path: Option<&'a str>,
    /// The API group; empty for the core group.
    pub group: &'a str,
    /// The API version.
    pub version: &'a str,
    /// The resource, such as `pods`.
    pub resource: &'a str,
    /// The subresource, such as `log`.
    pub subresource: &'a str,
    /// Empty at cluster scope.
    pub namespace: &'a str,
    /// Empty for a collection.
    pub name: &'a str,
    /// The field selector of a `list`, `watch` or `deletecollection` request.
    pub field_selector: &'a str,
}

impl Attributes<'_> {
    /// Builds the `Forbidden` status for this request, with upstream's message.
    pub fn forbidden(&self, user: &UserInfo, reason: &str) -> Status {
        let Self {
            verb,
            group,
            namespace,
            ..
        } = *self;
        let target = match self.path {
            Some(path) => format!("path {path:?}"),
            None => {
                let resource = self.resource_with_subresource();
                let scope = match namespace {
                    "" => "at the cluster scope".to_owned(),
                    _ => format!("in the namespace {namespace:?}"),
                };
                format!("resource {resource:?} in API group {group:?} {scope}")
            }
        };
        let mut message = format!("User {:?} cannot {verb} {target}", user.name)
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;");
        if !reason.is_empty() {
            message = format!("{message}: {reason}");
        }
        Status::forbidden(self.status_details(), &message)
    }

    /// Returns the group, resource and name for the details of an error status.
    pub fn status_details(&self) -> ObjectRef {
        ObjectRef {
            group: self.group.to_owned(),
            kind: self.resource.to_owned(),
            name: self.name.to_owned(),
        }
    }

    /// Returns `pods` or `pods/log`.
    fn resource_with_subresource(&self) -> String {
        match self.subresource {
            "" => self.resource.to_owned(),
            subresource => format!("{}/{subresource}", self.resource),
        }
    }
}

/// Returns whether a path matches a pattern, which may end with `*`.
fn path_matches(pattern: &str, path: &str) -> bool {
    pattern == path || pattern.ends_with('*') && path.starts_with(pattern.trim_end_matches('*'))
}

/// Returns whether a resource and subresource match a pattern: `*`, `pods`, `pods/log` or `*/scale`.
fn resource_matches(pattern: &str, resource: &str, subresource: &str) -> bool {
    let matches = |name: &str| match pattern.strip_prefix(name) {
        Some("") => subresource.is_empty(),
        Some(rest) => !subresource.is_empty() && rest.strip_prefix('/') == Some(subresource),
        None => false,
    };
    pattern == "*" || matches(resource) || matches("*")
}

/// Returns the values at a path such as `spec.volumes.*.secretRef`. Lists are flattened, and `*` matches every field.
pub(crate) fn values_at<'a>(value: &'a Value, path: &str) -> Vec<&'a Value> {
    let mut found = vec![value];
    for name in path.split('.') {
        let fields = found.into_iter().filter_map(Value::as_object).flatten();
        let named =
            fields.filter(|(item, field)| (name == "*" || *item == name) && !field.is_null());
        let items = |field: &'a Value| {
            field
                .as_array()
                .map_or(std::slice::from_ref(field), Vec::as_slice)
        };
        found = named.flat_map(|(_, field)| items(field)).collect();
    }
    found
}

/// Returns the string at a dotted path, or an empty string.
pub(crate) fn str_at<'a>(value: &'a Value, path: &str) -> &'a str {
    let found = path.split('.').fold(value, |value, name| &value[name]);
    found.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_pattern_does_not_match_subresources() {
        for (pattern, resource, subresource, matches) in [
            ("pods", "pods", "", true),
            ("pods", "pods", "exec", false),
            ("pods/exec", "pods", "exec", true),
            ("pods/exec", "pods", "", false),
            ("pods/", "pods", "", false),
            ("pods/*", "pods", "exec", false),
            ("*/scale", "deployments", "scale", true),
            ("*/scale", "deployments", "", false),
            ("podsx", "pods", "x", false),
            ("*", "pods", "exec", true),
        ] {
            assert_eq!(
                resource_matches(pattern, resource, subresource),
                matches,
                "{pattern} {resource} {subresource}"
            );
        }
    }

    #[test]
    fn malformed_service_account_usernames_are_rejected() {
        assert_eq!(
            split_service_account_username("system:serviceaccount:a:b.c"),
            Some(("a", "b.c"))
        );
        for name in [
            "system:serviceaccount:a",
            "system:serviceaccount::b",
            "system:serviceaccount:a:b:c",
            "a:b",
        ] {
            assert_eq!(split_service_account_username(name), None, "{name}");
        }
    }
}
