//! Random applies, updates and patches by several field managers, on the objects in `managed_fields.yaml` and
//! `cel.yaml`.
//!
//! In those files, a field whose name ends in `?` is optional, `{one: [..]}` picks one of the values, and `{some:
//! [..]}` picks a subset in random order.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use super::{CRDS, Scenario, compare, replay, step};

/// Number of writes per object.
const WRITES: usize = 12;

/// Generates a value from a pattern. Each optional field is included with the given probability.
fn generate(pattern: &Value, probability: f64, rng: &mut StdRng) -> Value {
    if let Some(choices) = pattern["one"].as_array() {
        return generate(choices.choose(rng).unwrap(), probability, rng);
    }
    if let Some(choices) = pattern["some"].as_array() {
        let mut items = choices.clone();
        items.shuffle(rng);
        items.truncate(rng.random_range(1..=choices.len()));
        return generate(&items.into(), probability, rng);
    }
    match pattern {
        Value::Array(items) => items
            .iter()
            .map(|item| generate(item, probability, rng))
            .collect(),
        Value::Object(fields) => {
            let field = |(name, field): (&String, _)| {
                let is_present = !name.ends_with('?') || rng.random_bool(probability);
                is_present.then(|| {
                    (
                        name.trim_end_matches('?').to_owned(),
                        generate(field, probability, rng),
                    )
                })
            };
            fields.iter().filter_map(field).collect()
        }
        other => other.clone(),
    }
}

/// Generates the sequence of writes to one object.
fn scenario(subject: &Value, name: &str, rng: &mut StdRng) -> Scenario {
    let mut scenario = Scenario::new();
    for number in 0..WRITES {
        let mut body = generate(
            &subject["object"],
            *[0.15, 0.4, 0.7].choose(rng).unwrap(),
            rng,
        );
        body["metadata"]["name"] = name.into();
        let version = body["apiVersion"].as_str().unwrap().to_owned();
        let collection = format!(
            "/{}/{version}/namespaces/default/{}",
            if version == "v1" { "api" } else { "apis" },
            subject["plural"].as_str().unwrap()
        );
        let patch = if version.contains("example.com") {
            "MERGE"
        } else {
            "STRATEGIC"
        };
        let verbs: &[_] = if number == 0 {
            &["POST", "APPLY"]
        } else {
            &["APPLY", "APPLY", "APPLY", "APPLY", "PUT", "MERGE", patch]
        };
        let verb = *verbs.choose(rng).unwrap();
        let subresource = generate(&subject["parts"], 1.0, rng);
        let subresource = subresource
            .as_str()
            .filter(|_| number > 0)
            .unwrap_or_default();
        if subresource == "/scale" {
            // Use a new count each time. Otherwise upstream splits an entry in two and picks one nondeterministically.
            body = json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": { "name": name }, "spec": { "replicas": 10 + number } });
        } else if verb != "APPLY" && rng.random_bool(0.2) {
            // Imitate client-side `kubectl apply`.
            body["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] =
                body.to_string().into();
        } else if verb == "PUT" && rng.random_bool(0.1) {
            body["metadata"]["managedFields"] = json!([{}]);
        }
        let manager = ["one", "two", "kubectl"].choose(rng).unwrap();
        let force = if verb == "APPLY" && rng.random_bool(0.6) {
            "&force=true"
        } else {
            ""
        };
        let path = if verb == "POST" {
            collection.clone()
        } else {
            format!("{collection}/{name}{subresource}")
        };
        scenario.push(step(
            verb,
            format!("{path}?fieldManager={manager}{force}"),
            body,
        ));
        if subresource == "/scale" {
            scenario.push(step("GET", format!("{collection}/{name}"), Value::Null));
        }
    }
    scenario
}

fn scenarios(text: &str, writes: u64) -> impl Iterator<Item = Scenario> {
    let file: Value = serde_saphyr::from_str(text).unwrap();
    let list = |name: &str| file[name].as_array().cloned().unwrap_or_default();
    let mut rng = StdRng::seed_from_u64(holdfast_testkit::seed());
    let parse_step = |one: &Value| {
        step(
            one[0].as_str().unwrap(),
            one[1].as_str().unwrap().replace("$DEFINITIONS", CRDS),
            one[2].clone(),
        )
    };
    let fixed: Vec<Scenario> = list("stories")
        .iter()
        .map(|scenario| {
            scenario
                .as_array()
                .unwrap()
                .iter()
                .map(parse_step)
                .collect()
        })
        .collect();
    let count = usize::try_from(holdfast_testkit::from_env("WRITES").unwrap_or(writes))
        .unwrap()
        .div_ceil(WRITES);
    let subjects = list("subjects").into_iter().cycle().take(count).enumerate();
    fixed
        .into_iter()
        .chain(subjects.map(move |(number, subject)| {
            match subject.get("definition") {
                Some(pattern) => (0..WRITES)
                    .map(|_| {
                        step(
                            "POST",
                            format!("{CRDS}?dryRun=All"),
                            generate(pattern, 0.3, &mut rng),
                        )
                    })
                    .collect(),
                None => scenario(&subject, &format!("n{number}"), &mut rng),
            }
        }))
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn managed_fields_match_kube_apiserver() {
    compare(
        "managed_fields",
        150,
        scenarios(include_str!("managed_fields.yaml"), 100_000),
    );
}

#[test]
fn managed_fields_match_the_recording() {
    replay("managed_fields");
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn cel_validation_matches_kube_apiserver() {
    compare("cel", 50, scenarios(include_str!("cel.yaml"), 5_000));
}

#[test]
fn cel_validation_matches_the_recording() {
    replay("cel");
}
