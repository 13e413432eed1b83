//! The `scale` subresource: the replica count, in the same form for every resource.

use holdfast_machinery::admission::{Attributes, Operation};
use holdfast_machinery::apiextensions::Scale;
use holdfast_machinery::fieldmanager;
use holdfast_machinery::json::{Map, Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::selector::labels::LabelSelector;

use super::mutation::{DecodedBody, Mutation};
use crate::admission::Chain;
use crate::meta;
use crate::registry::Registry;
use crate::request::Request;
use crate::response::RestResponse;
use crate::storage::codec::Object;

pub(crate) const SCALE: (&str, &str, &str) = ("autoscaling", "v1", "Scale");

/// Represents the replica count of a custom resource that has none, so that any number is a change.
const UNSET_REPLICAS: i32 = i32::MIN;

impl Registry {
    pub(crate) async fn get_scale(&self, request: &Request) -> Result<RestResponse, Status> {
        self.storage.read_barrier().await?;
        let found = self
            .storage
            .get_converted(&request.resource, &request.key())
            .await?;
        let found = found.ok_or_else(|| Status::not_found(request.object_ref()))?;
        let scale = to_scale(&request.resource, &found.value(&request.resource)?);
        Ok(RestResponse::scale(&scale, &request.output))
    }

    /// Returns the object after a mutation of its `Scale`.
    pub(crate) async fn apply_scale_mutation(
        &self,
        request: &Request,
        chain: &mut Chain<'_>,
        mutation: (Mutation<'_>, DecodedBody),
        old: &Object,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let resource = &request.resource;
        let mut before = Object {
            value: to_scale(resource, &old.value),
            managed_fields: fieldmanager::to_scale(resource, &old.managed_fields).into(),
        };
        let paths = scale_paths(resource);
        if paths.is_some_and(|paths| get_path(&old.value, &paths.spec_replicas).is_null()) {
            before.value["spec"]["replicas"] = json!(UNSET_REPLICAS);
        }
        let mut desired = self
            .apply_mutation(
                request,
                ApiResource::scale(),
                mutation,
                Some(&before),
                warnings,
            )
            .await?;
        chain
            .admit(&attributes(chain, &before), &mut desired)
            .await?;
        let replicas = desired.value["spec"]["replicas"].as_i64().unwrap_or(0);
        if let Some(paths) = paths.filter(|_| replicas == i64::from(UNSET_REPLICAS)) {
            return Err(Status::bad_request(format!(
                "the spec replicas field \".{}\" cannot be empty",
                paths.spec_replicas.join(".")
            )));
        }
        if replicas < 0 {
            let error = FieldError::new(
                "spec.replicas",
                ErrorType::Invalid,
                "must be greater than or equal to 0",
            );
            return Err(meta::invalid(
                ApiResource::scale(),
                &request.target.name,
                &[error.with_value(replicas)],
            ));
        }
        let mut value = old.value.clone();
        let version = meta::field(&desired.value, "resourceVersion");
        if !version.is_empty() {
            meta::metadata_mut(&mut value).insert("resourceVersion", version.into());
        }
        match paths {
            Some(paths) => set_path(&mut value, &paths.spec_replicas, json!(replicas)),
            None => value["spec"]["replicas"] = json!(replicas),
        }
        Ok(Object {
            value,
            managed_fields: fieldmanager::from_scale(
                resource,
                &old.managed_fields,
                &desired.managed_fields,
            )
            .into(),
        })
    }
}

/// Describes the update of a `Scale` to admission.
pub(super) fn attributes<'a>(chain: &Chain<'a>, old: &'a Object) -> Attributes<'a> {
    Attributes {
        subresource_kind: Some(ApiResource::scale()),
        ..chain.attributes(Operation::Update, Some(old))
    }
}

/// Returns the field paths of a custom resource's scale subresource.
fn scale_paths(resource: &ApiResource) -> Option<&Scale> {
    resource.custom.as_ref()?.scale.as_ref()
}

fn get_path<'a>(object: &'a Value, path: &[String]) -> &'a Value {
    path.iter()
        .fold(object, |value, name| &value[name.as_str()])
}

/// Sets a field, and creates missing parent objects.
fn set_path(object: &mut Value, path: &[String], value: Value) {
    let node = path.iter().fold(object, |node, name| {
        if !node.is_object() {
            *node = json!({});
        }
        &mut node[name.as_str()]
    });
    *node = value;
}

pub(crate) fn to_scale(resource: &ApiResource, object: &Value) -> Value {
    let metadata = &object["metadata"];
    let paths = scale_paths(resource);
    let (desired, current) = match paths {
        Some(paths) => (
            get_path(object, &paths.spec_replicas),
            get_path(object, &paths.status_replicas),
        ),
        None => (&object["spec"]["replicas"], &object["status"]["replicas"]),
    };
    let mut scale = json!({
        "kind": SCALE.2,
        "apiVersion": "autoscaling/v1",
        "metadata": {
            "name": metadata["name"],
            "namespace": metadata["namespace"],
            "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"],
            "creationTimestamp": metadata["creationTimestamp"],
        },
        "spec": {},
        "status": { "replicas": current.as_i64().unwrap_or(0) },
    });
    if let Some(replicas) = desired.as_i64().filter(|replicas| *replicas != 0) {
        scale["spec"]["replicas"] = json!(replicas);
    }
    let selector = match paths {
        Some(paths) => {
            let path = paths.selector.as_deref();
            let text = path.and_then(|path| get_path(object, path).as_str());
            text.unwrap_or_default().to_owned()
        }
        None => format_selector(&object["spec"]["selector"]),
    };
    if !selector.is_empty() {
        scale["status"]["selector"] = json!(selector);
    }
    scale
}

/// Formats a selector. A ReplicationController has only a map of labels; other resources have a `LabelSelector`.
fn format_selector(selector: &Value) -> String {
    let is_map = |map: &Map| map.values().all(Value::is_string);
    let labels = if selector.as_object().is_some_and(is_map) {
        LabelSelector::from_value(&json!({ "matchLabels": selector }))
    } else {
        LabelSelector::from_value(selector)
    };
    labels.map_or_else(|_| String::new(), |labels| labels.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_is_written_with_its_expressions_in_the_order_of_their_keys() {
        let selector = json!({
            "matchLabels": { "b": "1" },
            "matchExpressions": [{ "key": "a", "operator": "In", "values": ["y", "x"] }, { "key": "c", "operator": "Exists" }],
        });
        assert_eq!(format_selector(&selector), "a in (x,y),b=1,c");
        assert_eq!(format_selector(&json!({ "b": "2", "a": "1" })), "a=1,b=2");
        assert_eq!(format_selector(&json!({})), "");
        assert_eq!(format_selector(&Value::Null), "");
    }
}
