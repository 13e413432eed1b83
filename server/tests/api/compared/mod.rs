//! Holdfast beside the real kube-apiserver: both get the same requests, and must give the same answers.
//!
//! `make compare-api` asks both. With `RECORD=1` it keeps some of the requests with kube-apiserver's answers in `recorded/`,
//! and `make test` repeats those without it.

mod installed;
mod restrictions;
mod rights;
pub(crate) mod upstream;
mod writes;

use std::fs::File;
use std::io::{BufReader, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::upstream::Upstream;
use crate::shared::Api;
use crate::wire::{self, Answer, Connection, Request};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// A request, and what counts of kube-apiserver's answer.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Step {
    /// A method, `APPLY`, `MERGE` or `STRATEGIC`.
    verb: String,
    path: String,
    body: Value,
    answer: Value,
    /// If set, only the status code and the values at these JSON pointers are compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fields: Option<Vec<String>>,
}

/// Steps that build on each other.
type Story = Vec<Step>;

fn step(verb: &str, path: impl Into<String>, body: Value) -> Step {
    Step {
        verb: verb.to_owned(),
        path: path.into(),
        body,
        ..Step::default()
    }
}

/// One server's side of the stories.
struct Teller {
    endpoint: String,
    /// Opened late: a server closes a connection on which nothing is asked.
    connection: Option<Connection>,
    /// Of the last object. A `PUT` names it.
    version: Value,
}

impl Teller {
    fn new(endpoint: &str) -> Self {
        Self {
            endpoint: endpoint.to_owned(),
            connection: None,
            version: Value::Null,
        }
    }

    fn ask(&mut self, step: &Step) -> Value {
        let (path, mut body) = (&step.path, step.body.clone());
        let request = match &*step.verb {
            "APPLY" => wire::patch("application/apply-patch+yaml", path, body.to_string()),
            "MERGE" => wire::patch(wire::MERGE, path, body.to_string()),
            "STRATEGIC" => wire::patch(wire::STRATEGIC, path, body.to_string()),
            "POST" => wire::post(path, &body),
            "PUT" => {
                body["metadata"]["resourceVersion"] = self.version.clone();
                wire::put(path, &body)
            }
            "DELETE" => wire::delete(path),
            _ => Request::new("GET", path),
        };
        let connection = self
            .connection
            .get_or_insert_with(|| Connection::open(&self.endpoint).unwrap());
        let answer = connection.call(&request).unwrap();
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        if body["metadata"]["resourceVersion"].is_string() {
            self.version = body["metadata"]["resourceVersion"].clone();
        }
        essence(step, &answer, body)
    }

    /// Asks kube-apiserver, and notes its answers.
    fn learn(&mut self, story: &mut Story) {
        for step in &mut *story {
            step.answer = self.ask(step);
        }
        // It serves a new definition only after a while.
        if story
            .iter()
            .any(|step| step.path.starts_with(DEFINITIONS) && !step.path.contains("dryRun"))
        {
            std::thread::sleep(Duration::from_secs(6));
        }
    }

    /// Asks Holdfast, up to the first answer that differs.
    fn check(&mut self, story: &Story) -> Option<String> {
        story.iter().enumerate().find_map(|(number, step)| {
            let what = difference("", &step.answer, &self.ask(step))?;
            let before = story[..number]
                .iter()
                .rfind(|step| step.answer["object"].is_object());
            let before = before.map_or(&Value::Null, |step| &step.answer["object"]);
            Some(format!(
                "{} {}: {what:.1500}\n  body {:.1500}\n  before {:.4000}",
                step.verb,
                step.path,
                step.body.to_string(),
                before.to_string()
            ))
        })
    }
}

