//! Shared helpers of the WAL tests: opening, entries and recording callbacks.

pub(crate) mod model;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_state::fs::WalFs;
use holdfast_state::wal::{Callback, Recovered, Wal, WalError, WalOptions, Worker};
use holdfast_state::{Entry, LogId, Payload};
use parking_lot::Mutex;

pub(crate) fn options(segment_bytes: u64) -> WalOptions {
    WalOptions {
        segment_bytes,
        ..WalOptions::new(0xc1, 0x3e)
    }
}

pub(crate) fn open(
    fs: &(impl WalFs + Clone + 'static),
    options: &WalOptions,
) -> Result<(Wal, Worker, Recovered), WalError> {
    Wal::open(Arc::new(fs.clone()), options.clone())
}

pub(crate) fn id(term: u64, index: u64) -> LogId {
    LogId { term, index }
}

/// Builds an entry whose payload encodes its id.
pub(crate) fn entry(term: u64, index: u64, size: usize) -> Entry {
    let text = format!("{term}/{index} ");
    let bytes: Vec<u8> = text.bytes().cycle().take(size).collect();
    Entry {
        id: id(term, index),
        payload: Payload::Commands(bytes.into()),
    }
}

pub(crate) fn entries(term: u64, range: Range<u64>, size: usize) -> Vec<Entry> {
    range.map(|index| entry(term, index, size)).collect()
}

pub(crate) fn commands(bytes: &'static [u8]) -> Payload {
    Payload::Commands(Bytes::from_static(bytes))
}

/// Records the results of callbacks in order.
#[derive(Clone, Default)]
pub(crate) struct Results(Arc<Mutex<Vec<(usize, bool)>>>);

impl Results {
    pub(crate) fn done(&self, number: usize) -> Callback {
        let results = self.0.clone();
        Box::new(move |result: io::Result<()>| results.lock().push((number, result.is_ok())))
    }

    pub(crate) fn taken(&self) -> Vec<(usize, bool)> {
        std::mem::take(&mut self.0.lock())
    }
}

pub(crate) fn ignored() -> Callback {
    Box::new(|_| {})
}

/// A callback for a write that must succeed.
pub(crate) fn expect_ok() -> Callback {
    Box::new(|result| result.expect("the write succeeds"))
}

/// Reads all available entries.
pub(crate) fn all(wal: &Wal) -> Result<Vec<Entry>, WalError> {
    wal.entries(wal.range(), usize::MAX)
}
