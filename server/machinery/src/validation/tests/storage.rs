//! Validation of ConfigMaps, Secrets, volumes and claims.

use super::*;
use crate::json::json;

#[test]
fn config_maps_need_valid_keys_and_have_a_maximum_size() {
    assert_create_errors(
        "ConfigMap",
        &[("/data", json!({ "b": "x", "..": "y" }))],
        &[
            "data[..]: Invalid value: \"..\": must not be '..'",
            "data[b]: Invalid value: \"b\": duplicate of key present in binaryData",
        ],
    );
    assert_create_errors(
        "ConfigMap",
        &[("/data", json!({ "k": "x".repeat(1 << 20) }))],
        &["[]: Too long: may not be more than 1048576 bytes"],
    );
    let old = edited("ConfigMap", &[("/immutable", json!(true))]);
    let new = edited("ConfigMap", &[("/data/k", json!("w"))]);
    assert_eq!(
        lines(&validate_update(&resource_of(&old), &new, &old, "")),
        [
            "immutable: Forbidden: field is immutable when `immutable` is set",
            "data: Forbidden: field is immutable when `immutable` is set",
        ]
    );
}

#[test]
fn secrets_need_the_keys_of_their_type() {
    let typed = |kind: &str, expected: &[&str]| {
        assert_create_errors("Secret", &[("/type", json!(kind))], expected)
    };
    typed(
        "kubernetes.io/tls",
        &[
            "data[tls.crt]: Required value",
            "data[tls.key]: Required value",
        ],
    );
    typed(
        "kubernetes.io/basic-auth",
        &[
            "data[username]: Required value",
            "data[password]: Required value",
        ],
    );
    typed(
        "kubernetes.io/ssh-auth",
        &["data[ssh-privatekey]: Required value"],
    );
    typed(
        "kubernetes.io/dockerconfigjson",
        &["data[.dockerconfigjson]: Required value"],
    );
    typed(
        "kubernetes.io/service-account-token",
        &["metadata.annotations[kubernetes.io/service-account.name]: Required value"],
    );
    assert_create_errors(
        "Secret",
        &[
            ("/type", json!("kubernetes.io/dockercfg")),
            ("/data/.dockercfg", json!("WzFd")),
        ],
        &[
            "data[.dockercfg]: Invalid value: \"<secret contents redacted>\": json: cannot unmarshal array into Go value of \
           type map[string]interface {}",
        ],
    );
    assert_update_errors(
        "Secret",
        &[("/type", json!("mine"))],
        &["type: Invalid value: \"mine\": field is immutable"],
    );
}

#[test]
fn a_persistent_volume_needs_a_source_that_never_changes() {
    assert_create_errors(
        "PersistentVolume",
        &[
            ("/spec/accessModes", json!([])),
            ("/spec/capacity", json!({})),
            ("/spec/hostPath", Value::Null),
        ],
        &[
            "spec.capacity: Required value",
            "spec.capacity: Unsupported value: {}: supported values: \"storage\"",
            "spec.accessModes: Required value",
            "spec: Required value: must specify a volume type",
        ],
    );
    assert_update_errors(
        "PersistentVolume",
        &[("/spec/hostPath/path", json!("/other"))],
        &[
            "spec.persistentvolumesource: Forbidden: spec.persistentvolumesource is immutable after creation\n\
           - spec.hostPath: {\"path\":\"/data\"}\n+ spec.hostPath: {\"path\":\"/other\"}\n",
        ],
    );
}

#[test]
fn the_size_of_a_claim_can_only_grow() {
    assert_create_errors(
        "PersistentVolumeClaim",
        &[
            ("/spec/accessModes", json!(["Sometimes"])),
            ("/spec/resources", json!({})),
        ],
        &[
            "spec.accessModes: Unsupported value: \"Sometimes\": supported values: \"ReadOnlyMany\", \"ReadWriteMany\", \
             \"ReadWriteOnce\", \"ReadWriteOncePod\"",
            "spec.resources[storage]: Required value",
        ],
    );
    assert_update_errors(
        "PersistentVolumeClaim",
        &[("/spec/resources/requests/storage", json!("3Gi"))],
        &[],
    );
    assert_update_errors(
        "PersistentVolumeClaim",
        &[("/spec/resources/requests/storage", json!("1Gi"))],
        &["spec.resources.requests.storage: Forbidden: field can not be less than status.capacity"],
    );
    assert_update_errors(
        "PersistentVolumeClaim",
        &[("/spec/accessModes", json!(["ReadOnlyMany"]))],
        &[
            "spec: Forbidden: spec is immutable after creation except resources.requests and volumeAttributesClassName for \
           bound claims\n- accessModes: [\"ReadWriteOnce\"]\n+ accessModes: [\"ReadOnlyMany\"]\n",
        ],
    );
    assert_update_errors(
        "StorageClass",
        &[
            ("/parameters/a", json!("c")),
            ("/provisioner", json!("example.com/q")),
        ],
        &[
            r#"parameters: Invalid value: {"a":"c"}: field is immutable"#,
            r#"provisioner: Invalid value: "example.com/q": field is immutable"#,
        ],
    );
    assert_create_errors(
        "StorageClass",
        &[("/provisioner", Value::Null)],
        &["provisioner: Required value"],
    );
}
