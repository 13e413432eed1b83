//! What may change, and what may stay although it is wrong.

use super::*;

fn established(mut definition: Value) -> Value {
    definition["status"]["conditions"] = json!([{ "type": "Established", "status": "True" }]);
    definition
}

#[test]
fn names_of_an_established_definition_stay() {
    let new = with(&[
        ("/spec/scope", json!("Cluster")),
        ("/spec/names/kind", json!("Tab")),
        ("/spec/names/plural", json!("tabs")),
    ]);
    let plural = "spec.names.plural: Invalid value: \"tabs\": field is immutable";
    assert_eq!(errors(&new, Some(&good())), [plural]);
    let expected = [
        "spec.scope: Invalid value: \"Cluster\": field is immutable",
        "spec.names.kind: Invalid value: \"Tab\": field is immutable",
        plural,
    ];
    assert_eq!(errors(&new, Some(&established(good()))), expected);
}

#[test]
fn versions_that_were_stored_stay() {
    let new = with(&[("/status/storedVersions", json!(["v0"]))]);
    let expected = [
        "status.storedVersions: Invalid value: [\"v0\"]: must have the storage version v1",
        "status.storedVersions[0]: Invalid value: \"v0\": missing from spec.versions; v0 was previously a storage version, \
         and must remain in spec.versions until a storage migration ensures no data remains persisted in v0 and removes v0 \
         from status.storedVersions",
    ];
    assert_eq!(errors(&new, Some(&good())), expected);
}

#[test]
fn what_was_wrong_before_may_stay() {
    let place = "/spec/versions/0/schema/openAPIV3Schema/properties/list";
    for schema in [
        json!({ "type": "array", "x-kubernetes-list-type": "set", "items": { "type": "object" } }),
        json!({ "type": "array", "x-kubernetes-list-type": "set", "items": { "type": "string", "nullable": true } }),
        json!({ "type": "text" }),
    ] {
        let wrong = with(&[(place, schema.clone())]);
        assert_eq!(errors(&wrong, Some(&good())).len(), 1, "{schema}");
        assert!(errors(&wrong, Some(&wrong)).is_empty(), "{schema}");
    }
    // Objects would lose what their schema does not describe.
    let wrong = with(&[(place, json!({}))]);
    assert_eq!(errors(&wrong, Some(&wrong)).len(), 1);
}

#[test]
fn certificates_must_be_good_once_a_definition_is_established() {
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
    assert!(errors(&bad, Some(&good())).is_empty());
    assert!(errors(&worse, Some(&established(bad.clone()))).is_empty());
    let expected = "spec.conversion.webhookClientConfig.caBundle: Invalid value: \"Cg==\": unable to load root \
                    certificates: unable to parse bytes as PEM block";
    assert_eq!(errors(&bad, Some(&established(good()))), [expected]);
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
    let place = "metadata.annotations[api-approved.kubernetes.io]";
    let expected = format!(
        "{place}: Required value: protected groups must have approval annotation \"api-approved.kubernetes.io\", see \
         https://github.com/kubernetes/enhancements/pull/1111"
    );
    assert_eq!(errors(&missing, None), [expected]);
    assert!(errors(&missing, Some(&missing)).is_empty());
    let bad = of(json!({ "api-approved.kubernetes.io": "yes" }));
    let found = errors(&bad, Some(&missing));
    assert!(found[0].starts_with(&format!(
        "{place}: Invalid value: \"yes\": protected groups must have"
    )));
    let good = of(json!({ "api-approved.kubernetes.io": "unapproved, a test" }));
    assert!(errors(&good, None).is_empty());
}
