//! A watcher for readers inside the server: they get its events as messages, not as bytes for a socket. The messages share
//! the memory of the store's records.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use holdfast_proto::etcd::mvccpb::Event;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_state::Record;

use super::frame::Unencoded;
use super::hub::{Create, Hub, Request, Stream};
use super::outbox::{End, Item, NoticeKind, Taken};

/// A watcher on a stream of its own.
pub struct Listener {
    stream: Stream,
    items: VecDeque<Item>,
}

/// What a watcher is told.
pub enum Told {
    /// Events, whole revisions in their order.
    Events {
        /// The watcher has now seen everything up to here.
        revision: i64,
        /// The raft term.
        term: u64,
        /// The events.
        events: Vec<Event>,
    },
    /// The watcher has seen everything up to here.
    Progress(i64),
    /// It has ended: history up to here is gone.
    Compacted(i64),
    /// It has ended, or could not be made.
    Ended,
}

impl Listener {
    /// Registers a watcher.
    pub fn new(hub: &Hub, create: Create) -> Self {
        let stream = hub.open();
        stream.request(Request::Create(Create {
            is_inside: true,
            ..create
        }));
        Self {
            stream,
            items: VecDeque::new(),
        }
    }

    /// Asks to be told how far the watcher has seen.
    pub fn ask_progress(&self) {
        self.stream.request(Request::Progress);
    }

    /// Waits for what the watcher is told next. Fails once the hub has ended the stream.
    pub async fn next(&mut self) -> Result<Told, End> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }

    /// The polling form of [`Listener::next`].
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Told, End>> {
        loop {
            while let Some(item) = self.items.pop_front() {
                let told = understand(&item);
                self.stream.sent(&item);
                if let Some(told) = told {
                    return Poll::Ready(Ok(told));
                }
            }
            match self.stream.take(&mut self.items, context.waker()) {
                Taken::Items => {}
                Taken::Nothing => return Poll::Pending,
                Taken::End(end) => return Poll::Ready(Err(end)),
            }
        }
    }
}

fn understand(item: &Item) -> Option<Told> {
    Some(match item {
        Item::Events(events) => Told::Events {
            revision: events.revision,
            term: events.term,
            events: events.payload.records().iter().map(message).collect(),
        },
        Item::Notice(notice) => match notice.kind {
            NoticeKind::Created => return None,
            NoticeKind::Progress => Told::Progress(notice.revision),
            NoticeKind::Compacted(revision) => Told::Compacted(revision),
            NoticeKind::Canceled | NoticeKind::Refused(_) | NoticeKind::Forbidden(_) => Told::Ended,
        },
    })
}

fn message(event: &Unencoded) -> Event {
    let what = if event.is_delete {
        EventType::Delete
    } else {
        EventType::Put
    };
    Event {
        r#type: what as i32,
        kv: Some(event.record.to_key_value()),
        prev_kv: event.previous.as_ref().map(Record::to_key_value),
    }
}
