//! The documents that tell clients what is served: `/api` and `/apis`, in both forms.

use std::collections::HashMap;

use base64::Engine as _;
use serde::Serialize;
use sha2::Digest as _;

use crate::json::{Value, json};
use crate::scheme::kind::{Kind, Kinds, Subresource};

/// `APIGroupDiscoveryList` of the core (for `/api`) or of all other groups (for `/apis`). It may list thousands of kinds, so it
/// is written as JSON at once, without a tree.
pub fn aggregated(kinds: &Kinds, is_core: bool) -> String {
    let mut groups = tree(kinds);
    groups.retain(|group| group.name.is_empty() == is_core);
    let items: Vec<_> = groups.iter().map(Listed::of).collect();
    let items = serde_json::to_string(&items).unwrap_or_default();
    format!(
        r#"{{"kind":"APIGroupDiscoveryList","apiVersion":"apidiscovery.k8s.io/v2","metadata":{{}},"items":{items}}}"#
    )
}

/// `/api`: `APIVersions`.
pub fn versions(server_address: &str) -> Value {
    json!({
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [
            { "clientCIDR": "0.0.0.0/0", "serverAddress": server_address },
        ],
    })
}

/// `/apis`: `APIGroupList`.
pub fn groups(kinds: &Kinds) -> Value {
    let mut groups = tree(kinds);
    groups.retain(|group| !group.name.is_empty());
    // Upstream has an object for each custom version, such as `v1.example.com`, and sorts groups by the first of these
    // names. The other form of this document has groups in the order of their own names.
    let first = groups
        .iter()
        .position(Group::is_custom)
        .unwrap_or(groups.len());
    groups[first..].sort_by_cached_key(|group| {
        let names = group.versions.iter();
        names
            .map(|one| format!("{}.{}", one.name, group.name))
            .min()
    });
    json!({
        "kind": "APIGroupList",
        "apiVersion": "v1",
        "groups": groups.iter().map(plain_group).collect::<Value>(),
    })
}

/// `/apis/<group>`: `APIGroup`; none if there is no such group.
pub fn group(kinds: &Kinds, group: &str) -> Option<Value> {
    let groups = tree(kinds).into_iter();
    let mut found = groups
        .filter(|known| known.name == group && !group.is_empty())
        .map(|known| plain_group(&known));
    let mut document = found.next()?;
    document["kind"] = json!("APIGroup");
    document["apiVersion"] = json!("v1");
    Some(document)
}

/// `/api/v1`, `/apis/<group>/<version>`: `APIResourceList`; none if nothing is served there.
pub fn resources(kinds: &Kinds, group: &str, version: &str) -> Option<Value> {
    let mut resources = Vec::new();
    for kind in kinds.all() {
        if kind.group != group || kind.version != version {
            continue;
        }
        resources.push(plain_resource(kinds, kind));
        resources.extend(kind.subresources.iter().map(|one| plain_part(kind, one)));
    }
    if resources.is_empty() {
        return None;
    }
    let mut document = json!({
        "kind": "APIResourceList",
        "groupVersion": group_version(group, version),
        "resources": resources,
    });
    // The core's list is of a time when such documents had no version.
    if !group.is_empty() {
        document["apiVersion"] = json!("v1");
    }
    Some(document)
}

/// What an `ETag` says of a document: upper-case hex SHA-512, without quotes.
pub fn hash(document: &[u8]) -> String {
    let digest = sha2::Sha512::digest(document);
    digest.iter().map(|byte| format!("{byte:02X}")).collect()
}

struct Group<'a> {
    name: &'a str,
    versions: Vec<Version<'a>>,
}

impl Group<'_> {
    /// Whether people defined all its kinds.
    fn is_custom(&self) -> bool {
        let mut kinds = self.versions.iter().flat_map(|version| &version.kinds);
        kinds.all(|kind| kind.custom.is_some())
    }
}

struct Version<'a> {
    name: &'a str,
    kinds: Vec<&'a Kind>,
}

/// The kinds by group and version; both in the order in which they first appear.
fn tree(kinds: &Kinds) -> Vec<Group<'_>> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    let mut places: HashMap<&str, usize> = HashMap::new();
    for kind in kinds.all() {
        let place = *places.entry(&kind.group).or_insert(groups.len());
        if place == groups.len() {
            groups.push(Group {
                name: &kind.group,
                versions: Vec::new(),
            });
        }
        let versions = &mut groups[place].versions;
        let known = versions.iter().position(|one| one.name == kind.version);
        let version = known.unwrap_or_else(|| {
            versions.push(Version {
                name: &kind.version,
                kinds: Vec::new(),
            });
            versions.len() - 1
        });
        versions[version].kinds.push(kind);
    }
    groups
}

/// A group in the aggregated form.
#[derive(Serialize)]
struct Listed<'a> {
    metadata: Value,
    versions: Vec<ListedVersion<'a>>,
}

#[derive(Serialize)]
struct ListedVersion<'a> {
    version: &'a str,
    resources: Vec<Resource<'a>>,
    freshness: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Resource<'a> {
    resource: &'a str,
    response_kind: Answered<'a>,
    scope: &'a str,
    singular_resource: &'a str,
    verbs: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    short_names: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    categories: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    subresources: Vec<Part<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Part<'a> {
    subresource: &'a str,
    response_kind: Answered<'a>,
    verbs: &'a [String],
}

#[derive(Serialize)]
struct Answered<'a> {
    group: &'a str,
    version: &'a str,
    kind: &'a str,
}

