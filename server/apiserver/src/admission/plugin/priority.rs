//! Priority: resolves the priority class of a pod.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Admission;
use crate::meta;

/// Sets the priority and the preemption policy of a new pod.
pub(crate) fn admit(admission: &Admission, name: &str, pod: &mut Value) -> Result<(), Status> {
    let class = priority_class(admission, name, pod["spec"]["priorityClassName"].as_str())?;
    let spec = &mut pod["spec"];
    if let Some(class) = &class {
        spec["priorityClassName"] = class["metadata"]["name"].clone();
    }
    let class = class.unwrap_or_default();
    spec["priority"] = json!(class["value"].as_i64().unwrap_or(0));
    if spec["preemptionPolicy"].is_null() {
        let policy = class["preemptionPolicy"].as_str();
        spec["preemptionPolicy"] = json!(policy.unwrap_or("PreemptLowerPriority"));
    }
    Ok(())
}

/// Returns the priority class that a pod names, or else the default class, if there is one.
fn priority_class(
    admission: &Admission,
    pod: &str,
    name: Option<&str>,
) -> Result<Option<Value>, Status> {
    let classes = meta::builtin("scheduling.k8s.io", "v1", "priorityclasses");
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        let all = admission
            .storage
            .list_decoded(&admission.storage.snapshot(), classes, "")?;
        let mut all: Vec<Value> = all.collect::<Result<_, _>>()?;
        all.retain(|class| class["globalDefault"] == true);
        // Only a race can produce several defaults. As in upstream, the lowest one wins.
        return Ok(all.into_iter().min_by_key(|class| class["value"].as_i64()));
    };
    let found = admission.storage.get(&classes.key("", name))?;
    let found = found.ok_or_else(|| {
        let object_ref = meta::object_ref(meta::builtin("", "v1", "pods"), pod);
        let message = format!("no PriorityClass with name {name} was found");
        Status::forbidden(object_ref, &message)
    })?;
    found.value(classes).map(Some)
}
