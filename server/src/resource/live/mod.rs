//! What this member serves at the moment: the kinds that ship with the binary, and those that definitions bring.
//!
//! A catalogue never changes: when a definition does, each member makes a new one, which later requests use. Members hear
//! of a definition at different times. So a member asks how far the store is before it says that there is no such kind,
//! and a write only succeeds if the definition is still the one that the object was checked by.

pub(crate) mod documents;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use machinery::custom;
use machinery::kind::{Kind, Kinds};
use machinery::status::{Reason, Status};
use proto::etcd::mvccpb::Event;
use proto::etcd::mvccpb::event::EventType;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::resource::face::Keys;
use crate::resource::live::documents::Documents;
use crate::resource::objects::stored;
use crate::resource::objects::{Registry, end_of_prefix};
use crate::watch::{Create, KeyRange, Listener, Told};

/// How often a request asks again how far the catalogue is, and how long it waits.
const ASK: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(3);

/// How long to wait after the watcher of the definitions has ended.
const AGAIN: Duration = Duration::from_millis(100);

/// Everything that is served, as of a revision.
pub(crate) struct Catalogue {
    pub(crate) kinds: Arc<Kinds>,
    pub(crate) documents: Documents,
    pub(crate) keys: Keys,
    /// All definitions of custom kinds, without their versions.
    pub(crate) definitions: Vec<Arc<Value>>,
}

/// The catalogue of now.
pub(crate) struct Live {
    now: watch::Sender<Arc<Catalogue>>,
    /// The catalogue has all definitions up to this revision.
    reached: watch::Sender<i64>,
    /// Somebody waits for a newer catalogue.
    asked: Notify,
}

impl Live {
    pub(crate) fn new() -> Self {
        let kinds = Arc::new(Kinds::builtin().clone());
        let builtin = Catalogue {
            keys: Keys::new(&kinds),
            documents: Documents::new(kinds.clone()),
            kinds,
            definitions: Vec::new(),
        };
        Self {
            now: watch::channel(Arc::new(builtin)).0,
            reached: watch::channel(0).0,
            asked: Notify::new(),
        }
    }

    /// As this member knows it, which may be a moment old.
    pub(crate) fn now(&self) -> Arc<Catalogue> {
        self.now.borrow().clone()
    }

    /// The same, with a revision up to which it has all definitions.
    pub(crate) fn as_of(&self) -> (Arc<Catalogue>, i64) {
        // The catalogue is swapped first. So the revision must be read first.
        let revision = *self.reached.borrow();
        (self.now(), revision)
    }

    /// Tells when there is another catalogue.
    pub(crate) fn changes(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.now.subscribe()
    }

    /// With all definitions that were acknowledged before.
    pub(crate) async fn newest(&self, registry: &Registry) -> Result<Arc<Catalogue>, Status> {
        registry.barrier().await?;
        let revision = registry.reader().view().revision;
        let mut reached = self.reached.subscribe();
        let until = Instant::now() + PATIENCE;
        while *reached.borrow() < revision {
            self.asked.notify_one();
            let far = reached.wait_for(|reached| *reached >= revision);
            // If there is no answer in time, ask again.
            let _ = tokio::time::timeout(ASK, far).await;
            if Instant::now() > until {
                let message =
                    "this server does not know yet which kinds are defined, please try again";
                return Err(Status::new(Reason::ServiceUnavailable, message).again_after(1));
            }
        }
        Ok(self.now())
    }

    /// Keeps the catalogue up to date for as long as the node runs.
    pub(crate) async fn follow(&self, registry: &Registry, definitions: &Kind) {
        loop {
            if let Err(error) = self.follow_on(registry, definitions).await {
                tracing::warn!(
                    error = error.message,
                    "cannot read the definitions of custom kinds; will retry"
                );
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    async fn follow_on(&self, registry: &Registry, definitions: &Kind) -> Result<(), Status> {
        let prefix = definitions.key("", "");
        let view = registry.reader().view();
        let range = KeyRange::new(prefix.as_bytes(), &end_of_prefix(&prefix));
        let create = Create::plain(range, view.revision + 1);
        let mut listener = Listener::new(registry.node.hub(), create);
        let mut defined = Defined::default();
        for record in registry.all_at(&view, &prefix)? {
            let key = Bytes::copy_from_slice(record.key());
            defined.put(key, record.value(), record.mod_revision(), definitions)?;
        }
        self.swap(&defined);
        self.reached.send_replace(view.revision);
        drop(view);
        loop {
            let told = tokio::select! {
                told = listener.next() => told,
                () = self.asked.notified() => {
                    listener.ask_progress();
                    continue;
                }
            };
            match told {
                Ok(Told::Events {
                    events, revision, ..
                }) => {
                    for event in &events {
                        defined.hear(event, definitions)?;
                    }
                    self.swap(&defined);
                    self.reached.send_replace(revision);
                }
                Ok(Told::Progress(revision)) => {
                    self.reached
                        .send_modify(|reached| *reached = revision.max(*reached));
                }
                Ok(Told::Compacted(_) | Told::Ended) | Err(_) => return Ok(()),
            }
        }
    }

    fn swap(&self, defined: &Defined) {
        let custom = defined.0.values().flat_map(|one| one.kinds.iter().cloned());
        let kinds = Arc::new(Kinds::builtin().with(custom));
        let new = Catalogue {
            keys: Keys::new(&kinds),
            documents: self.now().documents.with(kinds.clone()),
            kinds,
            definitions: defined.0.values().map(|one| one.names.clone()).collect(),
        };
        self.now.send_replace(Arc::new(new));
    }
}

/// All definitions, by their keys.
#[derive(Default)]
struct Defined(BTreeMap<Bytes, Definition>);

struct Definition {
    kinds: Vec<Arc<Kind>>,
    /// Without the versions, which are most of it.
    names: Arc<Value>,
}

impl Defined {
    fn hear(&mut self, event: &Event, definitions: &Kind) -> Result<(), Status> {
        let Some(kv) = &event.kv else { return Ok(()) };
        if event.r#type == EventType::Delete as i32 {
            self.0.remove(&kv.key);
            return Ok(());
        }
        self.put(kv.key.clone(), &kv.value, kv.mod_revision, definitions)
    }

    fn put(
        &mut self,
        key: Bytes,
        value: &[u8],
        revision: i64,
        definitions: &Kind,
    ) -> Result<(), Status> {
        let mut definition = stored::parse(value, revision, definitions)?;
        let kinds = custom::kinds(&definition, revision).into_iter();
        let kinds = kinds.map(Arc::new).collect();
        if let Some(spec) = definition["spec"].as_object_mut() {
            spec.remove("versions");
        }
        let names = Arc::new(definition);
        self.0.insert(key, Definition { kinds, names });
        Ok(())
    }
}
