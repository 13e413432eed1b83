//! Converts objects between the served version and the storage version. Built-in resources that need this have
//! `storedAs` in `data/kinds.yaml`.

mod autoscaler;
mod event;

pub(crate) use event::NAMES as EVENT_NAMES;

use crate::json::Value;
use crate::scheme::api_resource::ApiResource;
use crate::scheme::crd_info::Conversion;

/// Converts an object to the storage version. Does nothing if that is the served version, or if the conversion requires
/// a webhook.
pub fn to_storage_version(resource: &ApiResource, object: &mut Value) {
    if needs_webhook(resource) {
        return;
    }
    let Some(stored) = resource.stored_as.as_ref().filter(|_| object.is_object()) else {
        return;
    };
    match converter(resource) {
        Some(Converter::Event) => event::to_core(object),
        Some(Converter::Autoscaler) => autoscaler::to_v2(object),
        None => {}
    }
    object["apiVersion"] = match stored.group.as_str() {
        "" => stored.version.clone().into(),
        group => format!("{group}/{}", stored.version).into(),
    };
    prune(resource, object);
}

/// Converts an object to the served version. Does nothing if it was stored in that version, or if the conversion
/// requires a webhook.
pub fn to_served_version(resource: &ApiResource, object: &mut Value) {
    let api_version = resource.api_version();
    // A CRD may have had a different storage version earlier.
    let has_single_version = resource.stored_as.is_none() && resource.custom.is_none();
    if has_single_version
        || needs_webhook(resource)
        || !object.is_object()
        || object["apiVersion"] == api_version
    {
        return;
    }
    match converter(resource) {
        Some(Converter::Event) => event::from_core(object),
        Some(Converter::Autoscaler) => autoscaler::to_v1(object),
        None => {}
    }
    object["apiVersion"] = api_version.into();
    prune(resource, object);
}

/// Prunes the fields of a custom resource that its new version does not declare.
fn prune(resource: &ApiResource, object: &mut Value) {
    if let Some(schema) = resource
        .custom
        .as_ref()
        .and_then(|custom| custom.schema_of(object))
    {
        // The metadata was already validated in the previous version.
        let _ = crate::pruning::prune(schema, object);
    }
}

fn needs_webhook(resource: &ApiResource) -> bool {
    let custom = resource.custom.as_ref();
    custom.is_some_and(|custom| !matches!(custom.conversion, Conversion::None))
}

enum Converter {
    Event,
    Autoscaler,
}

/// Returns the converter of a resource, or `None` if its versions differ only in `apiVersion`.
fn converter(resource: &ApiResource) -> Option<Converter> {
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("events.k8s.io", "Event") => Some(Converter::Event),
        ("autoscaling", "HorizontalPodAutoscaler") => Some(Converter::Autoscaler),
        _ => None,
    }
}

/// Renames fields, given as `(from, to)`.
fn rename<'a>(object: &mut Value, names: impl IntoIterator<Item = (&'a str, &'a str)>) {
    let Some(fields) = object.as_object_mut() else {
        return;
    };
    for (from, to) in names {
        if let Some(value) = fields.remove(from) {
            fields.insert(to, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;
    use crate::scheme::api_resource::Scheme;

    #[test]
    fn event_round_trips_between_groups() {
        let resource = Scheme::builtin()
            .find_resource("events.k8s.io", "v1", "events")
            .unwrap();
        let served = json!({
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": { "name": "a" },
            "regarding": { "kind": "Pod", "name": "p" },
            "note": "started",
            "reportingController": "c",
            "deprecatedCount": 2,
            "type": "Normal",
        });
        let mut object = served.clone();
        to_storage_version(resource, &mut object);
        assert_eq!(
            object,
            json!({
                "apiVersion": "v1",
                "kind": "Event",
                "metadata": { "name": "a" },
                "involvedObject": { "kind": "Pod", "name": "p" },
                "message": "started",
                "reportingComponent": "c",
                "reportingInstance": "",
                "count": 2,
                "type": "Normal",
            })
        );
        to_served_version(resource, &mut object);
        assert_eq!(object, served);
    }

    #[test]
    fn storage_version_is_not_converted() {
        let resource = Scheme::builtin().find_resource("", "v1", "events").unwrap();
        let event = json!({ "apiVersion": "v1", "kind": "Event", "note": 1 });
        let mut object = event.clone();
        to_storage_version(resource, &mut object);
        to_served_version(resource, &mut object);
        assert_eq!(object, event);
    }

    #[test]
    fn old_storage_version_of_a_custom_resource_is_converted() {
        let mut resource = ApiResource::clone(
            Scheme::builtin()
                .find_resource("", "v1", "configmaps")
                .unwrap(),
        );
        let mut object = json!({ "apiVersion": "example.com/v1alpha1", "kind": "Thing" });
        resource.group = "example.com".to_owned();
        resource.custom = Some(std::sync::Arc::default());
        to_served_version(&resource, &mut object);
        assert_eq!(object["apiVersion"], "example.com/v1");
    }

    #[test]
    fn an_object_stored_in_the_served_version_is_not_converted() {
        let resource = Scheme::builtin()
            .find_resource("events.k8s.io", "v1", "events")
            .unwrap();
        let event = json!({ "apiVersion": "events.k8s.io/v1", "kind": "Event", "note": "n" });
        let mut object = event.clone();
        to_served_version(resource, &mut object);
        assert_eq!(object, event);
    }

    #[test]
    fn every_event_field_is_converted_between_both_groups() {
        let documents = crate::scheme::schema::documents();
        let fields = |name: &str| {
            let fields = documents[name]["properties"].as_object().unwrap();
            fields
                .keys()
                .filter(|name| *name != "apiVersion")
                .map(|name| (name.clone(), json!(1)))
                .collect::<Value>()
        };
        let mut object = fields("io.k8s.api.events.v1.Event");
        event::to_core(&mut object);
        assert_eq!(object, fields("io.k8s.api.core.v1.Event"));
        event::from_core(&mut object);
        assert_eq!(object, fields("io.k8s.api.events.v1.Event"));
    }

    #[test]
    fn converting_malformed_objects_never_panics() {
        for resource in Scheme::builtin().all() {
            for body in [
                json!({ "spec": 1, "status": [], "metadata": { "annotations": 2 } }),
                json!([1]),
                json!({ "spec": { "metrics": 1 }, "status": { "currentMetrics": [1] } }),
                json!({ "spec": { "metrics": [{ "type": "Resource", "resource": 3 }] } }),
            ] {
                let mut object = body.clone();
                to_storage_version(resource, &mut object);
                let mut object = body;
                to_served_version(resource, &mut object);
            }
        }
    }
}
