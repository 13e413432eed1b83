//! A storage read error ends all watches and is reported to the operator.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_proto::etcd::etcdserverpb::WatchCreateRequest;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::engine::{Batch, StateEngine, Visitor};
use holdfast_state::schema::ColumnFamily;
use holdfast_state::{ChangeSet, StoreError};
use holdfast_store::watch::Options;
use parking_lot::Mutex;

use super::harness::{Client, Harness};

/// An engine whose reads can be made to fail.
#[derive(Default)]
struct FailingEngine {
    engine: MemoryEngine,
    fails: AtomicBool,
}

impl FailingEngine {
    fn check(&self) -> Result<(), StoreError> {
        if !self.fails.load(Ordering::SeqCst) {
            return Ok(());
        }
        Err(StoreError::Engine {
            operation: "read",
            source: "bad block".into(),
        })
    }
}

impl StateEngine for FailingEngine {
    fn get(
        &self,
        family: ColumnFamily,
        key: &[u8],
        found: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, StoreError> {
        self.check()?;
        self.engine.get(family, key, found)
    }

    fn scan(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.check()?;
        self.engine.scan(family, from, to, visit)
    }

    fn write(&self, batch: &Batch) -> Result<(), StoreError> {
        self.engine.write(batch)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.engine.flush()
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.engine.durable_meta(key)
    }

    fn set_gc_horizon(&self, revision: i64) {
        self.engine.set_gc_horizon(revision);
    }

    fn compact_all(&self) -> Result<(), StoreError> {
        self.engine.compact_all()
    }

    fn size(&self) -> u64 {
        self.engine.size()
    }

    fn size_in_use(&self) -> u64 {
        self.engine.size_in_use()
    }

    fn gauges(&self) -> Vec<(&'static str, u64)> {
        self.engine.gauges()
    }
}

/// Collects the errors that the hub reports.
#[derive(Clone, Default)]
struct ErrorLog(Arc<Mutex<Vec<String>>>);

impl ErrorLog {
    fn subscribe(&self, harness: &Harness) {
        let reported = self.0.clone();
        harness
            .hub
            .on_error(move |reason| reported.lock().push(reason));
    }
}

#[test]
fn a_read_error_in_the_history_ends_all_streams_and_is_reported_once() {
    let engine = Arc::new(FailingEngine::default());
    // Disable the ring buffer, so that history is read from the engine.
    let options = Options {
        ring_bytes: 0,
        ..Options::default()
    };
    let mut harness = Harness::with_engine(engine.clone(), options);
    harness.write(vec![vec![(b"a".to_vec(), Some(b"1".to_vec()))]]);
    let sets: Vec<Arc<ChangeSet>> = std::mem::take(&mut harness.unpublished);
    let mut live = Client::new(&harness);
    assert!(live.exchange(&mut harness).is_empty());
    harness.hub.publish(sets);
    let (early, late) = (ErrorLog::default(), ErrorLog::default());
    early.subscribe(&harness);

    engine.fails.store(true, Ordering::SeqCst);
    let mut behind = Client::new(&harness);
    behind.create(WatchCreateRequest {
        key: "a".into(),
        start_revision: 1,
        ..WatchCreateRequest::default()
    });
    let responses = behind.exchange(&mut harness);
    assert!(responses.iter().all(|response| response.events.is_empty()));
    live.exchange(&mut harness);

    let ended = (
        "13".to_owned(),
        "holdfast: the store could not be read".to_owned(),
    );
    for client in [&behind, &live] {
        assert_eq!(client.trailers.as_ref(), Some(&ended));
    }
    let reason = early.0.lock().clone();
    let [reported] = &reason[..] else {
        panic!("{reason:?}")
    };
    let prefix = "watches ended, because the store's history cannot be read: the state engine failed to read; ";
    assert!(reported.starts_with(prefix), "{reported}");
    assert!(reported.ends_with(": bad block"), "{reported}");
    late.subscribe(&harness);
    assert_eq!(
        *late.0.lock(),
        reason,
        "a late subscriber should be notified too"
    );
    let mut after = Client::new(&harness);
    after.exchange(&mut harness);
    assert!(after.trailers.is_some(), "a new stream does not hang");
}
