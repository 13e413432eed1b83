//! Checks for Deployments, ReplicaSets, StatefulSets, DaemonSets and autoscalers.

use super::error_list::{ErrorList, int_or_percent};
use super::field::{Field, semantic_eq};
use super::{labels, rules};
use crate::json::json;

/// Checks that a workload's selector matches its template's labels. A missing selector matches nothing, and an empty
/// one everything.
pub(super) fn check_labels(spec: &Field<'_>, errs: &mut ErrorList) {
    check_match(&spec.at("selector"), spec, errs);
}

/// Like [`check_labels`], for a selector that is a map of labels.
pub(super) fn check_map_selector(spec: &Field<'_>, errs: &mut ErrorList) {
    let selector = json!({ "matchLabels": spec.at("selector").value });
    check_match(&Field::root(&selector), spec, errs);
}

fn check_match(selector: &Field<'_>, spec: &Field<'_>, errs: &mut ErrorList) {
    let template_labels = spec.at("template.metadata.labels");
    if !selector.is_set() || !labels::selector_matches(selector, &template_labels) {
        errs.invalid(
            &template_labels,
            "`selector` does not match template `labels`",
        );
    }
}

/// Reports an unknown Deployment strategy. Upstream prints the whole strategy, not just its type.
pub(super) fn reject_deployment_strategy(strategy: &Field<'_>, errs: &mut ErrorList) {
    errs.unsupported(strategy, &["Recreate", "RollingUpdate"]);
}

/// Reports an unknown DaemonSet update strategy.
pub(super) fn reject_daemon_set_strategy(strategy: &Field<'_>, errs: &mut ErrorList) {
    errs.unsupported(strategy, &["RollingUpdate", "OnDelete"]);
}

/// Checks the rolling update parameters of a Deployment.
pub(super) fn check_rolling_deployment(rolling: &Field<'_>, errs: &mut ErrorList) {
    let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
    errs.check_int_or_percent(&unavailable);
    errs.check_int_or_percent(&surge);
    let is_zero = |field: &Field<'_>| field.is_set() && int_or_percent(field) == 0;
    if is_zero(&unavailable) && is_zero(&surge) {
        errs.invalid(&unavailable, "may not be 0 when `maxSurge` is 0");
    }
    errs.check_max_100_percent(&unavailable);
}

/// Checks that the progress deadline exceeds `minReadySeconds`.
pub(super) fn check_deadline(spec: &Field<'_>, errs: &mut ErrorList) {
    let deadline = spec.at("progressDeadlineSeconds");
    let ready = spec.at("minReadySeconds").as_i64().unwrap_or_default();
    if deadline.as_i64().is_some_and(|deadline| deadline <= ready) {
        errs.invalid(&deadline, "must be greater than minReadySeconds");
    }
}

/// Checks the rolling update parameters of a DaemonSet.
pub(super) fn check_rolling_daemon_set(rolling: &Field<'_>, errs: &mut ErrorList) {
    let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
    errs.check_int_or_max_100_percent(&unavailable);
    errs.check_int_or_max_100_percent(&surge);
    match (int_or_percent(&unavailable), int_or_percent(&surge)) {
        (0, 0) if unavailable.is_set() => {
            errs.required(&unavailable, "cannot be 0 when maxSurge is 0");
        }
        (0, _) | (_, 0) => {}
        _ => errs.invalid(&surge, "may not be set when maxUnavailable is non-zero"),
    }
}

/// Checks the `maxUnavailable` of a StatefulSet.
pub(super) fn check_rolling_stateful_set(unavailable: &Field<'_>, errs: &mut ErrorList) {
    errs.check_int_or_percent(unavailable);
    if int_or_percent(unavailable) == 0 {
        errs.invalid(unavailable, "cannot be 0");
    }
    errs.check_max_100_percent(unavailable);
}

/// The mutable fields of a StatefulSet spec.
const MUTABLE_FIELDS: [&str; 7] = [
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
];

/// Checks that only mutable fields of a StatefulSet have changed.
pub(super) fn check_stateful_set(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let rest = |set: &Field<'_>| {
        let mut value = set.at("spec").value.clone();
        if let Some(fields) = value.as_object_mut() {
            fields.retain(|name, _| !MUTABLE_FIELDS.contains(&name.as_str()));
        }
        value
    };
    if old.is_some_and(|old| !semantic_eq(&rest(new), &rest(old))) {
        let detail = "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', \
                      'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and \
                      'minReadySeconds' are forbidden";
        errs.forbidden(&new.at("spec"), detail);
    }
}

/// Checks the `maxReplicas` of an autoscaler.
pub(super) fn check_max_replicas(spec: &Field<'_>, errs: &mut ErrorList) {
    let (min, max) = (spec.at("minReplicas"), spec.at("maxReplicas"));
    let number = max.as_i64().unwrap_or_default();
    if number < 1 {
        errs.invalid_value(&max, json!(number), "must be greater than 0");
    }
    if min.as_i64().is_some_and(|min| number < min) {
        let detail = "must be greater than or equal to `minReplicas`";
        errs.invalid_value(&max, json!(number), detail);
    }
}

/// Checks that a metric sets only the source that its type names.
pub(super) fn check_metric(metric: &Field<'_>, errs: &mut ErrorList) {
    let kinds = [
        ("ContainerResource", "containerResource"),
        ("External", "external"),
        ("Object", "object"),
        ("Pods", "pods"),
        ("Resource", "resource"),
    ];
    let metric_type = metric.at("type");
    if metric_type.is_empty() {
        errs.required(&metric_type, "must specify a metric source type");
    }
    let Some((_, source_field)) = kinds.iter().find(|(kind, _)| *kind == metric_type.as_str())
    else {
        return errs.unsupported(&metric_type, &kinds.map(|(kind, _)| kind));
    };
    let source = metric.at(source_field);
    if !source.is_set() {
        let detail = "must populate information for the given metric source";
        errs.required(&source, detail);
    }
    for (_, field) in kinds {
        if field != *source_field && metric.at(field).is_set() {
            let detail = "must populate the given metric source only";
            errs.forbidden(&metric.at(field), detail);
        }
    }
    let rule_set = match *source_field {
        "resource" | "containerResource" => "ResourceMetricSource",
        _ => "PodsMetricSource",
    };
    if source.is_set() {
        rules::check(rule_set, &source, errs);
    }
}

/// Checks that no replica count in a status exceeds the total.
pub(super) fn check_replica_status(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let status = new.at("status");
    let count = |field: &str| status.at(field).as_i64().unwrap_or_default();
    let mut check_at_most = |field: &str, all: &str, displayed: &str| {
        let value = status.at(field);
        if value.as_i64().is_some_and(|number| number > count(all)) {
            errs.invalid(&value, format!("cannot be greater than {displayed}"));
        }
    };
    for field in [
        "fullyLabeledReplicas",
        "updatedReplicas",
        "readyReplicas",
        "currentReplicas",
        "availableReplicas",
    ] {
        check_at_most(field, "replicas", "status.replicas");
    }
    check_at_most("availableReplicas", "readyReplicas", "readyReplicas");
    let collisions = count("collisionCount");
    let before = old.and_then(|old| old.at("status.collisionCount").as_i64());
    if collisions < before.unwrap_or_default() {
        let value = status.at("collisionCount");
        errs.invalid_value(&value, json!(collisions), "cannot be decremented");
    }
}
