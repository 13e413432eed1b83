//! Conversion of custom objects by a webhook: what it is asked, and what is accepted as its answer.

use std::sync::Arc;

use serde::Serialize;

use super::Custom;
use crate::json::{Map, Value, json};
use crate::scheme::kind::Kind;
use crate::validation;

const GROUP: &str = "apiextensions.k8s.io";

/// The versions of reviews that this server knows.
const REVIEWS: [&str; 2] = ["v1", "v1beta1"];

/// How the objects of a custom kind get from one version to another.
#[derive(Clone, Debug, Default)]
pub enum Conversion {
    /// Only their `apiVersion` changes.
    #[default]
    Rename,
    /// A webhook converts them: its `clientConfig` and `conversionReviewVersions`.
    Webhook(Value),
    /// They stay in the version that they are stored in.
    Stay,
}

impl Kind {
    /// The webhook that converts its objects, if it has one: `clientConfig` and `conversionReviewVersions`.
    #[must_use]
    pub fn webhook(&self) -> Option<&Value> {
        match &self.custom.as_ref()?.conversion {
            Conversion::Webhook(webhook) => Some(webhook),
            Conversion::Rename | Conversion::Stay => None,
        }
    }
}

/// The same kind for those who only read or change metadata. This needs no webhook: objects stay in the version that they
/// are stored in.
#[must_use]
pub fn in_place(kind: &Arc<Kind>) -> Arc<Kind> {
    let Some(custom) = kind.custom.as_deref().filter(|_| kind.webhook().is_some()) else {
        return kind.clone();
    };
    let custom = Custom {
        conversion: Conversion::Stay,
        ..custom.clone()
    };
    Arc::new(Kind {
        stored_as: None,
        custom: Some(Arc::new(custom)),
        ..Kind::clone(kind)
    })
}

/// Objects that a webhook is to convert to another version, all in one request. It is sent as JSON.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Review {
    kind: &'static str,
    api_version: String,
    request: Request,
}

#[derive(Debug, Serialize)]
struct Request {
    uid: String,
    #[serde(rename = "desiredAPIVersion")]
    wanted: String,
    objects: Vec<Value>,
}

impl Review {
    /// Asks to convert objects to the version `wanted`. `uid` must be new.
    ///
    /// # Errors
    ///
    /// If the webhook knows no version of reviews that this server knows.
    pub fn new(
        webhook: &Value,
        wanted: &str,
        objects: Vec<Value>,
        uid: String,
    ) -> Result<Self, String> {
        let listed = webhook["conversionReviewVersions"].as_array();
        let mut listed = listed.into_iter().flatten().filter_map(Value::as_str);
        let version = listed.find(|version| REVIEWS.contains(version));
        let version = version.ok_or("no supported conversion review versions")?;
        Ok(Self {
            kind: "ConversionReview",
            api_version: format!("{GROUP}/{version}"),
            request: Request {
                uid,
                wanted: wanted.to_owned(),
                objects,
            },
        })
    }

    /// The error for a webhook that gave no answer.
    #[must_use]
    pub fn failed(&self, why: &str) -> String {
        format!("{} failed: {why}", self.named())
    }

    fn named(&self) -> String {
        let first = self.request.objects.first().unwrap_or(&Value::Null);
        format!("conversion webhook for {}", group_version_kind(first))
    }

    /// The converted objects, in their order, from the answer of the webhook. It may have changed everything but the
    /// metadata, and there labels and annotations.
    ///
    /// # Errors
    ///
    /// If the webhook did not convert the objects, or has changed more than it may.
    pub fn converted(&self, mut answer: Value) -> Result<Vec<Value>, String> {
        self.check(&answer).map_err(|why| self.failed(&why))?;
        let converted = answer.pointer_mut("/response/convertedObjects");
        let mut converted = match converted.map(Value::take) {
            Some(Value::Array(converted)) => converted,
            _ => Vec::new(),
        };
        let Request {
            wanted, objects, ..
        } = &self.request;
        if converted.len() != objects.len() {
            return Err(format!(
                "{} returned {} objects, expected {}",
                self.named(),
                converted.len(),
                objects.len()
            ));
        }
        for (index, (old, new)) in objects.iter().zip(&mut converted).enumerate() {
            accept(old, new, wanted).map_err(|fault| {
                let place = (objects.len() > 1).then_some(index);
                format!("{} returned {}", self.named(), fault.describe(place))
            })?;
        }
        Ok(converted)
    }

