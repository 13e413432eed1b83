//! Validation of services, endpoints, ingresses and network policies.

use super::*;
use crate::json::json;

#[test]
fn ingresses_and_network_policies_need_valid_rules() {
    assert_create_errors(
        "Ingress",
        &[
            ("/spec/rules/0/host", json!("10.0.0.1")),
            ("/spec/rules/0/http/paths/0/path", json!("a//b")),
            ("/spec/rules/0/http/paths/0/backend", json!({})),
            (
                "/spec/rules/0/http/paths/-",
                json!({ "backend": { "service": { "name": "s" } } }),
            ),
        ],
        &[
            "spec.rules[0].host: Invalid value: \"10.0.0.1\": must be a DNS name, not an IP address",
            "spec.rules[0].http.paths[0].path: Invalid value: \"a//b\": must be an absolute path",
            "spec.rules[0].http.paths[0].path: Invalid value: \"a//b\": must not contain '//'",
            "spec.rules[0].http.paths[0].backend: Required value: resource or service backend is required",
            "spec.rules[0].http.paths[1].pathType: Required value: pathType must be specified",
            "spec.rules[0].http.paths[1].backend: Required value: port name or number is required",
        ],
    );
}
