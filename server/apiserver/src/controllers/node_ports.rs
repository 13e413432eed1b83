//! Repairs the keys of allocated node ports from the Services, which may have been written or deleted without them.

use std::collections::BTreeMap;

use holdfast_machinery::meta::status::Status;

use crate::meta;
use crate::registry::Registry;
use crate::registry::core::service::{Allocations, port_key, reserve_node_port};
use crate::storage::keys::NODE_PORT_PREFIX;
use crate::storage::{KeyValue, Txn, codec};

/// Reserves the ports that are in use, and releases the others. Each write compares what it was derived from.
pub(super) async fn repair(registry: &Registry) -> Result<(), Status> {
    let (storage, services) = (&registry.storage, meta::builtin("", "v1", "services"));
    let snapshot = storage.snapshot();
    let (mut owners, mut repairs, mut is_complete) = (BTreeMap::new(), Vec::new(), true);
    let visit = |record: &KeyValue| {
        let Ok(service) = codec::decode(&record.value, record.mod_revision, services) else {
            // Any port may belong to it.
            is_complete = false;
            return;
        };
        let key = String::from_utf8_lossy(&record.key);
        for port in Allocations::from_service(&service).ports {
            if let Some(other) = owners.insert(port_key(port), key.to_string()) {
                tracing::warn!(port, service = %key, other, "two Services have the same node port; change one of them");
            } else if storage.revisions(&snapshot, &port_key(port)).is_none() {
                let mut txn = Txn::default();
                txn.compare_mod_revision(&key, record.mod_revision);
                reserve_node_port(&service, port, &mut txn);
                repairs.push(txn);
            }
        }
    };
    storage
        .for_each(&snapshot, &services.key("", ""), visit)
        .await?;
    for record in storage.list_prefix(&snapshot, NODE_PORT_PREFIX)? {
        let key = String::from_utf8_lossy(&record.key);
        if is_complete && !owners.contains_key(&*key) {
            let mut txn = Txn::default();
            txn.compare_mod_revision(&key, record.mod_revision)
                .delete(&key);
            repairs.push(txn);
        }
    }
    drop(snapshot);
    for txn in repairs {
        storage.commit(txn, "").await?;
    }
    Ok(())
}
