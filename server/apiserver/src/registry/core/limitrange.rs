//! LimitRanges.

use crate::registry::generic::strategy::Strategy;

pub(crate) struct LimitRangeStrategy;

impl Strategy for LimitRangeStrategy {
    fn default_name(&self) -> Option<String> {
        Some(uuid::Uuid::new_v4().to_string())
    }
}
