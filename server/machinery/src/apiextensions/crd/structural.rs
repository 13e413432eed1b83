//! Checks that a schema is structural: the type of every value is known without looking at value validations.
//!
//! `allOf`, `anyOf`, `oneOf` and `not` may constrain a value but not define it; see `value_validation`.

use super::node::Node;
use super::value_validation;
use super::value_validation::has_int_or_string;
use crate::json::{Value, json};
use crate::validation::ErrorList;

/// The position of a node, which determines the allowed keywords and the error messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Root,
    Item,
    Field,
}

/// Reports why a schema is not structural. The errors are sorted, as in upstream.
pub(super) fn check(schema: &Node<'_>, errs: &mut ErrorList) {
    let mut found = ErrorList::default();
    check_node(schema, Level::Root, &mut found);
    value_validation::check_complete(schema, &mut found);
    errs.add_sorted(found);
}

/// The keywords that a structural schema does not support.
const UNSUPPORTED: [(&str, &str); 7] = [
    ("id", "OpenAPIV3Schema 'id' is not supported"),
    ("$schema", "OpenAPIV3Schema 'schema' is not supported"),
    ("$ref", "OpenAPIV3Schema '$ref' is not supported"),
    (
        "patternProperties",
        "OpenAPIV3Schema 'patternProperties' is not supported",
    ),
    (
        "dependencies",
        "OpenAPIV3Schema 'dependencies' is not supported",
    ),
    (
        "additionalItems",
        "OpenAPIV3Schema 'additionalItems' is not supported",
    ),
    (
        "definitions",
        "OpenAPIV3Schema 'definitions' is not supported",
    ),
];

/// Returns why a schema cannot be converted to a structural one. Most causes also produce an error with a precise field
/// path, so upstream only reports this if there is no other error.
pub(super) fn unsupported(schema: &Value) -> Option<&'static str> {
    super::node::find(schema, |node| {
        let keyword = UNSUPPORTED
            .iter()
            .find(|(keyword, _)| node.has_non_empty(keyword));
        if let Some((_, message)) = keyword {
            return Some(*message);
        }
        if node
            .get("items")
            .as_array()
            .is_some_and(|items| !items.is_empty())
        {
            return Some("OpenAPIV3Schema 'items' must be a schema, but is an array");
        }
        let is_false = *node.get("x-kubernetes-preserve-unknown-fields") == Value::Bool(false);
        is_false.then_some(
            "internal error: 'x-kubernetes-preserve-unknown-fields' must be true or undefined",
        )
    })
}

/// Returns whether a schema is structural.
pub(super) fn is_structural(schema: &Value) -> bool {
    let mut errs = ErrorList::default();
    if unsupported(schema).is_none() {
        check(&Node::new("", schema), &mut errs);
        return errs.len() == 0;
    }
    false
}

fn check_node(node: &Node<'_>, level: Level, errs: &mut ErrorList) {
    let (items, properties) = (node.at("items"), node.at("properties"));
    if node.str_value("type") == "array" && !items.is_set() {
        errs.required(&items.field_path(), "must be specified");
    }
    if items.is_set() {
        check_node(&items, Level::Item, errs);
    }
    for (_, property) in properties.entries() {
        check_node(&property, Level::Field, errs);
    }
    let additional = node.at("additionalProperties");
    if additional.is_set() && level == Level::Root {
        errs.forbidden(&additional.field_path(), "must not be used at the root");
    }
    if additional.value.is_object() {
        check_node(&additional, Level::Field, errs);
    }
    check_extensions(node, errs);
    value_validation::check(node, has_int_or_string(node), errs);
    check_type(node, level, errs);
    check_object(node, level, errs);
}

fn check_extensions(node: &Node<'_>, errs: &mut ErrorList) {
    if !node.is_true("x-kubernetes-int-or-string") {
        return;
    }
    for keyword in [
        "x-kubernetes-preserve-unknown-fields",
        "x-kubernetes-embedded-resource",
    ] {
        if node.is_true(keyword) {
            let detail = "must be false if x-kubernetes-int-or-string is true";
            errs.invalid(&node.at(keyword).field_path(), detail);
        }
    }
}

fn check_type(node: &Node<'_>, level: Level, errs: &mut ErrorList) {
    let (type_node, name) = (node.at("type"), node.str_value("type"));
    let is_embedded = node.is_true("x-kubernetes-embedded-resource");
    let may_be_missing = node.is_true("x-kubernetes-int-or-string")
        || node.is_true("x-kubernetes-preserve-unknown-fields");
    if is_embedded && name != "object" {
        let detail = "must be object if x-kubernetes-embedded-resource is true";
        match name {
            "" => errs.required(&type_node.field_path(), detail),
            _ => errs.invalid(&type_node.field_path(), detail),
        }
    } else if name.is_empty() && !may_be_missing {
        let detail = match level {
            Level::Root => "must not be empty at the root",
            Level::Item => "must not be empty for specified array items",
            Level::Field => "must not be empty for specified object fields",
        };
        errs.required(&type_node.field_path(), detail);
    }
    if is_embedded && node.has("additionalProperties") {
        let detail = "must not be used if x-kubernetes-embedded-resource is set";
        errs.forbidden(&node.at("additionalProperties").field_path(), detail);
    }
    if level == Level::Root && !name.is_empty() && name != "object" {
        errs.invalid(&type_node.field_path(), "must be object at the root");
    }
}

/// Validates `apiVersion`, `kind` and `metadata` at the root and in embedded resources.
fn check_object(node: &Node<'_>, level: Level, errs: &mut ErrorList) {
    let is_embedded = node.is_true("x-kubernetes-embedded-resource");
    let is_resource = level == Level::Root || is_embedded;
    let properties = node.at("properties");
    for name in ["kind", "apiVersion"] {
        let property = properties.key(name);
        if is_resource && property.is_set() && property.str_value("type") != "string" {
            errs.invalid_str(&property.at("type").field_path(), "must be string");
        }
    }
    let metadata = properties.key("metadata");
    if metadata.is_set() {
        if is_resource && metadata.str_value("type") != "object" {
            errs.invalid_str(&metadata.at("type").field_path(), "must be object");
        }
        if level == Level::Root && !has_only_names(&metadata) {
            let detail = "must not specify anything other than name and generateName, but metadata is implicitly specified";
            errs.forbidden(&metadata.field_path(), detail);
        }
    }
    let preserves_unknown = node.is_true("x-kubernetes-preserve-unknown-fields");
    if is_embedded && !preserves_unknown && !node.has_non_empty("properties") {
        let detail = "must not be empty if x-kubernetes-embedded-resource is true without \
                      x-kubernetes-preserve-unknown-fields";
        errs.required(&properties.field_path(), detail);
    }
}

/// Returns whether the schema of `metadata` only constrains `name` and `generateName`.
fn has_only_names(metadata: &Node<'_>) -> bool {
    let mut keywords = metadata.value.as_object().into_iter().flatten();
    keywords.all(|(keyword, value)| match keyword.as_str() {
        "type" | "default" => true,
        "properties" => {
            let mut names = value.as_object().into_iter().flat_map(|map| map.keys());
            names.all(|name| name == "name" || name == "generateName")
        }
        "additionalProperties" | "items" => value.is_null(),
        _ => *value == json!(false) || *value == json!(0) || !metadata.has_non_empty(keyword),
    })
}
