//! Builds OpenAPI definitions for custom resources from their CRD schemas.

use crate::json::{Map, Value, json};
use crate::scheme::api_resource::ApiResource;

const META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.";

const CONVENTIONS: &str = "More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md";

/// The supported schema keywords. All others are dropped.
const KEYWORDS: [&str; 37] = [
    "additionalProperties",
    "allOf",
    "anyOf",
    "default",
    "description",
    "enum",
    "example",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "externalDocs",
    "format",
    "items",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "multipleOf",
    "not",
    "nullable",
    "oneOf",
    "pattern",
    "properties",
    "required",
    "title",
    "type",
    "uniqueItems",
    EMBEDDED,
    INT_OR_STRING,
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
    "x-kubernetes-map-type",
    PRESERVE_UNKNOWN_FIELDS,
    "x-kubernetes-validations",
];

const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const PRESERVE_UNKNOWN_FIELDS: &str = "x-kubernetes-preserve-unknown-fields";

/// The OpenAPI version to generate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SpecVersion {
    /// OpenAPI v2. kubectl rejects fields that the schema does not list, so schemas that preserve unknown fields are
    /// mostly stripped.
    V2,
    /// OpenAPI v3.
    V3,
}

/// Upstream's schemas for `apiVersion` and `kind`.
pub(super) struct TypeMeta {
    pub(super) api_version: Value,
    pub(super) kind: Value,
}

/// Returns the definition name of a custom resource, such as `com.example.stable.v1.CronTab`.
pub(super) fn definition_name(resource: &ApiResource, name: &str) -> String {
    let mut parts: Vec<&str> = resource.group.rsplit('.').collect();
    parts.extend([resource.version.as_str(), name]);
    parts.join(".")
}

/// Builds the definitions of a custom resource.
pub(super) struct SchemaBuilder<'a> {
    pub(super) spec_version: SpecVersion,
    pub(super) types: &'a TypeMeta,
}

impl SchemaBuilder<'_> {
    /// Returns the definition of the object.
    pub(super) fn object(&self, resource: &ApiResource) -> Value {
        let source = resource
            .custom
            .as_ref()
            .map(|custom| custom.schema.to_value());
        let mut schema = match source {
            Some(Value::Object(schema)) => schema,
            _ => Map::new(),
        };
        let preserves_unknown = schema.get(PRESERVE_UNKNOWN_FIELDS) == Some(&Value::Bool(true));
        // Without a schema, list no properties: clients would treat them as the only ones allowed.
        if schema.is_empty() || (preserves_unknown && self.spec_version == SpecVersion::V2) {
            schema = Map::new();
            schema.insert("type", json!("object"));
        } else {
            self.convert(&mut schema, false);
            self.add_meta(
                &mut schema,
                self.types.api_version.clone(),
                self.types.kind.clone(),
            );
        }
        let mut schema = Value::Object(schema);
        add_extensions(&mut schema, resource, &resource.kind);
        schema
    }

    /// Returns the definition of the list.
    pub(super) fn list(&self, resource: &ApiResource) -> Value {
        let list = resource.list_kind();
        let item = self.ref_prefix() + &definition_name(resource, &resource.kind);
        let mut schema = json!({
            "description": format!("{list} is a list of {}", resource.kind),
            "type": "object",
            "required": ["items"],
            "properties": {
                "apiVersion": self.types.api_version,
                "items": {
                    "description": format!("List of {}. {CONVENTIONS}", resource.plural),
                    "type": "array",
                    "items": { "$ref": item },
                },
                "kind": self.types.kind,
                "metadata": self.metadata("ListMeta", &format!("Standard list metadata. {CONVENTIONS}#types-kinds")),
            },
        });
        add_extensions(&mut schema, resource, &list);
        schema
    }

    fn ref_prefix(&self) -> String {
        match self.spec_version {
            SpecVersion::V2 => super::v2::REF_PREFIX.to_owned(),
            SpecVersion::V3 => super::definitions::REF_PREFIX.to_owned(),
        }
    }

    /// Returns a `$ref` with a description. In v3, a `$ref` may not have siblings.
    fn metadata(&self, name: &str, description: &str) -> Value {
        let reference = format!("{}{META}{name}", self.ref_prefix());
        match self.spec_version {
            SpecVersion::V2 => json!({ "description": description, "$ref": reference }),
            SpecVersion::V3 => {
                json!({ "description": description, "allOf": [{ "$ref": reference }] })
            }
        }
    }

    fn add_meta(&self, schema: &mut Map, api_version: Value, kind: Value) {
        let description = format!("Standard object's metadata. {CONVENTIONS}#metadata");
        let metadata = self.metadata("ObjectMeta", &description);
        let properties = schema.entry("properties").or_insert_with(|| json!({}));
        if let Value::Object(properties) = properties {
            properties.insert("apiVersion", api_version);
            properties.insert("kind", kind);
            properties.insert("metadata", metadata);
        }
    }

    /// Converts a schema to the form that upstream publishes. `is_value_validation` is true inside `allOf`, `anyOf`,
    /// `oneOf` and `not`.
    ///
    /// Recursion is bounded by the nesting limit of the decoder.
    fn convert(&self, schema: &mut Map, is_value_validation: bool) {
        schema.retain(|keyword, value| {
            KEYWORDS.contains(&keyword.as_str()) && is_significant(keyword, value)
        });
        match self.spec_version {
            SpecVersion::V2 => downgrade_to_v2(schema),
            SpecVersion::V3 if !is_value_validation => unfold_int_or_string(schema),
            SpecVersion::V3 => {}
        }
        for keyword in ["allOf", "anyOf", "oneOf", "not"] {
            self.convert_nested(schema.get_mut(keyword), true);
        }
        for keyword in ["items", "additionalProperties"] {
            self.convert_nested(schema.get_mut(keyword), is_value_validation);
        }
        if let Some(Value::Object(properties)) = schema.get_mut("properties") {
            for property in properties.values_mut() {
                self.convert_nested(Some(property), is_value_validation);
            }
        }
        let is = |keyword: &str| schema.get(keyword) == Some(&Value::Bool(true));
        if is(EMBEDDED) && !(is(PRESERVE_UNKNOWN_FIELDS) && self.spec_version == SpecVersion::V2) {
            self.add_embedded(schema);
        }
    }

    fn convert_nested(&self, value: Option<&mut Value>, is_value_validation: bool) {
        match value {
            Some(Value::Object(schema)) => self.convert(schema, is_value_validation),
            Some(Value::Array(schemas)) => {
                for schema in schemas {
                    if let Value::Object(schema) = schema {
                        self.convert(schema, is_value_validation);
                    }
                }
            }
            _ => {}
        }
    }

    /// Adds the type and object metadata of an embedded resource, and requires `kind` and `apiVersion`.
    fn add_embedded(&self, schema: &mut Map) {
        let api_version = format!(
            "apiVersion defines the versioned schema of this representation of an object. {CONVENTIONS}#resources"
        );
        let kind = format!(
            "kind is a string value representing the type of this object. In CamelCase. {CONVENTIONS}#types-kinds"
        );
        let string = |description: String| json!({ "description": description, "type": "string" });
        self.add_meta(schema, string(api_version), string(kind));
        if let Value::Array(required) = schema.entry("required").or_insert_with(|| json!([])) {
            for name in ["kind", "apiVersion"] {
                if !required.iter().any(|one| one == name) {
                    required.push(json!(name));
                }
            }
        }
    }
}

