//! Checks for labels, annotations and label selectors.

use super::error_list::ErrorList;
use super::field::Field;
use super::names;
use crate::json::json;

/// The maximum total size of an object's annotations.
const MAX_ANNOTATIONS_BYTES: usize = 256 * 1024;

/// Checks label keys and values. Errors are reported on the map, not on the entry.
pub(super) fn check(labels: &Field<'_>, errs: &mut ErrorList) {
    for (key, value) in labels.entries() {
        check_key(labels, key, errs);
        for detail in names::label_value(value.as_str()) {
            errs.invalid_value(labels, json!(value.as_str()), detail);
        }
    }
}

/// Checks a label key. Errors are reported on `field`.
pub(super) fn check_key(field: &Field<'_>, key: &str, errs: &mut ErrorList) {
    for detail in names::qualified(key) {
        errs.invalid_value(field, json!(key), detail);
    }
}

/// Checks annotation keys and the total size of the annotations.
pub(super) fn check_annotations(annotations: &Field<'_>, errs: &mut ErrorList) {
    let mut size = 0;
    for (key, value) in annotations.entries() {
        // Annotation keys may contain uppercase letters anywhere.
        for detail in names::qualified(&key.to_lowercase()) {
            errs.invalid_value(annotations, json!(key), detail);
        }
        size += key.len() + value.len();
    }
    if size > MAX_ANNOTATIONS_BYTES {
        errs.too_long(annotations, MAX_ANNOTATIONS_BYTES);
    }
}

/// Checks annotations that are passed on to a signer. Their keys need a domain.
pub(super) fn check_user_annotations(annotations: &Field<'_>, errs: &mut ErrorList) {
    check_annotations(annotations, errs);
    for (key, _) in annotations.entries().filter(|(key, _)| !key.contains('/')) {
        errs.invalid_value(
            annotations,
            json!(key),
            "must be a domain-prefixed key (such as \"acme.io/foo\")",
        );
    }
}

/// Checks the values of a requirement in an access review, which may have an operator of a later release.
pub(super) fn check_any_requirement(requirement: &Field<'_>, errs: &mut ErrorList) {
    let (operator, values) = (requirement.at("operator"), requirement.at("values"));
    match operator.as_str() {
        "In" | "NotIn" if values.is_empty() => {
            errs.required(
                &values,
                "must be specified when `operator` is 'In' or 'NotIn'",
            );
        }
        "Exists" | "DoesNotExist" if !values.is_empty() => {
            errs.forbidden(
                &values,
                "may not be specified when `operator` is 'Exists' or 'DoesNotExist'",
            );
        }
        _ => {}
    }
}

/// Checks that a selector is well-formed.
pub(super) fn check_selector(selector: &Field<'_>, errs: &mut ErrorList) {
    check(&selector.at("matchLabels"), errs);
    for requirement in selector.at("matchExpressions").items() {
        check_requirement(
            &requirement,
            &["In", "NotIn", "Exists", "DoesNotExist"],
            errs,
        );
        for value in requirement.at("values").items() {
            errs.invalid_each(&value, names::label_value(value.as_str()));
        }
    }
}

/// Checks a selector requirement, except for the syntax of its values.
pub(super) fn check_requirement(requirement: &Field<'_>, operators: &[&str], errs: &mut ErrorList) {
    let (operator, values) = (requirement.at("operator"), requirement.at("values"));
    check_any_requirement(requirement, errs);
    match operator.as_str() {
        name if !operators.contains(&name) => {
            errs.invalid_str(&operator, "not a valid selector operator");
        }
        "Gt" | "Lt" if values.len() != 1 => {
            let detail = "must be specified single value when `operator` is 'Lt' or 'Gt'";
            errs.required(&values, detail);
        }
        _ => {}
    }
    check_key(&requirement.at("key"), requirement.at("key").as_str(), errs);
}

/// Returns whether a selector matches the labels.
pub(super) fn selector_matches(selector: &Field<'_>, labels: &Field<'_>) -> bool {
    let value = |key: &str| labels.value.get(key).and_then(|value| value.as_str());
    let has_labels = selector
        .at("matchLabels")
        .entries()
        .all(|(key, expected)| value(key) == Some(expected.as_str()));
    let satisfies = |requirement: Field<'_>| {
        let found = value(requirement.at("key").as_str());
        let values = requirement.at("values").strings();
        match requirement.at("operator").as_str() {
            "In" => found.is_some_and(|found| values.contains(&found)),
            "NotIn" => !found.is_some_and(|found| values.contains(&found)),
            "Exists" => found.is_some(),
            "DoesNotExist" => found.is_none(),
            _ => false,
        }
    };
    has_labels && selector.at("matchExpressions").items().all(satisfies)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Value;

    fn matches(selector: &Value, labels: &Value) -> bool {
        selector_matches(&Field::root(selector), &Field::root(labels))
    }

    #[test]
    fn selectors_match_labels_by_value_and_by_operator() {
        let labels = json!({ "app": "web", "tier": "front" });
        assert!(matches(&json!({}), &labels));
        assert!(matches(
            &json!({ "matchLabels": { "app": "web" } }),
            &labels
        ));
        assert!(!matches(
            &json!({ "matchLabels": { "app": "db" } }),
            &labels
        ));
        let requires = |operator: &str, key: &str, values: Value| {
            let requirement = json!({ "key": key, "operator": operator, "values": values });
            matches(&json!({ "matchExpressions": [requirement] }), &labels)
        };
        assert!(requires("In", "app", json!(["web", "db"])));
        assert!(!requires("In", "none", json!(["web"])));
        assert!(requires("NotIn", "none", json!(["web"])));
        assert!(!requires("NotIn", "app", json!(["web"])));
        assert!(requires("Exists", "app", json!([])));
        assert!(!requires("DoesNotExist", "app", json!([])));
    }

    #[test]
    fn the_operator_of_a_requirement_decides_if_it_needs_values() {
        let selector = json!({ "matchExpressions": [
            { "key": "a", "operator": "In" },
            { "key": "a", "operator": "Exists", "values": ["x"] },
            { "key": "a", "operator": "Is" },
        ] });
        let mut errs = ErrorList::default();
        check_selector(
            &Field::root(&selector).with_path("spec.selector"),
            &mut errs,
        );
        let fields: Vec<String> = errs
            .into_errors()
            .into_iter()
            .map(|error| error.field)
            .collect();
        assert_eq!(
            fields,
            [
                "spec.selector.matchExpressions[0].values",
                "spec.selector.matchExpressions[1].values",
                "spec.selector.matchExpressions[2].operator"
            ]
        );
    }

    #[test]
    fn the_total_size_of_annotations_is_limited() {
        let annotations = json!({ "A.b/C": "x".repeat(200_000), "b": "x".repeat(100_000) });
        let mut errs = ErrorList::default();
        check_annotations(&Field::root(&annotations), &mut errs);
        let errors = errs.into_errors();
        assert_eq!(
            errors[0].body(),
            "Too long: may not be more than 262144 bytes"
        );
        assert_eq!(errors.len(), 1);
    }
}
