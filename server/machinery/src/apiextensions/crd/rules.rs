//! The rules of a schema in CEL, `x-kubernetes-validations`: only what surrounds the expressions.

use super::field;
use super::node::Node;
use crate::validation::Report;

const REASONS: [&str; 4] = [
    "FieldValueDuplicate",
    "FieldValueForbidden",
    "FieldValueInvalid",
    "FieldValueRequired",
];

const LINE_BREAKS: [char; 2] = ['\n', '\r'];

/// Checks the rules of one part of a schema.
pub(super) fn check(schema: &Node<'_>, report: &mut Report) {
    for rule in schema.at("x-kubernetes-validations").items() {
        check_rule(schema, &rule, report);
    }
}

fn check_rule(schema: &Node<'_>, rule: &Node<'_>, report: &mut Report) {
    let [expression, message, computed, path] =
        ["rule", "message", "messageExpression", "fieldPath"].map(|word| rule.text(word));
    let place = |word| rule.at(word).place();
    if expression.trim().is_empty() {
        report.required(&place("rule"), "rule is not specified");
    } else if !message.is_empty() && message.trim().is_empty() {
        report.invalid(&place("message"), "must be non-empty if specified");
    } else if message.trim().contains(LINE_BREAKS) {
        report.invalid(&place("message"), "must not contain line breaks");
    } else if expression.trim().contains(LINE_BREAKS) && message.is_empty() {
        let detail = "message must be specified if rule contains line breaks";
        report.required(&place("message"), detail);
    }
    if !computed.is_empty() && computed.trim().is_empty() {
        let detail = "messageExpression must be non-empty if specified";
        report.required(&place("messageExpression"), detail);
    }
    if rule.has("reason") && !REASONS.contains(&rule.text("reason")) {
        report.unsupported(&place("reason"), &REASONS);
    }
    if path.is_empty() {
        return;
    }
    if path.trim().is_empty() {
        report.invalid(&place("fieldPath"), "must be non-empty if specified");
    }
    if path.contains(LINE_BREAKS) {
        report.invalid(&place("fieldPath"), "must not contain line breaks");
    }
    if field::find(schema.value, path, true).is_err() {
        report.invalid(&place("fieldPath"), "must be a valid path");
    }
}
