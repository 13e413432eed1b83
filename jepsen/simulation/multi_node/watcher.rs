//! The watch workload: a watcher on each member that resumes after every restart, and a roaming watcher that resumes on
//! other members. Neither may miss an event.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::WatchResponse;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use holdfast_store::Store;
use holdfast_store::watch::{
    Create, Events, Item, KeyRange, NoticeKind, Request, Stream, TakeResult,
};
use openraft_rt::AsyncRuntime;
use prost::Message;
use rand::RngExt;

use crate::checker::{Change, Version, Violation};
use crate::node::clients::Shared;
use crate::runtime::Simulation;

/// Watches all keys after the cursor until the member's incarnation ends.
pub(super) async fn watch(node: Store, shared: Arc<Shared>, cursor: Arc<AtomicI64>) {
    if let Err(violation) = follow(&node, &shared, &cursor, || true).await {
        shared.fail(violation);
    }
}

/// The range of delays before a member takes over the roaming watcher.
const ROAM_INTERVAL_MS: std::ops::Range<u64> = 20..2_000;

/// A watcher that moves between members.
#[derive(Debug)]
pub(super) struct RoamingWatcher {
    /// The last revision that it received.
    pub(super) cursor: AtomicI64,
    /// The number of moves. A change signals the previous member to stop watching.
    moves: AtomicU64,
}

impl RoamingWatcher {
    pub(super) fn new() -> RoamingWatcher {
        RoamingWatcher {
            cursor: AtomicI64::new(1),
            moves: AtomicU64::new(0),
        }
    }
}

/// Repeatedly moves the roaming watcher to this member until its incarnation ends. All members do so independently.
pub(super) async fn roam(node: Store, shared: Arc<Shared>, roaming_watcher: Arc<RoamingWatcher>) {
    let mut rng = Simulation::thread_rng();
    loop {
        Simulation::sleep(Duration::from_millis(rng.random_range(ROAM_INTERVAL_MS))).await;
        let moves = roaming_watcher.moves.fetch_add(1, Ordering::Relaxed) + 1;
        let is_here = || roaming_watcher.moves.load(Ordering::Relaxed) == moves;
        match follow(&node, &shared, &roaming_watcher.cursor, is_here).await {
            Ok(Exit::Moved) => {}
            Ok(Exit::Ended) => return,
            Err(violation) => {
                shared.fail(violation);
                return;
            }
        }
    }
}

/// Why a watcher stopped on a member.
enum Exit {
    /// The watch hub shut down.
    Ended,
    /// It moved to another member.
    Moved,
}

fn create(stream: &Stream, cursor: &AtomicI64) {
    let start = cursor.load(Ordering::Relaxed) + 1;
    let create = Create::new(KeyRange::new(b"\0", b"\0"), start);
    stream.request(Request::Create(create));
}

async fn follow(
    node: &Store,
    shared: &Shared,
    cursor: &AtomicI64,
    is_here: impl Fn() -> bool,
) -> Result<Exit, Violation> {
    let mut rng = Simulation::thread_rng();
    let mut stream = node.hub().open();
    create(&stream, cursor);
    let mut items = VecDeque::new();
    loop {
        let taken = poll_fn(|context| match stream.take(&mut items, context.waker()) {
            TakeResult::Nothing => Poll::Pending,
            taken => Poll::Ready(taken),
        });
        if let TakeResult::End(_) = taken.await {
            return Ok(Exit::Ended);
        }
        // Simulate a slow consumer.
        if rng.random_ratio(1, 20) {
            Simulation::sleep(Duration::from_millis(rng.random_range(0..50))).await;
        }
        if !is_here() {
            return Ok(Exit::Moved);
        }
        // Simulate a broken connection, which loses the responses in flight.
        if rng.random_ratio(1, 100) {
            items.clear();
            stream = node.hub().open();
            create(&stream, cursor);
        }
        for item in items.drain(..) {
            match &item {
                Item::Events(events) => check_events(events, shared, cursor)?,
                Item::Notice(notice) => match notice.kind {
                    NoticeKind::Created | NoticeKind::Progress => {}
                    NoticeKind::Compacted(compacted) => {
                        let seen = cursor.fetch_max(compacted, Ordering::Relaxed);
                        if compacted <= seen {
                            return Err(Violation(format!(
                                "a watcher that had seen {seen} was canceled by a compaction at {compacted}"
                            )));
                        }
                        create(&stream, cursor);
                    }
                    NoticeKind::Rejected(_) | NoticeKind::Canceled | NoticeKind::Forbidden(_) => {
                        return Err(Violation(format!("a watcher received {notice:?}")));
                    }
                },
            }
            stream.sent(&item);
        }
    }
}

/// Passes a watcher's events to the checker, and checks that no revision is skipped or repeated.
fn check_events(events: &Events, shared: &Shared, cursor: &AtomicI64) -> Result<(), Violation> {
    let framed = events.payload.parts().concat();
    let response = WatchResponse::decode(&framed[..]).map_err(|error| {
        Violation(format!(
            "a watcher got a response that cannot be decoded: {error}"
        ))
    })?;
    let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
    for set in response.events.chunk_by(|a, b| revision(a) == revision(b)) {
        let revision = revision(&set[0]);
        let seen = cursor.load(Ordering::Relaxed);
        if revision != seen + 1 {
            return Err(Violation(format!(
                "a watcher received revision {revision} after {seen}"
            )));
        }
        let mut changes: Vec<Change> = set.iter().filter_map(change).collect();
        changes.sort_by(|a, b| a.key.cmp(&b.key));
        shared.checker.lock().observe(revision, changes)?;
        cursor.store(revision, Ordering::Relaxed);
    }
    Ok(())
}

fn change(event: &Event) -> Option<Change> {
    let KeyValue {
        key,
        create_revision,
        mod_revision,
        version,
        value,
        ..
    } = event.kv.clone()?;
    let found = Version {
        value,
        create_revision,
        mod_revision,
        version,
    };
    Some(Change {
        key,
        version: (event.r#type() == EventType::Put).then_some(found),
    })
}
