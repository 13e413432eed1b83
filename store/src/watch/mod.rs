//! The fan-out of change sets: tells each watcher the changes of its keys from a revision on, each once, in order.
//!
//! - [`Hub`] is the entrance: the apply thread publishes change sets, services open [`Stream`]s.
//! - One worker, [`HubWorker`], owns all watchers. It encodes an event once, however many receive it.
//! - A watcher is a cursor. Live ones are at the hub's revision and are found by key. The others catch up from the ring
//!   of recent revisions, or with [`CatchUpWorker`] from the store's history.
//! - A stream's queue is bounded. What does not fit is not queued: the watcher remembers its cursor instead and
//!   catches up once the queue has drained, so a slow reader costs no memory and loses nothing.
//!
//! Promises to every watcher: events in order of revision, each once, none missing, those of one revision in one
//! response (unless fragments were asked for); if compaction passes the cursor, or the client loses the right to the keys,
//! the watcher is told so and ends.

mod budget;
mod catch_up;
mod core;
mod frame;
mod group;
mod hub;
mod index;
mod interest;
mod listener;
mod outbox;
mod ring;
mod watcher;

pub use catch_up::CatchUpWorker;
pub use frame::{Payload, SHARED_BYTES};
pub use hub::{Create, Hub, HubWorker, Identity, Options, Request, Stats, Stream};
pub use interest::{Interest, KeyRange, end_of_prefix};
pub use listener::{Listener, Told};
pub use outbox::{End, Events, Item, Notice, NoticeKind, Refused, Taken};
