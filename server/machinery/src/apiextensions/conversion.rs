//! The protocol of conversion webhooks: builds the request and validates the response.

use std::sync::Arc;

use serde::Serialize;

use super::{Conversion, CrdInfo};
use crate::json::{Map, Value, json};
use crate::scheme::api_resource::ApiResource;
use crate::validation;

const GROUP: &str = "apiextensions.k8s.io";

/// The supported versions of `ConversionReview`.
const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

/// Returns a variant of a resource that skips the conversion webhook, for callers that only read or write metadata.
/// Objects keep the version that they are stored in.
#[must_use]
pub fn without_conversion(resource: &Arc<ApiResource>) -> Arc<ApiResource> {
    let Some(custom) = resource
        .custom
        .as_deref()
        .filter(|_| resource.webhook().is_some())
    else {
        return resource.clone();
    };
    let custom = CrdInfo {
        conversion: Conversion::Skip,
        ..custom.clone()
    };
    Arc::new(ApiResource {
        stored_as: None,
        custom: Some(Arc::new(custom)),
        ..ApiResource::clone(resource)
    })
}

/// A request to a webhook to convert a batch of objects. It is sent as JSON.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ConversionReview {
    kind: &'static str,
    api_version: String,
    request: Request,
}

#[derive(Debug, Serialize)]
struct Request {
    uid: String,
    #[serde(rename = "desiredAPIVersion")]
    desired_version: String,
    objects: Vec<Value>,
}

impl ConversionReview {
    /// Creates a request to convert objects to the version `desired_version`. `uid` must be unique.
    ///
    /// # Errors
    ///
    /// Fails if the webhook accepts none of the supported `ConversionReview` versions.
    pub fn new(
        webhook: &Value,
        desired_version: &str,
        objects: Vec<Value>,
        uid: String,
    ) -> Result<Self, String> {
        let listed = webhook["conversionReviewVersions"].as_array();
        let mut listed = listed.into_iter().flatten().filter_map(Value::as_str);
        let version = listed.find(|version| REVIEW_VERSIONS.contains(version));
        let version = version.ok_or("no supported conversion review versions")?;
        Ok(Self {
            kind: "ConversionReview",
            api_version: format!("{GROUP}/{version}"),
            request: Request {
                uid,
                desired_version: desired_version.to_owned(),
                objects,
            },
        })
    }

    /// Returns the error message for a failed webhook call.
    #[must_use]
    pub fn call_error(&self, message: &str) -> String {
        format!("{} failed: {message}", self.describe_webhook())
    }

    fn describe_webhook(&self) -> String {
        let first = self.request.objects.first().unwrap_or(&Value::Null);
        format!("conversion webhook for {}", group_version_kind(first))
    }

    /// Extracts the converted objects, in order, from the webhook's response. Of the metadata, the webhook may only
    /// change labels and annotations.
    ///
    /// # Errors
    ///
    /// Fails if the conversion failed, or if the webhook made a forbidden change.
    pub fn parse_response(&self, mut review_response: Value) -> Result<Vec<Value>, String> {
        self.check(&review_response)
            .map_err(|message| self.call_error(&message))?;
        let converted = review_response.pointer_mut("/response/convertedObjects");
        let mut converted = match converted.map(Value::take) {
            Some(Value::Array(converted)) => converted,
            _ => Vec::new(),
        };
        let Request {
            desired_version,
            objects,
            ..
        } = &self.request;
        if converted.len() != objects.len() {
            return Err(format!(
                "{} returned {} objects, expected {}",
                self.describe_webhook(),
                converted.len(),
                objects.len()
            ));
        }
        for (index, (old, new)) in objects.iter().zip(&mut converted).enumerate() {
            validate_converted(old, new, desired_version).map_err(|error| {
                let position = (objects.len() > 1).then_some(index);
                format!(
                    "{} returned {}",
                    self.describe_webhook(),
                    error.describe(position)
                )
            })?;
        }
        Ok(converted)
    }

    /// Checks that the response belongs to this request and reports success.
    fn check(&self, review_response: &Value) -> Result<(), String> {
        let is_v1beta1 = self.api_version.ends_with("beta1");
        // As in upstream, a v1beta1 response may omit its type and UID.
        let actual = (
            str_field(review_response, "apiVersion"),
            str_field(review_response, "kind"),
        );
        if !is_v1beta1 && actual != (self.api_version.as_str(), self.kind) {
            let (desired_version, found) = (&self.api_version, group_version_kind(review_response));
            return Err(format!(
                "expected webhook response of {desired_version}, Kind={}, got {found}",
                self.kind
            ));
        }
        let response = &review_response["response"];
        if response.is_null() {
            return Err("no response provided".to_owned());
        }
        let uid = str_field(response, "uid");
        if !is_v1beta1 && uid != self.request.uid {
            return Err(format!(
                "expected response.uid={:?}, got {uid:?}",
                self.request.uid
            ));
        }
        let result = &response["result"];
        match (str_field(result, "status"), str_field(result, "message")) {
            ("Success", _) => Ok(()),
            (status, "") => Err(format!(
                "response.result.status was '{status}', not 'Success'"
            )),
            (_, message) => Err(message.to_owned()),
        }
    }
}

