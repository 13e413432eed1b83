//! Configuration, startup, shutdown and snapshots.

use std::net::TcpListener;
use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_client::ListOptions;
use holdfast_store::{ErrorKind, Store};
use holdfast_testkit::eventually_async;

use crate::{client, in_memory, kind, peer_url, value};

#[tokio::test]
async fn invalid_configurations_are_rejected() {
    let memory = || Store::builder().in_memory().name("n1");
    for (builder, expected) in [
        (Store::builder(), "data_dir()"),
        (memory().data_dir("data"), "data_dir()"),
        (memory().join(), "need cluster()"),
        (
            memory().cluster(Vec::<(&str, &str)>::new()),
            "does not list",
        ),
        (memory().memory_budget(1), "64 MiB"),
        (
            memory().election_timeout(Duration::ZERO),
            "election timeout",
        ),
        (memory().cluster([("n2", "http://127.0.0.1:1")]), "\"n1\""),
        (memory().cluster([("n1", "127.0.0.1")]), "invalid"),
        (
            memory().cluster([("n1", "https://127.0.0.1:1")]),
            "peer_tls()",
        ),
        (
            memory().cluster([("n1", "http://example.com:1")]),
            "listen_peer_url()",
        ),
        (
            memory().cluster([("n1", "http://127.0.0.1:1"), ("n1", "http://127.0.0.1:2")]),
            "duplicate",
        ),
    ] {
        let error = builder.start().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config, "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn dropping_the_store_releases_its_directory_and_its_port() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Store::builder()
        .name("n1")
        .data_dir(directory.path().join("data"))
        .cluster([("n1", peer_url("http"))]);
    let mut watches = Vec::new();
    for round in 0..3 {
        let store = builder.clone().start().await.unwrap();
        // A watch that outlives the store must not keep the database open.
        let mut changes = client(&store).watch("round").await.unwrap();
        client(&store)
            .put("round", round.to_string())
            .await
            .unwrap();
        changes.recv().await.unwrap();
        watches.push(changes);
        assert_eq!(
            client(&store).get("round").await.unwrap().unwrap().version,
            round + 1
        );
    }
    for mut changes in watches {
        assert_eq!(kind(changes.recv().await), ErrorKind::Stopped);
    }
}

#[tokio::test]
async fn a_directory_in_use_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Store::builder().data_dir(directory.path().join("data"));
    let store = builder.clone().start().await.unwrap();
    assert_eq!(kind(builder.clone().start().await), ErrorKind::Io);
    client(&store).put("a", "1").await.unwrap();

    // Shutdown releases the directory although a client still exists, with a request that nobody polls.
    let (old, stopped) = (client(&store), store.stopped());
    let mut abandoned = Box::pin(old.put("b", "1"));
    let _ = (&mut abandoned).now_or_never();
    store.shutdown().await;
    let restarted = builder.start().await.unwrap();
    assert_eq!(value(&restarted, "a").await.unwrap(), "1");
    assert_eq!(kind(old.put("a", "2").await), ErrorKind::Stopped);
    assert_eq!(stopped.await.kind(), ErrorKind::Stopped);
}

#[tokio::test]
async fn a_cancelled_start_releases_its_port() {
    let url = peer_url("http");
    let address = url.trim_start_matches("http://");
    let members = [("n1", url.clone()), ("n2", peer_url("http"))];
    let start = tokio::spawn(
        Store::builder()
            .name("n1")
            .in_memory()
            .cluster(members)
            .start(),
    );
    eventually_async("the peer port to open", async || {
        tokio::net::TcpStream::connect(address).await
    })
    .await;
    start.abort();
    eventually_async("the peer port to close", async || {
        TcpListener::bind(address)
    })
    .await;
}

#[tokio::test]
async fn a_start_that_timed_out_can_be_retried_immediately() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Store::builder()
        .name("n1")
        .data_dir(directory.path().join("data"))
        .cluster([("n1", peer_url("http")), ("n2", peer_url("http"))])
        .start_timeout(Duration::ZERO);
    for _attempt in 0..2 {
        assert_eq!(kind(builder.clone().start().await), ErrorKind::Unavailable);
    }
}

#[tokio::test]
async fn the_start_timeout_also_limits_a_join() {
    let members = [("n1", peer_url("http")), ("n2", peer_url("http"))];
    let builder = Store::builder()
        .name("n2")
        .in_memory()
        .cluster(members)
        .join();
    let start = builder.start_timeout(Duration::from_millis(100)).start();
    assert_eq!(kind(start.await), ErrorKind::Unavailable);
}

#[tokio::test]
async fn a_snapshot_restores_keys_and_history() {
    let directory = tempfile::tempdir().unwrap();
    let snapshot = directory.path().join("backup.snapshot");
    let store = in_memory().await;
    let old = client(&store).put("color", "red").await.unwrap();
    let new = client(&store).put("color", "blue").await.unwrap();
    assert_eq!(store.save_snapshot(&snapshot).await.unwrap(), new.get());

    let builder = Store::builder().data_dir(directory.path().join("restored"));
    let restored = builder
        .clone()
        .restore(&snapshot)
        .await
        .unwrap()
        .start()
        .await
        .unwrap();
    assert_eq!(value(&restored, "color").await.unwrap(), "blue");
    assert_eq!(
        client(&restored)
            .list_with("color", ListOptions::new().revision(old))
            .await
            .unwrap()
            .kvs[0]
            .value,
        "red"
    );
    restored.shutdown().await;
    assert_eq!(
        kind(builder.restore(&snapshot).await),
        ErrorKind::Io,
        "existing data is never overwritten"
    );
}

#[tokio::test]
async fn the_store_installs_no_global_logger() {
    let _store = in_memory().await;
    assert!(!tracing::dispatcher::has_been_set());
    assert_eq!(
        tracing::level_filters::STATIC_MAX_LEVEL,
        tracing::Level::TRACE
    );
}

#[tokio::test]
async fn shutdown_ends_a_waiting_watch() {
    let store = in_memory().await;
    let mut changes = client(&store).watch("a").await.unwrap();
    client(&store).put("a", "1").await.unwrap();
    changes.recv().await.unwrap();
    let waiting = tokio::spawn(async move { changes.recv().await });
    store.shutdown().await;
    assert_eq!(kind(waiting.await.unwrap()), ErrorKind::Stopped);
}

#[tokio::test]
async fn a_full_store_is_unhealthy_until_space_is_reclaimed() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Store::builder()
        .data_dir(directory.path().join("data"))
        .quota(8 << 20);
    let store = builder.start().await.unwrap();
    let (client, value) = (client(&store), holdfast_testkit::noise(1 << 20));
    let error = loop {
        if let Err(error) = client.put("large", value.clone()).await {
            break error;
        }
    };
    assert_eq!(error.kind(), ErrorKind::NoSpace);
    assert_eq!(kind(store.check_health().await), ErrorKind::NoSpace);

    let revision = client.delete("large").await.unwrap().revision;
    client.compact(revision).await.unwrap();
    store.reclaim_space().await.unwrap();
    store.check_health().await.unwrap();
    client.put("large", value).await.unwrap();
    assert!(
        store
            .metrics()
            .render()
            .contains("etcd_server_has_leader 1")
    );
}
