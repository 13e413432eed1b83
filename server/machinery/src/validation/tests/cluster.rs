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
    assert_update_errors(
        "Node",
        &[
            ("/spec/podCIDRs", json!(["10.0.1.0/24"])),
            ("/spec/providerID", json!("q")),
        ],
        &[
            "spec.podCIDRs: Forbidden: node updates may not change podCIDR except from \"\" to valid",
            "spec.providerID: Forbidden: node updates may not change providerID except from \"\" to valid",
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
        "Role",
        &[(
            "/rules",
            json!([{ "nonResourceURLs": ["/"], "verbs": ["get"] }, {}]),
        )],
        &[
            "rules[0].nonResourceURLs: Invalid value: [\"/\"]: namespaced rules cannot apply to non-resource URLs",
            "rules[1].verbs: Required value: verbs must contain at least one value",
            "rules[1].apiGroups: Required value: resource rules must supply at least one api group",
            "rules[1].resources: Required value: resource rules must supply at least one resource",
        ],
    );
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
    assert_create_errors(
        "HorizontalPodAutoscaler",
        &[
            ("/spec/minReplicas", json!(5)),
            ("/spec/scaleTargetRef/name", json!("")),
            (
                "/spec/metrics",
                json!([{ "type": "Pods", "resource": { "name": "cpu" } }]),
            ),
        ],
        &[
            "spec.scaleTargetRef.name: Required value",
            "spec.maxReplicas: Invalid value: 3: must be greater than or equal to `minReplicas`",
            "spec.metrics[0].pods: Required value: must populate information for the given metric source",
            "spec.metrics[0].resource: Forbidden: must populate the given metric source only",
        ],
    );
    assert_create_errors(
        "PodDisruptionBudget",
        &[("/spec/minAvailable", json!("150%"))],
        &["spec.minAvailable: Invalid value: \"150%\": must not be greater than 100%"],
    );
    let object = edited("PodDisruptionBudget", &[("/spec/maxUnavailable", json!(1))]);
    let found = lines(&validate_create(&resource_of(&object), &object));
    assert!(found[0].ends_with("minAvailable and maxUnavailable cannot be both set"));
}

#[test]
fn leases_classes_and_quotas_are_validated() {
    assert_create_errors(
        "Lease",
        &[
            ("/spec/leaseDurationSeconds", json!(0)),
            ("/spec/leaseTransitions", json!(-1)),
        ],
        &[
            "spec.leaseDurationSeconds: Invalid value: 0: must be greater than 0",
            "spec.leaseTransitions: Invalid value: -1: must be greater than or equal to 0",
        ],
    );
    assert_create_errors(
        "RuntimeClass",
        &[("/handler", json!(""))],
        &["handler: Required value"],
    );
    assert_update_errors(
        "RuntimeClass",
        &[("/handler", json!("kata"))],
        &["handler: Invalid value: \"kata\": field is immutable"],
    );
    assert_create_errors(
        "PriorityClass",
        &[("/value", json!(2_000_000_000))],
        &["value: Forbidden: maximum allowed value of a user defined priority is 1000000000"],
    );
    assert_update_errors(
        "PriorityClass",
        &[("/value", json!(11))],
        &["value: Forbidden: may not be changed in an update."],
    );
    assert_create_errors(
        "PriorityClass",
        &[("/metadata/name", json!("system-x"))],
        &[
            "metadata.name: Forbidden: priority class names with 'system-' prefix are reserved for system use only. error: \
           system-x is not a known system priority class",
        ],
    );
    assert_create_errors(
        "ResourceQuota",
        &[("/spec/hard", json!({ "pods": "1.5", "x": "1" }))],
        &[
            "spec.hard[pods]: Invalid value: \"1.5\": must be an integer",
            "spec.hard[x]: Invalid value: \"x\": must be a standard resource type or fully qualified",
            "spec.hard[x]: Invalid value: \"x\": must be a standard resource for quota",
        ],
    );
    assert_update_errors(
        "ResourceQuota",
        &[("/spec/scopes", json!(["NotBestEffort"]))],
        &["spec.scopes: Invalid value: [\"NotBestEffort\"]: field is immutable"],
    );
    assert_create_errors(
        "ResourceQuota",
        &[
            (
                "/spec/hard",
                json!({ "configmaps": "1", "count/pods": "1" }),
            ),
            ("/spec/scopes", json!(["NotBestEffort"])),
        ],
        &["spec.scopes: Invalid value: [\"NotBestEffort\"]: unsupported scope applied to resource"],
    );
    assert_create_errors(
        "ResourceQuota",
        &[(
            "/spec/scopes",
            json!(["BestEffort", "NotBestEffort", "Some"]),
        )],
        &[
            "spec.scopes: Invalid value: [\"BestEffort\",\"NotBestEffort\",\"Some\"]: unsupported scope",
            "spec.scopes: Invalid value: [\"BestEffort\",\"NotBestEffort\",\"Some\"]: conflicting scopes",
        ],
    );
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
    assert_create_errors(
        "LimitRange",
        &[("/spec/limits/0/min/cpu", json!("3"))],
        &[
            "spec.limits[0].min[cpu]: Invalid value: \"3\": min value 3 is greater than max value 2",
            "spec.limits[0].defaultRequest[cpu]: Invalid value: \"500m\": min value 3 is greater than default request \
             value 500m",
            "spec.limits[0].default[cpu]: Invalid value: \"1\": min value 3 is greater than default value 1",
        ],
    );
    assert_create_errors(
        "FlowSchema",
        &[
            ("/spec/matchingPrecedence", json!(0)),
            ("/spec/priorityLevelConfiguration", Value::Null),
        ],
        &[
            "spec.matchingPrecedence: Invalid value: 0: must be a positive value",
            "spec.priorityLevelConfiguration.name: Required value: must reference a priority level",
        ],
    );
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