    /// Checks that this is the answer to the request, and that it reports success.
    fn check(&self, answer: &Value) -> Result<(), String> {
        let is_old = self.api_version.ends_with("beta1");
        // As in upstream, an answer in the older version need not say what it is, and which request it is for.
        let said = (text(answer, "apiVersion"), text(answer, "kind"));
        if !is_old && said != (self.api_version.as_str(), self.kind) {
            let (wanted, found) = (&self.api_version, group_version_kind(answer));
            return Err(format!(
                "expected webhook response of {wanted}, Kind={}, got {found}",
                self.kind
            ));
        }
        let response = &answer["response"];
        if response.is_null() {
            return Err("no response provided".to_owned());
        }
        let uid = text(response, "uid");
        if !is_old && uid != self.request.uid {
            return Err(format!(
                "expected response.uid={:?}, got {uid:?}",
                self.request.uid
            ));
        }
        let result = &response["result"];
        match (text(result, "status"), text(result, "message")) {
            ("Success", _) => Ok(()),
            (status, "") => Err(format!(
                "response.result.status was '{status}', not 'Success'"
            )),
            (_, message) => Err(message.to_owned()),
        }
    }
}

fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

/// As upstream prints it.
fn group_version_kind(object: &Value) -> String {
    format!(
        "{}, Kind={}",
        text(object, "apiVersion"),
        text(object, "kind")
    )
}

/// What is wrong with a converted object.
enum Fault {
    Type(String),
    Object(String),
    Metadata(String),
}

impl Fault {
    /// In upstream's words, which differ for one object alone. Of several, `place` tells which one it is.
    fn describe(self, place: Option<usize>) -> String {
        match (self, place) {
            (Self::Type(why), None) => format!("invalid object at index 0: {why}"),
            (Self::Object(why), None) => format!("invalid object: {why}"),
            (Self::Metadata(why), None) => format!("invalid metadata: {why}"),
            (Self::Type(why) | Self::Object(why), Some(index)) => {
                format!("invalid converted object at index {index}: {why}")
            }
            (Self::Metadata(why), Some(index)) => {
                format!("invalid metadata in object at index {index}: {why}")
            }
        }
    }
}

/// Checks a converted object, and restores the metadata that the webhook may not change.
fn accept(old: &Value, new: &mut Value, wanted: &str) -> Result<(), Fault> {
    let (version, kind) = (text(new, "apiVersion"), text(new, "kind"));
    let expected = text(old, "kind");
    if kind.is_empty() {
        return Err(Fault::Type(format!("Object 'Kind' is missing in '{new}'")));
    }
    if version != wanted {
        return Err(Fault::Type(format!(
            "invalid groupVersion (expected {wanted}, received {version})"
        )));
    }
    if kind != expected {
        return Err(Fault::Type(format!(
            "invalid kind (expected {expected}, received {kind})"
        )));
    }
    for (field, called) in [("name", "name"), ("namespace", "namespace"), ("uid", "UID")] {
        let before = text(&old["metadata"], field);
        let after = text(&new["metadata"], field);
        if before != after {
            return Err(Fault::Object(format!(
                "must have the same {called}: {before} != {after}"
            )));
        }
    }
    restore(old, new).map_err(Fault::Metadata)
}

