//! Reconciles the default RBAC roles and bindings.

use holdfast_machinery::auth::{bootstrap_policy, rbac};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::Scheme;
use holdfast_machinery::scheme::defaulting;

use super::garbagecollector;
use crate::registry::Registry;
use crate::storage::{Txn, codec};
use crate::{error, meta};

/// Creates the missing roles and bindings, and adds missing rules and subjects to the others. New objects are batched
/// into a few transactions, because one write each would make the first start several times slower.
pub(super) async fn run(registry: &Registry) -> Result<(), Status> {
    let (mut txn, mut bytes) = (Txn::default(), 0);
    for mut builtin in bootstrap_policy::builtin() {
        let resource = Scheme::builtin().find_kind(
            rbac::GROUP,
            "v1",
            builtin["kind"].as_str().unwrap_or_default(),
        );
        let resource = resource.ok_or_else(error::storage_unreadable)?;
        let (namespace, name) = (
            meta::field(&builtin, "namespace"),
            meta::field(&builtin, "name"),
        );
        let key = resource.key(namespace, name);
        if let Some(found) = registry.storage.get(&key)? {
            let old = found.decode_object(resource)?.value;
            let mut new = old.clone();
            bootstrap_policy::reconcile(&mut new, &builtin);
            if new != old {
                garbagecollector::update_object(registry, resource, namespace, name, &|stored| {
                    bootstrap_policy::reconcile(stored, &builtin)
                })
                .await?;
            }
            continue;
        }
        defaulting::set_defaults(resource, &mut builtin);
        builtin["metadata"]["uid"] = uuid::Uuid::new_v4().to_string().into();
        builtin["metadata"]["creationTimestamp"] = meta::timestamp(registry.storage.now()).into();
        let value = codec::encode(resource, &builtin);
        bytes += value.size() + 2 * key.len();
        txn.compare_mod_revision(&key, 0).put(&key, value, 0);
        if bytes > registry.storage.max_bytes / 2 {
            commit(registry, std::mem::take(&mut txn)).await?;
            bytes = 0;
        }
    }
    if bytes > 0 {
        commit(registry, txn).await?;
    }
    Ok(())
}

async fn commit(registry: &Registry, txn: Txn) -> Result<(), Status> {
    match registry.storage.commit(txn, "").await? {
        Some(_) => Ok(()),
        None => Err(meta::too_many_conflicts(
            meta::builtin(rbac::GROUP, "v1", "clusterroles"),
            "",
        )),
    }
}
