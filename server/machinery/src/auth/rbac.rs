//! Roles and their bindings, with an index from each subject to its bindings. A change costs as much as the object is large,
//! and a question as much as the user has rules.

use std::collections::{BTreeMap, HashMap};
use std::iter;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Action, User, account_name, path_fits, resource_fits, text_at};
use crate::json::Value;

/// The API group of roles and bindings.
pub const GROUP: &str = "rbac.authorization.k8s.io";

/// Something that is allowed.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase", default)]
#[allow(
    missing_docs,
    reason = "the fields are those of Kubernetes' PolicyRule"
)]
pub struct Rule {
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

/// Whether a list has a word, or `*`.
pub(super) fn has(list: &[String], word: &str) -> bool {
    list.iter().any(|one| one == "*" || one == word)
}

impl Rule {
    /// The rules of a role.
    pub fn all_of(role: &Value) -> Vec<Self> {
        let texts = |list: &Value| {
            let items = list.as_array().into_iter().flatten();
            items
                .map(|item| item.as_str().unwrap_or_default().to_owned())
                .collect()
        };
        let rules = role["rules"].as_array().into_iter().flatten();
        let read = |rule: &Value| Self {
            verbs: texts(&rule["verbs"]),
            api_groups: texts(&rule["apiGroups"]),
            resources: texts(&rule["resources"]),
            resource_names: texts(&rule["resourceNames"]),
            paths: texts(&rule["nonResourceURLs"]),
        };
        rules.map(read).collect()
    }

    /// Whether it allows an action.
    pub fn allows(&self, action: &Action<'_>) -> bool {
        if let Some(path) = action.path {
            return has(&self.verbs, action.verb)
                && self.paths.iter().any(|one| path_fits(one, path));
        }
        let names = &self.resource_names;
        has(&self.api_groups, action.group)
            && has(&self.verbs, action.verb)
            && self
                .resources
                .iter()
                .any(|one| resource_fits(one, action.resource, action.subresource))
            && (names.is_empty() || names.iter().any(|one| one == action.name))
    }
}

/// Where an object is stored, and the revision of its last change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its key.
    pub key: Arc<str>,
    /// Its revision.
    pub revision: i64,
}

/// A `Role` or a `ClusterRole`.
#[derive(Debug)]
pub struct Role {
    /// Where it comes from.
    pub source: Source,
    /// What it allows.
    pub rules: Vec<Rule>,
}

/// What a binding does for one of its subjects.
#[derive(Debug)]
pub struct Binding {
    /// Where it comes from.
    pub source: Source,
    /// Why it allows something, in upstream's words.
    pub reason: Arc<str>,
    role_key: Arc<str>,
}

/// Who is bound, and in which namespace.
#[derive(Debug)]
struct Subject {
    is_group: bool,
    name: String,
    namespace: String,
}

/// Bindings by the name of a subject, by namespace (empty for the cluster), and by their keys.
type Index = HashMap<String, BTreeMap<String, BTreeMap<Arc<str>, Arc<Binding>>>>;

/// All roles and bindings.
#[derive(Debug, Default)]
pub struct Rights {
    roles: HashMap<Arc<str>, Arc<Role>>,
    /// The subjects of each binding, to find its entries in the indexes.
    subjects: HashMap<Arc<str>, Vec<Subject>>,
    users: Index,
    groups: Index,
}

/// The key of the role that a binding names.
pub fn role_key(binding: &Value, namespace: &str) -> String {
    let name = text_at(binding, "roleRef.name");
    match text_at(binding, "roleRef.kind") {
        "Role" => format!("/registry/roles/{namespace}/{name}"),
        _ => format!("/registry/clusterroles/{name}"),
    }
}

/// The error for a role that a binding names, and that does not exist.
fn missing(role_key: &str) -> String {
    let is_of_cluster = role_key.starts_with("/registry/clusterroles/");
    let kind = if is_of_cluster { "clusterrole" } else { "role" };
    let name = role_key.rsplit('/').next().unwrap_or_default();
    format!("{kind}.{GROUP} {name:?} not found")
}

impl Rights {
    /// Adds a role or a binding, in place of the one with the same key.
    pub fn put(&mut self, source: &Source, object: &Value) {
        self.remove(&source.key);
        let namespace = text_at(object, "metadata.namespace");
        match text_at(object, "kind") {
            "ClusterRole" | "Role" => {
                let role = Role {
                    source: source.clone(),
                    rules: Rule::all_of(object),
                };
                self.roles.insert(source.key.clone(), Arc::new(role));
            }
            "ClusterRoleBinding" => self.bind(source, object, ""),
            // Without its namespace it would count for the whole cluster.
            "RoleBinding" if !namespace.is_empty() => self.bind(source, object, namespace),
            _ => {}
        }
    }