fn str_field<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

/// Formats the group, version and kind of an object as upstream does.
fn group_version_kind(object: &Value) -> String {
    format!(
        "{}, Kind={}",
        str_field(object, "apiVersion"),
        str_field(object, "kind")
    )
}

/// An error in a converted object.
enum ConversionError {
    Type(String),
    Object(String),
    Metadata(String),
}

impl ConversionError {
    /// Returns upstream's message, which differs for single objects and lists. The index is set for lists.
    fn describe(self, position: Option<usize>) -> String {
        match (self, position) {
            (Self::Type(message), None) => format!("invalid object at index 0: {message}"),
            (Self::Object(message), None) => format!("invalid object: {message}"),
            (Self::Metadata(message), None) => format!("invalid metadata: {message}"),
            (Self::Type(message) | Self::Object(message), Some(index)) => {
                format!("invalid converted object at index {index}: {message}")
            }
            (Self::Metadata(message), Some(index)) => {
                format!("invalid metadata in object at index {index}: {message}")
            }
        }
    }
}

/// Validates a converted object, and restores the metadata that the webhook may not change.
fn validate_converted(
    old: &Value,
    new: &mut Value,
    desired_version: &str,
) -> Result<(), ConversionError> {
    let (version, kind) = (str_field(new, "apiVersion"), str_field(new, "kind"));
    let expected = str_field(old, "kind");
    if kind.is_empty() {
        return Err(ConversionError::Type(format!(
            "Object 'Kind' is missing in '{new}'"
        )));
    }
    if version != desired_version {
        return Err(ConversionError::Type(format!(
            "invalid groupVersion (expected {desired_version}, received {version})"
        )));
    }
    if kind != expected {
        return Err(ConversionError::Type(format!(
            "invalid kind (expected {expected}, received {kind})"
        )));
    }
    for (field, label) in [("name", "name"), ("namespace", "namespace"), ("uid", "UID")] {
        let before = str_field(&old["metadata"], field);
        let after = str_field(&new["metadata"], field);
        if before != after {
            return Err(ConversionError::Object(format!(
                "must have the same {label}: {before} != {after}"
            )));
        }
    }
    restore_metadata(old, new).map_err(ConversionError::Metadata)
}

/// Restores the metadata of the old object, except for labels and annotations.
fn restore_metadata(old: &Value, new: &mut Value) -> Result<(), String> {
    let Some(slot) = new.get_mut("metadata") else {
        return Err("missing metadata in converted object".to_owned());
    };
    let Value::Object(actual) = slot else {
        let found = go_type(slot);
        return Err(format!(
            "invalid metadata of type {found} in converted object"
        ));
    };
    let mut metadata = match &old["metadata"] {
        Value::Object(metadata) => metadata.clone(),
        _ => Map::new(),
    };
    for name in ["labels", "annotations"] {
        match actual.remove(name) {
            None | Some(Value::Null) => {
                metadata.remove(name);
            }
            Some(Value::Object(entries)) => {
                let entries = Value::Object(entries);
                if metadata.get(name) != Some(&entries) {
                    validate_string_map(name, &entries)?;
                }
                metadata.insert(name, entries);
            }
            Some(other) => {
                let found = go_type(&other);
                return Err(format!(
                    "invalid metadata.{name} of type {found} in converted object"
                ));
            }
        }
    }
    *slot = Value::Object(metadata);
    Ok(())
}

/// Validates labels or annotations that the webhook has changed.
fn validate_string_map(name: &str, entries: &Value) -> Result<(), String> {
    for (key, value) in entries.as_object().into_iter().flatten() {
        if !value.is_string() {
            let found = go_type(value);
            return Err(format!(
                "metadata.{name}[{key}] must be a string, but is {found} in converted object"
            ));
        }
    }
    let errors = validation::validate_embedded_metadata(&json!({ name: entries }));
    // Upstream's field path has "annotation" in the singular.
    let label = name.replace("annotations", "annotation");
    let mut errors: Vec<String> = errors
        .iter()
        .map(|error| format!("metadata.{label}: {}", error.body()))
        .collect();
    match errors.len() {
        0 => Ok(()),
        1 => Err(errors.remove(0)),
        _ => Err(format!("[{}]", errors.join(", "))),
    }
}

