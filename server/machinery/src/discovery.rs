//! The discovery documents for `/api` and `/apis`, in the aggregated and legacy formats.

use std::collections::HashMap;

use base64::Engine as _;
use serde::Serialize;
use sha2::Digest as _;

use crate::json::{Value, json};
use crate::scheme::api_resource::{ApiResource, Scheme, Subresource};

/// Returns the `APIGroupDiscoveryList` of the core group (`/api`) or of all other groups (`/apis`). It can list
/// thousands of resources, so it is serialized directly, without building a JSON tree.
pub fn aggregated(scheme: &Scheme, is_core: bool) -> String {
    let mut groups = by_group_version(scheme);
    groups.retain(|group| group.name.is_empty() == is_core);
    let items: Vec<_> = groups.iter().map(ApiGroupDiscovery::new).collect();
    let items = serde_json::to_string(&items).unwrap_or_default();
    format!(
        r#"{{"kind":"APIGroupDiscoveryList","apiVersion":"apidiscovery.k8s.io/v2","metadata":{{}},"items":{items}}}"#
    )
}

/// Returns the `APIVersions` for `/api`.
pub fn versions(server_address: &str) -> Value {
    json!({
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [
            { "clientCIDR": "0.0.0.0/0", "serverAddress": server_address },
        ],
    })
}

/// Returns the `APIGroupList` for `/apis`.
pub fn groups(scheme: &Scheme) -> Value {
    let mut groups = by_group_version(scheme);
    groups.retain(|group| !group.name.is_empty());
    // Upstream has an APIService for each CRD version, such as `v1.example.com`, and sorts groups by the lowest of
    // these names. Aggregated discovery sorts them by group name.
    let first = groups
        .iter()
        .position(Group::is_custom)
        .unwrap_or(groups.len());
    groups[first..].sort_by_cached_key(|group| {
        let names = group.versions.iter();
        names
            .map(|item| format!("{}.{}", item.name, group.name))
            .min()
    });
    json!({
        "kind": "APIGroupList",
        "apiVersion": "v1",
        "groups": groups.iter().map(legacy_group).collect::<Value>(),
    })
}

/// Returns the `APIResourceList` for `/api/v1` or `/apis/<group>/<version>`, or `None` if it is not served.
pub fn resources(scheme: &Scheme, group: &str, version: &str) -> Option<Value> {
    let mut resources = Vec::new();
    for resource in scheme.all() {
        if resource.group != group || resource.version != version {
            continue;
        }
        resources.push(legacy_resource(scheme, resource));
        resources.extend(
            resource
                .subresources
                .iter()
                .map(|item| legacy_subresource(resource, item)),
        );
    }
    if resources.is_empty() {
        return None;
    }
    let mut document = json!({
        "kind": "APIResourceList",
        "groupVersion": group_version(group, version),
        "resources": resources,
    });
    // The core group's list predates `apiVersion` in discovery documents.
    if !group.is_empty() {
        document["apiVersion"] = json!("v1");
    }
    Some(document)
}

/// Returns the `ETag` of a document: its SHA-512 in uppercase hex, without quotes.
pub fn hash(document: &[u8]) -> String {
    let digest = sha2::Sha512::digest(document);
    digest.iter().map(|byte| format!("{byte:02X}")).collect()
}

struct Group<'a> {
    name: &'a str,
    versions: Vec<Version<'a>>,
}

impl Group<'_> {
    /// Returns whether the group contains only custom resources.
    fn is_custom(&self) -> bool {
        let mut resources = self.versions.iter().flat_map(|version| &version.resources);
        resources.all(|resource| resource.custom.is_some())
    }
}

struct Version<'a> {
    name: &'a str,
    resources: Vec<&'a ApiResource>,
}

