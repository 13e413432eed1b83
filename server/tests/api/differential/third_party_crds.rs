//! Widely used third-party CRDs, tested with random objects generated from their schemas.

use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use super::scenario::{Method, Step};
use super::{CRDS, compare};

/// Go modules and their directories of CRDs and examples. The `DEFINITIONS` environment variable adds a directory.
const MODULES: [(&str, &[&str]); 4] = [
    (
        "sigs.k8s.io/gateway-api@v1.6.3",
        &[
            "config/crd/standard",
            "examples/standard",
            "hack/invalid-examples/standard",
        ],
    ),
    (
        "sigs.k8s.io/kueue@v0.17.0",
        &["config/components/crd/bases"],
    ),
    (
        "github.com/cert-manager/cert-manager@v1.21.3",
        &["deploy/crds"],
    ),
    ("istio.io/api@v1.32.0", &["kubernetes", "tests/testdata"]),
];

fn download_module(name: &str) -> PathBuf {
    let output = Command::new("go")
        .args(["mod", "download", "-json", name])
        .output()
        .unwrap();
    let info: Value = serde_json::from_slice(&output.stdout).unwrap();
    info["Dir"]
        .as_str()
        .unwrap_or_else(|| panic!("{info}"))
        .into()
}

/// Reads all objects from the files under `path`.
fn read_objects(path: &Path) -> Vec<Value> {
    if let Ok(dir) = path.read_dir() {
        return dir
            .flat_map(|file| read_objects(&file.unwrap().path()))
            .collect();
    }
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let documents = text
        .split("\n---")
        .filter_map(|one| decode(MediaType::Yaml, one.as_bytes(), Models::builtin(), None).ok());
    documents
        .map(|one| serde_json::to_value(one.value).unwrap())
        .filter(Value::is_object)
        .collect()
}

/// Generates a value with valid types and all required fields, so that the CEL rules are evaluated.
fn value(schema: &Value, depth: u32, rng: &mut StdRng) -> Value {
    if let Some(choices) = schema["enum"].as_array() {
        return choices.choose(rng).unwrap().clone();
    }
    match schema["type"].as_str().unwrap_or_default() {
        "boolean" => rng.random_bool(0.5).into(),
        "string" if schema["format"] == "date-time" => "2026-01-02T03:04:05Z".into(),
        "string" if schema["format"] == "byte" => "YQ==".into(),
        "string" => json!(
            [
                "a",
                "a",
                "b",
                "/a",
                "10s",
                "example.com",
                "HTTPS",
                "Service"
            ]
            .choose(rng)
        ),
        "array" => (0..rng
            .random_range(1..=2)
            .min(schema["maxItems"].as_i64().unwrap_or(2)))
            .map(|_| value(&schema["items"], depth + 1, rng))
            .collect(),
        "object" if schema["additionalProperties"].is_object() => {
            json!({ "a": value(&schema["additionalProperties"], depth + 1, rng) })
        }
        "object" => {
            let fields = schema["properties"].as_object().into_iter().flatten();
            let probability = if depth < 6 {
                (2.5 / fields.clone().count() as f64).min(0.5)
            } else {
                0.0
            };
            let field = |(name, field): (&String, _)| {
                let is_required = name == "spec"
                    || schema["required"]
                        .as_array()
                        .is_some_and(|all| all.contains(&json!(name)));
                (is_required || name != "status" && rng.random_bool(probability))
                    .then(|| (name.clone(), value(field, depth + 1, rng)))
            };
            fields.filter_map(field).collect()
        }
        _ => rng.random_range(1..4).into(),
    }
}

#[test]
#[ignore = "needs kube-apiserver and Go: make compare-api"]
fn third_party_crd_validation_matches_kube_apiserver() {
    let dirs = MODULES
        .iter()
        .flat_map(|(name, dirs)| dirs.iter().map(|dir| download_module(name).join(dir)));
    let all = dirs
        .chain(std::env::var_os("DEFINITIONS").map(PathBuf::from))
        .flat_map(|dir| read_objects(&dir));
    let (crds, examples): (Vec<_>, Vec<_>) =
        all.partition(|one| one["kind"] == "CustomResourceDefinition");
    let mut rng = StdRng::seed_from_u64(holdfast_testkit::seed());
    let mut scenarios = vec![
        crds.iter()
            .map(|one| Step::new(Method::Post, CRDS, one.clone()))
            .collect(),
    ];
    for spec in crds.iter().map(|one| &one["spec"]) {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let version = spec["versions"]
            .as_array()
            .unwrap()
            .iter()
            .find(|one| one["storage"] == true)
            .unwrap();
        let api_version = format!("{}/{}", text(&spec["group"]), text(&version["name"]));
        let scope = if spec["scope"] == "Namespaced" {
            "/namespaces/default"
        } else {
            ""
        };
        let path = format!(
            "/apis/{api_version}{scope}/{}?dryRun=All&fieldManager=one",
            text(&spec["names"]["plural"])
        );
        let matching_examples = examples
            .iter()
            .filter(|one| one["kind"] == spec["names"]["kind"])
            .cloned();
        for mut object in matching_examples
            .chain((0..50).map(|_| value(&version["schema"]["openAPIV3Schema"], 0, &mut rng)))
        {
            object["apiVersion"] = json!(api_version);
            object["kind"] = spec["names"]["kind"].clone();
            object["metadata"] = json!({ "name": "one" });
            scenarios.push(vec![Step::new(Method::Post, &path, object)]);
        }
    }
    compare("third_party_crds", 0, scenarios);
}
