//! Converts HorizontalPodAutoscalers. `autoscaling/v1` only has a field for CPU utilization. All other v2 metrics are
//! stored in annotations of the v1 object, as JSON with v1 field names, so that a round trip is lossless.

use super::rename;
use crate::json::{Map, Value, json};
use crate::scheme::defaulting::HPA_METRICS_ANNOTATION as METRICS;
use crate::scheme::schema::Models;
use crate::serializer::decode::decode_value;

const CURRENT_METRICS: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";
const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";

const CURRENT_REPLICAS: &str = "currentReplicas";

pub(super) fn to_v2(autoscaler: &mut Value) {
    let metrics = take_annotation(autoscaler, METRICS);
    let current_metrics = take_annotation(autoscaler, CURRENT_METRICS);
    let conditions = take_annotation(autoscaler, CONDITIONS);
    let behavior = take_annotation(autoscaler, BEHAVIOR);

    if let Some(spec) = object_mut(autoscaler, "spec") {
        let mut all = into_array(metrics);
        all.iter_mut().for_each(metric_to_v2);
        let mut all = into_array(decode_field("spec", "metrics", all.into()));
        let default_target = all.is_empty().then(|| json!(80));
        if let Some(target) = spec
            .remove("targetCPUUtilizationPercentage")
            .or(default_target)
        {
            let target = json!({ "type": "Utilization", "averageUtilization": target });
            let resource = json!({ "name": "cpu", "target": target });
            all.push(json!({ "type": "Resource", "resource": resource }));
        }
        spec.insert("metrics", Value::Array(all));
        if let Some(mut behavior) = behavior {
            rename_all(&mut behavior, uncapitalize);
            if let Some(behavior) = decode_field("spec", "behavior", behavior) {
                spec.insert("behavior", behavior);
            }
        }
    }
    if let Some(status) = object_mut(autoscaler, "status") {
        let current = status.remove("currentCPUUtilizationPercentage");
        // The annotation lists all metrics, including CPU.
        let mut all = into_array(current_metrics);
        all.iter_mut().for_each(current_to_v2);
        let mut all = into_array(decode_field("status", "currentMetrics", all.into()));
        if let (true, Some(utilization)) = (all.is_empty(), current) {
            let current = json!({ "averageUtilization": utilization });
            let resource = json!({ "name": "cpu", "current": current });
            all.push(json!({ "type": "Resource", "resource": resource }));
        }
        if !all.is_empty() {
            status.insert("currentMetrics", Value::Array(all));
        }
        if let Some(conditions) =
            conditions.and_then(|all| decode_field("status", "conditions", all))
        {
            status.insert("conditions", conditions);
        }
        // Only v1 serializes this field when it is 0.
        if status.get(CURRENT_REPLICAS) == Some(&json!(0)) {
            status.remove(CURRENT_REPLICAS);
        }
    }
}

pub(super) fn to_v1(autoscaler: &mut Value) {
    if let Some(spec) = object_mut(autoscaler, "spec") {
        let mut others = into_array(spec.remove("metrics"));
        // The last CPU metric becomes the field, because the conversion back to v2 appends it.
        if let Some(index) = others.iter().rposition(is_cpu_utilization_target) {
            let metric = others.remove(index);
            let target = metric["resource"]["target"]["averageUtilization"].clone();
            spec.insert("targetCPUUtilizationPercentage", target);
        }
        others.iter_mut().for_each(metric_to_v1);
        let mut behavior = spec.remove("behavior");
        if let Some(behavior) = &mut behavior {
            rename_all(behavior, capitalize);
        }
        if !others.is_empty() {
            set_annotation(autoscaler, METRICS, &Value::Array(others));
        }
        if let Some(behavior) = behavior {
            set_annotation(autoscaler, BEHAVIOR, &behavior);
        }
    }
    if let Some(status) = object_mut(autoscaler, "status") {
        let mut all = into_array(status.remove("currentMetrics"));
        let utilizations = all.iter().rev().filter(|metric| is_cpu_metric(metric));
        let mut utilizations = utilizations.filter_map(|metric| {
            metric["resource"]["current"]
                .get("averageUtilization")
                .cloned()
        });
        if let Some(utilization) = utilizations.next() {
            status.insert("currentCPUUtilizationPercentage", utilization);
        }
        all.iter_mut().for_each(current_to_v1);
        status.entry(CURRENT_REPLICAS).or_insert(json!(0));
        let conditions = into_array(status.remove("conditions"));
        if !all.is_empty() {
            set_annotation(autoscaler, CURRENT_METRICS, &Value::Array(all));
        }
        if !conditions.is_empty() {
            set_annotation(autoscaler, CONDITIONS, &Value::Array(conditions));
        }
    }
}

