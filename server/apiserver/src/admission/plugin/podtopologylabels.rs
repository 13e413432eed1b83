//! PodTopologyLabels: copies the zone and the region of a node to the pods that are bound to it.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::Operation;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;

const LABELS: [&str; 2] = [
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
];

pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    object: &mut Value,
) -> Result<(), Status> {
    if attrs.operation != Operation::Create || !attrs.is_for("", "pods") {
        return Ok(());
    }
    let name = match attrs.subresource {
        "" => object["spec"]["nodeName"].text(),
        "binding" if object["target"]["kind"] == "Node" => object["target"]["name"].text(),
        _ => "",
    };
    if name.is_empty() {
        return Ok(());
    }
    let node = chain.node(name)?;
    for label in LABELS {
        if let Some(value) = node["metadata"]["labels"].get(label) {
            object["metadata"]["labels"][label] = value.clone();
        }
    }
    Ok(())
}
