//! Rejects schema keywords that Kubernetes does not support or that conflict with each other.

use std::collections::HashSet;

use super::cel_fields;
use super::node::{self, Node};
use super::ratcheting::ValidationOptions;
use crate::json::{Value, json};
use crate::validation::ErrorList;

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];

const LIST_TYPE: &str = "x-kubernetes-list-type";
const MAP_TYPE: &str = "x-kubernetes-map-type";
const KEYS: &str = "x-kubernetes-list-map-keys";

/// The fields of `TypeMeta` and `ObjectMeta`.
const META_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// The restrictions that a node inherits from its ancestors.
#[derive(Clone, Copy, Default)]
struct Context<'a> {
    is_root: bool,
    /// Whether the node is inside `apiVersion`, `kind` or `metadata`.
    is_meta: bool,
    /// Why defaults are forbidden here, as two parts of the error message.
    no_defaults: Option<(&'a str, &'a str)>,
}

/// Validates the root schema of a version.
pub(super) fn check(schema: &Node<'_>, options: &ValidationOptions<'_>, errs: &mut ErrorList) {
    let root = Context {
        is_root: true,
        ..Context::default()
    };
    check_node(schema, root, options, errs);
}

fn check_node(
    node: &Node<'_>,
    context: Context<'_>,
    options: &ValidationOptions<'_>,
    errs: &mut ErrorList,
) {
    if !node.is_set() || errs.is_full() {
        return;
    }
    check_keywords(node, context, options, errs);
    let inner = Context {
        is_root: false,
        ..context
    };
    let (properties, additional) = (node.at("properties"), node.at("additionalProperties"));
    if additional.is_set() {
        let is_restricted = additional.value.is_object() || *additional.value == json!(false);
        if node.has_non_empty("properties") && is_restricted {
            errs.forbidden(
                &additional.field_path(),
                "additionalProperties and properties are mutual exclusive",
            );
        }
        let mut within = inner;
        if context.is_meta {
            within.no_defaults = Some((
                "inside additionalProperties applying to object metadata",
                "",
            ));
        }
        if additional.value.is_object() {
            check_node(&additional, within, options, errs);
        }
    }
    let is_resource = context.is_root || node.is_true("x-kubernetes-embedded-resource");
    for (name, property) in properties.entries() {
        let mut within = inner;
        if is_resource && META_FIELDS.contains(&name) {
            within.is_meta = true;
            if context.is_root {
                within.no_defaults = Some(("in top-level ", name));
            }
        }
        check_node(&property, within, options, errs);
    }
    check_node(&node.at("not"), inner, options, errs);
    for keyword in ["allOf", "oneOf", "anyOf"] {
        for item in node.at(keyword).items() {
            check_node(&item, inner, options, errs);
        }
    }
    for (_, crd) in node.at("definitions").entries() {
        check_node(&crd, inner, options, errs);
    }
    let items = node.at("items");
    match items.value {
        Value::Array(_) => items
            .items()
            .for_each(|item| check_node(&item, inner, options, errs)),
        _ => check_node(&items, inner, options, errs),
    }
    for (_, dependency) in node.at("dependencies").entries() {
        if dependency.value.is_object() {
            check_node(&dependency, inner, options, errs);
        }
    }
    check_preserve_unknown_fields(node, errs);
    check_map(node, errs);
    check_list(node, options, errs);
    if options.map_keys {
        check_keys(node, errs);
    }
    cel_fields::check(node, errs);
}

fn check_keywords(
    node: &Node<'_>,
    context: Context<'_>,
    options: &ValidationOptions<'_>,
    errs: &mut ErrorList,
) {
    let name = node.str_value("type");
    if options.types && !name.is_empty() && !TYPES.contains(&name) {
        errs.unsupported(&node.at("type").field_path(), &TYPES);
    }
    if let Some((message, name)) = context.no_defaults
        && node.has("default")
    {
        let detail = format!("must not be set {message}{name}");
        errs.forbidden(&node.at("default").field_path(), detail);
    }
    for (keyword, is_set) in [
        ("id", node.has_non_empty("id")),
        ("additionalItems", node.has("additionalItems")),
        ("patternProperties", node.has_non_empty("patternProperties")),
        ("definitions", node.has_non_empty("definitions")),
        ("dependencies", node.has("dependencies")),
        ("$ref", node.has("$ref")),
    ] {
        if is_set {
            errs.forbidden(
                &node.at(keyword).field_path(),
                format!("{keyword} is not supported"),
            );
        }
    }
    if name == "null" {
        let detail = "type cannot be set to null, use nullable as an alternative";
        errs.forbidden(&node.at("type").field_path(), detail);
    }
    if node
        .get("items")
        .as_array()
        .is_some_and(|items| !items.is_empty())
    {
        let detail = "items must be a schema object and not an array";
        errs.forbidden(&node.at("items").field_path(), detail);
    }
    if context.is_meta && node.is_true("x-kubernetes-embedded-resource") {
        let field_path = node.at("x-kubernetes-embedded-resource").field_path();
        errs.forbidden(&field_path, "must not be used inside of resource meta");
    }
    if node.is_true("uniqueItems") {
        let detail =
            "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        errs.forbidden(&node.at("uniqueItems").field_path(), detail);
    }
}

fn check_preserve_unknown_fields(node: &Node<'_>, errs: &mut ErrorList) {
    let open = node.at("x-kubernetes-preserve-unknown-fields");
    if *open.value == json!(false) {
        errs.invalid(&open.field_path(), "must be true or undefined");
    }
}

