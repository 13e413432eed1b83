//! Matches stored objects against selectors, and decodes only the fields that the selectors need.

use std::fmt;

use holdfast_machinery::json::{Map, Value};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::selector::Selector;
use serde::de::{
    Deserialize as _, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, Visitor,
};

use super::codec;
use super::codec::Encoded;

/// A label and field selector for stored objects.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelectionPredicate {
    pub(crate) selector: Selector,
    fields: Projection,
}

impl SelectionPredicate {
    pub(crate) fn new(selector: Selector) -> Self {
        let fields = Projection::new(selector.paths());
        Self { selector, fields }
    }

    /// Returns whether a stored value matches.
    pub(crate) fn matches(&self, value: &Encoded, resource: &ApiResource) -> Result<bool, Status> {
        if self.selector.is_everything() {
            return Ok(true);
        }
        let projected = self.fields.project(value, resource)?;
        Ok(self.selector.matches(&projected))
    }
}

/// A set of field paths to decode.
#[derive(Clone, Debug, Default)]
pub(crate) struct Projection {
    is_leaf: bool,
    children: Vec<(Box<str>, Projection)>,
}

impl Projection {
    /// Returns the projection to these paths.
    pub(crate) fn new<'a>(paths: impl IntoIterator<Item = impl AsRef<[&'a str]>>) -> Self {
        let mut fields = Self::default();
        for path in paths {
            let mut node = &mut fields;
            for name in path.as_ref() {
                let position = node.children.iter().position(|(item, _)| **item == **name);
                let index = position.unwrap_or(node.children.len());
                if position.is_none() {
                    node.children.push(((*name).into(), Self::default()));
                }
                node = &mut node.children[index].1;
            }
            node.is_leaf = true;
        }
        fields
    }

    /// Decodes the selected fields of a JSON document.
    pub(crate) fn project_json(&self, json: &[u8]) -> Option<Value> {
        self.deserialize(&mut serde_json::Deserializer::from_slice(json))
            .ok()
    }

    /// Decodes the selected fields of a stored value. The result may have more fields.
    pub(crate) fn project(&self, value: &Encoded, resource: &ApiResource) -> Result<Value, Status> {
        // Outside the metadata, a custom resource may lack the defaults of a newer schema.
        let is_metadata_only = || self.children.iter().all(|(name, _)| **name == *"metadata");
        if resource.stored_as.is_none()
            && (resource.custom.is_none() || is_metadata_only())
            && let Some(projected) = codec::decode_with(value, self)
        {
            return Ok(projected);
        }
        // The object is stored in another version or as protobuf, or it is corrupt.
        codec::decode(value, 0, resource)
    }
}

impl<'de> DeserializeSeed<'de> for &Projection {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.is_leaf {
            Value::deserialize(deserializer)
        } else {
            deserializer.deserialize_map(self)
        }
    }
}

impl<'de> Visitor<'de> for &Projection {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut projected = Map::new();
        while let Some(selected) = object.next_key_seed(FieldLookup(&self.children))? {
            if let Some((name, fields)) = selected {
                projected.insert(&**name, object.next_value_seed(fields)?);
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        Ok(Value::Object(projected))
    }
}

/// Looks up a field name among the selected ones.
struct FieldLookup<'a>(&'a [(Box<str>, Projection)]);

impl<'a, 'de> DeserializeSeed<'de> for FieldLookup<'a> {
    type Value = Option<&'a (Box<str>, Projection)>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'a, 'de> Visitor<'de> for FieldLookup<'a> {
    type Value = Option<&'a (Box<str>, Projection)>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().find(|(item, _)| **item == *name))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::json::json;
    use holdfast_machinery::scheme::api_resource::Scheme;

    use super::*;

    #[test]
    fn projection_decodes_only_the_selected_fields() {
        let pods = Scheme::builtin().find_resource("", "v1", "pods").unwrap();
        let pod = json!({
            "kind": "Pod", "apiVersion": "v1",
            "metadata": { "name": "a\"b", "labels": { "app": "web" }, "uid": "1" },
            "spec": { "nodeName": "n", "containers": [{ "spec": { "nodeName": "other" } }] },
            "status": { "phase": "Running" },
        });
        let fields = Projection::new([
            ["metadata", "labels"],
            ["metadata", "name"],
            ["spec", "nodeName"],
        ]);
        let projected = fields
            .project(&codec::encode_unconverted(&pod), pods)
            .unwrap();
        let selected = json!({
            "metadata": { "name": "a\"b", "labels": { "app": "web" } }, "spec": { "nodeName": "n" },
        });
        assert_eq!(projected, selected);
        assert!(
            fields
                .project(&codec::encode_opaque("{\"kind\":"), pods)
                .is_err()
        );
    }

    #[test]
    fn predicate_agrees_with_its_selector() {
        let scheme = Scheme::builtin();
        let pods = scheme.find_resource("", "v1", "pods").unwrap();
        let matches = |labels: &str, fields: &str, pod: &Value| {
            let predicate = SelectionPredicate::new(Selector::parse(pods, labels, fields).unwrap());
            let matched = predicate.matches(&codec::encode_unconverted(pod), pods);
            assert_eq!(
                matched.as_ref().ok(),
                Some(&predicate.selector.matches(pod))
            );
            matched.unwrap()
        };
        let pod =
            json!({ "metadata": { "labels": { "app": "web" } }, "spec": { "nodeName": "n" } });
        assert!(matches("", "", &pod));
        assert!(matches(
            "app=web",
            "spec.nodeName=n,status.phase!=Failed",
            &pod
        ));
        assert!(matches("", "spec.hostNetwork=false", &pod));
        assert!(!matches("app!=web", "", &pod));
        assert!(!matches("", "spec.nodeName=", &pod));
        // The spec is missing, or is not an object.
        assert!(matches("", "spec.nodeName=", &json!({ "metadata": {} })));
        assert!(matches(
            "",
            "spec.nodeName=",
            &json!({ "metadata": {}, "spec": null })
        ));
    }

    #[test]
    fn predicate_on_events_k8s_io_matches_stored_core_events() {
        let scheme = Scheme::builtin();
        let events = scheme
            .find_resource("events.k8s.io", "v1", "events")
            .unwrap();
        let selector = Selector::parse(events, "", "regarding.name=web").unwrap();
        let stored = json!({ "kind": "Event", "apiVersion": "v1", "metadata": {}, "involvedObject": { "name": "web" } });
        let predicate = SelectionPredicate::new(selector);
        assert!(
            predicate
                .matches(&codec::encode_unconverted(&stored), events)
                .unwrap()
        );
    }
}
