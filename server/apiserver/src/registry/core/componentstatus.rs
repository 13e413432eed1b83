//! ComponentStatuses.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use http::StatusCode;

use crate::registry::Registry;
use crate::request::Request;
use crate::response::{List, RestResponse};

impl Registry {
    /// Gets or lists ComponentStatuses, which are not stored. Of upstream's components, only etcd exists here.
    pub(crate) async fn component_statuses(
        &self,
        request: &Request,
    ) -> Result<RestResponse, Status> {
        let is_healthy = self.storage.has_leader();
        let (status, message) = if is_healthy {
            ("True", "ok")
        } else {
            ("False", "the cluster has no leader")
        };
        let etcd = json!({
            "kind": request.resource.kind,
            "apiVersion": request.resource.api_version(),
            "metadata": { "name": "etcd-0" },
            "conditions": [{ "type": "Healthy", "status": status, "message": message }],
        });
        if request.target.name.is_empty() {
            let selector = request.selector()?;
            let list = List {
                resource: &request.resource,
                revision: self.storage.snapshot().revision,
                token: None,
                remaining: None,
            };
            let found: Vec<Value> = [etcd]
                .into_iter()
                .filter(|item| selector.matches(item))
                .collect();
            return Ok(list.decoded_response(&found, &request.output));
        }
        if request.target.name != "etcd-0" {
            return Err(Status::not_found(request.object_ref()));
        }
        let code = StatusCode::OK;
        Ok(RestResponse::object(
            code,
            &request.resource,
            &etcd,
            &request.output,
        ))
    }
}
