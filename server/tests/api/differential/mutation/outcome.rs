//! What is compared of the response to a mutated object.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::http_client::Response;

/// Fields that a server allocates, or takes from its clock. Only their presence is compared.
const VOLATILE: [&str; 11] = [
    "clusterIP",
    "clusterIPs",
    "creationTimestamp",
    "expirationTimestamp",
    "healthCheckNodePort",
    "lastPhaseTransitionTime",
    "lastTransitionTime",
    "lastUpdateTime",
    "nodePort",
    "timeAdded",
    "token",
];

/// Where upstream's field paths are not those of the schema, which Holdfast reports.
const SPELLINGS: [(&str, &str); 10] = [
    ("..", "."),
    (".downwardapi.items", ".downwardapi"),
    (".requestmappings.requestname", ".requestname"),
    (".podfixed", ""),
    (".sources.serviceaccounttoken.path", ".path"),
    ("csi.nodepublishsecretref.name", "csi.name"),
    ("reportingcontroller", "reportingcomponent"),
    (".persistentdisk", ".gcepersistentdisk"),
    (".downwarapi", ".downwardapi"),
    (".attachedrequired", ".attachrequired"),
];

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Outcome {
    pub(super) code: u16,
    /// The field paths of the errors.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    fields: BTreeSet<String>,
    /// The end of the error message. It is shown, but not compared.
    #[serde(skip_serializing_if = "String::is_empty")]
    message: String,
    /// How the returned object differs from that for the unchanged seed, by JSON pointer.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    changes: BTreeMap<String, Value>,
}

impl Outcome {
    pub(super) fn new(response: &Response, baseline: &Value) -> Self {
        let mut outcome = Self {
            code: response.status,
            ..Self::default()
        };
        if outcome.is_accepted() {
            let (mut baseline, mut object) = (baseline.clone(), normalized_object(response));
            // Go returns the zero value for a required field that a mutation has removed. Seeds are compared exactly.
            if baseline != json!({}) {
                [&mut baseline, &mut object]
                    .into_iter()
                    .for_each(remove_zeros);
            }
            diff("", &baseline, &object, &mut outcome.changes);
            return outcome;
        }
        let status: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let causes = status["details"]["causes"].as_array().into_iter().flatten();
        outcome.fields = causes
            .filter_map(|cause| cause["field"].as_str())
            .map(normalized_path)
            .collect();
        let message = status["details"]["causes"][0]["message"]
            .as_str()
            .or(status["message"].as_str())
            .unwrap_or_default();
        outcome.message =
            message[message.ceil_char_boundary(message.len().saturating_sub(100))..].to_owned();
        outcome
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.code < 300
    }

    /// Names the way in which `actual` differs from this outcome.
    pub(super) fn difference(&self, actual: &Self) -> Option<&'static str> {
        // Upstream often reports an error on the parent of a field, and Holdfast sometimes does.
        let is_reported = |field: &String| {
            actual
                .fields
                .iter()
                .any(|other| field.starts_with(other) || other.starts_with(field))
        };
        match (self.is_accepted(), actual.is_accepted()) {
            (false, true) => Some("accepted"),
            (true, false) => Some("rejected"),
            (true, true) => (self.changes != actual.changes).then_some("object"),
            // Upstream reports some invalid requests as internal errors.
            (false, false) if self.code == 500 => None,
            (false, false) if self.code != actual.code => Some("code"),
            (false, false) => (!self.fields.iter().all(is_reported)).then_some("fields"),
        }
    }
}

/// Removes subscripts, and differences in spelling.
fn normalized_path(path: &str) -> String {
    let parts = path.split('[').enumerate().map(|(index, part)| {
        if index == 0 {
            part
        } else {
            part.split_once(']').map_or("", |(_, rest)| rest)
        }
    });
    let path = parts.collect::<String>().to_lowercase();
    let path = path[..path.len().min(200)].to_owned();
    SPELLINGS
        .iter()
        .fold(path, |path, (one, other)| path.replace(one, other))
}

/// Returns the object in a response, without what differs between servers.
pub(super) fn normalized_object(response: &Response) -> Value {
    let mut object = response.json();
    let uid = object["metadata"]["uid"]
        .as_str()
        .unwrap_or("no UID")
        .to_owned();
    let kind = object["kind"].as_str().unwrap_or_default().to_owned();
    let mut remove = |parent: &str, names: &[&str]| {
        if let Some(Value::Object(fields)) = object.pointer_mut(parent) {
            fields.retain(|name, _| !names.contains(&name.as_str()));
        }
    };
    remove("/metadata", &["managedFields", "resourceVersion"]);
    // These depend on the user, or on a controller inside kube-apiserver.
    match kind.as_str() {
        "CertificateSigningRequest" => remove("/spec", &["extra", "groups", "uid", "username"]),
        "APIService" | "CustomResourceDefinition" | "FlowSchema" => remove("", &["status"]),
        _ if kind.ends_with("Review") => remove("", &["status"]),
        _ => {}
    }
    mask(&mut object, &uid);
    object
}

fn mask(value: &mut Value, uid: &str) {
    match value {
        Value::String(text) if text == uid => *value = json!("UID"),
        Value::String(text) if text.starts_with("kube-api-access-") => {
            *value = json!("kube-api-access")
        }
        Value::String(text) if text.len() > 299 => *value = json!(format!("{} bytes", text.len())),
        Value::Array(items) => items.iter_mut().for_each(|item| mask(item, uid)),
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            for (name, value) in fields {
                match VOLATILE.contains(&name.as_str()) {
                    true => *value = json!(true),
                    false => mask(value, uid),
                }
            }
        }
        _ => {}
    }
}

fn remove_zeros(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_zeros),
        Value::Object(fields) => fields.retain(|_, value| {
            remove_zeros(value);
            match value {
                Value::String(text) => !["", "0"].contains(&text.as_str()),
                Value::Array(items) => !items.is_empty(),
                Value::Object(fields) => !fields.is_empty(),
                _ => *value != 0,
            }
        }),
        _ => {}
    }
}

fn diff(pointer: &str, old: &Value, new: &Value, changes: &mut BTreeMap<String, Value>) {
    match (old, new) {
        _ if old == new => {}
        (Value::Object(before), Value::Object(after)) => {
            for name in before
                .keys()
                .chain(after.keys().filter(|name| !before.contains_key(*name)))
            {
                diff(
                    &format!("{pointer}/{name}"),
                    &old[name],
                    &new[name],
                    changes,
                );
            }
        }
        (Value::Array(before), Value::Array(after)) => {
            for index in 0..before.len().max(after.len()) {
                diff(
                    &format!("{pointer}/{index}"),
                    &old[index],
                    &new[index],
                    changes,
                );
            }
        }
        _ => drop(changes.insert(pointer.to_owned(), new.clone())),
    }
}
