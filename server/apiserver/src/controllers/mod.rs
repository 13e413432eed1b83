//! The built-in controllers: bootstrap objects, namespaces, garbage collection, volume protection, quota usage,
//! ClusterRole aggregation and CRDs. Only the leader runs them. A new leader starts from the stored state.
//!
//! kube-controller-manager has most of these controllers too. While it holds its lease, and in envtest, only those run
//! here that are part of kube-apiserver: bootstrap, endpoints, node ports, CRDs, APIServices and flow control.

mod autoregister;
mod availability;
pub(crate) mod bootstrap;
mod client_ca;
pub(crate) mod clusterroleaggregation;
pub(crate) mod crd;
mod deleter;
pub(crate) mod endpoint_reconciler;
mod flowcontrol;
pub(crate) mod garbagecollector;
pub(crate) mod graph;
pub(crate) mod namespace;
mod node_ports;
pub(crate) mod rbac_bootstrap;
mod remote;
pub(crate) mod resourcequota;
pub(crate) mod signing_key;
pub(crate) mod volumeprotection;
pub(crate) mod workqueue;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_machinery::meta::status::Status;
use holdfast_net::panics::restarting;
use tokio::time::Instant;

use self::bootstrap::BootstrapState;
use self::deleter::Deleter;
use self::graph::{Graph, Task};
use self::workqueue::WorkQueue;
use crate::options::Host;
use crate::registry::Registry;
use crate::storage::keys::OBJECT_PREFIX;
use crate::storage::{Event, WatchResponse};
use crate::{error, meta};

/// How often a member checks whether it is the leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The interval at which failed and deferred tasks run.
const RESYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which node ports are repaired, as in kube-apiserver.
const REPAIR_INTERVAL: Duration = Duration::from_secs(3 * 60);

/// Runs what every member runs, and the controllers whenever this member is the leader. Never returns.
pub(crate) async fn run(registry: &Registry, host: &dyn Host, bootstrap_state: &BootstrapState) {
    tokio::join!(
        restarting("controllers", || run_whenever_leader(
            registry,
            host,
            bootstrap_state
        )),
        restarting("APIService checks", || availability::run(registry)),
        restarting("client CA publisher", || client_ca::run(registry, host)),
        restarting("endpoint lease", || endpoint_reconciler::advertise(
            registry
        ))
    );
}

async fn run_whenever_leader(
    registry: &Registry,
    host: &dyn Host,
    bootstrap_state: &BootstrapState,
) {
    loop {
        if registry.storage.is_leader()
            && let Err(error) = run_as_leader(registry, host, bootstrap_state).await
        {
            tracing::warn!(
                error = error.message,
                "the controllers failed and will restart"
            );
        }
        tokio::time::sleep(LEADER_POLL_INTERVAL).await;
    }
}

/// Runs the controllers until this member loses leadership, or kube-controller-manager starts or stops.
async fn run_as_leader(
    registry: &Registry,
    host: &dyn Host,
    bootstrap_state: &BootstrapState,
) -> Result<(), Status> {
    bootstrap::run(registry, host).await?;
    reconcile_endpoints(registry).await;
    bootstrap_state.set_done();
    let (deleter, queue) = Deleter::new(registry);
    tokio::select! {
        result = run_tasks(registry, &deleter) => result,
        () = deleter.run(queue) => Ok(()),
        () = sync_registrations(registry) => Ok(()),
        () = repair_node_ports(registry) => Ok(()),
    }
}

/// Repairs the node ports now, and then periodically. Never returns.
async fn repair_node_ports(registry: &Registry) {
    loop {
        log_failure("node ports", node_ports::repair(registry).await);
        tokio::time::sleep(REPAIR_INTERVAL).await;
    }
}

/// Keeps the local APIServices and the flow control objects up to date. Never returns.
async fn sync_registrations(registry: &Registry) {
    let (mut resource_sets, mut services) = (
        registry.resource_sets.subscribe(),
        registry.aggregator.subscribe(),
    );
    let mut is_due = true;
    loop {
        tokio::time::sleep(RESYNC_INTERVAL).await;
        if is_due
            || resource_sets.has_changed().unwrap_or(false)
            || services.has_changed().unwrap_or(false)
        {
            resource_sets.mark_unchanged();
            services.mark_unchanged();
            is_due = log_failure("APIServices", autoregister::sync(registry).await);
        }
        log_failure("FlowSchemas", flowcontrol::sync(registry).await);
    }
}

/// Returns whether a reconciliation has failed. It is retried at the next resync, and blocks nothing else.
fn log_failure(objects: &str, result: Result<(), Status>) -> bool {
    let log = |error: &Status| {
        tracing::warn!(
            error = error.message,
            "cannot update the {objects}; will retry"
        )
    };
    result.inspect_err(log).is_err()
}

