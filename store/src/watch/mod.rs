//! Watches: delivers to each watcher the changes of its keys from a revision on, exactly once and in order.
//!
//! - [`Hub`] is the entry point: the apply thread publishes change sets, and services open [`Stream`]s.
//! - One worker, [`HubWorker`], owns all watchers. It encodes an event once, however many receive it.
//! - A watcher is a cursor. Synced watchers are at the hub's revision and are indexed by key. Unsynced ones catch up
//!   from the ring of recent revisions, or through [`CatchUpWorker`] from the store's history.
//! - A stream's queue is bounded. When it is full, the watcher keeps its cursor and catches up after the queue has
//!   drained, so a slow reader costs no extra memory and loses no events.
//!
//! Guarantees: events are ordered by revision, with no duplicates and no gaps. The events of one revision are in one
//! response, unless fragmentation was requested. If the cursor is compacted, or the client loses permission to read the
//! keys, the watcher is notified and cancelled.

mod budget;
mod catch_up;
mod core;
mod frame;
mod group;
mod hub;
mod index;
mod local;
mod outbox;
mod ring;
mod watch_spec;
mod watcher;

pub use catch_up::CatchUpWorker;
pub use frame::SHARED_BYTES;
pub use hub::{Create, Hub, HubWorker, Identity, Options, Request, Stream};
pub use local::{LocalWatcher, WatchUpdate};
pub use outbox::{End, Events, Item, Notice, NoticeKind, TakeResult, WatchRejection};
pub use watch_spec::KeyRange;
pub use watch_spec::end_of_prefix;
