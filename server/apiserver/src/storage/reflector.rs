//! The reflector: keeps an in-memory structure in sync with the keys below a prefix, and lets requests wait for it.

use std::time::Duration;

use holdfast_machinery::meta::status::{Reason, Status};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::WatchResponse;
use super::client::StorageClient;
use super::codec::Encoded;

/// How often a waiting request triggers a progress notification, and how long it waits in total.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

/// The delay before an ended watch is restarted.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The current state of a key.
pub(crate) struct DeltaItem<'a> {
    pub(crate) key: &'a [u8],
    /// `None` if the key was deleted.
    pub(crate) value: Option<&'a Encoded>,
    pub(crate) revision: i64,
}

/// A batch of updates.
pub(crate) struct Delta<'a> {
    /// Whether the items replace all previous state.
    pub(crate) is_relist: bool,
    pub(crate) items: Vec<DeltaItem<'a>>,
}

pub(crate) struct Reflector {
    pub(crate) prefix: &'static str,
    /// All changes up to this revision have been applied.
    synced_revision: watch::Sender<i64>,
    /// Signaled when a request waits for a newer revision.
    progress_requested: Notify,
}

impl Reflector {
    pub(crate) fn new(prefix: &'static str) -> Self {
        Self {
            prefix,
            synced_revision: watch::channel(0).0,
            progress_requested: Notify::new(),
        }
    }

    pub(crate) fn synced_revision(&self) -> i64 {
        *self.synced_revision.borrow()
    }

    /// Waits until all changes up to a revision have been applied.
    pub(crate) async fn wait_for_revision(&self, revision: i64) -> Result<(), Status> {
        let mut synced_revision = self.synced_revision.subscribe();
        let deadline = Instant::now() + SYNC_TIMEOUT;
        while *synced_revision.borrow() < revision {
            if Instant::now() > deadline {
                let message = "this server has not synced the latest CRDs and RBAC roles yet, please try again";
                return Err(Status::new(Reason::ServiceUnavailable, message).with_retry_after(1));
            }
            self.progress_requested.notify_one();
            // On a timeout, request progress again.
            let _ = tokio::time::timeout(
                PROGRESS_INTERVAL,
                synced_revision.wait_for(|synced_revision| *synced_revision >= revision),
            )
            .await;
        }
        Ok(())
    }

    /// Lists the keys and then watches them, and passes every update to `apply`. Never returns.
    pub(crate) async fn run(
        &self,
        storage: &StorageClient,
        mut apply: impl FnMut(Delta<'_>) -> Result<(), Status>,
    ) {
        loop {
            if let Err(error) = self.list_and_watch(storage, &mut apply).await {
                tracing::warn!(
                    error = error.message,
                    prefix = self.prefix,
                    "reflector failed to list and watch; will retry"
                );
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn list_and_watch(
        &self,
        storage: &StorageClient,
        apply: &mut impl FnMut(Delta<'_>) -> Result<(), Status>,
    ) -> Result<(), Status> {
        let snapshot = storage.snapshot();
        let mut watcher = storage.watch_prefix(self.prefix, snapshot.revision);
        let records = storage.list_prefix(&snapshot, self.prefix)?;
        let items = records.iter().map(|record| DeltaItem {
            key: &record.key,
            value: Some(&record.value),
            revision: record.mod_revision,
        });
        apply(Delta {
            is_relist: true,
            items: items.collect(),
        })?;
        self.synced_revision.send_replace(snapshot.revision);
        drop((snapshot, records));
        loop {
            let response = tokio::select! {
                response = watcher.next() => response,
                () = self.progress_requested.notified() => {
                    watcher.request_progress();
                    continue;
                }
            };
            let revision = match response {
                Ok(WatchResponse::Events {
                    events, revision, ..
                }) => {
                    let items = events.iter().map(|event| DeltaItem {
                        key: &event.kv.key,
                        value: (!event.is_delete).then_some(&event.kv.value),
                        revision: event.kv.mod_revision,
                    });
                    apply(Delta {
                        is_relist: false,
                        items: items.collect(),
                    })?;
                    revision
                }
                Ok(WatchResponse::Progress(revision)) => revision,
                Ok(WatchResponse::Compacted(_) | WatchResponse::Canceled) | Err(_) => return Ok(()),
            };
            self.synced_revision
                .send_modify(|synced_revision| *synced_revision = revision.max(*synced_revision));
        }
    }
}
