//! The watchers of an embedded client.

use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use holdfast_api::{Batch, BoxFuture, Error, ErrorKind, WatchError, Watcher};
use holdfast_proto::etcd::etcdserverpb::WatchCreateRequest;
use holdfast_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use parking_lot::Mutex;

use super::stopped;
use crate::node::Store;
use crate::watch::{Create, KeyRange, LocalWatcher, WatchUpdate};

/// A watcher, or `None` once the store has shut down.
type Slot = Mutex<Option<LocalWatcher>>;

/// All watchers of embedded clients. They are taken away at shutdown, so that none keeps the database open.
pub(in crate::node) struct Watchers(Mutex<Option<Vec<Weak<Slot>>>>);

impl Default for Watchers {
    fn default() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }
}

impl Watchers {
    pub(in crate::node) fn close(&self) {
        let slots = self.0.lock().take();
        for slot in slots.iter().flatten().filter_map(Weak::upgrade) {
            *slot.lock() = None;
        }
    }
}

struct EmbeddedWatcher {
    slot: Arc<Slot>,
    /// Resolves when the member stops. A failed hub does not end its streams.
    stopped: BoxFuture<'static, Error>,
}

pub(super) fn create(
    store: &Store,
    request: &WatchCreateRequest,
) -> Result<Box<dyn Watcher>, Error> {
    let range = KeyRange::new(&request.key, &request.range_end).filter(|_| !request.key.is_empty());
    let range = range.ok_or_else(|| {
        Error::new(
            ErrorKind::InvalidArgument,
            "the key or the range of the watch is empty",
        )
    })?;
    let create = Create {
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        no_put: request.filters().any(|filter| filter == FilterType::Noput),
        no_delete: request
            .filters()
            .any(|filter| filter == FilterType::Nodelete),
        ..Create::new(Some(range), request.start_revision)
    };
    let mut slots = store.inner.watchers.0.lock();
    let slots = slots.as_mut().ok_or_else(stopped)?;
    if slots.len() == slots.capacity() {
        slots.retain(|slot| slot.strong_count() > 0);
    }
    let slot = Arc::new(Mutex::new(Some(LocalWatcher::new(store.hub(), create))));
    slots.push(Arc::downgrade(&slot));
    Ok(Box::new(EmbeddedWatcher {
        slot,
        stopped: Box::pin(store.stopped()),
    }))
}

impl Watcher for EmbeddedWatcher {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Batch, WatchError>> {
        let update = self
            .slot
            .lock()
            .as_mut()
            .map(|watcher| watcher.poll_next(context));
        Poll::Ready(match update {
            Some(Poll::Ready(Ok(WatchUpdate::Events {
                revision, events, ..
            }))) => Ok(Batch { revision, events }),
            Some(Poll::Ready(Ok(WatchUpdate::Progress(revision)))) => Ok(Batch {
                revision,
                events: Vec::new(),
            }),
            Some(Poll::Ready(Ok(WatchUpdate::Compacted(revision)))) => {
                Err(WatchError::Compacted(revision))
            }
            Some(Poll::Ready(Ok(WatchUpdate::Ended) | Err(_))) => Err(WatchError::Failed(
                Error::new(ErrorKind::Unavailable, "the store has ended the watch"),
            )),
            Some(Poll::Pending) | None => Err(WatchError::Failed(ready!(
                self.stopped.as_mut().poll(context)
            ))),
        })
    }

    fn request_progress(&self) {
        self.slot
            .lock()
            .iter()
            .for_each(LocalWatcher::request_progress);
    }
}
