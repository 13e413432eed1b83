//! OpenAPI documents of what is served, made from the kinds and upstream's definitions.
//!
//! `operations` has the requests that each kind supports; `version_3` and `version_2` write them down in their formats.
//! `catalogue` has the definitions that all of them refer to, and `custom` makes those of custom kinds. `protobuf`
//! writes version 2 in binary form, with parts in `yaml`.

mod catalogue;
mod custom;
mod operations;
mod protobuf;
mod version_2;
mod version_3;
mod yaml;

use std::collections::HashMap;

use catalogue::Catalogue;
use custom::Form;
use operations::Operation;

use crate::json::{Map, Value, json};
use crate::scheme::kind::{Kind, Kinds};

/// The version of Kubernetes whose API this is.
const VERSION: &str = "v1.37.0";

/// Names of all documents: `api/v1`, `apis/apps/v1` and so on.
pub fn names(kinds: &Kinds) -> Vec<String> {
    let groups = groups(kinds).into_iter();
    groups.map(|kinds| name_of(kinds[0])).collect()
}

/// The OpenAPI v3 document of a group version; `None` if nothing is served there. This is quick for custom kinds, and slow
/// for those that ship with the binary: to get all documents, call [`documents`].
pub fn document(kinds: &Kinds, name: &str) -> Option<Value> {
    let kinds = kinds.all().iter().map(AsRef::as_ref);
    let served: Vec<&Kind> = kinds.filter(|kind| name_of(kind) == name).collect();
    let catalogue = match served.iter().all(|kind| kind.custom.is_some()) {
        _ if served.is_empty() => return None,
        true => Catalogue::common().clone(),
        false => Catalogue::builtin(),
    };
    let catalogue = catalogue.with(served.iter().copied(), Form::Version3);
    Some(version_3::document(&catalogue, &served))
}

/// The OpenAPI v3 documents of all group versions, each with its name.
pub fn documents(kinds: &Kinds) -> Vec<(String, Value)> {
    let mut builtin = None;
    let document = |kinds: Vec<&Kind>| {
        let name = name_of(kinds[0]);
        let own = kinds.iter().copied();
        if kinds.iter().all(|kind| kind.custom.is_some()) {
            let catalogue = Catalogue::common().clone().with(own, Form::Version3);
            return (name, version_3::document(&catalogue, &kinds));
        }
        let catalogue = builtin.take().unwrap_or_else(Catalogue::builtin);
        let catalogue = builtin.insert(catalogue.with(own, Form::Version3));
        (name, version_3::document(catalogue, &kinds))
    };
    groups(kinds).into_iter().map(document).collect()
}

/// The kinds of each group version, in the order in which these first appear.
fn groups(kinds: &Kinds) -> Vec<Vec<&Kind>> {
    let mut groups: Vec<Vec<&Kind>> = Vec::new();
    let mut places = HashMap::new();
    for kind in kinds.all().iter().map(AsRef::as_ref) {
        let place = *places
            .entry((&kind.group, &kind.version))
            .or_insert(groups.len());
        match groups.get_mut(place) {
            Some(group) => group.push(kind),
            None => groups.push(vec![kind]),
        }
    }
    groups
}

/// `/openapi/v3`: the address of each document, which has the document's hash in it.
pub fn index(documents: &[(String, String)]) -> Value {
    let paths: Map = documents
        .iter()
        .map(|(name, hash)| {
            let url = format!("/openapi/v3/{name}?hash={hash}");
            (name.clone(), json!({ "serverRelativeURL": url }))
        })
        .collect();
    json!({ "paths": paths })
}

/// `/openapi/v2` as JSON.
pub fn version_2(kinds: &Kinds) -> Value {
    let all = kinds.all().iter().map(AsRef::as_ref);
    let catalogue = Catalogue::builtin().with(all, Form::Version2);
    version_2::document(&catalogue, kinds)
}

/// `/openapi/v2` as `application/com.github.proto-openapi.spec.v2@v1.0+protobuf`, which kubectl asks for.
pub fn version_2_protobuf(kinds: &Kinds) -> Vec<u8> {
    protobuf::document(&version_2(kinds))
}

/// The name of the document that a kind is in.
pub fn name_of(kind: &Kind) -> String {
    match kind.group.as_str() {
        "" => format!("api/{}", kind.version),
        group => format!("apis/{group}/{}", kind.version),
    }
}

/// Upstream publishes documents of custom kinds under another title.
fn info(kinds: &[&Kind]) -> Value {
    match kinds.iter().all(|kind| kind.custom.is_some()) {
        true => json!({ "title": "Kubernetes CRD Swagger", "version": "v0.1.0" }),
        false => json!({ "title": "Kubernetes", "version": VERSION }),
    }
}

/// The paths of some kinds. `write` turns an operation into the format of the document.
fn paths<'a>(
    catalogue: &Catalogue,
    kinds: impl Iterator<Item = &'a Kind>,
    write: impl Fn(&Operation) -> Value,
    parameters: impl Fn(&Operation) -> Value,
) -> Map {
    let mut paths = Map::new();
    let operations = kinds.flat_map(|kind| operations::of_kind(catalogue, kind));
    for operation in operations {
        let item = paths
            .entry(operation.path.clone())
            .or_insert_with(|| json!({ "parameters": parameters(&operation) }));
        item[operation.method] = write(&operation);
    }
    paths
}

#[cfg(test)]
mod tests;
