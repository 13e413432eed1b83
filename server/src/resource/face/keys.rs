//! Which object a key of the store belongs to.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_machinery::json::Map;
use holdfast_machinery::scheme::kind::{Kind, Kinds};

/// What the keys of all objects begin with.
pub(super) const ALL: &str = "/registry/";

/// The most parts that the prefix of a kind may have.
const PREFIX_PARTS: usize = 2;

/// The kinds that are stored, by the prefix of their keys.
pub(crate) struct Keys {
    /// In discovery's order. Each kind is here once, in the first version that is served.
    kinds: Vec<Arc<Kind>>,
    by_prefix: HashMap<String, Arc<Kind>>,
}

/// The object that a key belongs to.
pub(super) struct Owner<'a> {
    /// `None` if the kind is not known here.
    pub(super) kind: Option<&'a Arc<Kind>>,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
}

impl Keys {
    pub(crate) fn new(kinds: &Kinds) -> Self {
        let mut listed = Vec::new();
        let mut by_prefix = HashMap::new();
        // The same objects may be served in several groups and versions.
        for kind in kinds.all().iter().filter(|kind| kind.is_stored()) {
            by_prefix.entry(kind.prefix.clone()).or_insert_with(|| {
                listed.push(kind.clone());
                kind.clone()
            });
        }
        Self {
            kinds: listed,
            by_prefix,
        }
    }

    pub(super) fn kinds(&self) -> &[Arc<Kind>] {
        &self.kinds
    }

    /// Finds the object that a key belongs to, as far as that is possible.
    pub(super) fn owner<'a>(&'a self, key: &'a str) -> Owner<'a> {
        let Some(rest) = key.strip_prefix(ALL) else {
            // This key is not an object: one of etcd's clients made it.
            return Owner {
                kind: None,
                namespace: "",
                name: key,
            };
        };
        let ends = rest.match_indices('/').map(|(at, _)| at);
        let ends: Vec<usize> = ends.take(PREFIX_PARTS).collect();
        let found = ends.iter().rev().find_map(|&end| {
            let kind = self.by_prefix.get(&rest[..end])?;
            Some((kind, &rest[end + 1..]))
        });
        match found {
            Some((kind, rest)) if kind.namespaced => {
                let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
                Owner {
                    kind: Some(kind),
                    namespace,
                    name,
                }
            }
            Some((kind, name)) => Owner {
                kind: Some(kind),
                namespace: "",
                name,
            },
            None => Owner {
                kind: None,
                namespace: "",
                name: rest,
            },
        }
    }
}

impl Owner<'_> {
    /// The fields that name the object in all answers.
    pub(super) fn fields(&self) -> Map {
        let mut fields = Map::new();
        if let Some(kind) = self.kind {
            fields.insert("apiVersion", kind.api_version().into());
            fields.insert("kind", kind.kind.as_str().into());
        }
        if !self.namespace.is_empty() {
            fields.insert("namespace", self.namespace.into());
        }
        fields.insert("name", self.name.into());
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_namespace_and_name_of_an_object_are_read_from_its_key() {
        let keys = Keys::new(Kinds::builtin());
        let read = |key: &str| {
            let owner = keys.owner(key);
            let kind = owner.kind.map_or("?", |kind| kind.kind.as_str());
            format!("{kind}|{}|{}", owner.namespace, owner.name)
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
    fn no_kind_has_more_prefix_parts_than_the_lookup_reads() {
        for kind in Kinds::builtin().all() {
            assert!(
                kind.prefix.split('/').count() <= PREFIX_PARTS,
                "{}",
                kind.prefix
            );
        }
    }
}
