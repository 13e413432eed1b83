//! Generates the OpenAPI documents from the served resources and upstream's definitions.
//!
//! `operations` lists the operations of each resource, and `v2` and `v3` render them. `definitions` holds the schemas
//! that they reference, and `custom` builds those of custom resources. `protobuf` encodes the v2 document, with some
//! values in `yaml`.

mod custom;
mod definitions;
mod operations;
mod protobuf;
mod v2;
mod v3;
mod yaml;

use std::collections::HashMap;

use custom::SpecVersion;
use definitions::Definitions;
use operations::Operation;

use crate::json::{Map, Value, json};
use crate::scheme::api_resource::{ApiResource, Scheme};

/// The Kubernetes version whose API is served.
const VERSION: &str = "v1.37.0";

/// Returns the names of all documents: `api/v1`, `apis/apps/v1` and so on.
pub fn names(scheme: &Scheme) -> Vec<String> {
    let groups = groups(scheme).into_iter();
    groups
        .map(|resources| document_name(resources[0]))
        .collect()
}

/// Returns the OpenAPI v3 document of a group version, or `None` if it is not served. This is fast for custom resources
/// and slow for built-in ones, so use [`documents`] to get all of them.
pub fn document(scheme: &Scheme, name: &str) -> Option<Value> {
    let resources = scheme.all().iter().map(AsRef::as_ref);
    let served: Vec<&ApiResource> = resources
        .filter(|resource| document_name(resource) == name)
        .collect();
    let defs = match served.iter().all(|resource| resource.custom.is_some()) {
        _ if served.is_empty() => return None,
        true => Definitions::common().clone(),
        false => Definitions::builtin(),
    };
    let defs = defs.with(served.iter().copied(), SpecVersion::V3);
    Some(v3::document(&defs, &served))
}

/// Returns the OpenAPI v3 documents of all group versions with their names.
pub fn documents(scheme: &Scheme) -> Vec<(String, Value)> {
    let mut builtin = None;
    let document = |resources: Vec<&ApiResource>| {
        let name = document_name(resources[0]);
        let own = resources.iter().copied();
        if resources.iter().all(|resource| resource.custom.is_some()) {
            let defs = Definitions::common().clone().with(own, SpecVersion::V3);
            return (name, v3::document(&defs, &resources));
        }
        let defs = builtin.take().unwrap_or_else(Definitions::builtin);
        let defs = builtin.insert(defs.with(own, SpecVersion::V3));
        (name, v3::document(defs, &resources))
    };
    groups(scheme).into_iter().map(document).collect()
}

/// Groups resources by group version, in order of first appearance.
fn groups(scheme: &Scheme) -> Vec<Vec<&ApiResource>> {
    let mut groups: Vec<Vec<&ApiResource>> = Vec::new();
    let mut indices = HashMap::new();
    for resource in scheme.all().iter().map(AsRef::as_ref) {
        let index = *indices
            .entry((&resource.group, &resource.version))
            .or_insert(groups.len());
        match groups.get_mut(index) {
            Some(group) => group.push(resource),
            None => groups.push(vec![resource]),
        }
    }
    groups
}

/// Returns the `/openapi/v3` index: the URL of each document, including its hash.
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

/// Returns `/openapi/v2` as JSON.
pub fn v2_json(scheme: &Scheme) -> Value {
    let all = scheme.all().iter().map(AsRef::as_ref);
    let defs = Definitions::builtin().with(all, SpecVersion::V2);
    v2::document(&defs, scheme)
}

/// Encodes a v2 document as `application/com.github.proto-openapi.spec.v2@v1.0+protobuf`, which kubectl requests.
pub fn v2_protobuf(document: &Value) -> Vec<u8> {
    protobuf::document(document)
}

/// Returns the name of the document that contains a resource.
pub fn document_name(resource: &ApiResource) -> String {
    match resource.group.as_str() {
        "" => format!("api/{}", resource.version),
        group => format!("apis/{group}/{}", resource.version),
    }
}

/// Returns the `info` object. Upstream uses a different title for custom resources.
fn info(resources: &[&ApiResource]) -> Value {
    match resources.iter().all(|resource| resource.custom.is_some()) {
        true => json!({ "title": "Kubernetes CRD Swagger", "version": "v0.1.0" }),
        false => json!({ "title": "Kubernetes", "version": VERSION }),
    }
}

/// Returns the `paths` object. `write` renders an operation in the document's format.
fn paths<'a>(
    defs: &Definitions,
    resources: impl Iterator<Item = &'a ApiResource>,
    write: impl Fn(&Operation) -> Value,
    parameters: impl Fn(&Operation) -> Value,
) -> Map {
    let mut paths = Map::new();
    let operations = resources.flat_map(|resource| operations::for_resource(defs, resource));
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
