//! The API resources and their registry. The built-in ones are listed in `data/kinds.yaml` with their names, scope,
//! verbs, storage prefix and strategy options. Their schemas are in [`super::schema`].

use std::cmp::Ordering;
use std::sync::Arc;

use serde::Deserialize;

use super::crd_info::CrdInfo;
use super::schema::{Model, Models};
use crate::budget::Lazy;
use crate::meta::version::VersionPriority;

/// The embedded table of built-in resources.
const BUILTIN_RESOURCES: &str = include_str!("../../data/kinds.yaml");

/// A resource in one API version: upstream's `APIResource` plus the options of its REST strategy.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ApiResource {
    /// The API group; empty for the core group.
    #[serde(default)]
    pub group: String,
    /// The API version.
    #[serde(default = "v1")]
    pub version: String,
    /// The kind of its objects, such as `Deployment`.
    pub kind: String,
    /// The resource name used in URLs, such as `deployments`.
    pub plural: String,
    /// The singular name. Defaults to the lowercase kind.
    #[serde(default)]
    pub singular: String,
    /// The list kind. If empty, it is the kind followed by `List`.
    #[serde(default)]
    pub list: String,
    /// The short names, such as `deploy`.
    #[serde(default)]
    pub short_names: Vec<String>,
    /// The categories, such as `all`.
    #[serde(default)]
    pub categories: Vec<String>,
    /// Whether the resource is namespaced.
    #[serde(default = "default_true")]
    pub namespaced: bool,
    /// The supported verbs, in discovery order.
    #[serde(default = "all_verbs")]
    pub verbs: Vec<String>,
    /// The subresources, such as `status` and `scale`.
    #[serde(default)]
    pub subresources: Vec<Subresource>,
    /// The storage key prefix under `/registry/`. Defaults to the plural.
    #[serde(default)]
    pub prefix: String,
    /// How object names are validated.
    #[serde(default)]
    pub names: NameRule,
    /// The fields that field selectors support, in addition to `metadata.name` and `metadata.namespace`.
    #[serde(default)]
    pub selectable: Vec<String>,
    /// Whether a PUT creates a missing object (upstream's `AllowCreateOnUpdate`).
    #[serde(default)]
    pub creates_on_update: bool,
    /// Whether a PUT requires a `resourceVersion` (the negation of upstream's `AllowUnconditionalUpdate`).
    #[serde(default)]
    pub needs_version: bool,
    /// Whether changes outside of the metadata and status increment `metadata.generation`.
    #[serde(default)]
    pub counts_generations: bool,
    /// Whether a delete returns the deleted object instead of a `Status`.
    #[serde(default)]
    pub returns_deleted: bool,
    /// Whether the resource supports graceful deletion.
    #[serde(default)]
    pub graceful: bool,
    /// The TTL of an object in seconds, counted from its last write; 0 for none.
    #[serde(default)]
    pub ttl: i64,
    /// The storage group and version, if they differ from the served ones. Another resource with the same prefix serves
    /// them. [`convert`] converts between the two.
    ///
    /// [`convert`]: crate::conversion
    #[serde(default)]
    pub stored_as: Option<GroupVersion>,
    /// The deprecation warning, if the resource is deprecated.
    #[serde(default)]
    pub deprecated: Option<String>,
    /// The OpenAPI model of a built-in resource. It is resolved when the table is loaded.
    #[serde(skip)]
    pub schema: Option<Model>,
    /// What the CRD declares; `None` for built-in resources.
    #[serde(skip)]
    pub custom: Option<Arc<CrdInfo>>,
}

/// An API group and version.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct GroupVersion {
    /// The API group; empty for the core group.
    pub group: String,
    /// The API version.
    pub version: String,
}

/// A subresource, such as `status` or `scale`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Subresource {
    /// The last segment of its URL path.
    pub name: String,
    /// The group of the request and response object, if it differs from the parent's.
    #[serde(default)]
    pub group: Option<String>,
    /// The version of the request and response object, if it differs from the parent's.
    #[serde(default)]
    pub version: Option<String>,
    /// The kind of the request and response object, if it differs from the parent's.
    #[serde(default)]
    pub kind: Option<String>,
    /// The supported verbs, in discovery order. Defaults to those of `status`.
    #[serde(default = "status_verbs")]
    pub verbs: Vec<String>,
}

