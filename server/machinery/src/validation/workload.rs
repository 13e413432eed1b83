//! Rules for kinds that make pods and keep their number, as far as they are code: Deployments, ReplicaSets,
//! StatefulSets, DaemonSets and others.

use super::place::{Place, is_same};
use super::report::{Report, amount_or_percent};
use super::{labels, rows};
use crate::json::json;

/// Checks that the selector of a kind's spec matches the pods that are made. A missing selector matches none, and an
/// empty one all.
pub(super) fn check_labels(spec: &Place<'_>, report: &mut Report) {
    check_match(&spec.at("selector"), spec, report);
}

/// The same for a selector that is a map of labels.
pub(super) fn check_plain_labels(spec: &Place<'_>, report: &mut Report) {
    let selector = json!({ "matchLabels": spec.at("selector").value });
    check_match(&Place::whole(&selector), spec, report);
}

fn check_match(selector: &Place<'_>, spec: &Place<'_>, report: &mut Report) {
    let made = spec.at("template.metadata.labels");
    if !selector.is_there() || !labels::does_match(selector, &made) {
        report.invalid(&made, "`selector` does not match template `labels`");
    }
}

/// The error for an unknown way to replace pods. Upstream shows all about it, and not only its type.
pub(super) fn refuse_strategy(strategy: &Place<'_>, report: &mut Report) {
    report.unsupported(strategy, &["Recreate", "RollingUpdate"]);
}

/// The same for a DaemonSet.
pub(super) fn refuse_daemon_strategy(strategy: &Place<'_>, report: &mut Report) {
    report.unsupported(strategy, &["RollingUpdate", "OnDelete"]);
}

/// Checks how a Deployment replaces its pods.
pub(super) fn check_rolling_deployment(rolling: &Place<'_>, report: &mut Report) {
    let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
    report.check_amount_or_percent(&unavailable);
    report.check_amount_or_percent(&surge);
    let is_none = |place: &Place<'_>| place.is_there() && amount_or_percent(place) == 0;
    if is_none(&unavailable) && is_none(&surge) {
        report.invalid(&unavailable, "may not be 0 when `maxSurge` is 0");
    }
    report.check_at_most_whole(&unavailable);
}

/// Checks that a Deployment has enough time to be ready.
pub(super) fn check_deadline(spec: &Place<'_>, report: &mut Report) {
    let deadline = spec.at("progressDeadlineSeconds");
    let ready = spec.at("minReadySeconds").number().unwrap_or_default();
    if deadline.number().is_some_and(|deadline| deadline <= ready) {
        report.invalid(&deadline, "must be greater than minReadySeconds");
    }
}

/// Checks how a DaemonSet replaces its pods.
pub(super) fn check_rolling_daemons(rolling: &Place<'_>, report: &mut Report) {
    let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
    report.check_share(&unavailable);
    report.check_share(&surge);
    match (amount_or_percent(&unavailable), amount_or_percent(&surge)) {
        (0, 0) if unavailable.is_there() => {
            report.required(&unavailable, "cannot be 0 when maxSurge is 0");
        }
        (0, _) | (_, 0) => {}
        _ => report.invalid(&surge, "may not be set when maxUnavailable is non-zero"),
    }
}

/// Checks how many pods of a StatefulSet may be missing while it replaces them.
pub(super) fn check_rolling_set(unavailable: &Place<'_>, report: &mut Report) {
    report.check_amount_or_percent(unavailable);
    if amount_or_percent(unavailable) == 0 {
        report.invalid(unavailable, "cannot be 0");
    }
    report.check_at_most_whole(unavailable);
}

/// The fields of a StatefulSet that may change.
const CHANGEABLE: [&str; 7] = [
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
];

/// Checks that nothing else of a StatefulSet has changed.
pub(super) fn check_stateful_set(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let rest = |set: &Place<'_>| {
        let mut value = set.at("spec").value.clone();
        if let Some(fields) = value.as_object_mut() {
            fields.retain(|name, _| !CHANGEABLE.contains(&name.as_str()));
        }
        value
    };
    if old.is_some_and(|old| !is_same(&rest(new), &rest(old))) {
        let detail = "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', \
                      'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and \
                      'minReadySeconds' are forbidden";
        report.forbidden(&new.at("spec"), detail);
    }
}

/// Checks the upper limit of an autoscaler.
pub(super) fn check_most_replicas(spec: &Place<'_>, report: &mut Report) {
    let (least, most) = (spec.at("minReplicas"), spec.at("maxReplicas"));
    let number = most.number().unwrap_or_default();
    if number < 1 {
        report.invalid_value(&most, json!(number), "must be greater than 0");
    }
    if least.number().is_some_and(|least| number < least) {
        let detail = "must be greater than or equal to `minReplicas`";
        report.invalid_value(&most, json!(number), detail);
    }
}

/// A metric has the part that its type names, and no other.
pub(super) fn check_metric(metric: &Place<'_>, report: &mut Report) {
    let kinds = [
        ("ContainerResource", "containerResource"),
        ("External", "external"),
        ("Object", "object"),
        ("Pods", "pods"),
        ("Resource", "resource"),
    ];
    let place = metric.at("type");
    if place.is_empty() {
        report.required(&place, "must specify a metric source type");
    }
    let Some((_, own)) = kinds.iter().find(|(kind, _)| *kind == place.text()) else {
        return report.unsupported(&place, &kinds.map(|(kind, _)| kind));
    };
    let source = metric.at(own);
    if !source.is_there() {
        let detail = "must populate information for the given metric source";
        report.required(&source, detail);
    }
    for (_, field) in kinds {
        if field != *own && metric.at(field).is_there() {
            let detail = "must populate the given metric source only";
            report.forbidden(&metric.at(field), detail);
        }
    }
    let part = match *own {
        "resource" | "containerResource" => "ResourceMetricSource",
        _ => "PodsMetricSource",
    };
    if source.is_there() {
        rows::check(part, &source, report);
    }
}

/// Checks a status that counts pods: no count is more than that of all pods.
pub(super) fn check_counts(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let status = new.at("status");
    let count = |field: &str| status.at(field).number().unwrap_or_default();
    let mut check_most = |field: &str, all: &str, shown: &str| {
        let place = status.at(field);
        if place.number().is_some_and(|number| number > count(all)) {
            report.invalid(&place, format!("cannot be greater than {shown}"));
        }
    };
    for field in [
        "fullyLabeledReplicas",
        "updatedReplicas",
        "readyReplicas",
        "currentReplicas",
        "availableReplicas",
    ] {
        check_most(field, "replicas", "status.replicas");
    }
    check_most("availableReplicas", "readyReplicas", "readyReplicas");
    let collisions = count("collisionCount");
    let before = old.and_then(|old| old.at("status.collisionCount").number());
    if collisions < before.unwrap_or_default() {
        let place = status.at("collisionCount");
        report.invalid_value(&place, json!(collisions), "cannot be decremented");
    }
}
