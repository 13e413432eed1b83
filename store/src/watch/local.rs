//! In-process watchers. They receive events as messages that share memory with the store's records.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use holdfast_proto::etcd::mvccpb::Event;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_state::Record;

use super::frame::Unencoded;
use super::hub::{Create, Hub, Request, Stream};
use super::outbox::{End, Item, NoticeKind, TakeResult};

/// An in-process watcher with its own stream.
pub struct LocalWatcher {
    stream: Stream,
    items: VecDeque<Item>,
}

/// An update for an in-process watcher.
pub enum WatchUpdate {
    /// The events of one or more complete revisions, in order.
    Events {
        /// The watcher has now received all events up to this revision.
        revision: i64,
        /// The Raft term.
        term: u64,
        /// The events.
        events: Vec<Event>,
    },
    /// The watcher has received all events up to this revision.
    Progress(i64),
    /// The watcher was cancelled because history is compacted up to this revision.
    Compacted(i64),
    /// The watcher was cancelled or rejected.
    Ended,
}

impl LocalWatcher {
    /// Registers a watcher.
    pub fn new(hub: &Hub, create: Create) -> Self {
        let stream = hub.open();
        stream.request(Request::Create(Create {
            is_local: true,
            ..create
        }));
        Self {
            stream,
            items: VecDeque::new(),
        }
    }

    /// Requests a progress notification.
    pub fn request_progress(&self) {
        self.stream.request(Request::Progress);
    }

    /// Waits for the next update. Fails once the hub has ended the stream.
    pub async fn next(&mut self) -> Result<WatchUpdate, End> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }

    /// The polling form of [`LocalWatcher::next`].
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchUpdate, End>> {
        loop {
            while let Some(item) = self.items.pop_front() {
                let update = to_update(&item);
                self.stream.sent(&item);
                if let Some(update) = update {
                    return Poll::Ready(Ok(update));
                }
            }
            match self.stream.take(&mut self.items, context.waker()) {
                TakeResult::Items => {}
                TakeResult::Nothing => return Poll::Pending,
                TakeResult::End(end) => return Poll::Ready(Err(end)),
            }
        }
    }
}

fn to_update(item: &Item) -> Option<WatchUpdate> {
    Some(match item {
        Item::Events(events) => WatchUpdate::Events {
            revision: events.revision,
            term: events.term,
            events: events.payload.records().iter().map(to_event).collect(),
        },
        Item::Notice(notice) => match notice.kind {
            NoticeKind::Created => return None,
            NoticeKind::Progress => WatchUpdate::Progress(notice.revision),
            NoticeKind::Compacted(revision) => WatchUpdate::Compacted(revision),
            NoticeKind::Canceled | NoticeKind::Rejected(_) | NoticeKind::Forbidden(_) => {
                WatchUpdate::Ended
            }
        },
    })
}

fn to_event(event: &Unencoded) -> Event {
    let event_type = if event.is_delete {
        EventType::Delete
    } else {
        EventType::Put
    };
    Event {
        r#type: event_type as i32,
        kv: Some(event.record.to_key_value()),
        prev_kv: event.previous.as_ref().map(Record::to_key_value),
    }
}
