//! Definitions of custom kinds, made from the schemas that people wrote.

use crate::json::{Map, Value, json};
use crate::scheme::kind::Kind;

const META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.";

const CONVENTIONS: &str = "More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md";

/// The words that a schema may have. Others have no meaning, and are left out.
const WORDS: [&str; 37] = [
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
    OPEN,
    "x-kubernetes-validations",
];

const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const OPEN: &str = "x-kubernetes-preserve-unknown-fields";

/// How definitions are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// OpenAPI v2. kubectl refuses what it does not find there, so parts that are open have few words.
    Version2,
    /// OpenAPI v3.
    Version3,
}

/// What all objects have, as upstream describes it: `apiVersion` and `kind`.
pub(super) struct TypeMeta {
    pub(super) api_version: Value,
    pub(super) kind: Value,
}

/// The name of the definition of a custom kind: `com.example.stable.v1.CronTab`.
pub(super) fn name_of(kind: &Kind, name: &str) -> String {
    let mut parts: Vec<&str> = kind.group.rsplit('.').collect();
    parts.extend([kind.version.as_str(), name]);
    parts.join(".")
}

/// Writes the definitions of a custom kind.
pub(super) struct Writer<'a> {
    pub(super) form: Form,
    pub(super) types: &'a TypeMeta,
}

