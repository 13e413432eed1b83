//! The cacher: shares the work of watches on whole collections. However many clients watch a resource, one storage
//! watcher reads its events, and each event is encoded once. Watches of the pods on one node share it too, and receive
//! no other pods. Unlike kube-apiserver's cacher, it keeps no objects, because the store is local.
//!
//! A client that falls too far behind gets a dedicated watcher, which reads the missed events from the store's history
//! until the client can rejoin. No event is lost, and no client waits for another.
//!
//! Bookmarks are sent by each client's watch, in `registry::generic::watch`.

mod backlog;
pub(crate) mod batch;
pub(crate) mod node_index;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_net::panics;
use parking_lot::Mutex;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::Instant;

use self::backlog::{Backlog, Queued};
use self::batch::{Batch, Batches, NodeChange};
use self::node_index::NodeIndex;
use super::client::StorageClient;
use super::codec::Encoded;
use super::predicate::Projection;
use super::{Event, KeyValue, Snapshot, WatchResponse, Watcher};
use crate::meta;

/// How many batches a client may lag behind. Per-node channels are smaller, because there are many of them.
const CHANNEL_CAPACITY: usize = 512;
const NODE_CHANNEL_CAPACITY: usize = 16;

/// How often a dispatcher checks whether it still has subscribers, and requests a progress notification.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How often, and how many times, a list requests progress from a dispatcher before it falls back to scanning all pods.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
const MAX_PROGRESS_ATTEMPTS: usize = 10;

/// The dispatchers, by CRD revision, version and key prefix of their resource.
#[derive(Default)]
pub(crate) struct Cacher {
    dispatchers: Mutex<HashMap<String, Arc<Dispatcher>>>,
    backlog: Mutex<Backlog>,
}

struct Dispatcher {
    state: Mutex<State>,
    /// Signaled when a list needs a progress notification.
    progress_requested: Notify,
    /// The revision of the node index, or 0 if there is no index.
    indexed_revision: watch::Sender<i64>,
}

struct State {
    all: broadcast::Sender<Arc<Queued>>,
    by_node: HashMap<Arc<str>, broadcast::Sender<Arc<Queued>>>,
    nodes: NodeIndex,
    /// All events up to this revision have been sent.
    revision: i64,
    /// Whether a list has used the index since the last idle check.
    is_used: bool,
    is_stopped: bool,
}

impl State {
    /// Subscribes to all events, or to those of the pods on a node.
    fn subscribe(&mut self, node: Option<&str>) -> broadcast::Receiver<Arc<Queued>> {
        let Some(node) = node else {
            return self.all.subscribe();
        };
        match self.by_node.get(node) {
            Some(sender) => sender.subscribe(),
            None => {
                let (sender, receiver) = broadcast::channel(NODE_CHANNEL_CAPACITY);
                self.by_node.insert(node.into(), sender);
                receiver
            }
        }
    }

    /// Stops the dispatcher if it is idle, and returns whether it did.
    fn stop_if_idle(&mut self) -> bool {
        self.by_node.retain(|_, sender| sender.receiver_count() > 0);
        let has_subscribers = self.all.receiver_count() > 0 || !self.by_node.is_empty();
        self.is_stopped = !has_subscribers && !std::mem::take(&mut self.is_used);
        self.is_stopped
    }
}

/// A client's subscription to a dispatcher.
pub(crate) struct Subscription {
    dispatcher: Arc<Dispatcher>,
    node: Option<Box<str>>,
    receiver: broadcast::Receiver<Arc<Queued>>,
    /// All events of the subscription are newer than this revision.
    pub(crate) from: i64,
}

impl Subscription {
    /// Returns `None` if the dispatcher has stopped.
    fn new(dispatcher: &Arc<Dispatcher>, node: Option<&str>) -> Option<Self> {
        let mut state = dispatcher.state.lock();
        (!state.is_stopped).then(|| Self {
            dispatcher: dispatcher.clone(),
            node: node.map(Into::into),
            receiver: state.subscribe(node),
            from: state.revision,
        })
    }

    /// Waits for the next batch.
    pub(crate) async fn next(&mut self) -> Result<Arc<Batch>, RecvError> {
        self.receiver.recv().await?.get()
    }

