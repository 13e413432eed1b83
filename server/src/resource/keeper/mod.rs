//! Background work of the API server: objects that must exist, deleted namespaces, objects whose owners are gone, deleted
//! volumes that are in use, and what quotas use. Only the leader does it. A new leader starts from what is stored.
//!
//! kube-controller-manager does most of this, too. While it holds its lease, the keeper looks only after definitions.

mod bootstrap;
mod definitions;
mod garbage;
mod graph;
mod namespaces;
mod queue;
mod quotas;
mod reached;
mod roles;
mod volumes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_machinery::meta::status::Status;
use holdfast_proto::etcd::mvccpb::Event;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_store::watch::{Create, KeyRange, Listener, Told};
use tokio::time::Instant;

use self::graph::{Graph, Head, Task};
use self::queue::Queue;
use crate::resource::objects::end_of_prefix;
use crate::resource::{Api, strategy};

/// Where all objects are.
const OBJECTS: &str = "/registry/";

/// How often a member checks whether it leads.
const LOOK: Duration = Duration::from_millis(50);

/// How long to wait before a failed task is tried again.
const AGAIN: Duration = Duration::from_secs(1);

/// Knows what is served, and looks after the objects, for as long as the node runs.
pub(crate) async fn run(api: Arc<Api>) {
    let definitions = strategy::definitions(&api);
    tokio::join!(
        api.live.follow(&api.registry, definitions),
        api.rights.follow(&api.registry),
        lead_again(&api)
    );
}

/// Looks after the objects whenever this member leads.
async fn lead_again(api: &Arc<Api>) {
    loop {
        if api.registry.node.status().is_leader
            && let Err(error) = lead(api).await
        {
            tracing::warn!(
                error = error.message,
                "the background work on objects failed and starts again"
            );
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Looks after the objects for as long as this member leads.
async fn lead(api: &Arc<Api>) -> Result<(), Status> {
    bootstrap::run(api).await?;
    tell_where(api).await;
    api.furnished.note();
    let registry = &api.registry;
    registry.barrier().await?;
    let is_resting = has_controller_manager(api)?;
    let prefix = match is_resting {
        true => strategy::definitions(api).key("", ""),
        false => OBJECTS.to_owned(),
    };
    if is_resting {
        tracing::info!(
            "kube-controller-manager holds its lease, so this member leaves garbage, namespaces and quotas to it"
        );
    }
    let view = registry.reader().view();
    let mut listener = Listener::new(
        registry.node.hub(),
        Create::plain(
            KeyRange::new(prefix.as_bytes(), &end_of_prefix(&prefix)),
            view.revision + 1,
        ),
    );
    let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
    let read = registry.each(&view, &prefix, |record| {
        if let Some(head) = Head::read(record.value()) {
            graph.put(&String::from_utf8_lossy(record.key()), head, &mut tasks);
        }
    });
    read.await?;
    drop(view);
    let (mut queue, mut later) = (Queue::default(), BTreeSet::new());
    let mut again = Instant::now() + AGAIN;
    let mut is_while = true;
    loop {
        if !registry.node.status().is_leader {
            return Ok(());
        }
        while let Some(task) = queue.next(&mut tasks, &graph) {
            // Counting takes long. A quota that was counted before waits, to be counted once for many changes. So do roles.
            if let Task::Quota(key) = &task
                && !is_while
                && !graph.head(key).is_some_and(|head| head.is_uncounted)
            {
                later.insert(task);
                continue;
            }
            if task == Task::Roles && !is_while {
                later.insert(task);
                continue;
            }
            if !done(api, &graph, &task).await {
                later.insert(task);
            }
            tokio::task::yield_now().await;
            // Take in events before the next task: the work itself causes some.
            while let Some(told) = listener.next().now_or_never() {
                match told {
                    Ok(told) => hear(&mut graph, told, &mut tasks)?,
                    Err(_) => return Ok(()),
                }
            }
        }
        is_while = false;
        tokio::select! {
            told = listener.next() => match told {
                Ok(told) => hear(&mut graph, told, &mut tasks)?,
                Err(_) => return Ok(()),
            },
            () = tokio::time::sleep_until(again) => {
                if has_controller_manager(api)? != is_resting {
                    return Ok(());
                }
                again = Instant::now() + AGAIN;
                tasks.append(&mut later);
                is_while = true;
                // Members come, go and move.
                tell_where(api).await;
            }
        }
    }
}

/// Whether a kube-controller-manager has renewed its lease in time.
fn has_controller_manager(api: &Api) -> Result<bool, Status> {
    let leases = api.kind("coordination.k8s.io", "v1", "leases");
    let Some(lease) = api
        .registry
        .look(&leases.key("kube-system", "kube-controller-manager"))?
    else {
        return Ok(false);
    };
    let spec = &lease.apart(leases)?.value["spec"];
    let renewed = spec["renewTime"]
        .as_str()
        .and_then(holdfast_machinery::printers::seconds)
        .unwrap_or(0);
    let is_held = spec["holderIdentity"]
        .as_str()
        .is_some_and(|holder| !holder.is_empty());
    Ok(
        is_held
            && api.registry.now() < renewed + spec["leaseDurationSeconds"].as_i64().unwrap_or(0),
    )
}

/// Writes where the members are. If that fails, it is tried again a moment later, and nothing else has to wait.
async fn tell_where(api: &Api) {
    if let Err(error) = reached::run(api).await {
        tracing::warn!(
            error = error.message,
            "cannot update the endpoints of default/kubernetes; will retry"
        );
    }
}

fn hear(graph: &mut Graph, told: Told, tasks: &mut BTreeSet<Task>) -> Result<(), Status> {
    match told {
        Told::Events { events, .. } => {
            for event in &events {
                take(graph, event, tasks);
            }
            Ok(())
        }
        Told::Progress(_) => Ok(()),
        Told::Compacted(revision) => Err(crate::resource::error::too_old(revision - 1, revision)),
        Told::Ended => Err(crate::resource::error::broken()),
    }
}

fn take(graph: &mut Graph, event: &Event, tasks: &mut BTreeSet<Task>) {
    let Some(kv) = &event.kv else { return };
    let key = String::from_utf8_lossy(&kv.key);
    if event.r#type == EventType::Delete as i32 {
        graph.remove(&key, tasks);
    } else if let Some(head) = Head::read(&kv.value) {
        graph.put(&key, head, tasks);
    }
}

/// Does a task; false if it is to be done again.
async fn done(api: &Api, graph: &Graph, task: &Task) -> bool {
    let done = match task {
        Task::Definition(key) => definitions::look_after(api, graph, key).await,
        Task::Namespace(key) => namespaces::look_after(api, graph, key).await,
        Task::Owned(key) => garbage::check(api, graph, key).await,
        Task::Owner(key) => garbage::finish(api, graph, key).await,
        Task::Protected(key) => volumes::release(api, graph, key).await,
        Task::Quota(key) => quotas::count(api, graph, key).await,
        Task::Roles => roles::aggregate(api).await,
    };
    match done {
        Ok(is_done) => is_done,
        Err(error) => {
            tracing::debug!(
                error = error.message,
                ?task,
                "a background task failed; will retry"
            );
            false
        }
    }
}
