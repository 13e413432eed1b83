//! The fields of a CRD outside of its schemas.

use super::*;

#[test]
fn names_and_versions_must_be_complete() {
    assert_errors(
        &[
            ("/metadata/name", json!("x.example.com")),
            ("/spec/group", json!("example")),
            ("/spec/scope", json!("Here")),
            ("/spec/names/kind", json!("CronTabList")),
            ("/spec/names/singular", Value::Null),
            ("/spec/names/shortNames", json!(["a", "B"])),
        ],
        &[
            "metadata.name: Invalid value: \"x.example.com\": must be spec.names.plural+\".\"+spec.group",
            "spec.group: Invalid value: \"example\": should be a domain with at least one dot",
            "spec.scope: Unsupported value: \"Here\": supported values: \"Cluster\", \"Namespaced\"",
            "spec.names.singular: Required value",
            "spec.names.shortNames[1]: Invalid value: \"B\": a DNS-1035 label must consist of lower case alphanumeric \
             characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. \
             'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')",
            "spec.names.listKind: Invalid value: \"CronTabList\": kind and listKind may not be the same",
        ],
    );
    assert_errors(
        &[
            ("/spec/versions", json!([])),
            ("/status/storedVersions", json!([])),
        ],
        &[
            "spec.versions: Invalid value: []: must have exactly one version marked as storage version",
            "status.storedVersions: Invalid value: []: must have at least one stored version",
        ],
    );
    assert_errors(
        &[("/spec/versions/0/schema", Value::Null)],
        &["spec.versions[0].schema.openAPIV3Schema: Required value"],
    );
    let second = json!({ "name": "v1", "served": true, "schema": { "openAPIV3Schema": { "type": "object" } } });
    let found = errors(&with(&[("/spec/versions/-", second)]), None);
    assert_eq!(found.len(), 1);
    assert!(found[0].ends_with("must contain unique version names"));
}

#[test]
fn columns_have_types_and_paths() {
    let columns = json!([
        { "name": "", "type": "text", "format": "x", "jsonPath": "spec" },
        { "name": "A", "type": "", "jsonPath": "" },
        { "name": "B", "type": "date", "format": "date-time", "jsonPath": ".a" },
    ]);
    assert_errors(
        &[("/spec/versions/0/additionalPrinterColumns", columns)],
        &[
            "spec.additionalPrinterColumns[0].name: Required value",
            "spec.additionalPrinterColumns[0].type: Invalid value: \"text\": must be one of \
             boolean,date,integer,number,string",
            "spec.additionalPrinterColumns[0].format: Invalid value: \"x\": must be one of \
             byte,date,date-time,double,float,int32,int64,password",
            "spec.additionalPrinterColumns[0].JSONPath: Invalid value: \"spec\": must be a simple json path starting with .",
            "spec.additionalPrinterColumns[1].type: Required value: must be one of boolean,date,integer,number,string",
            "spec.additionalPrinterColumns[1].JSONPath: Required value",
        ],
    );
}

#[test]
fn paths_of_scale_are_in_spec_and_status() {
    let scale = json!({ "specReplicasPath": ".status.a", "statusReplicasPath": "a", "labelSelectorPath": ".metadata.a" });
    assert_errors(
        &[("/spec/versions/0/subresources", json!({ "scale": scale }))],
        &[
            "spec.subresources.scale.specReplicasPath: Invalid value: \".status.a\": should be a json path under .spec",
            "spec.subresources.scale.statusReplicasPath: Invalid value: \"a\": must be a simple json path starting with .",
            "spec.subresources.scale.labelSelectorPath: Invalid value: \".metadata.a\": should be a json path under either \
             .spec or .status",
        ],
    );
}

#[test]
fn selectable_fields_are_simple_fields_of_the_schema() {
    let paths = [
        ".spec.color",
        ".spec.size",
        ".spec.none",
        ".spec['color']",
        ".spec.color",
        "",
    ];
    let fields: Value = paths
        .iter()
        .map(|path| json!({ "jsonPath": path }))
        .collect();
    assert_errors(
        &[("/spec/versions/0/selectableFields", fields)],
        &[
            "spec.selectableFields[1].jsonPath: Invalid value: \".spec.size\": must point to a field of type string, boolean \
             or integer. Enum string fields and strings with formats are allowed.",
            "spec.selectableFields[2].jsonPath: Invalid value: \".spec.none\": is an invalid path: does not refer to a valid \
             field",
            "spec.selectableFields[3].jsonPath: Invalid value: \".spec['color']\": is an invalid path: array notation is not \
             allowed",
            "spec.selectableFields[4].jsonPath: Duplicate value: \".spec.color\"",
            "spec.selectableFields[5].jsonPath: Required value",
        ],
    );
    let many: Value = (0..9)
        .map(|number| (format!("f{number}"), json!({ "type": "string" })))
        .collect();
    let paths: Value = (0..9)
        .map(|number| json!({ "jsonPath": format!(".f{number}") }))
        .collect();
    let changes = [
        ("/spec/versions/0/schema/openAPIV3Schema/properties", many),
        ("/spec/versions/0/selectableFields", paths),
    ];
    assert_errors(
        &changes,
        &["spec.selectableFields: Too many: 9: must have at most 8 items"],
    );
    let same = with(&changes);
    assert!(errors(&same, Some(&same)).is_empty());
}

