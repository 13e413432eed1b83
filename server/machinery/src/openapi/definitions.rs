//! The schema definitions that documents reference, indexed by name and by kind.

use std::collections::{BTreeSet, HashMap};

use super::custom::{SchemaBuilder, SpecVersion, TypeMeta, definition_name};
use super::v2;
use crate::budget::Lazy;
use crate::json::{Map, Text, Value, json};
use crate::scheme::api_resource::ApiResource;
use crate::scheme::schema;

/// The `$ref` prefix in v3 documents.
pub(super) const REF_PREFIX: &str = "#/components/schemas/";

/// The built-in definitions that documents for custom resources reference.
const COMMON: [&str; 7] = [
    "io.k8s.api.autoscaling.v1.Scale",
    "io.k8s.apimachinery.pkg.apis.meta.v1.APIResourceList",
    "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions",
    "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta",
    "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Patch",
    "io.k8s.apimachinery.pkg.apis.meta.v1.Status",
];

/// Definitions by name.
#[derive(Clone, Default)]
pub(super) struct Definitions {
    documents: Map,
    /// By group, version and kind.
    names: HashMap<(String, String, String), String>,
}

impl Definitions {
    /// Loads all of upstream's definitions. They are not cached, because they use a lot of memory.
    pub(super) fn builtin() -> Self {
        let mut defs = Self::default();
        for (name, document) in schema::documents() {
            defs.add(name.into(), document);
        }
        defs
    }

    /// Returns the few definitions that custom resources need. These are cached.
    pub(super) fn common() -> &'static Self {
        static COMMON_ONLY: Lazy<Definitions> = Lazy::new(|| {
            let all = Definitions::builtin();
            let references = COMMON.map(|name| json!({ "$ref": format!("{REF_PREFIX}{name}") }));
            let mut common = Definitions::default();
            for (name, document) in all.reachable_from(references.iter()) {
                common.add(name.into(), document);
            }
            common
        });
        &COMMON_ONLY
    }

    /// Adds the definitions of the given custom resources.
    pub(super) fn with<'a>(
        mut self,
        resources: impl Iterator<Item = &'a ApiResource>,
        spec_version: SpecVersion,
    ) -> Self {
        let status = &Self::common().documents["io.k8s.apimachinery.pkg.apis.meta.v1.Status"];
        let types = TypeMeta {
            api_version: status["properties"]["apiVersion"].clone(),
            kind: status["properties"]["kind"].clone(),
        };
        let builder = SchemaBuilder {
            spec_version,
            types: &types,
        };
        for resource in resources.filter(|resource| resource.custom.is_some()) {
            self.add(
                definition_name(resource, &resource.list_kind()),
                builder.list(resource),
            );
            self.add(
                definition_name(resource, &resource.kind),
                builder.object(resource),
            );
        }
        self
    }

    fn add(&mut self, name: String, document: Value) {
        let listed = document["x-kubernetes-group-version-kind"].as_array();
        for gvk in listed.into_iter().flatten() {
            let string = |field: &str| gvk[field].as_str().unwrap_or_default().to_owned();
            let key = (string("group"), string("version"), string("kind"));
            self.names.insert(key, name.clone());
        }
        self.documents.insert(name, document);
    }

    /// Returns the definition name for a group, version and kind.
    pub(super) fn name(&self, group: &str, version: &str, kind: &str) -> Option<&str> {
        let key = (group.to_owned(), version.to_owned(), kind.to_owned());
        self.names.get(&key).map(String::as_str)
    }

    /// Returns all definitions that `trees` reference, directly or transitively.
    pub(super) fn reachable_from<'a>(&'a self, trees: impl Iterator<Item = &'a Value>) -> Map {
        let mut names = BTreeSet::new();
        let mut stack: Vec<&Value> = trees.collect();
        while let Some(value) = stack.pop() {
            match value {
                Value::Object(fields) => {
                    let reference = fields.get("$ref").and_then(Value::as_str);
                    let found = reference
                        .and_then(ref_name)
                        .and_then(|name| self.documents.get_key_value(name));
                    if let Some((name, document)) = found
                        && names.insert(name)
                    {
                        stack.push(document);
                    }
                    stack.extend(fields.values());
                }
                Value::Array(items) => stack.extend(items),
                _ => {}
            }
        }
        let copy = |name: &Text| Some((name.clone(), self.documents.get(name)?.clone()));
        names.into_iter().filter_map(copy).collect()
    }
}

/// Returns the definition name in a v2 or v3 `$ref`.
fn ref_name(reference: &str) -> Option<&str> {
    let name = reference.strip_prefix(REF_PREFIX);
    name.or_else(|| reference.strip_prefix(v2::REF_PREFIX))
}
