//! Limits of the process: few open files, little memory.

use std::time::Duration;

use holdfast_client::Options;
use holdfast_testkit::Node;
use serde_json::Value;

use crate::disk::template::{FLAGS, Template, connect, read_all};

/// Starts a node that must refuse to start, and returns its error.
fn refused(wrapper: &[&str], data: &std::path::Path) -> String {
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
async fn a_node_that_may_open_few_files_closes_idle_connections_and_works() {
    let template = Template::new().await;
    let copy = template.copy();
    let error = refused(&["prlimit", "--nofile=100:100"], copy.path());
    for words in ["only 100 files open", "ulimit -n 1024", "LimitNOFILE"] {
        assert!(error.contains(words), "no {words:?} in: {error}");
    }

    // The soft limit is raised to the hard one.
    let mut node = Node::start_under(&["prlimit", "--nofile=100:200"], copy.path(), &FLAGS);
    node.wait_for_log("few files may be open");
    let client = connect(&node).await;
    assert!(read_all(&client).await.unwrap() == template.expected);
    // Each client has a connection of its own. If there is no place for it, it waits until an idle one is closed.
    let mut clients = Vec::new();
    let options = Options {
        request_timeout: Duration::from_secs(3),
        ..Options::default()
    };
    for _ in 0..150 {
        if let Ok(client) = options.clone().connect(node.endpoint.clone()).await {
            clients.push(client);
        }
    }
    let mut answered = Vec::new();
    for client in clients {
        answered.push(tokio::spawn(async move {
            // An idle connection may be closed at the moment in which it is used: then the client reads again.
            let answer = client.get("key/030").await;
            (client, answer.map(drop))
        }));
    }
    let mut open = Vec::new();
    for answer in answered {
        open.push(answer.await.unwrap());
    }
    let refused = open.iter().filter_map(|(_, answer)| answer.as_ref().err());
    assert_eq!(
        refused.map(ToString::to_string).collect::<Vec<_>>(),
        [""; 0]
    );
    node.wait_for_log("too many connections; those that were idle for longest are closed");
    for number in 0..50 {
        client.put("after", format!("{number}")).await.unwrap();
    }
    drop(open);
    // There is room again.
    let later = connect(&node).await;
    assert_eq!(later.get("after").await.unwrap().unwrap().value, "49");
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_too_little_memory_a_start_is_refused_and_no_acknowledged_write_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    assert!(Node::start_with(&data, &FLAGS).terminate().success());
    // With less than the first, not even the log's thread may start, and the error is plain text.
    for mebibytes in [300, 700, 1300] {
        let limit = format!("--as={}", mebibytes << 20);
        let error = refused(&["prlimit", &limit], &data);
        let only = format!("only {mebibytes} MiB of address space");
        for words in [
            &only,
            "needs 1344 MiB",
            "ulimit -v unlimited",
            "--memory-budget",
        ] {
            assert!(error.contains(words), "no {words:?} in: {error}");
        }
    }
    // With a little more, the node runs. If it ends at the limit then, the log has what was acknowledged.
    let mut acknowledged = Vec::new();
    for mebibytes in [1400, 1700] {
        let limit = format!("--as={}", mebibytes << 20);
        let node = Node::start_under(&["prlimit", &limit], &data, &FLAGS);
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
