//! Secrets do not leak through history, errors or logs.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use tempfile::TempDir;

use super::{RBAC, binding, encode_segment, events_until, flag};
use crate::api::harness::{Api, NAMESPACES};
use crate::api::http_client::{JSON_PATCH, MERGE, delete, get, patch, post, post_raw};

const PASSWORD: &str = "c2VzYW1l";

#[test]
fn history_from_before_a_namespace_needs_a_permission_for_all_namespaces() {
    let api = Api::start();
    let namespace = format!("{NAMESPACES}/reused");
    let secrets = format!("{namespace}/secrets");
    let create = |name: &str| -> i64 {
        let secret = api.create(
            &secrets,
            &json!({ "metadata": { "name": name }, "data": { "word": PASSWORD } }),
        );
        secret["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    };
    api.namespace("reused");
    let old = create("old");
    api.send(&delete(&namespace)).ok(200);
    api.wait_until_gone(&namespace);
    api.namespace("reused");
    let new = create("new");
    let [tenant, operator] = ["tenant", "operator"].map(|name| api.account(name));
    api.create(
        &format!("{RBAC}/namespaces/reused/rolebindings"),
        &binding("tenant", "cluster-admin"),
    );
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("operator", "edit"),
    );
    for (token, revision, code) in [
        (&tenant, old, 410),
        (&tenant, new, 200),
        (&operator, old, 200),
    ] {
        let next = encode_segment(&json!({ "v": "meta.k8s.io/v1", "rv": revision, "start": "a" }));
        let version = format!("resourceVersion={revision}&timeoutSeconds=1");
        for path in [
            format!("{secrets}?{version}&resourceVersionMatch=Exact"),
            format!("{secrets}?{version}&limit=9&fieldSelector=metadata.name=old"),
            format!("{secrets}?continue={next}"),
            format!("{secrets}?{version}&watch=1"),
            format!("/api/v1/watch/namespaces/reused?{version}"),
        ] {
            let response = api.send(&get(&path).bearer(token));
            assert_eq!(response.status, code, "{path}: {}", response.text());
        }
    }
    for path in [
        "history?key=/registry/secrets/reused/old",
        "changes?namespace=reused",
    ] {
        api.send(&get(format!("/holdfast/{path}")).bearer(&tenant))
            .ok(403);
    }
}

#[test]
fn errors_about_secrets_and_encrypted_resources_are_logged_without_values() {
    let dir = TempDir::new().unwrap();
    let log = dir.path().join("audit.log");
    let keys = json!({ "keys": [{ "name": "one", "secret": BASE64_STANDARD.encode([7; 32]) }] });
    let encryption = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{ "resources": ["configmaps"], "providers": [{ "aesgcm": keys }] }],
    });
    let api = Api::start_with(&[
        flag(
            dir.path(),
            "encryption-provider-config",
            &encryption.to_string(),
        ),
        format!("--audit-log-path={}", log.display()),
    ]);
    let admission = "/apis/admissionregistration.k8s.io/v1";
    let rule = json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"] });
    api.create(&format!("{admission}/validatingadmissionpolicies"), &json!({
        "metadata": { "name": "quotes" },
        "spec": {
            "matchConstraints": { "resourceRules": [rule] },
            "validations": [{ "expression": "false", "messageExpression": "string(object.data.a)" }],
        },
    }));
    api.create(&format!("{admission}/validatingadmissionpolicybindings"),
        &json!({ "metadata": { "name": "quotes" }, "spec": { "policyName": "quotes", "validationActions": ["Audit"] } }));
    for plural in ["secrets", "configmaps"] {
        let path = format!("{NAMESPACES}/default/{plural}");
        api.create(
            &path,
            &json!({ "metadata": { "name": "a" }, "data": { "a": PASSWORD } }),
        );
        for (media, body) in [
            (MERGE, r#"{"metadata":{"labels":{"a":1}}}"#),
            (MERGE, r#"{"kind":"Pod"}"#),
            (JSON_PATCH, r#"[{"op":"add","path":"/unknown","value":1}]"#),
        ] {
            let error = api
                .send(&patch(
                    media,
                    format!("{path}/a?fieldValidation=Strict"),
                    body,
                ))
                .ok(422);
            assert!(!error.to_string().contains(PASSWORD), "{error}");
        }
        api.send(&post_raw(&path, format!(r#"{{"data":{{"a":"{PASSWORD}""#)))
            .ok(400);
        let metadata = json!({ "name": "b", "labels": { "a": format!("{PASSWORD}!") } });
        api.send(&post(&path, &json!({ "metadata": metadata })))
            .ok(422);
    }
    api.namespace("last");
    let events =
        json!(events_until(&log, |event| event["objectRef"]["name"] == "last")).to_string();
    assert!(!events.contains(PASSWORD), "{events}");
    assert!(
        events.contains("metadata.labels: FieldValueInvalid")
            && events.contains("validation_failure")
    );
}
