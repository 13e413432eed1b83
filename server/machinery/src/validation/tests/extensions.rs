//! Validation of APIServices and webhook configurations.

use super::*;
use crate::json::json;

#[test]
fn webhooks_need_a_complete_configuration() {
    for kind in [
        "ValidatingWebhookConfiguration",
        "MutatingWebhookConfiguration",
    ] {
        assert_create_errors(
            kind,
            &[
                ("/webhooks/0/name", json!("a.b")),
                ("/webhooks/0/sideEffects", Value::Null),
                ("/webhooks/0/clientConfig", json!({})),
                ("/webhooks/0/admissionReviewVersions", Value::Null),
                ("/webhooks/0/rules/0/operations", json!(["READ"])),
            ],
            &[
                "webhooks[0].name: Invalid value: \"a.b\": should be a domain with at least three segments separated by \
                 dots",
                "webhooks[0].rules[0].operations[0]: Unsupported value: \"READ\": supported values: \"*\", \"CONNECT\", \
                 \"CREATE\", \"DELETE\", \"UPDATE\"",
                "webhooks[0].sideEffects: Required value: must specify one of None, NoneOnDryRun",
                "webhooks[0].clientConfig: Required value: exactly one of url or service is required",
                "webhooks[0].admissionReviewVersions: Required value: must specify one of v1, v1beta1",
            ],
        );
    }
}
