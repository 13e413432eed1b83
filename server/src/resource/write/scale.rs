//! The subresource `scale`: the number of replicas, in the same form for every kind.

use holdfast_machinery::apiextensions::Scale;
use holdfast_machinery::fieldmanager;
use holdfast_machinery::json::{Map, Value, json};
use holdfast_machinery::meta::selector::labels::Labels;
use holdfast_machinery::meta::status::{Fault, FieldError, Status};
use holdfast_machinery::scheme::kind::Kind;

use super::edit::{Edit, Sent};
use crate::resource::objects::stored::Object;
use crate::resource::reply::Reply;
use crate::resource::request::Request;
use crate::resource::{Api, meta};

pub(super) const SCALE: (&str, &str, &str) = ("autoscaling", "v1", "Scale");

/// Stands for the replicas of a custom object that has none, so that any number is a change.
const MISSING: i32 = i32::MIN;

impl Api {
    pub(crate) async fn get_scale(&self, request: &Request) -> Result<Reply, Status> {
        self.registry.barrier().await?;
        let found = self.registry.look_as(&request.kind, &request.key()).await?;
        let found = found.ok_or_else(|| Status::not_found(request.about()))?;
        let scale = scale_of(&request.kind, &found.value(&request.kind)?);
        Ok(Reply::scale(&scale, &request.wish))
    }

    /// An object after an edit of its `Scale`.
    pub(super) async fn rescaled(
        &self,
        request: &Request,
        edit: (Edit<'_>, Sent),
        old: &Object,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let kind = &request.kind;
        let mut before = Object {
            value: scale_of(kind, &old.value),
            owners: fieldmanager::to_scale(kind, &old.owners).into(),
        };
        let places = custom_places(kind);
        if places.is_some_and(|places| at(&old.value, &places.wanted).is_null()) {
            before.value["spec"]["replicas"] = json!(MISSING);
        }
        let wanted = self
            .edited(request, Kind::scale(), edit, Some(&before), warnings)
            .await?;
        let replicas = wanted.value["spec"]["replicas"].as_i64().unwrap_or(0);
        if let Some(places) = places.filter(|_| replicas == i64::from(MISSING)) {
            return Err(Status::bad_request(format!(
                "the spec replicas field \".{}\" cannot be empty",
                places.wanted.join(".")
            )));
        }
        if replicas < 0 {
            let error = FieldError::new(
                "spec.replicas",
                Fault::Invalid,
                "must be greater than or equal to 0",
            );
            return Err(meta::invalid(
                Kind::scale(),
                &request.target.name,
                &[error.of(replicas)],
            ));
        }
        let mut value = old.value.clone();
        let version = meta::text(&wanted.value, "resourceVersion");
        if !version.is_empty() {
            meta::of(&mut value).insert("resourceVersion", version.into());
        }
        match places {
            Some(places) => put(&mut value, &places.wanted, json!(replicas)),
            None => value["spec"]["replicas"] = json!(replicas),
        }
        Ok(Object {
            value,
            owners: fieldmanager::from_scale(kind, &old.owners, &wanted.owners).into(),
        })
    }
}

/// Where a custom kind has its numbers.
fn custom_places(kind: &Kind) -> Option<&Scale> {
    kind.custom.as_ref()?.scale.as_ref()
}

fn at<'a>(object: &'a Value, path: &[String]) -> &'a Value {
    path.iter()
        .fold(object, |value, name| &value[name.as_str()])
}

/// Writes a field. Objects on the way are made if they are missing.
fn put(object: &mut Value, path: &[String], value: Value) {
    let place = path.iter().fold(object, |place, name| {
        if !place.is_object() {
            *place = json!({});
        }
        &mut place[name.as_str()]
    });
    *place = value;
}

pub(super) fn scale_of(kind: &Kind, object: &Value) -> Value {
    let metadata = &object["metadata"];
    let places = custom_places(kind);
    let (wanted, current) = match places {
        Some(places) => (at(object, &places.wanted), at(object, &places.current)),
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
    if let Some(replicas) = wanted.as_i64().filter(|replicas| *replicas != 0) {
        scale["spec"]["replicas"] = json!(replicas);
    }
    let selector = match places {
        Some(places) => {
            let path = places.selector.as_deref();
            let text = path.and_then(|path| at(object, path).as_str());
            text.unwrap_or_default().to_owned()
        }
        None => selector_text(&object["spec"]["selector"]),
    };
    if !selector.is_empty() {
        scale["status"]["selector"] = json!(selector);
    }
    scale
}

/// A selector as text. A ReplicationController has only a map of labels, other kinds have a `LabelSelector`.
fn selector_text(selector: &Value) -> String {
    let is_map = |map: &Map| map.values().all(Value::is_string);
    let labels = if selector.as_object().is_some_and(is_map) {
        Labels::of_object(&json!({ "matchLabels": selector }))
    } else {
        Labels::of_object(selector)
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
        assert_eq!(selector_text(&selector), "a in (x,y),b=1,c");
        assert_eq!(selector_text(&json!({ "b": "2", "a": "1" })), "a=1,b=2");
        assert_eq!(selector_text(&json!({})), "");
        assert_eq!(selector_text(&Value::Null), "");
    }
}
