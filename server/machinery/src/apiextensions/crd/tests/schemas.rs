//! Schemas that are not structural or have conflicting keywords.

use super::*;

/// Asserts the errors for a root schema. `~` abbreviates the field path of the schema.
#[track_caller]
fn assert_schema_errors(schema: Value, expected: &[&str]) {
    let crd = with(&[("/spec/versions/0/schema/openAPIV3Schema", schema)]);
    let found: Vec<String> = errors(&crd, None)
        .iter()
        .map(|error| error.replace("spec.validation.openAPIV3Schema", "~"))
        .collect();
    assert_eq!(found, expected);
}

/// Asserts the errors for the schema of a property `a`, at `~.properties[a]`.
#[track_caller]
fn assert_field_errors(schema: Value, expected: &[&str]) {
    assert_schema_errors(
        json!({ "type": "object", "properties": { "a": schema } }),
        expected,
    );
}

#[test]
fn every_value_has_a_type() {
    assert_schema_errors(
        json!({}),
        &["~.type: Required value: must not be empty at the root"],
    );
    assert_schema_errors(
        json!({ "type": "array", "items": {} }),
        &[
            "~.items.type: Required value: must not be empty for specified array items",
            "~.type: Invalid value: \"array\": must be object at the root",
        ],
    );
    assert_schema_errors(
        json!({ "type": "object", "additionalProperties": { "type": "string" } }),
        &["~.additionalProperties: Forbidden: must not be used at the root"],
    );
    assert_field_errors(
        json!({ "type": "array" }),
        &["~.properties[a].items: Required value: must be specified"],
    );
    assert_field_errors(json!({ "x-kubernetes-int-or-string": true }), &[]);
    assert_field_errors(json!({ "x-kubernetes-preserve-unknown-fields": true }), &[]);
    assert_field_errors(
        json!({ "x-kubernetes-int-or-string": true, "x-kubernetes-preserve-unknown-fields": true }),
        &[
            "~.properties[a].x-kubernetes-preserve-unknown-fields: Invalid value: true: must be false if \
             x-kubernetes-int-or-string is true",
        ],
    );
}

#[test]
fn value_validations_must_not_define_structure() {
    assert_field_errors(
        json!({
            "type": "object",
            "properties": { "b": { "type": "string" } },
            "anyOf": [{ "type": "object", "properties": { "b": { "pattern": "[" } } }],
            "not": { "default": false, "nullable": false },
            "oneOf": [{ "properties": { "metadata": {} } }, { "additionalProperties": true }],
        }),
        &[
            "~.properties[a].anyOf[0].properties[b].pattern: Invalid value: \"[\": must be a valid regular expression, but \
             isn't: error parsing regexp: unclosed character class",
            "~.properties[a].anyOf[0].type: Forbidden: must be empty to be structural",
            "~.properties[a].not.default: Forbidden: must be undefined to be structural",
            "~.properties[a].oneOf[0].properties[metadata]: Forbidden: must not be specified in a nested context",
            "~.properties[a].oneOf[1].additionalProperties: Forbidden: must be undefined to be structural",
        ],
    );
    assert_schema_errors(
        json!({
            "type": "object",
            "properties": { "a": { "type": "object" } },
            "allOf": [{ "properties": { "a": { "properties": { "b": {} } }, "c": { "items": {} } } }],
        }),
        &[
            "~.properties[a].properties[b]: Required value: because it is defined in \
             ~.allOf[0].properties[a].properties[b]",
            "~.properties[c]: Required value: because it is defined in ~.allOf[0].properties[c]",
        ],
    );
}

#[test]
fn int_or_string_may_list_its_types() {
    let types = json!([{ "type": "integer" }, { "type": "string" }]);
    assert_field_errors(
        json!({ "x-kubernetes-int-or-string": true, "anyOf": types }),
        &[],
    );
    assert_field_errors(
        json!({ "x-kubernetes-int-or-string": true, "allOf": [{ "anyOf": types }, { "minimum": 1 }] }),
        &[],
    );
    assert_field_errors(
        json!({ "x-kubernetes-int-or-string": true, "allOf": [{ "minimum": 1 }, { "anyOf": types }] }),
        &[
            "~.properties[a].allOf[1].anyOf[0].type: Forbidden: must be empty to be structural",
            "~.properties[a].allOf[1].anyOf[1].type: Forbidden: must be empty to be structural",
        ],
    );
}

