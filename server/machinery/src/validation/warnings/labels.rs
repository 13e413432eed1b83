//! Warnings about deprecated labels of nodes, wherever nodes are selected.

use crate::validation::{Place, Report, label_value};

/// Why a label of nodes should not be used.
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

/// Labels that nodes must have.
pub(crate) fn check(labels: &Place<'_>, report: &mut Report) {
    check_all(labels, |label| labels.key(label).path, report);
}

/// The same where upstream writes the place of a label with a dot.
pub(crate) fn check_topology(labels: &Place<'_>, report: &mut Report) {
    check_all(labels, |label| format!("{}.{label}", labels.path), report);
}

/// The same where upstream does not say which label it is.
pub(crate) fn check_runtime(labels: &Place<'_>, report: &mut Report) {
    check_all(labels, |_| labels.path.clone(), report);
}

fn check_all(labels: &Place<'_>, shown: impl Fn(&str) -> String, report: &mut Report) {
    for (label, _) in labels.entries() {
        if let Some(why) = deprecated(label) {
            report.warn(format!("{}: {why}", shown(label)));
        }
    }
}

/// The name of a label.
pub(crate) fn check_key(key: &Place<'_>, report: &mut Report) {
    if let Some(why) = deprecated(key.text()) {
        report.warn(format!("{}: {why}", key.path));
    }
}

/// The same in a sentence.
pub(crate) fn check_named(key: &Place<'_>, report: &mut Report) {
    if let Some(why) = deprecated(key.text()) {
        report.warn(format!("{}: {} is {why}", key.path, key.text()));
    }
}

/// A term that nodes should fit: here, the form of its values was not checked before.
pub(crate) fn check_term(term: &Place<'_>, report: &mut Report) {
    for expression in term.at("matchExpressions").items() {
        check_named(&expression.at("key"), report);
        for value in expression.at("values").items() {
            for error in label_value(value.text()) {
                let text = value.text();
                report.warn(format!("{}: {text} is invalid, {error}", value.path));
            }
        }
    }
}
