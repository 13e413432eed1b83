//! Checks for Deployments, ReplicaSets, StatefulSets, DaemonSets and autoscalers.

use std::collections::BTreeSet;

use super::error_list::{ErrorList, int_or_percent};
use super::field::Field;
use super::{labels, pod};
use crate::json::{Value, json};
use crate::scheme::api_resource::NameRule;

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

/// Checks the template of a StatefulSet as its controller completes it: with a volume for each claim template, and with
/// a hostname of its own.
pub(super) fn check_stateful_set_template(spec: &Field<'_>, errs: &mut ErrorList) {
    let template = spec.at("template");
    let mut completed = template.value.clone();
    if let Some(Value::Object(pod_spec)) = completed.get_mut("spec") {
        let claims: BTreeSet<&str> = spec
            .at("volumeClaimTemplates")
            .items()
            .map(|claim| claim.at("metadata.name").as_str())
            .collect();
        let own = template.value["spec"]["volumes"]
            .items()
            .iter()
            .filter(|volume| !claims.contains(volume["name"].text()));
        let claimed = claims
            .iter()
            .map(|name| json!({ "name": name, "persistentVolumeClaim": { "claimName": name } }));
        pod_spec.insert(
            "volumes",
            Value::Array(own.cloned().chain(claimed).collect()),
        );
        pod_spec.retain(|name, _| name != "hostname" && name != "subdomain");
    }
    pod::check_template(&Field::root(&completed).with_path(template.path), errs);
}

/// Checks a reference from an autoscaler to another object.
pub(super) fn check_reference(reference: &Field<'_>, may_be_core: bool, errs: &mut ErrorList) {
    errs.check_required_name(&reference.at("kind"), NameRule::Path);
    errs.check_required_name(&reference.at("name"), NameRule::Path);
    let version = reference.at("apiVersion");
    let (group, rest) = version.as_str().split_once('/').unwrap_or_default();
    if rest.contains('/') {
        errs.invalid_str(
            &version,
            format!("unexpected GroupVersion string: {}", version.as_str()),
        );
    } else if group.is_empty() && !may_be_core {
        errs.invalid_str(&version, "apiVersion must specify API group");
    }
}

/// Checks that an autoscaler without pods has a metric by which it can scale up again.
pub(super) fn check_scale_to_zero(metrics: &Field<'_>, errs: &mut ErrorList) {
    if !metrics
        .items()
        .any(|metric| matches!(metric.at("type").as_str(), "External" | "Object"))
    {
        errs.forbidden(metrics, "must specify at least one Object or External metric to support scaling to zero replicas");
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
    let source_field = kinds
        .iter()
        .find(|(kind, _)| *kind == metric_type.as_str())
        .map(|(_, field)| *field);
    if source_field.is_none() {
        errs.unsupported(&metric_type, &kinds.map(|(kind, _)| kind));
    }
    for (_, field) in kinds {
        match (metric.at(field), Some(field) == source_field) {
            (source, true) if !source.is_set() => errs.required(
                &source,
                "must populate information for the given metric source",
            ),
            (source, false) if source.is_set() && source_field.is_some() => {
                errs.forbidden(&source, "must populate the given metric source only")
            }
            _ => {}
        }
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
    let value = status.at("collisionCount");
    if before.is_some() && value.as_i64() < before {
        errs.invalid_value(&value, json!(collisions), "cannot be decremented");
    }
}
