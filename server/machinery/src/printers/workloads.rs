//! Cells for jobs and autoscalers.

use super::accessors::{as_int, as_str, has_condition, items};
use super::expression::Call;
use super::functions::format_quantity;
use crate::json::Value;

/// Returns the status of a job.
pub(super) fn job_status(call: &Call<'_>) -> Option<Value> {
    let job = call.object();
    let has = |name| has_condition(&job["status"]["conditions"], name);
    let status = if has("Complete") {
        "Complete"
    } else if has("Failed") {
        "Failed"
    } else if !job["metadata"]["deletionTimestamp"].is_null() {
        "Terminating"
    } else if has("Suspended") {
        "Suspended"
    } else if has("FailureTarget") {
        "FailureTarget"
    } else {
        "Running"
    };
    Some(status.into())
}

/// Returns `1/3`, or `0/1 of 3` if any one of several parallel pods completes the job.
pub(super) fn job_completions(call: &Call<'_>) -> Option<Value> {
    let job = call.object();
    let done = as_int(&job["status"]["succeeded"]);
    let cell = match (
        job["spec"]["completions"].as_i64(),
        as_int(&job["spec"]["parallelism"]),
    ) {
        (Some(desired), _) => format!("{done}/{desired}"),
        (None, parallelism @ 2..) => format!("{done}/1 of {parallelism}"),
        (None, _) => format!("{done}/1"),
    };
    Some(cell.into())
}

/// Returns the current and target value of an autoscaler's metrics, such as `cpu: <unknown>/80%`. Shows the first two
/// and the number of omitted metrics.
pub(super) fn scaling_targets(call: &Call<'_>) -> Option<Value> {
    let (spec, status) = (&call.object()["spec"], &call.object()["status"]);
    // `autoscaling/v1` supports only one metric.
    if let Some(target) = spec["targetCPUUtilizationPercentage"].as_i64() {
        let current = percent(&status["currentCPUUtilizationPercentage"]);
        let current = current.unwrap_or_else(unknown);
        return Some(format!("cpu: {current}/{target}%").into());
    }
    let metrics = items(&spec["metrics"]);
    if metrics.is_empty() {
        return None;
    }
    let current = |index: usize| &status["currentMetrics"][index];
    let displayed = metrics.iter().enumerate().take(2);
    let displayed: Vec<String> = displayed
        .map(|(index, metric)| scaling_target(metric, current(index)))
        .collect();
    let displayed = displayed.join(", ");
    Some(match metrics.len() {
        0..=2 => displayed.into(),
        all => format!("{displayed} + {} more...", all - 2).into(),
    })
}

fn scaling_target(metric: &Value, status: &Value) -> String {
    let source = match as_str(&metric["type"]) {
        "Resource" => "resource",
        "ContainerResource" => "containerResource",
        "Pods" => "pods",
        "Object" => "object",
        "External" => "external",
        _ => return "<unknown type>".to_owned(),
    };
    let (metric, current) = (&metric[source], &status[source]["current"]);
    let target = &metric["target"];
    let now = |name: &str| match &current[name] {
        Value::Null => unknown(),
        value => format_quantity(value),
    };
    let average = || {
        format!(
            "{}/{}",
            now("averageValue"),
            format_quantity(&target["averageValue"])
        )
    };
    let is_average = !target["averageValue"].is_null();
    match source {
        "resource" | "containerResource" => {
            let name = as_str(&metric["name"]);
            if is_average {
                return format!("{name}: {}", average());
            }
            let current = percent(&current["averageUtilization"]).unwrap_or_else(unknown);
            let target = percent(&target["averageUtilization"]);
            let target = target.unwrap_or_else(|| "<auto>".to_owned());
            format!("{name}: {current}/{target}")
        }
        "pods" => average(),
        _ if is_average => format!("{} (avg)", average()),
        _ => format!("{}/{}", now("value"), format_quantity(&target["value"])),
    }
}

fn percent(value: &Value) -> Option<String> {
    value.as_i64().map(|number| format!("{number}%"))
}

fn unknown() -> String {
    "<unknown>".to_owned()
}
