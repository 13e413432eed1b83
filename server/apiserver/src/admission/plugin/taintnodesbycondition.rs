//! TaintNodesByCondition: keeps pods off a new node until it is ready.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::meta;

const NOT_READY: &str = "node.kubernetes.io/not-ready";

pub(in crate::admission) fn admit(
    _: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    node: &mut Value,
) -> Result<(), Status> {
    let is_not_ready = |taint: &Value| taint["key"] == NOT_READY && taint["effect"] == "NoSchedule";
    if attrs.creates("", "nodes") && !node["spec"]["taints"].items().iter().any(is_not_ready) {
        meta::push(
            &mut node["spec"]["taints"],
            json!({ "key": NOT_READY, "effect": "NoSchedule" }),
        );
    }
    Ok(())
}