fn is_cpu_metric(metric: &Value) -> bool {
    metric["type"] == "Resource" && metric["resource"]["name"] == "cpu"
}

/// Returns whether a v2 metric maps to v1's `targetCPUUtilizationPercentage`.
fn is_cpu_utilization_target(metric: &Value) -> bool {
    is_cpu_metric(metric) && metric["resource"]["target"]["averageUtilization"].is_number()
}

/// The field of each metric source, and the v1 name of v2's `metric.selector`.
const SOURCES: [(&str, &str); 5] = [
    ("object", "selector"),
    ("pods", "selector"),
    ("external", "metricSelector"),
    ("resource", ""),
    ("containerResource", ""),
];

/// Returns the names of the value fields in `spec`, as pairs of the name in v2's `target` and the name in v1.
fn target_names(source: &str) -> &'static [(&'static str, &'static str)] {
    match source {
        "object" => &[("value", "targetValue"), ("averageValue", "averageValue")],
        _ => &[
            ("value", "targetValue"),
            ("averageValue", "targetAverageValue"),
            ("averageUtilization", "targetAverageUtilization"),
        ],
    }
}

/// Returns the names of the value fields in `status`, as pairs of the name in v2's `current` and the name in v1.
fn current_names(source: &str) -> &'static [(&'static str, &'static str)] {
    match source {
        "object" => &[("value", "currentValue"), ("averageValue", "averageValue")],
        _ => &[
            ("value", "currentValue"),
            ("averageValue", "currentAverageValue"),
            ("averageUtilization", "currentAverageUtilization"),
        ],
    }
}

fn metric_to_v1(metric: &mut Value) {
    for (name, selector) in SOURCES {
        if let Some(source) = object_mut(metric, name) {
            // The target type can be dropped: it is implied by which value is set.
            flatten(source, "target", target_names(name));
            identity_to_v1(source, selector);
        }
    }
}

fn current_to_v1(metric: &mut Value) {
    for (name, selector) in SOURCES {
        if let Some(source) = object_mut(metric, name) {
            flatten(source, "current", current_names(name));
            identity_to_v1(source, selector);
        }
    }
}

fn metric_to_v2(metric: &mut Value) {
    for (name, selector) in SOURCES {
        if let Some(source) = object_mut(metric, name) {
            let mut target = unflatten(source, target_names(name));
            let target_type = if target.contains_key("averageUtilization") {
                "Utilization"
            } else if target.contains_key("averageValue") {
                "AverageValue"
            } else {
                "Value"
            };
            target.insert("type", target_type.into());
            // v1 always serializes the value of an object metric. It is zero if the target is an average.
            if target_type == "AverageValue" && target.get("value").is_some_and(is_zero) {
                target.remove("value");
            }
            identity_to_v2(source, selector);
            source.insert("target", Value::Object(target));
        }
    }
    drop_nulls(metric);
}

fn current_to_v2(metric: &mut Value) {
    for (name, selector) in SOURCES {
        if let Some(source) = object_mut(metric, name) {
            let current = unflatten(source, current_names(name));
            identity_to_v2(source, selector);
            source.insert("current", Value::Object(current));
        }
    }
    drop_nulls(metric);
}

/// Moves the fields of a nested object (`target` or `current`) up into the metric source.
fn flatten(source: &mut Map, nested: &str, names: &[(&str, &str)]) {
    let nested = source.remove(nested).unwrap_or_default();
    for (from, to) in names {
        if let Some(value) = nested.get(from) {
            source.insert(*to, value.clone());
        }
    }
}

/// Moves the value fields out of the metric source into a new object.
fn unflatten(source: &mut Map, names: &[(&str, &str)]) -> Map {
    let mut nested = Map::new();
    for (to, from) in names {
        if let Some(value) = source.remove(from).filter(|value| !value.is_null()) {
            nested.insert(*to, value);
        }
    }
    nested
}

fn identity_to_v1(source: &mut Map, selector: &str) {
    if let Some(metric) = source.remove("metric") {
        for (from, to) in [("name", "metricName"), ("selector", selector)] {
            if let Some(value) = metric.get(from) {
                source.insert(to, value.clone());
            }
        }
    }
    if let Some(object) = source.remove("describedObject") {
        source.insert("target", object);
    }
}

fn identity_to_v2(source: &mut Map, selector: &str) {
    let mut metric = Map::new();
    for (to, from) in [("name", "metricName"), ("selector", selector)] {
        if let Some(value) = source.remove(from).filter(|value| !value.is_null()) {
            metric.insert(to, value);
        }
    }
    if !metric.is_empty() {
        source.insert("metric", Value::Object(metric));
    }
    if let Some(object) = source.remove("target") {
        source.insert("describedObject", object);
    }
}

