//! Warnings about deprecated node labels in node selectors.

use crate::validation::{ErrorList, Field, label_value};

/// Returns the deprecation message for a node label.
fn deprecated(label: &str) -> Option<&'static str> {
    Some(match label {
        "app.kubernetes.io/created-by" => "deprecated since v1.9",
        "beta.kubernetes.io/arch" => "deprecated since v1.14; use \"kubernetes.io/arch\" instead",
        "beta.kubernetes.io/instance-type" => {
            "deprecated since v1.17; use \"node.kubernetes.io/instance-type\" instead"
        }
        "beta.kubernetes.io/os" => "deprecated since v1.14; use \"kubernetes.io/os\" instead",
        "failure-domain.beta.kubernetes.io/region" => {
            "deprecated since v1.17; use \"topology.kubernetes.io/region\" instead"
        }
        "failure-domain.beta.kubernetes.io/zone" => {
            "deprecated since v1.17; use \"topology.kubernetes.io/zone\" instead"
        }
        "node-role.kubernetes.io/master" => "use \"node-role.kubernetes.io/control-plane\" instead",
        "scheduler.alpha.kubernetes.io/preferAvoidPods" => {
            "deprecated since v1.22; use Taints and Tolerations instead"
        }
        _ => return None,
    })
}

/// Warns about deprecated labels in a node selector.
pub(crate) fn check(labels: &Field<'_>, errs: &mut ErrorList) {
    check_all(labels, |label| labels.key(label).path, errs);
}

/// Like [`check`], where upstream appends the label to the path with a dot.
pub(crate) fn check_topology(labels: &Field<'_>, errs: &mut ErrorList) {
    check_all(labels, |label| format!("{}.{label}", labels.path), errs);
}

/// Like [`check`], where upstream omits the label from the path.
pub(crate) fn check_runtime(labels: &Field<'_>, errs: &mut ErrorList) {
    check_all(labels, |_| labels.path.clone(), errs);
}

fn check_all(labels: &Field<'_>, displayed: impl Fn(&str) -> String, errs: &mut ErrorList) {
    for (label, _) in labels.entries() {
        if let Some(reason) = deprecated(label) {
            errs.warn(format!("{}: {reason}", displayed(label)));
        }
    }
}

/// Warns about a deprecated label key.
pub(crate) fn check_key(key: &Field<'_>, errs: &mut ErrorList) {
    if let Some(reason) = deprecated(key.as_str()) {
        errs.warn(format!("{}: {reason}", key.path));
    }
}

/// Like [`check_key`], but repeats the key in the message.
pub(crate) fn check_named(key: &Field<'_>, errs: &mut ErrorList) {
    if let Some(reason) = deprecated(key.as_str()) {
        errs.warn(format!("{}: {} is {reason}", key.path, key.as_str()));
    }
}

/// Warns about a preferred node selector term, whose values validation does not check.
pub(crate) fn check_term(term: &Field<'_>, errs: &mut ErrorList) {
    for expression in term.at("matchExpressions").items() {
        check_named(&expression.at("key"), errs);
        for value in expression.at("values").items() {
            for error in label_value(value.as_str()) {
                let raw = value.as_str();
                errs.warn(format!("{}: {raw} is invalid, {error}", value.path));
            }
        }
    }
}
