//! Documents of custom kinds.

use std::sync::Arc;

use super::*;
use crate::apiextensions::{Custom, Document};

/// Kinds with one custom kind more, whose objects can be selected by a field.
fn with(schema: &Value) -> Kinds {
    let mut kind = Kind::clone(Kinds::builtin().at("apps", "v1", "deployments").unwrap());
    kind.group = "stable.example.com".to_owned();
    kind.kind = "CronTab".to_owned();
    kind.plural = "crontabs".to_owned();
    kind.schema = None;
    kind.selectable = vec!["spec.color".to_owned()];
    kind.custom = Some(Arc::new(Custom {
        schema: Document::of(schema),
        ..Custom::default()
    }));
    Kinds::builtin().with([Arc::new(kind)])
}

const NAME: &str = "apis/stable.example.com/v1";

/// The definition of objects in both forms.
fn published(schema: &Value) -> [Value; 2] {
    let kinds = with(schema);
    let name = "com.example.stable.v1.CronTab";
    let new = document(&kinds, NAME).unwrap();
    let old = version_2(&kinds);
    [
        new["components"]["schemas"][name].clone(),
        old["definitions"][name].clone(),
    ]
}

#[test]
fn a_custom_kind_has_a_document_like_others() {
    let schema = json!({ "type": "object", "properties": { "spec": { "type": "object" } } });
    let kinds = with(&schema);
    assert_eq!(names(&kinds).last().unwrap(), NAME);
    let document = document(&kinds, NAME).unwrap();
    assert_eq!(document["info"]["title"], "Kubernetes CRD Swagger");
    assert_eq!(
        documents(&kinds).pop().unwrap(),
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
fn open_schemas_do_not_list_fields() {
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
fn embedded_objects_say_what_they_are() {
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
