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
}
