//! Validation and defaulting: every field of every kind is mutated, and sent as a dry run of a create, an update or a
//! write to a subresource.
//!
//! `seeds/` has valid objects. `cases` derives the mutations from the schema, including those of the fields that no seed
//! sets. `differences.txt` lists where Holdfast's response is known to differ from kube-apiserver's.

mod cases;
mod outcome;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_machinery::scheme::api_resource::{ApiResource, Scheme};
use serde::Deserialize;
use serde_json::{Value, json};

use self::cases::{Case, Generator};
use self::outcome::{Outcome, normalized_object};
use super::inventory::CONNECTIONS;
use super::upstream::Upstream;
use super::{recorded, save_recording};
use crate::api::harness::Api;
use crate::api::http_client::{Connection, Response, get, post, put};

/// In this order, because a LimitRange or a quota affects the objects after it.
const FILES: [&str; 7] = [
    "pods",
    "workloads",
    "storage",
    "networking",
    "access",
    "devices",
    "cluster",
];

/// The outcomes of all requests, by their descriptions.
type Outcomes = BTreeMap<String, Outcome>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Seed {
    object: Value,
    /// The bodies of writes to subresources, which are applied in alphabetical order. One without `kind` is merged into
    /// the stored object.
    #[serde(default)]
    subresources: BTreeMap<String, Value>,
    /// Also mutates the unset fields next to those of the seed, even if another seed has covered them.
    #[serde(default)]
    siblings: bool,
}

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("api/differential/mutation")
}

fn seeds() -> Vec<Seed> {
    let read = |name| -> Vec<Seed> {
        let path = directory().join(format!("seeds/{name}.yaml"));
        serde_saphyr::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
    };
    FILES.into_iter().flat_map(read).collect()
}

fn resource_of(object: &Value) -> &'static ApiResource {
    let mut resources = Scheme::builtin().all().iter();
    resources
        .find(|resource| {
            object["kind"] == resource.kind && object["apiVersion"] == resource.api_version()
        })
        .unwrap()
}

fn merge(object: &mut Value, patch: &Value) {
    match patch {
        Value::Object(fields) => fields
            .iter()
            .for_each(|(name, value)| merge(&mut object[name], value)),
        _ => *object = patch.clone(),
    }
}

/// Sends the mutations of seeds to one server.
struct Session<'a> {
    endpoint: String,
    connection: Connection,
    generator: Generator<'a>,
    /// How long the controllers in the server may take to react to a write.
    settle_time: Duration,
    /// One in this many mutations is sent.
    stride: usize,
    outcomes: Outcomes,
}