/// The validation rule for object names.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub enum NameRule {
    /// DNS-1123 subdomain.
    #[default]
    Subdomain,
    /// DNS-1123 label.
    Label,
    /// DNS-1035 label.
    ServiceLabel,
    /// Any valid URL path segment.
    Path,
}

fn v1() -> String {
    "v1".to_owned()
}

fn default_true() -> bool {
    true
}

fn all_verbs() -> Vec<String> {
    [
        "create",
        "delete",
        "deletecollection",
        "get",
        "list",
        "patch",
        "update",
        "watch",
    ]
    .map(str::to_owned)
    .to_vec()
}

fn status_verbs() -> Vec<String> {
    ["get", "patch", "update"].map(str::to_owned).to_vec()
}

impl ApiResource {
    /// Returns the resource that describes `autoscaling/v1` `Scale`, the object of all `scale` subresources.
    pub fn scale() -> &'static Self {
        static SCALE: Lazy<ApiResource> =
            Lazy::new(|| ApiResource::of_subresource("autoscaling", "Scale"));
        &SCALE
    }

    /// Returns the resource that describes the object of `pods/eviction`.
    pub fn eviction() -> &'static Self {
        static EVICTION: Lazy<ApiResource> =
            Lazy::new(|| ApiResource::of_subresource("policy", "Eviction"));
        &EVICTION
    }

    /// Returns the resource that describes the object of `serviceaccounts/token`.
    pub fn token_request() -> &'static Self {
        static TOKEN_REQUEST: Lazy<ApiResource> =
            Lazy::new(|| ApiResource::of_subresource("authentication.k8s.io", "TokenRequest"));
        &TOKEN_REQUEST
    }

    /// Returns a resource that describes the object of a subresource, such as `PodExecOptions`.
    ///
    /// # Panics
    ///
    /// Panics if an argument is not a plain name.
    pub fn of_subresource(group: &str, kind: &str) -> Self {
        let plural = format!("{}s", kind.to_lowercase());
        Self {
            schema: Models::builtin().by_gvk(group, "v1", kind),
            ..serde_saphyr::from_str(&format!(
                "{{group: '{group}', kind: {kind}, plural: {plural}}}"
            ))
            .expect("the literal is a valid resource")
        }
    }

    /// Returns the `apiVersion`, such as `apps/v1` or `v1`.
    pub fn api_version(&self) -> String {
        match self.group.as_str() {
            "" => self.version.clone(),
            group => format!("{group}/{}", self.version),
        }
    }

    /// Returns the storage group and version.
    pub fn stored(&self) -> (&str, &str) {
        match &self.stored_as {
            Some(stored) => (&stored.group, &stored.version),
            None => (&self.group, &self.version),
        }
    }

    /// Returns the list kind, such as `DeploymentList`.
    pub fn list_kind(&self) -> String {
        match self.list.as_str() {
            "" => format!("{}List", self.kind),
            list => list.to_owned(),
        }
    }

    /// Returns the storage key of an object. With an empty name, this is the key prefix of the namespace; with an empty
    /// namespace as well, the key prefix of the resource.
    pub fn key(&self, namespace: &str, name: &str) -> String {
        let prefix = &self.prefix;
        match (self.namespaced, namespace) {
            (true, "") => ["/registry/", prefix, "/"].concat(),
            (true, _) => ["/registry/", prefix, "/", namespace, "/", name].concat(),
            (false, _) => ["/registry/", prefix, "/", name].concat(),
        }
    }

    /// Returns whether the resource supports a verb.
    pub fn supports_verb(&self, verb: &str) -> bool {
        self.verbs.iter().any(|item| item == verb)
    }

    /// Returns whether objects are persisted. Virtual resources cannot be watched and are computed for each request.
    pub fn is_stored(&self) -> bool {
        self.supports_verb("watch")
    }

    /// Returns a subresource by name.
    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|item| item.name == name)
    }

    /// Returns whether the resource has a `status` subresource, which is then the only way to write the status.
    pub fn has_status(&self) -> bool {
        self.subresource("status").is_some()
    }
}

/// The registry of served resources. It combines the roles of upstream's `Scheme` and `RESTMapper`.
#[derive(Clone, Debug, Default)]
pub struct Scheme {
    all: Vec<Arc<ApiResource>>,
    /// Indices into `all`, sorted by group, version and plural.
    by_plural: Vec<usize>,
    /// Indices into `all`, sorted by group, version and kind.
    by_kind: Vec<usize>,
}