fn is_zero(nested: &Value) -> bool {
    nested == "0" || *nested == 0
}

/// Removes null fields from a metric and from its sources.
fn drop_nulls(metric: &mut Value) {
    if let Some(fields) = metric.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
        for source in fields.values_mut().filter_map(Value::as_object_mut) {
            source.retain(|_, value| !value.is_null());
        }
    }
}

fn object_mut<'a>(value: &'a mut Value, name: &str) -> Option<&'a mut Map> {
    value.get_mut(name).and_then(Value::as_object_mut)
}

fn into_array(value: Option<Value>) -> Vec<Value> {
    match value {
        Some(Value::Array(items)) => items,
        _ => Vec::new(),
    }
}

/// Removes an annotation and parses it. As in upstream, an invalid one is dropped.
fn take_annotation(autoscaler: &mut Value, name: &str) -> Option<Value> {
    let metadata = object_mut(autoscaler, "metadata")?;
    let annotations = metadata.get_mut("annotations")?.as_object_mut()?;
    let annotation = annotations.remove(name)?;
    if annotations.is_empty() {
        metadata.remove("annotations");
    }
    serde_json::from_str(annotation.as_str()?).ok()
}

/// Decodes the content of an annotation as a field of a v2 object. As in upstream, unknown fields are dropped, and so is
/// the whole annotation if a value has the wrong type.
fn decode_field(parent: &str, name: &str, value: Value) -> Option<Value> {
    let models = Models::builtin();
    let model = models.by_gvk("autoscaling", "v2", "HorizontalPodAutoscaler")?;
    let mut object = json!({});
    object[parent][name] = value;
    let mut object = decode_value(object, models, model).ok()?.value;
    object_mut(&mut object, parent)?.remove(name)
}

fn set_annotation(autoscaler: &mut Value, name: &str, value: &Value) {
    let Some(object) = autoscaler.as_object_mut() else {
        return;
    };
    let metadata = object.entry("metadata").or_insert_with(|| json!({}));
    let Some(metadata) = metadata.as_object_mut() else {
        return;
    };
    let annotations = metadata.entry("annotations").or_insert_with(|| json!({}));
    if let Some(annotations) = annotations.as_object_mut() {
        annotations.insert(name, value.to_string().into());
    }
}

/// The nesting depth of `behavior`.
const BEHAVIOR_DEPTH: usize = 4;

/// Renames all fields of `behavior`. Upstream serializes that annotation with Go field names, such as `ScaleUp`.
fn rename_all(behavior: &mut Value, name: fn(&str) -> String) {
    fn walk(value: &mut Value, name: fn(&str) -> String, depth: usize) {
        if depth == 0 {
            return;
        }
        match value {
            Value::Object(fields) => {
                let names: Vec<_> = fields.keys().cloned().collect();
                fields.retain(|_, value| !value.is_null());
                let renamed = names.iter().map(|old| (old.as_str(), name(old)));
                let renamed: Vec<(&str, String)> = renamed.collect();
                rename(value, renamed.iter().map(|(old, new)| (*old, new.as_str())));
                let fields = value.as_object_mut().into_iter().flatten();
                fields.for_each(|(_, value)| walk(value, name, depth - 1));
            }
            Value::Array(items) => {
                for item in items {
                    walk(item, name, depth - 1);
                }
            }
            _ => {}
        }
    }
    walk(behavior, name, BEHAVIOR_DEPTH);
}

fn capitalize(name: &str) -> String {
    let mut chars = name.chars();
    chars.next().map_or_else(String::new, |first| {
        first.to_ascii_uppercase().to_string() + chars.as_str()
    })
}

