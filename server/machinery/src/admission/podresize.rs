//! Checks the resize of a pod against its node.

use crate::json::Value;
use crate::resource::list::{self, Accounting};
use crate::resource::quantity::Quantity;

/// Returns the cause and the message if a node cannot run a resized pod.
pub fn check_node(pod: &Value, node: &Value) -> Result<(), (&'static str, String)> {
    let metadata = &node["metadata"];
    if let Some(os) = metadata["labels"]["kubernetes.io/os"]
        .as_str()
        .filter(|os| *os != "linux")
    {
        let name = metadata["name"].text();
        let message =
            format!("pod resize is only supported on linux nodes, node {name:?} is {os:?}");
        return Err(("UnsupportedPlatform", message));
    }
    let mut requests = list::pod_totals(pod, "requests", Accounting::Spec);
    list::add(&mut requests, &list::from_value(&pod["spec"]["overhead"]));
    let allocatable = list::from_value(&node["status"]["allocatable"]);
    let exceeded = ["cpu", "memory"].into_iter().filter_map(|name| {
        let amount = if name == "cpu" {
            Quantity::millis
        } else {
            Quantity::units
        };
        let [requested, available] =
            [&requests, &allocatable].map(|list| list.get(name).map_or(0, amount));
        (requested > available)
            .then(|| format!("{name}, requested: {requested}, allocatable: {available}"))
    });
    let exceeded: Vec<_> = exceeded.collect();
    if exceeded.is_empty() {
        return Ok(());
    }
    let message = format!(
        "node didn't have enough allocatable resources: {}",
        exceeded.join("; ")
    );
    Err(("NodeCapacity", message))
}

/// Returns the features that a kubelet must declare in order to apply an update of a pod.
pub fn required_features(old: &Value, new: &Value) -> Vec<&'static str> {
    let (old, new) = (&old["spec"], &new["spec"]);
    let mut init_containers = old["initContainers"]
        .items()
        .iter()
        .zip(new["initContainers"].items());
    let resizes_init_container = init_containers
        .any(|(old, new)| old["restartPolicy"] != "Always" && old["resources"] != new["resources"]);
    let features = [
        (
            old["resources"] != new["resources"],
            "InPlacePodLevelResourcesVerticalScaling",
        ),
        (
            resizes_init_container,
            "InPlacePodVerticalScalingInitContainers",
        ),
    ];
    features
        .into_iter()
        .filter_map(|(is_required, name)| is_required.then_some(name))
        .collect()
}
