//! ResourceQuotas.

use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::registry::generic::strategy::Strategy;

pub(crate) struct ResourceQuotaStrategy;

impl Strategy for ResourceQuotaStrategy {
    /// A create charges all quotas of its namespace in one transaction.
    fn shares_revisions(&self, _resource: &ApiResource) -> bool {
        true
    }
}
