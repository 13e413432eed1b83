//! Admission: the requests in `admission_*.yaml`, and upstream's own test pods under every Pod Security Standard.
//!
//! Between two scenarios, the caches of kube-apiserver get time to catch up. Holdfast gets none.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::scenario::{Method, Scenario, Step, load};
use super::upstream::Upstream;
use super::{Runner, assert_no_differences, difference, recorded, save_recording};
use crate::api::admission::respond;
use crate::api::harness::Api;
use crate::api::json_server::JsonServer;

const FILES: [&str; 3] = ["plugins", "webhooks", "policies"];

/// The versions in which a Pod Security Standard changed, and their predecessors where that adds a case.
const VERSIONS: [&str; 13] = [
    "v1.0", "v1.8", "v1.19", "v1.22", "v1.23", "v1.25", "v1.27", "v1.29", "v1.31", "v1.32",
    "v1.34", "v1.35", "latest",
];

/// The webhook of all scenarios. Its path selects what it does.
fn webhook(path: &str, review: &Value) -> Value {
    let request = &review["request"];
    let annotations = &request["object"]["metadata"]["annotations"];
    let path = path.split('?').next().unwrap();
    let response = match path.trim_start_matches('/').split_once('/').unwrap() {
        // Denies with a description of the request.
        ("describe", _) => {
            json!({ "allowed": false, "status": { "message": without_volatile_fields(request).to_string() } })
        }
        // Returns the response that an annotation of the object contains.
        ("respond", name) => annotations[name]
            .as_str()
            .map_or(json!({ "allowed": true }), |text| {
                serde_json::from_str(text).unwrap()
            }),
        // Appends a letter to an annotation, which shows the order of the calls.
        ("append", letter) => {
            let trace = format!("{}{letter}", annotations["trace"].as_str().unwrap());
            json!({ "allowed": true, "patch": [{ "op": "add", "path": "/metadata/annotations/trace", "value": trace }] })
        }
        ("replicas", count) => {
            let count: u32 = count.parse().unwrap();
            json!({ "allowed": true, "patch": [{ "op": "add", "path": "/spec/replicas", "value": count }] })
        }
        other => panic!("{other:?}"),
    };
    respond(review, response)
}

/// Replaces what differs between servers by its type.
fn without_volatile_fields(value: &Value) -> Value {
    const VOLATILE: [&str; 8] = [
        "uid",
        "resourceVersion",
        "creationTimestamp",
        "time",
        "lastTransitionTime",
        "userInfo",
        "deletionTimestamp",
        "fieldsV1",
    ];
    match value {
        Value::Array(items) => {
            let mut items: Vec<_> = items.iter().map(without_volatile_fields).collect();
            // The order of `managedFields` depends on the time.
            items.sort_by_key(|item| item["manager"].to_string());
            json!(items)
        }
        Value::Object(fields) => {
            let field = |(name, value): (&String, &Value)| match VOLATILE.contains(&name.as_str()) {
                true => (name.clone(), json!(!value.is_null())),
                false => (name.clone(), without_volatile_fields(value)),
            };
            // Upstream adds preconditions to the options for deleting a namespace.
            let fields = fields
                .iter()
                .filter(|(name, value)| !value.is_null() && *name != "preconditions");
            json!(fields.map(field).collect::<BTreeMap<_, _>>())
        }
        other => other.clone(),
    }
}

fn read_yaml(path: &Path) -> Value {
    serde_saphyr::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// Creates each of upstream's test pods in a namespace for each level and version.
fn pod_security_steps() -> Vec<Scenario> {
    let module = Command::new("go")
        .args([
            "-C",
            "upstream",
            "list",
            "-m",
            "-f",
            "{{.Dir}}",
            "k8s.io/pod-security-admission",
        ])
        .output()
        .unwrap();
    let data =
        PathBuf::from(String::from_utf8(module.stdout).unwrap().trim()).join("test/testdata");
    let mut pods = BTreeMap::new();
    for directory in [
        "baseline/v1.0/fail",
        "baseline/v1.37/fail",
        "baseline/v1.37/pass",
        "restricted/v1.37/fail",
        "restricted/v1.37/pass",
    ] {
        for file in std::fs::read_dir(data.join(directory)).unwrap() {
            let mut pod = read_yaml(&file.unwrap().path());
            (pod["metadata"]["name"], pod["spec"]["serviceAccountName"]) =
                (json!("pod"), json!("app"));
            pods.insert(pod.to_string(), pod);
        }
    }
    let (mut setup, mut creates) = (Vec::new(), Vec::new());
    let create = |path: &str, body| Step::new(Method::Post, path, body).comparing(&["/message"]);
    for (level, version) in ["baseline", "restricted"]
        .into_iter()
        .flat_map(|level| VERSIONS.map(|version| (level, version)))
    {
        let name = format!("{level}-{}", version.replace('.', "-"));
        let labels = json!({ "pod-security.kubernetes.io/enforce": level, "pod-security.kubernetes.io/enforce-version": version });
        setup.push(create(
            "/api/v1/namespaces",
            json!({ "metadata": { "name": name, "labels": labels } }),
        ));
        let path = format!("/api/v1/namespaces/{name}");
        setup.push(create(
            &format!("{path}/serviceaccounts"),
            json!({ "metadata": { "name": "app" } }),
        ));
        creates.extend(
            pods.values()
                .map(|pod| create(&format!("{path}/pods?dryRun=All"), pod.clone())),
        );
    }
    vec![setup, creates]
}

/// Sends the steps to a server, with the address of a webhook filled in. Returns them with its responses.
fn run(endpoint: &str, mut scenarios: Vec<Scenario>, wait: Duration) -> Vec<Scenario> {
    let server = JsonServer::start(|_, path, review| webhook(path, review));
    let (mut runner, ca) = (Runner::new(endpoint), STANDARD.encode(server.ca_pem()));
    for scenario in &mut scenarios {
        for step in scenario {
            step.response = runner.send(&step.expand([("$URL", &server.url), ("$CA", &ca)]));
        }
        std::thread::sleep(wait);
    }
    scenarios
}

fn differences(expected: &[Scenario]) -> Vec<String> {
    let api = Api::start();
    let actual = run(&api.endpoint, expected.to_vec(), Duration::ZERO);
    let compare = |(step, actual): (&Step, Step)| {
        difference("", &step.response, &actual.response)?;
        Some(format!(
            "{step}\n  expected {}\n  actual   {}",
            step.response, actual.response
        ))
    };
    expected
        .iter()
        .flatten()
        .zip(actual.concat())
        .filter_map(compare)
        .collect()
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn admission_matches_kube_apiserver() {
    let files = FILES.map(|name| (name, load(&format!("admission_{name}"))));
    let mut found = Vec::new();
    for (name, steps) in files
        .into_iter()
        .chain([("pod_security", pod_security_steps())])
    {
        let upstream = Upstream::start_with("--allow-privileged=true");
        let steps = run(&upstream.endpoint, steps, Duration::from_secs(6));
        save_recording(&format!("admission_{name}"), &steps);
        found.extend(differences(&steps));
    }
    assert_no_differences(&found);
}

fn replay(name: &str) {
    assert_no_differences(&differences(&recorded::<Vec<Scenario>>(&format!(
        "admission_{name}"
    ))));
}

#[test]
fn admission_plugins_match_the_recording() {
    replay("plugins");
}

#[test]
fn admission_webhooks_match_the_recording() {
    replay("webhooks");
}

#[test]
fn admission_policies_match_the_recording() {
    replay("policies");
}

#[test]
fn admission_pod_security_matches_the_recording() {
    replay("pod_security");
}