#[test]
fn only_deprecated_versions_have_warnings() {
    let pointer = "/spec/versions/0/deprecationWarning";
    assert_errors(
        &[(pointer, json!("old"))],
        &[
            "spec.versions[0].deprecationWarning: Invalid value: \"old\": can only be set for deprecated versions",
        ],
    );
    assert_errors(
        &[
            (pointer, json!("")),
            ("/spec/versions/0/deprecated", json!(true)),
        ],
        &["spec.versions[0].deprecationWarning: Invalid value: \"\": must not be an empty string"],
    );
}

#[test]
fn conversion_webhooks_need_a_complete_configuration() {
    let webhook = |client: Value, versions: Value| {
        json!({
            "strategy": "Webhook",
            "webhook": { "clientConfig": client, "conversionReviewVersions": versions },
        })
    };
    for (conversion, expected) in [
        (
            webhook(
                json!({ "url": "https://a.example.com/b" }),
                json!(["v1", "a"]),
            ),
            vec![],
        ),
        (
            webhook(
                json!({ "service": { "name": "a", "namespace": "b", "port": 443, "path": "/c/d" } }),
                json!(["v1"]),
            ),
            vec![],
        ),
        (
            json!({ "strategy": "Webhook" }),
            vec![
                "spec.conversion.webhookClientConfig: Required value: required when strategy is set to Webhook",
                "spec.conversion.conversionReviewVersions: Required value",
            ],
        ),
        (
            webhook(json!({}), json!(["a", "a"])),
            vec![
                "spec.conversion.webhookClientConfig: Required value: exactly one of url or service is required",
                "spec.conversion.conversionReviewVersions[1]: Invalid value: \"a\": duplicate version",
                "spec.conversion.conversionReviewVersions: Invalid value: [\"a\",\"a\"]: must include at least one of v1, \
                 v1beta1",
            ],
        ),
        (
            webhook(json!({ "url": "http://u@a/b?c#d" }), json!(["v1"])),
            vec![
                "spec.conversion.webhookClientConfig.url: Invalid value: \"http\": 'https' is the only allowed URL scheme; \
                 desired format: https://host[/path]",
                "spec.conversion.webhookClientConfig.url: Invalid value: \"u\": user information is not permitted in the URL",
                "spec.conversion.webhookClientConfig.url: Invalid value: \"d\": fragments are not permitted in the URL",
                "spec.conversion.webhookClientConfig.url: Invalid value: \"c\": query parameters are not permitted in the URL",
            ],
        ),
        (
            webhook(
                json!({ "service": { "name": "a", "port": 0, "path": "a//" } }),
                json!(["v1"]),
            ),
            vec![
                "spec.conversion.webhookClientConfig.service.name: Required value",
                "spec.conversion.webhookClientConfig.service.port: Invalid value: 0: port is not valid: must be between 1 and \
                 65535, inclusive",
                "spec.conversion.webhookClientConfig.service.path: Invalid value: \"a//\": must start with a '/'",
                "spec.conversion.webhookClientConfig.service.path: Invalid value: \"a//\": segment[0] may not be empty",
                "spec.conversion.webhookClientConfig.service.path: Invalid value: \"a//\": segment[1] may not be empty",
            ],
        ),
        (
            json!({ "strategy": "None", "webhook": { "conversionReviewVersions": ["v1"] } }),
            vec![
                "spec.conversion.conversionReviewVersions: Forbidden: should not be set when strategy is not set to Webhook",
            ],
        ),
    ] {
        assert_errors(&[("/spec/conversion", conversion)], &expected);
    }
}

#[test]
fn errors_name_a_version_only_if_versions_differ() {
    let schema = |name: &str| json!({ "type": "object", "properties": { name: {} } });
    let second =
        |name: &str| json!({ "name": "v2", "schema": { "openAPIV3Schema": schema(name) } });
    let pointer = "/spec/versions/0/schema/openAPIV3Schema";
    let detail = "Required value: must not be empty for specified object fields";
    assert_errors(
        &[(pointer, schema("a")), ("/spec/versions/-", second("a"))],
        &[&format!(
            "spec.validation.openAPIV3Schema.properties[a].type: {detail}"
        )],
    );
    assert_errors(
        &[(pointer, schema("a")), ("/spec/versions/-", second("b"))],
        &[
            &format!("spec.versions[0].schema.openAPIV3Schema.properties[a].type: {detail}"),
            &format!("spec.versions[1].schema.openAPIV3Schema.properties[b].type: {detail}"),
        ],
    );
}