impl Writer<'_> {
    /// The definition of objects.
    pub(super) fn object(&self, kind: &Kind) -> Value {
        let written = kind.custom.as_ref().map(|custom| custom.schema.read());
        let mut schema = match written {
            Some(Value::Object(schema)) => schema,
            _ => Map::new(),
        };
        let is_open = schema.get(OPEN) == Some(&Value::Bool(true));
        // Without a schema, nothing may be listed: clients would take that as all there is.
        if schema.is_empty() || (is_open && self.form == Form::Version2) {
            schema = Map::new();
            schema.insert("type", json!("object"));
        } else {
            self.refine(&mut schema, false);
            self.add_meta(
                &mut schema,
                self.types.api_version.clone(),
                self.types.kind.clone(),
            );
        }
        let mut schema = Value::Object(schema);
        label(&mut schema, kind, &kind.kind);
        schema
    }

    /// The definition of lists.
    pub(super) fn list(&self, kind: &Kind) -> Value {
        let list = kind.list_kind();
        let item = self.place() + &name_of(kind, &kind.kind);
        let mut schema = json!({
            "description": format!("{list} is a list of {}", kind.kind),
            "type": "object",
            "required": ["items"],
            "properties": {
                "apiVersion": self.types.api_version,
                "items": {
                    "description": format!("List of {}. {CONVENTIONS}", kind.plural),
                    "type": "array",
                    "items": { "$ref": item },
                },
                "kind": self.types.kind,
                "metadata": self.metadata("ListMeta", &format!("Standard list metadata. {CONVENTIONS}#types-kinds")),
            },
        });
        label(&mut schema, kind, &list);
        schema
    }

    fn place(&self) -> String {
        match self.form {
            Form::Version2 => super::version_2::PLACE.to_owned(),
            Form::Version3 => super::catalogue::PLACE.to_owned(),
        }
    }

    /// A reference with a description. In version 3, nothing may stand beside a reference.
    fn metadata(&self, name: &str, description: &str) -> Value {
        let reference = format!("{}{META}{name}", self.place());
        match self.form {
            Form::Version2 => json!({ "description": description, "$ref": reference }),
            Form::Version3 => {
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

    /// Rewrites a schema as upstream publishes it. `is_restriction` is whether it only restricts a value.
    ///
    /// Schemas are no deeper than what [`crate::serializer::decode`] accepts.
    fn refine(&self, schema: &mut Map, is_restriction: bool) {
        schema.retain(|word, value| WORDS.contains(&word.as_str()) && says_something(word, value));
        match self.form {
            Form::Version2 => simplify(schema),
            Form::Version3 if !is_restriction => name_types(schema),
            Form::Version3 => {}
        }
        for word in ["allOf", "anyOf", "oneOf", "not"] {
            self.refine_below(schema.get_mut(word), true);
        }
        for word in ["items", "additionalProperties"] {
            self.refine_below(schema.get_mut(word), is_restriction);
        }
        if let Some(Value::Object(properties)) = schema.get_mut("properties") {
            for property in properties.values_mut() {
                self.refine_below(Some(property), is_restriction);
            }
        }
        let is = |word: &str| schema.get(word) == Some(&Value::Bool(true));
        if is(EMBEDDED) && !(is(OPEN) && self.form == Form::Version2) {
            self.add_embedded(schema);
        }
    }

    fn refine_below(&self, value: Option<&mut Value>, is_restriction: bool) {
        match value {
            Some(Value::Object(schema)) => self.refine(schema, is_restriction),
            Some(Value::Array(schemas)) => {
                for schema in schemas {
                    if let Value::Object(schema) = schema {
                        self.refine(schema, is_restriction);
                    }
                }
            }
            _ => {}
        }
    }

    /// An object in an object has the same fields as any object, and must say what it is.
    fn add_embedded(&self, schema: &mut Map) {
        let api_version = format!(
            "apiVersion defines the versioned schema of this representation of an object. {CONVENTIONS}#resources"
        );
        let kind = format!(
            "kind is a string value representing the type of this object. In CamelCase. {CONVENTIONS}#types-kinds"
        );
        let text = |description: String| json!({ "description": description, "type": "string" });
        self.add_meta(schema, text(api_version), text(kind));
        if let Value::Array(required) = schema.entry("required").or_insert_with(|| json!([])) {
            for name in ["kind", "apiVersion"] {
                if !required.iter().any(|one| one == name) {
                    required.push(json!(name));
                }
            }
        }
    }
}

fn says_something(word: &str, value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(false) => ["additionalProperties", "default", "example"].contains(&word),
        Value::String(text) => !text.is_empty() || ["default", "example"].contains(&word),
        Value::Array(items) => !items.is_empty() || ["default", "example"].contains(&word),
        Value::Object(entries) => word != "properties" || !entries.is_empty(),
        _ => true,
    }
}

/// A number or text names its types, for clients that do not know the word for it.
fn name_types(schema: &mut Map) {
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

/// Leaves out what version 2 does not have, and what kubectl misunderstands there.
fn simplify(schema: &mut Map) {
    let mut remove = |words: &[&str]| words.iter().for_each(|word| drop(schema.remove(word)));
    remove(&["allOf", "anyOf", "oneOf", "not"]);
    let is = |schema: &Map, word: &str| schema.get(word) == Some(&Value::Bool(true));
    if is(schema, "nullable") {
        for word in ["type", "nullable", "items", "properties"] {
            schema.remove(word);
        }
    }
    let is_open = is(schema, OPEN);
    if is_open {
        schema.remove("items");
        schema.remove("properties");
    }
    let is_typed = |name: &str| schema.get("type").is_some_and(|value| value == name);
    let has_no_items = is_typed("array") && !schema.contains_key("items");
    if has_no_items || (is_open && is_typed("object")) {
        schema.remove("type");
    }
    let may_be_null = |schema: &Value| schema["nullable"] == Value::Bool(true);
    let properties = schema.get("properties").and_then(Value::as_object);
    let nullable: Vec<String> = properties
        .into_iter()
        .flatten()
        .filter(|(_, property)| may_be_null(property))
        .map(|(name, _)| name.to_string())
        .collect();
    let are_all_nullable = schema.get("additionalProperties").is_some_and(may_be_null);
    if let Some(Value::Array(required)) = schema.get_mut("required") {
        required.retain(|name| !are_all_nullable && !nullable.iter().any(|one| name == one));
        if required.is_empty() {
            schema.remove("required");
        }
    }
}

/// Says which kind a definition is of, and what its objects can be selected by.
fn label(schema: &mut Value, kind: &Kind, name: &str) {
    let known = json!({ "group": kind.group, "version": kind.version, "kind": name });
    schema["x-kubernetes-group-version-kind"] = json!([known]);
    if !kind.selectable.is_empty() {
        let fields = kind.selectable.iter();
        let fields = fields.map(|field| json!({ "fieldPath": field }));
        schema["x-kubernetes-selectable-fields"] = fields.collect();
    }
}
