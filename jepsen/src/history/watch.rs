//! The record of all watchers and their responses. An event that many watchers received is stored once.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{read_lines, write_lines};
use crate::model::Change;

/// The parameters of a watcher. As in etcd, an empty `end` means one key, and `\0` means all keys from `key` on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WatchSpec {
    pub(crate) key: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) end: String,
    /// The start revision, or 0 for the next revision.
    pub(crate) start: i64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) no_put: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) no_delete: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) previous: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) progress: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) fragment: bool,
}

/// One watcher on one stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watcher {
    pub(crate) stream: usize,
    pub(crate) node: usize,
    #[serde(rename = "asked")]
    pub(crate) spec: WatchSpec,
    /// The index of the watcher that this one resumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resumes: Option<usize>,
    /// Whether it runs until the end of the run, or is resumed by a watcher that does.
    #[serde(rename = "stays", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) persistent: bool,
    /// When its client requested its cancellation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cancelled: Option<u64>,
}

/// The kind of a watch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ResponseKind {
    Created,
    /// The watcher could not be created.
    #[serde(rename = "refused")]
    Rejected,
    Events,
    /// A fragment with events. The rest of the response follows.
    #[serde(rename = "piece")]
    Fragment,
    /// A progress notification.
    Empty,
    /// The watcher was canceled. Holds the compact revision if a compaction caused that, and otherwise 0.
    Cancelled(i64),
}

/// One received response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) stream: usize,
    /// The watcher that it is for, or `None` for all watchers of the stream.
    pub(crate) watcher: Option<usize>,
    pub(crate) time: u64,
    /// The revision in its header.
    pub(crate) revision: i64,
    pub(crate) kind: ResponseKind,
    first: usize,
    count: usize,
}

/// The serialized form of a delivery. It is compact because there are millions of them.
type Line = (usize, Option<usize>, u64, i64, ResponseKind, Vec<u32>);

/// All watchers and responses, in order of arrival.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    pub(crate) watchers: Vec<Watcher>,
    pub(crate) deliveries: Vec<Delivery>,
    /// All distinct events, indexed by event ID.
    pub(crate) events: Vec<Change>,
    /// The event IDs of all deliveries, concatenated.
    event_ids: Vec<u32>,
    numbers: HashMap<Change, u32>,
    streams: usize,
}

const WATCHERS: &str = "watchers.jsonl";
const EVENTS: &str = "events.jsonl";
const DELIVERIES: &str = "watch.jsonl";

impl Record {
    /// Allocates a stream ID.
    pub(crate) fn open(&mut self) -> usize {
        self.streams += 1;
        self.streams - 1
    }

    /// Adds a watcher and returns its index.
    pub(crate) fn watch(&mut self, watcher: Watcher) -> usize {
        self.watchers.push(watcher);
        self.watchers.len() - 1
    }

    /// Adds a response.
    pub(crate) fn add(
        &mut self,
        stream: usize,
        watcher: Option<usize>,
        time: u64,
        revision: i64,
        kind: ResponseKind,
        events: Vec<Change>,
    ) {
        let (first, count) = (self.event_ids.len(), events.len());
        for event in events {
            let next = u32::try_from(self.events.len()).unwrap_or(u32::MAX);
            let number = *self.numbers.entry(event).or_insert_with_key(|event| {
                self.events.push(event.clone());
                next
            });
            self.event_ids.push(number);
        }
        self.deliveries.push(Delivery {
            stream,
            watcher,
            time,
            revision,
            kind,
            first,
            count,
        });
    }

    /// Returns the IDs of the events in a response.
    pub(crate) fn event_ids(&self, delivery: &Delivery) -> &[u32] {
        &self.event_ids[delivery.first..delivery.first + delivery.count]
    }

    /// Returns the last event of a response.
    pub(crate) fn last(&self, delivery: &Delivery) -> Option<&Change> {
        let number = self.event_ids(delivery).last()?;
        self.events.get(*number as usize)
    }

    /// Reconstructs the history from the recorders, taking each revision from the first one that received it.
    pub(crate) fn everything(&self) -> Vec<Change> {
        let mut by_revision: BTreeMap<i64, Vec<Change>> = BTreeMap::new();
        let mut open: HashMap<usize, Vec<Change>> = HashMap::new();
        for delivery in &self.deliveries {
            let Some(number) = delivery.watcher else {
                continue;
            };
            let watcher = &self.watchers[number];
            let is_recorder = watcher.persistent && watcher.spec.is_everything();
            if !is_recorder
                || !matches!(delivery.kind, ResponseKind::Events | ResponseKind::Fragment)
            {
                continue;
            }
            let event_ids = self.event_ids(delivery).iter().map(|&number| Change {
                previous: None,
                ..self.events[number as usize].clone()
            });
            open.entry(number).or_default().extend(event_ids);
            if delivery.kind == ResponseKind::Fragment {
                continue;
            }
            let event_ids = open.remove(&number).unwrap_or_default();
            for changes in event_ids.chunk_by(|a, b| a.revision == b.revision) {
                by_revision
                    .entry(changes[0].revision)
                    .or_insert_with(|| changes.to_vec());
            }
        }
        by_revision.into_values().flatten().collect()
    }

    /// Returns the number of events, counted once per delivery.
    pub(crate) fn count(&self) -> u64 {
        self.event_ids.len() as u64
    }

    pub(crate) fn save(&self, dir: &Path) -> anyhow::Result<()> {
        write_lines(&dir.join(WATCHERS), &self.watchers)?;
        write_lines(&dir.join(EVENTS), &self.events)?;
        let lines = self.deliveries.iter().map(|delivery| -> Line {
            (
                delivery.stream,
                delivery.watcher,
                delivery.time,
                delivery.revision,
                delivery.kind,
                self.event_ids(delivery).to_vec(),
            )
        });
        write_lines(&dir.join(DELIVERIES), lines)
    }

    pub(crate) fn load(dir: &Path) -> anyhow::Result<Record> {
        let mut record = Record {
            watchers: read_lines(&dir.join(WATCHERS))?,
            events: read_lines(&dir.join(EVENTS))?,
            ..Record::default()
        };
        let lines: Vec<Line> = read_lines(&dir.join(DELIVERIES))?;
        for (stream, watcher, time, revision, kind, event_ids) in lines {
            let (first, count) = (record.event_ids.len(), event_ids.len());
            let is_known = |number: &u32| (*number as usize) < record.events.len();
            anyhow::ensure!(
                event_ids.iter().all(is_known),
                "a response refers to an event that is missing"
            );
            record.event_ids.extend(event_ids);
            record.deliveries.push(Delivery {
                stream,
                watcher,
                time,
                revision,
                kind,
                first,
                count,
            });
        }
        Ok(record)
    }
}