fn check_map(node: &Node<'_>, errs: &mut ErrorList) {
    if !node.has(MAP_TYPE) {
        return;
    }
    require_type(
        node,
        "object",
        "must be object if x-kubernetes-map-type is specified",
        errs,
    );
    if !["atomic", "granular"].contains(&node.str_value(MAP_TYPE)) {
        errs.unsupported(&node.at(MAP_TYPE).field_path(), &["atomic", "granular"]);
    }
}

fn require_type(node: &Node<'_>, expected: &str, detail: &str, errs: &mut ErrorList) -> bool {
    let field_path = || node.at("type").field_path();
    match node.str_value("type") {
        name if name == expected => return true,
        "" => errs.required(&field_path(), detail),
        _ => errs.invalid(&field_path(), detail),
    }
    false
}

fn check_list(node: &Node<'_>, options: &ValidationOptions<'_>, errs: &mut ErrorList) {
    let (list, items) = (node.at(LIST_TYPE), node.at("items"));
    let name = node.str_value(LIST_TYPE);
    if list.is_set() {
        let detail = "must be array if x-kubernetes-list-type is specified";
        let is_list = require_type(node, "array", detail, errs);
        if is_list && options.atomic_sets && has_non_atomic_items(node) {
            let keyword = if items.str_value("type") == "array" {
                LIST_TYPE
            } else {
                MAP_TYPE
            };
            let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
            let shown = items.get(LIST_TYPE).clone();
            errs.invalid_value(&items.at(keyword).field_path(), shown, detail);
        }
        if !["atomic", "set", "map"].contains(&name) {
            errs.unsupported(&list.field_path(), &["atomic", "set", "map"]);
        }
    }
    if node.has_non_empty(KEYS) && name != "map" {
        let detail = "must be map if x-kubernetes-list-map-keys is non-empty";
        match list.is_set() {
            true => errs.invalid(&list.field_path(), detail),
            false => errs.required(&list.field_path(), detail),
        }
    }
    if name == "map" {
        check_map_list(node, &items, errs);
    }
}

/// Returns whether a node is a set with non-atomic items, which cannot be compared as a whole.
pub(super) fn has_non_atomic_items(node: &Node<'_>) -> bool {
    let items = node.at("items");
    let (list, map) = (items.get(LIST_TYPE), items.get(MAP_TYPE));
    node.str_value(LIST_TYPE) == "set"
        && match items.str_value("type") {
            "array" => !list.is_null() && *list != "atomic",
            "object" => *map != "atomic",
            _ => false,
        }
}

fn check_map_list(node: &Node<'_>, items: &Node<'_>, errs: &mut ErrorList) {
    let keys = node.at(KEYS);
    if !node.has_non_empty(KEYS) {
        errs.required(
            &keys.field_path(),
            "must not be empty if x-kubernetes-list-type is map",
        );
    }
    match items.value {
        Value::Null => {
            errs.required(
                &items.field_path(),
                "must have a schema if x-kubernetes-list-type is map",
            );
            return;
        }
        Value::Array(_) => {
            let detail = "must only have a single schema if x-kubernetes-list-type is map";
            errs.invalid(&items.field_path(), detail);
            return;
        }
        _ => {}
    }
    if items.str_value("type") != "object" {
        let detail = "must be object if parent array's x-kubernetes-list-type is map";
        errs.invalid_str(&items.at("type").field_path(), detail);
        return;
    }
    let properties = items.at("properties");
    let mut seen = HashSet::new();
    for key in keys
        .value
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
    {
        let property = properties.key(key);
        if !property.is_set() {
            errs.invalid(
                &keys.field_path(),
                "entries must all be names of item properties",
            );
        } else if ["array", "object"].contains(&property.str_value("type")) {
            let detail = "must be a scalar type if parent array's x-kubernetes-list-type is map";
            errs.invalid_value(&property.at("type").field_path(), json!("object"), detail);
        }
        if !seen.insert(key) {
            errs.invalid(&keys.field_path(), "must not contain duplicate entries");
        }
    }
}

/// Checks that the values that identify the items of set and map lists are always present.
fn check_keys(node: &Node<'_>, errs: &mut ErrorList) {
    let (items, name) = (node.at("items"), node.str_value(LIST_TYPE));
    if !items.value.is_object() || !["set", "map"].contains(&name) {
        return;
    }
    if items.is_true("nullable") {
        let detail = format!("cannot be nullable when x-kubernetes-list-type is {name}");
        errs.forbidden(&items.at("nullable").field_path(), detail);
    }
    if name == "set" {
        return;
    }
    let (properties, required) = (items.at("properties"), items.get("required").as_array());
    for key in node
        .get(KEYS)
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
    {
        let property = properties.key(key);
        if !property.is_set() {
            continue;
        }
        let is_required = required.is_some_and(|names| names.iter().any(|name| name == key));
        if !is_required && !property.has("default") {
            let detail = "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required \
                          property";
            errs.required(&property.at("default").field_path(), detail);
        }
        if property.is_true("nullable") {
            let detail = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
            errs.forbidden(&property.at("nullable").field_path(), detail);
        }
    }
}

/// Returns whether a schema has lists whose items cannot always be identified.
pub(super) fn has_invalid_map_keys(schema: &Value) -> bool {
    node::any(schema, |node| {
        let mut errs = ErrorList::default();
        check_keys(node, &mut errs);
        errs.len() > 0
    })
}

/// Returns whether a schema uses invalid types.
pub(super) fn has_unknown_types(schema: &Value) -> bool {
    node::any(schema, |node| {
        let name = node.str_value("type");
        !name.is_empty() && !TYPES.contains(&name)
    })
}