impl Scheme {
    /// Returns the built-in resources, in discovery order.
    ///
    /// # Panics
    ///
    /// Panics if the embedded table is malformed.
    pub fn builtin() -> &'static Self {
        static BUILTIN: Lazy<Scheme> = Lazy::new(|| {
            let mut rows: Vec<ApiResource> = serde_saphyr::from_str(BUILTIN_RESOURCES)
                .expect("the embedded kinds.yaml is valid");
            for row in &mut rows {
                if row.singular.is_empty() {
                    row.singular = row.kind.to_lowercase();
                }
                if row.prefix.is_empty() {
                    row.prefix.clone_from(&row.plural);
                }
                row.schema = Models::builtin().by_gvk(&row.group, &row.version, &row.kind);
            }
            Scheme::new(rows)
        });
        &BUILTIN
    }

    /// Creates a scheme from fully populated resources, which must be in discovery order.
    pub fn new(rows: Vec<ApiResource>) -> Self {
        Self::indexed(rows.into_iter().map(Arc::new).collect())
    }

    /// Returns a scheme with custom resources appended in discovery order: by group name, then by version priority. A
    /// custom resource that has the same names as an existing one is shadowed by it.
    #[must_use]
    pub fn with_custom_resources(
        &self,
        custom: impl IntoIterator<Item = Arc<ApiResource>>,
    ) -> Self {
        let mut custom: Vec<Arc<ApiResource>> = custom.into_iter().collect();
        custom.sort_by(|item, other| {
            let groups = item.group.cmp(&other.group);
            groups
                .then_with(|| {
                    VersionPriority::new(&item.version).cmp(&VersionPriority::new(&other.version))
                })
                .then_with(|| item.plural.cmp(&other.plural))
        });
        Self::indexed(self.all.iter().cloned().chain(custom).collect())
    }

    fn indexed(all: Vec<Arc<ApiResource>>) -> Self {
        let sorted = |name: fn(&ApiResource) -> &str| {
            let mut indices: Vec<usize> = (0..all.len()).collect();
            // The sort is stable, so the first of two resources with the same names wins.
            indices.sort_by(|item, other| {
                let other = &all[*other];
                compare(&all[*item], name, &other.group, &other.version, name(other))
            });
            indices
        };
        let (by_plural, by_kind) = (
            sorted(|resource| &resource.plural),
            sorted(|resource| &resource.kind),
        );
        Self {
            all,
            by_plural,
            by_kind,
        }
    }

    /// Returns all resources, in discovery order.
    pub fn all(&self) -> &[Arc<ApiResource>] {
        &self.all
    }

    /// Looks up a resource by group, version and plural name.
    pub fn find_resource(
        &self,
        group: &str,
        version: &str,
        plural: &str,
    ) -> Option<&Arc<ApiResource>> {
        self.find(
            &self.by_plural,
            |resource| &resource.plural,
            group,
            version,
            plural,
        )
    }

    /// Looks up a resource by group, version and kind.
    pub fn find_kind(&self, group: &str, version: &str, kind: &str) -> Option<&Arc<ApiResource>> {
        self.find(&self.by_kind, |item| &item.kind, group, version, kind)
    }

    fn find(
        &self,
        indices: &[usize],
        name: fn(&ApiResource) -> &str,
        group: &str,
        version: &str,
        target: &str,
    ) -> Option<&Arc<ApiResource>> {
        let order = |index: usize| compare(&self.all[index], name, group, version, target);
        let first = indices.partition_point(|index| order(*index).is_lt());
        let found = indices.get(first).filter(|index| order(**index).is_eq())?;
        self.all.get(*found)
    }
}

