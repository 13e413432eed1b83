//! Watchers, reflectors, and waiting for conditions.

use std::fmt::Debug;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::wait::{await_condition, conditions};
use kube::runtime::watcher::Config;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::check::{ensure_equal, ensure_true, wait_until, with_timeout};
use crate::proxy::Proxy;
use crate::session::{Session, config_map};

/// The events of a watcher, and the cache that a reflector filled from them.
struct Reflector<K: 'static + Resource<DynamicType = ()>> {
    events: Arc<Mutex<Vec<String>>>,
    store: Store<K>,
    task: tokio::task::JoinHandle<()>,
}

fn start_reflector<K>(api: Api<K>, config: Config) -> Reflector<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
    K: Send + Sync + 'static,
{
    let (store, writer) = reflector::store();
    let events = Arc::new(Mutex::new(Vec::new()));
    let lines = events.clone();
    let task = tokio::spawn(async move {
        let stream = watcher(api, config).default_backoff().reflect(writer);
        let mut stream = pin!(stream);
        while let Some(event) = stream.next().await {
            let line =
                event.map_or_else(|error| format!("error: {error}"), |event| event.to_string());
            lines
                .lock()
                .expect("the mutex should not be poisoned")
                .push(line);
        }
    });
    Reflector {
        events,
        store,
        task,
    }
}

impl<K: 'static + Resource<DynamicType = ()> + Clone> Reflector<K> {
    /// Waits until the watcher has reported exactly these events, ignoring errors.
    async fn wait_for_events(&self, description: &str, expected: &[&str]) -> Result<()> {
        let events = || {
            let events = self
                .events
                .lock()
                .expect("the mutex should not be poisoned");
            let events = events.iter().filter(|line| !line.starts_with("error"));
            events.cloned().collect::<Vec<_>>()
        };
        let result = wait_until(description, async || Ok(events() == expected)).await;
        result.with_context(|| format!("received {:?}, expected {expected:?}", self.events))
    }

    /// Returns the names in the cache.
    fn names(&self) -> Vec<String> {
        let names = self.store.state().into_iter();
        let mut names: Vec<String> = names.map(|one| one.name_any()).collect();
        names.sort();
        names
    }
}

impl<K: 'static + Resource<DynamicType = ()>> Drop for Reflector<K> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn patch(session: &Session, name: &str, patch: serde_json::Value) -> Result<()> {
    session
        .maps()
        .patch(name, &PatchParams::default(), &Patch::Merge(patch))
        .await?;
    Ok(())
}

async fn create(session: &Session, names: &[&str]) -> Result<()> {
    for name in names {
        let one = config_map(name, &[("app", "x")], &[]);
        session.maps().create(&PostParams::default(), &one).await?;
    }
    Ok(())
}

/// Tests each initial list strategy, for full objects and for metadata. Short timeouts make each watch reconnect.
pub(crate) async fn watchers() -> Result<()> {
    let config = || Config::default().labels("app=x").timeout(1);
    println!(" list, then watch");
    let session = Session::start("list-watch").await?;
    check_lifecycle(&session, session.maps(), config().page_size(2)).await?;
    ensure_equal(
        "it lists three pages",
        session.requests_matching(&["GET", "limit=2"]).len(),
        3,
    )?;
    println!(" list at any version, then watch");
    let session = Session::start("any-watch").await?;
    // With pagination, the library would not send `resourceVersion=0`.
    let unpaginated = Config {
        page_size: None,
        ..config().any_semantic()
    };
    check_lifecycle(&session, session.maps(), unpaginated).await?;
    ensure_equal(
        "it lists from 0",
        session
            .requests_matching(&["GET", "resourceVersion=0&resourceVersionMatch=NotOlderThan"])
            .len(),
        1,
    )?;
    println!(" streaming list");
    let session = Session::start("streaming").await?;
    check_lifecycle(&session, session.maps(), config().streaming_lists()).await?;
    ensure_equal(
        "it requests initial events once",
        session.requests_matching(&["sendInitialEvents=true"]).len(),
        1,
    )?;
    ensure_equal(
        "it never lists",
        session.requests_matching(&["GET", "limit="]).len(),
        0,
    )?;
    println!(" streaming list of metadata");
    let session = Session::start("metadata").await?;
    let api = session.api::<PartialObjectMeta<ConfigMap>>();
    check_lifecycle(&session, api, config().streaming_lists()).await?;
    println!(" conditions");
    check_conditions(&Session::start("conditions").await?).await
}

