//! The watchers of an embedded client.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use holdfast_api::{Batch, BoxFuture, Error, ErrorKind, WatchError, Watcher};
use holdfast_proto::etcd::etcdserverpb::WatchCreateRequest;
use holdfast_proto::etcd::etcdserverpb::watch_create_request::FilterType;

use super::slots::Slot;
use super::stopped;
use crate::node::Store;
use crate::watch::{Create, KeyRange, LocalWatcher, WatchUpdate};

struct EmbeddedWatcher {
    slot: Arc<Slot<LocalWatcher>>,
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
    let slot = store
        .inner
        .slots
        .insert(LocalWatcher::new(store.hub(), create))
        .ok_or_else(stopped)?;
    Ok(Box::new(EmbeddedWatcher {
        slot,
        stopped: Box::pin(store.stopped()),
    }))
}

impl Watcher for EmbeddedWatcher {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Batch, WatchError>> {
        let update = self.slot.poll(context, LocalWatcher::poll_next);
        Poll::Ready(match update {
            Poll::Ready(Some(Ok(WatchUpdate::Events {
                revision, events, ..
            }))) => Ok(Batch { revision, events }),
            Poll::Ready(Some(Ok(WatchUpdate::Progress(revision)))) => Ok(Batch {
                revision,
                events: Vec::new(),
            }),
            Poll::Ready(Some(Ok(WatchUpdate::Compacted(revision)))) => {
                Err(WatchError::Compacted(revision))
            }
            Poll::Ready(Some(Ok(WatchUpdate::Ended) | Err(_))) => Err(WatchError::Failed(
                Error::new(ErrorKind::Unavailable, "the store has ended the watch"),
            )),
            Poll::Pending | Poll::Ready(None) => Err(WatchError::Failed(ready!(
                self.stopped.as_mut().poll(context)
            ))),
        })
    }

    fn request_progress(&self) {
        self.slot.inspect(LocalWatcher::request_progress);
    }
}