fn is_significant(keyword: &str, value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(false) => ["additionalProperties", "default", "example"].contains(&keyword),
        Value::String(string) => !string.is_empty() || ["default", "example"].contains(&keyword),
        Value::Array(items) => !items.is_empty() || ["default", "example"].contains(&keyword),
        Value::Object(entries) => keyword != "properties" || !entries.is_empty(),
        _ => true,
    }
}

/// Adds an explicit `anyOf` for clients that do not know `x-kubernetes-int-or-string`.
fn unfold_int_or_string(schema: &mut Map) {
    if schema.get(INT_OR_STRING) != Some(&Value::Bool(true)) {
        return;
    }
    let types = json!([{ "type": "integer" }, { "type": "string" }]);
    let first = schema
        .get("allOf")
        .and_then(|all| all.item(0)?.get("anyOf"));
    if first == Some(&types) || schema.get("anyOf") == Some(&types) {
        return;
    }
    if !schema.contains_key("anyOf") {
        schema.insert("anyOf", types);
    } else if let Value::Array(all) = schema.entry("allOf").or_insert_with(|| json!([])) {
        all.insert(0, json!({ "anyOf": types }));
    }
}

/// Removes keywords that v2 does not support or that kubectl misinterprets.
fn downgrade_to_v2(schema: &mut Map) {
    let mut remove = |keywords: &[&str]| {
        keywords
            .iter()
            .for_each(|keyword| drop(schema.remove(keyword)))
    };
    remove(&["allOf", "anyOf", "oneOf", "not"]);
    let is = |schema: &Map, keyword: &str| schema.get(keyword) == Some(&Value::Bool(true));
    if is(schema, "nullable") {
        for keyword in ["type", "nullable", "items", "properties"] {
            schema.remove(keyword);
        }
    }
    let preserves_unknown = is(schema, PRESERVE_UNKNOWN_FIELDS);
    if preserves_unknown {
        schema.remove("items");
        schema.remove("properties");
    }
    let is_typed = |name: &str| schema.get("type").is_some_and(|value| value == name);
    let has_no_items = is_typed("array") && !schema.contains_key("items");
    if has_no_items || (preserves_unknown && is_typed("object")) {
        schema.remove("type");
    }
    let may_be_null = |schema: &Value| schema["nullable"] == Value::Bool(true);
    let properties = schema.get("properties").and_then(Value::as_object);
    let nullable: std::collections::HashSet<String> = properties
        .into_iter()
        .flatten()
        .filter(|(_, property)| may_be_null(property))
        .map(|(name, _)| name.to_string())
        .collect();
    let are_all_nullable = schema.get("additionalProperties").is_some_and(may_be_null);
    if let Some(Value::Array(required)) = schema.get_mut("required") {
        required.retain(|name| !are_all_nullable && !nullable.contains(name.text()));
        if required.is_empty() {
            schema.remove("required");
        }
    }
}

/// Adds the group-version-kind and selectable-fields extensions.
fn add_extensions(schema: &mut Value, resource: &ApiResource, name: &str) {
    let gvk = json!({ "group": resource.group, "version": resource.version, "kind": name });
    schema["x-kubernetes-group-version-kind"] = json!([gvk]);
    if !resource.selectable.is_empty() {
        let fields = resource.selectable.iter();
        let fields = fields.map(|field| json!({ "fieldPath": field }));
        schema["x-kubernetes-selectable-fields"] = fields.collect();
    }
}
