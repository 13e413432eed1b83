//! The `pods/eviction` subresource. The transaction that evicts a pod also charges its PodDisruptionBudget, so
//! concurrent drains never evict more pods than the budget allows.

use holdfast_machinery::json::{Map, Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::selector::labels::LabelSelector;
use http::StatusCode;

use super::success_response;
use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::create::ensure_namespace;
use crate::registry::generic::delete::{DeleteOptions, IGNORE_READ_ERRORS};
use crate::registry::generic::mutation::Mutation;
use crate::request::Request;
use crate::response::RestResponse;
use crate::storage::list::TimeSlice;
use crate::storage::{Txn, codec};

impl Registry {
    /// Deletes a pod, if its PodDisruptionBudget allows it.
    pub(crate) async fn evict(&self, request: &Request) -> Result<RestResponse, Status> {
        let mut eviction = request.decode_body_as(("policy", "v1", "Eviction"))?;
        ensure_namespace(&request.resource, &request.target.namespace, &mut eviction)?;
        // The transaction compares only the budgets that this member knows, so it must know all of them.
        self.storage.read_barrier().await?;
        let is_dry_run =
            request.is_dry_run() || !eviction["deleteOptions"]["dryRun"].items().is_empty();
        let eviction = self
            .admission
            .admit_subresource(request, ApiResource::eviction(), eviction, is_dry_run)
            .await?;
        if meta::field(&eviction, "name") != request.target.name {
            return Err(Status::bad_request(
                "name in URL does not match name in Eviction object",
            ));
        }
        check_delete_options(request, &eviction["deleteOptions"])?;
        let mut delete_options = DeleteOptions::parse(&eviction["deleteOptions"], &request.query)?;
        delete_options.is_dry_run |= is_dry_run;
        (delete_options.is_eviction, delete_options.skips_admission) = (true, true);
        self.write(request, Mutation::Delete(&delete_options))
            .await?;
        Ok(success_response(StatusCode::CREATED))
    }
}

fn check_delete_options(request: &Request, options: &Value) -> Result<(), Status> {
    if options[IGNORE_READ_ERRORS] == true || request.query.is_true(IGNORE_READ_ERRORS) {
        let error = FieldError::new(
            IGNORE_READ_ERRORS,
            ErrorType::Invalid,
            "can not be set for pod eviction, try after removing the option",
        );
        return Err(meta::invalid(
            ApiResource::eviction(),
            &request.target.name,
            &[error.with_value(true)],
        ));
    }
    if request.is_dry_run() && options["dryRun"].items().iter().any(|value| value != "All") {
        return Err(Status::bad_request(
            "Non-matching dry-run options in request and content",
        ));
    }
    Ok(())
}

/// The maximum number of evictions in a budget that its controller has not observed yet.
const MAX_DISRUPTED_PODS: usize = 2000;

/// Charges the eviction of a pod to its budget. Fails if the budget does not allow it.
pub(crate) async fn charge_disruption_budget(
    registry: &Registry,
    pod: &Value,
    txn: &mut Txn,
) -> Result<(), Status> {
    let phase = pod["status"]["phase"].as_str();
    let is_not_running = matches!(phase, Some("Pending" | "Succeeded" | "Failed"));
    if is_not_running || meta::is_terminating(pod) {
        return Ok(());
    }
    let resource = meta::builtin("policy", "v1", "poddisruptionbudgets");
    let namespace = meta::field(pod, "namespace");
    let is_selected = |budget: &Value| {
        let labels = LabelSelector::from_value(&budget["spec"]["selector"]);
        labels.is_ok_and(|labels| labels.matches(pod))
    };
    let (storage, mut budgets, mut slice) = (&registry.storage, Vec::new(), TimeSlice::start());
    for budget in storage.list_decoded(&storage.snapshot(), resource, namespace) {
        budgets.extend(Some(budget?).filter(is_selected));
        if budgets.len() == 2 {
            break;
        }
        slice.yield_if_used().await;
    }
    let Some(mut budget) = budgets.pop() else {
        return Ok(());
    };
    if !budgets.is_empty() {
        let message = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
        return Err(Status::new(Reason::InternalError, message));
    }
    let number = |name: &str| budget["status"][name].as_i64().unwrap_or(0);
    let (healthy, desired) = (number("currentHealthy"), number("desiredHealthy"));
    let has_enough_healthy = desired > 0 && healthy >= desired;
    // The budget does not count a pod that is not ready as healthy.
    if !is_ready(pod)
        && (has_enough_healthy || budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow")
    {
        return Ok(());
    }
    check_disruption_allowed(&budget, healthy, desired)?;
    let allowed = number("disruptionsAllowed") - 1;
    let now = registry.storage.now();
    let status = &mut budget["status"];
    status["disruptionsAllowed"] = json!(allowed);
    status["disruptedPods"][meta::field(pod, "name")] = json!(meta::timestamp(now));
    if allowed == 0 {
        let condition = json!({
            "type": "DisruptionAllowed", "status": "False", "reason": "InsufficientPods", "message": "",
            "observedGeneration": budget["status"]["observedGeneration"],
        });
        meta::set_condition(&mut budget, condition, now);
    }
    let key = resource.key(namespace, meta::field(&budget, "name"));
    let revision = meta::field(&budget, "resourceVersion").parse().unwrap_or(0);
    txn.compare_mod_revision(&key, revision);
    txn.put(&key, codec::encode(resource, &budget), 0);
    Ok(())
}

fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|item| item["type"] == "Ready" && item["status"] == "True")
}

/// Checks that a budget allows one more disruption.
fn check_disruption_allowed(budget: &Value, healthy: i64, desired: i64) -> Result<(), Status> {
    let name = meta::field(budget, "name");
    let status = &budget["status"];
    let number = |value: &Value| value.as_i64().unwrap_or(0);
    let violation = |cause: &str| {
        let message = "Cannot evict pod as it would violate the pod's disruption budget.";
        let cause = format!("The disruption budget {name} {cause}");
        Status::new(Reason::TooManyRequests, message).with_cause("DisruptionBudget", cause, "")
    };
    if number(&status["observedGeneration"]) < number(&budget["metadata"]["generation"]) {
        return Err(violation("is still being processed by the server.").with_retry_after(10));
    }
    let disrupted = status["disruptedPods"].as_object().map_or(0, Map::len);
    if disrupted > MAX_DISRUPTED_PODS {
        let object_ref = ObjectRef {
            group: "policy".to_owned(),
            kind: "poddisruptionbudget".to_owned(),
            name: name.to_owned(),
        };
        let message =
            "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        return Err(Status::forbidden(object_ref, message));
    }
    if number(&status["disruptionsAllowed"]) > 0 {
        return Ok(());
    }
    let conditions = status["conditions"].as_array().into_iter().flatten();
    let mut failed = conditions
        .filter(|item| item["type"] == "DisruptionAllowed" && item["reason"] == "SyncFailed")
        .filter_map(|item| item["message"].as_str());
    let message = match failed.next() {
        Some(message) => {
            format!("does not allow evicting pods currently because it failed sync: {message}")
        }
        None if healthy <= desired => {
            format!("needs {desired} healthy pods and has {healthy} currently")
        }
        None => "does not allow evicting pods currently".to_owned(),
    };
    Err(violation(&message))
}