    fn bind(&mut self, source: &Source, binding: &Value, namespace: &str) {
        let place = |name: &str, namespace: &str| match namespace {
            "" => name.to_owned(),
            _ => format!("{name}/{namespace}"),
        };
        let head = format!(
            "RBAC: allowed by {} {:?} of {} {:?}",
            text_at(binding, "kind"),
            place(text_at(binding, "metadata.name"), namespace),
            text_at(binding, "roleRef.kind"),
            text_at(binding, "roleRef.name"),
        );
        let role_key: Arc<str> = role_key(binding, namespace).into();
        let mut subjects = Vec::new();
        for subject in binding["subjects"].as_array().into_iter().flatten() {
            let (kind, name) = (text_at(subject, "kind"), text_at(subject, "name"));
            let home = Some(text_at(subject, "namespace")).filter(|home| !home.is_empty());
            let (name, shown) = match (kind, home.unwrap_or(namespace)) {
                ("User" | "Group", _) => (name.to_owned(), name.to_owned()),
                ("ServiceAccount", home) if !home.is_empty() => {
                    (account_name(home, name), place(name, home))
                }
                _ => continue,
            };
            let entry = Binding {
                source: source.clone(),
                reason: format!("{head:.600} to {kind} {shown:?}").into(),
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
            let Some(places) = index.get_mut(&subject.name) else {
                continue;
            };
            if let Some(bindings) = places.get_mut(&subject.namespace) {
                bindings.remove(key);
                if bindings.is_empty() {
                    places.remove(&subject.namespace);
                }
            }
            if places.is_empty() {
                index.remove(&subject.name);
            }
        }
    }

    /// Removes all roles and bindings whose keys have a prefix.
    pub fn remove_all(&mut self, prefix: &str) {
        let keys = self.roles.keys().chain(self.subjects.keys());
        let keys: Vec<_> = keys
            .filter(|key| key.starts_with(prefix))
            .cloned()
            .collect();
        keys.iter().for_each(|key| self.remove(key));
    }

    /// The role with a key.
    pub fn role(&self, key: &str) -> Option<&Arc<Role>> {
        self.roles.get(key)
    }

    /// The bindings of a user that count in a namespace. Those of the cluster come first.
    fn bindings<'a>(
        &'a self,
        user: &'a User,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Binding>> {
        let groups = user
            .groups
            .iter()
            .filter_map(|group| self.groups.get(group));
        let subjects: Vec<_> = self
            .users
            .get(&user.name)
            .into_iter()
            .chain(groups)
            .collect();
        let places =
            iter::once("").chain(Some(namespace).filter(|namespace| !namespace.is_empty()));
        let mut found = Vec::with_capacity(4);
        for place in places {
            found.extend(subjects.iter().filter_map(|places| places.get(place)));
        }
        found.into_iter().flat_map(BTreeMap::values)
    }

    /// A binding and its role that allow an action.
    pub fn allow<'a>(
        &'a self,
        user: &'a User,
        action: &Action<'a>,
    ) -> Option<(&'a Binding, &'a Role)> {
        self.bindings(user, action.namespace).find_map(|binding| {
            let role = self.roles.get(&binding.role_key)?;
            role.rules
                .iter()
                .any(|rule| rule.allows(action))
                .then_some((&**binding, &**role))
        })
    }

    /// All bindings of a user that count in a namespace, each with its role.
    pub fn of(&self, user: &User, namespace: &str) -> Vec<(Arc<Binding>, Arc<Role>)> {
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

    /// Names the roles that a user is bound to, and that do not exist. Empty if there are none.
    pub fn faults(&self, user: &User, namespace: &str) -> String {
        const MOST: usize = 20;
        let lost = self
            .bindings(user, namespace)
            .filter(|binding| !self.roles.contains_key(&binding.role_key));
        let mut lines: Vec<String> = lost
            .take(MOST)
            .map(|binding| missing(&binding.role_key))
            .collect();
        lines.sort();
        lines.dedup();
        match lines.len() {
            0 | 1 => lines.concat(),
            _ => format!("[{}]", lines.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    fn put(rights: &mut Rights, key: &str, object: &Value) {
        rights.put(
            &Source {
                key: format!("/registry/{key}").into(),
                revision: 1,
            },
            object,
        );
    }

    #[test]
    fn a_binding_counts_for_its_subjects_in_its_namespace_until_it_is_removed() {
        let mut rights = Rights::default();
        let rule = json!({ "verbs": ["get"], "apiGroups": [""], "resources": ["pods"] });
        put(
            &mut rights,
            "clusterroles/r",
            &json!({ "kind": "ClusterRole", "rules": [rule] }),
        );
        let binding = |subject: Value| {
            json!({
                "kind": "RoleBinding", "metadata": { "name": "b", "namespace": "a" },
                "roleRef": { "kind": "ClusterRole", "name": "r" }, "subjects": [subject, subject],
            })
        };
        let may = |rights: &Rights, user: &User, namespace| {
            let action = Action {
                verb: "get",
                resource: "pods",
                namespace,
                ..Action::default()
            };
            rights
                .allow(user, &action)
                .map(|(binding, _)| binding.reason.to_string())
        };
        put(
            &mut rights,
            "rolebindings/a/b",
            &binding(json!({ "kind": "ServiceAccount", "name": "s" })),
        );
        let account = User::of_account("a", "s");
        let reason =
            r#"RBAC: allowed by RoleBinding "b/a" of ClusterRole "r" to ServiceAccount "s/a""#;
        assert_eq!(may(&rights, &account, "a").as_deref(), Some(reason));
        assert_eq!(
            may(&rights, &account, "b").or(may(&rights, &account, "")),
            None
        );
        assert_eq!(may(&rights, &User::of_account("b", "s"), "a"), None);

        put(
            &mut rights,
            "rolebindings/a/b",
            &binding(json!({ "kind": "Group", "name": "g" })),
        );
        assert_eq!(
            may(&rights, &account, "a").or(may(&rights, &User::new("g", &[]), "a")),
            None
        );
        let member = User::new("u", &["g"]);
        assert!(may(&rights, &member, "a").is_some());

        rights.remove_all("/registry/clusterrole");
        assert_eq!(may(&rights, &member, "a"), None);
        assert_eq!(
            rights.faults(&member, "a"),
            r#"clusterrole.rbac.authorization.k8s.io "r" not found"#
        );
        rights.remove("/registry/rolebindings/a/b");
        assert!(rights.users.is_empty() && rights.groups.is_empty() && rights.subjects.is_empty());
    }
}
