//! Schemas that are not structural, or have words that do not fit together.

use super::*;

/// Checks the errors of a schema at the root. Paths begin with `~` for where the schema is.
#[track_caller]
fn refuses_schema(schema: Value, expected: &[&str]) {
    let definition = with(&[("/spec/versions/0/schema/openAPIV3Schema", schema)]);
    let found: Vec<String> = errors(&definition, None)
        .iter()
        .map(|error| error.replace("spec.validation.openAPIV3Schema", "~"))
        .collect();
    assert_eq!(found, expected);
}

/// The same for the schema of a field `a`, at `~.properties[a]`.
#[track_caller]
fn refuses_field(schema: Value, expected: &[&str]) {
    refuses_schema(
        json!({ "type": "object", "properties": { "a": schema } }),
        expected,
    );
}

#[test]
fn every_value_has_a_type() {
    refuses_schema(
        json!({}),
        &["~.type: Required value: must not be empty at the root"],
    );
    refuses_schema(
        json!({ "type": "array", "items": {} }),
        &[
            "~.items.type: Required value: must not be empty for specified array items",
            "~.type: Invalid value: \"array\": must be object at the root",
        ],
    );
    refuses_schema(
        json!({ "type": "object", "additionalProperties": { "type": "string" } }),
        &["~.additionalProperties: Forbidden: must not be used at the root"],
    );
    refuses_field(
        json!({ "type": "array" }),
        &["~.properties[a].items: Required value: must be specified"],
    );
    refuses_field(json!({ "x-kubernetes-int-or-string": true }), &[]);
    refuses_field(json!({ "x-kubernetes-preserve-unknown-fields": true }), &[]);
    refuses_field(
        json!({ "x-kubernetes-int-or-string": true, "x-kubernetes-preserve-unknown-fields": true }),
        &[
            "~.properties[a].x-kubernetes-preserve-unknown-fields: Invalid value: true: must be false if \
             x-kubernetes-int-or-string is true",
        ],
    );
}