#[test]
fn metadata_has_its_own_schema() {
    let schema =
        |metadata: Value| json!({ "type": "object", "properties": { "metadata": metadata } });
    assert_schema_errors(schema(json!({ "type": "object" })), &[]);
    let names = json!({ "name": { "type": "string", "maxLength": 8 } });
    assert_schema_errors(
        schema(json!({ "type": "object", "properties": names })),
        &[],
    );
    let labels = json!({ "labels": { "type": "object" } });
    assert_schema_errors(
        schema(json!({ "type": "object", "properties": labels })),
        &[
            "~.properties[metadata]: Forbidden: must not specify anything other than name and generateName, but metadata is \
             implicitly specified",
        ],
    );
    assert_schema_errors(
        json!({ "type": "object", "properties": { "kind": { "type": "integer" }, "apiVersion": { "type": "string" } } }),
        &["~.properties[kind].type: Invalid value: \"integer\": must be string"],
    );
    assert_field_errors(
        json!({ "type": "object", "x-kubernetes-embedded-resource": true }),
        &[
            "~.properties[a].properties: Required value: must not be empty if x-kubernetes-embedded-resource is true without \
             x-kubernetes-preserve-unknown-fields",
        ],
    );
}

#[test]
fn unsupported_keywords_are_rejected() {
    assert_field_errors(
        json!({
            "type": "null",
            "$ref": "a",
            "id": "b",
            "uniqueItems": true,
            "dependencies": {},
            "definitions": { "c": { "type": "string" } },
            "patternProperties": { "d": {} },
            "x-kubernetes-preserve-unknown-fields": false,
        }),
        &[
            "~.properties[a].type: Unsupported value: \"null\": supported values: \"array\", \"boolean\", \"integer\", \
             \"number\", \"object\", \"string\"",
            "~.properties[a].id: Forbidden: id is not supported",
            "~.properties[a].patternProperties: Forbidden: patternProperties is not supported",
            "~.properties[a].definitions: Forbidden: definitions is not supported",
            "~.properties[a].dependencies: Forbidden: dependencies is not supported",
            "~.properties[a].$ref: Forbidden: $ref is not supported",
            "~.properties[a].type: Forbidden: type cannot be set to null, use nullable as an alternative",
            "~.properties[a].uniqueItems: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes \
             quadratic",
            "~.properties[a].x-kubernetes-preserve-unknown-fields: Invalid value: false: must be true or undefined",
        ],
    );
    assert_field_errors(
        json!({ "type": "string", "$schema": "a" }),
        &["~: Invalid value: \"\": OpenAPIV3Schema 'schema' is not supported"],
    );
    assert_field_errors(
        json!({ "type": "object", "properties": { "b": { "type": "string" } }, "additionalProperties": false }),
        &[
            "~.properties[a].additionalProperties: Forbidden: additionalProperties and properties are mutual exclusive",
        ],
    );
}

#[test]
fn list_and_map_types_must_match_the_schema() {
    assert_field_errors(
        json!({ "type": "string", "x-kubernetes-list-type": "bag", "x-kubernetes-map-type": "bag" }),
        &[
            "~.properties[a].type: Invalid value: \"string\": must be object if x-kubernetes-map-type is specified",
            "~.properties[a].x-kubernetes-map-type: Unsupported value: \"bag\": supported values: \"atomic\", \"granular\"",
            "~.properties[a].type: Invalid value: \"string\": must be array if x-kubernetes-list-type is specified",
            "~.properties[a].x-kubernetes-list-type: Unsupported value: \"bag\": supported values: \"atomic\", \"set\", \
             \"map\"",
        ],
    );
    assert_field_errors(
        json!({ "type": "array", "x-kubernetes-list-type": "set", "items": { "type": "object" } }),
        &[
            "~.properties[a].items.x-kubernetes-map-type: Invalid value: null: must be atomic as item of a list with \
             x-kubernetes-list-type=set",
        ],
    );
    assert_field_errors(
        json!({
            "type": "array",
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["b", "c", "d", "b"],
            "items": {
                "type": "object",
                "nullable": true,
                "required": ["b"],
                "properties": { "b": { "type": "string" }, "c": { "type": "string", "nullable": true } },
            },
        }),
        &[
            "~.properties[a].x-kubernetes-list-map-keys: Invalid value: [\"b\",\"c\",\"d\",\"b\"]: entries must all be names \
             of item properties",
            "~.properties[a].x-kubernetes-list-map-keys: Invalid value: [\"b\",\"c\",\"d\",\"b\"]: must not contain duplicate \
             entries",
            "~.properties[a].items.nullable: Forbidden: cannot be nullable when x-kubernetes-list-type is map",
            "~.properties[a].items.properties[c].default: Required value: this property is in x-kubernetes-list-map-keys, so \
             it must have a default or be a required property",
            "~.properties[a].items.properties[c].nullable: Forbidden: this property is in x-kubernetes-list-map-keys, so it \
             cannot be nullable",
        ],
    );
}

