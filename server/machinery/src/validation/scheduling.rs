//! Checks for node selector terms, taints, tolerations and topology spread constraints.

use std::collections::HashSet;

use super::error_list::ErrorList;
use super::field::Field;
use super::{labels, names, rules};
use crate::json::{Value, json};
use crate::scheme::api_resource::NameRule;

/// Checks that a toleration's value suits its operator. Errors show the value but have the operator's path.
pub(super) fn check_toleration(toleration: &Field<'_>, errs: &mut ErrorList) {
    let (operator, value) = (toleration.at("operator"), toleration.at("value"));
    let displayed = value.with_path(&operator.path);
    match operator.as_str() {
        "" | "Equal" => check_value(&displayed, errs),
        "Exists" if !value.is_empty() => {
            errs.invalid_str(
                &displayed,
                "value must be empty when `operator` is 'Exists'",
            );
        }
        "Exists" => {}
        _ => errs.unsupported(&operator, &["Equal", "Exists"]),
    }
}

fn check_value(value: &Field<'_>, errs: &mut ErrorList) {
    let errors = names::label_value(value.as_str());
    if !errors.is_empty() {
        errs.invalid_str(value, errors.join(";"));
    }
}

/// Checks the taints of a node. Upstream reports errors under `metadata`.
pub(super) fn check_taints(taints: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for taint in taints.with_path("metadata.taints").items() {
        let (key, effect) = (taint.at("key"), taint.at("effect"));
        labels::check_key(&key, key.as_str(), errs);
        check_value(&taint.at("value"), errs);
        let effects = ["NoSchedule", "PreferNoSchedule", "NoExecute"];
        errs.check_required_enum(&effect, &effects);
        if !seen.insert((key.as_str(), effect.as_str())) {
            let detail = "taints must be unique by key and effect pair";
            errs.duplicate_value(&taint, taint.value.clone(), detail);
        }
    }
}

/// Checks the JSON list in a deprecated annotation.
fn check_annotation(
    annotation: &Field<'_>,
    errs: &mut ErrorList,
    check: fn(&Field<'_>, &mut ErrorList),
) {
    match serde_json::from_str::<Value>(annotation.as_str()) {
        _ if annotation.is_empty() => {}
        Ok(list @ (Value::Array(_) | Value::Null)) => {
            check(&Field::root(&list).with_path(&annotation.path), errs)
        }
        _ => errs.invalid(annotation, "must be a JSON list"),
    }
}

pub(super) fn check_toleration_annotation(annotation: &Field<'_>, errs: &mut ErrorList) {
    check_annotation(annotation, errs, |list, errs| {
        list.items()
            .for_each(|item| rules::check("Toleration", &item, errs))
    });
}

pub(super) fn check_taint_annotation(annotation: &Field<'_>, errs: &mut ErrorList) {
    check_annotation(annotation, errs, check_taints);
}

/// Checks the label keys whose values are merged into the selector of an affinity term or a spread constraint.
pub(super) fn check_label_keys(term: &Field<'_>, errs: &mut ErrorList) {
    let (selector, matched, mismatched) = (
        term.at("labelSelector"),
        term.at("matchLabelKeys"),
        term.at("mismatchLabelKeys"),
    );
    for keys in [&matched, &mismatched]
        .into_iter()
        .filter(|keys| !keys.is_empty())
    {
        if selector.is_set() {
            keys.items()
                .for_each(|key| labels::check_key(&key, key.as_str(), errs));
        } else {
            errs.forbidden(keys, "must not be specified when labelSelector is not set");
        }
    }
    if matched.is_empty() {
        return;
    }
    // Merging adds one requirement for a key, so that only a second use is a conflict.
    let mut used: HashSet<&str> = selector
        .at("matchLabels")
        .entries()
        .map(|(key, _)| key)
        .collect();
    let expressions = selector
        .at("matchExpressions")
        .items()
        .map(|expression| expression.at("key").as_str());
    let repeated: HashSet<&str> = expressions.filter(|key| !used.insert(key)).collect();
    let mismatched = HashSet::from_iter(mismatched.strings());
    for key in matched.items() {
        for (keys, other) in [
            (&repeated, "labelSelector"),
            (&mismatched, "mismatchLabelKeys"),
        ] {
            if keys.contains(key.as_str()) {
                errs.invalid(&key, format!("exists in both matchLabelKeys and {other}"));
            }
        }
    }
}

/// Checks that a weight is between 1 and 100.
pub(super) fn check_weight(weight: &Field<'_>, errs: &mut ErrorList) {
    let number = weight.as_i64().unwrap_or_default();
    if !(1..=100).contains(&number) {
        errs.invalid_value(weight, json!(number), "must be in the range 1-100");
    }
}

/// Checks a required node selector term.
pub(super) fn check_required_term(term: &Field<'_>, errs: &mut ErrorList) {
    check_term(term, true, errs);
}

/// Checks a preferred node selector term. Invalid label values only cause a warning.
pub(super) fn check_preferred_term(term: &Field<'_>, errs: &mut ErrorList) {
    check_term(term, false, errs);
}

fn check_term(term: &Field<'_>, are_values_labels: bool, errs: &mut ErrorList) {
    for requirement in term.at("matchExpressions").items() {
        let operators = ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];
        labels::check_requirement(&requirement, &operators, errs);
        let values = requirement.at("values").items();
        for value in values.filter(|_| are_values_labels) {
            errs.invalid_each(&value, names::label_value(value.as_str()));
        }
    }
    for requirement in term.at("matchFields").items() {
        let (values, operator) = (requirement.at("values"), requirement.at("operator"));
        if !["In", "NotIn"].contains(&operator.as_str()) {
            errs.invalid_str(&operator, "not a valid selector operator");
        } else if values.len() != 1 {
            let detail =
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
            errs.required(&values, detail);
        }
        if requirement.at("key").as_str() != "metadata.name" {
            errs.invalid_str(&requirement.at("key"), "not a valid field selector key");
            continue;
        }
        for value in values.items() {
            errs.invalid_each(
                &value,
                names::name_errors(NameRule::Subdomain, value.as_str()),
            );
        }
    }
}

/// Checks the namespaces of a pod affinity term. Like upstream, omits the index from the path.
pub(super) fn check_namespaces(term: &Field<'_>, errs: &mut ErrorList) {
    for namespace in term.at("namespaces").items() {
        let namespace = namespace.with_path(format!("{}.namespace", term.path));
        errs.invalid_each(&namespace, names::label(namespace.as_str()));
    }
}

/// Checks topology spread constraints.
pub(super) fn check_topology_spread(constraints: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for constraint in constraints.items() {
        rules::check("TopologySpreadConstraint", &constraint, errs);
        let domains = constraint.at("minDomains");
        let topology = constraint.at("topologyKey").as_str();
        let action = constraint.at("whenUnsatisfiable").as_str();
        if domains.is_set() && action != "DoNotSchedule" {
            let detail = "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not";
            errs.invalid(&domains, format!("{detail} {action}"));
        }
        if !seen.insert((topology, action)) {
            let path = format!("{}.{{topologyKey, whenUnsatisfiable}}", constraint.path);
            let pair = json!(format!("{{{topology}, {action}}}"));
            errs.duplicate_value(&constraint.with_path(path), pair, "");
        }
        for field in ["nodeAffinityPolicy", "nodeTaintsPolicy"] {
            errs.check_enum(&constraint.at(field), &["Honor", "Ignore"]);
        }
        check_label_keys(&constraint, errs);
        labels::check_selector(&constraint.at("labelSelector"), errs);
    }
}
