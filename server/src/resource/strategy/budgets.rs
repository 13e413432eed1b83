//! Disruption budgets. The transaction that evicts a pod also counts it in the pod's budget. So drains that run at the
//! same time never take more pods together than the budget allows.

use holdfast_machinery::json::{Map, Value, json};
use holdfast_machinery::meta::selector::labels::Labels;
use holdfast_machinery::meta::status::{About, Reason, Status};

use super::objects;
use crate::resource::objects::{Change, stored};
use crate::resource::{Api, meta};

/// How many evictions a budget may have that its controller has not seen yet.
const MOST_UNSEEN: usize = 2000;

/// Counts the eviction of a pod in its budget. Fails if the budget does not allow it now.
pub(super) fn charge(api: &Api, pod: &Value, change: &mut Change) -> Result<(), Status> {
    let phase = pod["status"]["phase"].as_str();
    let is_down = matches!(phase, Some("Pending" | "Succeeded" | "Failed"));
    if is_down || meta::is_being_deleted(pod) {
        return Ok(());
    }
    let kind = api.kind("policy", "v1", "poddisruptionbudgets");
    let namespace = meta::text(pod, "namespace");
    let is_selected = |budget: &Value| {
        let labels = Labels::of_object(&budget["spec"]["selector"]);
        labels.is_ok_and(|labels| labels.matches(pod))
    };
    let budgets = objects(api, &api.registry.reader().view(), kind, namespace)?;
    let budgets = budgets.filter(|budget| budget.as_ref().map_or(true, is_selected));
    let mut budgets: Vec<Value> = budgets.take(2).collect::<Result<_, _>>()?;
    let Some(mut budget) = budgets.pop() else {
        return Ok(());
    };
    if !budgets.is_empty() {
        let message = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
        return Err(Status::new(Reason::InternalError, message));
    }
    let number = |name: &str| budget["status"][name].as_i64().unwrap_or(0);
    let (healthy, desired) = (number("currentHealthy"), number("desiredHealthy"));
    let is_enough = desired > 0 && healthy >= desired;
    // A pod that is not ready is not among the healthy ones that the budget counts.
    if !is_ready(pod)
        && (is_enough || budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow")
    {
        return Ok(());
    }
    check(&budget, healthy, desired)?;
    let allowed = number("disruptionsAllowed") - 1;
    let now = api.registry.now();
    let status = &mut budget["status"];
    status["disruptionsAllowed"] = json!(allowed);
    status["disruptedPods"][meta::text(pod, "name")] = json!(meta::timestamp(now));
    if allowed == 0 {
        let condition = json!({
            "type": "DisruptionAllowed", "status": "False", "reason": "InsufficientPods", "message": "",
            "observedGeneration": budget["status"]["observedGeneration"],
        });
        meta::set_condition(&mut budget, condition, now);
    }
    let key = kind.key(namespace, meta::text(&budget, "name"));
    let revision = meta::text(&budget, "resourceVersion").parse().unwrap_or(0);
    change.only_at(&key, revision);
    change.put(&key, stored::keep(kind, &budget), 0);
    Ok(())
}

fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
}

/// Whether a budget allows one more disruption.
fn check(budget: &Value, healthy: i64, desired: i64) -> Result<(), Status> {
    let name = meta::text(budget, "name");
    let status = &budget["status"];
    let number = |value: &Value| value.as_i64().unwrap_or(0);
    let refused = |why: &str| {
        let message = "Cannot evict pod as it would violate the pod's disruption budget.";
        let why = format!("The disruption budget {name} {why}");
        Status::new(Reason::TooManyRequests, message).because("DisruptionBudget", why, "")
    };
    if number(&status["observedGeneration"]) < number(&budget["metadata"]["generation"]) {
        return Err(refused("is still being processed by the server.").again_after(10));
    }
    let unseen = status["disruptedPods"].as_object().map_or(0, Map::len);
    if unseen > MOST_UNSEEN {
        let about = About {
            group: "policy".to_owned(),
            kind: "poddisruptionbudget".to_owned(),
            name: name.to_owned(),
        };
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        return Err(Status::forbidden(about, why));
    }
    if number(&status["disruptionsAllowed"]) > 0 {
        return Ok(());
    }
    let conditions = status["conditions"].as_array().into_iter().flatten();
    let mut failed = conditions
        .filter(|one| one["type"] == "DisruptionAllowed" && one["reason"] == "SyncFailed")
        .filter_map(|one| one["message"].as_str());
    let why = match failed.next() {
        Some(why) => {
            format!("does not allow evicting pods currently because it failed sync: {why}")
        }
        None if healthy <= desired => {
            format!("needs {desired} healthy pods and has {healthy} currently")
        }
        None => "does not allow evicting pods currently".to_owned(),
    };
    Err(refused(&why))
}