/// Groups resources by API group and version, both in order of first appearance.
fn by_group_version(scheme: &Scheme) -> Vec<Group<'_>> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    let mut indices: HashMap<&str, usize> = HashMap::new();
    for resource in scheme.all() {
        let index = *indices.entry(&resource.group).or_insert(groups.len());
        if index == groups.len() {
            groups.push(Group {
                name: &resource.group,
                versions: Vec::new(),
            });
        }
        let versions = &mut groups[index].versions;
        let known = versions
            .iter()
            .position(|item| item.name == resource.version);
        let version = known.unwrap_or_else(|| {
            versions.push(Version {
                name: &resource.version,
                resources: Vec::new(),
            });
            versions.len() - 1
        });
        versions[version].resources.push(resource);
    }
    groups
}

/// A group in aggregated discovery.
#[derive(Serialize)]
struct ApiGroupDiscovery<'a> {
    metadata: Value,
    versions: Vec<ApiVersionDiscovery<'a>>,
}

#[derive(Serialize)]
struct ApiVersionDiscovery<'a> {
    version: &'a str,
    resources: Vec<ApiResourceDiscovery<'a>>,
    freshness: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ApiResourceDiscovery<'a> {
    resource: &'a str,
    response_kind: ResponseKind<'a>,
    scope: &'a str,
    singular_resource: &'a str,
    verbs: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    short_names: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    categories: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    subresources: Vec<ApiSubresourceDiscovery<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ApiSubresourceDiscovery<'a> {
    subresource: &'a str,
    response_kind: ResponseKind<'a>,
    verbs: &'a [String],
}

#[derive(Serialize)]
struct ResponseKind<'a> {
    group: &'a str,
    version: &'a str,
    kind: &'a str,
}

impl<'a> ApiGroupDiscovery<'a> {
    fn new(group: &Group<'a>) -> Self {
        let mut metadata = json!({});
        set_if_not_empty(&mut metadata, "name", group.name);
        let versions = group.versions.iter().map(|version| ApiVersionDiscovery {
            version: version.name,
            resources: version
                .resources
                .iter()
                .copied()
                .map(ApiResourceDiscovery::new)
                .collect(),
            freshness: "Current",
        });
        Self {
            metadata,
            versions: versions.collect(),
        }
    }
}

impl<'a> ApiResourceDiscovery<'a> {
    fn new(resource: &'a ApiResource) -> Self {
        // For built-in resources, upstream leaves group and version empty if they equal the enclosing group version.
        // Clients fill them in.
        let (group, version) = match resource.custom {
            Some(_) => (resource.group.as_str(), resource.version.as_str()),
            None => ("", ""),
        };
        let subresources =
            resource
                .subresources
                .iter()
                .map(|subresource| ApiSubresourceDiscovery {
                    subresource: &subresource.name,
                    response_kind: ResponseKind {
                        group: subresource.group.as_deref().unwrap_or(group),
                        version: subresource.version.as_deref().unwrap_or(version),
                        kind: subresource.kind.as_deref().unwrap_or(&resource.kind),
                    },
                    verbs: &subresource.verbs,
                });
        Self {
            resource: &resource.plural,
            response_kind: ResponseKind {
                group,
                version,
                kind: &resource.kind,
            },
            scope: if resource.namespaced {
                "Namespaced"
            } else {
                "Cluster"
            },
            singular_resource: &resource.singular,
            verbs: &resource.verbs,
            short_names: &resource.short_names,
            categories: &resource.categories,
            subresources: subresources.collect(),
        }
    }
}

fn legacy_group(group: &Group<'_>) -> Value {
    let versions = group.versions.iter().map(|version| {
        json!({
            "groupVersion": group_version(group.name, version.name),
            "version": version.name,
        })
    });
    let versions: Vec<Value> = versions.collect();
    json!({
        "name": group.name,
        "preferredVersion": versions.first(),
        "versions": versions,
    })
}

fn legacy_resource(scheme: &Scheme, resource: &ApiResource) -> Value {
    let mut document = json!({
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "kind": resource.kind,
        "verbs": resource.verbs,
    });
    set_list_if_not_empty(&mut document, "shortNames", &resource.short_names);
    set_list_if_not_empty(&mut document, "categories", &resource.categories);
    let (group, version) = resource.stored();
    if resource.is_stored()
        && scheme
            .find_resource(group, version, &resource.plural)
            .is_some()
    {
        document["storageVersionHash"] = json!(storage_version_hash(resource));
    }
    document
}

