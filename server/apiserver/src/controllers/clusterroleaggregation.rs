//! Fills in the rules of ClusterRoles that have an `aggregationRule`.

use holdfast_machinery::auth::{bootstrap_policy, rbac};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::garbagecollector;
use crate::registry::Registry;
use crate::storage::codec::StoredObject;
use crate::{error, meta};

/// Updates the rules of all aggregated ClusterRoles. Returns false if it must be retried.
pub(super) async fn sync(registry: &Registry) -> Result<bool, Status> {
    let resource = meta::builtin(rbac::GROUP, "v1", "clusterroles");
    let records = registry
        .storage
        .list_prefix(&registry.storage.snapshot(), &resource.key("", ""))?;
    // There may be thousands of roles, and this thread also serves clients.
    let compare = tokio::task::spawn_blocking(move || {
        let all = records.iter().filter_map(|record| {
            StoredObject::from(record.clone())
                .decode_object(resource)
                .ok()
        });
        let all: Vec<Value> = all.map(|role| role.value).collect();
        (bootstrap_policy::aggregate(&all), all)
    });
    let (changed, all) = compare.await.map_err(|_| error::storage_unreadable())?;
    let mut is_done = true;
    for (index, rules) in changed {
        let seen = &all[index];
        let mutation = |role: &mut Value| {
            // If the role has changed since, its event triggers this task again.
            if role["metadata"]["resourceVersion"] == seen["metadata"]["resourceVersion"] {
                role["rules"] = rules.clone();
                role.as_object_mut()
                    .into_iter()
                    .for_each(|fields| fields.retain(|_, field| !field.is_null()));
            }
        };
        is_done &= garbagecollector::update_object(
            registry,
            resource,
            "",
            meta::field(seen, "name"),
            &mutation,
        )
        .await?;
    }
    Ok(is_done)
}
