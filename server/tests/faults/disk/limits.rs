//! Resource limits on open files and address space.

use std::time::Duration;

use holdfast_testkit::Node;
use holdfast_testkit::raw::{Client, Options};
use serde_json::Value;

use crate::faults::disk::template::{FLAGS, Template, connect, read_all};

/// Starts a node that must fail to start, and returns its error.
fn startup_error(wrapper: &[&str], data: &std::path::Path) -> String {
    let (code, log) = Node::launch(wrapper, data, &FLAGS).wait();
    let text = log.join("\n");
    assert_eq!(code, Some(1), "{text}");
    assert!(!text.contains("panicked"), "{text}");
    let last: Result<Value, _> = serde_json::from_str(log.last().unwrap());
    let last = last.unwrap_or_else(|_| panic!("{text}"));
    assert_eq!(last["level"], "fatal", "{text}");
    last["error"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_low_file_limit_evicts_idle_connections() {
    let template = Template::new().await;
    let copy = template.copy();
    let error = startup_error(&["prlimit", "--nofile=100:100"], copy.path());
    for fragment in ["only 100 files open", "ulimit -n 1024", "LimitNOFILE"] {
        assert!(error.contains(fragment), "no {fragment:?} in: {error}");
    }

    // The soft limit is raised to the hard one.
    let mut node = Node::start_with_wrapper(&["prlimit", "--nofile=100:200"], copy.path(), &FLAGS);
    node.wait_for_log("the open file limit is low");
    let client = connect(&node).await;
    assert!(read_all(&client).await.unwrap() == template.expected);
    // Each client has its own connection. If no slot is free, it waits until an idle connection is evicted.
    let mut clients = Vec::new();
    let options = Options {
        timeout: Duration::from_secs(3),
        ..Options::default()
    };
    for _ in 0..150 {
        if let Ok(client) = options.clone().connect(node.endpoint.clone()).await {
            clients.push(client);
        }
    }
    let mut reads = Vec::new();
    for client in clients {
        reads.push(tokio::spawn(async move {
            let response = read_with_retries(&client).await;
            (client, response)
        }));
    }
    let mut open = Vec::new();
    for response in reads {
        open.push(response.await.unwrap());
    }
    let errors = open
        .iter()
        .filter_map(|(_, response)| response.as_ref().err());
    assert_eq!(errors.map(ToString::to_string).collect::<Vec<_>>(), [""; 0]);
    node.wait_for_log("too many connections; closing idle ones");
    read_with_retries(&client).await.unwrap();
    for number in 0..50 {
        client.put("after", format!("{number}")).await.unwrap();
    }
    drop(open);
    // Slots are available again.
    let later = connect(&node).await;
    assert_eq!(later.get("after").await.unwrap().unwrap().value, "49");
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn low_memory_limit_fails_startup_and_loses_no_acknowledged_write() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    assert!(Node::start_with(&data, &FLAGS).terminate().success());
    // Below the first limit even the logging thread may fail to start, and the error is plain text.
    for mebibytes in [300, 700, 1300] {
        let limit = format!("--as={}", mebibytes << 20);
        let error = startup_error(&["prlimit", &limit], &data);
        let only = format!("only {mebibytes} MiB of address space");
        for fragment in [
            &only,
            "needs 1344 MiB",
            "ulimit -v unlimited",
            "--memory-budget",
        ] {
            assert!(error.contains(fragment), "no {fragment:?} in: {error}");
        }
    }
    // With slightly more, the node runs. If it then dies at the limit, the log still has every acknowledged write.
    let mut acknowledged = Vec::new();
    for mebibytes in [1400, 1700] {
        let limit = format!("--as={}", mebibytes << 20);
        let node = Node::start_with_wrapper(&["prlimit", &limit], &data, &FLAGS);
        let client = connect(&node).await;
        for number in 0..40 {
            let key = format!("{mebibytes}/{number}");
            match client.put(key.clone(), "v".repeat(1_000_000)).await {
                Ok(revision) => acknowledged.push((key, revision)),
                Err(_) => break,
            }
        }
        node.kill();
    }
    assert!(!acknowledged.is_empty());
    let node = Node::start_with(&data, &FLAGS);
    let client = connect(&node).await;
    for (key, revision) in acknowledged {
        let found = client.get(key.clone()).await.unwrap();
        assert_eq!(found.map(|kv| kv.mod_revision), Some(revision), "{key}");
    }
}

/// An idle connection may be evicted just as it is used, and the test client does not retry by itself.
async fn read_with_retries(client: &Client) -> Result<(), String> {
    for _ in 0..10 {
        if client.get("key/030").await.is_ok() {
            return Ok(());
        }
    }
    let response = client.get("key/030").await;
    response.map(drop).map_err(|error| error.to_string())
}
