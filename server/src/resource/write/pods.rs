//! Subresources that act on a pod when a client creates them: `binding` chooses its node, `eviction` deletes it.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{About, Reason, Status};
use http::StatusCode;

use super::Edit;
use super::create::check_place;
use super::delete::Deletion;
use crate::resource::reply::Reply;
use crate::resource::request::Request;
use crate::resource::request::path::Target;
use crate::resource::{Api, meta};

impl Api {
    /// Chooses the node of a pod, which has none yet. The binding names the pod; so may the path.
    pub(crate) async fn bind(&self, request: &Request) -> Result<Reply, Status> {
        let mut binding = request.other(("", "v1", "Binding"))?;
        check_place(&request.kind, &request.target.namespace, &mut binding)?;
        let name = meta::text(&binding, "name").to_owned();
        if !["", &name].contains(&request.target.name.as_str()) {
            return Err(Status::bad_request(
                "name in URL does not match name in Binding object",
            ));
        }
        let target = &binding["target"];
        let node = target["name"].as_str().unwrap_or_default().to_owned();
        let kind = target["kind"].as_str().unwrap_or_default();
        if node.is_empty() || !matches!(kind, "" | "Node") {
            // The code is upstream's.
            return Err(Status::new(
                Reason::Unknown,
                "a pod can only be bound to a Node, by its name",
            ));
        }
        let now = request.wish.now;
        let edit = |pod: &mut Value| -> Result<(), Status> {
            check_unbound(pod, &name)?;
            pod["spec"]["nodeName"] = json!(node);
            // The client may say which pod it means, and which version of it.
            for field in ["uid", "resourceVersion"] {
                let said = meta::text(&binding, field);
                if !said.is_empty() {
                    pod["metadata"][field] = json!(said);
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
            let scheduled = json!({ "type": "PodScheduled", "status": "True" });
            meta::set_condition(pod, scheduled, now);
            Ok(())
        };
        let pod = Request {
            kind: self.kind("", "v1", "pods").clone(),
            target: Target {
                name: name.clone(),
                subresource: "binding".to_owned(),
                ..request.target.clone()
            },
            ..request.clone()
        };
        self.write(&pod, Edit::Bind(&edit)).await?;
        Ok(done(StatusCode::CREATED))
    }

    /// Deletes a pod, if its disruption budget allows that.
    pub(crate) async fn evict(&self, request: &Request) -> Result<Reply, Status> {
        let eviction = request.other(("policy", "v1", "Eviction"))?;
        if meta::text(&eviction, "name") != request.target.name {
            return Err(Status::bad_request(
                "name in URL does not match name in Eviction object",
            ));
        }
        let mut deletion = Deletion::of(&eviction["deleteOptions"], &request.query)?;
        deletion.is_dry |= request.is_dry_run();
        deletion.is_eviction = true;
        // The transaction compares only the budgets that this member knows, so it must know all of them.
        self.registry.barrier().await?;
        self.write(request, Edit::Delete(&deletion)).await?;
        Ok(done(StatusCode::CREATED))
    }
}

/// Checks that a pod may be given a node.
fn check_unbound(pod: &Value, name: &str) -> Result<(), Status> {
    let held = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let gates = pod["spec"]["schedulingGates"].as_array();
    let why = if meta::is_being_deleted(pod) {
        format!("pod {name} is being deleted, cannot be assigned to a host")
    } else if !held.is_empty() {
        format!("pod {name} is already assigned to node {held:?}")
    } else if gates.is_some_and(|gates| !gates.is_empty()) {
        format!("pod {name} has non-empty .spec.schedulingGates")
    } else {
        return Ok(());
    };
    let about = About {
        group: String::new(),
        kind: "pods/binding".to_owned(),
        name: name.to_owned(),
    };
    Err(Status::conflict(about, &why))
}

fn done(code: StatusCode) -> Reply {
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": code.as_u16(),
    });
    Reply::value(code, &status)
}
