//! Random applies, updates and patches by several managers, of the objects in `owners.yaml` and `rules.yaml`.
//!
//! In these files a field whose name ends in `?` may be missing, `{one: [..]}` is one of the values, and `{some: [..]}` a list
//! of some of them in any order.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use super::{DEFINITIONS, Story, compare, repeat, step};

/// Writes to one object.
const WRITES: usize = 12;

/// Makes a value from its pattern. `share` of the optional fields are there.
fn pick(pattern: &Value, share: f64, random: &mut StdRng) -> Value {
    if let Some(choices) = pattern["one"].as_array() {
        return pick(choices.choose(random).unwrap(), share, random);
    }
    if let Some(choices) = pattern["some"].as_array() {
        let mut items = choices.clone();
        items.shuffle(random);
        items.truncate(random.random_range(1..=choices.len()));
        return pick(&items.into(), share, random);
    }
    match pattern {
        Value::Array(items) => items.iter().map(|item| pick(item, share, random)).collect(),
        Value::Object(fields) => {
            let field = |(name, field): (&String, _)| {
                let is_there = !name.ends_with('?') || random.random_bool(share);
                is_there.then(|| {
                    (
                        name.trim_end_matches('?').to_owned(),
                        pick(field, share, random),
                    )
                })
            };
            fields.iter().filter_map(field).collect()
        }
        other => other.clone(),
    }
}

/// The life of one object.
fn story(subject: &Value, name: &str, random: &mut StdRng) -> Story {
    let mut story = Story::new();
    for number in 0..WRITES {
        let mut body = pick(
            &subject["object"],
            *[0.15, 0.4, 0.7].choose(random).unwrap(),
            random,
        );
        body["metadata"]["name"] = name.into();
        let version = body["apiVersion"].as_str().unwrap().to_owned();
        let all = format!(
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
        let verb = *verbs.choose(random).unwrap();
        let part = pick(&subject["parts"], 1.0, random);
        let part = part.as_str().filter(|_| number > 0).unwrap_or_default();
        if part == "/scale" {
            // Each write has a new number. Otherwise upstream makes two entries of one, and chance decides which counts.
            body = json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": { "name": name }, "spec": { "replicas": 10 + number } });
        } else if verb != "APPLY" && random.random_bool(0.2) {
            // As `kubectl apply` without `--server-side` does.
            body["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] =
                body.to_string().into();
        } else if verb == "PUT" && random.random_bool(0.1) {
            body["metadata"]["managedFields"] = json!([{}]);
        }
        let manager = ["one", "two", "kubectl"].choose(random).unwrap();
        let force = if verb == "APPLY" && random.random_bool(0.6) {
            "&force=true"
        } else {
            ""
        };
        let path = if verb == "POST" {
            all.clone()
        } else {
            format!("{all}/{name}{part}")
        };
        story.push(step(
            verb,
            format!("{path}?fieldManager={manager}{force}"),
            body,
        ));
        if part == "/scale" {
            story.push(step("GET", format!("{all}/{name}"), Value::Null));
        }
    }
    story
}

fn stories(text: &str, writes: u64) -> impl Iterator<Item = Story> {
    let file: Value = serde_saphyr::from_str(text).unwrap();
    let list = |name: &str| file[name].as_array().cloned().unwrap_or_default();
    let mut random = StdRng::seed_from_u64(holdfast_testkit::seed());
    let written = |one: &Value| {
        step(
            one[0].as_str().unwrap(),
            one[1]
                .as_str()
                .unwrap()
                .replace("$DEFINITIONS", DEFINITIONS),
            one[2].clone(),
        )
    };
    let fixed: Vec<Story> = list("stories")
        .iter()
        .map(|story| story.as_array().unwrap().iter().map(written).collect())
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
                            format!("{DEFINITIONS}?dryRun=All"),
                            pick(pattern, 0.3, &mut random),
                        )
                    })
                    .collect(),
                None => story(&subject, &format!("n{number}"), &mut random),
            }
        }))
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn fields_have_the_same_owners_as_in_kube_apiserver() {
    compare("owners", 150, stories(include_str!("owners.yaml"), 100_000));
}

#[test]
fn fields_have_the_recorded_owners() {
    repeat("owners");
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn rules_refuse_the_same_as_in_kube_apiserver() {
    compare("rules", 50, stories(include_str!("rules.yaml"), 5_000));
}

#[test]
fn rules_refuse_what_is_recorded() {
    repeat("rules");
}
