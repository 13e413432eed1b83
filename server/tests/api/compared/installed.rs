//! Definitions that people really install, with random objects made from their schemas.

use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_machinery::scheme::schema::Schemas;
use holdfast_machinery::serializer::decode::{Media, decode};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use super::{DEFINITIONS, compare, step};

/// Go modules, and their folders with definitions and examples. `DEFINITIONS` names one more folder.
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

fn module(name: &str) -> PathBuf {
    let output = Command::new("go")
        .args(["mod", "download", "-json", name])
        .output()
        .unwrap();
    let told: Value = serde_json::from_slice(&output.stdout).unwrap();
    told["Dir"]
        .as_str()
        .unwrap_or_else(|| panic!("{told}"))
        .into()
}

/// All objects in the files below a path.
fn read(path: &Path) -> Vec<Value> {
    if let Ok(folder) = path.read_dir() {
        return folder
            .flat_map(|file| read(&file.unwrap().path()))
            .collect();
    }
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let documents = text
        .split("\n---")
        .filter_map(|one| decode(Media::Yaml, one.as_bytes(), Schemas::builtin(), None).ok());
    documents
        .map(|one| serde_json::to_value(one.value).unwrap())
        .filter(Value::is_object)
        .collect()
}

/// A value with the right types and the required fields, so that the rules are run.
fn value(schema: &Value, depth: u32, random: &mut StdRng) -> Value {
    if let Some(choices) = schema["enum"].as_array() {
        return choices.choose(random).unwrap().clone();
    }
    match schema["type"].as_str().unwrap_or_default() {
        "boolean" => random.random_bool(0.5).into(),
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
            .choose(random)
        ),
        "array" => (0..random
            .random_range(1..=2)
            .min(schema["maxItems"].as_i64().unwrap_or(2)))
            .map(|_| value(&schema["items"], depth + 1, random))
            .collect(),
        "object" if schema["additionalProperties"].is_object() => {
            json!({ "a": value(&schema["additionalProperties"], depth + 1, random) })
        }
        "object" => {
            let fields = schema["properties"].as_object().into_iter().flatten();
            let share = if depth < 6 {
                (2.5 / fields.clone().count() as f64).min(0.5)
            } else {
                0.0
            };
            let field = |(name, field): (&String, _)| {
                let is_required = name == "spec"
                    || schema["required"]
                        .as_array()
                        .is_some_and(|all| all.contains(&json!(name)));
                (is_required || name != "status" && random.random_bool(share))
                    .then(|| (name.clone(), value(field, depth + 1, random)))
            };
            fields.filter_map(field).collect()
        }
        _ => random.random_range(1..4).into(),
    }
}

#[test]
#[ignore = "needs kube-apiserver and Go: make compare-api"]
fn real_definitions_refuse_the_same_as_in_kube_apiserver() {
    let folders = MODULES
        .iter()
        .flat_map(|(name, folders)| folders.iter().map(|folder| module(name).join(folder)));
    let all = folders
        .chain(std::env::var_os("DEFINITIONS").map(PathBuf::from))
        .flat_map(|folder| read(&folder));
    let (definitions, examples): (Vec<_>, Vec<_>) =
        all.partition(|one| one["kind"] == "CustomResourceDefinition");
    let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
    let mut stories = vec![
        definitions
            .iter()
            .map(|one| step("POST", DEFINITIONS, one.clone()))
            .collect(),
    ];
    for spec in definitions.iter().map(|one| &one["spec"]) {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let version = spec["versions"]
            .as_array()
            .unwrap()
            .iter()
            .find(|one| one["storage"] == true)
            .unwrap();
        let api_version = format!("{}/{}", text(&spec["group"]), text(&version["name"]));
        let place = if spec["scope"] == "Namespaced" {
            "/namespaces/default"
        } else {
            ""
        };
        let path = format!(
            "/apis/{api_version}{place}/{}?dryRun=All&fieldManager=one",
            text(&spec["names"]["plural"])
        );
        let own = examples
            .iter()
            .filter(|one| one["kind"] == spec["names"]["kind"])
            .cloned();
        for mut object in
            own.chain((0..50).map(|_| value(&version["schema"]["openAPIV3Schema"], 0, &mut random)))
        {
            object["apiVersion"] = json!(api_version);
            object["kind"] = spec["names"]["kind"].clone();
            object["metadata"] = json!({ "name": "one" });
            stories.push(vec![step("POST", &path, object)]);
        }
    }
    compare("installed", 0, stories);
}
