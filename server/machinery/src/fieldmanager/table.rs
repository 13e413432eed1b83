//! Loads the table of reset fields and schema overrides.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::fieldpath::Set;
use crate::budget::Lazy;
use crate::json::{Map, Value};
use crate::scheme::api_resource::ApiResource;
use crate::scheme::schema::{Model, Models};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    reset: BTreeMap<String, Paths>,
    only: Paths,
    definitions: BTreeMap<String, Overrides>,
}

/// Field paths by subresource.
type Paths = BTreeMap<String, Vec<String>>;

/// What the OpenAPI schema of a model does not specify.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Overrides {
    pub(super) keys: Map,
    pub(super) nulls: Vec<String>,
    pub(super) granular: Vec<String>,
}

pub(super) struct Table {
    reset: BTreeMap<String, BTreeMap<String, Set>>,
    only: BTreeMap<String, Set>,
    /// Indexed by the number of the model.
    overrides: Vec<Option<Overrides>>,
    status: Set,
    spec: Set,
    spec_and_metadata: Set,
    /// `RawExtension`: arbitrary JSON, which is atomic.
    pub(super) raw: Option<Model>,
}

pub(super) static TABLE: Lazy<Table> = Lazy::new(|| {
    let file: File = serde_saphyr::from_str(include_str!("../../data/server_side_apply.yaml"))
        .expect("the embedded table is valid");
    let sets = |paths: Paths| {
        paths
            .into_iter()
            .map(|(name, paths)| (name, Set::from_paths(&paths)))
            .collect()
    };
    let models = Models::builtin();
    let mut overrides = Vec::new();
    for (name, overridden) in file.definitions {
        let index = models
            .by_short_name(&name)
            .expect("the table names only built-in models")
            .index();
        overrides.resize(overrides.len().max(index + 1), None);
        overrides[index] = Some(overridden);
    }
    Table {
        reset: file
            .reset
            .into_iter()
            .map(|(name, paths)| (name, sets(paths)))
            .collect(),
        only: sets(file.only),
        overrides,
        status: Set::from_paths(&["status"]),
        spec: Set::from_paths(&["spec"]),
        spec_and_metadata: Set::from_paths(&["spec", "metadata"]),
        raw: models.by_name("io.k8s.apimachinery.pkg.runtime.RawExtension"),
    }
});

impl Table {
    pub(super) fn overrides(&self, model: Model) -> Option<&Overrides> {
        self.overrides.get(model.index())?.as_ref()
    }

    /// Removes the fields that a write to a subresource, or to the object itself, cannot change.
    pub(super) fn reset(&self, resource: &ApiResource, subresource: &str, set: &mut Set) {
        if set.is_empty() || !resource.has_status() {
            return;
        }
        if let Some(only) = self.only.get(subresource) {
            return set.retain_matching(only);
        }
        set.remove_recursive(self.reset_fields(resource, subresource));
    }

    fn reset_fields(&self, resource: &ApiResource, subresource: &str) -> &Set {
        let overridden_reset = self
            .reset
            .get(&resource.plural)
            .filter(|_| resource.custom.is_none());
        match (
            overridden_reset.and_then(|overridden_reset| overridden_reset.get(subresource)),
            subresource,
        ) {
            (Some(overridden_reset), _) => overridden_reset,
            (None, "status") if resource.custom.is_some() => &self.spec_and_metadata,
            (None, "status") => &self.spec,
            (None, _) => &self.status,
        }
    }
}

/// Restores the metadata that a write to a subresource cannot change.
pub fn reset_metadata(resource: &ApiResource, subresource: &str, old: &Value, new: &mut Map) {
    let Some(old) = old.as_object().filter(|_| !subresource.is_empty()) else {
        return;
    };
    let (is_all, fixed) = (
        TABLE.only.contains_key(subresource),
        TABLE.reset_fields(resource, subresource).field("metadata"),
    );
    let is_fixed = |name: &str| {
        is_all || fixed.is_some_and(|fixed| fixed.is_member || fixed.field(name).is_some())
    };
    new.retain(|name, _| !is_fixed(name));
    new.extend(
        old.iter()
            .filter(|(name, _)| is_fixed(name))
            .map(|(name, value)| (name.clone(), value.clone())),
    );
}
