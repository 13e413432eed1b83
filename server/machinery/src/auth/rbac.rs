//! The RBAC authorizer, with bindings indexed by subject. An update is linear in the size of the object, and an
//! authorization check is linear in the number of the user's rules.

use std::collections::{BTreeMap, HashMap};
use std::iter;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    Attributes, UserInfo, path_matches, resource_matches, service_account_username, str_at,
};
use crate::json::Value;

/// The API group of roles and bindings.
pub const GROUP: &str = "rbac.authorization.k8s.io";

/// A rule of a role.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase", default)]
#[allow(
    missing_docs,
    reason = "the fields are those of Kubernetes' PolicyRule"
)]
pub struct PolicyRule {
    pub verbs: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub api_groups: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resource_names: Vec<String>,
    #[serde(rename = "nonResourceURLs", skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
}

pub(super) fn contains_or_wildcard(list: &[String], value: &str) -> bool {
    list.iter().any(|item| item == "*" || item == value)
}

impl PolicyRule {
    /// Returns the rules of a Role or ClusterRole.
    pub fn from_role(role: &Value) -> Vec<Self> {
        let strings = |list: &Value| {
            let items = list.as_array().into_iter().flatten();
            items
                .map(|item| item.as_str().unwrap_or_default().to_owned())
                .collect()
        };
        let rules = role["rules"].as_array().into_iter().flatten();
        let parse = |rule: &Value| Self {
            verbs: strings(&rule["verbs"]),
            api_groups: strings(&rule["apiGroups"]),
            resources: strings(&rule["resources"]),
            resource_names: strings(&rule["resourceNames"]),
            paths: strings(&rule["nonResourceURLs"]),
        };
        rules.map(parse).collect()
    }

    /// Returns whether the rule allows a request.
    pub fn allows(&self, attrs: &Attributes<'_>) -> bool {
        if let Some(path) = attrs.path {
            return contains_or_wildcard(&self.verbs, attrs.verb)
                && self.paths.iter().any(|item| path_matches(item, path));
        }
        let names = &self.resource_names;
        contains_or_wildcard(&self.api_groups, attrs.group)
            && contains_or_wildcard(&self.verbs, attrs.verb)
            && self
                .resources
                .iter()
                .any(|item| resource_matches(item, attrs.resource, attrs.subresource))
            && (names.is_empty() || names.iter().any(|item| item == attrs.name))
    }
}

/// The storage key and mod revision of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The storage key.
    pub key: Arc<str>,
    /// The revision of the last modification.
    pub revision: i64,
}

/// A `Role` or a `ClusterRole`.
#[derive(Debug)]
pub struct Role {
    /// The stored object.
    pub source: Source,
    /// The rules of the role.
    pub rules: Vec<PolicyRule>,
}

/// The index entry for one subject of a binding.
#[derive(Debug)]
pub struct Binding {
    /// The stored object.
    pub source: Source,
    /// The reason that is reported when the binding allows a request, in upstream's format.
    pub reason: Arc<str>,
    role_key: Arc<str>,
}

/// A bound user or group, and the namespace of the binding.
#[derive(Debug)]
struct Subject {
    is_group: bool,
    name: String,
    namespace: String,
}

/// Bindings by subject name, then namespace (empty for cluster scope), then storage key.
type Index = HashMap<String, BTreeMap<String, BTreeMap<Arc<str>, Arc<Binding>>>>;

/// An index of all roles and bindings.
#[derive(Debug, Default)]
pub struct RbacIndex {
    roles: HashMap<Arc<str>, Arc<Role>>,
    /// The subjects of each binding, to find its entries in the indexes.
    subjects: HashMap<Arc<str>, Vec<Subject>>,
    users: Index,
    groups: Index,
}

/// Returns the storage key of the role that a binding references.
pub fn role_key(binding: &Value, namespace: &str) -> String {
    let name = str_at(binding, "roleRef.name");
    match str_at(binding, "roleRef.kind") {
        "Role" => format!("/registry/roles/{namespace}/{name}"),
        _ => format!("/registry/clusterroles/{name}"),
    }
}

/// Returns the error message for a referenced role that does not exist.
fn role_not_found(role_key: &str) -> String {
    let is_cluster_role = role_key.starts_with("/registry/clusterroles/");
    let kind = if is_cluster_role {
        "clusterrole"
    } else {
        "role"
    };
    let name = role_key.rsplit('/').next().unwrap_or_default();
    format!("{kind}.{GROUP} {name:?} not found")
}