#[test]
fn metadata_has_no_defaults() {
    assert_schema_errors(
        json!({ "type": "object", "properties": { "apiVersion": { "type": "string", "default": "v1" } } }),
        &["~.properties[apiVersion].default: Forbidden: must not be set in top-level apiVersion"],
    );
}

#[test]
fn status_subresource_restricts_root_keywords() {
    let pointer = "/spec/versions/0/subresources";
    let crd = with(&[
        (pointer, json!({ "status": {} })),
        (
            "/spec/versions/0/schema/openAPIV3Schema/maxProperties",
            json!(1),
        ),
    ]);
    let found = errors(&crd, None);
    assert_eq!(found.len(), 1);
    assert!(found[0].ends_with(
        "only [Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength MinLength Pattern \
         MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs Example XPreserveUnknownFields \
         XValidations] fields are allowed at the root of the schema if the status subresource is enabled"
    ));
}

#[test]
fn rules_have_an_expression_and_readable_messages() {
    let rule = |rule: Value| json!({ "type": "object", "properties": { "b": { "type": "string" } }, "x-kubernetes-validations": [rule] });
    for (written, expected) in [
        (
            json!({ "rule": "self.b == 'c'", "message": "m", "fieldPath": ".b" }),
            vec![],
        ),
        (
            json!({ "rule": " " }),
            vec!["rule: Required value: rule is not specified"],
        ),
        (
            json!({ "rule": "a", "message": " " }),
            vec!["message: Invalid value: \" \": must be non-empty if specified"],
        ),
        (
            json!({ "rule": "a\n&& b" }),
            vec!["message: Required value: message must be specified if rule contains line breaks"],
        ),
        (
            json!({ "rule": "a", "reason": "b" }),
            vec![
                "reason: Unsupported value: \"b\": supported values: \"FieldValueDuplicate\", \"FieldValueForbidden\", \
                 \"FieldValueInvalid\", \"FieldValueRequired\"",
            ],
        ),
        (
            json!({ "rule": "a", "fieldPath": ".c" }),
            vec!["fieldPath: Invalid value: \".c\": must be a valid path"],
        ),
    ] {
        let pointer = "~.properties[a].x-kubernetes-validations[0].";
        let expected: Vec<String> = expected
            .iter()
            .map(|error| format!("{pointer}{error}"))
            .collect();
        let expected: Vec<&str> = expected.iter().map(String::as_str).collect();
        assert_field_errors(rule(written), &expected);
    }
}

#[test]
fn defaults_must_be_values_that_the_schema_accepts() {
    let b = json!({ "b": { "type": "integer", "maximum": 3, "default": 4 } });
    assert_field_errors(
        json!({ "type": "object", "properties": b, "default": { "b": "x", "c": 1 } }),
        &[
            "~.properties[a].default: Invalid value: {\"b\":\"x\",\"c\":1}: must not have unknown fields",
            "~.properties[a].default.b: Invalid value: \"string\": b in body must be of type \
             integer: \"string\"",
            "~.properties[a].properties[b].default: Invalid value: 4:  in body \
             should be less than or equal to 3",
        ],
    );
    assert_field_errors(
        json!({ "type": "string", "default": "a", "enum": ["a"] }),
        &[],
    );
    assert_field_errors(
        json!({ "type": "array", "items": { "type": "string" }, "default": [] }),
        &[],
    );
}
