//! Validates the fields of `x-kubernetes-validations`, without compiling the expressions.

use super::field_path;
use super::node::Node;
use crate::validation::ErrorList;

const REASONS: [&str; 4] = [
    "FieldValueDuplicate",
    "FieldValueForbidden",
    "FieldValueInvalid",
    "FieldValueRequired",
];

const LINE_BREAKS: [char; 2] = ['\n', '\r'];

/// Validates the rules of one schema node.
pub(super) fn check(schema: &Node<'_>, errs: &mut ErrorList) {
    for rule in schema.at("x-kubernetes-validations").items() {
        check_rule(schema, &rule, errs);
    }
}

fn check_rule(schema: &Node<'_>, rule: &Node<'_>, errs: &mut ErrorList) {
    let [expression, message, computed, path] =
        ["rule", "message", "messageExpression", "fieldPath"]
            .map(|keyword| rule.str_value(keyword));
    let field_path = |keyword| rule.at(keyword).field_path();
    if expression.trim().is_empty() {
        errs.required(&field_path("rule"), "rule is not specified");
    } else if !message.is_empty() && message.trim().is_empty() {
        errs.invalid(&field_path("message"), "must be non-empty if specified");
    } else if message.trim().contains(LINE_BREAKS) {
        errs.invalid(&field_path("message"), "must not contain line breaks");
    } else if expression.trim().contains(LINE_BREAKS) && message.is_empty() {
        let detail = "message must be specified if rule contains line breaks";
        errs.required(&field_path("message"), detail);
    }
    if !computed.is_empty() && computed.trim().is_empty() {
        let detail = "messageExpression must be non-empty if specified";
        errs.required(&field_path("messageExpression"), detail);
    }
    if rule.has("reason") && !REASONS.contains(&rule.str_value("reason")) {
        errs.unsupported(&field_path("reason"), &REASONS);
    }
    if path.is_empty() {
        return;
    }
    if path.trim().is_empty() {
        errs.invalid(&field_path("fieldPath"), "must be non-empty if specified");
    }
    if path.contains(LINE_BREAKS) {
        errs.invalid(&field_path("fieldPath"), "must not contain line breaks");
    }
    if field_path::find(schema.value, path, true).is_err() {
        errs.invalid(&field_path("fieldPath"), "must be a valid path");
    }
}