/// Returns the name of the Go type of a value.
fn go_type(value: &Value) -> &'static str {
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

    const PREFIX: &str = "conversion webhook for example.com/v1, Kind=Door";

    fn widget(version: &str, name: &str) -> Value {
        json!({
            "apiVersion": format!("example.com/{version}"), "kind": "Door",
            "metadata": { "name": name, "uid": "u", "generation": 3, "labels": { "a": "b" } },
        })
    }

    fn review(reviews: &[&str], count: usize) -> ConversionReview {
        let webhook = json!({ "conversionReviewVersions": reviews });
        let objects = ["a", "b"].map(|name| widget("v1", name));
        let objects = objects.into_iter().take(count).collect();
        ConversionReview::new(&webhook, "example.com/v2", objects, "7".to_owned()).unwrap()
    }

    fn review_response(objects: &[Value]) -> Value {
        json!({
            "kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1",
            "response": { "uid": "7", "result": { "status": "Success" }, "convertedObjects": objects },
        })
    }

    #[test]
    fn review_uses_the_first_supported_version() {
        let sent = Value::from_serialize(&review(&["v2", "v1", "v1beta1"], 1));
        assert_eq!(
            sent,
            json!({
                "kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1",
                "request": { "uid": "7", "desiredAPIVersion": "example.com/v2", "objects": [widget("v1", "a")] },
            })
        );
        let older = Value::from_serialize(&review(&["v1beta1", "v1"], 0));
        assert_eq!(older["apiVersion"], "apiextensions.k8s.io/v1beta1");
        let webhook = json!({ "conversionReviewVersions": ["v2"] });
        let rejected = ConversionReview::new(&webhook, "example.com/v2", Vec::new(), String::new());
        assert_eq!(
            rejected.unwrap_err(),
            "no supported conversion review versions"
        );
    }

    #[test]
    fn a_webhook_changes_only_labels_and_annotations_of_the_metadata() {
        let mut changed = widget("v2", "a");
        changed["metadata"] = json!({
            "name": "a", "uid": "u", "generation": 9, "finalizers": ["f"], "annotations": { "c": "d" },
        });
        changed["spec"] = json!({ "colour": "red" });
        let converted = review(&["v1"], 1).parse_response(review_response(&[changed]));
        let mut expected = widget("v2", "a");
        expected["spec"] = json!({ "colour": "red" });
        expected["metadata"] =
            json!({ "name": "a", "uid": "u", "generation": 3, "annotations": { "c": "d" } });
        assert_eq!(converted.unwrap(), [expected]);
    }

    #[test]
    fn mismatched_or_failed_response_is_rejected() {
        let good = review_response(&[widget("v2", "a")]);
        for (path, value, message) in [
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
            let mut review_response = good.clone();
            *review_response.pointer_mut(path).unwrap() = value;
            let rejected = review(&["v1"], 1)
                .parse_response(review_response)
                .unwrap_err();
            assert_eq!(rejected, format!("{PREFIX} failed: {message}"));
        }
        // A v1beta1 response is validated less strictly.
        let mut older = good;
        older["apiVersion"] = json!(null);
        older["response"]["uid"] = json!("8");
        assert!(review(&["v1beta1"], 1).parse_response(older).is_ok());
    }

    #[test]
    fn invalid_converted_object_is_rejected() {
        let rejection = |path: &str, value: Value, count: usize| {
            let mut objects = ["a", "b"].map(|name| widget("v2", name));
            *objects[count - 1].pointer_mut(path).unwrap() = value;
            let rejected =
                review(&["v1"], count).parse_response(review_response(&objects[..count]));
            let rejected = rejected.unwrap_err();
            let rejected = rejected
                .strip_prefix(&format!("{PREFIX} returned "))
                .unwrap();
            rejected.to_owned()
        };
        assert_eq!(
            rejection("/apiVersion", json!("example.com/v3"), 1),
            "invalid object at index 0: invalid groupVersion (expected example.com/v2, received example.com/v3)"
        );
        assert_eq!(
            rejection("/kind", json!("Gate"), 2),
            "invalid converted object at index 1: invalid kind (expected Door, received Gate)"
        );
        assert_eq!(
            rejection("/metadata/name", json!("c"), 1),
            "invalid object: must have the same name: a != c"
        );
        assert_eq!(
            rejection("/metadata/uid", json!("v"), 2),
            "invalid converted object at index 1: must have the same UID: u != v"
        );
        assert_eq!(
            rejection("/metadata/labels", json!({ "a": 1 }), 1),
            "invalid metadata: metadata.labels[a] must be a string, but is int64 in converted object"
        );
        let label = rejection("/metadata/labels", json!({ "a": "-" }), 2);
        let expected =
            "invalid metadata in object at index 1: metadata.labels: Invalid value: \"-\": ";
        assert!(label.starts_with(expected), "{label}");
        let few = review(&["v1"], 2).parse_response(review_response(&[widget("v2", "a")]));
        assert_eq!(
            few.unwrap_err(),
            format!("{PREFIX} returned 1 objects, expected 2")
        );
    }

    #[test]
    fn without_conversion_only_changes_resources_with_a_webhook() {
        let plain = &crate::scheme::api_resource::Scheme::builtin().all()[0];
        assert!(Arc::ptr_eq(&without_conversion(plain), plain));
        let mut resource = ApiResource::clone(plain);
        resource.custom = Some(Arc::new(CrdInfo {
            conversion: Conversion::Webhook(json!({})),
            ..CrdInfo::default()
        }));
        assert!(resource.webhook().is_some());
        let other = without_conversion(&Arc::new(resource));
        assert!(other.webhook().is_none() && other.stored_as.is_none());
    }
}
