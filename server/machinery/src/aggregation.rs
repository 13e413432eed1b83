//! Merges the APIs of extension API servers into the discovery and OpenAPI documents.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::Deserialize as _;

use crate::budget::Lazy;
use crate::json::{Value, json};
use crate::meta::version::VersionPriority;
use crate::scheme::api_resource::{ApiResource, Scheme};

/// The verbs that a resource needs for garbage collection and namespace deletion.
const COLLECTABLE_VERBS: [&str; 4] = ["delete", "get", "list", "watch"];

/// Starts the key prefix of a remote resource. No stored key has it.
const PREFIX: &str = "~aggregated/";

/// A group version that an extension API server serves, and what that server has last published about it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RemoteApi {
    /// The `spec` of its APIService.
    pub spec: Value,
    /// The `resources` of its `APIResourceList`; null if the server has never responded.
    pub resources: Value,
    /// Whether the last check of the server has succeeded.
    pub is_fresh: bool,
    /// The OpenAPI v2 document of the whole server, or null.
    pub openapi_v2: Value,
    /// The hash in the URL of its OpenAPI v3 document, if it has one.
    pub openapi_v3_hash: Option<String>,
}

impl RemoteApi {
    /// Returns the API group.
    pub fn group(&self) -> &str {
        self.spec["group"].text()
    }

    /// Returns the API version.
    pub fn version(&self) -> &str {
        self.spec["version"].text()
    }

    /// Returns its path without the leading slash, such as `apis/metrics.k8s.io/v1beta1`.
    pub fn path(&self) -> String {
        format!("apis/{}/{}", self.group(), self.version())
    }

    /// Returns the key that sorts APIs as discovery lists them.
    pub fn sort_key(&self) -> impl Ord + use<'_> {
        let priority = |name: &str| Reverse(self.spec[name].as_i64());
        (
            priority("groupPriorityMinimum"),
            self.group(),
            priority("versionPriority"),
            VersionPriority::new(self.version()),
        )
    }

    /// Returns the resources whose objects can be garbage collected.
    pub fn collectable_resources(&self) -> impl Iterator<Item = ApiResource> {
        let is_collectable = |resource: &&Value| {
            let verbs = resource["verbs"].items();
            !resource["name"].text().contains('/')
                && COLLECTABLE_VERBS
                    .iter()
                    .all(|verb| verbs.iter().any(|other| other == verb))
        };
        self.resources.items().iter().filter(is_collectable).filter_map(|resource| {
            let row = json!({
                "group": self.group(), "version": self.version(), "kind": resource["kind"], "plural": resource["name"],
                "namespaced": resource["namespaced"] == true, "prefix": format!("{PREFIX}{}/{}", self.group(), resource["name"].text()),
            });
            ApiResource::deserialize(&row).ok()
        })
    }

    /// Returns its entry in an `APIGroupDiscovery`.
    fn version_discovery(&self) -> Value {
        let response_kind = |resource: &Value| {
            let or = |name: &str, default| resource[name].as_str().unwrap_or(default).to_owned();
            json!({ "group": or("group", self.group()), "version": or("version", self.version()), "kind": resource["kind"].text() })
        };
        let all = self.resources.items();
        let mut seen = BTreeSet::new();
        let parents = all
            .iter()
            .filter(|resource| !resource["name"].text().contains('/'))
            .filter(|resource| seen.insert(resource["name"].text()));
        let resources = parents.map(|resource| {
            let prefix = format!("{}/", resource["name"].text());
            let subresources = all.iter().filter_map(|other| {
                let name = other["name"].text().strip_prefix(&prefix)?;
                Some(json!({ "subresource": name, "responseKind": response_kind(other), "verbs": strings(&other["verbs"]) }))
            });
            json!({
                "resource": resource["name"].text(), "responseKind": response_kind(resource),
                "scope": if resource["namespaced"] == true { "Namespaced" } else { "Cluster" },
                "singularResource": resource["singularName"].text(), "verbs": strings(&resource["verbs"]),
                "shortNames": strings(&resource["shortNames"]), "categories": strings(&resource["categories"]),
                "subresources": subresources.collect::<Value>(),
            })
        });
        let freshness = if self.is_fresh { "Current" } else { "Stale" };
        json!({ "version": self.version(), "resources": resources.collect::<Value>(), "freshness": freshness })
    }

    /// Adds it to an `APIGroupDiscoveryList`.
    pub fn add_to_aggregated(&self, list: &mut Value) {
        let is_group = |group: &Value| group["metadata"]["name"] == self.group();
        let group = find_or_push(
            &mut list["items"],
            is_group,
            json!({ "metadata": { "name": self.group() } }),
        );
        *find_or_push(
            &mut group["versions"],
            |version| version["version"] == self.version(),
            Value::Null,
        ) = self.version_discovery();
    }

    /// Adds it to an `APIGroupList`.
    pub fn add_to_groups(&self, list: &mut Value) {
        let version = json!({ "groupVersion": format!("{}/{}", self.group(), self.version()), "version": self.version() });
        let new = json!({ "name": self.group(), "preferredVersion": version });
        let group = find_or_push(
            &mut list["groups"],
            |group| group["name"] == self.group(),
            new,
        );
        find_or_push(
            &mut group["versions"],
            |other| *other == version,
            version.clone(),
        );
    }

    /// Adds its paths to an OpenAPI v2 document, with the definitions and parameters that the document lacks.
    pub fn add_to_openapi_v2(&self, document: &mut Value) {
        let prefix = format!("/{}/", self.path());
        for section in ["paths", "definitions", "parameters"] {
            for (name, value) in self.openapi_v2[section].as_object().into_iter().flatten() {
                if (section != "paths" || name.starts_with(&prefix))
                    && document[section].get(name.as_str()).is_none()
                {
                    document[section][name] = without_builtin_kinds(value);
                }
            }
        }
    }
}

/// Returns a definition that does not claim to be the schema of a kind in a built-in group.
fn without_builtin_kinds(definition: &Value) -> Value {
    let mut definition = definition.clone();
    let kinds = definition.get_mut("x-kubernetes-group-version-kind");
    if let Some(kinds) = kinds.and_then(Value::as_array_mut) {
        kinds.retain(|kind| !is_builtin(kind["group"].text()));
    }
    definition
}

/// Returns whether a group is built in. Such a group is never forwarded.
pub fn is_builtin(group: &str) -> bool {
    static GROUPS: Lazy<BTreeSet<&str>> = Lazy::new(|| {
        let resources = Scheme::builtin().all().iter();
        resources.map(|resource| &*resource.group).collect()
    });
    GROUPS.contains(group)
}

/// Returns whether an extension API server serves the resource.
pub fn is_remote(resource: &ApiResource) -> bool {
    resource.prefix.starts_with(PREFIX)
}

/// Returns the strings in a list. One malformed entry would keep clients from decoding the whole discovery document.
fn strings(list: &Value) -> Value {
    list.items()
        .iter()
        .filter(|item| item.is_string())
        .cloned()
        .collect()
}

fn find_or_push(list: &mut Value, is_match: impl Fn(&Value) -> bool, new: Value) -> &mut Value {
    if !list.is_array() {
        *list = json!([]);
    }
    let items = list.as_array_mut().expect("the type was set above");
    let index = items.iter().position(is_match).unwrap_or_else(|| {
        items.push(new);
        items.len() - 1
    });
    &mut items[index]
}
