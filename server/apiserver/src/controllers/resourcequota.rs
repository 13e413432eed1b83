//! The resource quota controller: recalculates usage.

use holdfast_machinery::meta::status::Status;

use super::graph::Graph;
use crate::admission::plugin::resourcequota::calculate_usage;
use crate::meta;
use crate::registry::Registry;
use crate::storage::{Txn, codec};

/// Updates the status of a quota if its usage has changed. Returns false on a conflict.
pub(super) async fn sync(registry: &Registry, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(object) = graph.get(key) else {
        return Ok(true);
    };
    let quotas = meta::builtin("", "v1", "resourcequotas");
    // Read the quota first. A create during the recount modifies the quota, so that the write below fails.
    let Some(current) = registry.storage.get(key)? else {
        return Ok(true);
    };
    let mut quota = current.value(quotas)?;
    let status = calculate_usage(&registry.admission, &object.metadata.namespace, &quota)?;
    if quota["status"] == status {
        return Ok(true);
    }
    quota["status"] = status;
    let mut txn = Txn::default();
    txn.compare_mod_revision(key, current.revision);
    txn.put(key, codec::encode(quotas, &quota), 0);
    Ok(registry.storage.commit(txn, "").await?.is_some())
}
