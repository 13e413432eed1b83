//! Documents for custom resources.

use std::sync::Arc;

use super::*;
use crate::apiextensions::{CrdInfo, LazySchema};

/// Returns the built-in resources plus a custom resource with one selectable field.
fn with(schema: &Value) -> Scheme {
    let mut resource = ApiResource::clone(
        Scheme::builtin()
            .find_resource("apps", "v1", "deployments")
            .unwrap(),
    );
    resource.group = "stable.example.com".to_owned();
    resource.kind = "CronTab".to_owned();
    resource.plural = "crontabs".to_owned();
    resource.schema = None;
    resource.selectable = vec!["spec.color".to_owned()];
    resource.custom = Some(Arc::new(CrdInfo {
        schema: LazySchema::new(schema),
        ..CrdInfo::default()
    }));
    Scheme::builtin().with_custom_resources([Arc::new(resource)])
}

const NAME: &str = "apis/stable.example.com/v1";

/// Returns the object's definition in v3 and v2.
fn published(schema: &Value) -> [Value; 2] {
    let scheme = with(schema);
    let name = "com.example.stable.v1.CronTab";
    let new = document(&scheme, NAME).unwrap();
    let old = v2_json(&scheme);
    [
        new["components"]["schemas"][name].clone(),
        old["definitions"][name].clone(),
    ]
}

#[test]
fn custom_resources_are_published() {
    let schema = json!({ "type": "object", "properties": { "spec": { "type": "object" } } });
    let scheme = with(&schema);
    assert_eq!(names(&scheme).last().unwrap(), NAME);
    let document = document(&scheme, NAME).unwrap();
    assert_eq!(document["info"]["title"], "Kubernetes CRD Swagger");
    assert_eq!(
        documents(&scheme).pop().unwrap(),
        (NAME.to_owned(), document.clone())
    );
    let schemas = &document["components"]["schemas"];
    for reference in references(&document) {
        let name = reference.strip_prefix("#/components/schemas/").unwrap();
        assert!(schemas.get(name).is_some(), "{name}");
    }
    let list = &schemas["com.example.stable.v1.CronTabList"];
    assert_eq!(list["description"], "CronTabList is a list of CronTab");
    assert_eq!(
        list["x-kubernetes-group-version-kind"][0]["kind"],
        "CronTabList"
    );
    let path = "/apis/stable.example.com/v1/namespaces/{namespace}/crontabs/{name}";
    let patch = &document["paths"][path]["patch"];
    let id = "patchStableExampleComV1NamespacedCronTab";
    assert_eq!(patch["operationId"], id);
    let content = patch["requestBody"]["content"].as_object().unwrap();
    assert!(content.contains_key("application/merge-patch+json"));
    assert!(!content.contains_key("application/strategic-merge-patch+json"));
}

#[test]
fn schemas_are_published_with_the_fields_of_all_objects() {
    let [new, old] = published(&json!({
        "type": "object",
        "description": "Runs jobs.",
        "unknown": 1,
        "properties": {
            "spec": {
                "type": "object",
                "required": ["port", "maybe"],
                "properties": {
                    "port": { "x-kubernetes-int-or-string": true },
                    "maybe": { "type": "string", "nullable": true, "minLength": 0 },
                    "open": { "type": "object", "x-kubernetes-preserve-unknown-fields": true },
                    "default": { "type": "object", "default": { "oneOf": [], "$ref": "x" } },
                },
                "oneOf": [{ "required": ["port"] }],
            },
        },
    }));
    let known = json!([{ "group": "stable.example.com", "version": "v1", "kind": "CronTab" }]);
    for schema in [&new, &old] {
        assert_eq!(schema["description"], "Runs jobs.");
        assert_eq!(schema.get("unknown"), None);
        assert_eq!(schema["x-kubernetes-group-version-kind"], known);
        assert_eq!(
            schema["x-kubernetes-selectable-fields"],
            json!([{ "fieldPath": "spec.color" }])
        );
        let version = schema["properties"]["apiVersion"]["description"]
            .as_str()
            .unwrap();
        assert!(version.starts_with("APIVersion defines the versioned schema"));
    }
    assert_eq!(
        new["properties"]["metadata"]["allOf"][0]["$ref"],
        "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
    );
    assert_eq!(
        old["properties"]["metadata"]["$ref"],
        "#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
    );
    let default = json!({ "type": "object", "default": { "oneOf": [], "$ref": "x" } });
    assert_eq!(
        new["properties"]["spec"],
        json!({
            "type": "object",
            "required": ["port", "maybe"],
            "properties": {
                "port": {
                    "anyOf": [{ "type": "integer" }, { "type": "string" }],
                    "x-kubernetes-int-or-string": true,
                },
                "maybe": { "type": "string", "nullable": true, "minLength": 0 },
                "open": { "type": "object", "x-kubernetes-preserve-unknown-fields": true },
                "default": default,
            },
            "oneOf": [{ "required": ["port"] }],
        })
    );
    assert_eq!(
        old["properties"]["spec"],
        json!({
            "type": "object",
            "required": ["port"],
            "properties": {
                "port": { "x-kubernetes-int-or-string": true },
                "maybe": { "minLength": 0 },
                "open": { "x-kubernetes-preserve-unknown-fields": true },
                "default": default,
            },
        })
    );
}

#[test]
fn schemas_that_preserve_unknown_fields_have_no_properties() {
    for schema in [
        Value::Null,
        json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }),
    ] {
        let [new, old] = published(&schema);
        assert_eq!(old["type"], "object");
        assert_eq!(old.get("properties"), None);
        assert_eq!(new.get("properties").is_some(), !schema.is_null());
    }
}

#[test]
fn embedded_resources_require_kind_and_api_version() {
    let [new, old] = published(&json!({
        "type": "object",
        "properties": {
            "object": {
                "type": "object",
                "x-kubernetes-embedded-resource": true,
                "properties": { "data": { "type": "string" } },
            },
        },
    }));
    for schema in [new, old] {
        let object = &schema["properties"]["object"];
        assert_eq!(object["required"], json!(["kind", "apiVersion"]));
        assert!(object["properties"]["metadata"]["description"].is_string());
        assert!(object["properties"]["data"].is_object());
    }
}
