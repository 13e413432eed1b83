//! Who may do what: users, the questions that are asked about them, and the rules that answer.
//!
//! - `rbac`: roles and bindings, with an index by subject. `escalation`: nobody grants what they do not have.
//! - `roles`: the roles that every cluster has, and those that are made of others.
//! - `nodes`: what a kubelet may ask for. `restriction`: what it may write.
//! - `audit`: which requests are written down. `claims`: the user of another issuer's token.

pub mod audit;
pub mod bootstrap_policy;
pub mod claims;
pub mod escalation;
pub mod node_authorizer;
pub mod rbac;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::json::Value;
use crate::meta::status::{About, Status};

/// The group that may do everything.
pub const MASTERS: &str = "system:masters";
/// The group of everybody who is known.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group of everybody else.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// The user who shows nothing.
pub const ANONYMOUS: &str = "system:anonymous";
/// The entry of [`User::extra`] that says which certificate or token was shown.
pub const CREDENTIAL: &str = "authentication.kubernetes.io/credential-id";

const ACCOUNT: &str = "system:serviceaccount:";

/// Somebody who sends requests. As JSON it is Kubernetes' `UserInfo`.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct User {
    /// The name that bindings and logs use.
    #[serde(rename = "username", skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Tells apart users who had the same name at different times.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The groups that the user is in.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// What else is known.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub extra: BTreeMap<String, Vec<String>>,
}

impl User {
    /// A user with a name and groups.
    pub fn new(name: &str, groups: &[&str]) -> Self {
        Self {
            name: name.to_owned(),
            groups: groups.iter().map(|&group| group.to_owned()).collect(),
            ..Self::default()
        }
    }

    /// The user of a service account.
    pub fn of_account(namespace: &str, name: &str) -> Self {
        let own = format!("system:serviceaccounts:{namespace}");
        Self::new(
            &account_name(namespace, name),
            &["system:serviceaccounts", &own],
        )
    }

    /// The same user, in the group of those who are known or of those who are not.
    #[must_use]
    pub fn grouped(mut self) -> Self {
        let is_anonymous = self.name == ANONYMOUS;
        if !self.is_in(UNAUTHENTICATED) && (is_anonymous || !self.is_in(AUTHENTICATED)) {
            let group = if is_anonymous {
                UNAUTHENTICATED
            } else {
                AUTHENTICATED
            };
            self.groups.push(group.to_owned());
        }
        self
    }

    /// Whether the user is in a group.
    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|one| one == group)
    }

    /// The name of the node, if the user is a kubelet.
    pub fn node(&self) -> Option<&str> {
        let name = self.name.strip_prefix("system:node:");
        name.filter(|_| self.is_in("system:nodes"))
    }
}

fn account_name(namespace: &str, name: &str) -> String {
    format!("{ACCOUNT}{namespace}:{name}")
}

/// The namespace and the name of a service account, from the name of its user.
pub fn account_of(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix(ACCOUNT)?.split_once(':')?;
    let is_name = |text: &str| {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        !text.is_empty() && text.bytes().all(is_allowed)
    };
    (is_name(namespace) && is_name(name)).then_some((namespace, name))
}

/// What somebody wants to do.
#[derive(Clone, Copy, Debug, Default)]
pub struct Action<'a> {
    /// `get`, `create`, `bind` and so on. For a path it is the HTTP method in lower case.
    pub verb: &'a str,
    /// The path, if the action is not about objects. Then the fields below are empty.
    pub path: Option<&'a str>,
    /// The API group; empty for the core.
    pub group: &'a str,
    /// The API version.
    pub version: &'a str,
    /// The plural of the kind.
    pub resource: &'a str,
    /// The part of the object.
    pub subresource: &'a str,
    /// Empty for the whole cluster.
    pub namespace: &'a str,
    /// Empty for a collection.
    pub name: &'a str,
    /// The field selector of a list, a watch or the deletion of a collection.
    pub fields: &'a str,
}

impl Action<'_> {
    /// The error for a user who may not do it, in upstream's words.
    pub fn forbidden(&self, user: &User, reason: &str) -> Status {
        let Self {
            verb,
            group,
            namespace,
            ..
        } = *self;
        let what = match self.path {
            Some(path) => format!("path {path:?}"),
            None => {
                let resource = self.whole_resource();
                let place = match namespace {
                    "" => "at the cluster scope".to_owned(),
                    _ => format!("in the namespace {namespace:?}"),
                };
                format!("resource {resource:?} in API group {group:?} {place}")
            }
        };
        let mut why = format!("User {:?} cannot {verb} {what}", user.name)
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;");
        if !reason.is_empty() {
            why = format!("{why}: {reason}");
        }
        Status::forbidden(self.about(), &why)
    }

    /// What errors name.
    pub fn about(&self) -> About {
        About {
            group: self.group.to_owned(),
            kind: self.resource.to_owned(),
            name: self.name.to_owned(),
        }
    }

    /// `pods`, or `pods/log`.
    fn whole_resource(&self) -> String {
        match self.subresource {
            "" => self.resource.to_owned(),
            part => format!("{}/{part}", self.resource),
        }
    }
}

/// Whether a path fits a pattern, which may end with `*`.
fn path_fits(pattern: &str, path: &str) -> bool {
    pattern == path || pattern.ends_with('*') && path.starts_with(pattern.trim_end_matches('*'))
}

/// Whether a resource and its part fit a pattern: `*`, `pods`, `pods/log` or `*/scale`.
fn resource_fits(pattern: &str, resource: &str, subresource: &str) -> bool {
    let fits = |name: &str| match pattern.strip_prefix(name) {
        Some("") => subresource.is_empty(),
        Some(rest) => !subresource.is_empty() && rest.strip_prefix('/') == Some(subresource),
        None => false,
    };
    pattern == "*" || fits(resource) || fits("*")
}

/// The values at a path such as `spec.volumes.*.secretRef`. Lists on the way are entered, and `*` is every field.
pub(crate) fn values_at<'a>(value: &'a Value, path: &str) -> Vec<&'a Value> {
    let mut found = vec![value];
    for name in path.split('.') {
        let fields = found.into_iter().filter_map(Value::as_object).flatten();
        let named = fields.filter(|(one, field)| (name == "*" || *one == name) && !field.is_null());
        let items = |field: &'a Value| {
            field
                .as_array()
                .map_or(std::slice::from_ref(field), Vec::as_slice)
        };
        found = named.flat_map(|(_, field)| items(field)).collect();
    }
    found
}

/// The text at such a path; empty if there is none.
pub(crate) fn text_at<'a>(value: &'a Value, path: &str) -> &'a str {
    let found = path.split('.').fold(value, |value, name| &value[name]);
    found.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_for_a_resource_does_not_cover_its_parts() {
        for (pattern, resource, part, fits) in [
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
                resource_fits(pattern, resource, part),
                fits,
                "{pattern} {resource} {part}"
            );
        }
    }

    #[test]
    fn only_a_well_formed_name_is_that_of_a_service_account() {
        assert_eq!(
            account_of("system:serviceaccount:a:b.c"),
            Some(("a", "b.c"))
        );
        for name in [
            "system:serviceaccount:a",
            "system:serviceaccount::b",
            "system:serviceaccount:a:b:c",
            "a:b",
        ] {
            assert_eq!(account_of(name), None, "{name}");
        }
    }
}
