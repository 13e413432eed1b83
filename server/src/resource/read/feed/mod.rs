//! Watches of whole collections share their work. However many clients watch a kind, one watcher reads its events, and
//! each event is encoded once. The same goes for watches of the pods of a node: they hear of no other pods.
//!
//! A client that falls too far behind gets its own watcher. This watcher reads the missed events from the store's
//! history, until the client can join the feed again. So nothing is lost, and no client waits for another.

mod batch;
mod nodes;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_proto::etcd::mvccpb::Event;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_state::{Record, View};
use holdfast_store::watch::{Create, KeyRange, Listener, Told};
use parking_lot::Mutex;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::Instant;

pub(crate) use self::batch::Batch;
use self::batch::{Batches, Move};
use self::nodes::Nodes;
use crate::resource::objects::glance::Fields;
use crate::resource::objects::{Registry, end_of_prefix};
use crate::resource::strategy;

/// How many batches a client may be behind. One that watches the pods of a node gets fewer, and there are many of them.
const KEPT: usize = 512;
const KEPT_OF_NODE: usize = 16;

/// How often a feed checks whether anybody still listens, and asks for the newest revision.
const LOOK: Duration = Duration::from_secs(10);

/// How often, and how many times, a list asks how far a feed is before it looks at all pods itself.
const ASK: Duration = Duration::from_millis(50);
const ASKS: usize = 10;

/// The feeds, by the version and key prefix of their kind.
#[derive(Default)]
pub(crate) struct Feeds {
    feeds: Mutex<HashMap<String, Arc<Feed>>>,
}

struct Feed {
    state: Mutex<State>,
    /// Somebody wants to know the newest revision.
    asked: Notify,
    /// The pods of all nodes are known as of this revision; 0 if they are not.
    reached: watch::Sender<i64>,
}

struct State {
    all: broadcast::Sender<Arc<Batch>>,
    of_nodes: HashMap<Arc<str>, broadcast::Sender<Arc<Batch>>>,
    nodes: Nodes,
    /// All events up to this revision have been sent.
    revision: i64,
    /// Whether a list has used it since the last look.
    is_used: bool,
    is_over: bool,
}

impl State {
    /// Listens to everything, or to the pods of a node.
    fn join(&mut self, node: Option<&str>) -> broadcast::Receiver<Arc<Batch>> {
        let Some(node) = node else {
            return self.all.subscribe();
        };
        match self.of_nodes.get(node) {
            Some(sender) => sender.subscribe(),
            None => {
                let (sender, receiver) = broadcast::channel(KEPT_OF_NODE);
                self.of_nodes.insert(node.into(), sender);
                receiver
            }
        }
    }

    /// Ends the feed if nobody needs it any more.
    fn end_if_idle(&mut self) -> bool {
        self.of_nodes
            .retain(|_, sender| sender.receiver_count() > 0);
        let is_heard = self.all.receiver_count() > 0 || !self.of_nodes.is_empty();
        self.is_over = !is_heard && !std::mem::take(&mut self.is_used);
        self.is_over
    }
}

/// A client's position in a feed.
pub(crate) struct Subscription {
    feed: Arc<Feed>,
    node: Option<Box<str>>,
    receiver: broadcast::Receiver<Arc<Batch>>,
    /// All events that come are newer than this revision.
    pub(crate) from: i64,
}

impl Subscription {
    /// `None` if the feed is over.
    fn new(feed: &Arc<Feed>, node: Option<&str>) -> Option<Self> {
        let mut state = feed.state.lock();
        (!state.is_over).then(|| Self {
            feed: feed.clone(),
            node: node.map(Into::into),
            receiver: state.join(node),
            from: state.revision,
        })
    }

    /// Waits for the next batch.
    pub(crate) async fn next(&mut self) -> Result<Arc<Batch>, RecvError> {
        self.receiver.recv().await
    }

