//! Looks at single fields of stored objects, without making a tree of all the others.

use std::fmt;

use holdfast_machinery::json::{Map, Value};
use holdfast_machinery::meta::selector::Selector;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use serde::de::{
    Deserialize as _, DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, Visitor,
};

use crate::resource::objects::stored;

/// Chooses stored objects.
#[derive(Clone, Debug, Default)]
pub(crate) struct Selection {
    pub(crate) selector: Selector,
    fields: Fields,
}

impl Selection {
    pub(crate) fn new(selector: Selector) -> Self {
        let fields = Fields::at(selector.paths());
        Self { selector, fields }
    }

    /// Whether a stored value is chosen.
    pub(crate) fn takes(&self, value: &[u8], kind: &Kind) -> Result<bool, Status> {
        if self.selector.is_everything() {
            return Ok(true);
        }
        let seen = self.fields.of(value, kind)?;
        Ok(self.selector.matches(&seen))
    }
}

/// Some fields of an object, or all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    is_whole: bool,
    parts: Vec<(Box<str>, Fields)>,
}

impl Fields {
    /// The fields at these paths.
    pub(crate) fn at<'a>(paths: impl IntoIterator<Item = impl AsRef<[&'a str]>>) -> Self {
        let mut fields = Self::default();
        for path in paths {
            let mut place = &mut fields;
            for name in path.as_ref() {
                let known = place.parts.iter().position(|(one, _)| **one == **name);
                let number = known.unwrap_or(place.parts.len());
                if known.is_none() {
                    place.parts.push(((*name).into(), Self::default()));
                }
                place = &mut place.parts[number].1;
            }
            place.is_whole = true;
        }
        fields
    }

    /// JSON as a tree that has only these fields.
    pub(crate) fn of_json(&self, json: &[u8]) -> Option<Value> {
        self.deserialize(&mut serde_json::Deserializer::from_slice(json))
            .ok()
    }

    /// A stored value as a tree that has these fields, unless they are in `managedFields`. It may have more.
    pub(crate) fn of(&self, value: &[u8], kind: &Kind) -> Result<Value, Status> {
        // Other fields of a custom object may lack the defaults of a newer schema.
        let is_plain = || self.parts.iter().all(|(name, _)| **name == *"metadata");
        if kind.stored_as.is_none()
            && (kind.custom.is_none() || is_plain())
            && let Some(seen) = stored::without_owners(value, |json| self.of_json(json))
        {
            return Ok(seen);
        }
        // It is stored in another version or in protobuf, or it is damaged.
        stored::parse(value, 0, kind)
    }
}

impl<'de> DeserializeSeed<'de> for &Fields {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        if self.is_whole {
            Value::deserialize(reader)
        } else {
            reader.deserialize_map(self)
        }
    }
}

impl<'de> Visitor<'de> for &Fields {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut seen = Map::new();
        while let Some(wanted) = object.next_key_seed(Name(&self.parts))? {
            if let Some((name, fields)) = wanted {
                seen.insert(&**name, object.next_value_seed(fields)?);
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        Ok(Value::Object(seen))
    }
}

/// Finds the name of a field among those that are wanted.
struct Name<'a>(&'a [(Box<str>, Fields)]);

impl<'a, 'de> DeserializeSeed<'de> for Name<'a> {
    type Value = Option<&'a (Box<str>, Fields)>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_str(self)
    }
}

impl<'a, 'de> Visitor<'de> for Name<'a> {
    type Value = Option<&'a (Box<str>, Fields)>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().find(|(one, _)| **one == *name))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::json::json;
    use holdfast_machinery::scheme::kind::Kinds;

    use super::*;

    #[test]
    fn only_the_wanted_fields_are_read() {
        let pods = Kinds::builtin().at("", "v1", "pods").unwrap();
        let pod = json!({
            "kind": "Pod", "apiVersion": "v1",
            "metadata": { "name": "a\"b", "labels": { "app": "web" }, "uid": "1" },
            "spec": { "nodeName": "n", "containers": [{ "spec": { "nodeName": "other" } }] },
            "status": { "phase": "Running" },
        });
        let fields = Fields::at([
            ["metadata", "labels"],
            ["metadata", "name"],
            ["spec", "nodeName"],
        ]);
        let seen = fields.of(pod.to_string().as_bytes(), pods).unwrap();
        let wanted = json!({
            "metadata": { "name": "a\"b", "labels": { "app": "web" } }, "spec": { "nodeName": "n" },
        });
        assert_eq!(seen, wanted);
        assert!(fields.of(b"{\"kind\":", pods).is_err());
    }

    #[test]
    fn a_selection_takes_what_its_selector_matches() {
        let kinds = Kinds::builtin();
        let pods = kinds.at("", "v1", "pods").unwrap();
        let takes = |labels: &str, fields: &str, pod: &Value| {
            let selection = Selection::new(Selector::read(pods, labels, fields).unwrap());
            let taken = selection.takes(pod.to_string().as_bytes(), pods);
            assert_eq!(taken.as_ref().ok(), Some(&selection.selector.matches(pod)));
            taken.unwrap()
        };
        let pod =
            json!({ "metadata": { "labels": { "app": "web" } }, "spec": { "nodeName": "n" } });
        assert!(takes("", "", &pod));
        assert!(takes(
            "app=web",
            "spec.nodeName=n,status.phase!=Failed",
            &pod
        ));
        assert!(takes("", "spec.hostNetwork=false", &pod));
        assert!(!takes("app!=web", "", &pod));
        assert!(!takes("", "spec.nodeName=", &pod));
        // Without a spec, or with one that is no object.
        assert!(takes("", "spec.nodeName=", &json!({ "metadata": {} })));
        assert!(takes(
            "",
            "spec.nodeName=",
            &json!({ "metadata": {}, "spec": null })
        ));
    }

    #[test]
    fn a_selection_of_the_newer_events_reads_what_is_stored_as_older_ones() {
        let kinds = Kinds::builtin();
        let events = kinds.at("events.k8s.io", "v1", "events").unwrap();
        let selector = Selector::read(events, "", "regarding.name=web").unwrap();
        let stored = json!({ "kind": "Event", "apiVersion": "v1", "metadata": {}, "involvedObject": { "name": "web" } });
        let selection = Selection::new(selector);
        assert!(
            selection
                .takes(stored.to_string().as_bytes(), events)
                .unwrap()
        );
    }
}
