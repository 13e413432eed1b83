//! What only restricts values in a structural schema: `allOf`, `anyOf`, `oneOf`, `not` and `pattern`.

use super::node::Node;
use super::pattern;
use crate::json::{Value, json};
use crate::validation::Report;

/// Words that say what a value is. None of them may be within a restriction.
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

/// Which `anyOf` names the types of a number or text. This is allowed, because many schemas were generated so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IntOrString {
    /// That of the schema itself.
    own: bool,
    /// That of its first `allOf`.
    first: bool,
}

/// Finds the `anyOf` of a number or text.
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

/// Checks the restrictions of a value.
pub(super) fn check(node: &Node<'_>, int_or_string: IntOrString, report: &mut Report) {
    for word in ["anyOf", "allOf", "oneOf"] {
        if word == "anyOf" && int_or_string.own {
            continue;
        }
        for (index, one) in node.at(word).items().enumerate() {
            let allowed = IntOrString {
                own: word == "allOf" && index == 0 && int_or_string.first,
                first: false,
            };
            check_one(&one, allowed, report);
        }
    }
    let not = node.at("not");
    if not.is_there() {
        check_one(&not, IntOrString::default(), report);
    }
    if let Some(fault) = pattern::fault(node.text("pattern")) {
        let detail = format!("must be a valid regular expression, but isn't: {fault}");
        report.invalid(&node.at("pattern").place(), detail);
    }
}

fn check_one(node: &Node<'_>, int_or_string: IntOrString, report: &mut Report) {
    check(node, int_or_string, report);
    let properties = node.at("properties");
    let below = [node.at("items")].into_iter().filter(Node::is_there);
    for inner in below.chain(properties.entries().map(|(_, property)| property)) {
        check_one(&inner, IntOrString::default(), report);
    }
    for (word, detail) in FORBIDDEN {
        let says_something = match word {
            "default" => node.has(word),
            _ => node.has_some(word) && *node.get(word) != Value::Bool(false),
        };
        if says_something {
            report.forbidden(&node.at(word).place(), detail);
        }
    }
    let others = node.at("additionalProperties");
    if others.is_there() && *others.value != Value::Bool(false) {
        report.forbidden(&others.place(), "must be undefined to be structural");
    }
    if node.has_some("x-kubernetes-validations") {
        let rules = node.at("x-kubernetes-validations");
        report.forbidden(&rules.place(), "must be empty to be structural");
    }
    let metadata = properties.key("metadata");
    if metadata.is_there() {
        report.forbidden(
            &metadata.place(),
            "must not be specified in a nested context",
        );
    }
}

/// What the root restricts must be defined outside of restrictions, too.
pub(super) fn check_complete(root: &Node<'_>, report: &mut Report) {
    check_restrictions_complete(root, root, report);
}

fn check_restrictions_complete(restriction: &Node<'_>, defined: &Node<'_>, report: &mut Report) {
    let not = restriction.at("not");
    if not.is_there() {
        check_one_complete(&not, defined, report);
    }
    for word in ["allOf", "anyOf", "oneOf"] {
        for one in restriction.at(word).items() {
            check_one_complete(&one, defined, report);
        }
    }
}

fn check_one_complete(restriction: &Node<'_>, defined: &Node<'_>, report: &mut Report) {
    if !defined.is_there() {
        let detail = format!("because it is defined in {}", restriction.path());
        return report.required(&defined.place(), &detail);
    }
    check_restrictions_complete(restriction, defined, report);
    let items = restriction.at("items");
    if items.is_there() {
        check_one_complete(&items, &defined.at("items"), report);
    }
    let properties = defined.at("properties");
    for (name, property) in restriction.at("properties").entries() {
        check_one_complete(&property, &properties.key(name), report);
    }
}
