//! Cells for pods: readiness, status and restarts.

use std::collections::{HashMap, HashSet};

use super::accessors::{as_int, as_str, condition, has_condition, is_true, items};
use super::duration;
use super::expression::Call;
use crate::json::Value;

/// A summary of the states of a pod's containers.
struct Summary {
    status: String,
    ready: usize,
    total: usize,
    restarts: i64,
    /// The time of the most recent container restart, in Unix seconds.
    last_restart: Option<i64>,
}

/// Returns ready and total containers, such as `1/2`.
pub(super) fn ready(call: &Call<'_>) -> Option<Value> {
    let summary = Summary::new(call.object());
    Some(format!("{}/{}", summary.ready, summary.total).into())
}

/// Returns a status such as `Running`, `CrashLoopBackOff` or `Init:0/1`.
pub(super) fn status(call: &Call<'_>) -> Option<Value> {
    Some(Summary::new(call.object()).status.into())
}

/// Returns restarts such as `0` or `3 (5m ago)`.
pub(super) fn restarts(call: &Call<'_>) -> Option<Value> {
    let summary = Summary::new(call.object());
    let restarts = summary.restarts;
    Some(match summary.last_restart {
        Some(last) if restarts != 0 => {
            let ago = duration::human_duration(call.context.now.saturating_sub(last));
            format!("{restarts} ({ago} ago)").into()
        }
        _ => restarts.to_string().into(),
    })
}

/// Returns passed and total readiness gates, such as `1/2`.
pub(super) fn gates(call: &Call<'_>) -> Option<Value> {
    let pod = call.object();
    let gates = items(&pod["spec"]["readinessGates"]);
    if gates.is_empty() {
        return None;
    }
    // The first condition of a type wins.
    let mut conditions = HashMap::new();
    for condition in items(&pod["status"]["conditions"]) {
        let is_true = as_str(&condition["status"]) == "True";
        conditions
            .entry(as_str(&condition["type"]))
            .or_insert(is_true);
    }
    let is_passed = |gate: &&Value| conditions.get(as_str(&gate["conditionType"])) == Some(&true);
    let passed = gates.iter().filter(is_passed).count();
    Some(format!("{passed}/{}", gates.len()).into())
}

/// Returns the scheduling policy of a PodGroup.
pub(super) fn group_policy(call: &Call<'_>) -> Option<Value> {
    let is_gang = call.arg(0).get("gang").is_some_and(|gang| !gang.is_null());
    Some(if is_gang { "Gang" } else { "Basic" }.into())
}

/// Returns the scheduling status of a PodGroup.
pub(super) fn group_status(call: &Call<'_>) -> Option<Value> {
    let conditions = call.arg(0);
    if let Some(target) = condition(conditions, "DisruptionTarget") {
        return Some(target["reason"].clone());
    }
    let status = match condition(conditions, "PodGroupInitiallyScheduled") {
        None => "Pending",
        Some(condition) if as_str(&condition["status"]) == "True" => "Scheduled",
        Some(_) => "Unschedulable",
    };
    Some(status.into())
}

impl Summary {
    fn new(pod: &Value) -> Self {
        let (spec, status) = (&pod["spec"], &pod["status"]);
        let sidecars: HashSet<&str> = items(&spec["initContainers"])
            .iter()
            .filter(|container| as_str(&container["restartPolicy"]) == "Always")
            .map(|container| as_str(&container["name"]))
            .collect();
        let mut summary = Self {
            status: as_str(&status["phase"]).to_owned(),
            ready: 0,
            total: items(&spec["containers"]).len() + sidecars.len(),
            restarts: 0,
            last_restart: None,
        };
        if !as_str(&status["reason"]).is_empty() {
            as_str(&status["reason"]).clone_into(&mut summary.status);
        }
        let is_gated = |condition: &Value| {
            as_str(&condition["type"]) == "PodScheduled"
                && as_str(&condition["reason"]) == "SchedulingGated"
        };
        if items(&status["conditions"]).iter().any(is_gated) {
            "SchedulingGated".clone_into(&mut summary.status);
        }
        let is_initializing = summary.count_init_containers(pod, &sidecars);
        if !is_initializing || has_condition(&status["conditions"], "Initialized") {
            summary.count_containers(status, &sidecars);
        }
        if !pod["metadata"]["deletionTimestamp"].is_null() {
            if as_str(&status["reason"]) == "NodeLost" {
                "Unknown".clone_into(&mut summary.status);
            } else if !matches!(as_str(&status["phase"]), "Succeeded" | "Failed") {
                "Terminating".clone_into(&mut summary.status);
            }
        }
        summary
    }