fn legacy_subresource(resource: &ApiResource, subresource: &Subresource) -> Value {
    let mut document = json!({
        "name": format!("{}/{}", resource.plural, subresource.name),
        "singularName": "",
        "namespaced": resource.namespaced,
        "kind": subresource.kind.as_deref().unwrap_or(&resource.kind),
        "verbs": subresource.verbs,
    });
    set_if_not_empty(
        &mut document,
        "group",
        subresource.group.as_deref().unwrap_or_default(),
    );
    set_if_not_empty(
        &mut document,
        "version",
        subresource.version.as_deref().unwrap_or_default(),
    );
    document
}

/// Returns a hash that lets clients detect a change of the storage version.
fn storage_version_hash(resource: &ApiResource) -> String {
    let (group, version) = resource.stored();
    let value = format!("{group}/{version}/{}", resource.kind);
    let digest = sha2::Sha256::digest(value.as_bytes());
    base64::engine::general_purpose::STANDARD.encode(&digest[..8])
}

fn group_version(group: &str, version: &str) -> String {
    match group {
        "" => version.to_owned(),
        _ => format!("{group}/{version}"),
    }
}

fn set_if_not_empty(object: &mut Value, name: &str, value: &str) {
    if !value.is_empty() {
        object[name] = json!(value);
    }
}