impl Session<'_> {
    fn run(&mut self, seed: &Seed) {
        let resource = resource_of(&seed.object);
        let prefix = if resource.group.is_empty() {
            "api"
        } else {
            "apis"
        };
        let namespace = if resource.namespaced {
            "namespaces/default/"
        } else {
            ""
        };
        let collection = format!(
            "/{prefix}/{}/{namespace}{}",
            resource.api_version(),
            resource.plural
        );
        let name = seed.object["metadata"]["name"]
            .as_str()
            .unwrap_or("unnamed");
        let (path, title) = (
            format!("{collection}/{name}"),
            format!("{} {name}", resource.kind),
        );
        let scope = format!("{}/{}", resource.api_version(), resource.kind);

        let cases = self
            .generator
            .cases(&scope, &seed.object, seed.siblings, |name| name != "status");
        self.send_all(
            &format!("{title} create"),
            post,
            &collection,
            &seed.object,
            cases.iter(),
        );
        if !resource.is_stored()
            || !self.store(&format!("{title} create"), post, &collection, &seed.object)
        {
            return;
        }
        for (subresource, body) in &seed.subresources {
            self.run_subresource(
                seed,
                &format!("{title} {subresource}"),
                &path,
                subresource,
                body,
            );
        }
        let stored = self.read(&path);
        self.send_all(
            &format!("{title} update"),
            put,
            &path,
            &stored,
            cases.iter().filter(|case| case.is_for_update),
        );
    }

    fn run_subresource(
        &mut self,
        seed: &Seed,
        title: &str,
        object_path: &str,
        subresource: &str,
        body: &Value,
    ) {
        let path = format!("{object_path}/{subresource}");
        let scope = format!(
            "{}/{}/{subresource}",
            seed.object["apiVersion"], seed.object["kind"]
        );
        if body["kind"].is_string() {
            let cases = self
                .generator
                .cases(&scope, body, false, |name| name != "status");
            let method: Method = if subresource == "scale" { put } else { post };
            return self.send_all(title, method, &path, body, cases.iter());
        }
        let mut typed = body.clone();
        merge(
            &mut typed,
            &json!({ "apiVersion": seed.object["apiVersion"], "kind": seed.object["kind"] }),
        );
        let cases = self
            .generator
            .cases(&scope, &typed, false, |name| body.get(name).is_some());
        let mut object = self.read(object_path);
        merge(&mut object, body);
        self.send_all(title, put, &path, &object, cases.iter());
        if self.store(title, put, &path, &object) {
            let stored = self.read(object_path);
            self.send_all(
                &format!("{title}-again"),
                put,
                &path,
                &stored,
                cases.iter().filter(|case| case.is_for_update),
            );
        }
    }

    /// Reads an object for an update. A controller may change it meanwhile, so the update is unconditional if possible.
    fn read(&mut self, path: &str) -> Value {
        let mut object = self.connection.call(&get(path)).unwrap().ok(200);
        if !resource_of(&object).needs_version {
            object["metadata"]["resourceVersion"].take();
        }
        object
    }

    /// Repeats an update that has conflicted with the status update of a controller.
    fn call(&mut self, method: Method, path: &str, body: &Value) -> Response {
        let response = self.call_once(method, path, body);
        if response.status != 409 || !response.text().contains("the object has been modified") {
            return response;
        }
        let mut body = body.clone();
        let current = self
            .connection
            .call(&get(path.split('?').next().unwrap()))
            .unwrap()
            .json();
        if !["APIService", "FlowSchema"].contains(&current["kind"].as_str().unwrap()) {
            return response;
        }
        body["metadata"]["resourceVersion"] = current["metadata"]["resourceVersion"].clone();
        self.call_once(method, path, &body)
    }

    fn call_once(&mut self, method: Method, path: &str, body: &Value) -> Response {
        // kube-apiserver panics on a few requests, and then closes the connection.
        self.connection
            .call(&method(path.to_owned(), body))
            .unwrap_or_else(|_| {
                self.connection = Connection::open(&self.endpoint).unwrap();
                Response {
                    status: 500,
                    headers: Vec::new(),
                    body: Vec::new(),
                }
            })
    }

    /// Sends the body unchanged and with each mutation, as dry runs.
    fn send_all<'c>(
        &mut self,
        title: &str,
        method: Method,
        path: &str,
        body: &Value,
        cases: impl Iterator<Item = &'c Case>,
    ) {
        let path = format!("{path}?dryRun=All");
        let response = self.call(method, &path, body);
        self.outcomes.insert(
            format!("{title} / seed"),
            Outcome::new(&response, &json!({})),
        );
        let baseline = if response.status < 300 {
            normalized_object(&response)
        } else {
            json!({})
        };
        for case in cases.step_by(self.stride) {
            let mut body = body.clone();
            case.apply(&mut body);
            let outcome = Outcome::new(&self.call(method, &path, &body), &baseline);
            self.outcomes.insert(
                format!("{title} {} {}", case.pointer, case.mutation),
                outcome,
            );
        }
    }

    fn store(&mut self, title: &str, method: Method, path: &str, body: &Value) -> bool {
        let outcome = Outcome::new(&self.call(method, path, body), &json!({}));
        let is_stored = outcome.is_accepted();
        self.outcomes.insert(format!("{title} / stored"), outcome);
        if ["APIService", "CustomResourceDefinition", "FlowSchema"]
            .iter()
            .any(|kind| body["kind"] == *kind)
        {
            std::thread::sleep(self.settle_time);
        }
        is_stored
    }
}

type Method = fn(String, &Value) -> crate::api::http_client::Request;