/// Builds the graph, and runs the tasks that its changes trigger.
async fn run_tasks(registry: &Registry, deleter: &Deleter<'_>) -> Result<(), Status> {
    let storage = &registry.storage;
    storage.read_barrier().await?;
    let defers_to_controller_manager = defers(registry)?;
    let prefix = match defers_to_controller_manager {
        true => meta::crds().key("", ""),
        false => OBJECT_PREFIX.to_owned(),
    };
    if defers_to_controller_manager && registry.options.runs_controllers {
        tracing::info!(
            "kube-controller-manager holds its lease, so this member leaves garbage collection, namespaces and quotas to it"
        );
    }
    let snapshot = storage.snapshot();
    let mut watcher = storage.watch_prefix(&prefix, snapshot.revision);
    let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
    let scan = storage.for_each(&snapshot, &prefix, |record| {
        graph.put_stored(
            &String::from_utf8_lossy(&record.key),
            &record.value,
            &mut tasks,
        );
    });
    scan.await?;
    drop(snapshot);
    let (mut queue, mut deferred) = (WorkQueue::default(), BTreeSet::new());
    let mut next_resync = Instant::now() + RESYNC_INTERVAL;
    let (mut is_resync, mut poller) = (true, remote::Poller::default());
    loop {
        if !storage.is_leader() {
            return Ok(());
        }
        // A tenant can keep the queue full, which must not postpone the resync.
        while Instant::now() < next_resync
            && let Some(task) = queue.next(&mut tasks, &graph)
        {
            // Recounting is slow, so an initialized quota is deferred to the next resync, which covers many changes.
            // The same applies to role aggregation.
            if let Task::Quota(key) = &task
                && !is_resync
                && !graph.get(key).is_some_and(|object| object.needs_recount)
            {
                deferred.insert(task);
                continue;
            }
            if task == Task::RoleAggregation && !is_resync {
                deferred.insert(task);
                continue;
            }
            if !run_task(registry, deleter, &graph, &task).await {
                deferred.insert(task);
            }
            tokio::task::yield_now().await;
            // Apply pending events before the next task, because tasks cause events themselves.
            while let Some(response) = watcher.next().now_or_never() {
                match response {
                    Ok(response) => apply_response(&mut graph, response, &mut tasks)?,
                    Err(_) => return Ok(()),
                }
            }
        }
        is_resync = false;
        tokio::select! {
            response = watcher.next() => match response {
                Ok(response) => apply_response(&mut graph, response, &mut tasks)?,
                Err(_) => return Ok(()),
            },
            () = tokio::time::sleep_until(next_resync) => {
                if defers(registry)? != defers_to_controller_manager {
                    return Ok(());
                }
                tasks.append(&mut deferred);
                graph.enqueue_unindexed(&mut tasks);
                is_resync = true;
                if !defers_to_controller_manager {
                    poller.poll_if_due(registry, &mut graph, &mut tasks).await;
                }
                // Members may have started or failed.
                reconcile_endpoints(registry).await;
                next_resync = Instant::now() + RESYNC_INTERVAL;
            }
        }
    }
}

/// Returns whether the controllers of kube-controller-manager must not run here.
fn defers(registry: &Registry) -> Result<bool, Status> {
    Ok(!registry.options.runs_controllers || has_controller_manager(registry)?)
}

/// Returns whether a kube-controller-manager holds an unexpired lease.
fn has_controller_manager(registry: &Registry) -> Result<bool, Status> {
    let leases = meta::builtin("coordination.k8s.io", "v1", "leases");
    let Some(lease) = registry
        .storage
        .get(&leases.key("kube-system", "kube-controller-manager"))?
    else {
        return Ok(false);
    };
    let spec = &lease.decode_object(leases)?.value["spec"];
    let renewed = spec["renewTime"]
        .as_str()
        .and_then(holdfast_machinery::printers::parse_timestamp)
        .unwrap_or(0);
    let is_held = spec["holderIdentity"]
        .as_str()
        .is_some_and(|holder| !holder.is_empty());
    Ok(is_held
        && registry.storage.now() < renewed + spec["leaseDurationSeconds"].as_i64().unwrap_or(0))
}

async fn reconcile_endpoints(registry: &Registry) {
    log_failure(
        "endpoints of default/kubernetes",
        endpoint_reconciler::run(registry).await,
    );
}

fn apply_response(
    graph: &mut Graph,
    response: WatchResponse,
    tasks: &mut BTreeSet<Task>,
) -> Result<(), Status> {
    match response {
        WatchResponse::Events { events, .. } => {
            for event in &events {
                apply_event(graph, event, tasks);
            }
            Ok(())
        }
        WatchResponse::Progress(_) => Ok(()),
        WatchResponse::Compacted(revision) => {
            Err(error::resource_version_too_old(revision - 1, revision))
        }
        WatchResponse::Canceled => Err(error::storage_unreadable()),
    }
}

fn apply_event(graph: &mut Graph, event: &Event, tasks: &mut BTreeSet<Task>) {
    let kv = &event.kv;
    let key = String::from_utf8_lossy(&kv.key);
    if event.is_delete {
        graph.remove(&key, tasks);
    } else {
        graph.put_stored(&key, &kv.value, tasks);
    }
}

/// Runs a task. Returns false if it must be retried.
async fn run_task(registry: &Registry, deleter: &Deleter<'_>, graph: &Graph, task: &Task) -> bool {
    let result = match task {
        Task::Crd(key) => crd::sync(registry, deleter, graph, key).await,
        Task::Namespace(key) => namespace::sync(registry, deleter, graph, key).await,
        Task::Dependent(key) => {
            garbagecollector::attempt_to_delete(registry, deleter, graph, key).await
        }
        Task::Owner(key) => garbagecollector::finalize_owner(registry, graph, key).await,
        Task::Protected(key) => volumeprotection::sync(registry, graph, key).await,
        Task::Quota(key) => resourcequota::sync(registry, graph, key).await,
        Task::RoleAggregation => clusterroleaggregation::sync(registry).await,
    };
    match result {
        Ok(is_done) => is_done,
        Err(error) => {
            tracing::debug!(
                error = error.message,
                ?task,
                "a controller task failed; will retry"
            );
            false
        }
    }
}