#[test]
fn restrictions_do_not_define_anything() {
    refuses_field(
        json!({
            "type": "object",
            "properties": { "b": { "type": "string" } },
            "anyOf": [{ "type": "object", "properties": { "b": { "pattern": "[" } } }],
            "not": { "default": false, "nullable": false },
            "oneOf": [{ "properties": { "metadata": {} } }, { "additionalProperties": true }],
        }),
        &[
            "~.properties[a].anyOf[0].properties[b].pattern: Invalid value: \"[\": must be a valid regular expression, but \
             isn't: error parsing regexp: missing closing ]: `[`",
            "~.properties[a].anyOf[0].type: Forbidden: must be empty to be structural",
            "~.properties[a].not.default: Forbidden: must be undefined to be structural",
            "~.properties[a].oneOf[0].properties[metadata]: Forbidden: must not be specified in a nested context",
            "~.properties[a].oneOf[1].additionalProperties: Forbidden: must be undefined to be structural",
        ],
    );
    refuses_schema(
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
fn a_number_or_text_may_name_its_types() {
    let types = json!([{ "type": "integer" }, { "type": "string" }]);
    refuses_field(
        json!({ "x-kubernetes-int-or-string": true, "anyOf": types }),
        &[],
    );
    refuses_field(
        json!({ "x-kubernetes-int-or-string": true, "allOf": [{ "anyOf": types }, { "minimum": 1 }] }),
        &[],
    );
    refuses_field(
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
    refuses_schema(schema(json!({ "type": "object" })), &[]);
    let names = json!({ "name": { "type": "string", "maxLength": 8 } });
    refuses_schema(
        schema(json!({ "type": "object", "properties": names })),
        &[],
    );
    let labels = json!({ "labels": { "type": "object" } });
    refuses_schema(
        schema(json!({ "type": "object", "properties": labels })),
        &[
            "~.properties[metadata]: Forbidden: must not specify anything other than name and generateName, but metadata is \
             implicitly specified",
        ],
    );
    refuses_schema(
        json!({ "type": "object", "properties": { "kind": { "type": "integer" }, "apiVersion": { "type": "string" } } }),
        &["~.properties[kind].type: Invalid value: \"integer\": must be string"],
    );
    refuses_field(
        json!({ "type": "object", "x-kubernetes-embedded-resource": true }),
        &[
            "~.properties[a].properties: Required value: must not be empty if x-kubernetes-embedded-resource is true without \
             x-kubernetes-preserve-unknown-fields",
        ],
    );
}

#[test]
fn some_words_are_not_supported() {
    refuses_field(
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
    refuses_field(
        json!({ "type": "string", "$schema": "a" }),
        &["~: Invalid value: \"\": OpenAPIV3Schema 'schema' is not supported"],
    );
    refuses_field(
        json!({ "type": "object", "properties": { "b": { "type": "string" } }, "additionalProperties": false }),
        &[
            "~.properties[a].additionalProperties: Forbidden: additionalProperties and properties are mutual exclusive",
        ],
    );
}

#[test]
fn lists_and_maps_have_fitting_kinds() {
    refuses_field(
        json!({ "type": "string", "x-kubernetes-list-type": "bag", "x-kubernetes-map-type": "bag" }),
        &[
            "~.properties[a].type: Invalid value: \"string\": must be object if x-kubernetes-map-type is specified",
            "~.properties[a].x-kubernetes-map-type: Unsupported value: \"bag\": supported values: \"atomic\", \"granular\"",
            "~.properties[a].type: Invalid value: \"string\": must be array if x-kubernetes-list-type is specified",
            "~.properties[a].x-kubernetes-list-type: Unsupported value: \"bag\": supported values: \"atomic\", \"set\", \
             \"map\"",
        ],
    );
    refuses_field(
        json!({ "type": "array", "x-kubernetes-list-type": "set", "items": { "type": "object" } }),
        &[
            "~.properties[a].items.x-kubernetes-map-type: Invalid value: null: must be atomic as item of a list with \
             x-kubernetes-list-type=set",
        ],
    );
    refuses_field(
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
    refuses_schema(
        json!({ "type": "object", "properties": { "apiVersion": { "type": "string", "default": "v1" } } }),
        &["~.properties[apiVersion].default: Forbidden: must not be set in top-level apiVersion"],
    );
}

#[test]
fn with_a_status_the_root_has_few_words() {
    let place = "/spec/versions/0/subresources";
    let definition = with(&[
        (place, json!({ "status": {} })),
        (
            "/spec/versions/0/schema/openAPIV3Schema/maxProperties",
            json!(1),
        ),
    ]);
    let found = errors(&definition, None);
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
        let place = "~.properties[a].x-kubernetes-validations[0].";
        let expected: Vec<String> = expected
            .iter()
            .map(|error| format!("{place}{error}"))
            .collect();
        let expected: Vec<&str> = expected.iter().map(String::as_str).collect();
        refuses_field(rule(written), &expected);
    }
}

#[test]
fn defaults_must_be_values_that_the_schema_accepts() {
    let b = json!({ "b": { "type": "integer", "maximum": 3, "default": 4 } });
    refuses_field(
        json!({ "type": "object", "properties": b, "default": { "b": "x", "c": 1 } }),
        &[
            "~.properties[a].default: Invalid value: {\"b\":\"x\",\"c\":1}: must not have unknown fields",
            "~.properties[a].default.b: Invalid value: \"string\": b in body must be of type \
             integer: \"string\"",
            "~.properties[a].properties[b].default: Invalid value: 4:  in body \
             should be less than or equal to 3",
        ],
    );
    refuses_field(
        json!({ "type": "string", "default": "a", "enum": ["a"] }),
        &[],
    );
    refuses_field(
        json!({ "type": "array", "items": { "type": "string" }, "default": [] }),
        &[],
    );
}
