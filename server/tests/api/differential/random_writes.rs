//! Random applies, updates and patches by several field managers.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use super::random_objects::{self as objects, Generator, generate};
use super::scenario::Method::{Apply, Get, MergePatch, Post, Put, StrategicPatch};
use super::scenario::{Scenario, Step, load};
use super::{CRDS, compare, replay};

/// Number of writes per object.
const WRITES: usize = 12;

/// A resource, the subresources from which each write picks one, and its objects.
type Subject = (&'static str, &'static [&'static str], Generator);

const MANAGED_FIELDS: [Subject; 7] = [
    ("configmaps", &[""], objects::config_map),
    (
        "deployments",
        &["", "", "", "", "/status", "/scale"],
        objects::deployment,
    ),
    ("pods", &["", "/status"], objects::pod),
    ("services", &[""], objects::service),
    (
        "horizontalpodautoscalers",
        &["", "", "", "/status"],
        objects::autoscaler,
    ),
    ("things", &["", "", "", "/status"], objects::thing),
    (
        "things",
        &["", "", "", "/status"],
        objects::thing_in_any_version,
    ),
];

/// Generates the sequence of writes to one object.
fn scenario((plural, subresources, generator): Subject, id: usize, rng: &mut StdRng) -> Scenario {
    let name = &*format!("n{id}");
    let mut scenario = Scenario::new();
    for number in 0..WRITES {
        let mut body = generate(generator, *[0.15, 0.4, 0.7].choose(rng).unwrap(), rng);
        body["metadata"]["name"] = name.into();
        let version = body["apiVersion"].as_str().unwrap().to_owned();
        let collection = format!(
            "/{}/{version}/namespaces/default/{plural}",
            if version == "v1" { "api" } else { "apis" },
        );
        let patch = if version.contains("example.com") {
            MergePatch
        } else {
            StrategicPatch
        };
        let verbs: &[_] = if number == 0 {
            &[Post, Apply]
        } else {
            &[Apply, Apply, Apply, Apply, Put, MergePatch, patch]
        };
        let verb = *verbs.choose(rng).unwrap();
        let subresource = if number > 0 {
            *subresources.choose(rng).unwrap()
        } else {
            ""
        };
        if subresource == "/scale" {
            // Use a new count each time. Otherwise upstream splits an entry in two and picks one nondeterministically.
            body = json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": { "name": name }, "spec": { "replicas": 10 + number } });
        } else if verb != Apply && rng.random_bool(0.2) {
            // Imitate client-side `kubectl apply`.
            body["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] =
                body.to_string().into();
        } else if verb == Put && rng.random_bool(0.1) {
            body["metadata"]["managedFields"] = json!([{}]);
        }
        let manager = ["one", "two", "kubectl"].choose(rng).unwrap();
        let force = if verb == Apply && rng.random_bool(0.6) {
            "&force=true"
        } else {
            ""
        };
        let path = if verb == Post {
            collection.clone()
        } else {
            format!("{collection}/{name}{subresource}")
        };
        scenario.push(Step::new(
            verb,
            format!("{path}?fieldManager={manager}{force}"),
            body,
        ));
        if subresource == "/scale" {
            scenario.push(Step::new(Get, format!("{collection}/{name}"), Value::Null));
        }
    }
    scenario
}

/// Returns the scenarios of a file, and then generated ones with this many writes.
fn scenarios(
    name: &str,
    writes: u64,
    generator: fn(usize, &mut StdRng) -> Scenario,
) -> impl Iterator<Item = Scenario> {
    let mut rng = StdRng::seed_from_u64(holdfast_testkit::seed());
    let writes = usize::try_from(holdfast_testkit::from_env("WRITES").unwrap_or(writes)).unwrap();
    load(name)
        .into_iter()
        .chain((0..writes.div_ceil(WRITES)).map(move |id| generator(id, &mut rng)))
}

fn managed_fields(id: usize, rng: &mut StdRng) -> Scenario {
    scenario(MANAGED_FIELDS[id % MANAGED_FIELDS.len()], id, rng)
}

fn cel(id: usize, rng: &mut StdRng) -> Scenario {
    if id.is_multiple_of(2) {
        return scenario(("gates", &["", "", "/status"], objects::gate), id, rng);
    }
    (0..WRITES)
        .map(|_| {
            Step::new(
                Post,
                format!("{CRDS}?dryRun=All"),
                generate(objects::crd, 0.3, rng),
            )
        })
        .collect()
}

/// The comparison would prove little if both servers rejected everything.
#[test]
fn each_generator_makes_objects_that_are_accepted() {
    let api = crate::api::harness::Api::start();
    let (mut runner, mut rng) = (super::Runner::new(&api.endpoint), StdRng::seed_from_u64(1));
    for step in [load("managed_fields"), load("cel")].concat().concat() {
        runner.send(&step);
    }
    let mut generated: Vec<_> = (0..MANAGED_FIELDS.len())
        .map(|id| managed_fields(id, &mut rng))
        .collect();
    generated.extend([0, 1].map(|id| cel(id, &mut rng)));
    for steps in generated {
        assert!(
            steps.iter().any(|step| runner.send(step)["code"] == 201),
            "{}",
            steps[0]
        );
    }
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn managed_fields_match_kube_apiserver() {
    compare(
        "managed_fields",
        150,
        scenarios("managed_fields", 100_000, managed_fields),
    );
}

#[test]
fn managed_fields_match_the_recording() {
    replay("managed_fields");
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn cel_validation_matches_kube_apiserver() {
    compare("cel", 50, scenarios("cel", 5_000, cel));
}

#[test]
fn cel_validation_matches_the_recording() {
    replay("cel");
}
