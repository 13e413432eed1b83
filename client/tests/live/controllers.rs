//! Tests of reconciliation, leader election and graceful shutdown.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_client::{Client, Controller, Error, Item, KeyValue, Keys, Outcome};
use holdfast_testkit::{check, eventually_async};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;

use super::servers::{self, Kind};

type Number = Item<u32, u32>;

/// Copies the desired state to the actual state. The first attempt for each name fails.
async fn copy(mut item: Number, runs: Arc<Runs>) -> Result<(), Error> {
    let is_new = {
        let mut seen = runs.seen.lock().unwrap();
        let is_new = !seen.contains(&item.name);
        seen.push(item.name.clone());
        is_new
    };
    if is_new {
        return Err(Error::NotApplied {
            message: "the first attempt always fails".to_owned(),
        });
    }
    match (item.desired.clone(), item.actual.clone()) {
        (Some(new), old) if old.as_ref().is_none_or(|old| old.value != new.value) => {
            item.set_actual(&new).await?;
            assert_eq!(
                item.actual.unwrap().value,
                new.value,
                "it sees its own write"
            );
            runs.changes.fetch_add(1, Ordering::Relaxed);
        }
        (None, Some(_)) => item.clear_actual().await?,
        _ => {}
    }
    Ok(())
}

#[derive(Default)]
struct Runs {
    seen: Mutex<Vec<String>>,
    changes: AtomicUsize,
}

impl Runs {
    /// Polls, because a write is visible in the store slightly before it is counted.
    async fn await_changes(&self, count: usize) {
        eventually_async(&format!("{count} changes"), async || {
            self.changes.load(Ordering::Relaxed) == count
        })
        .await;
    }
}

struct Process {
    runs: Arc<Runs>,
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), Error>>,
}

fn start(client: &Client) -> Process {
    let runs = Arc::new(Runs::default());
    let (stop, stopped) = oneshot::channel();
    let controller = Controller::new(client, "numbers").lease_ttl(10 * holdfast_testkit::TIMEOUT);
    let work = runs.clone();
    let ended = tokio::spawn(async move {
        let reconcile = |item| copy(item, work.clone());
        controller.run(reconcile, stopped).await
    });
    Process { runs, stop, ended }
}

