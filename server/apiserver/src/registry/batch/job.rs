//! Jobs.

use crate::registry::generic::strategy::Strategy;

/// The warning for a delete without a propagation policy.
const ORPHAN_WARNING: &str = "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to \
                         remove them or set propagationPolicy=Orphan to suppress this warning";

pub(crate) struct JobStrategy;

impl Strategy for JobStrategy {
    fn orphans_by_default(&self) -> bool {
        true
    }

    fn default_propagation_warning(&self) -> Option<&'static str> {
        Some(ORPHAN_WARNING)
    }
}
