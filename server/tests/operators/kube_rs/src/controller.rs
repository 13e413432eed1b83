//! A Deployment controller that maintains an owned ConfigMap for each Deployment. It reports through the status and an
//! event, and writes a marker ConfigMap when the Deployment is deleted.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::events::v1::Event as EventObject;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::controller::{Action, Config as Concurrency};
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::runtime::finalizer::{self, Event as FinalizerEvent, finalizer};
use kube::runtime::wait::{await_condition, conditions};
use kube::runtime::{Controller, watcher};
use kube::{Client, Resource, ResourceExt};
use serde_json::json;
use tokio::sync::oneshot;

use crate::check::{ensure_equal, ensure_true, eventually, wait_until, with_timeout};
use crate::proxy::Proxy;
use crate::session::{Session, config_map, pairs};

const FINALIZER: &str = "example.com/leave-a-trace";
const CHILD: &str = "example.com/child";
const FAIL_ONCE: &str = "example.com/fail-once";

pub(crate) fn deployment(name: &str, replicas: i32) -> Deployment {
    serde_json::from_value(json!({
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "main", "image": "main:1"}]},
            },
        },
    }))
    .expect("the deployment should be valid")
}

/// A reconcile error.
#[derive(Debug)]
enum ReconcileError {
    Server(kube::Error),
    Injected,
}

impl std::fmt::Display for ReconcileError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Server(error) => write!(out, "{error}"),
            Self::Injected => write!(out, "injected failure"),
        }
    }
}

impl std::error::Error for ReconcileError {}

impl From<kube::Error> for ReconcileError {
    fn from(error: kube::Error) -> Self {
        Self::Server(error)
    }
}

struct Operator {
    client: Client,
    recorder: Recorder,
    /// A log of actions and failures, as "verb name".
    actions: Mutex<Vec<String>>,
}

impl Operator {
    fn record(&self, verb: &str, name: &str) {
        let mut actions = self
            .actions
            .lock()
            .expect("the mutex should not be poisoned");
        actions.push(format!("{verb} {name}"));
    }

    fn count(&self, line: &str) -> usize {
        let actions = self
            .actions
            .lock()
            .expect("the mutex should not be poisoned");
        actions.iter().filter(|one| *one == line).count()
    }
}

async fn reconcile(
    web: Arc<Deployment>,
    operator: Arc<Operator>,
) -> Result<Action, finalizer::Error<ReconcileError>> {
    let namespace = web.namespace().unwrap_or_default();
    let api: Api<Deployment> = Api::namespaced(operator.client.clone(), &namespace);
    finalizer(&api, FINALIZER, web, |event| async {
        match event {
            FinalizerEvent::Apply(web) => apply(&web, &api, &operator).await,
            FinalizerEvent::Cleanup(web) => clean_up(&web, &namespace, &operator).await,
        }
    })
    .await
}

/// Returns the desired data of a Deployment's ConfigMap.
fn desired_data(web: &Deployment) -> Option<BTreeMap<String, String>> {
    let replicas = web.spec.replicas.unwrap_or_default();
    pairs(&[("replicas", &replicas.to_string())])
}

async fn apply(
    web: &Deployment,
    api: &Api<Deployment>,
    operator: &Operator,
) -> Result<Action, ReconcileError> {
    let name = web.name_any();
    operator.record("apply", &name);
    if web.annotations().contains_key(FAIL_ONCE) && operator.count(&format!("apply {name}")) == 1 {
        return Err(ReconcileError::Injected);
    }
    let namespace = web.namespace().unwrap_or_default();
    let maps: Api<ConfigMap> = Api::namespaced(operator.client.clone(), &namespace);
    let data = desired_data(web);
    match maps.get_opt(&name).await? {
        None => {
            let mut child = config_map(&name, &[], &[]);
            child.data = data;
            child.metadata.owner_references =
                web.controller_owner_ref(&()).map(|owner| vec![owner]);
            maps.create(&PostParams::default(), &child).await?;
            let event = Event {
                type_: EventType::Normal,
                reason: "Made".to_owned(),
                note: Some(format!("made ConfigMap {name}")),
                action: "Make".to_owned(),
                secondary: None,
            };
            operator
                .recorder
                .publish(&event, &web.object_ref(&()))
                .await?;
        }
        Some(child) if child.data != data => {
            let patch = Patch::Merge(json!({"data": data}));
            maps.patch(&name, &PatchParams::default(), &patch).await?;
        }
        Some(_) => {}
    }
    let generation = web.metadata.generation;
    // Changing an annotation increments a Deployment's generation. This annotation changes only once.
    let annotation = json!({"metadata": {"annotations": {CHILD: name}}});
    api.patch(&name, &PatchParams::default(), &Patch::Merge(annotation))
        .await?;
    let replicas = web.spec.replicas;
    let status = json!({"status": {
        "observedGeneration": generation,
        "replicas": replicas,
        "updatedReplicas": replicas,
        "readyReplicas": replicas,
        "availableReplicas": replicas,
        "conditions": [{"type": "Progressing", "status": "True", "reason": "NewReplicaSetAvailable"}],
    }});
    api.patch_status(&name, &PatchParams::default(), &Patch::Merge(status))
        .await?;
    Ok(Action::await_change())
}

