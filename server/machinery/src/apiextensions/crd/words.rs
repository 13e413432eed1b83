//! Words of a schema that Kubernetes does not support, or that do not fit together.

use std::collections::HashSet;

use super::node::{self, Node};
use super::ratchet::Strictness;
use super::rules;
use crate::json::{Value, json};
use crate::validation::Report;

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];

const LIST_TYPE: &str = "x-kubernetes-list-type";
const MAP_TYPE: &str = "x-kubernetes-map-type";
const KEYS: &str = "x-kubernetes-list-map-keys";

/// The fields that whole objects have.
const META: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// What may be said at a place.
#[derive(Clone, Copy, Default)]
struct Context<'a> {
    is_root: bool,
    /// Whether it is within the metadata, kind or version of an object.
    is_meta: bool,
    /// Why there may be no defaults: words and a name.
    no_defaults: Option<(&'a str, &'a str)>,
}

/// Checks a schema at the root of a version.
pub(super) fn check(schema: &Node<'_>, strictness: &Strictness<'_>, report: &mut Report) {
    let root = Context {
        is_root: true,
        ..Context::default()
    };
    check_part(schema, root, strictness, report);
}

fn check_part(
    node: &Node<'_>,
    context: Context<'_>,
    strictness: &Strictness<'_>,
    report: &mut Report,
) {
    if !node.is_there() || report.is_full() {
        return;
    }
    check_words(node, context, strictness, report);
    let inner = Context {
        is_root: false,
        ..context
    };
    let (properties, others) = (node.at("properties"), node.at("additionalProperties"));
    if others.is_there() {
        let is_restricted = others.value.is_object() || *others.value == json!(false);
        if node.has_some("properties") && is_restricted {
            report.forbidden(
                &others.place(),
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
        if others.value.is_object() {
            check_part(&others, within, strictness, report);
        }
    }
    let is_whole = context.is_root || node.is_true("x-kubernetes-embedded-resource");
    for (name, property) in properties.entries() {
        let mut within = inner;
        if is_whole && META.contains(&name) {
            within.is_meta = true;
            if context.is_root {
                within.no_defaults = Some(("in top-level ", name));
            }
        }
        check_part(&property, within, strictness, report);
    }
    check_part(&node.at("not"), inner, strictness, report);
    for word in ["allOf", "oneOf", "anyOf"] {
        for one in node.at(word).items() {
            check_part(&one, inner, strictness, report);
        }
    }
    for (_, definition) in node.at("definitions").entries() {
        check_part(&definition, inner, strictness, report);
    }
    let items = node.at("items");
    match items.value {
        Value::Array(_) => items
            .items()
            .for_each(|item| check_part(&item, inner, strictness, report)),
        _ => check_part(&items, inner, strictness, report),
    }
    for (_, dependency) in node.at("dependencies").entries() {
        if dependency.value.is_object() {
            check_part(&dependency, inner, strictness, report);
        }
    }
    check_open(node, report);
    check_map(node, report);
    check_list(node, strictness, report);
    if strictness.map_keys {
        check_keys(node, report);
    }
    rules::check(node, report);
}

fn check_words(
    node: &Node<'_>,
    context: Context<'_>,
    strictness: &Strictness<'_>,
    report: &mut Report,
) {
    let name = node.text("type");
    if strictness.types && !name.is_empty() && !TYPES.contains(&name) {
        report.unsupported(&node.at("type").place(), &TYPES);
    }
    if let Some((words, name)) = context.no_defaults
        && node.has("default")
    {
        let detail = format!("must not be set {words}{name}");
        report.forbidden(&node.at("default").place(), detail);
    }
    for (word, is_there) in [
        ("id", node.has_some("id")),
        ("additionalItems", node.has("additionalItems")),
        ("patternProperties", node.has_some("patternProperties")),
        ("definitions", node.has_some("definitions")),
        ("dependencies", node.has("dependencies")),
        ("$ref", node.has("$ref")),
    ] {
        if is_there {
            report.forbidden(&node.at(word).place(), format!("{word} is not supported"));
        }
    }
    if name == "null" {
        let detail = "type cannot be set to null, use nullable as an alternative";
        report.forbidden(&node.at("type").place(), detail);
    }
    if node
        .get("items")
        .as_array()
        .is_some_and(|items| !items.is_empty())
    {
        let detail = "items must be a schema object and not an array";
        report.forbidden(&node.at("items").place(), detail);
    }
    if context.is_meta && node.is_true("x-kubernetes-embedded-resource") {
        let place = node.at("x-kubernetes-embedded-resource").place();
        report.forbidden(&place, "must not be used inside of resource meta");
    }
    if node.is_true("uniqueItems") {
        let detail =
            "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        report.forbidden(&node.at("uniqueItems").place(), detail);
    }
}

fn check_open(node: &Node<'_>, report: &mut Report) {
    let open = node.at("x-kubernetes-preserve-unknown-fields");
    if *open.value == json!(false) {
        report.invalid(&open.place(), "must be true or undefined");
    }
}

fn check_map(node: &Node<'_>, report: &mut Report) {
    if !node.has(MAP_TYPE) {
        return;
    }
    require_type(
        node,
        "object",
        "must be object if x-kubernetes-map-type is specified",
        report,
    );
    if !["atomic", "granular"].contains(&node.text(MAP_TYPE)) {
        report.unsupported(&node.at(MAP_TYPE).place(), &["atomic", "granular"]);
    }
}

fn require_type(node: &Node<'_>, wanted: &str, detail: &str, report: &mut Report) -> bool {
    let place = || node.at("type").place();
    match node.text("type") {
        name if name == wanted => return true,
        "" => report.required(&place(), detail),
        _ => report.invalid(&place(), detail),
    }
    false
}

fn check_list(node: &Node<'_>, strictness: &Strictness<'_>, report: &mut Report) {
    let (list, items) = (node.at(LIST_TYPE), node.at("items"));
    let name = node.text(LIST_TYPE);
    if list.is_there() {
        let detail = "must be array if x-kubernetes-list-type is specified";
        let is_list = require_type(node, "array", detail, report);
        if is_list && strictness.atomic_sets && has_loose_items(node) {
            let word = if items.text("type") == "array" {
                LIST_TYPE
            } else {
                MAP_TYPE
            };
            let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
            let shown = items.get(LIST_TYPE).clone();
            report.invalid_value(&items.at(word).place(), shown, detail);
        }
        if !["atomic", "set", "map"].contains(&name) {
            report.unsupported(&list.place(), &["atomic", "set", "map"]);
        }
    }
    if node.has_some(KEYS) && name != "map" {
        let detail = "must be map if x-kubernetes-list-map-keys is non-empty";
        match list.is_there() {
            true => report.invalid(&list.place(), detail),
            false => report.required(&list.place(), detail),
        }
    }
    if name == "map" {
        check_map_list(node, &items, report);
    }
}

/// Whether it is a set whose items are owned in parts. Such items could not be compared as a whole.
pub(super) fn has_loose_items(node: &Node<'_>) -> bool {
    let items = node.at("items");
    let (list, map) = (items.get(LIST_TYPE), items.get(MAP_TYPE));
    node.text(LIST_TYPE) == "set"
        && match items.text("type") {
            "array" => !list.is_null() && *list != "atomic",
            "object" => *map != "atomic",
            _ => false,
        }
}

fn check_map_list(node: &Node<'_>, items: &Node<'_>, report: &mut Report) {
    let keys = node.at(KEYS);
    if !node.has_some(KEYS) {
        report.required(
            &keys.place(),
            "must not be empty if x-kubernetes-list-type is map",
        );
    }
    match items.value {
        Value::Null => {
            report.required(
                &items.place(),
                "must have a schema if x-kubernetes-list-type is map",
            );
            return;
        }
        Value::Array(_) => {
            let detail = "must only have a single schema if x-kubernetes-list-type is map";
            report.invalid(&items.place(), detail);
            return;
        }
        _ => {}
    }
    if items.text("type") != "object" {
        let detail = "must be object if parent array's x-kubernetes-list-type is map";
        report.invalid_text(&items.at("type").place(), detail);
        return;
    }
    let properties = items.at("properties");
    let mut known = HashSet::new();
    for key in keys
        .value
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
    {
        let property = properties.key(key);
        if !property.is_there() {
            report.invalid(
                &keys.place(),
                "entries must all be names of item properties",
            );
        } else if ["array", "object"].contains(&property.text("type")) {
            let detail = "must be a scalar type if parent array's x-kubernetes-list-type is map";
            report.invalid_value(&property.at("type").place(), json!("object"), detail);
        }
        if !known.insert(key) {
            report.invalid(&keys.place(), "must not contain duplicate entries");
        }
    }
}

/// Items of sets and maps are told apart by their values, so these must be there.
fn check_keys(node: &Node<'_>, report: &mut Report) {
    let (items, name) = (node.at("items"), node.text(LIST_TYPE));
    if !items.value.is_object() || !["set", "map"].contains(&name) {
        return;
    }
    if items.is_true("nullable") {
        let detail = format!("cannot be nullable when x-kubernetes-list-type is {name}");
        report.forbidden(&items.at("nullable").place(), detail);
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
        if !property.is_there() {
            continue;
        }
        let is_required = required.is_some_and(|names| names.iter().any(|name| name == key));
        if !is_required && !property.has("default") {
            let detail = "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required \
                          property";
            report.required(&property.at("default").place(), detail);
        }
        if property.is_true("nullable") {
            let detail = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
            report.forbidden(&property.at("nullable").place(), detail);
        }
    }
}

/// Whether a schema has lists whose items cannot be told apart.
pub(super) fn has_loose_keys(schema: &Value) -> bool {
    node::any(schema, |node| {
        let mut report = Report::default();
        check_keys(node, &mut report);
        report.len() > 0
    })
}

/// Whether a schema has types that do not exist.
pub(super) fn has_unknown_types(schema: &Value) -> bool {
    node::any(schema, |node| {
        let name = node.text("type");
        !name.is_empty() && !TYPES.contains(&name)
    })
}
