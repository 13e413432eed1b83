//! ReplicationControllers.

use crate::registry::generic::strategy::Strategy;

pub(crate) struct ReplicationControllerStrategy;

impl Strategy for ReplicationControllerStrategy {
    fn orphans_by_default(&self) -> bool {
        true
    }
}
