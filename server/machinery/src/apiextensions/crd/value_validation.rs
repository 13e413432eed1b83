//! Validates the value validations of a structural schema: `allOf`, `anyOf`, `oneOf`, `not` and `pattern`.

use super::node::Node;
use crate::json::{Value, json};
use crate::regexp;
use crate::validation::ErrorList;

/// The keywords that define structure, and are therefore forbidden inside a value validation.
const FORBIDDEN: [(&str, &str); 11] = [
    ("type", "must be empty to be structural"),
    ("default", "must be undefined to be structural"),
    ("title", "must be empty to be structural"),
    ("description", "must be empty to be structural"),
    ("nullable", "must be false to be structural"),
    (
        "x-kubernetes-preserve-unknown-fields",
        "must be false to be structural",
    ),
    (
        "x-kubernetes-embedded-resource",
        "must be false to be structural",
    ),
    (
        "x-kubernetes-int-or-string",
        "must be false to be structural",
    ),
    (
        "x-kubernetes-list-map-keys",
        "must be empty to be structural",
    ),
    (
        "x-kubernetes-list-type",
        "must be undefined to be structural",
    ),
    (
        "x-kubernetes-map-type",
        "must be undefined to be structural",
    ),
];

/// Where a schema has the int-or-string `anyOf`, which may specify types because many generators emit it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IntOrString {
    /// In the schema itself.
    own: bool,
    /// In its first `allOf` entry.
    first: bool,
}

/// Finds the int-or-string `anyOf` of a schema.
pub(super) fn has_int_or_string(node: &Node<'_>) -> IntOrString {
    let types = json!([{ "type": "integer" }, { "type": "string" }]);
    let first = node
        .get("allOf")
        .item(0)
        .and_then(|first| first.get("anyOf"));
    IntOrString {
        own: *node.get("anyOf") == types,
        first: first == Some(&types),
    }
}

/// Validates the value validations of a node.
pub(super) fn check(node: &Node<'_>, int_or_string: IntOrString, errs: &mut ErrorList) {
    for keyword in ["anyOf", "allOf", "oneOf"] {
        if keyword == "anyOf" && int_or_string.own {
            continue;
        }
        for (index, item) in node.at(keyword).items().enumerate() {
            let allowed = IntOrString {
                own: keyword == "allOf" && index == 0 && int_or_string.first,
                first: false,
            };
            check_nested(&item, allowed, errs);
        }
    }
    let not = node.at("not");
    if not.is_set() {
        check_nested(&not, IntOrString::default(), errs);
    }
    if let Some(error_message) = regexp::syntax_error(node.str_value("pattern")) {
        let detail = format!("must be a valid regular expression, but isn't: {error_message}");
        errs.invalid(&node.at("pattern").field_path(), detail);
    }
}

fn check_nested(node: &Node<'_>, int_or_string: IntOrString, errs: &mut ErrorList) {
    check(node, int_or_string, errs);
    let properties = node.at("properties");
    let below = [node.at("items")].into_iter().filter(Node::is_set);
    for inner in below.chain(properties.entries().map(|(_, property)| property)) {
        check_nested(&inner, IntOrString::default(), errs);
    }
    for (keyword, detail) in FORBIDDEN {
        let is_specified = match keyword {
            "default" => node.has(keyword),
            _ => node.has_non_empty(keyword) && *node.get(keyword) != Value::Bool(false),
        };
        if is_specified {
            errs.forbidden(&node.at(keyword).field_path(), detail);
        }
    }
    let additional = node.at("additionalProperties");
    if additional.is_set() && *additional.value != Value::Bool(false) {
        errs.forbidden(
            &additional.field_path(),
            "must be undefined to be structural",
        );
    }
    if node.has_non_empty("x-kubernetes-validations") {
        let rules = node.at("x-kubernetes-validations");
        errs.forbidden(&rules.field_path(), "must be empty to be structural");
    }
    let metadata = properties.key("metadata");
    if metadata.is_set() {
        errs.forbidden(
            &metadata.field_path(),
            "must not be specified in a nested context",
        );
    }
}

/// Checks that every field used in the root's value validations is also declared outside of them.
pub(super) fn check_complete(root: &Node<'_>, errs: &mut ErrorList) {
    check_validations_complete(root, root, errs);
}

fn check_validations_complete(validation: &Node<'_>, defined: &Node<'_>, errs: &mut ErrorList) {
    let not = validation.at("not");
    if not.is_set() {
        check_nested_complete(&not, defined, errs);
    }
    for keyword in ["allOf", "anyOf", "oneOf"] {
        for item in validation.at(keyword).items() {
            check_nested_complete(&item, defined, errs);
        }
    }
}

fn check_nested_complete(validation: &Node<'_>, defined: &Node<'_>, errs: &mut ErrorList) {
    if !defined.is_set() {
        let detail = format!("because it is defined in {}", validation.path());
        return errs.required(&defined.field_path(), &detail);
    }
    check_validations_complete(validation, defined, errs);
    let items = validation.at("items");
    if items.is_set() {
        check_nested_complete(&items, &defined.at("items"), errs);
    }
    let properties = defined.at("properties");
    for (name, property) in validation.at("properties").entries() {
        check_nested_complete(&property, &properties.key(name), errs);
    }
}
