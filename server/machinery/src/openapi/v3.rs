//! Renders OpenAPI v3: one document per group version, with the definitions that it references.

use super::definitions::{Definitions, REF_PREFIX};
use super::operations::{Operation, PRETTY};
use crate::json::{Map, Value, json};
use crate::scheme::api_resource::ApiResource;

/// Returns the document for the resources of one group version.
pub(super) fn document(defs: &Definitions, resources: &[&ApiResource]) -> Value {
    let paths = super::paths(defs, resources.iter().copied(), operation, path_parameters);
    let schemas = defs.reachable_from(paths.values());
    json!({
        "openapi": "3.0.0",
        "info": super::info(resources),
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "BearerToken": {
                    "description": "Bearer Token authentication",
                    "type": "apiKey",
                    "name": "authorization",
                    "in": "header",
                },
            },
        },
    })
}

fn operation(operation: &Operation) -> Value {
    let response = match &operation.response {
        Some(definition) => reference(definition),
        None => json!({ "type": "string" }),
    };
    let mut content = Map::new();
    let mut offer = |media: &str| content.insert(media, json!({ "schema": response }));
    match operation.response {
        Some(_) => offer("application/json"),
        None => offer("*/*"),
    };
    if operation.is_watchable {
        offer("application/json;stream=watch");
    }
    let mut responses = Map::new();
    for (code, description) in operation.codes {
        let response = json!({ "description": description, "content": content });
        responses.insert(code.to_string(), response);
    }
    responses.insert("401", json!({ "description": "Unauthorized" }));

    let mut output = json!({
        "description": operation.description,
        "operationId": operation.id,
        "responses": responses,
        "tags": [operation.tag],
    });
    let parameters = operation.parameters.iter().map(|parameter| {
        query_parameter(parameter.name, parameter.schema_type, parameter.description)
    });
    let parameters: Vec<Value> = parameters.collect();
    if !parameters.is_empty() {
        output["parameters"] = Value::Array(parameters);
    }
    if let Some(body) = &operation.body {
        let schema = reference(&body.definition);
        let media = body.media.iter();
        let content: Map = media
            .map(|media| ((*media).to_owned(), json!({ "schema": schema })))
            .collect();
        output["requestBody"] = json!({ "content": content });
        if body.is_required {
            output["requestBody"]["required"] = json!(true);
        }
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
            "schema": { "type": "string", "uniqueItems": true },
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
        "schema": { "type": schema_type, "uniqueItems": true },
    })
}

fn reference(definition: &str) -> Value {
    json!({ "$ref": format!("{REF_PREFIX}{definition}") })
}
