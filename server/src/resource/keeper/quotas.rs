//! Counts again what a quota uses.

use holdfast_machinery::meta::status::Status;

use super::graph::Graph;
use crate::resource::objects::{Change, stored};
use crate::resource::{Api, strategy};

/// Writes how much of a quota is used, if that has changed. True once that is done.
pub(super) async fn count(api: &Api, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(head) = graph.head(key) else {
        return Ok(true);
    };
    let quotas = api.kind("", "v1", "resourcequotas");
    // Read the quota first: if an object is created while we count, that changes the quota, and the write below fails.
    let Some(current) = api.registry.look(key)? else {
        return Ok(true);
    };
    let mut quota = current.value(quotas)?;
    let status = strategy::recounted(api, &head.metadata.namespace, &quota)?;
    if quota["status"] == status {
        return Ok(true);
    }
    quota["status"] = status;
    let mut change = Change::default();
    change.only_at(key, current.revision);
    change.put(key, stored::keep(quotas, &quota), 0);
    Ok(api.registry.commit(change, "").await?.is_some())
}