async fn check_lifecycle<K>(session: &Session, api: Api<K>, config: Config) -> Result<()>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
    K: Send + Sync + 'static,
{
    create(session, &["a", "b", "c", "d", "e"]).await?;
    session
        .maps()
        .create(&PostParams::default(), &config_map("other", &[], &[]))
        .await?;
    let reflector = start_reflector(api, config);
    with_timeout("the cache is ready", reflector.store.wait_until_ready()).await??;
    ensure_equal(
        "the initial cache contents",
        reflector.names(),
        ["a", "b", "c", "d", "e"],
    )?;
    // Each watch lasts one second, so these changes span several watches.
    let delay = || tokio::time::sleep(Duration::from_millis(700));
    patch(session, "a", json!({"data": {"k": "v"}})).await?;
    delay().await;
    session.maps().delete("b", &DeleteParams::default()).await?;
    create(session, &["f"]).await?;
    delay().await;
    // The object stops matching the selector, and then matches again.
    patch(session, "a", json!({"metadata": {"labels": {"app": "y"}}})).await?;
    delay().await;
    patch(session, "a", json!({"metadata": {"labels": {"app": "x"}}})).await?;
    let first = [
        "Init",
        "InitApply(a)",
        "InitApply(b)",
        "InitApply(c)",
        "InitApply(d)",
        "InitApply(e)",
        "InitDone",
    ];
    let then = ["Apply(a)", "Delete(b)", "Apply(f)", "Delete(a)", "Apply(a)"];
    reflector
        .wait_for_events(
            "each change is delivered once, in order",
            &[&first[..], &then].concat(),
        )
        .await?;
    ensure_equal(
        "the final cache contents",
        reflector.names(),
        ["a", "c", "d", "e", "f"],
    )?;
    let version = session.maps().get("a").await?.resource_version();
    let key = ObjectRef::new("a").within(&session.namespace);
    let cached = reflector.store.get(&key).context("no `a` in the cache")?;
    ensure_equal(
        "the resourceVersion in the cache",
        cached.resource_version(),
        version,
    )?;
    let watches = session.requests_matching(&["watch=true"]).len();
    ensure_true("the watch was restarted several times", watches >= 3)
}

async fn check_conditions(session: &Session) -> Result<()> {
    let maps = session.maps();
    let later = async {
        let delay = || tokio::time::sleep(Duration::from_millis(200));
        delay().await;
        create(session, &["one"]).await?;
        delay().await;
        patch(session, "one", json!({"data": {"done": "yes"}})).await?;
        delay().await;
        let uid = maps.get("one").await?.uid();
        maps.delete("one", &DeleteParams::default()).await?;
        anyhow::Ok(uid)
    };
    let waited = async {
        let created = await_condition(maps.clone(), "one", conditions::is_created());
        let created = with_timeout("an object is created", created)
            .await??
            .context("it is none")?;
        let is_done = |one: Option<&ConfigMap>| {
            one.and_then(|one| one.data.as_ref())
                .is_some_and(|data| data.contains_key("done"))
        };
        with_timeout(
            "it has changed",
            await_condition(maps.clone(), "one", is_done),
        )
        .await??;
        let uid = created.uid().context("no uid")?;
        let gone = await_condition(maps.clone(), "one", conditions::is_deleted(&uid));
        with_timeout("it is deleted", gone).await??;
        anyhow::Ok(Some(uid))
    };
    let (created, waited) = futures::future::try_join(later, waited).await?;
    ensure_equal("it was the same object", created, waited)
}

/// Checks that watches resume after their connection is cut.
pub(crate) async fn cut() -> Result<()> {
    for (name, config) in [
        ("cut-list-watch", Config::default()),
        ("cut-streaming", Config::default().streaming_lists()),
    ] {
        println!(" {name}");
        let (session, proxy) = (Session::start(name).await?, Proxy::start().await?);
        create(&session, &["a", "b"]).await?;
        let proxied = session.via_proxy(proxy.address).await?;
        let reflector = start_reflector(proxied.maps(), config.labels("app=x"));
        with_timeout("the cache is ready", reflector.store.wait_until_ready()).await??;
        patch(&session, "a", json!({"data": {"k": "1"}})).await?;
        let mut lines = vec![
            "Init",
            "InitApply(a)",
            "InitApply(b)",
            "InitDone",
            "Apply(a)",
        ];
        reflector
            .wait_for_events("a change is delivered", &lines)
            .await?;

        proxy.close();
        patch(&session, "a", json!({"data": {"k": "2"}})).await?;
        create(&session, &["c"]).await?;
        session.maps().delete("b", &DeleteParams::default()).await?;
        wait_until("the watcher notices the disconnect", async || {
            let events = reflector
                .events
                .lock()
                .expect("the mutex should not be poisoned");
            Ok(events.iter().any(|line| line.starts_with("error")))
        })
        .await?;
        proxy.open();
        lines.extend(["Apply(a)", "Apply(c)", "Delete(b)"]);
        reflector
            .wait_for_events("missed changes are delivered after reconnecting", &lines)
            .await?;
        ensure_equal("the cache contents", reflector.names(), ["a", "c"])?;
        let initial_lists = proxied.requests_matching(&["sendInitialEvents=true"]).len()
            + proxied.requests_matching(&["limit="]).len();
        ensure_equal("it listed only once", initial_lists, 1)?;
    }
    Ok(())
}
