//! Creates the built-in FlowSchemas and PriorityLevelConfigurations, and reports schemas whose level is missing.

use futures_util::future::try_join_all;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use super::endpoint_reconciler::create_or_update;
use super::garbagecollector::update_object;
use crate::meta;
use crate::registry::Registry;
use crate::registry::flowcontrol::BUILTIN;

const GROUP: &str = "flowcontrol.apiserver.k8s.io";

/// Creates the missing objects. Those that exist are left as they are.
pub(super) async fn sync(registry: &Registry) -> Result<(), Status> {
    let [schemas, levels] = ["flowschemas", "prioritylevelconfigurations"]
        .map(|plural| meta::builtin(GROUP, "v1", plural));
    let storage = &registry.storage;
    let exists = |key: String| storage.stored_size(&key) > 0;
    let missing = BUILTIN.iter().filter_map(|object| {
        let resource = if object["kind"] == schemas.kind {
            schemas
        } else {
            levels
        };
        (!exists(resource.key("", meta::field(object, "name")))).then(|| {
            let mut object = object.clone();
            object["apiVersion"] = resource.api_version().into();
            create_or_update(registry, resource, "", object, &[])
        })
    });
    try_join_all(missing).await?;

    let stored = storage
        .list_decoded(&storage.snapshot(), schemas, "")
        .collect::<Result<Vec<_>, _>>()?;
    let updates = stored.iter().filter_map(|schema| {
        let level = schema["spec"]["priorityLevelConfiguration"]["name"].text();
        let (status, reason, end) = match exists(levels.key("", level)) {
            true => ("False", "Found", "and it exists"),
            false => ("True", "NotFound", "but there is no such object"),
        };
        let message = format!(
            "This FlowSchema references the PriorityLevelConfiguration object named {level:?} {end}"
        );
        let condition =
            json!({ "type": "Dangling", "status": status, "reason": reason, "message": message });
        (!meta::has_condition(schema, &condition)).then_some(async move {
            let update =
                |schema: &mut Value| meta::set_condition(schema, condition.clone(), storage.now());
            update_object(registry, schemas, "", meta::field(schema, "name"), &update).await
        })
    });
    try_join_all(updates).await.map(drop)
}
