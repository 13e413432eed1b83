//! Validation of pods and containers.

use super::*;
use crate::json::json;

#[test]
fn containers_may_use_only_volumes_and_claims_of_the_pod() {
    assert_create_errors(
        "Pod",
        &[(
            "/spec/containers/0/volumeMounts/-",
            json!({ "name": "data", "mountPath": "/etc" }),
        )],
        &["spec.containers[0].volumeMounts[1].mountPath: Invalid value: \"/etc\": must be unique"],
    );
}

#[test]
fn only_a_few_fields_of_a_pod_can_be_changed() {
    assert_update_errors(
        "Pod",
        &[(
            "/spec/tolerations/-",
            json!({ "key": "b", "operator": "Exists" }),
        )],
        &[],
    );
    assert_update_errors(
        "Pod",
        &[("/spec/containers/-", json!({ "name": "b", "image": "b" }))],
        &["spec.containers: Forbidden: pod updates may not add or remove containers"],
    );
    let (new, old) = (
        edited("Pod", &[("/spec/nodeName", json!("node"))]),
        valid("Pod"),
    );
    assert!(validate_update(&resource_of(&old), &new, &old, "binding").is_empty());
    let misnamed = edited("Pod", &[("/spec/nodeName", json!("No Node"))]);
    assert_eq!(
        validate_update(&resource_of(&old), &misnamed, &old, "binding").len(),
        1
    );
    let held = edited(
        "Pod",
        &[("/spec/schedulingGates", json!([{ "name": "g" }]))],
    );
    assert!(validate_update(&resource_of(&old), &old, &held, "").is_empty());
}

#[test]
fn errors_do_not_repeat_very_long_claim_names() {
    let claim = |name: &str| json!({ "name": name, "resourceClaimName": "a" });
    let object = edited(
        "Pod",
        &[
            (
                "/spec/resourceClaims",
                json!([claim("good"), claim(&"x".repeat(1 << 20))]),
            ),
            (
                "/spec/containers/0/resources/claims",
                json!(vec![json!({ "name": "other" }); 20_000]),
            ),
        ],
    );
    let found = lines(&validate_create(&resource_of(&object), &object));
    assert_eq!(
        found.last().unwrap().split_once(": ").unwrap().1,
        "Not found: \"other\": must be one of the names in pod.spec.resourceClaims: good"
    );
}
