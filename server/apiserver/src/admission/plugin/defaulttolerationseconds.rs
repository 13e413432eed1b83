//! DefaultTolerationSeconds: adds tolerations for the `not-ready` and `unreachable` taints.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;

/// Adds the tolerations that let a pod stay on an unhealthy node for five minutes.
pub(in crate::admission) fn admit(
    _: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &mut Value,
) -> Result<(), Status> {
    if !attrs.creates("", "pods") && !attrs.updates("", "pods", "") {
        return Ok(());
    }
    let spec = &mut pod["spec"];
    let mut tolerations = spec["tolerations"].as_array().cloned().unwrap_or_default();
    for key in [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
    ] {
        let exists = tolerations.iter().any(|item| {
            (item["key"] == key || item["key"].is_null())
                && matches!(item["effect"].as_str(), None | Some("NoExecute"))
        });
        if !exists {
            tolerations.push(json!({
                "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300,
            }));
        }
    }
    spec["tolerations"] = json!(tolerations);
    Ok(())
}
