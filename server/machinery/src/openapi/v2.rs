//! Renders OpenAPI v2 (Swagger): a single document for all resources, with fewer schema keywords than v3.

use std::collections::HashSet;

use super::definitions::Definitions;
use super::operations::{Operation, PRETTY};
use super::{custom, definitions};
use crate::json::{Map, Value, json};
use crate::scheme::api_resource::Scheme;

/// The `$ref` prefix in the v2 document.
pub(super) const REF_PREFIX: &str = "#/definitions/";

pub(super) fn document(defs: &Definitions, scheme: &Scheme) -> Value {
    let all = scheme.all().iter().map(AsRef::as_ref);
    let paths = super::paths(defs, all, operation, path_parameters);
    let mut definitions = defs.reachable_from(paths.values());
    let mut paths = Value::Object(paths);
    downgrade_to_v2(&mut paths);
    // Custom resource definitions are already in v2 form, and their defaults may contain keys that look like keywords.
    let customs = scheme
        .all()
        .iter()
        .filter(|resource| resource.custom.is_some());
    let names = customs.flat_map(|resource| {
        [resource.kind.clone(), resource.list_kind()]
            .map(|name| custom::definition_name(resource, &name))
    });
    let names: HashSet<String> = names.collect();
    for (name, definition) in &mut definitions {
        if !names.contains(name.as_str()) {
            downgrade_to_v2(definition);
        }
    }
    json!({
        "swagger": "2.0",
        "info": { "title": "Kubernetes", "version": super::VERSION },
        "paths": paths,
        "definitions": definitions,
        "securityDefinitions": {
            "BearerToken": {
                "description": "Bearer Token authentication",
                "type": "apiKey",
                "name": "authorization",
                "in": "header",
            },
        },
        "security": [{ "BearerToken": [] }],
    })
}

/// Rewrites v3 schemas for v2, where a `$ref` may have siblings and `oneOf` does not exist.
fn downgrade_to_v2(tree: &mut Value) {
    let mut stack = vec![tree];
    while let Some(value) = stack.pop() {
        match value {
            Value::Object(fields) => {
                downgrade_schema(fields);
                stack.extend(fields.values_mut());
            }
            Value::Array(items) => stack.extend(items),
            _ => {}
        }
    }
}

fn downgrade_schema(fields: &mut Map) {
    let choice = fields.get("allOf").and_then(Value::as_array);
    let only = choice.filter(|all| all.len() == 1);
    if let Some(reference) = only.and_then(|all| all[0].get("$ref")).cloned() {
        fields.remove("allOf");
        fields.insert("$ref", reference);
    }
    let reference = fields.get("$ref").and_then(Value::as_str);
    if let Some(name) =
        reference.and_then(|reference| reference.strip_prefix(definitions::REF_PREFIX))
    {
        let reference = format!("{REF_PREFIX}{name}");
        fields.insert("$ref", reference.into());
    }
    // Quantities and similar types also accept numbers, but upstream publishes them as strings.
    if fields.get("oneOf").is_some_and(Value::is_array) {
        fields.remove("oneOf");
        fields.insert("type", json!("string"));
    }
}

fn operation(operation: &Operation) -> Value {
    let response = match &operation.response {
        Some(definition) => reference(definition),
        None => json!({ "type": "string" }),
    };
    let mut responses = Map::new();
    for (code, description) in operation.codes {
        let response = json!({ "description": description, "schema": response });
        responses.insert(code.to_string(), response);
    }
    responses.insert("401", json!({ "description": "Unauthorized" }));
    let produces: &[&str] = match (&operation.response, operation.is_watchable) {
        (None, _) => &["*/*"],
        (_, false) => &["application/json"],
        (_, true) => &["application/json", "application/json;stream=watch"],
    };

    let mut output = json!({
        "description": operation.description,
        "operationId": operation.id,
        "consumes": operation.body.as_ref().map_or(&["*/*"][..], |body| body.media),
        "produces": produces,
        "schemes": ["https"],
        "responses": responses,
        "tags": [operation.tag],
    });
    let mut parameters = Vec::new();
    if let Some(body) = &operation.body {
        let mut parameter = json!({
            "name": "body",
            "in": "body",
            "schema": reference(&body.definition),
        });
        if body.is_required {
            parameter["required"] = json!(true);
        }
        parameters.push(parameter);
    }
    for parameter in &operation.parameters {
        parameters.push(query_parameter(
            parameter.name,
            parameter.schema_type,
            parameter.description,
        ));
    }
    if !parameters.is_empty() {
        output["parameters"] = Value::Array(parameters);
    }
    if let Some(action) = operation.action {
        output["x-kubernetes-action"] = json!(action);
        output["x-kubernetes-group-version-kind"] = operation.gvk.clone();
    }
    output
}

fn path_parameters(operation: &Operation) -> Value {
    let mut parameters = Vec::new();
    for (name, description) in &operation.path_parameters {
        parameters.push(json!({
            "name": name,
            "in": "path",
            "required": true,
            "description": description,
            "type": "string",
            "uniqueItems": true,
        }));
    }
    if operation.action.is_some() {
        parameters.push(query_parameter(
            PRETTY.name,
            PRETTY.schema_type,
            PRETTY.description,
        ));
    }
    Value::Array(parameters)
}

fn query_parameter(name: &str, schema_type: &str, description: &str) -> Value {
    json!({
        "name": name,
        "in": "query",
        "description": description,
        "type": schema_type,
        "uniqueItems": true,
    })
}

/// Returns a v3-style `$ref`, which definition lookup expects. All references are rewritten at the end.
fn reference(definition: &str) -> Value {
    json!({ "$ref": format!("{}{definition}", definitions::REF_PREFIX) })
}
