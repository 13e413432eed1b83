//! Validation of ConfigMaps, Secrets, volumes and claims.

use super::*;
use crate::json::json;

#[test]
fn config_maps_need_valid_keys_and_have_a_maximum_size() {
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
}

#[test]
fn the_size_of_a_claim_can_only_grow() {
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
}
