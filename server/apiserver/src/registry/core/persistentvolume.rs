//! PersistentVolumes. The server records when their phase changes.

use holdfast_machinery::json::Value;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;

pub(crate) struct PersistentVolumeStrategy;

impl Strategy for PersistentVolumeStrategy {
    fn prepare_for_update(
        &self,
        registry: &Registry,
        old: &Value,
        new: &mut Value,
        subresource: &str,
    ) {
        const TIME: &str = "lastPhaseTransitionTime";
        let (before, status) = (&old["status"], &mut new["status"]);
        if subresource != "status" || (!status[TIME].is_null() && status[TIME] != before[TIME]) {
            return;
        }
        if status["phase"] != before["phase"] {
            status[TIME] = meta::timestamp(registry.storage.now()).into();
        } else if !before[TIME].is_null() {
            status[TIME] = before[TIME].clone();
        }
    }
}