    /// Returns the next batch if one is ready.
    pub(crate) fn try_next(&mut self) -> Option<Result<Arc<Batch>, RecvError>> {
        match self.receiver.try_recv() {
            Ok(queued) => Some(queued.get()),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Lagged(lost)) => Some(Err(RecvError::Lagged(lost))),
            Err(TryRecvError::Closed) => Some(Err(RecvError::Closed)),
        }
    }

    /// Returns a new subscription from the current revision, for a client that has lagged. Returns `None` if the
    /// dispatcher has stopped.
    pub(crate) fn resubscribe(&self) -> Option<Self> {
        Self::new(&self.dispatcher, self.node.as_deref())
    }

    /// Returns the revision up to which the client has received all events, or `None` if batches are pending.
    pub(crate) fn delivered_revision(&self) -> Option<i64> {
        // Read the revision first. Otherwise it could include a batch that arrives in between.
        let revision = self.dispatcher.state.lock().revision;
        self.receiver.is_empty().then_some(revision)
    }
}

impl Cacher {
    /// Subscribes to the future events of a resource, or only to those of the pods on a node.
    pub(crate) fn subscribe(
        &self,
        storage: &StorageClient,
        resource: &Arc<ApiResource>,
        node: Option<&str>,
    ) -> Subscription {
        loop {
            if let Some(subscription) = Subscription::new(&self.dispatcher(storage, resource), node)
            {
                return subscription;
            }
        }
    }

    /// Returns the keys of all pods on a node at a revision, possibly with some that were recently removed. Returns
    /// `None` if the index is not available, in which case the caller must scan all pods.
    pub(crate) async fn pod_keys_on_node(
        &self,
        storage: &StorageClient,
        pods: &Arc<ApiResource>,
        node: &str,
        revision: i64,
    ) -> Option<Vec<Bytes>> {
        let dispatcher = self.dispatcher(storage, pods);
        dispatcher.state.lock().is_used = true;
        let mut indexed_revision = dispatcher.indexed_revision.subscribe();
        let is_settled =
            |indexed_revision: &i64| *indexed_revision == 0 || *indexed_revision >= revision;
        for _ in 0..MAX_PROGRESS_ATTEMPTS {
            let current = *indexed_revision.borrow();
            if is_settled(&current) {
                return (current > 0).then(|| dispatcher.state.lock().nodes.pods_on(node));
            }
            dispatcher.progress_requested.notify_one();
            // On a timeout, request progress again.
            let _ = tokio::time::timeout(PROGRESS_INTERVAL, indexed_revision.wait_for(is_settled))
                .await;
        }
        None
    }

    /// Returns the dispatcher of a resource, and starts it if necessary.
    fn dispatcher(&self, storage: &StorageClient, resource: &Arc<ApiResource>) -> Arc<Dispatcher> {
        let prefix = resource.key("", "");
        // Two versions of a resource share their keys but not their encoded events. The same is true of two revisions
        // of a CRD.
        let crd_revision = resource
            .custom
            .as_ref()
            .map_or(0, |crd_info| crd_info.revision);
        let name = format!("{crd_revision} {}{prefix}", resource.api_version());
        let mut dispatchers = self.dispatchers.lock();
        if let Some(current) = dispatchers.get(&name)
            && !current.state.lock().is_stopped
        {
            return current.clone();
        }
        let snapshot = storage.snapshot();
        let dispatcher = Arc::new(Dispatcher {
            state: Mutex::new(State {
                all: broadcast::channel(CHANNEL_CAPACITY).0,
                by_node: HashMap::new(),
                nodes: NodeIndex::default(),
                revision: snapshot.revision,
                is_used: true,
                is_stopped: false,
            }),
            progress_requested: Notify::new(),
            indexed_revision: watch::channel(0).0,
        });
        dispatchers.insert(name, dispatcher.clone());

        let task = DispatchTask {
            dispatcher: dispatcher.clone(),
            watcher: storage.watch_prefix(&prefix, snapshot.revision),
            storage: storage.clone(),
            resource: resource.clone(),
            node_name: has_node_index(resource).then(|| Projection::new([["spec", "nodeName"]])),
        };
        panics::spawn("cacher", task.run(snapshot));
        dispatcher
    }
}

/// The task that drives a dispatcher.
struct DispatchTask {
    dispatcher: Arc<Dispatcher>,
    watcher: Box<dyn Watcher>,
    storage: StorageClient,
    resource: Arc<ApiResource>,
    /// For pods: the projection to `spec.nodeName`.
    node_name: Option<Projection>,
}

impl Drop for DispatchTask {
    /// Stops the dispatcher, also after a panic.
    fn drop(&mut self) {
        self.dispatcher.indexed_revision.send_replace(0);
        // This ends all subscriptions. Their clients reconnect and get a new dispatcher.
        let mut state = self.dispatcher.state.lock();
        state.is_stopped = true;
        state.all = broadcast::channel(1).0;
        state.by_node.clear();
    }
}

