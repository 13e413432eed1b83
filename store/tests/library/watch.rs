//! Watches.

use futures_util::StreamExt as _;
use holdfast_store::{ErrorKind, Event, Keys, Op, Revision};

use crate::{in_memory, kind};

#[tokio::test]
async fn a_watch_yields_one_revision_at_a_time_from_the_time_of_the_call() {
    let store = in_memory().await;
    store.put("config/old", "").await.unwrap();
    let mut changes = store.watch(Keys::prefix("config/")).with_previous();
    let txn = store
        .txn()
        .then(Op::put("config/a", "1"))
        .then(Op::put("config/b", "2"));
    let revision = txn.await.unwrap().revision;
    store.put("other", "").await.unwrap();
    store.delete("config/a").await.unwrap();

    let events = changes.next().await.unwrap().unwrap();
    let seen: Vec<_> = events
        .iter()
        .map(|event| (&event.key()[..], event.revision()))
        .collect();
    assert_eq!(
        seen,
        [(&b"config/a"[..], revision), (b"config/b", revision)]
    );
    let events = changes.next().await.unwrap().unwrap();
    assert!(matches!(&events[..], [Event::Delete { previous: Some(kv), .. }] if kv.value == "1"));
}

#[tokio::test]
async fn a_watch_replays_history_until_it_is_compacted() {
    let store = in_memory().await;
    let first = store.put("a", "1").await.unwrap();
    let second = store.put("a", "2").await.unwrap();
    let replayed = store.watch("a").starting_at(Revision::FIRST).take(2);
    let revisions: Vec<_> = replayed
        .map(|events| events.unwrap()[0].revision())
        .collect()
        .await;
    assert_eq!(revisions, [first, second]);

    store.compact(second).await.unwrap();
    let mut changes = store.watch("a").starting_at(first);
    assert_eq!(kind(changes.next().await.unwrap()), ErrorKind::Compacted);
    assert!(changes.next().await.is_none());
}

#[tokio::test]
async fn a_watch_of_an_empty_range_is_rejected() {
    let store = in_memory().await;
    for keys in [Keys::one(""), Keys::between("b", "a")] {
        assert_eq!(
            kind(store.watch(keys).next().await.unwrap()),
            ErrorKind::InvalidArgument
        );
    }
}

#[tokio::test]
async fn shutdown_ends_a_waiting_watch() {
    let store = in_memory().await;
    let mut changes = store.watch("a");
    store.put("a", "1").await.unwrap();
    changes.next().await.unwrap().unwrap();
    let waiting = tokio::spawn(async move { changes.next().await });
    store.shutdown().await;
    assert_eq!(kind(waiting.await.unwrap().unwrap()), ErrorKind::Stopped);
}
