//! Validation of workload resources.

use super::*;
use crate::json::json;

#[test]
fn the_selector_of_a_workload_must_match_its_template() {
    for kind in ["Deployment", "ReplicaSet", "DaemonSet", "StatefulSet"] {
        assert_create_errors(
            kind,
            &[("/spec/template/metadata/labels", json!({ "app": "db" }))],
            &[
                "spec.template.metadata.labels: Invalid value: {\"app\":\"db\"}: `selector` does not match template \
               `labels`",
            ],
        );
        // A missing selector selects nothing. The order of the two errors depends on the kind.
        let object = edited(kind, &[("/spec/selector", Value::Null)]);
        let mut found = lines(&validate_create(&resource_of(&object), &object));
        found.sort();
        assert_eq!(
            found,
            [
                "spec.selector: Required value",
                "spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template \
                 `labels`",
            ]
        );
        assert_create_errors(
            kind,
            &[("/spec/template/spec/restartPolicy", json!("Never"))],
            &[
                "spec.template.spec.restartPolicy: Unsupported value: \"Never\": supported values: \"Always\"",
            ],
        );
    }
    assert_create_errors(
        "Deployment",
        &[("/spec/selector", json!({}))],
        &["spec.selector: Invalid value: {}: empty selector is invalid for deployment"],
    );
}

#[test]
fn errors_of_a_deployment_come_in_order() {
    assert_create_errors(
        "Deployment",
        &[
            ("/spec/replicas", json!(-1)),
            ("/spec/selector/matchLabels/app", json!("x")),
            ("/spec/template/spec/containers/0/image", json!("")),
            (
                "/spec/strategy/rollingUpdate",
                json!({ "maxUnavailable": 0, "maxSurge": "0%" }),
            ),
            ("/spec/minReadySeconds", json!(700)),
        ],
        &[
            "spec.replicas: Invalid value: -1: must be greater than or equal to 0",
            "spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template \
             `labels`",
            "spec.template.spec.containers[0].image: Required value",
            "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when `maxSurge` is 0",
            "spec.progressDeadlineSeconds: Invalid value: 600: must be greater than minReadySeconds",
        ],
    );
    assert_create_errors(
        "Deployment",
        &[("/spec/strategy/type", json!("Recreate"))],
        &[
            "spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'",
        ],
    );
}

#[test]
fn the_selector_of_a_workload_cannot_be_changed() {
    let edits = [
        ("/spec/selector/matchLabels", json!({ "app": "db" })),
        ("/spec/template/metadata/labels", json!({ "app": "db" })),
    ];
    for kind in ["Deployment", "ReplicaSet", "DaemonSet"] {
        let expected =
            "spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"db\"}}: field is immutable";
        assert_update_errors(kind, &edits, &[expected]);
    }
    assert_update_errors(
        "StatefulSet",
        &[
            ("/spec/serviceName", json!("t")),
            ("/spec/replicas", json!(2)),
        ],
        &[r#"spec.serviceName: Invalid value: "t": field is immutable"#],
    );
}

#[test]
fn update_strategies_of_daemon_sets_and_stateful_sets_are_checked() {
    assert_create_errors(
        "DaemonSet",
        &[("/spec/updateStrategy/rollingUpdate/maxSurge", json!(1))],
        &[
            "spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: 1: may not be set when maxUnavailable is non-zero",
        ],
    );
    assert_create_errors(
        "StatefulSet",
        &[
            ("/spec/podManagementPolicy", json!("Wild")),
            ("/spec/updateStrategy/rollingUpdate/partition", json!(-1)),
        ],
        &[
            "spec.podManagementPolicy: Invalid value: \"Wild\": must be 'OrderedReady' or 'Parallel'",
            "spec.updateStrategy.rollingUpdate.partition: Invalid value: -1: must be greater than or equal to 0",
        ],
    );
    assert_create_errors(
        "ControllerRevision",
        &[("/data", Value::Null)],
        &["data: Required value: data is mandatory"],
    );
}

#[test]
fn a_status_cannot_have_more_ready_replicas_than_replicas() {
    let old = valid("Deployment");
    let new = edited(
        "Deployment",
        &[(
            "/status",
            json!({ "replicas": 1, "readyReplicas": 2, "updatedReplicas": -1 }),
        )],
    );
    assert_eq!(
        lines(&validate_update(&resource_of(&old), &new, &old, "status")),
        [
            "status.updatedReplicas: Invalid value: -1: must be greater than or equal to 0",
            "status.readyReplicas: Invalid value: 2: cannot be greater than status.replicas",
        ]
    );
}

#[test]
fn job_requires_a_terminating_restart_policy_and_an_immutable_template() {
    assert_create_errors(
        "Job",
        &[
            ("/spec/template/spec/restartPolicy", json!("Always")),
            ("/spec/parallelism", json!(-1)),
        ],
        &[
            "spec.parallelism: Invalid value: -1: must be greater than or equal to 0",
            "spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\"",
        ],
    );
    assert_create_errors(
        "Job",
        &[
            ("/spec/completionMode", json!("Indexed")),
            ("/spec/completions", Value::Null),
        ],
        &["spec.completions: Required value: when completion mode is Indexed"],
    );
    let new = edited(
        "Job",
        &[("/spec/template/spec/containers/0/image", json!("b"))],
    );
    let old = valid("Job");
    let found = lines(&validate_update(&resource_of(&old), &new, &old, ""));
    assert_eq!(found.len(), 1);
    assert!(
        found[0].starts_with("spec.template: Invalid value: {")
            && found[0].ends_with(": field is immutable")
    );
    assert_update_errors(
        "Job",
        &[("/spec/completions", json!(2))],
        &["spec.completions: Invalid value: 2: field is immutable"],
    );
    let waiting = edited("Job", &[("/spec/suspend", json!(true))]);
    let new = edited(
        "Job",
        &[("/spec/template/spec/nodeSelector", json!({ "a": "b" }))],
    );
    assert!(validate_update(&resource_of(&old), &new, &waiting, "").is_empty());
}

#[test]
fn a_cron_job_needs_a_valid_schedule_and_a_short_name() {
    assert_create_errors(
        "CronJob",
        &[
            ("/spec/schedule", json!("* * *")),
            ("/spec/concurrencyPolicy", json!("Maybe")),
        ],
        &[
            "spec.concurrencyPolicy: Unsupported value: \"Maybe\": supported values: \"Allow\", \"Forbid\", \"Replace\"",
            "spec.schedule: Invalid value: \"* * *\": expected exactly 5 fields, found 3: [* * *]",
        ],
    );
    assert_create_errors(
        "CronJob",
        &[
            ("/spec/schedule", json!("TZ=UTC * * * * *")),
            ("/metadata/name", json!("a".repeat(53))),
        ],
        &[
            "spec.schedule: Invalid value: \"TZ=UTC * * * * *\": cannot use both timeZone field and TZ or CRON_TZ in \
             schedule",
            &format!(
                "metadata.name: Invalid value: \"{}\": must be no more than 52 characters",
                "a".repeat(53)
            ),
        ],
    );
    assert_create_errors(
        "CronJob",
        &[("/spec/timeZone", json!("Local"))],
        &[
            "spec.timeZone: Invalid value: \"Local\": timeZone must be an explicit time zone as defined in \
           https://www.iana.org/time-zones",
        ],
    );
}