impl DispatchTask {
    /// Dispatches events until there are no subscribers.
    async fn run(mut self, snapshot: Snapshot) {
        if self.build_node_index(&snapshot).await.is_ok() {
            drop(snapshot);
            self.dispatch_events().await;
        }
    }

    /// Builds the node index.
    async fn build_node_index(&self, snapshot: &Snapshot) -> Result<(), Status> {
        if self.node_name.is_none() {
            return Ok(());
        }
        let prefix = self.resource.key("", "");
        let visit = |record: &KeyValue| {
            let node = self.node_of(&record.value);
            let mut state = self.dispatcher.state.lock();
            state
                .nodes
                .put(&record.key, node.as_deref(), Instant::now());
        };
        self.storage.for_each(snapshot, &prefix, visit).await?;
        self.dispatcher
            .indexed_revision
            .send_replace(snapshot.revision);
        Ok(())
    }

    async fn dispatch_events(&mut self) {
        let mut idle_check = tokio::time::interval(IDLE_CHECK_INTERVAL);
        loop {
            let response = tokio::select! {
                response = self.watcher.next() => response,
                () = self.dispatcher.progress_requested.notified() => {
                    self.watcher.request_progress();
                    continue;
                }
                _ = idle_check.tick() => {
                    if self.dispatcher.state.lock().stop_if_idle() {
                        return;
                    }
                    self.watcher.request_progress();
                    continue;
                }
            };
            let revision = match response {
                Ok(WatchResponse::Events {
                    mut events,
                    revision,
                    ..
                }) => {
                    let converted = self.storage.convert_events(&self.resource, &mut events);
                    // Clients reconnect, and get the error from a dedicated watcher.
                    if converted.await.is_err() {
                        return;
                    }
                    let node_changes = self.node_changes(&events);
                    let batches =
                        Batches::encode(&self.storage, &self.resource, &events, &node_changes);
                    let Ok(batches) = batches else { return };
                    self.send(batches, revision);
                    revision
                }
                Ok(WatchResponse::Progress(revision)) => {
                    let mut state = self.dispatcher.state.lock();
                    state.revision = state.revision.max(revision);
                    revision
                }
                Ok(WatchResponse::Compacted(_) | WatchResponse::Canceled) | Err(_) => return,
            };
            if self.node_name.is_some() {
                self.dispatcher.indexed_revision.send_replace(revision);
            }
        }
    }

    fn send(&self, batches: Batches, revision: i64) {
        let mut state = self.dispatcher.state.lock();
        state.revision = state.revision.max(revision);
        let queue = |batch, bytes| self.storage.cacher.backlog.lock().push(batch, bytes);
        // It is not an error if there are no subscribers. All batches share one buffer, which counts once.
        for (node, batch) in batches.by_node {
            if let Some(sender) = state.by_node.get(&node) {
                let _ = sender.send(queue(batch, 0));
            }
        }
        let bytes = batches.all.size();
        let _ = state.all.send(queue(batches.all, bytes));
    }

    /// Updates the node index, and returns the node of each event's pod before and after it. Returns nothing for other
    /// resources.
    fn node_changes(&self, events: &[Event]) -> Vec<NodeChange> {
        if self.node_name.is_none() {
            return Vec::new();
        }
        let nodes: Vec<Option<Arc<str>>> = events
            .iter()
            .map(|event| {
                if event.is_delete {
                    return None;
                }
                self.node_of(&event.kv.value).map(Arc::from)
            })
            .collect();
        let now = Instant::now();
        let mut state = self.dispatcher.state.lock();
        let node_changes = events.iter().zip(nodes).map(|(event, to)| {
            let from = state.nodes.put(&event.kv.key, to.as_deref(), now);
            NodeChange { from, to }
        });
        node_changes.collect()
    }

    /// Returns the node of a pod, if it is scheduled.
    fn node_of(&self, value: &Encoded) -> Option<String> {
        let projected = self
            .node_name
            .as_ref()?
            .project(value, &self.resource)
            .ok()?;
        let node = projected["spec"]["nodeName"].as_str()?;
        (!node.is_empty()).then(|| node.to_owned())
    }
}

/// Returns whether the cacher indexes a resource by `spec.nodeName`.
pub(crate) fn has_node_index(resource: &ApiResource) -> bool {
    meta::has_group_kind(resource, "", "Pod")
}