async fn clean_up(
    web: &Deployment,
    namespace: &str,
    operator: &Operator,
) -> Result<Action, ReconcileError> {
    let name = web.name_any();
    operator.record("clean up", &name);
    let maps: Api<ConfigMap> = Api::namespaced(operator.client.clone(), namespace);
    let trace = config_map(&format!("{name}-was-here"), &[], &[]);
    match maps.create(&PostParams::default(), &trace).await {
        Err(kube::Error::Api(status)) if status.is_already_exists() => {}
        created => drop(created?),
    }
    Ok(Action::await_change())
}

fn error_policy(
    web: Arc<Deployment>,
    error: &finalizer::Error<ReconcileError>,
    operator: Arc<Operator>,
) -> Action {
    match error {
        finalizer::Error::ApplyFailed(ReconcileError::Injected) => {
            operator.record("fail on purpose", &web.name_any())
        }
        other => operator.record("fail", &format!("{}: {other}", web.name_any())),
    }
    Action::requeue(Duration::from_millis(100))
}

pub(crate) async fn controller() -> Result<()> {
    for (name, config) in [
        ("controller", watcher::Config::default()),
        ("streamed", watcher::Config::default().streaming_lists()),
    ] {
        println!(" {name}");
        let (session, proxy) = (Session::start(name).await?, Proxy::start().await?);
        let client = session.via_proxy(proxy.address).await?.client;
        let reporter = Reporter {
            controller: "example.com/maps-of-deployments".to_owned(),
            instance: Some("one".to_owned()),
        };
        let operator = Arc::new(Operator {
            recorder: Recorder::new(client.clone(), reporter),
            client: client.clone(),
            actions: Mutex::default(),
        });
        let (stop, stopped) = oneshot::channel::<()>();
        let run = Controller::new(
            Api::namespaced(client.clone(), &session.namespace),
            config.clone(),
        )
        .owns(
            Api::<ConfigMap>::namespaced(client, &session.namespace),
            config,
        )
        .with_config(Concurrency::default().concurrency(2))
        .graceful_shutdown_on(async { drop(stopped.await) })
        .run(reconcile, error_policy, operator.clone())
        .for_each(|_| async {});
        let run = tokio::spawn(run);
        check_reconciliation(&session, &proxy, &operator)
            .await
            .with_context(|| {
                let actions = operator
                    .actions
                    .lock()
                    .expect("the mutex should not be poisoned");
                format!("operator actions: {actions:?}")
            })?;
        drop(stop);
        with_timeout("the controller shuts down on request", run).await??;
    }
    Ok(())
}