impl RbacIndex {
    /// Inserts a role or binding, replacing the one with the same key.
    pub fn put(&mut self, source: &Source, object: &Value) {
        self.remove(&source.key);
        let namespace = str_at(object, "metadata.namespace");
        match str_at(object, "kind") {
            "ClusterRole" | "Role" => {
                let role = Role {
                    source: source.clone(),
                    rules: PolicyRule::from_role(object),
                };
                self.roles.insert(source.key.clone(), Arc::new(role));
            }
            "ClusterRoleBinding" => self.bind(source, object, ""),
            // A RoleBinding without a namespace would apply cluster-wide.
            "RoleBinding" if !namespace.is_empty() => self.bind(source, object, namespace),
            _ => {}
        }
    }

    fn bind(&mut self, source: &Source, binding: &Value, namespace: &str) {
        let qualify = |name: &str, namespace: &str| match namespace {
            "" => name.to_owned(),
            _ => format!("{name}/{namespace}"),
        };
        let prefix = format!(
            "RBAC: allowed by {} {:?} of {} {:?}",
            str_at(binding, "kind"),
            qualify(str_at(binding, "metadata.name"), namespace),
            str_at(binding, "roleRef.kind"),
            str_at(binding, "roleRef.name"),
        );
        let role_key: Arc<str> = role_key(binding, namespace).into();
        let mut subjects = Vec::new();
        for subject in binding["subjects"].as_array().into_iter().flatten() {
            let (kind, name) = (str_at(subject, "kind"), str_at(subject, "name"));
            let subject_namespace = Some(str_at(subject, "namespace"))
                .filter(|subject_namespace| !subject_namespace.is_empty());
            let (name, display_name) = match (kind, subject_namespace.unwrap_or(namespace)) {
                ("User" | "Group", _) => (name.to_owned(), name.to_owned()),
                ("ServiceAccount", subject_namespace) if !subject_namespace.is_empty() => (
                    service_account_username(subject_namespace, name),
                    qualify(name, subject_namespace),
                ),
                _ => continue,
            };
            let entry = Binding {
                source: source.clone(),
                reason: format!("{prefix:.600} to {kind} {display_name:?}").into(),
                role_key: role_key.clone(),
            };
            let is_group = kind == "Group";
            let index = if is_group {
                &mut self.groups
            } else {
                &mut self.users
            };
            let bindings = index
                .entry(name.clone())
                .or_default()
                .entry(namespace.to_owned())
                .or_default();
            bindings.insert(source.key.clone(), Arc::new(entry));
            subjects.push(Subject {
                is_group,
                name,
                namespace: namespace.to_owned(),
            });
        }
        self.subjects.insert(source.key.clone(), subjects);
    }

    /// Removes a role or a binding.
    pub fn remove(&mut self, key: &str) {
        self.roles.remove(key);
        for subject in self.subjects.remove(key).unwrap_or_default() {
            let index = if subject.is_group {
                &mut self.groups
            } else {
                &mut self.users
            };
            let Some(scopes) = index.get_mut(&subject.name) else {
                continue;
            };
            if let Some(bindings) = scopes.get_mut(&subject.namespace) {
                bindings.remove(key);
                if bindings.is_empty() {
                    scopes.remove(&subject.namespace);
                }
            }
            if scopes.is_empty() {
                index.remove(&subject.name);
            }
        }
    }

    /// Removes all roles and bindings whose keys start with `prefix`.
    pub fn remove_prefix(&mut self, prefix: &str) {
        let keys = self.roles.keys().chain(self.subjects.keys());
        let keys: Vec<_> = keys
            .filter(|key| key.starts_with(prefix))
            .cloned()
            .collect();
        keys.iter().for_each(|key| self.remove(key));
    }

    /// Returns the role stored at `key`.
    pub fn role(&self, key: &str) -> Option<&Arc<Role>> {
        self.roles.get(key)
    }