fn outcomes_of(endpoint: &str, settle_time: Duration, stride: usize) -> Outcomes {
    let definitions = cases::definitions();
    let mut session = Session {
        endpoint: endpoint.to_owned(),
        connection: Connection::open(endpoint).unwrap(),
        generator: Generator::new(&definitions),
        settle_time,
        stride,
        outcomes: Outcomes::new(),
    };
    for seed in seeds() {
        session.run(&seed);
        eprintln!(
            "{} requests, up to {} {}",
            session.outcomes.len(),
            seed.object["kind"],
            seed.object["metadata"]["name"]
        );
    }
    session.outcomes
}

/// Sends the requests to Holdfast. Fails unless the differences from `expected` are those in `differences.txt`.
fn check(expected: &Outcomes, stride: usize) {
    let api = Api::start();
    let actual = outcomes_of(&api.endpoint, Duration::ZERO, stride);
    let (mut found, mut report) = (BTreeSet::new(), String::new());
    for (title, expected) in expected {
        let is_seed = title.ends_with("/ seed") && !expected.is_accepted();
        let difference = actual
            .get(title)
            .map_or((stride == 1).then_some("unsent"), |actual| {
                expected.difference(actual)
            });
        if let Some(difference) = difference.or(is_seed.then_some("invalid")) {
            found.insert(format!("{difference} {title}"));
            writeln!(
                report,
                "{difference} {title}\n  expected {}\n  actual   {}",
                json!(expected),
                json!(actual.get(title))
            )
            .unwrap();
        }
    }
    let rejected = expected
        .values()
        .filter(|outcome| !outcome.is_accepted())
        .count();
    eprintln!(
        "{} requests, of which kube-apiserver rejects {rejected}; {} differences",
        expected.len(),
        found.len()
    );
    let report_path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("mutation-differences.txt");
    std::fs::write(&report_path, report).unwrap();

    let known = std::fs::read_to_string(directory().join("differences.txt")).unwrap();
    let known: Vec<_> = known
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    let patterns =
        regex::RegexSet::new(known.iter().map(|pattern| format!("^{pattern}$"))).unwrap();
    let unknown: Vec<_> = found
        .iter()
        .filter(|line| !patterns.is_match(line))
        .collect();
    assert!(
        unknown.is_empty(),
        "{} new differences, see {}: {:#?}",
        unknown.len(),
        report_path.display(),
        &unknown[..unknown.len().min(20)]
    );
    let matched: BTreeSet<_> = found
        .iter()
        .flat_map(|line| patterns.matches(line))
        .collect();
    let obsolete: Vec<_> = known
        .iter()
        .enumerate()
        .filter(|(index, _)| !matched.contains(index))
        .collect();
    assert!(
        stride > 1 || obsolete.is_empty(),
        "remove from differences.txt: {obsolete:#?}"
    );
    let unrecorded: Vec<_> = actual
        .keys()
        .filter(|title| !expected.contains_key(*title))
        .take(20)
        .collect();
    assert!(
        unrecorded.is_empty(),
        "new fields or seeds; run `make compare-api RECORD=1`: {unrecorded:#?}"
    );
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn mutated_objects_match_kube_apiserver() {
    let upstream = Upstream::start_with("--allow-privileged=true");
    let expected = outcomes_of(&upstream.endpoint, Duration::from_secs(2), 1);
    drop(upstream);
    save_recording("mutations", &expected);
    check(&expected, 1);
}

#[test]
fn mutated_objects_match_the_recording() {
    check(&recorded("mutations"), holdfast_testkit::repetitions(7, 1));
}

#[test]
fn every_writable_kind_and_subresource_has_a_seed() {
    let seeds = seeds();
    let mut missing = Vec::new();
    for resource in Scheme::builtin()
        .all()
        .iter()
        .filter(|resource| resource.supports_verb("create"))
    {
        let seeds: Vec<_> = seeds
            .iter()
            .filter(|seed| std::ptr::eq(resource_of(&seed.object), &**resource))
            .collect();
        // A Binding is tested as a subresource.
        missing.extend(
            (seeds.is_empty() && resource.kind != "Binding").then(|| resource.kind.clone()),
        );
        for subresource in &resource.subresources {
            let is_connect = CONNECTIONS.contains(&subresource.name.as_str());
            if !is_connect
                && !seeds
                    .iter()
                    .any(|seed| seed.subresources.contains_key(&subresource.name))
            {
                missing.push(format!("{}/{}", resource.kind, subresource.name));
            }
        }
    }
    assert_eq!(missing, [""; 0]);
}
