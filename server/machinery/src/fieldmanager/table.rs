//! Reads `data/owned.yaml`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::set::Set;
use crate::json::{Map, Value};
use crate::scheme::kind::Kind;
use crate::scheme::schema::{Definition, Schemas};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    reset: BTreeMap<String, Paths>,
    only: Paths,
    definitions: BTreeMap<String, Facts>,
}

/// By subresource.
type Paths = BTreeMap<String, Vec<String>>;

/// What the schema of a definition does not say.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Facts {
    pub(super) keys: Map,
    pub(super) nulls: Vec<String>,
    pub(super) granular: Vec<String>,
}

pub(super) struct Table {
    reset: BTreeMap<String, BTreeMap<String, Set>>,
    only: BTreeMap<String, Set>,
    /// By the number of the definition.
    facts: Vec<Option<Facts>>,
    status: Set,
    spec: Set,
    spec_and_metadata: Set,
    /// Any JSON, owned as a whole.
    pub(super) raw: Option<Definition>,
}

pub(super) static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let file: File = serde_saphyr::from_str(include_str!("../../data/owned.yaml"))
        .expect("the table is part of the binary");
    let sets = |paths: Paths| {
        paths
            .into_iter()
            .map(|(name, paths)| (name, Set::of(&paths)))
            .collect()
    };
    let schemas = Schemas::builtin();
    let mut facts = Vec::new();
    for (name, known) in file.definitions {
        let number = schemas
            .short(&name)
            .expect("the table names definitions")
            .number();
        facts.resize(facts.len().max(number + 1), None);
        facts[number] = Some(known);
    }
    Table {
        reset: file
            .reset
            .into_iter()
            .map(|(name, paths)| (name, sets(paths)))
            .collect(),
        only: sets(file.only),
        facts,
        status: Set::of(&["status"]),
        spec: Set::of(&["spec"]),
        spec_and_metadata: Set::of(&["spec", "metadata"]),
        raw: schemas.named("io.k8s.apimachinery.pkg.runtime.RawExtension"),
    }
});

impl Table {
    pub(super) fn facts(&self, definition: Definition) -> Option<&Facts> {
        self.facts.get(definition.number())?.as_ref()
    }

    /// Removes the fields that a write to a subresource, or to the object itself, cannot change.
    pub(super) fn reset(&self, kind: &Kind, subresource: &str, set: &mut Set) {
        if set.is_empty() || !kind.has_status() {
            return;
        }
        if let Some(only) = self.only.get(subresource) {
            return set.narrow(only);
        }
        set.cut(self.unchanged(kind, subresource));
    }

    fn unchanged(&self, kind: &Kind, subresource: &str) -> &Set {
        let own = self
            .reset
            .get(&kind.plural)
            .filter(|_| kind.custom.is_none());
        match (own.and_then(|own| own.get(subresource)), subresource) {
            (Some(own), _) => own,
            (None, "status") if kind.custom.is_some() => &self.spec_and_metadata,
            (None, "status") => &self.spec,
            (None, _) => &self.status,
        }
    }
}

/// Puts back the metadata that a write to a subresource cannot change.
pub fn reset_metadata(kind: &Kind, subresource: &str, old: &Value, new: &mut Map) {
    let Some(old) = old.as_object().filter(|_| !subresource.is_empty()) else {
        return;
    };
    let (is_all, fixed) = (
        TABLE.only.contains_key(subresource),
        TABLE.unchanged(kind, subresource).field("metadata"),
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
