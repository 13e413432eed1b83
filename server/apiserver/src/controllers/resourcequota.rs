//! The resource quota controller: recalculates usage.

use holdfast_machinery::meta::status::Status;

use super::graph::Graph;
use crate::admission::plugin::resourcequota::calculate_usage;
use crate::registry::Registry;
use crate::storage::{Txn, codec};
use crate::{error, meta};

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
    // The namespace may hold gigabytes, and this thread also serves clients.
    let (storage, resource_set) = (registry.storage.clone(), registry.resource_sets.current());
    let (namespace, counted) = (object.metadata.namespace.clone(), quota.clone());
    let status = tokio::task::spawn_blocking(move || {
        calculate_usage(&storage, &resource_set, &namespace, &counted)
    });
    let status = status.await.map_err(|_| error::storage_unreadable())??;
    if quota["status"] == status {
        return Ok(true);
    }
    quota["status"] = status;
    let mut txn = Txn::default();
    txn.compare_mod_revision(key, current.revision);
    txn.put(key, codec::encode(quotas, &quota), 0);
    Ok(registry.storage.commit(txn, "").await?.is_some())
}
