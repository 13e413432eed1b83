//! Tests of reconciliation, leader election and graceful shutdown.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_client::{Action, Client, Controller, Error, Item, KeyValue, Keys, Outcome};
use holdfast_testkit::{check, eventually_async};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;

use super::servers::on_each_backend;

type Number = Item<u32, u32>;
type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Copies the desired state to the actual state. The first attempt for each name fails.
async fn copy(mut item: Number, runs: Arc<Runs>) -> Result<Action, BoxError> {
    let is_new = {
        let mut seen = runs.seen.lock().unwrap();
        let is_new = !seen.contains(&item.name);
        seen.push(item.name.clone());
        is_new
    };
    if is_new {
        return Err("the first attempt always fails".into());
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
    Ok(Action::await_change())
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
        controller.run(reconcile, stopped).await.map(drop)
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

async fn one_process_reconciles_and_a_clean_stop_hands_over_to_the_next(client: Client) {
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
    first.ended.await.unwrap().unwrap();
    client.put("numbers/desired/3", "34").await.unwrap();
    wait_until_converged(&client).await;
    second.runs.await_changes(1).await;
    second.stop.send(()).unwrap();
    second.ended.await.unwrap().unwrap();
    let leases = client.leases().await.unwrap();
    assert!(leases.is_empty(), "{leases:?}");
}

async fn an_undecodable_value_is_not_treated_as_deleted(client: Client) {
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

async fn controller_stops_if_leadership_is_lost_during_shutdown(client: Client) {
    client.put("numbers/desired/a", "7").await.unwrap();
    let controller = Controller::new(&client, "numbers").lease_ttl(Duration::from_secs(3));
    let (stop, stopped) = oneshot::channel::<()>();
    let started = Arc::new(Notify::new());
    let has_started = started.clone();
    let process = tokio::spawn(async move {
        let reconcile = |_: Number| {
            started.notify_one();
            pending::<Result<Action, Error>>()
        };
        controller.run(reconcile, stopped).await.map(drop)
    });
    has_started.notified().await;
    stop.send(()).unwrap();
    for lease in client.leases().await.unwrap() {
        client.lease_revoke(lease).await.unwrap();
    }
    let ended = tokio::time::timeout(holdfast_testkit::TIMEOUT, process)
        .await
        .unwrap();
    ended.unwrap().unwrap();
}

async fn deleted_name_is_not_resynced(client: Client) {
    client.put("numbers/desired/gone", "1").await.unwrap();
    client.put("numbers/desired/kept", "2").await.unwrap();
    let (sender, mut seen) = mpsc::unbounded_channel();
    let reconcile = |item: Number| {
        sender
            .send((item.name.clone(), item.desired.is_some()))
            .unwrap();
        ready(Ok::<_, Error>(Action::await_change()))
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

async fn unreadable_actual_state_is_reported_as_applied(client: Client) {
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
    let controller = Controller::new(&client, "numbers");
    let outcome = controller.run(reconcile, delivered.recv()).await.unwrap();
    assert_eq!(outcome, Some(Outcome::Applied));
}

async fn a_panic_fails_one_reconcile_and_the_error_policy_decides_about_retries(client: Client) {
    for name in ["panics", "fails", "works"] {
        client
            .put(format!("numbers/desired/{name}"), "1")
            .await
            .unwrap();
    }
    let (sender, mut failures) = mpsc::unbounded_channel();
    let controller = Controller::new(&client, "numbers").error_policy(move |failure| {
        let is_io = failure.error().is::<std::io::Error>();
        let seen = (
            failure.name().to_owned(),
            failure.attempts(),
            failure.is_panic(),
            is_io,
        );
        sender.send(seen).unwrap();
        match failure.attempts() {
            1 => Action::requeue_with_backoff(),
            _ => Action::await_change(),
        }
    });
    let metrics = controller.metrics();
    let reconcile = async |item: Number| match item.name.as_str() {
        "panics" => panic!("on purpose"),
        "fails" => Err(std::io::Error::other("on purpose")),
        _ => Ok(Action::await_change()),
    };
    let observe = async {
        let mut seen = Vec::new();
        while seen.len() < 4 {
            seen.push(failures.recv().await.unwrap());
        }
        seen.sort();
        let fails = |attempt| ("fails".to_owned(), attempt, false, true);
        let panics = |attempt| ("panics".to_owned(), attempt, true, false);
        assert_eq!(seen, [fails(1), fails(2), panics(1), panics(2)]);
        assert!(metrics.is_leader());
        assert_eq!(metrics.queued(), 0, "the policy has given up");
    };
    controller.run(reconcile, observe).await.unwrap();
    assert_eq!(
        (metrics.reconciles(), metrics.errors(), metrics.panics()),
        (5, 4, 2)
    );
    let text = holdfast_client::Metrics::encode(&[metrics]);
    assert!(
        text.contains("\ncontroller_reconcile_panics_total{controller=\"numbers\"} 2\n"),
        "{text}"
    );
    assert!(
        text.contains("\ncontroller_is_leader{controller=\"numbers\"} 0\n"),
        "{text}"
    );
}

async fn concurrency_is_bounded_and_a_name_can_requeue_itself(client: Client) {
    for number in 0..6 {
        client
            .put(format!("numbers/desired/{number}"), "1")
            .await
            .unwrap();
    }
    let [active, peak] = [0, 0].map(AtomicUsize::new);
    let (sender, mut seen) = mpsc::unbounded_channel();
    let reconcile = async |item: Number| {
        peak.fetch_max(
            active.fetch_add(1, Ordering::Relaxed) + 1,
            Ordering::Relaxed,
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
        active.fetch_sub(1, Ordering::Relaxed);
        sender.send(item.name.clone()).unwrap();
        Ok::<_, Error>(match item.name.as_str() {
            "0" => Action::requeue(Duration::from_millis(1)),
            _ => Action::await_change(),
        })
    };
    let observe = async {
        let mut names = Vec::new();
        while names.len() < 12 {
            names.push(seen.recv().await.unwrap());
        }
        assert_eq!(
            names.iter().filter(|name| *name != "0").count(),
            5,
            "{names:?}"
        );
    };
    let controller = Controller::new(&client, "numbers").concurrency(2);
    controller.run(reconcile, observe).await.unwrap();
    assert_eq!(peak.into_inner(), 2);
}

async fn secondary_objects_and_triggers_cause_reconciles(client: Client) {
    client.put_json("pages/desired/home", "dark").await.unwrap();
    let themes = client.cache::<u32>("themes/").await.unwrap();
    let children = client.cache::<String>("children/").await.unwrap();
    let (trigger, triggers) = mpsc::unbounded_channel();
    let controller = Controller::<String, u32>::new(&client, "pages");
    let by_theme = controller.desired().index(|theme| [theme.clone()]);
    let controller = controller
        .watches(&themes, move |name, _| by_theme.names(name))
        .watches(&children, |_, owner| [owner.clone()])
        .reconcile_on(tokio_stream::wrappers::UnboundedReceiverStream::new(
            triggers,
        ));
    let (sender, mut seen) = mpsc::unbounded_channel();
    let reconcile =
        async |item: Item<String, u32>| sender.send(item.name).map(|()| Action::await_change());
    let observe = async {
        let mut next = async || seen.recv().await.unwrap();
        assert_eq!(next().await, "home");
        client.put("themes/light", "1").await.unwrap();
        client.put("themes/dark", "1").await.unwrap();
        assert_eq!(next().await, "home");
        client.put_json("children/1", "a").await.unwrap();
        assert_eq!(next().await, "a");
        // The previous owner is reconciled too.
        client.put_json("children/1", "b").await.unwrap();
        assert_eq!([next().await, next().await], ["a", "b"]);
        client.delete("children/1").await.unwrap();
        assert_eq!(next().await, "b");
        trigger.send("outside".to_owned()).unwrap();
        assert_eq!(next().await, "outside");
    };
    let run = controller.run(reconcile, observe);
    tokio::time::timeout(holdfast_testkit::TIMEOUT, run)
        .await
        .unwrap()
        .unwrap();
}

on_each_backend!(
    one_process_reconciles_and_a_clean_stop_hands_over_to_the_next,
    an_undecodable_value_is_not_treated_as_deleted,
    controller_stops_if_leadership_is_lost_during_shutdown,
    deleted_name_is_not_resynced,
    unreadable_actual_state_is_reported_as_applied,
    a_panic_fails_one_reconcile_and_the_error_policy_decides_about_retries,
    concurrency_is_bounded_and_a_name_can_requeue_itself,
    secondary_objects_and_triggers_cause_reconciles,
);
