//! Clusters of several members in one process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures_util::future::try_join_all;
use holdfast_client::{ListOptions, MemberId};
use holdfast_store::{Builder, ErrorKind, Store};
use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::eventually_async;

use crate::{client, kind, peer_url, value};

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

async fn start_three(scheme: &str, configure: impl Fn(Builder, &str) -> Builder) -> Vec<Store> {
    let members = NAMES.map(|name| (name, peer_url(scheme)));
    let builder = |name| {
        Store::builder()
            .name(name)
            .in_memory()
            .cluster(members.clone())
    };
    try_join_all(NAMES.map(|name| configure(builder(name), name).start()))
        .await
        .unwrap()
}

async fn leader(stores: &[Store]) -> usize {
    let find = async || stores.iter().position(|store| store.status().is_leader);
    eventually_async("a leader", find).await
}

async fn put(store: &Store, key: &str, value: &str) {
    eventually_async("a write", async || client(store).put(key, value).await).await;
}

#[tokio::test]
async fn a_cluster_with_peer_tls_survives_the_loss_of_its_leader_but_not_of_its_majority() {
    let directory = tempfile::tempdir().unwrap();
    let ca = CertificateAuthority::new(directory.path(), "ca");
    let mut stores = start_three("https", |builder, name| {
        ca.issue(name, &["127.0.0.1"]);
        let file = |extension| ca.file(&format!("{name}.{extension}"));
        builder.peer_tls(file("crt"), file("key"), ca.file("ca.crt"))
    })
    .await;
    put(&stores[0], "color", "blue").await;

    stores.remove(leader(&stores).await).shutdown().await;
    put(&stores[0], "color", "green").await;
    let read = eventually_async("a read", async || client(&stores[1]).get("color").await).await;
    assert_eq!(read.unwrap().value, "green");

    stores.remove(0).shutdown().await;
    let last = client(&stores[0]);
    let (read, write) = tokio::join!(last.get("color"), last.put("color", "red"));
    assert!(read.unwrap_err().is_transient() && write.unwrap_err().is_transient());
    let stale = last.list_with("color", ListOptions::new().serializable());
    assert_eq!(stale.await.unwrap().kvs[0].value, "green");
}

/// Repeats `fail` on the leader until that stops. Checks that it is replaced while its `Store` still exists.
async fn assert_failed_leader_is_replaced(reason: &str, fail: impl AsyncFn(&Store)) {
    let mut stores = start_three("http", |builder, _| builder).await;
    let failed = stores.remove(leader(&stores).await);
    let url = failed.config().listen_peer_urls[0].to_string();
    eventually_async("the failure", async || {
        fail(&failed).await;
        failed.failure().is_some()
    })
    .await;

    let found = failed.stopped().await.to_string();
    assert!(found.contains(reason), "{found}");
    std::net::TcpStream::connect(url.trim_start_matches("http://")).unwrap_err();
    assert_eq!(kind(client(&failed).get("color").await), ErrorKind::Stopped);
    put(&stores[0], "color", "green").await;
    failed.shutdown().await;
}