/// Takes over the metadata of the old object. Only labels and annotations are those of the new one.
fn restore(old: &Value, new: &mut Value) -> Result<(), String> {
    let Some(place) = new.get_mut("metadata") else {
        return Err("missing metadata in converted object".to_owned());
    };
    let Value::Object(said) = place else {
        let found = type_of(place);
        return Err(format!(
            "invalid metadata of type {found} in converted object"
        ));
    };
    let mut metadata = match &old["metadata"] {
        Value::Object(metadata) => metadata.clone(),
        _ => Map::new(),
    };
    for name in ["labels", "annotations"] {
        match said.remove(name) {
            None | Some(Value::Null) => {
                metadata.remove(name);
            }
            Some(Value::Object(texts)) => {
                let texts = Value::Object(texts);
                if metadata.get(name) != Some(&texts) {
                    check_texts(name, &texts)?;
                }
                metadata.insert(name, texts);
            }
            Some(other) => {
                let found = type_of(&other);
                return Err(format!(
                    "invalid metadata.{name} of type {found} in converted object"
                ));
            }
        }
    }
    *place = Value::Object(metadata);
    Ok(())
}

/// Checks labels or annotations that the webhook has changed.
fn check_texts(name: &str, texts: &Value) -> Result<(), String> {
    for (key, value) in texts.as_object().into_iter().flatten() {
        if !value.is_string() {
            let found = type_of(value);
            return Err(format!(
                "metadata.{name}[{key}] must be a string, but is {found} in converted object"
            ));
        }
    }
    let errors = validation::embedded(&json!({ name: texts }));
    // Upstream names only the annotations in the singular.
    let called = name.replace("annotations", "annotation");
    let mut errors: Vec<String> = errors
        .iter()
        .map(|error| format!("metadata.{called}: {}", error.body()))
        .collect();
    match errors.len() {
        0 => Ok(()),
        1 => Err(errors.remove(0)),
        _ => Err(format!("[{}]", errors.join(", "))),
    }
}

