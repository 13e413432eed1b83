//! Differential tests: Holdfast and kube-apiserver get the same requests and must return the same responses.
//!
//! `make compare-api` runs both servers. With `RECORD=1` it saves some of the requests and kube-apiserver's responses
//! in `recorded/`, and `make test` replays those against Holdfast alone.

mod admission;
mod authorization;
mod inventory;
mod mutation;
mod random_objects;
mod random_writes;
mod restrictions;
mod scenario;
mod third_party_crds;
pub(crate) mod upstream;

use std::fs::File;
use std::io::{BufReader, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde_json::{Value, json};

use self::scenario::{Method, Scenario, Step};
use self::upstream::Upstream;
use crate::api::harness::Api;
use crate::api::http_client::{Connection, Response};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// Runs scenarios against one server.
struct Runner {
    endpoint: String,
    /// Opened lazily, because servers close idle connections.
    connection: Option<Connection>,
    /// The resourceVersion of the last object returned. A `PUT` sends it.
    version: Value,
}

impl Runner {
    fn new(endpoint: &str) -> Self {
        Self {
            endpoint: endpoint.to_owned(),
            connection: None,
            version: Value::Null,
        }
    }

    fn send(&mut self, step: &Step) -> Value {
        let mut sent = step.clone();
        if step.method == Method::Put {
            sent.body["metadata"]["resourceVersion"] = self.version.clone();
        }
        let connection = self
            .connection
            .get_or_insert_with(|| Connection::open(&self.endpoint).unwrap());
        let response = connection.call(&sent.request()).unwrap();
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if body["metadata"]["resourceVersion"].is_string() {
            self.version = body["metadata"]["resourceVersion"].clone();
        }
        normalize(step, &response, body)
    }

    /// Runs a scenario against kube-apiserver and stores the responses in its steps.
    fn record(&mut self, scenario: &mut Scenario) {
        for step in &mut *scenario {
            step.response = self.send(step);
        }
        // kube-apiserver takes a while to start serving a new CRD.
        if scenario
            .iter()
            .any(|step| step.path.starts_with(CRDS) && !step.path.contains("dryRun"))
        {
            std::thread::sleep(Duration::from_secs(6));
        }
    }

    /// Runs a scenario against Holdfast and describes the first response that differs.
    fn check(&mut self, scenario: &Scenario) -> Option<String> {
        scenario.iter().enumerate().find_map(|(number, step)| {
            let diff = difference("", &step.response, &self.send(step))?;
            let before = scenario[..number]
                .iter()
                .rfind(|step| step.response["object"].is_object());
            let before = before.map_or(&Value::Null, |step| &step.response["object"]);
            Some(format!(
                "{step}: {diff:.1500}\n  before {:.4000}",
                before.to_string()
            ))
        })
    }
}

/// Reduces a response to the parts that must match. Drops timestamps, UIDs and orderings that are nondeterministic
/// upstream.
fn normalize(step: &Step, response: &Response, mut body: Value) -> Value {
    let is_custom = !step.path.starts_with("/api/")
        && !["/apps/", "/batch/", "/autoscaling/", "/events."]
            .iter()
            .any(|group| step.path.contains(group));
    let mut normalized = json!({ "code": response.status });
    if let Some(fields) = &step.compare {
        for pointer in fields {
            normalized[pointer] = match pointer.as_str() {
                "warnings" => json!(response.warnings()),
                _ => body.pointer(pointer).cloned().unwrap_or_default(),
            };
        }
    } else if response.status == 422 {
        // Validation of built-in types is covered by other tests.
        let causes = body["details"]["causes"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|_| is_custom);
        let causes: std::collections::BTreeSet<_> = causes.map(Value::to_string).collect();
        normalized["causes"] = json!(causes);
    } else if response.status >= 300 {
        normalized["message"] = body["message"].take();
    } else if !step.path.starts_with(CRDS) && step.method != Method::Delete {
        if let Some(Value::Array(entries)) = body.pointer_mut("/metadata/managedFields") {
            entries
                .iter_mut()
                .for_each(|entry| entry["time"] = Value::Null);
            entries.sort_by_cached_key(|entry| {
                [
                    "manager",
                    "operation",
                    "apiVersion",
                    "subresource",
                    "fieldsV1",
                ]
                .map(|name| entry[name].to_string())
            });
        }
        if let Some(Value::Object(metadata)) = body.get_mut("metadata") {
            metadata.retain(|name, _| {
                !["uid", "resourceVersion", "creationTimestamp"].contains(&&**name)
            });
        }
        normalized["object"] = body;
        let warnings: std::collections::BTreeSet<_> = response
            .warnings()
            .into_iter()
            .filter(|_| is_custom)
            .collect();
        normalized["warnings"] = json!(warnings);
    }
    normalized
}

/// Describes the first difference between two values. Null equals absent, except in objects of the `example.com` group.
fn difference(path: &str, expected: &Value, actual: &Value) -> Option<String> {
    let version = expected["apiVersion"].as_str().unwrap_or_default();
    match (expected, actual) {
        _ if expected == actual => None,
        // The details of a regexp syntax error come from the regexp library, so they are not compared.
        (Value::String(one), Value::String(other))
            if without_regexp_details(one) == without_regexp_details(other) =>
        {
            None
        }
        (Value::Object(one), Value::Object(other)) if expected["code"] == actual["code"] => one
            .keys()
            .chain(other.keys())
            .find_map(|name| difference(&format!("{path}.{name}"), &expected[name], &actual[name]))
            .or_else(|| {
                (version.starts_with("example.com/") && expected["kind"].is_string())
                    .then(|| format!("{path} has other nulls: {actual}, but should be {expected}"))
            }),
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => (0..one.len())
            .find_map(|index| difference(&format!("{path}[{index}]"), &one[index], &other[index])),
        _ => Some(format!(
            "{path} is {:.700}, but should be {:.700}",
            actual.to_string(),
            expected.to_string()
        )),
    }
}

fn recording(name: &str) -> PathBuf {
    [
        env!("CARGO_MANIFEST_DIR"),
        "api/differential/recorded",
        &format!("{name}.json.gz"),
    ]
    .iter()
    .collect()
}

/// Splits a serialized cause into the parts before and after the details of a regexp syntax error.
fn without_regexp_details(cause: &str) -> (&str, &str) {
    match cause.split_once("error parsing regexp: ") {
        Some((before, rest)) => (
            before,
            rest.rfind("\",\"reason\"").map_or("", |end| &rest[end..]),
        ),
        None => (cause, ""),
    }
}

/// Writes a recording, if `RECORD` is set.
fn save_recording(name: &str, data: &impl Serialize) {
    if holdfast_testkit::from_env("RECORD").is_some() {
        let mut file = GzEncoder::new(File::create(recording(name)).unwrap(), Compression::best());
        file.write_all(&serde_json::to_vec(data).unwrap()).unwrap();
    }
}

fn recorded<T: serde::de::DeserializeOwned>(name: &str) -> T {
    serde_json::from_reader(BufReader::new(GzDecoder::new(
        File::open(recording(name)).unwrap(),
    )))
    .unwrap()
}

fn assert_no_differences(differences: &[String]) {
    assert!(
        differences.is_empty(),
        "{} scenarios differ:\n{}",
        differences.len(),
        differences[..differences.len().min(200)].join("\n")
    );
}

/// Runs the scenarios against both servers. Records the first `record_count` and all that differ.
fn compare(name: &str, record_count: usize, scenarios: impl IntoIterator<Item = Scenario>) {
    let (upstream, api) = (Upstream::start(), Api::start());
    let (mut expected, mut actual) = (Runner::new(&upstream.endpoint), Runner::new(&api.endpoint));
    let (mut recorded, mut differences) = (Vec::new(), Vec::new());
    let mut codes = std::collections::BTreeMap::<String, usize>::new();
    for (number, mut scenario) in scenarios.into_iter().enumerate() {
        expected.record(&mut scenario);
        for step in &scenario {
            *codes
                .entry(format!("{:?} {}", step.method, step.response["code"]))
                .or_default() += 1;
        }
        let difference = actual.check(&scenario);
        recorded.extend((number < record_count || difference.is_some()).then_some(scenario));
        differences.extend(difference);
    }
    eprintln!(
        "{name}: {} requests: {codes:?}",
        codes.values().sum::<usize>()
    );
    if record_count > 0 {
        save_recording(name, &recorded);
    }
    assert_no_differences(&differences);
}

/// Replays the recorded scenarios against Holdfast.
fn replay(name: &str) {
    let scenarios: Vec<Scenario> = recorded(name);
    let api = Api::start();
    let mut actual = Runner::new(&api.endpoint);
    assert_no_differences(
        &scenarios
            .iter()
            .filter_map(|scenario| actual.check(scenario))
            .collect::<Vec<_>>(),
    );
}