/// Compares the group, version and name of a resource with the given ones.
fn compare(
    resource: &ApiResource,
    name: fn(&ApiResource) -> &str,
    group: &str,
    version: &str,
    target: &str,
) -> Ordering {
    let groups = resource.group.as_str().cmp(group);
    groups
        .then_with(|| resource.version.as_str().cmp(version))
        .then_with(|| name(resource).cmp(target))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn keys_are_the_same_as_in_kube_apiserver() {
        let scheme = Scheme::builtin();
        let key = |group, plural, namespace, name| {
            scheme
                .find_resource(group, "v1", plural)
                .unwrap()
                .key(namespace, name)
        };
        assert_eq!(key("", "pods", "default", "a"), "/registry/pods/default/a");
        assert_eq!(key("", "pods", "default", ""), "/registry/pods/default/");
        assert_eq!(key("", "pods", "", ""), "/registry/pods/");
        assert_eq!(key("", "nodes", "", "n1"), "/registry/minions/n1");
        assert_eq!(
            key("", "services", "default", "a"),
            "/registry/services/specs/default/a"
        );
        assert_eq!(
            key("apps", "deployments", "default", "web"),
            "/registry/deployments/default/web"
        );
    }

    #[test]
    fn every_stable_upstream_kind_is_served() {
        // These are only used by subresources or by the protocol itself.
        let unserved = [
            "APIGroup",
            "APIResourceList",
            "APIVersions",
            "DeleteOptions",
            "Eviction",
            "Scale",
            "Status",
            "TokenRequest",
            "WatchEvent",
        ];
        let mut count = 0;
        for (name, document) in crate::scheme::schema::documents() {
            let listed = document["x-kubernetes-group-version-kind"].as_array();
            for gvk in listed.into_iter().flatten() {
                let string = |name: &str| gvk[name].as_str().unwrap();
                let (group, version, kind) = (string("group"), string("version"), string("kind"));
                let is_ga = version == "v1" || version == "v2";
                if is_ga && !kind.ends_with("List") && !unserved.contains(&kind) {
                    assert!(
                        Scheme::builtin().find_kind(group, version, kind).is_some(),
                        "{name}"
                    );
                    count += 1;
                }
            }
        }
        assert_eq!(count, Scheme::builtin().all().len());
    }

    #[test]
    fn all_versions_of_a_resource_share_its_key_prefix_and_scope() {
        let scheme = Scheme::builtin();
        let mut prefixes: HashMap<&str, &ApiResource> = HashMap::new();
        for resource in scheme.all().iter().filter(|resource| resource.is_stored()) {
            if let Some(other) = prefixes.insert(&resource.prefix, resource) {
                assert_eq!(resource.stored(), other.stored(), "{}", resource.prefix);
            }
            let (group, version) = resource.stored();
            let stored = scheme
                .find_resource(group, version, &resource.plural)
                .unwrap();
            assert!(stored.stored_as.is_none(), "{}", resource.plural);
            assert_eq!(stored.prefix, resource.prefix);
            assert_eq!(stored.namespaced, resource.namespaced);
            assert_eq!(stored.ttl, resource.ttl);
        }
    }

    #[test]
    fn every_listable_resource_is_stored_except_component_statuses() {
        for resource in Scheme::builtin().all() {
            let is_stored = resource.supports_verb("list") && resource.kind != "ComponentStatus";
            assert_eq!(resource.is_stored(), is_stored, "{}", resource.plural);
        }
    }

    #[test]
    fn deprecated_resources_have_a_warning() {
        let scheme = Scheme::builtin().all().iter();
        let deprecated: Vec<_> = scheme
            .filter_map(|resource| resource.deprecated.as_deref())
            .collect();
        assert_eq!(
            deprecated,
            [
                "v1 ComponentStatus is deprecated in v1.19+",
                "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
            ]
        );
    }

    #[test]
    fn resources_are_sorted_and_have_regular_plurals() {
        let scheme = Scheme::builtin().all();
        for pair in scheme.windows(2) {
            let index = |resource: &ApiResource| (resource.group.clone(), resource.version.clone());
            if index(&pair[0]) == index(&pair[1]) {
                assert!(pair[0].plural < pair[1].plural, "{}", pair[1].plural);
            }
        }
        for resource in scheme {
            let singular = resource.kind.to_lowercase();
            let plural = match singular.as_str() {
                "endpoints" => singular.clone(),
                string if string.ends_with("ss") || string.ends_with("us") => {
                    format!("{singular}es")
                }
                string if string.ends_with("cy") || string.ends_with("ty") => {
                    format!("{}ies", &singular[..singular.len() - 1])
                }
                _ => format!("{singular}s"),
            };
            assert_eq!(resource.plural, plural);
            let mut sorted = resource.verbs.clone();
            sorted.sort();
            assert_eq!(resource.verbs, sorted, "{}", resource.plural);
            let names: Vec<&str> = resource
                .subresources
                .iter()
                .map(|item| &*item.name)
                .collect();
            assert!(names.is_sorted(), "{}", resource.plural);
        }
    }

    #[test]
    fn every_resource_has_a_schema() {
        for resource in Scheme::builtin().all() {
            assert!(
                resource.schema.is_some(),
                "{} {}",
                resource.group,
                resource.kind
            );
        }
    }
}