fn set_list_if_not_empty(object: &mut Value, name: &str, list: &[String]) {
    if !list.is_empty() {
        object[name] = json!(list);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find<'a>(list: &'a Value, field: &str, expected: &str) -> &'a Value {
        let mut items = list.as_array().unwrap().iter();
        items.find(|item| item[field] == expected).unwrap()
    }

    #[test]
    fn legacy_resource_lists_match_upstream() {
        let scheme = Scheme::builtin();
        let apps = resources(scheme, "apps", "v1").unwrap();
        assert_eq!(apps["kind"], "APIResourceList");
        assert_eq!(apps["apiVersion"], "v1");
        assert_eq!(apps["groupVersion"], "apps/v1");
        assert_eq!(
            *find(&apps["resources"], "name", "deployments"),
            json!({
                "name": "deployments",
                "singularName": "deployment",
                "namespaced": true,
                "kind": "Deployment",
                "verbs": ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"],
                "shortNames": ["deploy"],
                "categories": ["all"],
                "storageVersionHash": "8aSe+NMegvE=",
            })
        );
        assert_eq!(
            *find(&apps["resources"], "name", "deployments/scale"),
            json!({
                "name": "deployments/scale",
                "singularName": "",
                "namespaced": true,
                "group": "autoscaling",
                "version": "v1",
                "kind": "Scale",
                "verbs": ["get", "patch", "update"],
            })
        );
        assert!(resources(scheme, "apps", "v2").is_none());
    }

    #[test]
    fn the_core_group_lists_the_eviction_that_kubectl_drain_needs() {
        let core = resources(Scheme::builtin(), "", "v1").unwrap();
        assert!(core.get("apiVersion").is_none());
        assert_eq!(core["groupVersion"], "v1");
        assert_eq!(
            *find(&core["resources"], "name", "pods/eviction"),
            json!({
                "name": "pods/eviction",
                "singularName": "",
                "namespaced": true,
                "group": "policy",
                "version": "v1",
                "kind": "Eviction",
                "verbs": ["create"],
            })
        );
        let binding = find(&core["resources"], "name", "bindings");
        assert!(binding.get("storageVersionHash").is_none());
        let exec = find(&core["resources"], "name", "pods/exec");
        assert_eq!(exec["kind"], "PodExecOptions");
        assert!(exec.get("group").is_none());
    }

    #[test]
    fn the_storage_hash_is_that_of_the_stored_version() {
        let scheme = Scheme::builtin();
        let hash = |group, version, plural| {
            let list = resources(scheme, group, version).unwrap();
            find(&list["resources"], "name", plural)["storageVersionHash"].clone()
        };
        assert_eq!(hash("", "v1", "events"), "r2yiGXH7wu8=");
        assert_eq!(hash("events.k8s.io", "v1", "events"), "r2yiGXH7wu8=");
        let scalers = "horizontalpodautoscalers";
        assert_eq!(hash("autoscaling", "v1", scalers), "qwQve8ut294=");
        assert_eq!(hash("autoscaling", "v2", scalers), "qwQve8ut294=");
    }

    #[test]
    fn groups_are_in_the_order_of_upstream_and_prefer_their_first_version() {
        let list = groups(Scheme::builtin());
        assert_eq!(list["kind"], "APIGroupList");
        let listed = list["groups"].as_array().unwrap().iter();
        let names: Vec<&str> = listed.map(|item| item["name"].as_str().unwrap()).collect();
        let expected = [
            "apiregistration.k8s.io",
            "apps",
            "events.k8s.io",
            "authentication.k8s.io",
            "authorization.k8s.io",
            "autoscaling",
            "batch",
            "certificates.k8s.io",
            "networking.k8s.io",
            "policy",
            "rbac.authorization.k8s.io",
            "storage.k8s.io",
            "admissionregistration.k8s.io",
            "apiextensions.k8s.io",
            "scheduling.k8s.io",
            "coordination.k8s.io",
            "node.k8s.io",
            "discovery.k8s.io",
            "flowcontrol.apiserver.k8s.io",
            "resource.k8s.io",
            "storagemigration.k8s.io",
        ];
        assert_eq!(names, expected);
        let index = expected.iter().position(|name| *name == "autoscaling");
        assert_eq!(
            groups(Scheme::builtin())["groups"][index.unwrap()],
            json!({
                "name": "autoscaling",
                "preferredVersion": { "groupVersion": "autoscaling/v2", "version": "v2" },
                "versions": [
                    { "groupVersion": "autoscaling/v2", "version": "v2" },
                    { "groupVersion": "autoscaling/v1", "version": "v1" },
                ],
            })
        );
    }

    #[test]
    fn the_core_group_has_a_separate_aggregated_list() {
        let core = serde_json::from_str::<Value>(&aggregated(Scheme::builtin(), true)).unwrap();
        assert_eq!(core["kind"], "APIGroupDiscoveryList");
        assert_eq!(core["apiVersion"], "apidiscovery.k8s.io/v2");
        assert_eq!(core["items"].as_array().unwrap().len(), 1);
        assert_eq!(core["items"][0]["metadata"], json!({}));
        let version = &core["items"][0]["versions"][0];
        assert_eq!(version["version"], "v1");
        assert_eq!(version["freshness"], "Current");
        let pods = find(&version["resources"], "resource", "pods");
        assert_eq!(pods["scope"], "Namespaced");
        assert_eq!(pods["singularResource"], "pod");
        assert_eq!(pods["shortNames"], json!(["po"]));
        assert_eq!(
            pods["responseKind"],
            json!({ "group": "", "version": "", "kind": "Pod" })
        );
        let eviction = find(&pods["subresources"], "subresource", "eviction");
        assert_eq!(
            eviction["responseKind"],
            json!({ "group": "policy", "version": "v1", "kind": "Eviction" })
        );
        let nodes = find(&version["resources"], "resource", "nodes");
        assert_eq!(nodes["scope"], "Cluster");

        let others = serde_json::from_str::<Value>(&aggregated(Scheme::builtin(), false)).unwrap();
        let apps = &others["items"][1];
        assert_eq!(apps["metadata"]["name"], "apps");
        let items = others["items"].as_array().unwrap();
        assert!(items.iter().all(|item| item["metadata"]["name"] != ""));
    }

    #[test]
    fn an_etag_is_upper_case_hex() {
        let hash = hash(b"");
        assert_eq!(hash.len(), 128);
        assert!(hash.starts_with("CF83E1357EEFB8BD"));
    }
}
