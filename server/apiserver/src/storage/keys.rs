//! The key layout, which is that of kube-apiserver, and the mapping from keys back to objects.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::json::Map;
use holdfast_machinery::scheme::api_resource::ApiResource;

/// The prefix of the keys of all objects.
pub const OBJECT_PREFIX: &str = "/registry/";

/// The maximum number of segments in the key prefix of a resource.
const MAX_PREFIX_SEGMENTS: usize = 2;

/// The stored resources, indexed by key prefix.
#[derive(Clone)]
pub struct ResourceIndex {
    /// In discovery order. Each resource occurs once, in its first served version, or else in its storage version.
    resources: Vec<Arc<ApiResource>>,
    by_prefix: HashMap<String, Arc<ApiResource>>,
}

/// The object that a key identifies.
pub struct ParsedKey<'a> {
    /// The resource, or `None` if it is unknown.
    pub resource: Option<&'a Arc<ApiResource>>,
    /// Empty for cluster-scoped objects.
    pub namespace: &'a str,
    /// The name of the object, or the rest of the key if the resource is unknown.
    pub name: &'a str,
}

impl ResourceIndex {
    pub(crate) fn new<'a>(resources: impl IntoIterator<Item = &'a Arc<ApiResource>>) -> Self {
        let mut ordered = Vec::new();
        let mut by_prefix = HashMap::new();
        // The same objects may be served in several groups and versions.
        for resource in resources
            .into_iter()
            .filter(|resource| resource.is_stored())
        {
            by_prefix.entry(resource.prefix.clone()).or_insert_with(|| {
                ordered.push(resource.clone());
                resource.clone()
            });
        }
        Self {
            resources: ordered,
            by_prefix,
        }
    }

    /// Returns the stored resources in discovery order.
    pub fn resources(&self) -> &[Arc<ApiResource>] {
        &self.resources
    }

    /// Parses a key as far as possible.
    pub fn parse<'a>(&'a self, key: &'a str) -> ParsedKey<'a> {
        let Some(rest) = key.strip_prefix(OBJECT_PREFIX) else {
            // The key is not an object: an etcd client wrote it.
            return ParsedKey {
                resource: None,
                namespace: "",
                name: key,
            };
        };
        let ends = rest.match_indices('/').map(|(offset, _)| offset);
        let ends: Vec<usize> = ends.take(MAX_PREFIX_SEGMENTS).collect();
        let found = ends.iter().rev().find_map(|&end| {
            let resource = self.by_prefix.get(&rest[..end])?;
            Some((resource, &rest[end + 1..]))
        });
        match found {
            Some((resource, rest)) if resource.namespaced => {
                let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
                ParsedKey {
                    resource: Some(resource),
                    namespace,
                    name,
                }
            }
            Some((resource, name)) => ParsedKey {
                resource: Some(resource),
                namespace: "",
                name,
            },
            None => ParsedKey {
                resource: None,
                namespace: "",
                name: rest,
            },
        }
    }
}

impl ParsedKey<'_> {
    /// Returns the `apiVersion`, `kind`, `namespace` and `name` of the object, as far as they are known.
    pub fn fields(&self) -> Map {
        let mut fields = Map::new();
        if let Some(resource) = self.resource {
            fields.insert("apiVersion", resource.api_version().into());
            fields.insert("kind", resource.kind.as_str().into());
        }
        if !self.namespace.is_empty() {
            fields.insert("namespace", self.namespace.into());
        }
        fields.insert("name", self.name.into());
        fields
    }
}

/// The key of the private key that signs service account tokens. It is not an object, so no RBAC role can reveal it.
pub const SIGNING_KEY: &str = "/registry/holdfast/signing-key";

/// Each key below this prefix ends with an allocated node port.
pub(crate) const NODE_PORT_PREFIX: &str = "/registry/ranges/servicenodeports/";

/// As in kube-apiserver, each key below this prefix ends with an advertised address.
pub(crate) const ENDPOINT_LEASE_PREFIX: &str = "/registry/masterleases/";

/// Returns whether a key below [`OBJECT_PREFIX`] holds state of the server rather than an object.
pub(crate) fn is_internal(key: &str) -> bool {
    [
        "/registry/holdfast/",
        NODE_PORT_PREFIX,
        ENDPOINT_LEASE_PREFIX,
    ]
    .iter()
    .any(|prefix| key.starts_with(prefix))
}

/// Returns the smallest key that is greater than `key`.
pub(crate) fn next_key(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

/// Returns the exclusive end of the range of all keys with a prefix. The prefix must not be empty.
pub fn end_of_prefix(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end.into()
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::scheme::api_resource::Scheme;

    use super::*;

    #[test]
    fn key_is_parsed_into_resource_namespace_and_name() {
        let keys = ResourceIndex::new(Scheme::builtin().all());
        let read = |key: &str| {
            let parsed = keys.parse(key);
            let kind = parsed
                .resource
                .map_or("?", |resource| resource.kind.as_str());
            format!("{kind}|{}|{}", parsed.namespace, parsed.name)
        };
        assert_eq!(read("/registry/configmaps/a/b"), "ConfigMap|a|b");
        assert_eq!(read("/registry/services/specs/a/b"), "Service|a|b");
        assert_eq!(read("/registry/services/endpoints/a/b"), "Endpoints|a|b");
        assert_eq!(read("/registry/minions/n"), "Node||n");
        assert_eq!(
            read("/registry/clusterroles/system:x"),
            "ClusterRole||system:x"
        );
        assert_eq!(
            read("/registry/example.com/widgets/a/b"),
            "?||example.com/widgets/a/b"
        );
        assert_eq!(read("/registry/"), "?||");
        assert_eq!(read("configmaps/a/b"), "?||configmaps/a/b");
    }

    #[test]
    fn no_resource_prefix_exceeds_the_segment_limit() {
        for resource in Scheme::builtin().all() {
            assert!(
                resource.prefix.split('/').count() <= MAX_PREFIX_SEGMENTS,
                "{}",
                resource.prefix
            );
        }
    }
}
