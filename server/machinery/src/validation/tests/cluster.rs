//! Validation of nodes, RBAC, autoscalers and other cluster resources.

use super::*;
use crate::json::json;

#[test]
fn some_fields_of_a_node_cannot_be_changed() {
    assert_create_errors(
        "Node",
        &[(
            "/spec/taints/-",
            json!({ "key": "a", "effect": "NoSchedule", "value": "b" }),
        )],
        &[
            "metadata.taints[1]: Duplicate value: {\"effect\":\"NoSchedule\",\"key\":\"a\",\"value\":\"b\"}: taints must be \
           unique by key and effect pair",
        ],
    );
    let old = valid("Node");
    let new = edited("Node", &[("/status/capacity/cpu", json!("-4"))]);
    assert_eq!(
        lines(&validate_update(&resource_of(&old), &new, &old, "status")),
        ["status.capacity.cpu: Invalid value: \"-4\": must be greater than or equal to 0"]
    );
}

#[test]
fn roles_need_complete_rules_and_bindings_need_valid_subjects() {
    assert_create_errors(
        "ClusterRoleBinding",
        &[
            ("/roleRef/kind", json!("Role")),
            ("/subjects/0/namespace", Value::Null),
            ("/subjects/-", json!({ "kind": "Dog", "name": "d" })),
        ],
        &[
            "roleRef.kind: Unsupported value: \"Role\": supported values: \"ClusterRole\"",
            "subjects[0].namespace: Required value",
            "subjects[1].kind: Unsupported value: \"Dog\": supported values: \"ServiceAccount\", \"User\", \"Group\"",
        ],
    );
    let reference = "{\"apiGroup\":\"rbac.authorization.k8s.io\",\"kind\":\"Role\",\"name\":\"x\"}";
    assert_update_errors(
        "RoleBinding",
        &[("/roleRef/name", json!("x"))],
        &[&format!(
            "roleRef: Invalid value: {reference}: cannot change roleRef"
        )],
    );
}

#[test]
fn autoscalers_and_disruption_budgets_need_valid_limits() {
    let object = edited("PodDisruptionBudget", &[("/spec/maxUnavailable", json!(1))]);
    let found = lines(&validate_create(&resource_of(&object), &object));
    assert!(found[0].ends_with("minAvailable and maxUnavailable cannot be both set"));
}

#[test]
fn leases_classes_and_quotas_are_validated() {
    let selecting = |scope: &str, operator: &str, values: Value| {
        let expression = json!({ "scopeName": scope, "operator": operator, "values": values });
        [(
            "/spec/scopeSelector",
            json!({ "matchExpressions": [expression] }),
        )]
    };
    let at = "spec.scopeSelector.matchExpressions";
    for (edits, error) in [
        (
            selecting("Terminating", "In", json!(["a"])),
            format!(
                "{at}.operator: Invalid value: \"In\": must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, \
                 ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or \
                 ResourceQuotaScopeCrossNamespacePodAffinity"
            ),
        ),
        (
            selecting("PriorityClass", "In", json!([])),
            format!(
                "{at}.values: Required value: must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
            ),
        ),
        (
            selecting("PriorityClass", "Exists", json!(["a"])),
            format!(
                "{at}.values: Invalid value: [\"a\"]: must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
            ),
        ),
        (
            selecting("PriorityClass", "Is", json!([])),
            format!("{at}.operator: Invalid value: \"Is\": not a valid selector operator"),
        ),
        (
            selecting("Some", "Exists", json!([])),
            format!("{at}.scopeName: Invalid value: \"Some\": unsupported scope"),
        ),
    ] {
        assert_create_errors("ResourceQuota", &edits, &[&error]);
    }
}

#[test]
fn invalid_scopes_of_a_quota_are_reported_once_per_field() {
    let names = (0..1000).map(|size| format!("hugepages-{size}Mi"));
    let hard: Value = names.map(|name| (name, "1")).collect();
    let expression = json!({ "scopeName": "BestEffort", "operator": "Exists" });
    let edits = [
        ("/spec/hard", hard),
        ("/spec/scopes", json!(vec!["BestEffort"; 50_000])),
        (
            "/spec/scopeSelector",
            json!({ "matchExpressions": vec![expression; 5000] }),
        ),
    ];
    let quota = edited("ResourceQuota", &edits);
    let found = validate_create(&resource_of(&quota), &quota);
    let fields: Vec<&str> = found.iter().map(|error| error.field.as_str()).collect();
    assert_eq!(
        fields,
        ["spec.scopes", "spec.scopeSelector.matchExpressions"]
    );
}

#[test]
fn a_limit_range_may_have_at_most_a_thousand_resources() {
    let quantities = |count: u32| -> Value {
        let names = (0..count).map(|number| (format!("example.com/{number}"), json!("1")));
        names.collect()
    };
    assert_create_errors(
        "LimitRange",
        &[("/spec/limits/0/default", quantities(1001))],
        &["spec.limits[0].default: Too many: must have at most 1000 items"],
    );
    assert_create_errors(
        "LimitRange",
        &[("/spec/limits/0/default", quantities(1000))],
        &[],
    );
}