    /// Returns the user's bindings that apply in a namespace, ClusterRoleBindings first.
    fn bindings<'a>(
        &'a self,
        user: &'a UserInfo,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Binding>> {
        let groups = user
            .groups
            .iter()
            .filter_map(|group| self.groups.get(group));
        let mut subjects: Vec<_> = self
            .users
            .get(&user.name)
            .into_iter()
            .chain(groups)
            .collect();
        let mut is_new = skip_repeats();
        subjects.retain(|scopes| is_new(std::ptr::from_ref(*scopes)));
        let scopes =
            iter::once("").chain(Some(namespace).filter(|namespace| !namespace.is_empty()));
        let mut found = Vec::with_capacity(4);
        for scope in scopes {
            found.extend(subjects.iter().filter_map(|scopes| scopes.get(scope)));
        }
        found.into_iter().flat_map(BTreeMap::values)
    }

    /// Returns a binding and its role that allow the request, if there is one.
    pub fn authorize<'a>(
        &'a self,
        user: &'a UserInfo,
        attrs: &Attributes<'a>,
    ) -> Option<(&'a Binding, &'a Role)> {
        let mut is_new = skip_repeats();
        self.bindings(user, attrs.namespace).find_map(|binding| {
            let role = self
                .roles
                .get(&binding.role_key)
                .filter(|role| is_new(Arc::as_ptr(role)))?;
            role.rules
                .iter()
                .any(|rule| rule.allows(attrs))
                .then_some((&**binding, &**role))
        })
    }

    /// Returns all of the user's bindings that apply in a namespace, each with its role.
    pub fn bindings_for(&self, user: &UserInfo, namespace: &str) -> Vec<(Arc<Binding>, Arc<Role>)> {
        let mut seen = std::collections::HashSet::new();
        let bindings = self
            .bindings(user, namespace)
            .filter(|binding| seen.insert(&binding.source.key));
        bindings
            .filter_map(|binding| {
                Some((binding.clone(), self.roles.get(&binding.role_key)?.clone()))
            })
            .collect()
    }

    /// Returns a message that lists the nonexistent roles that a user is bound to, or an empty string.
    pub fn missing_roles_message(&self, user: &UserInfo, namespace: &str) -> String {
        const MAX_REPORTED: usize = 20;
        let dangling = self
            .bindings(user, namespace)
            .filter(|binding| !self.roles.contains_key(&binding.role_key));
        let mut lines: Vec<String> = dangling
            .take(MAX_REPORTED)
            .map(|binding| role_not_found(&binding.role_key))
            .collect();
        lines.sort();
        lines.dedup();
        match lines.len() {
            0 | 1 => lines.concat(),
            _ => format!("[{}]", lines.join(", ")),
        }
    }
}

/// Returns a filter against repeated items, which would multiply the cost of a decision. It passes the first few
/// unchecked, so that the usual request does not allocate.
fn skip_repeats<T>() -> impl FnMut(*const T) -> bool {
    const UNCHECKED: usize = 16;
    let (mut count, mut seen) = (0, std::collections::BTreeSet::new());
    move |item| {
        count += 1;
        count <= UNCHECKED || seen.insert(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    fn put(index: &mut RbacIndex, key: &str, object: &Value) {
        index.put(
            &Source {
                key: format!("/registry/{key}").into(),
                revision: 1,
            },
            object,
        );
    }

    #[test]
    fn binding_applies_to_its_subjects_in_its_namespace_until_removed() {
        let mut index = RbacIndex::default();
        let rule = json!({ "verbs": ["get"], "apiGroups": [""], "resources": ["pods"] });
        put(
            &mut index,
            "clusterroles/r",
            &json!({ "kind": "ClusterRole", "rules": [rule] }),
        );
        let binding = |subject: Value| {
            json!({
                "kind": "RoleBinding", "metadata": { "name": "b", "namespace": "a" },
                "roleRef": { "kind": "ClusterRole", "name": "r" }, "subjects": [subject, subject],
            })
        };
        let authorize = |index: &RbacIndex, user: &UserInfo, namespace| {
            let attrs = Attributes {
                verb: "get",
                resource: "pods",
                namespace,
                ..Attributes::default()
            };
            index
                .authorize(user, &attrs)
                .map(|(binding, _)| binding.reason.to_string())
        };
        put(
            &mut index,
            "rolebindings/a/b",
            &binding(json!({ "kind": "ServiceAccount", "name": "s" })),
        );
        let account = UserInfo::for_service_account("a", "s");
        let reason =
            r#"RBAC: allowed by RoleBinding "b/a" of ClusterRole "r" to ServiceAccount "s/a""#;
        assert_eq!(authorize(&index, &account, "a").as_deref(), Some(reason));
        assert_eq!(
            authorize(&index, &account, "b").or(authorize(&index, &account, "")),
            None
        );
        assert_eq!(
            authorize(&index, &UserInfo::for_service_account("b", "s"), "a"),
            None
        );

        put(
            &mut index,
            "rolebindings/a/b",
            &binding(json!({ "kind": "Group", "name": "g" })),
        );
        assert_eq!(
            authorize(&index, &account, "a").or(authorize(&index, &UserInfo::new("g", &[]), "a")),
            None
        );
        let member = UserInfo::new("u", &["g"]);
        assert!(authorize(&index, &member, "a").is_some());

        index.remove_prefix("/registry/clusterrole");
        assert_eq!(authorize(&index, &member, "a"), None);
        assert_eq!(
            index.missing_roles_message(&member, "a"),
            r#"clusterrole.rbac.authorization.k8s.io "r" not found"#
        );
        index.remove("/registry/rolebindings/a/b");
        assert!(index.users.is_empty() && index.groups.is_empty() && index.subjects.is_empty());
    }
}
