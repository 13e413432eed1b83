//! All types of patches, and server-side apply, on built-in objects. The checks are those of `kubernetes`.

use holdfast_machinery::json::{Value, json};

use super::Harness;
use super::kubernetes::{self, collection, write};
use crate::seeds::{self, input, parse, resource_of};

pub(super) const HARNESSES: &[(&str, Harness)] = &[("patch", run)];

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let mut all = seeds::from_yaml("patch");
    for (_, object, _) in seeds::objects() {
        let format = ["strategic-merge-patch+json", "apply-patch+yaml"][all.len() % 2];
        let seed = json!({ "object": object, "patches": [{ "format": format, "patch": object }] });
        all.push(input("patch", seed.to_string()));
    }
    all
}

fn run(input: &[u8]) -> usize {
    let input = parse(input);
    let object = &input["object"];
    let Some(resource) = resource_of(object) else {
        return 0;
    };
    let collection = collection(resource, "default");
    let path = format!("{collection}/{}", object["metadata"]["name"].text());
    let mut requests = vec![write("POST", &collection, "application/json", object)];
    for step in input["patches"].items() {
        let mut request = write(
            "PATCH",
            &path,
            &format!("application/{}", step["format"].text()),
            &step["patch"],
        );
        if step["query"].is_object() {
            request["query"] = step["query"].clone();
        }
        requests.push(request);
    }
    kubernetes::run(&Value::Array(requests))
}