    /// The next batch, if one is waiting already.
    pub(crate) fn more(&mut self) -> Option<Result<Arc<Batch>, RecvError>> {
        match self.receiver.try_recv() {
            Ok(batch) => Some(Ok(batch)),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Lagged(lost)) => Some(Err(RecvError::Lagged(lost))),
            Err(TryRecvError::Closed) => Some(Err(RecvError::Closed)),
        }
    }

    /// A new place in the same feed, from now on, for a client that has fallen behind. `None` if the feed is over.
    pub(crate) fn again(&self) -> Option<Self> {
        Self::new(&self.feed, self.node.as_deref())
    }

    /// The revision up to which the client has received all events. `None` if more are waiting.
    pub(crate) fn all_told(&self) -> Option<i64> {
        // Read the revision first. Otherwise it could include a batch that arrives in between.
        let revision = self.feed.state.lock().revision;
        self.receiver.is_empty().then_some(revision)
    }
}

impl Feeds {
    /// Listens to a kind from now on, or only to the pods of a node.
    pub(crate) fn subscribe(
        &self,
        registry: &Registry,
        kind: &Arc<Kind>,
        node: Option<&str>,
    ) -> Subscription {
        loop {
            if let Some(subscription) = Subscription::new(&self.feed(registry, kind), node) {
                return subscription;
            }
        }
    }

    /// The keys of all pods on a node, and perhaps of some that are there no more, as of a revision. `None` if they are not
    /// known: then look at all pods.
    pub(crate) async fn pods_of(
        &self,
        registry: &Registry,
        pods: &Arc<Kind>,
        node: &str,
        revision: i64,
    ) -> Option<Vec<Bytes>> {
        let feed = self.feed(registry, pods);
        feed.state.lock().is_used = true;
        let mut reached = feed.reached.subscribe();
        let is_answer = |reached: &i64| *reached == 0 || *reached >= revision;
        for _ in 0..ASKS {
            let known = *reached.borrow();
            if is_answer(&known) {
                return (known > 0).then(|| feed.state.lock().nodes.of(node));
            }
            feed.asked.notify_one();
            // If there is no answer in time, ask again.
            let _ = tokio::time::timeout(ASK, reached.wait_for(is_answer)).await;
        }
        None
    }

    /// The feed of a kind. It begins now if there is none.
    fn feed(&self, registry: &Registry, kind: &Arc<Kind>) -> Arc<Feed> {
        let prefix = kind.key("", "");
        // Two versions of a kind share their keys, but not their lines, and so do two definitions of a custom kind.
        let definition = kind.custom.as_ref().map_or(0, |custom| custom.revision);
        let name = format!("{definition} {}{prefix}", kind.api_version());
        let mut feeds = self.feeds.lock();
        if let Some(known) = feeds.get(&name)
            && !known.state.lock().is_over
        {
            return known.clone();
        }
        let view = registry.reader().view();
        let feed = Arc::new(Feed {
            state: Mutex::new(State {
                all: broadcast::channel(KEPT).0,
                of_nodes: HashMap::new(),
                nodes: Nodes::default(),
                revision: view.revision,
                is_used: true,
                is_over: false,
            }),
            asked: Notify::new(),
            reached: watch::channel(0).0,
        });
        feeds.insert(name, feed.clone());
        let range = KeyRange::new(prefix.as_bytes(), &end_of_prefix(&prefix));
        let source = Source {
            feed: feed.clone(),
            listener: Listener::new(registry.node.hub(), Create::plain(range, view.revision + 1)),
            registry: registry.clone(),
            kind: kind.clone(),
            node_name: strategy::is_pod(kind).then(|| Fields::at([["spec", "nodeName"]])),
        };
        tokio::spawn(source.run(view));
        feed
    }
}

/// What fills a feed.
struct Source {
    feed: Arc<Feed>,
    listener: Listener,
    registry: Registry,
    kind: Arc<Kind>,
    /// For pods: where the name of their node is.
    node_name: Option<Fields>,
}

