//! Immutable fields and validation ratcheting.

use super::*;

fn established(mut crd: Value) -> Value {
    crd["status"]["conditions"] = json!([{ "type": "Established", "status": "True" }]);
    crd
}

#[test]
fn names_of_an_established_crd_are_immutable() {
    let new = with(&[
        ("/spec/scope", json!("Cluster")),
        ("/spec/names/kind", json!("Tab")),
        ("/spec/names/plural", json!("tabs")),
    ]);
    let plural = "spec.names.plural: Invalid value: \"tabs\": field is immutable";
    assert_eq!(errors(&new, Some(&valid())), [plural]);
    let expected = [
        "spec.scope: Invalid value: \"Cluster\": field is immutable",
        "spec.names.kind: Invalid value: \"Tab\": field is immutable",
        plural,
    ];
    assert_eq!(errors(&new, Some(&established(valid()))), expected);
}

#[test]
fn stored_versions_cannot_be_removed() {
    let new = with(&[("/status/storedVersions", json!(["v0"]))]);
    let expected = [
        "status.storedVersions: Invalid value: [\"v0\"]: must have the storage version v1",
        "status.storedVersions[0]: Invalid value: \"v0\": missing from spec.versions; v0 was previously a storage version, \
         and must remain in spec.versions until a storage migration ensures no data remains persisted in v0 and removes v0 \
         from status.storedVersions",
    ];
    assert_eq!(errors(&new, Some(&valid())), expected);
}

#[test]
fn existing_violations_are_ratcheted() {
    let pointer = "/spec/versions/0/schema/openAPIV3Schema/properties/list";
    for schema in [
        json!({ "type": "array", "x-kubernetes-list-type": "set", "items": { "type": "object" } }),
        json!({ "type": "array", "x-kubernetes-list-type": "set", "items": { "type": "string", "nullable": true } }),
        json!({ "type": "text" }),
    ] {
        let invalid = with(&[(pointer, schema.clone())]);
        assert_eq!(errors(&invalid, Some(&valid())).len(), 1, "{schema}");
        assert!(errors(&invalid, Some(&invalid)).is_empty(), "{schema}");
    }
    // Not ratcheted: pruning would drop the fields that the schema does not describe.
    let invalid = with(&[(pointer, json!({}))]);
    assert_eq!(errors(&invalid, Some(&invalid)).len(), 1);
}

#[test]
fn ca_bundle_must_be_valid_once_established() {
    let bundle = |bundle: &str| {
        let client = json!({ "url": "https://a", "caBundle": bundle });
        let webhook = json!({ "clientConfig": client, "conversionReviewVersions": ["v1"] });
        with(&[(
            "/spec/conversion",
            json!({ "strategy": "Webhook", "webhook": webhook }),
        )])
    };
    let (bad, worse) = (bundle("Cg=="), bundle("eA=="));
    assert!(errors(&bad, None).is_empty());
    assert!(errors(&bad, Some(&valid())).is_empty());
    assert!(errors(&worse, Some(&established(bad.clone()))).is_empty());
    let expected = "spec.conversion.webhookClientConfig.caBundle: Invalid value: \"Cg==\": unable to load root \
                    certificates: unable to parse bytes as PEM block";
    assert_eq!(errors(&bad, Some(&established(valid()))), [expected]);
}

#[test]
fn groups_of_kubernetes_need_an_approval() {
    let of = |annotations: Value| {
        with(&[
            ("/metadata/name", json!("crontabs.a.k8s.io")),
            ("/metadata/annotations", annotations),
            ("/spec/group", json!("a.k8s.io")),
        ])
    };
    let missing = of(json!({}));
    let pointer = "metadata.annotations[api-approved.kubernetes.io]";
    let expected = format!(
        "{pointer}: Required value: protected groups must have approval annotation \"api-approved.kubernetes.io\", see \
         https://github.com/kubernetes/enhancements/pull/1111"
    );
    assert_eq!(errors(&missing, None), [expected]);
    assert!(errors(&missing, Some(&missing)).is_empty());
    let bad = of(json!({ "api-approved.kubernetes.io": "yes" }));
    let found = errors(&bad, Some(&missing));
    assert!(found[0].starts_with(&format!(
        "{pointer}: Invalid value: \"yes\": protected groups must have"
    )));
    let valid = of(json!({ "api-approved.kubernetes.io": "unapproved, a test" }));
    assert!(errors(&valid, None).is_empty());
}
