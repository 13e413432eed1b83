//! Structural schemas: the type of every value is known without looking at what only restricts values.
//!
//! `allOf`, `anyOf`, `oneOf` and `not` may therefore restrict a value, but not say what it is: see `restrictions`.

use super::node::Node;
use super::restrictions::{self, has_int_or_string};
use crate::json::{Value, json};
use crate::validation::Report;

/// Where a part of a schema is: that decides what may be there, and what errors say.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Root,
    Item,
    Field,
}

/// What keeps a schema from being structural. Errors are sorted, as upstream sorts them.
pub(super) fn check(schema: &Node<'_>, report: &mut Report) {
    let mut found = Report::default();
    check_part(schema, Level::Root, &mut found);
    restrictions::check_complete(schema, &mut found);
    report.add_sorted(found);
}

/// Words that a structural schema cannot have at all.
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

/// Why a schema cannot be read as a structural one. Most reasons are errors of their own, which say where they are, so
/// upstream reports this only if there is no other error.
pub(super) fn unsupported(schema: &Value) -> Option<&'static str> {
    super::node::find(schema, |node| {
        let word = UNSUPPORTED.iter().find(|(word, _)| node.has_some(word));
        if let Some((_, words)) = word {
            return Some(*words);
        }
        if node
            .get("items")
            .as_array()
            .is_some_and(|items| !items.is_empty())
        {
            return Some("OpenAPIV3Schema 'items' must be a schema, but is an array");
        }
        let is_closed = *node.get("x-kubernetes-preserve-unknown-fields") == Value::Bool(false);
        is_closed.then_some(
            "internal error: 'x-kubernetes-preserve-unknown-fields' must be true or undefined",
        )
    })
}

/// Whether a schema is structural.
pub(super) fn is_structural(schema: &Value) -> bool {
    let mut report = Report::default();
    if unsupported(schema).is_none() {
        check(&Node::new("", schema), &mut report);
        return report.len() == 0;
    }
    false
}

fn check_part(node: &Node<'_>, level: Level, report: &mut Report) {
    let (items, properties) = (node.at("items"), node.at("properties"));
    if node.text("type") == "array" && !items.is_there() {
        report.required(&items.place(), "must be specified");
    }
    if items.is_there() {
        check_part(&items, Level::Item, report);
    }
    for (_, property) in properties.entries() {
        check_part(&property, Level::Field, report);
    }
    let others = node.at("additionalProperties");
    if others.is_there() && level == Level::Root {
        report.forbidden(&others.place(), "must not be used at the root");
    }
    if others.value.is_object() {
        check_part(&others, Level::Field, report);
    }
    check_extensions(node, report);
    restrictions::check(node, has_int_or_string(node), report);
    check_type(node, level, report);
    check_object(node, level, report);
}

fn check_extensions(node: &Node<'_>, report: &mut Report) {
    if !node.is_true("x-kubernetes-int-or-string") {
        return;
    }
    for word in [
        "x-kubernetes-preserve-unknown-fields",
        "x-kubernetes-embedded-resource",
    ] {
        if node.is_true(word) {
            let detail = "must be false if x-kubernetes-int-or-string is true";
            report.invalid(&node.at(word).place(), detail);
        }
    }
}

fn check_type(node: &Node<'_>, level: Level, report: &mut Report) {
    let (of, name) = (node.at("type"), node.text("type"));
    let is_embedded = node.is_true("x-kubernetes-embedded-resource");
    let may_be_missing = node.is_true("x-kubernetes-int-or-string")
        || node.is_true("x-kubernetes-preserve-unknown-fields");
    if is_embedded && name != "object" {
        let detail = "must be object if x-kubernetes-embedded-resource is true";
        match name {
            "" => report.required(&of.place(), detail),
            _ => report.invalid(&of.place(), detail),
        }
    } else if name.is_empty() && !may_be_missing {
        let detail = match level {
            Level::Root => "must not be empty at the root",
            Level::Item => "must not be empty for specified array items",
            Level::Field => "must not be empty for specified object fields",
        };
        report.required(&of.place(), detail);
    }
    if is_embedded && node.has("additionalProperties") {
        let detail = "must not be used if x-kubernetes-embedded-resource is set";
        report.forbidden(&node.at("additionalProperties").place(), detail);
    }
    if level == Level::Root && !name.is_empty() && name != "object" {
        report.invalid(&of.place(), "must be object at the root");
    }
}

/// Whole objects, at the root or embedded, have the fields that all objects have.
fn check_object(node: &Node<'_>, level: Level, report: &mut Report) {
    let is_embedded = node.is_true("x-kubernetes-embedded-resource");
    let is_whole = level == Level::Root || is_embedded;
    let properties = node.at("properties");
    for name in ["kind", "apiVersion"] {
        let property = properties.key(name);
        if is_whole && property.is_there() && property.text("type") != "string" {
            report.invalid_text(&property.at("type").place(), "must be string");
        }
    }
    let metadata = properties.key("metadata");
    if metadata.is_there() {
        if is_whole && metadata.text("type") != "object" {
            report.invalid_text(&metadata.at("type").place(), "must be object");
        }
        if level == Level::Root && !has_only_names(&metadata) {
            let detail = "must not specify anything other than name and generateName, but metadata is implicitly specified";
            report.forbidden(&metadata.place(), detail);
        }
    }
    let is_open = node.is_true("x-kubernetes-preserve-unknown-fields");
    if is_embedded && !is_open && !node.has_some("properties") {
        let detail = "must not be empty if x-kubernetes-embedded-resource is true without \
                      x-kubernetes-preserve-unknown-fields";
        report.required(&properties.place(), detail);
    }
}

/// Whether a schema of metadata only says something about names.
fn has_only_names(metadata: &Node<'_>) -> bool {
    let mut words = metadata.value.as_object().into_iter().flatten();
    words.all(|(word, value)| match word.as_str() {
        "type" | "default" => true,
        "properties" => {
            let mut names = value.as_object().into_iter().flat_map(|map| map.keys());
            names.all(|name| name == "name" || name == "generateName")
        }
        "additionalProperties" | "items" => value.is_null(),
        _ => *value == json!(false) || *value == json!(0) || !metadata.has_some(word),
    })
}
