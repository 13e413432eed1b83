//! Rules for where pods may run that are code: terms that select nodes, taints, and how pods are spread.

use std::collections::HashSet;

use super::place::Place;
use super::report::Report;
use super::{labels, names, rows};
use crate::json::json;

/// The value of a toleration fits its operator. Errors have the value, but the name of the operator.
pub(super) fn check_toleration(toleration: &Place<'_>, report: &mut Report) {
    let (operator, value) = (toleration.at("operator"), toleration.at("value"));
    let shown = value.called(&operator.path);
    match operator.text() {
        "" | "Equal" => check_value(&shown, report),
        "Exists" if !value.is_empty() => {
            report.invalid_text(&shown, "value must be empty when `operator` is 'Exists'");
        }
        // `Gt` and `Lt` compare numbers, if nodes have such taints.
        "Exists" | "Gt" | "Lt" => {}
        _ => report.unsupported(&operator, &["Equal", "Exists"]),
    }
}

fn check_value(value: &Place<'_>, report: &mut Report) {
    let errors = names::label_value(value.text());
    if !errors.is_empty() {
        report.invalid_text(value, errors.join(";"));
    }
}

/// Taints of a node. Upstream's errors say that they are in the metadata.
pub(super) fn check_taints(taints: &Place<'_>, report: &mut Report) {
    let mut known = HashSet::new();
    for taint in taints.called("metadata.taints").items() {
        let (key, effect) = (taint.at("key"), taint.at("effect"));
        labels::check_key(&key, key.text(), report);
        check_value(&taint.at("value"), report);
        let effects = ["NoSchedule", "PreferNoSchedule", "NoExecute"];
        report.check_needed_choice(&effect, &effects);
        if !known.insert((key.text(), effect.text())) {
            let detail = "taints must be unique by key and effect pair";
            report.duplicate_value(&taint, taint.value.clone(), detail);
        }
    }
}

/// A weight must be given.
pub(super) fn check_weight(weight: &Place<'_>, report: &mut Report) {
    let number = weight.number().unwrap_or_default();
    if !(1..=100).contains(&number) {
        report.invalid_value(weight, json!(number), "must be in the range 1-100");
    }
}

/// Checks a term that nodes must fit.
pub(super) fn check_needed_term(term: &Place<'_>, report: &mut Report) {
    check_term(term, true, report);
}

/// Checks a term that nodes should fit. Its values may be no values of labels, which get a warning.
pub(super) fn check_preferred_term(term: &Place<'_>, report: &mut Report) {
    check_term(term, false, report);
}

fn check_term(term: &Place<'_>, are_values_labels: bool, report: &mut Report) {
    for requirement in term.at("matchExpressions").items() {
        let operators = ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];
        labels::check_requirement(&requirement, &operators, report);
        let values = requirement.at("values").items();
        for value in values.filter(|_| are_values_labels) {
            report.invalid_each(&value, names::label_value(value.text()));
        }
    }
    for requirement in term.at("matchFields").items() {
        let (values, operator) = (requirement.at("values"), requirement.at("operator"));
        if !["In", "NotIn"].contains(&operator.text()) {
            report.invalid_text(&operator, "not a valid selector operator");
        } else if values.len() != 1 {
            let detail =
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
            report.required(&values, detail);
        }
        if requirement.at("key").text() != "metadata.name" {
            report.invalid_text(&requirement.at("key"), "not a valid field selector key");
        }
    }
}

/// Checks the namespaces of a term. Errors leave out the place in the list, as upstream's do.
pub(super) fn check_namespaces(term: &Place<'_>, report: &mut Report) {
    for namespace in term.at("namespaces").items() {
        let namespace = namespace.called(format!("{}.namespace", term.path));
        report.invalid_each(&namespace, names::label(namespace.text()));
    }
}

/// How pods are spread.
pub(super) fn check_spreading(constraints: &Place<'_>, report: &mut Report) {
    let mut known = HashSet::new();
    for constraint in constraints.items() {
        rows::check("TopologySpreadConstraint", &constraint, report);
        let domains = constraint.at("minDomains");
        let topology = constraint.at("topologyKey").text();
        let action = constraint.at("whenUnsatisfiable").text();
        if domains.is_there() && action != "DoNotSchedule" {
            let detail = "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not";
            report.invalid(&domains, format!("{detail} {action}"));
        }
        if !known.insert((topology, action)) {
            let path = format!("{}.{{topologyKey, whenUnsatisfiable}}", constraint.path);
            let pair = json!(format!("{{{topology}, {action}}}"));
            report.duplicate_value(&constraint.called(path), pair, "");
        }
        for field in ["nodeAffinityPolicy", "nodeTaintsPolicy"] {
            report.check_choice(&constraint.at(field), &["Honor", "Ignore"]);
        }
        labels::check_selector(&constraint.at("labelSelector"), report);
    }
}