/// What must be the same of an answer: not times and ids, nor an order that upstream leaves to chance.
fn essence(step: &Step, answer: &Answer, mut body: Value) -> Value {
    let is_custom = !step.path.starts_with("/api/")
        && !["/apps/", "/batch/", "/autoscaling/", "/events."]
            .iter()
            .any(|group| step.path.contains(group));
    let mut essence = json!({ "code": answer.status });
    if let Some(fields) = &step.fields {
        for pointer in fields {
            essence[pointer] = body.pointer(pointer).cloned().unwrap_or_default();
        }
    } else if answer.status == 422 {
        // Other tests are about the rules of kinds that ship with the binary.
        let causes = body["details"]["causes"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|_| is_custom);
        let causes: std::collections::BTreeSet<_> = causes.map(Value::to_string).collect();
        essence["causes"] = json!(causes);
    } else if answer.status >= 300 {
        essence["message"] = body["message"].take();
    } else if !step.path.starts_with(DEFINITIONS) && step.verb != "DELETE" {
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
        essence["object"] = body;
        let warnings: std::collections::BTreeSet<_> = answer
            .warnings()
            .into_iter()
            .filter(|_| is_custom)
            .collect();
        essence["warnings"] = json!(warnings);
    }
    essence
}

/// The first place at which two values differ. Null is the same as nothing, except in the objects of `example.com`.
fn difference(path: &str, theirs: &Value, ours: &Value) -> Option<String> {
    let version = theirs["apiVersion"].as_str().unwrap_or_default();
    match (theirs, ours) {
        _ if theirs == ours => None,
        (Value::Object(one), Value::Object(other)) if theirs["code"] == ours["code"] => one
            .keys()
            .chain(other.keys())
            .find_map(|name| difference(&format!("{path}.{name}"), &theirs[name], &ours[name]))
            .or_else(|| {
                (version.starts_with("example.com/") && theirs["kind"].is_string())
                    .then(|| format!("{path} has other nulls: {ours}, but should be {theirs}"))
            }),
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => (0..one.len())
            .find_map(|index| difference(&format!("{path}[{index}]"), &one[index], &other[index])),
        _ => Some(format!(
            "{path} is {:.700}, but should be {:.700}",
            ours.to_string(),
            theirs.to_string()
        )),
    }
}

fn recording(name: &str) -> PathBuf {
    [
        env!("CARGO_MANIFEST_DIR"),
        "api/compared/recorded",
        &format!("{name}.json.gz"),
    ]
    .iter()
    .collect()
}

/// Writes a recording, if `RECORD` is set.
fn keep(name: &str, answers: &impl Serialize) {
    if holdfast_testkit::from_env("RECORD").is_some() {
        let mut file = GzEncoder::new(File::create(recording(name)).unwrap(), Compression::best());
        file.write_all(&serde_json::to_vec(answers).unwrap())
            .unwrap();
    }
}

fn recorded<T: serde::de::DeserializeOwned>(name: &str) -> T {
    serde_json::from_reader(BufReader::new(GzDecoder::new(
        File::open(recording(name)).unwrap(),
    )))
    .unwrap()
}

fn assert_none(differences: &[String]) {
    assert!(
        differences.is_empty(),
        "{} stories differ:\n{}",
        differences.len(),
        differences[..differences.len().min(200)].join("\n")
    );
}

/// Tells the stories to both servers. The first `kept` are recorded, and those that differ.
fn compare(name: &str, kept: usize, stories: impl IntoIterator<Item = Story>) {
    let (upstream, api) = (Upstream::start(), Api::start());
    let (mut theirs, mut ours) = (Teller::new(&upstream.endpoint), Teller::new(&api.endpoint));
    let (mut recorded, mut differences) = (Vec::new(), Vec::new());
    let mut codes = std::collections::BTreeMap::<String, usize>::new();
    for (number, mut story) in stories.into_iter().enumerate() {
        theirs.learn(&mut story);
        for step in &story {
            *codes
                .entry(format!("{} {}", step.verb, step.answer["code"]))
                .or_default() += 1;
        }
        let difference = ours.check(&story);
        recorded.extend((number < kept || difference.is_some()).then_some(story));
        differences.extend(difference);
    }
    eprintln!(
        "{name}: {} requests: {codes:?}",
        codes.values().sum::<usize>()
    );
    if kept > 0 {
        keep(name, &recorded);
    }
    assert_none(&differences);
}

/// Tells the recorded stories to Holdfast.
fn repeat(name: &str) {
    let stories: Vec<Story> = recorded(name);
    let api = Api::start();
    let mut ours = Teller::new(&api.endpoint);
    assert_none(
        &stories
            .iter()
            .filter_map(|story| ours.check(story))
            .collect::<Vec<_>>(),
    );
}
