//! Priority: resolves the priority class of a pod.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::meta;

const CLASSES: (&str, &str) = ("scheduling.k8s.io", "priorityclasses");

/// Sets the priority and the preemption policy of a new pod.
pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &mut Value,
) -> Result<(), Status> {
    if !attrs.creates("", "pods") {
        return Ok(());
    }
    let class = match pod["spec"]["priorityClassName"].text() {
        "" => default_class(chain)?,
        name => match chain.get(CLASSES, "", name)? {
            Value::Null => {
                return Err(
                    attrs.forbidden(pod, &format!("no PriorityClass with name {name} was found"))
                );
            }
            class => class,
        },
    };
    if let Some(name) = class["metadata"].get("name") {
        pod["spec"]["priorityClassName"] = name.clone();
    }
    let priority = json!(class["value"].as_i64().unwrap_or(0));
    let policy = json!(
        class["preemptionPolicy"]
            .as_str()
            .unwrap_or("PreemptLowerPriority")
    );
    for (field, value, what) in [
        ("priority", priority, "integer value of priority"),
        (
            "preemptionPolicy",
            policy,
            "string value of PreemptionPolicy",
        ),
    ] {
        if let Some(sent) = pod["spec"].get(field).filter(|sent| **sent != value) {
            let message = format!(
                "the {what} ({sent}) must not be provided in pod spec; priority admission controller computed {value} from the given PriorityClass name"
            );
            return Err(attrs.forbidden(pod, &message.replace('"', "")));
        }
        pod["spec"][field] = value;
    }
    Ok(())
}

/// Allows only one default class.
pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    class: &Value,
) -> Result<(), Status> {
    if !attrs.is_for(CLASSES.0, CLASSES.1) || class["globalDefault"] != true {
        return Ok(());
    }
    let default = default_class(chain)?;
    match meta::field(&default, "name") {
        name if name.is_empty() || name == attrs.name => Ok(()),
        name => Err(attrs.forbidden(
            class,
            &format!(
                "PriorityClass {name} is already marked as default. Only one default can exist"
            ),
        )),
    }
}

/// Returns the default class, or null. Only a race can produce several. As in upstream, the lowest one wins.
fn default_class(chain: &Chain<'_>) -> Result<Value, Status> {
    let defaults = chain
        .list(CLASSES, "")?
        .into_iter()
        .filter(|class| class["globalDefault"] == true);
    Ok(defaults
        .min_by_key(|class| class["value"].as_i64())
        .unwrap_or_default())
}
