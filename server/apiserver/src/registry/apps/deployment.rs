//! Deployments.

use holdfast_machinery::json::Value;

use crate::registry::generic::strategy::Strategy;

pub(crate) struct DeploymentStrategy;

impl Strategy for DeploymentStrategy {
    fn increments_generation(&self, old: &Value, new: &Value) -> bool {
        old["metadata"]["annotations"] != new["metadata"]["annotations"]
    }
}
