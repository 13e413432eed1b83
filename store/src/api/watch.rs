//! Watches.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::FusedStream;
use holdfast_proto::etcd::mvccpb;
use holdfast_proto::etcd::mvccpb::event::EventType;

use super::store::{Shared, WatchSlot};
use super::{Error, ErrorKind, KeyValue, Keys, Revision, Store};
use crate::watch::{Create, KeyRange, LocalWatcher, WatchUpdate};

impl Store {
    /// Watches keys for changes after the latest revision that this member has applied at the time of the call.
    ///
    /// To follow the keys without a gap, read them with [`Store::range`], and [start](Watch::starting_at) the watch at
    /// the revision after that of the page.
    pub fn watch(&self, keys: impl Into<Keys>) -> Watch {
        let revision = self
            .status()
            .map_or(Revision::FIRST, |status| status.revision);
        Watch {
            store: Arc::downgrade(&self.shared),
            keys: keys.into(),
            next_revision: revision.next(),
            with_previous: false,
            slot: None,
            buffered: VecDeque::new(),
            is_terminated: false,
        }
    }
}

/// A stream of changes. [`Store::watch`] creates one.
///
/// Each item holds the events of one revision. Revisions arrive in order, exactly once, and across leader changes. A
/// slow consumer catches up from the history, so it needs no unbounded buffer.
///
/// The stream ends only after an error: [`ErrorKind::Compacted`] if the history that it needs is gone, or
/// [`ErrorKind::Stopped`] if the member stops. A watch does not keep the store running. On a member that is partitioned
/// from the leader, it is silent until the partition heals.
#[must_use = "streams do nothing unless polled"]
pub struct Watch {
    store: Weak<Shared>,
    keys: Keys,
    next_revision: Revision,
    with_previous: bool,
    /// `None` until the first poll, so that the options can be set.
    slot: Option<Arc<WatchSlot>>,
    /// Events of whole revisions that have been received but not yielded.
    buffered: VecDeque<Event>,
    is_terminated: bool,
}

impl Watch {
    /// Starts the watch at `revision`, inclusive, which may be in the past or in the future.
    pub fn starting_at(mut self, revision: Revision) -> Self {
        self.next_revision = revision;
        self.restart()
    }

    /// Includes the previous value of the key in each event, unless that value has been compacted.
    pub fn with_previous(mut self) -> Self {
        self.with_previous = true;
        self.restart()
    }

    fn restart(mut self) -> Self {
        self.slot = None;
        self.buffered.clear();
        self.is_terminated = false;
        self
    }

    fn register(&self) -> Result<Arc<WatchSlot>, Error> {
        let Keys { key, range_end } = &self.keys;
        let range = KeyRange::new(key, range_end).filter(|_| !key.is_empty());
        let range =
            range.ok_or_else(|| Error::invalid("the key or the range of the watch is empty"))?;
        let create = Create {
            prev_kv: self.with_previous,
            ..Create::new(Some(range), self.next_revision.get())
        };
        let store = self.store.upgrade().ok_or_else(Error::stopped)?;
        store.register_watch(|handle| LocalWatcher::new(handle.node.hub(), create))
    }

    fn poll_revision(&mut self, context: &mut Context<'_>) -> Poll<Result<Vec<Event>, Error>> {
        loop {
            if let Some(revision) = self.buffered.front().map(Event::revision) {
                let count = self
                    .buffered
                    .partition_point(|event| event.revision() == revision);
                self.next_revision = revision.next();
                return Poll::Ready(Ok(self.buffered.drain(..count).collect()));
            }
            let slot = match &self.slot {
                Some(slot) => slot,
                None => self.slot.insert(self.register()?),
            };
            let mut registration = slot.lock();
            let registration = registration.as_mut().ok_or_else(Error::stopped)?;
            let Poll::Ready(update) = registration.watcher.poll_next(context) else {
                let reason = ready!(registration.stopped.as_mut().poll(context));
                return Poll::Ready(Err(reason.map_or_else(Error::stopped, |reason| {
                    Error::new(ErrorKind::Stopped, reason)
                })));
            };
            match update {
                Ok(WatchUpdate::Events { events, .. }) => self
                    .buffered
                    .extend(events.into_iter().map(Event::from_proto)),
                Ok(WatchUpdate::Progress(_)) => {}
                Ok(WatchUpdate::Compacted(revision)) => {
                    let message =
                        format!("the history before revision {revision} has been compacted");
                    return Poll::Ready(Err(Error::new(ErrorKind::Compacted, message)));
                }
                Ok(WatchUpdate::Ended) | Err(_) => return Poll::Ready(Err(Error::stopped())),
            }
        }
    }
}

impl Stream for Watch {
    type Item = Result<Vec<Event>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_terminated {
            return Poll::Ready(None);
        }
        let item = ready!(self.poll_revision(context));
        if item.is_err() {
            self.is_terminated = true;
            self.slot = None;
        }
        Poll::Ready(Some(item))
    }
}

impl FusedStream for Watch {
    fn is_terminated(&self) -> bool {
        self.is_terminated
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("keys", &self.keys)
            .field("next_revision", &self.next_revision)
            .finish_non_exhaustive()
    }
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The key was created or modified.
    #[non_exhaustive]
    Put {
        /// The new state of the key.
        kv: KeyValue,
        /// The previous state, if the key existed and [`Watch::with_previous`] was set.
        previous: Option<KeyValue>,
    },
    /// The key was deleted.
    #[non_exhaustive]
    Delete {
        /// The key.
        key: Bytes,
        /// The revision of the deletion.
        revision: Revision,
        /// The previous state, if [`Watch::with_previous`] was set.
        previous: Option<KeyValue>,
    },
}

impl Event {
    /// Returns the key that changed.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put { kv, .. } => &kv.key,
            Self::Delete { key, .. } => key,
        }
    }

    /// Returns the revision of the change.
    pub fn revision(&self) -> Revision {
        match self {
            Self::Put { kv, .. } => kv.mod_revision,
            Self::Delete { revision, .. } => *revision,
        }
    }

    fn from_proto(event: mvccpb::Event) -> Self {
        let event_type = event.r#type();
        let kv = KeyValue::from_proto(event.kv.unwrap_or_default());
        let previous = event.prev_kv.map(KeyValue::from_proto);
        match event_type {
            EventType::Put => Self::Put { kv, previous },
            EventType::Delete => Self::Delete {
                key: kv.key,
                revision: kv.mod_revision,
                previous,
            },
        }
    }
}
