//! Makes `definitions.json.gz` from the JSON schemas of the package `kubernetes-validate`. It turns them back into the
//! OpenAPI v3 schemas that they were made from, and adds possible values from Go types.

use std::error::Error;
use std::io::Write as _;

use flate2::{Compression, GzBuilder};
use holdfast_machinery::json::{Map, Value, json};

use crate::enums;
use crate::protobuf::Types;

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/definitions.json.gz");

/// The only definition that has a format in OpenAPI, but a choice in the JSON schema.
const INT_OR_STRING: &str = "io.k8s.apimachinery.pkg.util.intstr.IntOrString";

pub(crate) fn import(source: &str, folders: &[&str]) -> Result<(), Box<dyn Error>> {
    let text = std::fs::read(source).map_err(|error| format!("{source}: {error}"))?;
    let document: Value = serde_json::from_slice(&text)?;
    let definitions = document["$defs"].as_object();
    let definitions = definitions.ok_or_else(|| format!("{source}: has no $defs"))?;
    let mut definitions = convert(definitions.clone());
    enums::add(&mut definitions, &Types::of(folders)?);
    std::fs::write(TARGET, compress(&definitions)?)?;
    Ok(())
}

/// The same definitions always give the same bytes: keys are sorted, and there is no timestamp.
fn compress(definitions: &Value) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut writer = GzBuilder::new().write(Vec::new(), Compression::best());
    writer.write_all(definitions.to_string().as_bytes())?;
    Ok(writer.finish()?)
}

fn convert(mut definitions: Map) -> Value {
    definitions
        .values_mut()
        .filter(|definition| definition["x-kubernetes-group-version-kind"].is_array())
        .for_each(remove_choices);
    let mut definitions = Value::Object(definitions);
    let mut open = vec![&mut definitions];
    while let Some(value) = open.pop() {
        match value {
            Value::Object(fields) => {
                convert_one(fields);
                open.extend(fields.values_mut());
            }
            Value::Array(items) => open.extend(items),
            _ => {}
        }
    }
    if let Some(definition) = definitions.get_mut(INT_OR_STRING) {
        definition["format"] = json!("int-or-string");
    }
    definitions
}

/// The package adds the version and kind of each object. Upstream does not, so remove them.
fn remove_choices(definition: &mut Value) {
    for name in ["apiVersion", "kind"] {
        let property = definition.pointer_mut(&format!("/properties/{name}"));
        if let Some(property) = property.and_then(Value::as_object_mut) {
            property.remove("enum");
        }
    }
}

/// A property may be called `type` or `$ref`, like a keyword of a schema. It is not confused with one, because its
/// value is an object.
fn convert_one(fields: &mut Map) {
    let types = fields.get("type").and_then(Value::as_array);
    if let Some([of_value, of_null]) = types.map(Vec::as_slice)
        && of_null == "null"
    {
        let of_value = of_value.clone();
        fields.insert("type", of_value);
    }
    if fields.get("additionalProperties") == Some(&json!(false)) {
        fields.remove("additionalProperties");
    }
    let reference = fields.get("$ref").and_then(Value::as_str);
    if let Some(name) = reference.and_then(|reference| reference.strip_prefix("#/$defs/")) {
        let reference = json!(format!("#/components/schemas/{name}"));
        fields.remove("$ref");
        // In v3, fields beside a reference are ignored, so move the reference into `allOf`.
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
    fn api_version_and_kind_may_be_any_text() {
        let choice = json!({ "type": "string", "enum": ["A"] });
        let properties = json!({ "kind": choice, "other": choice });
        let about = json!([{ "group": "", "version": "v1", "kind": "A" }]);
        let definitions = converted(json!({
            "A": { "properties": properties, "x-kubernetes-group-version-kind": about },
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
        // The time in the header.
        assert_eq!(bytes[4..8], [0; 4]);
    }

    #[test]
    fn converting_the_existing_file_again_changes_nothing() {
        let documents = holdfast_machinery::scheme::schema::documents();
        let twice = convert(documents.clone());
        assert_eq!(twice, Value::Object(documents));
    }
}