/// The type of a value as Go names it.
fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ABOUT: &str = "conversion webhook for example.com/v1, Kind=Door";

    fn door(version: &str, name: &str) -> Value {
        json!({
            "apiVersion": format!("example.com/{version}"), "kind": "Door",
            "metadata": { "name": name, "uid": "u", "generation": 3, "labels": { "a": "b" } },
        })
    }

    fn review(reviews: &[&str], count: usize) -> Review {
        let webhook = json!({ "conversionReviewVersions": reviews });
        let objects = ["a", "b"].map(|name| door("v1", name));
        let objects = objects.into_iter().take(count).collect();
        Review::new(&webhook, "example.com/v2", objects, "7".to_owned()).unwrap()
    }

    fn answer(objects: &[Value]) -> Value {
        json!({
            "kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1",
            "response": { "uid": "7", "result": { "status": "Success" }, "convertedObjects": objects },
        })
    }

    #[test]
    fn a_review_is_sent_in_the_first_version_that_both_know() {
        let sent = Value::of(&review(&["v2", "v1", "v1beta1"], 1));
        assert_eq!(
            sent,
            json!({
                "kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1",
                "request": { "uid": "7", "desiredAPIVersion": "example.com/v2", "objects": [door("v1", "a")] },
            })
        );
        let older = Value::of(&review(&["v1beta1", "v1"], 0));
        assert_eq!(older["apiVersion"], "apiextensions.k8s.io/v1beta1");
        let webhook = json!({ "conversionReviewVersions": ["v2"] });
        let refused = Review::new(&webhook, "example.com/v2", Vec::new(), String::new());
        assert_eq!(
            refused.unwrap_err(),
            "no supported conversion review versions"
        );
    }

    #[test]
    fn a_webhook_changes_only_labels_and_annotations_of_the_metadata() {
        let mut changed = door("v2", "a");
        changed["metadata"] = json!({
            "name": "a", "uid": "u", "generation": 9, "finalizers": ["f"], "annotations": { "c": "d" },
        });
        changed["spec"] = json!({ "colour": "red" });
        let converted = review(&["v1"], 1).converted(answer(&[changed]));
        let mut expected = door("v2", "a");
        expected["spec"] = json!({ "colour": "red" });
        expected["metadata"] =
            json!({ "name": "a", "uid": "u", "generation": 3, "annotations": { "c": "d" } });
        assert_eq!(converted.unwrap(), [expected]);
    }

    #[test]
    fn an_answer_to_something_else_is_refused() {
        let good = answer(&[door("v2", "a")]);
        for (path, value, why) in [
            (
                "/apiVersion",
                json!("apiextensions.k8s.io/v1beta1"),
                "expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview, got \
                 apiextensions.k8s.io/v1beta1, Kind=ConversionReview",
            ),
            ("/response", Value::Null, "no response provided"),
            (
                "/response/uid",
                json!("8"),
                "expected response.uid=\"7\", got \"8\"",
            ),
            (
                "/response/result/status",
                json!("Failure"),
                "response.result.status was 'Failure', not 'Success'",
            ),
            (
                "/response/result",
                json!({ "status": "Failure", "message": "no doors today" }),
                "no doors today",
            ),
        ] {
            let mut answer = good.clone();
            *answer.pointer_mut(path).unwrap() = value;
            let refused = review(&["v1"], 1).converted(answer).unwrap_err();
            assert_eq!(refused, format!("{ABOUT} failed: {why}"));
        }
        // The older version of reviews is checked less.
        let mut older = good;
        older["apiVersion"] = json!(null);
        older["response"]["uid"] = json!("8");
        assert!(review(&["v1beta1"], 1).converted(older).is_ok());
    }

    #[test]
    fn an_object_that_a_webhook_may_not_return_is_refused() {
        let refusal = |path: &str, value: Value, count: usize| {
            let mut objects = ["a", "b"].map(|name| door("v2", name));
            *objects[count - 1].pointer_mut(path).unwrap() = value;
            let refused = review(&["v1"], count).converted(answer(&objects[..count]));
            let refused = refused.unwrap_err();
            let refused = refused.strip_prefix(&format!("{ABOUT} returned ")).unwrap();
            refused.to_owned()
        };
        assert_eq!(
            refusal("/apiVersion", json!("example.com/v3"), 1),
            "invalid object at index 0: invalid groupVersion (expected example.com/v2, received example.com/v3)"
        );
        assert_eq!(
            refusal("/kind", json!("Gate"), 2),
            "invalid converted object at index 1: invalid kind (expected Door, received Gate)"
        );
        assert_eq!(
            refusal("/metadata/name", json!("c"), 1),
            "invalid object: must have the same name: a != c"
        );
        assert_eq!(
            refusal("/metadata/uid", json!("v"), 2),
            "invalid converted object at index 1: must have the same UID: u != v"
        );
        assert_eq!(
            refusal("/metadata/labels", json!({ "a": 1 }), 1),
            "invalid metadata: metadata.labels[a] must be a string, but is int64 in converted object"
        );
        let label = refusal("/metadata/labels", json!({ "a": "-" }), 2);
        let expected =
            "invalid metadata in object at index 1: metadata.labels: Invalid value: \"-\": ";
        assert!(label.starts_with(expected), "{label}");
        let few = review(&["v1"], 2).converted(answer(&[door("v2", "a")]));
        assert_eq!(
            few.unwrap_err(),
            format!("{ABOUT} returned 1 objects, expected 2")
        );
    }

    #[test]
    fn only_a_kind_with_a_webhook_has_another_form_for_metadata() {
        let plain = &crate::scheme::kind::Kinds::builtin().all()[0];
        assert!(Arc::ptr_eq(&in_place(plain), plain));
        let mut kind = Kind::clone(plain);
        kind.custom = Some(Arc::new(Custom {
            conversion: Conversion::Webhook(json!({})),
            ..Custom::default()
        }));
        assert!(kind.webhook().is_some());
        let other = in_place(&Arc::new(kind));
        assert!(other.webhook().is_none() && other.stored_as.is_none());
    }
}
