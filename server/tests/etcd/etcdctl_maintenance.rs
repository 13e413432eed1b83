//! Alarms, status and defragmentation with the real `etcdctl`.

use std::process::Command;

use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType};
use holdfast_testkit::Node;
use holdfast_testkit::raw::Client;

/// Runs etcdctl. Returns its stdout on success and its stderr on failure.
async fn etcdctl(node: &Node, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(holdfast_testkit::etcdctl());
    command
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", &node.endpoint])
        .args(arguments);
    // Use a blocking thread, because the test's runtime must keep driving the client.
    let output = tokio::task::spawn_blocking(move || command.output());
    let output = output.await.unwrap().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() {
        Ok(text(output.stdout))
    } else {
        Err(text(output.stderr))
    }
}

async fn start(flags: &[&str]) -> (tempfile::TempDir, Node, Client) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(&dir.path().join("data"), flags);
    let client = holdfast_testkit::raw::connect(node.endpoint.clone())
        .await
        .unwrap();
    (dir, node, client)
}

async fn activate(client: &Client, member_id: u64, alarm: AlarmType) {
    let request = AlarmRequest {
        action: AlarmAction::Activate as i32,
        member_id,
        alarm: alarm as i32,
    };
    client.maintenance().alarm(request).await.unwrap();
}

/// Collapses spaces, because Go prints one or two between the fields of a message.
fn single_spaced(text: &str) -> String {
    text.split(' ')
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

#[tokio::test]
async fn alarms_of_other_members_are_listed_enforced_reported_and_disarmed() {
    let (_dir, node, client) = start(&[]).await;
    assert_eq!(etcdctl(&node, &["alarm", "list"]).await.unwrap(), "");
    etcdctl(&node, &["put", "a", "1"]).await.unwrap();
    activate(&client, 7, AlarmType::Nospace).await;
    let listed = etcdctl(&node, &["alarm", "list"]).await.unwrap();
    assert_eq!(single_spaced(&listed), "memberID:7 alarm:NOSPACE\n");

    etcdctl(&node, &["put", "a", "2"]).await.unwrap_err();
    let status = etcdctl(&node, &["endpoint", "status", "-w", "json"])
        .await
        .unwrap();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let status = &status[0]["Status"];
    assert_eq!(
        status["errors"],
        serde_json::json!(["memberID:7 alarm:NOSPACE"])
    );

    activate(&client, 9, AlarmType::Corrupt).await;
    let disarmed = etcdctl(&node, &["alarm", "disarm"]).await.unwrap();
    assert_eq!(
        single_spaced(&disarmed),
        "memberID:7 alarm:NOSPACE\nmemberID:9 alarm:CORRUPT\n"
    );
    assert_eq!(etcdctl(&node, &["alarm", "list"]).await.unwrap(), "");
    assert_eq!(etcdctl(&node, &["put", "a", "3"]).await.unwrap(), "OK\n");
    let health = etcdctl(&node, &["endpoint", "health"]).await;
    assert!(health.is_ok(), "{health:?}");
}

#[tokio::test]
async fn status_shows_sizes_quota_and_errors_and_defrag_succeeds() {
    let (_dir, node, _client) = start(&["--quota-backend-bytes", "1073741824"]).await;
    etcdctl(&node, &["put", "a", "1"]).await.unwrap();
    let json = ["endpoint", "status", "-w", "json"];
    let status: serde_json::Value =
        serde_json::from_str(&etcdctl(&node, &json).await.unwrap()).unwrap();
    let status = &status[0]["Status"];
    let number = |field: &str| status[field].as_u64().unwrap_or_default();
    assert_eq!(number("dbSizeQuota"), 1 << 30);
    assert!(number("dbSize") > 0 && number("dbSizeInUse") <= number("dbSize"));
    assert_eq!(status["version"], "3.7.1");
    let storage_version = status["storageVersion"].as_str().unwrap();
    assert!(storage_version.starts_with("3.7.0+holdfast-"), "{status}");
    assert_eq!(status["downgradeInfo"], serde_json::json!({}));
    assert!(status.get("errors").is_none(), "{status}");
    assert!(
        status["leader"] == status["header"]["member_id"]
            && number("raftIndex") >= number("raftAppliedIndex")
    );
    let table = etcdctl(&node, &["endpoint", "status", "-w", "table"])
        .await
        .unwrap();
    assert!(table.contains("3.7.1"), "{table}");
    assert!(table.contains(storage_version), "{table}");
    assert!(
        table.contains("1.1 GB"),
        "the quota as etcdctl formats it: {table}"
    );

    let output = etcdctl(&node, &["defrag"]).await.unwrap();
    assert!(
        output.contains("Finished defragmenting etcd member"),
        "{output}"
    );
    // Concurrent requests share one run.
    let runs = (0..4).map(|_| etcdctl(&node, &["defrag"]));
    for output in futures_util::future::join_all(runs).await {
        assert!(output.unwrap().contains("Finished defragmenting"));
    }
    assert_eq!(etcdctl(&node, &["get", "a"]).await.unwrap(), "a\n1\n");
    assert_eq!(etcdctl(&node, &["put", "a", "2"]).await.unwrap(), "OK\n");
}

#[tokio::test]
async fn downgrade_is_rejected_with_an_alternative() {
    let (_dir, node, _client) = start(&[]).await;
    for action in ["validate", "enable"] {
        let rejected = etcdctl(&node, &["downgrade", action, "3.6"]).await;
        let rejected = rejected.unwrap_err();
        assert!(
            rejected.contains("cannot be downgraded to an older etcd"),
            "{rejected}"
        );
        assert!(
            rejected.contains("can be rolled back to an older Holdfast"),
            "{rejected}"
        );
    }
    // As in etcd, canceling when there is no downgrade is not an error.
    let cancelled = etcdctl(&node, &["downgrade", "cancel"]).await.unwrap();
    assert!(cancelled.contains("cluster version 3.7"), "{cancelled}");
}

#[tokio::test]
async fn data_and_alarms_survive_a_kill_and_a_clean_stop() {
    let (dir, node, client) = start(&[]).await;
    client.put("k", "1").await.unwrap();
    activate(&client, 7, AlarmType::Nospace).await;
    drop(client);
    node.kill();
    let node = Node::start(&dir.path().join("data"));
    let listed = etcdctl(&node, &["alarm", "list"]).await.unwrap();
    assert_eq!(single_spaced(&listed), "memberID:7 alarm:NOSPACE\n");
    assert!(node.terminate().success());
    let node = Node::start(&dir.path().join("data"));
    let listed = etcdctl(&node, &["alarm", "list"]).await.unwrap();
    assert_eq!(single_spaced(&listed), "memberID:7 alarm:NOSPACE\n");
    assert_eq!(etcdctl(&node, &["get", "k"]).await.unwrap(), "k\n1\n");
}