/// Polls a request once, so that the named thread of the store panics when it completes the request.
fn panic_on_wake<F: Future>(thread: &'static str, request: F) -> impl Sized {
    struct Panic(&'static str, AtomicBool);

    impl Wake for Panic {
        fn wake(self: Arc<Self>) {
            // Only once: a watch is woken again when the supervisor reports the failure.
            if std::thread::current().name() == Some(self.0)
                && !self.1.swap(true, Ordering::Relaxed)
            {
                panic!("injected");
            }
        }
    }

    let mut request = Box::pin(request);
    let waker = Waker::from(Arc::new(Panic(thread, AtomicBool::new(false))));
    let _ = request.as_mut().poll(&mut Context::from_waker(&waker));
    request
}

#[tokio::test]
async fn a_leader_is_replaced_after_an_error() {
    assert_failed_leader_is_replaced("injected", async |store| {
        store.stop_with_error("injected".to_owned());
    })
    .await;
}

#[tokio::test]
async fn a_leader_is_replaced_after_a_panic_in_apply() {
    assert_failed_leader_is_replaced("the thread apply panicked", async |store| {
        let client = client(store);
        let _write = panic_on_wake("apply", client.put("a", "1"));
        let _ = client.put("b", "1").await;
    })
    .await;
}

#[tokio::test]
async fn a_leader_is_replaced_after_a_panic_in_the_hub() {
    assert_failed_leader_is_replaced("the thread hub panicked", async |store| {
        let client = client(store);
        let (Ok(mut first), Ok(mut second)) = (client.watch("a").await, client.watch("a").await)
        else {
            return;
        };
        let _event = panic_on_wake("hub", first.recv());
        if client.put("a", "1").await.is_ok() {
            let _ = second.recv().await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_leader_is_replaced_after_a_panic_in_a_raft_task() {
    assert_failed_leader_is_replaced("a raft task panicked", async |store| {
        let client = client(store);
        let _read = panic_on_wake("raft", client.get("a"));
        let _ = client.get("b").await;
    })
    .await;
}

#[tokio::test]
async fn leadership_is_transferred() {
    let stores = start_three("http", |builder, _| {
        builder.election_timeout(Duration::from_secs(2))
    })
    .await;
    eventually_async("the transfer", async || {
        let from = leader(&stores).await;
        let to = &stores[(from + 1) % 3];
        client(&stores[from])
            .move_leader(MemberId::new(to.id()).unwrap())
            .await?;
        assert_eq!(stores[from].status().leader, to.id());
        Ok::<_, holdfast_store::Error>(())
    })
    .await;
}

#[tokio::test]
async fn a_learner_joins_is_promoted_and_stops_when_it_is_removed() {
    let members = [("n1", peer_url("http")), ("n2", peer_url("http"))];
    let builder = |name| Store::builder().name(name).in_memory();
    let first = builder("n1")
        .cluster([members[0].clone()])
        .start()
        .await
        .unwrap();
    client(&first).put("color", "blue").await.unwrap();

    let id = client(&first)
        .member_add_learner([&members[1].1])
        .await
        .unwrap()
        .id;
    let second = builder("n2").cluster(members).join().start().await.unwrap();
    assert_eq!(second.id(), id.get());
    eventually_async("the promotion", async || {
        client(&first).member_promote(id).await
    })
    .await;
    assert_eq!(value(&second, "color").await.unwrap(), "blue");
    let listed = client(&second).member_list().await.unwrap();
    assert_eq!(listed.iter().filter(|member| !member.is_learner).count(), 2);

    let mut changes = client(&second).watch("color").await.unwrap();
    eventually_async("the removal", async || {
        client(&first).member_remove(id).await
    })
    .await;
    let reason = second.stopped().await;
    assert!(reason.to_string().contains("removed"), "{reason}");
    assert_eq!(
        second.check_health().await.unwrap_err().to_string(),
        reason.to_string()
    );
    assert_eq!(kind(client(&second).get("color").await), ErrorKind::Stopped);
    assert_eq!(kind(changes.recv().await), ErrorKind::Stopped);
    second.shutdown().await;
    put(&first, "color", "green").await;
}

#[tokio::test]
async fn a_member_without_a_peer_port_cannot_add_others() {
    let store = crate::in_memory().await;
    assert_eq!(
        kind(client(&store).member_add(["http://127.0.0.1:1"]).await),
        ErrorKind::FailedPrecondition
    );
    assert_eq!(
        kind(client(&store).member_add(["nonsense"]).await),
        ErrorKind::InvalidArgument
    );
}

#[tokio::test]
async fn a_store_that_began_without_peers_can_grow() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Store::builder()
        .name("n1")
        .data_dir(directory.path().join("data"));
    put(&builder.clone().start().await.unwrap(), "color", "blue").await;

    let members = [("n1", peer_url("http")), ("n2", peer_url("http"))];
    let first = builder.cluster([members[0].clone()]).start().await.unwrap();
    assert_eq!(first.members()[0].peer_urls, [members[0].1.clone()]);
    client(&first)
        .member_add_learner([&members[1].1])
        .await
        .unwrap();
    let second = Store::builder()
        .name("n2")
        .in_memory()
        .cluster(members)
        .join();
    assert_eq!(
        value(&second.start().await.unwrap(), "color")
            .await
            .unwrap(),
        "blue"
    );
}