    /// Scans init containers up to the first unfinished one. Returns whether there is one.
    fn count_init_containers(&mut self, pod: &Value, sidecars: &HashSet<&str>) -> bool {
        let all = items(&pod["spec"]["initContainers"]).len();
        let statuses = items(&pod["status"]["initContainerStatuses"]);
        for (index, container) in statuses.iter().enumerate() {
            self.count_restarts(container);
            let state = &container["state"];
            let (terminated, waiting) = (&state["terminated"], as_str(&state["waiting"]["reason"]));
            if terminated.is_object() && as_int(&terminated["exitCode"]) == 0 {
                continue;
            }
            let is_sidecar = sidecars.contains(as_str(&container["name"]));
            if is_sidecar && is_true(&container["started"]) {
                self.ready += usize::from(is_true(&container["ready"]));
                continue;
            }
            self.status = if terminated.is_object() {
                format!("Init:{}", termination_reason(terminated))
            } else if !matches!(waiting, "" | "PodInitializing") {
                format!("Init:{waiting}")
            } else {
                format!("Init:{index}/{all}")
            };
            return true;
        }
        false
    }

    /// Scans the regular containers. Restarts of init containers no longer count, except for sidecars, which keep
    /// running.
    fn count_containers(&mut self, status: &Value, sidecars: &HashSet<&str>) {
        (self.restarts, self.last_restart) = (0, None);
        for container in items(&status["initContainerStatuses"]) {
            if sidecars.contains(as_str(&container["name"])) {
                self.count_restarts(container);
            }
        }
        let mut is_any_running = false;
        let mut failure = None;
        // Iterate in reverse so that the first container with a reason wins.
        for container in items(&status["containerStatuses"]).iter().rev() {
            self.count_restarts(container);
            let state = &container["state"];
            let (terminated, waiting) = (&state["terminated"], as_str(&state["waiting"]["reason"]));
            if !waiting.is_empty() {
                waiting.clone_into(&mut self.status);
            } else if terminated.is_object() {
                self.status = termination_reason(terminated);
                if as_int(&terminated["exitCode"]) != 0 {
                    failure = Some(self.status.clone());
                }
            } else if is_true(&container["ready"]) && state["running"].is_object() {
                is_any_running = true;
                self.ready += 1;
            }
        }
        // A pod is not completed if only some of its containers are.
        if self.status == "Completed" {
            if is_any_running && has_condition(&status["conditions"], "Ready") {
                "Running".clone_into(&mut self.status);
            } else if let Some(failure) = failure {
                self.status = failure;
            } else if is_any_running {
                "NotReady".clone_into(&mut self.status);
            }
        }
    }

    fn count_restarts(&mut self, container: &Value) {
        self.restarts = self
            .restarts
            .saturating_add(as_int(&container["restartCount"]));
        let terminated = &container["lastState"]["terminated"]["finishedAt"];
        self.last_restart = self
            .last_restart
            .max(duration::parse_timestamp(as_str(terminated)));
    }
}

/// Returns a terminated container's reason, or else its signal or exit code.
fn termination_reason(terminated: &Value) -> String {
    match (as_str(&terminated["reason"]), as_int(&terminated["signal"])) {
        ("", 0) => format!("ExitCode:{}", as_int(&terminated["exitCode"])),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}
