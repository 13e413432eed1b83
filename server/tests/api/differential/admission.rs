//! Admission: the requests in `admission/*.yaml`, and upstream's own test pods under every Pod Security Standard.
//!
//! A step is `[verb, path, body, JSON pointers]`. Besides those pointers, the status code, the reason, the message and
//! the warnings must match. The pointer `~` exempts the message. `[WAIT]` lets the caches of kube-apiserver catch up;
//! Holdfast gets no time for that.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::upstream::Upstream;
use super::{Runner, Step, assert_no_differences, difference, recorded, save_recording, step};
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

fn compared_step(verb: &str, path: &str, body: Value, pointers: &[&str]) -> Step {
    let message = (!pointers.contains(&"~")).then_some("/message");
    let pointers = pointers.iter().copied().filter(|pointer| *pointer != "~");
    let fields = ["/reason", "warnings"]
        .into_iter()
        .chain(message)
        .chain(pointers);
    Step {
        fields: Some(fields.map(str::to_owned).collect()),
        ..step(verb, path, body)
    }
}

fn read_yaml(path: &Path) -> Value {
    serde_saphyr::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

fn steps_in(name: &str) -> Vec<Step> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(format!("api/differential/admission/{name}.yaml"));
    let file = read_yaml(&path);
    let parse = |step: &Value| {
        let mut path = step[1].as_str().unwrap_or_default().to_owned();
        for (name, value) in file["paths"].as_object().unwrap() {
            path = path.replace(name, value.as_str().unwrap());
        }
        let pointers = step[3].as_array().into_iter().flatten();
        let pointers: Vec<_> = pointers.map(|pointer| pointer.as_str().unwrap()).collect();
        compared_step(step[0].as_str().unwrap(), &path, step[2].clone(), &pointers)
    };
    file["steps"]
        .as_array()
        .unwrap()
        .iter()
        .map(parse)
        .collect()
}

/// Creates each of upstream's test pods in a namespace for each level and version.
fn pod_security_steps() -> Vec<Step> {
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
    let (mut setup, mut creates) = (Vec::new(), vec![step("WAIT", "", Value::Null)]);
    for (level, version) in ["baseline", "restricted"]
        .into_iter()
        .flat_map(|level| VERSIONS.map(|version| (level, version)))
    {
        let name = format!("{level}-{}", version.replace('.', "-"));
        let labels = json!({ "pod-security.kubernetes.io/enforce": level, "pod-security.kubernetes.io/enforce-version": version });
        setup.push(compared_step(
            "POST",
            "/api/v1/namespaces",
            json!({ "metadata": { "name": name, "labels": labels } }),
            &[],
        ));
        let path = format!("/api/v1/namespaces/{name}");
        setup.push(compared_step(
            "POST",
            &format!("{path}/serviceaccounts"),
            json!({ "metadata": { "name": "app" } }),
            &[],
        ));
        creates.extend(pods.values().map(|pod| Step {
            fields: Some(vec!["/message".to_owned()]),
            ..step("POST", format!("{path}/pods?dryRun=All"), pod.clone())
        }));
    }
    [setup, creates].concat()
}

/// Sends the steps to a server, with the address of a webhook filled in. Returns the responses.
fn run(endpoint: &str, steps: &[Step], wait: Duration) -> Vec<Value> {
    let server = JsonServer::start(|_, path, review| webhook(path, review));
    let mut runner = Runner::new(endpoint);
    let send = |step: &Step| {
        if step.verb == "WAIT" {
            std::thread::sleep(wait);
            return Value::Null;
        }
        let body = step
            .body
            .to_string()
            .replace("$URL", &server.url)
            .replace("$CA", &STANDARD.encode(server.ca_pem()));
        runner.send(&Step {
            body: serde_json::from_str(&body).unwrap(),
            ..step.clone()
        })
    };
    steps.iter().map(send).collect()
}

fn differences(steps: &[Step]) -> Vec<String> {
    let api = Api::start();
    let responses = run(&api.endpoint, steps, Duration::ZERO);
    let compare = |(step, actual): (&Step, Value)| {
        difference("", &step.response, &actual)?;
        let (verb, path, body) = (&step.verb, &step.path, step.body.to_string());
        Some(format!(
            "{verb} {path} {body:.400}\n  expected {}\n  actual   {actual}",
            step.response
        ))
    };
    steps.iter().zip(responses).filter_map(compare).collect()
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn admission_matches_kube_apiserver() {
    let files = FILES.map(|name| (name, steps_in(name)));
    let mut found = Vec::new();
    for (name, mut steps) in files
        .into_iter()
        .chain([("pod_security", pod_security_steps())])
    {
        let upstream = Upstream::start_with("--allow-privileged=true");
        let responses = run(&upstream.endpoint, &steps, Duration::from_secs(6));
        steps
            .iter_mut()
            .zip(responses)
            .for_each(|(step, response)| step.response = response);
        save_recording(&format!("admission_{name}"), &steps);
        found.extend(differences(&steps));
    }
    assert_no_differences(&found);
}

fn replay(name: &str) {
    assert_no_differences(&differences(&recorded::<Vec<Step>>(&format!(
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
