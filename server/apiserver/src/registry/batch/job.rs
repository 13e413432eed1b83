//! Jobs.

use holdfast_machinery::json::Value;
use holdfast_machinery::scheme::defaulting;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;

/// The warning for a delete without a propagation policy.
const ORPHAN_WARNING: &str = "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to \
                         remove them or set propagationPolicy=Orphan to suppress this warning";

pub(crate) struct JobStrategy;

impl Strategy for JobStrategy {
    fn defaults_depend_on_metadata(&self) -> bool {
        true
    }

    /// The defaults of a Job derive from its UID, which the client may have omitted.
    fn prepare_for_update(
        &self,
        _registry: &Registry,
        _old: &Value,
        new: &mut Value,
        _subresource: &str,
    ) {
        defaulting::set_defaults(meta::builtin("batch", "v1", "jobs"), new);
    }

    fn orphans_by_default(&self) -> bool {
        true
    }

    fn default_propagation_warning(&self) -> Option<&'static str> {
        Some(ORPHAN_WARNING)
    }
}