impl<'a> Listed<'a> {
    fn of(group: &Group<'a>) -> Self {
        let mut metadata = json!({});
        put_text(&mut metadata, "name", group.name);
        let versions = group.versions.iter().map(|version| ListedVersion {
            version: version.name,
            resources: version.kinds.iter().copied().map(Resource::of).collect(),
            freshness: "Current",
        });
        Self {
            metadata,
            versions: versions.collect(),
        }
    }
}

impl<'a> Resource<'a> {
    fn of(kind: &'a Kind) -> Self {
        // Upstream leaves group and version empty where they are those of the place, except for custom kinds; clients fill
        // them in.
        let (group, version) = match kind.custom {
            Some(_) => (kind.group.as_str(), kind.version.as_str()),
            None => ("", ""),
        };
        let parts = kind.subresources.iter().map(|part| Part {
            subresource: &part.name,
            response_kind: Answered {
                group: part.group.as_deref().unwrap_or(group),
                version: part.version.as_deref().unwrap_or(version),
                kind: part.kind.as_deref().unwrap_or(&kind.kind),
            },
            verbs: &part.verbs,
        });
        Self {
            resource: &kind.plural,
            response_kind: Answered {
                group,
                version,
                kind: &kind.kind,
            },
            scope: if kind.namespaced {
                "Namespaced"
            } else {
                "Cluster"
            },
            singular_resource: &kind.singular,
            verbs: &kind.verbs,
            short_names: &kind.short_names,
            categories: &kind.categories,
            subresources: parts.collect(),
        }
    }
}

fn plain_group(group: &Group<'_>) -> Value {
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

fn plain_resource(kinds: &Kinds, kind: &Kind) -> Value {
    let mut resource = json!({
        "name": kind.plural,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": kind.verbs,
    });
    put_list(&mut resource, "shortNames", &kind.short_names);
    put_list(&mut resource, "categories", &kind.categories);
    let (group, version) = kind.stored();
    if kind.is_stored() && kinds.at(group, version, &kind.plural).is_some() {
        resource["storageVersionHash"] = json!(storage_version_hash(kind));
    }
    resource
}

fn plain_part(kind: &Kind, part: &Subresource) -> Value {
    let mut resource = json!({
        "name": format!("{}/{}", kind.plural, part.name),
        "singularName": "",
        "namespaced": kind.namespaced,
        "kind": part.kind.as_deref().unwrap_or(&kind.kind),
        "verbs": part.verbs,
    });
    put_text(
        &mut resource,
        "group",
        part.group.as_deref().unwrap_or_default(),
    );
    put_text(
        &mut resource,
        "version",
        part.version.as_deref().unwrap_or_default(),
    );
    resource
}

/// Tells clients whether objects are stored in another version than before.
fn storage_version_hash(kind: &Kind) -> String {
    let (group, version) = kind.stored();
    let text = format!("{group}/{version}/{}", kind.kind);
    let digest = sha2::Sha256::digest(text.as_bytes());
    base64::engine::general_purpose::STANDARD.encode(&digest[..8])
}

fn group_version(group: &str, version: &str) -> String {
    match group {
        "" => version.to_owned(),
        _ => format!("{group}/{version}"),
    }
}

fn put_text(object: &mut Value, name: &str, text: &str) {
    if !text.is_empty() {
        object[name] = json!(text);
    }
}

fn put_list(object: &mut Value, name: &str, list: &[String]) {
    if !list.is_empty() {
        object[name] = json!(list);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find<'a>(list: &'a Value, field: &str, wanted: &str) -> &'a Value {
        let mut items = list.as_array().unwrap().iter();
        items.find(|item| item[field] == wanted).unwrap()
    }

    #[test]
    fn the_plain_resource_lists_match_upstream() {
        let kinds = Kinds::builtin();
        let apps = resources(kinds, "apps", "v1").unwrap();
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
        assert!(resources(kinds, "apps", "v2").is_none());
    }

    #[test]
    fn the_core_group_lists_the_eviction_that_kubectl_drain_needs() {
        let core = resources(Kinds::builtin(), "", "v1").unwrap();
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
        let kinds = Kinds::builtin();
        let hash = |group, version, plural| {
            let list = resources(kinds, group, version).unwrap();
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
        let list = groups(Kinds::builtin());
        assert_eq!(list["kind"], "APIGroupList");
        let listed = list["groups"].as_array().unwrap().iter();
        let names: Vec<&str> = listed.map(|one| one["name"].as_str().unwrap()).collect();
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
        let one = group(Kinds::builtin(), "autoscaling").unwrap();
        assert_eq!(
            one,
            json!({
                "kind": "APIGroup",
                "apiVersion": "v1",
                "name": "autoscaling",
                "preferredVersion": { "groupVersion": "autoscaling/v2", "version": "v2" },
                "versions": [
                    { "groupVersion": "autoscaling/v2", "version": "v2" },
                    { "groupVersion": "autoscaling/v1", "version": "v1" },
                ],
            })
        );
        assert!(group(Kinds::builtin(), "").is_none());
        assert!(group(Kinds::builtin(), "example.com").is_none());
    }

    #[test]
    fn the_core_group_has_a_separate_aggregated_list() {
        let core = serde_json::from_str::<Value>(&aggregated(Kinds::builtin(), true)).unwrap();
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

        let others = serde_json::from_str::<Value>(&aggregated(Kinds::builtin(), false)).unwrap();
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