fn uncapitalize(name: &str) -> String {
    let mut chars = name.chars();
    chars.next().map_or_else(String::new, |first| {
        first.to_ascii_lowercase().to_string() + chars.as_str()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hpa_v2() -> Value {
        let condition = json!({ "type": "AbleToScale", "status": "True" });
        json!({
            "kind": "HorizontalPodAutoscaler",
            "metadata": { "name": "web", "annotations": { "a": "b" } },
            "spec": {
                "maxReplicas": 5,
                "scaleTargetRef": { "kind": "Deployment", "name": "web" },
                "metrics": [
                    { "type": "Pods", "pods": {
                        "metric": { "name": "hits", "selector": { "matchLabels": { "x": "y" } } },
                        "target": { "type": "AverageValue", "averageValue": "10" },
                    } },
                    { "type": "Object", "object": {
                        "describedObject": { "kind": "Ingress", "name": "i" },
                        "metric": { "name": "calls" },
                        "target": { "type": "Value", "value": "2k" },
                    } },
                    { "type": "External", "external": {
                        "metric": { "name": "queue", "selector": {} },
                        "target": { "type": "AverageValue", "averageValue": "30" },
                    } },
                    { "type": "ContainerResource", "containerResource": {
                        "name": "memory",
                        "container": "main",
                        "target": { "type": "Utilization", "averageUtilization": 60 },
                    } },
                    { "type": "Resource", "resource": {
                        "name": "cpu",
                        "target": { "type": "Utilization", "averageUtilization": 80 },
                    } },
                ],
                "behavior": { "scaleUp": { "policies": [{ "type": "Pods", "value": 4, "periodSeconds": 15 }] } },
            },
            "status": {
                "currentReplicas": 1,
                "currentMetrics": [
                    { "type": "Resource", "resource": {
                        "name": "cpu",
                        "current": { "averageUtilization": 7, "averageValue": "70m" },
                    } },
                ],
                "conditions": [condition],
            },
        })
    }

    #[test]
    fn v1_has_a_cpu_field_and_annotations_for_other_metrics() {
        let mut object = hpa_v2();
        to_v1(&mut object);
        assert_eq!(
            object["spec"],
            json!({
                "maxReplicas": 5,
                "scaleTargetRef": { "kind": "Deployment", "name": "web" },
                "targetCPUUtilizationPercentage": 80,
            })
        );
        assert_eq!(
            object["status"],
            json!({ "currentReplicas": 1, "currentCPUUtilizationPercentage": 7 })
        );
        let annotations = &object["metadata"]["annotations"];
        let read = |name: &str| -> Value {
            serde_json::from_str(annotations[name].as_str().unwrap()).unwrap()
        };
        let metrics = read(METRICS);
        assert_eq!(
            metrics[0]["pods"],
            json!({ "metricName": "hits", "selector": { "matchLabels": { "x": "y" } }, "targetAverageValue": "10" })
        );
        assert_eq!(
            metrics[1]["object"],
            json!({ "target": { "kind": "Ingress", "name": "i" }, "metricName": "calls", "targetValue": "2k" })
        );
        assert_eq!(
            metrics[2]["external"],
            json!({ "metricName": "queue", "metricSelector": {}, "targetAverageValue": "30" })
        );
        assert_eq!(
            metrics[3]["containerResource"],
            json!({ "name": "memory", "container": "main", "targetAverageUtilization": 60 })
        );
        assert_eq!(metrics.as_array().unwrap().len(), 4);
        assert_eq!(
            read(CURRENT_METRICS)[0]["resource"],
            json!({ "name": "cpu", "currentAverageUtilization": 7, "currentAverageValue": "70m" })
        );
        assert_eq!(
            read(BEHAVIOR),
            json!({ "ScaleUp": { "Policies": [{ "Type": "Pods", "Value": 4, "PeriodSeconds": 15 }] } })
        );
        assert_eq!(read(CONDITIONS)[0]["type"], "AbleToScale");
        assert_eq!(annotations["a"], "b");
    }

    #[test]
    fn hpa_round_trips_through_v1() {
        let mut object = hpa_v2();
        to_v1(&mut object);
        to_v2(&mut object);
        assert_eq!(object, hpa_v2());
    }

    #[test]
    fn v1_cpu_target_becomes_one_metric() {
        let mut object =
            json!({ "spec": { "maxReplicas": 2, "targetCPUUtilizationPercentage": 50 } });
        to_v2(&mut object);
        let target = json!({ "type": "Utilization", "averageUtilization": 50 });
        let metrics =
            json!([{ "type": "Resource", "resource": { "name": "cpu", "target": target } }]);
        assert_eq!(
            object["spec"],
            json!({ "maxReplicas": 2, "metrics": metrics })
        );
        to_v1(&mut object);
        assert_eq!(
            object["spec"],
            json!({ "maxReplicas": 2, "targetCPUUtilizationPercentage": 50 })
        );
        assert!(object["metadata"].get("annotations").is_none());
    }

    #[test]
    fn only_v1_serializes_zero_current_replicas() {
        let mut object = json!({ "spec": {}, "status": { "desiredReplicas": 0 } });
        to_v1(&mut object);
        let with_0 = json!({ "currentReplicas": 0, "desiredReplicas": 0 });
        assert_eq!(object["status"], with_0);
        to_v2(&mut object);
        assert_eq!(object["status"], json!({ "desiredReplicas": 0 }));
    }

    #[test]
    fn invalid_annotation_is_dropped() {
        let annotations = json!({ METRICS: "{", BEHAVIOR: 3 });
        let mut object =
            json!({ "metadata": { "annotations": annotations }, "spec": { "maxReplicas": 2 } });
        to_v2(&mut object);
        assert_eq!(object["spec"]["metrics"][0]["resource"]["name"], "cpu");
        assert!(object["spec"]["behavior"].is_null());
        assert_eq!(object["metadata"], json!({}));
    }
}