/// Waits until the actual state equals the desired state.
async fn wait_until_converged(client: &Client) {
    let read = async |prefix: &str| -> Vec<_> {
        let list = client.list(Keys::prefix(prefix)).await.unwrap();
        let pair = |kv: KeyValue| (kv.key.slice(prefix.len()..), kv.value);
        list.kvs.into_iter().map(pair).collect()
    };
    eventually_async("the desired state", async || {
        let desired = read("numbers/desired/").await;
        let actual = read("numbers/actual/").await;
        check(desired == actual, (desired, actual))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_process_reconciles_and_a_clean_stop_hands_over_to_the_next() {
    let (_cluster, client) = servers::start(Kind::Holdfast, 1).await;
    for number in 0..20 {
        let key = format!("numbers/desired/{number}");
        client.put(key, number.to_string()).await.unwrap();
    }
    let first = start(&client);
    wait_until_converged(&client).await;
    let second = start(&client);
    client.put("numbers/desired/3", "33").await.unwrap();
    client.delete("numbers/desired/4").await.unwrap();
    client.put("numbers/desired/new", "1").await.unwrap();
    wait_until_converged(&client).await;
    first.runs.await_changes(22).await;
    assert!(
        second.runs.seen.lock().unwrap().is_empty(),
        "the standby must not reconcile"
    );

    // A graceful stop hands over leadership long before the lease would expire.
    first.stop.send(()).unwrap();
    assert_eq!(first.ended.await.unwrap(), Ok(()));
    client.put("numbers/desired/3", "34").await.unwrap();
    wait_until_converged(&client).await;
    second.runs.await_changes(1).await;
    second.stop.send(()).unwrap();
    assert_eq!(second.ended.await.unwrap(), Ok(()));
    let leases = client.leases().await.unwrap();
    assert!(leases.is_empty(), "{leases:?}");
}

#[tokio::test]
async fn an_undecodable_value_is_not_treated_as_deleted() {
    let (_cluster, client) = servers::start(Kind::Holdfast, 1).await;
    client.put("numbers/desired/a", "7").await.unwrap();
    let process = start(&client);
    wait_until_converged(&client).await;
    client.put("numbers/desired/a", "no number").await.unwrap();
    client.put("numbers/desired/b", "8").await.unwrap();
    eventually_async("b to be reconciled", async || {
        client.get("numbers/actual/b").await.unwrap()
    })
    .await;
    let kept = client.get("numbers/actual/a").await.unwrap().unwrap();
    assert_eq!(kept.value, "7");
    process.stop.send(()).unwrap();
    process.ended.await.unwrap().unwrap();
}

#[tokio::test]
async fn controller_stops_if_leadership_is_lost_during_shutdown() {
    let (_cluster, client) = servers::start(Kind::Holdfast, 1).await;
    client.put("numbers/desired/a", "7").await.unwrap();
    let controller = Controller::new(&client, "numbers").lease_ttl(Duration::from_secs(3));
    let (stop, stopped) = oneshot::channel::<()>();
    let started = Arc::new(Notify::new());
    let has_started = started.clone();
    let process = tokio::spawn(async move {
        let reconcile = |_: Number| {
            started.notify_one();
            pending::<Result<(), Error>>()
        };
        controller.run(reconcile, stopped).await
    });
    has_started.notified().await;
    stop.send(()).unwrap();
    for lease in client.leases().await.unwrap() {
        client.lease_revoke(lease).await.unwrap();
    }
    let ended = tokio::time::timeout(holdfast_testkit::TIMEOUT, process)
        .await
        .unwrap();
    assert_eq!(ended.unwrap(), Ok(()));
}

#[tokio::test]
async fn deleted_name_is_not_resynced() {
    let (_cluster, client) = servers::start(Kind::Holdfast, 1).await;
    client.put("numbers/desired/gone", "1").await.unwrap();
    client.put("numbers/desired/kept", "2").await.unwrap();
    let (sender, mut seen) = mpsc::unbounded_channel();
    let reconcile = |item: Number| {
        sender
            .send((item.name.clone(), item.desired.is_some()))
            .unwrap();
        ready(Ok::<_, Error>(()))
    };
    let watch = async {
        while seen.recv().await != Some(("gone".to_owned(), true)) {}
        client.delete("numbers/desired/gone").await.unwrap();
        while seen.recv().await != Some(("gone".to_owned(), false)) {}
        let mut names = Vec::new();
        while names.len() < 20 {
            names.push(seen.recv().await.unwrap().0);
        }
        // The watch event may arrive after a resync has already seen the deletion.
        let again = names.iter().filter(|name| *name == "gone").count();
        assert!(again <= 1, "{names:?}");
    };
    let controller = Controller::new(&client, "numbers").resync_period(Duration::from_millis(10));
    controller.run(reconcile, watch).await.unwrap();
}

#[tokio::test]
async fn unreadable_actual_state_is_reported_as_applied() {
    let (_cluster, client) = servers::start(Kind::Holdfast, 1).await;
    client.put("numbers/desired/a", "7").await.unwrap();
    let (sender, mut delivered) = mpsc::unbounded_channel();
    let reconcile = |mut item: Item<u32, f64>| {
        let sender = sender.clone();
        async move {
            // NaN is serialized as `null`, which cannot be read back as a number.
            let error = item.set_actual(&f64::NAN).await.unwrap_err();
            sender.send(error.outcome()).unwrap();
            Err(error)
        }
    };
    let mut outcome = None;
    let stop = async { outcome = delivered.recv().await };
    let controller = Controller::new(&client, "numbers");
    controller.run(reconcile, stop).await.unwrap();
    assert_eq!(outcome, Some(Outcome::Applied));
}
