//! Request attribution: the audit log, the slow request log, object history and metrics.

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{RBAC, binding, events_until, flag};
use crate::api::harness::{Api, CONFIG_MAPS, config_map};
use crate::api::http_client::{MERGE, delete, get, patch, post};

const POLICY: &str = r#"
apiVersion: audit.k8s.io/v1
kind: Policy
omitManagedFields: true
rules:
- {level: None, resources: [{resources: [serviceaccounts, serviceaccounts/token]}]}
- {level: Metadata, resources: [{resources: [secrets]}], omitStages: [RequestReceived]}
- {level: RequestResponse, resources: [{resources: [configmaps]}]}
- {level: Request, resources: [{group: rbac.authorization.k8s.io}], omitStages: [RequestReceived]}
"#;

#[test]
fn audit_policy_sets_the_level_of_each_event() {
    let dir = TempDir::new().unwrap();
    let log = dir.path().join("logs/audit.log");
    let api = Api::start_with(&[
        flag(dir.path(), "audit-policy-file", POLICY),
        format!("--audit-log-path={}", log.display()),
    ]);
    let token = api.account("robot");
    api.create(
        &format!("{RBAC}/namespaces/default/rolebindings"),
        &binding("robot", "admin"),
    );
    let secret = json!({ "metadata": { "name": "s" }, "stringData": { "word": "sesame" } });
    api.send(&post("/api/v1/namespaces/default/secrets", &secret).bearer(&token))
        .ok(201);
    let as_robot = post(CONFIG_MAPS, &config_map("m"))
        .header("impersonate-user", "system:serviceaccount:default:robot");
    let created = api.send(&as_robot.header("user-agent", "tool/1"));
    let escalating = json!({ "metadata": { "name": "greedy" }, "rules": [{ "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"] }] });
    api.send(&post(format!("{RBAC}/namespaces/default/roles"), &escalating).bearer(&token))
        .assert_error_contains(403, "Forbidden", "not currently held");
    drop(api.watch(format!("{CONFIG_MAPS}?watch=1&timeoutSeconds=1")));
    let events = events_until(&log, |event| {
        event["verb"] == "watch" && event["stage"] == "ResponseComplete"
    });

    let line = |event: &Value| {
        let has =
            ["requestObject", "responseObject"].map(|field| u8::from(event[field].is_object()));
        let parts = [
            &event["stage"],
            &event["verb"],
            &event["objectRef"]["resource"],
            &event["objectRef"]["name"],
            &event["responseStatus"]["code"],
        ];
        format!(
            "{} {has:?}",
            parts.map(Value::to_string).join(" ").replace('"', "")
        )
    };
    assert_eq!(
        events.iter().map(line).collect::<Vec<_>>(),
        [
            "ResponseComplete create rolebindings robot 201 [1, 0]",
            "ResponseComplete create secrets s 201 [0, 0]",
            "RequestReceived create configmaps null null [0, 0]",
            "ResponseComplete create configmaps m 201 [1, 1]",
            "ResponseComplete create roles greedy 403 [1, 0]",
            "RequestReceived watch configmaps null null [0, 0]",
            "ResponseStarted watch configmaps null 200 [0, 0]",
            "ResponseComplete watch configmaps null 200 [0, 0]",
        ]
    );
    let event = &events[3];
    assert_eq!(event["auditID"].as_str(), created.header("audit-id"));
    let identity = [
        &event["user"]["username"],
        &event["impersonatedUser"]["username"],
        &event["userAgent"],
        &event["sourceIPs"][0],
    ];
    assert_eq!(
        identity,
        [
            "kubernetes-admin",
            "system:serviceaccount:default:robot",
            "tool/1",
            "127.0.0.1"
        ]
    );
    let reason = r#"RBAC: allowed by RoleBinding "robot/default" of ClusterRole "admin" to ServiceAccount "robot/default""#;
    assert_eq!(event["annotations"]["authorization.k8s.io/reason"], reason);
    let all = std::fs::read_to_string(&log).unwrap();
    assert!(
        ["sesame", &token, "managedFields"]
            .iter()
            .all(|word| !all.contains(word))
    );
}

#[test]
fn audit_log_rotates_and_is_flushed_on_shutdown() {
    let dir = TempDir::new().unwrap();
    let log = dir.path().join("audit.log");
    let flags = [
        "--audit-log-maxsize=1".to_owned(),
        "--audit-log-maxbackup=2".to_owned(),
        format!("--audit-log-path={}", log.display()),
    ];
    let api = Api::start_with(&flags);
    std::fs::write(dir.path().join("audit-notes.log"), "not a log").unwrap();
    let (mut connection, long) = (api.connect(), "x".repeat(2000));
    for _ in 0..1000 {
        connection
            .call(&get(format!("/version?{long}")).header("user-agent", &long))
            .unwrap();
    }
    connection
        .call(&get("/version").header("audit-id", "last"))
        .unwrap();
    drop(connection);
    assert!(api.node.into_inner().unwrap().terminate().success());
    assert!(
        std::fs::read_to_string(&log)
            .unwrap()
            .lines()
            .last()
            .unwrap()
            .contains("\"last\"")
    );
    let names: Vec<_> = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(names.len(), 4, "{names:?}");
}

#[test]
fn history_logs_and_metrics_attribute_requests() {
    let api = Api::start_with(&["--warning-unary-request-duration=1ns".to_owned()]);
    let (token, robot) = (api.account("robot"), "system:serviceaccount:default:robot");
    api.create(
        &format!("{RBAC}/namespaces/default/rolebindings"),
        &binding("robot", "edit"),
    );
    api.create(CONFIG_MAPS, &config_map("m"));
    api.send(&patch(MERGE, format!("{CONFIG_MAPS}/m"), r#"{"data":{"a":"b"}}"#).bearer(&token))
        .ok(200);
    api.send(&delete(format!("{CONFIG_MAPS}/m")).bearer(&token))
        .ok(200);
    let line = api.node.lock().unwrap().wait_for_log(robot);
    assert!(
        line.contains("slow request") && line.contains("/configmaps/m"),
        "{line}"
    );
    let metrics = api.send(&get("/metrics")).text();
    assert!(metrics.contains(r#"apiserver_request_total{code="200",group="",resource="configmaps",subresource="",verb="PATCH"} 1"#));
    let history = api
        .restart()
        .read("/holdfast/history?key=/registry/configmaps/default/m");
    let users: Vec<_> = history["versions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|version| &version["user"])
        .collect();
    assert_eq!(users, [robot, robot, "kubernetes-admin"]);
}
