//! Keeps something in memory in step with the keys below a prefix, and lets others wait until it is.

use std::time::Duration;

use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_store::watch::{Create, KeyRange, Listener, Told};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::resource::objects::{Registry, end_of_prefix};

/// How often a request asks again how far the follower is, and how long it waits.
const ASK: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(3);

/// How long to wait after the watcher has ended.
const AGAIN: Duration = Duration::from_millis(100);

/// A key as it is now.
pub(super) struct Item<'a> {
    pub(super) key: &'a [u8],
    /// None if it is gone.
    pub(super) value: Option<&'a [u8]>,
    pub(super) revision: i64,
}

/// What is heard.
pub(super) struct News<'a> {
    /// Whether these are all keys that there are, and not only those that have changed.
    pub(super) is_all: bool,
    pub(super) items: Vec<Item<'a>>,
}

pub(super) struct Follower {
    pub(super) prefix: &'static str,
    /// All changes up to this revision were heard.
    reached: watch::Sender<i64>,
    /// Somebody waits for a newer revision.
    asked: Notify,
}

impl Follower {
    pub(super) fn new(prefix: &'static str) -> Self {
        Self {
            prefix,
            reached: watch::channel(0).0,
            asked: Notify::new(),
        }
    }

    pub(super) fn reached(&self) -> i64 {
        *self.reached.borrow()
    }

    /// Returns once all changes up to a revision were heard.
    pub(super) async fn reach(&self, revision: i64) -> Result<(), Status> {
        let mut reached = self.reached.subscribe();
        let until = Instant::now() + PATIENCE;
        while *reached.borrow() < revision {
            if Instant::now() > until {
                let message =
                    "this server does not know the newest kinds and roles yet, please try again";
                return Err(Status::new(Reason::ServiceUnavailable, message).again_after(1));
            }
            self.asked.notify_one();
            // If there is no answer in time, ask again.
            let _ =
                tokio::time::timeout(ASK, reached.wait_for(|reached| *reached >= revision)).await;
        }
        Ok(())
    }

    /// Tells of all keys, and then of their changes, for as long as the node runs.
    pub(super) async fn follow(
        &self,
        registry: &Registry,
        mut hear: impl FnMut(News<'_>) -> Result<(), Status>,
    ) {
        loop {
            if let Err(error) = self.follow_on(registry, &mut hear).await {
                tracing::warn!(
                    error = error.message,
                    prefix = self.prefix,
                    "cannot read objects; will retry"
                );
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    async fn follow_on(
        &self,
        registry: &Registry,
        hear: &mut impl FnMut(News<'_>) -> Result<(), Status>,
    ) -> Result<(), Status> {
        let view = registry.reader().view();
        let range = KeyRange::new(self.prefix.as_bytes(), &end_of_prefix(self.prefix));
        let mut listener =
            Listener::new(registry.node.hub(), Create::plain(range, view.revision + 1));
        let records = registry.all_at(&view, self.prefix)?;
        let items = records.iter().map(|record| Item {
            key: record.key(),
            value: Some(record.value()),
            revision: record.mod_revision(),
        });
        hear(News {
            is_all: true,
            items: items.collect(),
        })?;
        self.reached.send_replace(view.revision);
        drop((view, records));
        loop {
            let told = tokio::select! {
                told = listener.next() => told,
                () = self.asked.notified() => {
                    listener.ask_progress();
                    continue;
                }
            };
            let revision = match told {
                Ok(Told::Events {
                    events, revision, ..
                }) => {
                    let items = events.iter().filter_map(|event| {
                        let kv = event.kv.as_ref()?;
                        let value =
                            (event.r#type != EventType::Delete as i32).then_some(&*kv.value);
                        Some(Item {
                            key: &kv.key,
                            value,
                            revision: kv.mod_revision,
                        })
                    });
                    hear(News {
                        is_all: false,
                        items: items.collect(),
                    })?;
                    revision
                }
                Ok(Told::Progress(revision)) => revision,
                Ok(Told::Compacted(_) | Told::Ended) | Err(_) => return Ok(()),
            };
            self.reached
                .send_modify(|reached| *reached = revision.max(*reached));
        }
    }
}
