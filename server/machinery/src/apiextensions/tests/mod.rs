//! What happens to custom objects, compared with what upstream does to them.

mod recorded;
mod texts;
mod walks;

use super::Custom;
use crate::json::{Value, json};

/// A kind whose objects have this schema.
fn custom(document: &Value) -> Custom {
    Custom {
        definition: "things.example.com".to_owned(),
        revision: 1,
        schema: super::Document::of(document),
        ..Custom::default()
    }
}

/// A kind whose `spec` has this schema.
fn with_spec(document: &Value) -> Custom {
    custom(&json!({ "type": "object", "properties": { "spec": document } }))
}

/// An object with this `spec`.
fn object(spec: &Value) -> Value {
    json!({
        "apiVersion": "example.com/v1", "kind": "Thing", "metadata": { "name": "a" }, "spec": spec,
    })
}
