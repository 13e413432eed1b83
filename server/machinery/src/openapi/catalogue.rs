//! The definitions that documents refer to, by name and by kind.

use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;

use super::custom::{Form, TypeMeta, Writer, name_of};
use super::version_2;
use crate::json::{Map, Text, Value, json};
use crate::scheme::kind::Kind;
use crate::scheme::schema;

/// Where a v3 document has its definitions.
pub(super) const PLACE: &str = "#/components/schemas/";

/// Definitions of the API's own parts, which documents of custom kinds refer to.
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
pub(super) struct Catalogue {
    documents: Map,
    /// By group, version and kind.
    names: HashMap<(String, String, String), String>,
}

impl Catalogue {
    /// All of upstream's definitions. They are read anew each time, because they would take a lot of memory.
    pub(super) fn builtin() -> Self {
        let mut catalogue = Self::default();
        for (name, document) in schema::documents() {
            catalogue.add(name.into(), document);
        }
        catalogue
    }

    /// The few definitions that custom kinds need. They stay in memory.
    pub(super) fn common() -> &'static Self {
        static COMMON_ONLY: LazyLock<Catalogue> = LazyLock::new(|| {
            let all = Catalogue::builtin();
            let references = COMMON.map(|name| json!({ "$ref": format!("{PLACE}{name}") }));
            let mut common = Catalogue::default();
            for (name, document) in all.reached_from(references.iter()) {
                common.add(name.into(), document);
            }
            common
        });
        &COMMON_ONLY
    }

    /// These definitions, and those of custom kinds.
    pub(super) fn with<'a>(mut self, kinds: impl Iterator<Item = &'a Kind>, form: Form) -> Self {
        let status = &Self::common().documents["io.k8s.apimachinery.pkg.apis.meta.v1.Status"];
        let types = TypeMeta {
            api_version: status["properties"]["apiVersion"].clone(),
            kind: status["properties"]["kind"].clone(),
        };
        let writer = Writer {
            form,
            types: &types,
        };
        for kind in kinds.filter(|kind| kind.custom.is_some()) {
            self.add(name_of(kind, &kind.list_kind()), writer.list(kind));
            self.add(name_of(kind, &kind.kind), writer.object(kind));
        }
        self
    }

    fn add(&mut self, name: String, document: Value) {
        let listed = document["x-kubernetes-group-version-kind"].as_array();
        for known in listed.into_iter().flatten() {
            let text = |field: &str| known[field].as_str().unwrap_or_default().to_owned();
            let key = (text("group"), text("version"), text("kind"));
            self.names.insert(key, name.clone());
        }
        self.documents.insert(name, document);
    }

    /// The name of the definition of a kind.
    pub(super) fn name(&self, group: &str, version: &str, kind: &str) -> Option<&str> {
        let key = (group.to_owned(), version.to_owned(), kind.to_owned());
        self.names.get(&key).map(String::as_str)
    }

    /// All definitions that some trees refer to, directly or through other definitions.
    pub(super) fn reached_from<'a>(&'a self, trees: impl Iterator<Item = &'a Value>) -> Map {
        let mut names = BTreeSet::new();
        let mut open: Vec<&Value> = trees.collect();
        while let Some(value) = open.pop() {
            match value {
                Value::Object(fields) => {
                    let reference = fields.get("$ref").and_then(Value::as_str);
                    let found = reference
                        .and_then(name_in)
                        .and_then(|name| self.documents.get_key_value(name));
                    if let Some((name, document)) = found
                        && names.insert(name)
                    {
                        open.push(document);
                    }
                    open.extend(fields.values());
                }
                Value::Array(items) => open.extend(items),
                _ => {}
            }
        }
        let copy = |name: &Text| Some((name.clone(), self.documents.get(name)?.clone()));
        names.into_iter().filter_map(copy).collect()
    }
}

/// The name of the definition that a reference leads to, in either form.
fn name_in(reference: &str) -> Option<&str> {
    let name = reference.strip_prefix(PLACE);
    name.or_else(|| reference.strip_prefix(version_2::PLACE))
}
