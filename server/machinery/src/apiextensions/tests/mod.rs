//! Tests of pruning, defaulting and validation of custom resources against upstream's behavior.

mod edge_cases;
mod recorded;
mod strings;

use super::CrdInfo;
use crate::json::{Value, json};

/// Returns a CRD with this schema.
fn custom(document: &Value) -> CrdInfo {
    CrdInfo {
        crd_name: "things.example.com".to_owned(),
        revision: 1,
        schema: super::LazySchema::new(document),
        ..CrdInfo::default()
    }
}

/// Returns a CRD whose `spec` has this schema.
fn with_spec(document: &Value) -> CrdInfo {
    custom(&json!({ "type": "object", "properties": { "spec": document } }))
}

/// Returns an object with this `spec`.
fn object(spec: &Value) -> Value {
    json!({
        "apiVersion": "example.com/v1", "kind": "Thing", "metadata": { "name": "a" }, "spec": spec,
    })
}
