//! Injects faults around a resource request. Those of watches are in `registry::generic::watch`.

use std::sync::Arc;

use holdfast_machinery::meta::status::{Reason, Status};

use super::Handler;
use crate::faults::{Fault, FaultInjector};
use crate::request::Request;
use crate::response::RestResponse;
use crate::storage::Txn;

impl Handler {
    /// Executes a request that is subject to faults.
    pub(super) async fn handle_with_faults(
        self: &Arc<Self>,
        request: &mut Request,
        faults: &FaultInjector,
    ) -> Result<RestResponse, Status> {
        let resource = request.resource.clone();
        let is_write = !matches!(request.verb, "get" | "list") && !request.is_dry_run();
        let allows_stale = request.verb == "list"
            && request.query.get("resourceVersion") == "0"
            && request.query.get("continue").is_empty();
        let mut injected = None;
        if allows_stale && let Some(staleness) = faults.staleness(&resource) {
            let snapshot = self.storage.snapshot();
            let revision = (snapshot.revision - staleness).max(snapshot.compact_revision);
            let query = &mut request.query;
            query.set("resourceVersion", revision.max(1).to_string());
            query.set("resourceVersionMatch", "Exact".to_owned());
            injected = Some(Fault::StaleList);
        }
        if is_write
            && matches!(request.verb, "update" | "patch")
            && faults.decide(Fault::Conflict, &resource).is_some()
        {
            self.rewrite(&request.key()).await?;
            injected = Some(Fault::Conflict);
        }
        let mut result = self.handle_with_current_crd(request).await;
        if is_write && result.is_ok() && faults.decide(Fault::LostResponse, &resource).is_some() {
            let message = format!("Timeout: {}", faults.describe(Fault::LostResponse));
            return Err(Status::new(Reason::Timeout, message));
        }
        match (injected, &mut result) {
            (Some(fault), Ok(response)) => response.warnings.push(faults.describe(fault)),
            (Some(fault), Err(error)) => error.message += &format!("; {}", faults.describe(fault)),
            (None, _) => {}
        }
        result
    }

    /// Gives an object a new resourceVersion. A real conflict comes with a watch event, and controllers rely on that.
    async fn rewrite(&self, key: &str) -> Result<(), Status> {
        if let Some(stored) = self.storage.get(key)? {
            let mut txn = Txn::default();
            txn.compare_mod_revision(key, stored.revision).put(
                key,
                stored.encoded.clone(),
                stored.lease,
            );
            self.storage.commit(txn, "fault injection").await?;
        }
        Ok(())
    }
}
