//! Converts objects between the version that is served and the one that is stored, if their fields differ. These kinds
//! have `storedAs` in the table of kinds.

mod autoscaler;
mod event;

pub(crate) use autoscaler::has_other_metrics;
pub(crate) use event::NAMES as EVENT_NAMES;

use super::kind::Kind;
use crate::apiextensions::Conversion;
use crate::json::Value;

/// Converts an object to the stored version. Nothing changes if that is the served version, too, or if only a webhook can
/// convert it.
pub fn to_stored(kind: &Kind, object: &mut Value) {
    if !is_converted_here(kind) {
        return;
    }
    let Some(stored) = kind.stored_as.as_ref().filter(|_| object.is_object()) else {
        return;
    };
    match converter(kind) {
        Some(Converter::Event) => event::to_core(object),
        Some(Converter::Autoscaler) => autoscaler::to_version_2(object),
        None => {}
    }
    object["apiVersion"] = match stored.group.as_str() {
        "" => stored.version.clone().into(),
        group => format!("{group}/{}", stored.version).into(),
    };
    prune(kind, object);
}

/// Converts an object to the served version. If somebody else has stored it in the served version, or if only a webhook can
/// convert it, it stays as it is.
pub fn to_served(kind: &Kind, object: &mut Value) {
    let api_version = kind.api_version();
    // The definition of a custom kind may have had another stored version before.
    let is_always_stored_so = kind.stored_as.is_none() && kind.custom.is_none();
    if is_always_stored_so
        || !is_converted_here(kind)
        || !object.is_object()
        || object["apiVersion"] == api_version
    {
        return;
    }
    match converter(kind) {
        Some(Converter::Event) => event::from_core(object),
        Some(Converter::Autoscaler) => autoscaler::to_version_1(object),
        None => {}
    }
    object["apiVersion"] = api_version.into();
    prune(kind, object);
}

/// Leaves out the fields that a custom object does not have in its new version.
fn prune(kind: &Kind, object: &mut Value) {
    if let Some(schema) = kind
        .custom
        .as_ref()
        .and_then(|custom| custom.schema_of(object))
    {
        // Its metadata was checked in the former version.
        let _ = crate::apiextensions::prune(schema, object);
    }
}

fn is_converted_here(kind: &Kind) -> bool {
    let custom = kind.custom.as_ref();
    custom.is_none_or(|custom| matches!(custom.conversion, Conversion::Rename))
}

enum Converter {
    Event,
    Autoscaler,
}

/// How to convert a kind. `None` if its versions differ only in `apiVersion`.
fn converter(kind: &Kind) -> Option<Converter> {
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("events.k8s.io", "Event") => Some(Converter::Event),
        ("autoscaling", "HorizontalPodAutoscaler") => Some(Converter::Autoscaler),
        _ => None,
    }
}

/// Moves fields to their names in another version: `(from, to)`.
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
    use crate::scheme::kind::Kinds;

    #[test]
    fn an_event_is_one_object_in_both_groups() {
        let kind = Kinds::builtin()
            .at("events.k8s.io", "v1", "events")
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
        to_stored(kind, &mut object);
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
        to_served(kind, &mut object);
        assert_eq!(object, served);
    }

    #[test]
    fn a_kind_that_is_served_as_it_is_stored_is_not_converted() {
        let kind = Kinds::builtin().at("", "v1", "events").unwrap();
        let event = json!({ "apiVersion": "v1", "kind": "Event", "note": 1 });
        let mut object = event.clone();
        to_stored(kind, &mut object);
        to_served(kind, &mut object);
        assert_eq!(object, event);
    }

    #[test]
    fn custom_objects_of_an_earlier_stored_version_get_the_served_one() {
        let mut kind = Kind::clone(Kinds::builtin().at("", "v1", "configmaps").unwrap());
        let mut object = json!({ "apiVersion": "example.com/v1alpha1", "kind": "Thing" });
        kind.group = "example.com".to_owned();
        kind.custom = Some(std::sync::Arc::default());
        to_served(&kind, &mut object);
        assert_eq!(object["apiVersion"], "example.com/v1");
    }

    #[test]
    fn an_object_stored_in_the_served_version_is_not_converted() {
        let kind = Kinds::builtin()
            .at("events.k8s.io", "v1", "events")
            .unwrap();
        let event = json!({ "apiVersion": "events.k8s.io/v1", "kind": "Event", "note": "n" });
        let mut object = event.clone();
        to_served(kind, &mut object);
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
        for kind in Kinds::builtin().all() {
            for body in [
                json!({ "spec": 1, "status": [], "metadata": { "annotations": 2 } }),
                json!([1]),
                json!({ "spec": { "metrics": 1 }, "status": { "currentMetrics": [1] } }),
                json!({ "spec": { "metrics": [{ "type": "Resource", "resource": 3 }] } }),
            ] {
                let mut object = body.clone();
                to_stored(kind, &mut object);
                let mut object = body;
                to_served(kind, &mut object);
            }
        }
    }
}
