//! Generates `definitions.json.gz` from the JSON schemas in the Python package `kubernetes-validate`. Converts them
//! back to the original OpenAPI v3 schemas and adds enum values from the Go types.

use std::error::Error;
use std::io::Write as _;

use flate2::{Compression, GzBuilder};
use holdfast_machinery::json::{Map, Value, json};

use crate::enums;
use crate::protobuf::Types;

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/definitions.json.gz");

/// The only type that has a `format` in OpenAPI but only a `oneOf` in the JSON schema.
const INT_OR_STRING: &str = "io.k8s.apimachinery.pkg.util.intstr.IntOrString";

pub(crate) fn import(source: &str, dirs: &[&str]) -> Result<(), Box<dyn Error>> {
    let text = std::fs::read(source).map_err(|error| format!("{source}: {error}"))?;
    let document: Value = serde_json::from_slice(&text)?;
    let definitions = document["$defs"].as_object();
    let definitions = definitions.ok_or_else(|| format!("{source}: has no $defs"))?;
    let mut definitions = convert(definitions.clone());
    enums::add(&mut definitions, &Types::load(dirs)?);
    std::fs::write(TARGET, compress(&definitions)?)?;
    Ok(())
}

/// The output is reproducible: keys are sorted and there is no timestamp.
fn compress(definitions: &Value) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut writer = GzBuilder::new().write(Vec::new(), Compression::best());
    writer.write_all(definitions.to_string().as_bytes())?;
    Ok(writer.finish()?)
}

fn convert(mut definitions: Map) -> Value {
    definitions
        .values_mut()
        .filter(|definition| definition["x-kubernetes-group-version-kind"].is_array())
        .for_each(remove_type_meta_enums);
    let mut definitions = Value::Object(definitions);
    let mut pending = vec![&mut definitions];
    while let Some(value) = pending.pop() {
        match value {
            Value::Object(fields) => {
                convert_one(fields);
                pending.extend(fields.values_mut());
            }
            Value::Array(items) => pending.extend(items),
            _ => {}
        }
    }
    if let Some(definition) = definitions.get_mut(INT_OR_STRING) {
        definition["format"] = json!("int-or-string");
    }
    definitions
}

/// Removes the `enum` that the package adds to `apiVersion` and `kind`. Upstream has none.
fn remove_type_meta_enums(definition: &mut Value) {
    for name in ["apiVersion", "kind"] {
        let property = definition.pointer_mut(&format!("/properties/{name}"));
        if let Some(property) = property.and_then(Value::as_object_mut) {
            property.remove("enum");
        }
    }
}

/// Converts one schema node. A property named `type` or `$ref` is not mistaken for the keyword, because its value is an
/// object.
fn convert_one(fields: &mut Map) {
    let types = fields.get("type").and_then(Value::as_array);
    if let Some([value_type, null_type]) = types.map(Vec::as_slice)
        && null_type == "null"
    {
        let value_type = value_type.clone();
        fields.insert("type", value_type);
    }
    if fields.get("additionalProperties") == Some(&json!(false)) {
        fields.remove("additionalProperties");
    }
    let reference = fields.get("$ref").and_then(Value::as_str);
    if let Some(name) = reference.and_then(|reference| reference.strip_prefix("#/$defs/")) {
        let reference = json!(format!("#/components/schemas/{name}"));
        fields.remove("$ref");
        // OpenAPI v3 ignores the siblings of a `$ref`, so move the reference into `allOf`.
        if fields.is_empty() {
            fields.insert("$ref", reference);
        } else {
            fields.insert("allOf", json!([{ "$ref": reference }]));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(definitions: Value) -> Value {
        convert(definitions.as_object().unwrap().clone())
    }

    #[test]
    fn the_additions_of_the_json_schemas_are_removed() {
        let definitions = json!({
            "A": {
                "type": ["object", "null"],
                "additionalProperties": false,
                "properties": {
                    "b": { "$ref": "#/$defs/B" },
                    "c": { "$ref": "#/$defs/B", "description": "d" },
                    "map": { "type": "object", "additionalProperties": { "type": ["string", "null"] } },
                },
            },
            INT_OR_STRING: { "oneOf": [{ "type": ["string", "null"] }, { "type": ["integer", "null"] }] },
        });
        assert_eq!(
            converted(definitions),
            json!({
                "A": {
                    "type": "object",
                    "properties": {
                        "b": { "$ref": "#/components/schemas/B" },
                        "c": { "allOf": [{ "$ref": "#/components/schemas/B" }], "description": "d" },
                        "map": { "type": "object", "additionalProperties": { "type": "string" } },
                    },
                },
                INT_OR_STRING: {
                    "format": "int-or-string",
                    "oneOf": [{ "type": "string" }, { "type": "integer" }],
                },
            })
        );
    }

    #[test]
    fn api_version_and_kind_are_not_enums() {
        let choice = json!({ "type": "string", "enum": ["A"] });
        let properties = json!({ "kind": choice, "other": choice });
        let gvk = json!([{ "group": "", "version": "v1", "kind": "A" }]);
        let definitions = converted(json!({
            "A": { "properties": properties, "x-kubernetes-group-version-kind": gvk },
            "B": { "properties": properties },
        }));
        let free = json!({ "type": "string" });
        let of_kind = json!({ "kind": free, "other": choice });
        assert_eq!(definitions["A"]["properties"], of_kind);
        assert_eq!(definitions["B"]["properties"], properties);
    }

    #[test]
    fn properties_with_names_of_schema_keywords_are_kept() {
        let definitions = json!({
            "A": {
                "properties": {
                    "$ref": { "type": "string" },
                    "additionalProperties": { "type": "object" },
                    "type": { "type": "string" },
                },
            },
        });
        assert_eq!(converted(definitions.clone()), definitions);
    }

    #[test]
    fn equal_definitions_are_compressed_to_equal_bytes() {
        let definitions = json!({ "b": 1, "a": 2 });
        let bytes = compress(&definitions).unwrap();
        assert_eq!(bytes, compress(&definitions).unwrap());
        // The gzip header's timestamp.
        assert_eq!(bytes[4..8], [0; 4]);
    }

    #[test]
    fn converting_the_existing_file_again_changes_nothing() {
        let documents = holdfast_machinery::scheme::schema::documents();
        let twice = convert(documents.clone());
        assert_eq!(twice, Value::Object(documents));
    }
}
