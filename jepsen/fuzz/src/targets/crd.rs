//! A CRD with an object, which is created, applied, patched and scaled. The checks are those of `kubernetes`.

use holdfast_machinery::json::{Value, json};

use super::Harness;
use super::kubernetes::{self, write};
use crate::seeds::{self, parse};

pub(super) const HARNESSES: &[(&str, Harness)] = &[("crd", run)];

const JSON: &str = "application/json";
const MERGE: &str = "application/merge-patch+json";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

pub(super) fn seeds() -> Vec<Vec<u8>> {
    seeds::from_yaml("crd")
}

fn run(input: &[u8]) -> usize {
    let input = parse(input);
    let names = json!({ "plural": "widgets", "kind": "Widget" });
    let spec = json!({ "group": "example.com", "scope": "Namespaced", "names": names, "versions": input["versions"] });
    let crd = json!({ "metadata": { "name": "widgets.example.com" }, "spec": spec });
    let object = |spec: &Value| json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": "a" }, "spec": spec });
    let path = format!("{WIDGETS}/a");
    kubernetes::run(&Value::Array(vec![
        write("POST", CRDS, JSON, &crd),
        write("POST", WIDGETS, JSON, &object(&input["spec"])),
        write(
            "PATCH",
            &path,
            "application/apply-patch+yaml",
            &object(&input["applied"]),
        ),
        write(
            "PATCH",
            &format!("{path}/status"),
            MERGE,
            &json!({ "status": input["status"] }),
        ),
        write(
            "PATCH",
            &format!("{path}/scale"),
            MERGE,
            &json!({ "spec": { "replicas": 2 } }),
        ),
        json!({ "path": "/openapi/v3/apis/example.com/v1" }),
    ]))
}
