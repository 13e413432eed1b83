//! Generates `definitions.json.gz` from the OpenAPI v3 documents in k8s.io/kubernetes, and adds enum values from the Go
//! types.

use std::error::Error;
use std::io::Write as _;
use std::path::Path;

use flate2::{Compression, GzBuilder};
use holdfast_machinery::json::{Map, Value};

use crate::enums;
use crate::protobuf::Types;

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/definitions.json.gz");
const KINDS: &str = "x-kubernetes-group-version-kind";

pub(crate) fn import(kubernetes: &str, types: &Types) -> Result<(), Box<dyn Error>> {
    let dir = Path::new(kubernetes).join("api/openapi-spec/v3");
    let entries = std::fs::read_dir(&dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let mut paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<Vec<_>>>()?;
    paths.sort();
    let mut definitions = Map::new();
    for path in paths {
        add_document(
            &mut definitions,
            &serde_json::from_slice(&std::fs::read(path)?)?,
        );
    }
    let mut definitions = Value::Object(definitions);
    enums::add(&mut definitions, types);
    std::fs::write(TARGET, compress(&definitions)?)?;
    Ok(())
}

/// Adds the schemas of one group version. A shared type, such as `WatchEvent`, gets the kinds of all documents.
fn add_document(definitions: &mut Map, document: &Value) {
    for (name, schema) in document["components"]["schemas"]
        .as_object()
        .into_iter()
        .flatten()
    {
        let definition = definitions
            .entry(name.as_str())
            .or_insert_with(|| without_defaults(schema.clone()));
        if let Some(kinds) = definition.get_mut(KINDS).and_then(Value::as_array_mut) {
            for kind in schema[KINDS].items() {
                if !kinds.contains(kind) {
                    kinds.push(kind.clone());
                }
            }
        }
    }
}

/// Removes `default`, which is mostly Go's zero value. `data/defaults.yaml` has the real defaults.
fn without_defaults(mut definition: Value) -> Value {
    let properties = definition
        .get_mut("properties")
        .and_then(Value::as_object_mut);
    let mut pending: Vec<_> = properties.into_iter().flat_map(Map::values_mut).collect();
    while let Some(schema) = pending.pop() {
        let Value::Object(keywords) = schema else {
            continue;
        };
        keywords.remove("default");
        // `allOf` only wraps a reference so that it can have siblings.
        if keywords.len() == 1
            && let Some(Value::Array(mut references)) = keywords.remove("allOf")
        {
            keywords.insert("$ref", references[0]["$ref"].take());
        }
        let nested = keywords
            .into_iter()
            .filter(|(name, _)| ["items", "additionalProperties"].contains(&name.as_str()));
        pending.extend(nested.map(|(_, schema)| schema));
    }
    definition
}

/// The output is reproducible: keys are sorted and there is no timestamp.
fn compress(definitions: &Value) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut writer = GzBuilder::new().write(Vec::new(), Compression::best());
    writer.write_all(definitions.to_string().as_bytes())?;
    Ok(writer.finish()?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use holdfast_machinery::json::json;

    use super::*;

    #[test]
    fn documents_are_merged_without_defaults() {
        let document = |group: &str| {
            let properties = json!({
                "default": { "type": "string", "default": "" },
                "list": { "items": { "allOf": [{ "$ref": "B" }], "default": {} } },
            });
            json!({ "components": { "schemas": { "A": { "properties": properties, KINDS: [{ "group": group }] } } } })
        };
        let mut definitions = Map::new();
        for group in ["a", "b", "a"] {
            add_document(&mut definitions, &document(group));
        }
        let properties =
            json!({ "default": { "type": "string" }, "list": { "items": { "$ref": "B" } } });
        let kinds = json!([{ "group": "a" }, { "group": "b" }]);
        assert_eq!(
            Value::Object(definitions),
            json!({ "A": { "properties": properties, KINDS: kinds } })
        );
    }

    #[test]
    fn every_field_of_a_stable_version_is_reviewed() {
        let mut reviewed = BTreeSet::new();
        for line in include_str!("../../../data/reviewed_fields.txt")
            .lines()
            .filter(|line| !line.starts_with('#'))
        {
            let (name, fields) = line.split_once(": ").unwrap();
            reviewed.extend(fields.split(' ').map(|field| format!("{name}.{field}")));
        }
        let mut actual = BTreeSet::new();
        for (name, schema) in &holdfast_machinery::scheme::schema::documents() {
            let version = name.rsplit('.').nth(1).unwrap();
            if !version.contains("alpha") && !version.contains("beta") {
                let name = name
                    .trim_start_matches("io.k8s.")
                    .trim_start_matches("api.");
                let fields = schema["properties"].as_object().into_iter().flatten();
                actual.extend(fields.map(|(field, _)| format!("{name}.{field}")));
            }
        }
        let new: Vec<_> = actual.difference(&reviewed).collect();
        assert!(
            new.is_empty(),
            "review these fields as data/README.md describes: {new:#?}"
        );
        let removed: Vec<_> = reviewed.difference(&actual).collect();
        assert!(
            removed.is_empty(),
            "remove from data/reviewed_fields.txt: {removed:#?}"
        );
    }
}
