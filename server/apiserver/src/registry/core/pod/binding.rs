//! The `pods/binding` subresource, which assigns a pod to a node.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ObjectRef, Reason, Status};
use http::StatusCode;

use super::success_response;
use crate::admission::Chain;
use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::create::ensure_namespace;
use crate::registry::generic::mutation::Mutation;
use crate::request::Request;
use crate::request::path::Target;
use crate::response::RestResponse;
use crate::storage::codec::Object;

const NAME_MISMATCH: &str = "name in URL does not match name in Binding object";

impl Registry {
    /// Assigns an unscheduled pod to a node. The Binding names the pod, and so may the path.
    pub(crate) async fn bind(&self, request: &Request) -> Result<RestResponse, Status> {
        let mut binding = request.decode_body_as(("", "v1", "Binding"))?;
        ensure_namespace(&request.resource, &request.target.namespace, &mut binding)?;
        let name = meta::field(&binding, "name").to_owned();
        if !["", &name].contains(&request.target.name.as_str()) {
            return Err(Status::bad_request(NAME_MISMATCH));
        }
        check_target(&binding)?;
        let pod = Request {
            resource: meta::builtin("", "v1", "pods").clone(),
            target: Target {
                name: name.clone(),
                subresource: "binding".to_owned(),
                ..request.target.clone()
            },
            ..request.clone()
        };
        self.write(&pod, Mutation::Bind(request, &binding)).await?;
        Ok(success_response(StatusCode::CREATED))
    }
}

fn check_target(binding: &Value) -> Result<(), Status> {
    let target = &binding["target"];
    if target["name"].text().is_empty() || !matches!(target["kind"].text(), "" | "Node") {
        // Upstream uses this status code too.
        return Err(Status::new(
            Reason::Unknown,
            "a pod can only be bound to a Node, by its name",
        ));
    }
    Ok(())
}

/// Admits a Binding, and returns the pod with it applied.
pub(crate) async fn plan(
    chain: &mut Chain<'_>,
    binding: &Value,
    old: &Object,
    now: i64,
) -> Result<Object, Status> {
    let binding = chain
        .admit_body(meta::builtin("", "v1", "bindings"), binding.clone())
        .await?;
    check_target(&binding)?;
    if meta::field(&binding, "name") != meta::field(&old.value, "name") {
        return Err(Status::bad_request(NAME_MISMATCH));
    }
    check_unbound(&old.value, meta::field(&old.value, "name"))?;
    let mut new = old.clone();
    let pod = &mut new.value;
    pod["spec"]["nodeName"] = binding["target"]["name"].clone();
    // The client may specify the UID and the resourceVersion as preconditions.
    for field in ["uid", "resourceVersion"] {
        let sent = meta::field(&binding, field);
        if !sent.is_empty() {
            pod["metadata"][field] = json!(sent);
        }
    }
    for field in ["annotations", "labels"] {
        let added = binding["metadata"][field].as_object();
        for (name, value) in added.into_iter().flatten() {
            pod["metadata"][field][name] = value.clone();
        }
    }
    if let Some(status) = pod["status"].as_object_mut() {
        status.remove("nominatedNodeName");
    }
    meta::set_condition(
        pod,
        json!({ "type": "PodScheduled", "status": "True" }),
        now,
    );
    Ok(new)
}

/// Checks that a pod may be bound.
fn check_unbound(pod: &Value, name: &str) -> Result<(), Status> {
    let existing = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let gates = pod["spec"]["schedulingGates"].as_array();
    let message = if meta::is_terminating(pod) {
        format!("pod {name} is being deleted, cannot be assigned to a host")
    } else if !existing.is_empty() {
        format!("pod {name} is already assigned to node {existing:?}")
    } else if gates.is_some_and(|gates| !gates.is_empty()) {
        format!("pod {name} has non-empty .spec.schedulingGates")
    } else {
        return Ok(());
    };
    let object_ref = ObjectRef {
        group: String::new(),
        kind: "pods/binding".to_owned(),
        name: name.to_owned(),
    };
    Err(Status::conflict(object_ref, &message))
}
