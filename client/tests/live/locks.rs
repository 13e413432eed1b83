//! A lock has one holder at a time, and each holder a greater number than the one before.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_client::{Client, Lock, Op, Txn};

use super::kills::{Count, assert_passing};
use super::servers::{self, Kind};
use holdfast_testkit::eventually_async;

const NAME: &str = "locks/one";

/// Who has the lock, as the competing tasks see it.
#[derive(Default)]
pub(crate) struct Holders {
    /// The last one, and its number, until it gives the lock back.
    present: Mutex<(Option<Arc<Lock>>, i64)>,
    pub(crate) count: Count,
}

impl Holders {
    /// Takes the lock again and again.
    pub(crate) async fn compete(self: Arc<Self>, client: Client, is_over: Arc<AtomicBool>) {
        while !is_over.load(Ordering::Relaxed) {
            let lock = match client.lock(NAME, Duration::from_secs(3)).await {
                Ok(lock) => Arc::new(lock),
                Err(error) => {
                    assert_passing(&error);
                    continue;
                }
            };
            self.take(&lock);
            let write = Txn::new()
                .when(lock.held())
                .and_then(Op::put("locked", lock.fencing_number().to_string()));
            let work = async {
                // Whether it succeeds does not matter here; the numbers are checked in the end.
                let _ = client.txn(write).await;
                tokio::time::sleep(Duration::from_millis(5)).await;
            };
            tokio::select! {
                () = work => {}
                () = lock.lost() => {}
            }
            self.give_back(&lock);
            let lock = Arc::into_inner(lock).expect("nobody else has it");
            if let Err(error) = lock.unlock().await {
                assert_passing(&error);
            }
        }
    }

    fn take(&self, lock: &Arc<Lock>) {
        let mut present = self.present.lock().unwrap();
        if let Some(other) = &present.0 {
            assert!(other.is_lost(), "two have the lock");
        }
        assert!(lock.fencing_number() > present.1, "the number is old");
        *present = (Some(lock.clone()), lock.fencing_number());
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    fn give_back(&self, lock: &Arc<Lock>) {
        let mut present = self.present.lock().unwrap();
        if present.1 == lock.fencing_number() {
            present.0 = None;
        }
    }
}

async fn works(kind: Kind) {
    let (_cluster, client) = servers::start(kind, 1).await;
    let ttl = Duration::from_secs(5);
    let first = client.lock(NAME, ttl).await.unwrap();
    let waiting = tokio::spawn({
        let client = client.clone();
        async move { client.lock(NAME, ttl).await.unwrap() }
    });
    // The second one stands in the queue.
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

    let (number, old) = (first.fencing_number(), held(&first));
    first.unlock().await.unwrap();
    let second = waiting.await.unwrap();
    assert!(second.fencing_number() > number);
    assert!(!client.txn(old).await.unwrap().succeeded, "it is over");

    // Somebody takes the lease away: the holder is told.
    let lease = second.key().rsplit(|byte| *byte == b'/').next().unwrap();
    let lease = i64::from_str_radix(std::str::from_utf8(lease).unwrap(), 16).unwrap();
    client.lease_revoke(lease).await.unwrap();
    let lost = tokio::time::timeout(ttl, second.lost()).await;
    assert!(lost.is_ok() && second.is_lost());
    let error = second.unlock().await.unwrap_err();
    assert_eq!(error, holdfast_client::Error::LeaseLost);
}

#[tokio::test]
async fn a_lock_goes_to_the_next_and_says_when_it_is_lost() {
    works(Kind::Holdfast).await;
}

#[tokio::test]
async fn a_lock_of_etcd_goes_to_the_next_and_says_when_it_is_lost() {
    works(Kind::Etcd).await;
}

#[tokio::test]
async fn an_election_tells_who_leads() {
    let (_cluster, client) = servers::start(Kind::Holdfast, 1).await;
    let mut leaders = client.observe("elections/e");
    assert_eq!(leaders.next().await, Ok(None));
    let ttl = Duration::from_secs(5);
    let first = client.campaign("elections/e", "a", ttl).await.unwrap();
    let value = async |leaders: &mut holdfast_client::Leaders| {
        let leader = leaders.next().await.unwrap().unwrap();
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
    assert_eq!(leader.create_revision, second.fencing_number());
}
