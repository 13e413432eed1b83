//! Secrets.

use crate::registry::generic::strategy::Strategy;

pub(crate) struct SecretStrategy;

impl Strategy for SecretStrategy {
    /// A partitioned member would not learn that a permission was revoked.
    fn requires_consistent_read(&self) -> bool {
        true
    }
}
