//! Checks mutual exclusion, and that fencing tokens increase.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use holdfast_client::{Client, ErrorKind, FencingToken, LeaseId, Lock, Op, Txn};
use holdfast_testkit::eventually_async;

use super::failover::{Count, assert_transient};
use super::servers::on_each_backend;

const NAME: &str = "locks/one";

/// The lock holder, as observed by the competing tasks.
#[derive(Default)]
pub(crate) struct Holders {
    /// The current holder, if any, and the last fencing token.
    current: Mutex<(Option<Arc<Lock>>, Option<FencingToken>)>,
    pub(crate) count: Count,
}

impl Holders {
    /// Acquires and releases the lock in a loop.
    pub(crate) async fn compete(self: Arc<Self>, client: Client, should_stop: Arc<AtomicBool>) {
        while !should_stop.load(Ordering::Relaxed) {
            let lock = match client.lock(NAME, Duration::from_secs(3)).await {
                Ok(lock) => Arc::new(lock),
                Err(error) => {
                    assert_transient(&error);
                    continue;
                }
            };
            self.take(&lock);
            let write = Txn::new()
                .when(lock.held())
                .and_then(Op::put("locked", lock.fencing_token().to_string()));
            let work = async {
                // The result does not matter; the fencing tokens are checked separately.
                let _ = client.txn(write).await;
                tokio::time::sleep(Duration::from_millis(5)).await;
            };
            tokio::select! {
                () = work => {}
                () = lock.lost() => {}
            }
            self.release(&lock);
            let lock = Arc::into_inner(lock).expect("no other references remain");
            if let Err(error) = lock.unlock().await {
                assert_transient(&error);
            }
        }
    }

    fn take(&self, lock: &Arc<Lock>) {
        let mut current = self.current.lock().unwrap();
        if let Some(other) = &current.0 {
            assert!(other.is_lost(), "two clients hold the lock");
        }
        assert!(
            Some(lock.fencing_token()) > current.1,
            "the fencing token did not increase"
        );
        *current = (Some(lock.clone()), Some(lock.fencing_token()));
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    fn release(&self, lock: &Arc<Lock>) {
        let mut current = self.current.lock().unwrap();
        if current.1 == Some(lock.fencing_token()) {
            current.0 = None;
        }
    }
}

async fn lock_is_handed_over_and_reports_its_loss(client: Client) {
    let ttl = Duration::from_secs(5);
    let first = client.lock(NAME, ttl).await.unwrap();
    let waiting = tokio::spawn({
        let client = client.clone();
        async move { client.lock(NAME, ttl).await.unwrap() }
    });
    // The second client is queued.
    eventually_async("the second waiter", async || {
        let queue = client
            .list(holdfast_client::Keys::prefix("locks/one/"))
            .await;
        queue.unwrap().count == 2
    })
    .await;
    assert!(!waiting.is_finished() && !first.is_lost());
    let held = |lock: &Lock| Txn::new().when(lock.held());
    assert!(client.txn(held(&first)).await.unwrap().succeeded);

    let (token, old) = (first.fencing_token(), held(&first));
    first.unlock().await.unwrap();
    let second = waiting.await.unwrap();
    assert!(second.fencing_token() > token);
    assert!(
        !client.txn(old).await.unwrap().succeeded,
        "the old lock is no longer held"
    );

    // The holder notices when another client revokes its lease.
    let lease = second.key().rsplit(|byte| *byte == b'/').next().unwrap();
    let lease = i64::from_str_radix(std::str::from_utf8(lease).unwrap(), 16).unwrap();
    client
        .lease_revoke(LeaseId::new(lease).unwrap())
        .await
        .unwrap();
    let lost = tokio::time::timeout(ttl, second.lost()).await;
    assert!(lost.is_ok() && second.is_lost());
    let error = second.unlock().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::LeaseLost);
}

async fn observe_reports_the_leader(client: Client) {
    let mut leaders = client.observe("elections/e");
    assert_eq!(leaders.recv().await.unwrap(), None);
    let ttl = Duration::from_secs(5);
    let first = client.campaign("elections/e", "a", ttl).await.unwrap();
    let value = async |leaders: &mut holdfast_client::Leaders| {
        let leader = leaders.next().await.unwrap().unwrap().unwrap();
        leader.value_str().unwrap().to_owned()
    };
    assert_eq!(value(&mut leaders).await, "a");
    first.proclaim("a, too").await.unwrap();
    assert_eq!(value(&mut leaders).await, "a, too");
    let second = tokio::spawn({
        let client = client.clone();
        async move { client.campaign("elections/e", "b", ttl).await.unwrap() }
    });
    first.unlock().await.unwrap();
    let second = second.await.unwrap();
    let leader = client.leader("elections/e").await.unwrap().unwrap();
    assert_eq!(leader.create_revision.get(), second.fencing_token().get());
}

on_each_backend!(
    lock_is_handed_over_and_reports_its_loss,
    observe_reports_the_leader,
);