async fn check_reconciliation(session: &Session, proxy: &Proxy, operator: &Operator) -> Result<()> {
    let (webs, maps) = (session.api::<Deployment>(), session.maps());
    for (name, replicas) in [("a", 1), ("b", 2), ("c", 3)] {
        webs.create(&PostParams::default(), &deployment(name, replicas))
            .await?;
    }
    for name in ["a", "b", "c"] {
        let completed = await_condition(webs.clone(), name, conditions::is_deployment_completed());
        let web = with_timeout("the deployment becomes complete", completed)
            .await??
            .context("none")?;
        ensure_equal("its finalizers", web.finalizers(), [FINALIZER])?;
        ensure_equal(
            "its annotation",
            web.annotations().get(CHILD).map(String::as_str),
            Some(name),
        )?;
        let status = web.status.clone().context("no status")?;
        ensure_true(
            "its observed generation is not ahead of its generation",
            status.observed_generation <= web.metadata.generation,
        )?;
        ensure_equal(
            "its ready replicas",
            status.ready_replicas,
            web.spec.replicas,
        )?;
        let child = maps.get(name).await?;
        ensure_equal("the data of its child", &child.data, &desired_data(&web))?;
        ensure_equal(
            "the owner of its child",
            child.owner_references(),
            [web.controller_owner_ref(&()).context("no owner")?],
        )?;
    }

    let old = maps.get("a").await?;
    maps.delete("a", &DeleteParams::default()).await?;
    wait_until("a deleted child is recreated", async || {
        Ok(maps
            .get_opt("a")
            .await?
            .is_some_and(|new| new.uid() != old.uid()))
    })
    .await?;
    let wrong = Patch::Merge(json!({"data": {"replicas": "wrong"}}));
    maps.patch("b", &PatchParams::default(), &wrong).await?;
    wait_until("a modified child is reverted", async || {
        Ok(maps.get("b").await?.data == pairs(&[("replicas", "2")]))
    })
    .await?;

    check_events(session).await?;

    proxy.close();
    let more = Patch::Merge(json!({"spec": {"replicas": 5}}));
    webs.patch_scale("c", &PatchParams::default(), &more)
        .await?;
    tokio::time::sleep(Duration::from_millis(300)).await;
    ensure_equal(
        "nothing is reconciled while disconnected",
        maps.get("c").await?.data,
        pairs(&[("replicas", "3")]),
    )?;
    proxy.open();
    wait_until(
        "missed changes are reconciled after reconnecting",
        async || {
            let web = webs.get("c").await?;
            let ready = web.status.and_then(|status| status.ready_replicas);
            Ok(ready == Some(5) && maps.get("c").await?.data == pairs(&[("replicas", "5")]))
        },
    )
    .await?;

    let mut unlucky = deployment("unlucky", 1);
    unlucky.metadata.annotations = pairs(&[(FAIL_ONCE, "yes")]);
    webs.create(&PostParams::default(), &unlucky).await?;
    wait_until("a failed reconcile is retried", async || {
        Ok(maps.get_opt("unlucky").await?.is_some())
    })
    .await?;
    ensure_equal(
        "injected failures",
        operator.count("fail on purpose unlucky"),
        1,
    )?;

    // Other failures are expected while the connection is cut.
    let is_api_error = |line: &String| line.contains("failed to apply object: ApiError");
    ensure_true("the server rejected no request", {
        let actions = operator
            .actions
            .lock()
            .expect("the mutex should not be poisoned");
        !actions.iter().any(is_api_error)
    })?;
    check_deletion(session, operator).await
}

async fn check_events(session: &Session) -> Result<()> {
    let events: Api<EventObject> = session.api();
    let created = ListParams::default()
        .fields("reason=Made,reportingController=example.com/maps-of-deployments");
    // `a` has an event series, because its child was created twice.
    let of_a = eventually("a series of equal events is one event", async || {
        let all = events.list(&created).await?.items;
        let is_of_a = |event: &EventObject| {
            event.regarding.as_ref().and_then(|it| it.name.as_deref()) == Some("a")
                && event.series.is_some()
        };
        Ok(all.into_iter().find(is_of_a))
    })
    .await?;
    ensure_equal("its count", of_a.series.map(|series| series.count), Some(2))?;
    ensure_equal("its note", of_a.note.as_deref(), Some("made ConfigMap a"))?;
    let kind = of_a.regarding.and_then(|it| it.kind);
    ensure_equal("its regarding kind", kind.as_deref(), Some("Deployment"))?;
    let all = events.list(&created).await?.items.len();
    ensure_equal("events, one for each deployment", all, 3)
}

async fn check_deletion(session: &Session, operator: &Operator) -> Result<()> {
    let (webs, maps) = (session.api::<Deployment>(), session.maps());
    for (name, params) in [
        ("a", DeleteParams::background()),
        ("b", DeleteParams::foreground()),
    ] {
        let terminating = webs.delete(name, &params).await?;
        let terminating = terminating
            .left()
            .context("a Status, though it has finalizers")?;
        ensure_true(
            "deleting an object with finalizers returns its deletionTimestamp",
            terminating.metadata.deletion_timestamp.is_some(),
        )?;
        let uid = terminating.uid().context("no uid")?;
        let gone = await_condition(webs.clone(), name, conditions::is_deleted(&uid));
        with_timeout("it is gone after the clean-up", gone).await??;
        ensure_true(
            "it was cleaned up",
            operator.count(&format!("clean up {name}")) >= 1,
        )?;
        maps.get(&format!("{name}-was-here")).await?;
        wait_until("its child is garbage collected", async || {
            Ok(maps.get_opt(name).await?.is_none())
        })
        .await?;
    }
    let orphan = webs
        .delete("c", &DeleteParams::orphan())
        .await?
        .left()
        .context("a Status")?;
    let uid = orphan.uid().context("no uid")?;
    let gone = await_condition(webs.clone(), "c", conditions::is_deleted(&uid));
    with_timeout("an owner that orphans its child is deleted", gone).await??;
    ensure_equal(
        "owners of the orphan",
        maps.get("c").await?.owner_references().len(),
        0,
    )
}