impl Source {
    /// Sends events to all clients until nobody listens.
    async fn run(mut self, view: Arc<View>) {
        if self.count(&view).await.is_ok() {
            drop(view);
            self.send_all().await;
        }
        self.feed.reached.send_replace(0);
        // This ends all subscriptions. Their clients connect again and get a new feed.
        let mut state = self.feed.state.lock();
        state.is_over = true;
        state.all = broadcast::channel(1).0;
        state.of_nodes.clear();
    }

    /// Notes where all pods are.
    async fn count(&self, view: &View) -> Result<(), Status> {
        if self.node_name.is_none() {
            return Ok(());
        }
        let prefix = self.kind.key("", "");
        let show = |record: &Record| {
            let node = self.node_of(record.value());
            let mut state = self.feed.state.lock();
            state
                .nodes
                .put(record.key(), node.as_deref(), Instant::now());
        };
        self.registry.each(view, &prefix, show).await?;
        self.feed.reached.send_replace(view.revision);
        Ok(())
    }

    async fn send_all(&mut self) {
        let mut look = tokio::time::interval(LOOK);
        loop {
            let told = tokio::select! {
                told = self.listener.next() => told,
                () = self.feed.asked.notified() => {
                    self.listener.ask_progress();
                    continue;
                }
                _ = look.tick() => {
                    if self.feed.state.lock().end_if_idle() {
                        return;
                    }
                    self.listener.ask_progress();
                    continue;
                }
            };
            let revision = match told {
                Ok(Told::Events {
                    mut events,
                    revision,
                    ..
                }) => {
                    let converted = self.registry.convert_events(&self.kind, &mut events);
                    // Clients watch again, and hear of the error from a watcher of their own.
                    if converted.await.is_err() {
                        return;
                    }
                    let moves = self.moves(&events);
                    let batches = Batches::encode(&self.registry, &self.kind, &events, &moves);
                    let Ok(batches) = batches else { return };
                    self.send(batches, revision);
                    revision
                }
                Ok(Told::Progress(revision)) => {
                    let mut state = self.feed.state.lock();
                    state.revision = state.revision.max(revision);
                    revision
                }
                Ok(Told::Compacted(_) | Told::Ended) | Err(_) => return,
            };
            if self.node_name.is_some() {
                self.feed.reached.send_replace(revision);
            }
        }
    }

    fn send(&self, batches: Batches, revision: i64) {
        let mut state = self.feed.state.lock();
        state.revision = state.revision.max(revision);
        // Nobody may listen at the moment, which is no error.
        let _ = state.all.send(Arc::new(batches.all));
        for (node, batch) in batches.of_nodes {
            if let Some(sender) = state.of_nodes.get(&node) {
                let _ = sender.send(Arc::new(batch));
            }
        }
    }

    /// Where the pods of some events were and are; nothing for other kinds.
    fn moves(&self, events: &[Event]) -> Vec<Move> {
        if self.node_name.is_none() {
            return Vec::new();
        }
        let places: Vec<Option<Arc<str>>> = events
            .iter()
            .map(|event| {
                let is_delete = event.r#type == EventType::Delete as i32;
                let kv = event.kv.as_ref().filter(|_| !is_delete)?;
                self.node_of(&kv.value).map(Arc::from)
            })
            .collect();
        let now = Instant::now();
        let mut state = self.feed.state.lock();
        let moves = events.iter().zip(places).map(|(event, to)| {
            let key = event.kv.as_ref().map_or(&[][..], |kv| &kv.key[..]);
            let from = state.nodes.put(key, to.as_deref(), now);
            Move { from, to }
        });
        moves.collect()
    }

    /// The node of a pod, if it has one.
    fn node_of(&self, value: &[u8]) -> Option<String> {
        let seen = self.node_name.as_ref()?.of(value, &self.kind).ok()?;
        let node = seen["spec"]["nodeName"].as_str()?;
        (!node.is_empty()).then(|| node.to_owned())
    }
}
