//! Encodes events as `WatchResponse` bytes, once for all receivers.
//!
//! Field 11 of the response is repeated, so framed events (`0x5a`, length, `Event`) can be concatenated. A response is
//! a short header of its own followed by shared bytes.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use holdfast_state::{Change, ChangeSet, Reader, Record, StoreError, mutant};
use prost::encoding::{encode_varint, encoded_len_varint};
use smallvec::{SmallVec, smallvec};

use super::budget::{Budget, Reservation};
use super::watch_spec::WatchSpec;

/// A response ends at the first revision boundary after this many bytes.
const TARGET_RESPONSE_BYTES: usize = 64 * 1024;
/// A response also ends after this many revisions.
const MAX_RESPONSE_REVISIONS: usize = 1000;
/// Buffers of at least this length are passed to the connection without copying. Shorter ones are cheaper to copy.
pub const SHARED_BYTES: usize = 8 * 1024;
/// The maximum size of a response header, for fragmentation.
const MAX_HEADER_BYTES: usize = 64;

const EVENTS: u8 = 0x5a;
const EVENT_TYPE: [u8; 2] = [0x08, 0x01];
const EVENT_KV: u8 = 0x12;
const EVENT_PREV_KV: u8 = 0x1a;

/// The events of a response: framed bytes, or unencoded records for in-process watchers.
#[derive(Debug)]
pub struct Payload {
    parts: SmallVec<[Bytes; 1]>,
    records: Vec<Unencoded>,
    len: usize,
    events: usize,
    _reservation: Reservation,
}

/// An event as stored.
#[derive(Debug)]
pub(super) struct Unencoded {
    pub(super) record: Record,
    pub(super) previous: Option<Record>,
    pub(super) is_delete: bool,
}

impl Unencoded {
    fn len(&self) -> usize {
        let previous = self.previous.as_ref();
        self.record.encoded().len() + previous.map_or(0, |previous| previous.encoded().len())
    }
}

impl Payload {
    fn from_records(records: Vec<Unencoded>, budget: &Arc<Budget>) -> Self {
        let len = records.iter().map(Unencoded::len).sum();
        Self {
            parts: SmallVec::new(),
            events: records.len(),
            records,
            len,
            _reservation: Reservation::new(budget, len),
        }
    }

    fn new(events: &[Bytes], budget: &Arc<Budget>) -> Self {
        let len = events.iter().map(Bytes::len).sum();
        let mut parts = SmallVec::new();
        for run in events.chunk_by(|a, b| a.len() < SHARED_BYTES && b.len() < SHARED_BYTES) {
            if let [event] = run {
                parts.push(event.clone());
            } else {
                let mut joined = Vec::with_capacity(run.iter().map(Bytes::len).sum());
                run.iter().for_each(|event| joined.extend_from_slice(event));
                parts.push(Bytes::from(joined));
            }
        }
        Self {
            parts,
            records: Vec::new(),
            len,
            events: events.len(),
            _reservation: Reservation::new(budget, len),
        }
    }

    /// Returns the encoded parts, in order.
    pub fn parts(&self) -> &[Bytes] {
        &self.parts
    }

    /// Returns the events for in-process watchers.
    pub(super) fn records(&self) -> &[Unencoded] {
        &self.records
    }

    /// Returns the only part, if there is just one and it is short enough to copy.
    pub fn short(&self) -> Option<&Bytes> {
        match &self.parts[..] {
            [part] if part.len() < SHARED_BYTES => Some(part),
            _ => None,
        }
    }

    /// Returns the length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the length is zero.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of events.
    pub fn events(&self) -> usize {
        self.events
    }
}

/// One response, shared by the watchers of one spec.
pub(super) struct Response {
    /// The revision of the last event.
    pub(super) revision: i64,
    /// The payload, or its fragments.
    pub(super) fragments: SmallVec<[Arc<Payload>; 1]>,
}

impl Response {
    pub(super) fn bytes(&self) -> usize {
        self.fragments.iter().map(|fragment| fragment.len()).sum()
    }
}

/// The changes of consecutive revisions, with their lazily computed encodings.
pub(super) struct Batch<'a> {
    events: Vec<Event<'a>>,
    budget: Arc<Budget>,
}

/// The events of a response under construction, either encoded or as records.
#[derive(Default)]
struct PendingResponse {
    events: Vec<Bytes>,
    records: Vec<Unencoded>,
}

struct Event<'a> {
    revision: i64,
    change: &'a Change,
    plain: Option<Bytes>,
    prev_kv: Option<Bytes>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(sets: &'a [Arc<ChangeSet>], budget: &Arc<Budget>) -> Self {
        let events = sets.iter().flat_map(|set| {
            let event = |change| Event {
                revision: set.revision,
                change,
                plain: None,
                prev_kv: None,
            };
            set.changes.iter().map(event)
        });
        Self {
            events: events.collect(),
            budget: budget.clone(),
        }
    }

    /// Returns the changed keys in order. The position of a key is the index of its event.
    pub(super) fn keys(&self) -> impl Iterator<Item = &'a [u8]> {
        self.events.iter().map(|event| event.change.record.key())
    }

    /// Returns the indexes of the events after `revision`. `indexes` must be sorted.
    pub(super) fn after_revision<'n>(&self, indexes: &'n [usize], revision: i64) -> &'n [usize] {
        let revision = revision + i64::from(mutant::is_enabled("revision-skipped"));
        &indexes[indexes.partition_point(|index| self.events[*index].revision <= revision)..]
    }

    /// Returns whether delivering these events to `spec` requires reading from the store.
    pub(super) fn must_read(&self, indexes: &[usize], spec: &WatchSpec) -> bool {
        let must = |index: &usize| {
            let event = &self.events[*index];
            event.prev_kv.is_none() && needs_prev_kv_read(event.change, event.revision)
        };
        spec.prev_kv && indexes.iter().any(must)
    }

    /// Builds the responses for these events, applying the filters of `spec`.
    pub(super) fn responses(
        &mut self,
        indexes: &[usize],
        spec: &WatchSpec,
        message_bytes: usize,
        reader: &Reader,
    ) -> Result<Vec<Response>, StoreError> {
        let mut responses = Vec::new();
        let mut pending = PendingResponse::default();
        let mut bytes = 0;
        let mut revisions = 0;
        let mut last = 0;
        let budget = self.budget.clone();
        let mut close = |pending: &mut PendingResponse, revision| {
            let fragments = if spec.is_local {
                let records = std::mem::take(&mut pending.records);
                smallvec![Arc::new(Payload::from_records(records, &budget))]
            } else {
                fragments(&pending.events, spec.fragment, message_bytes, &budget)
            };
            responses.push(Response {
                revision,
                fragments,
            });
            pending.events.clear();
        };
        for index in indexes {
            let Event {
                revision, change, ..
            } = self.events[*index];
            let is_filtered = if change.is_delete {
                spec.no_delete
            } else {
                spec.no_put
            };
            if is_filtered {
                continue;
            }
            if revision != last {
                // A response may only end at a revision boundary.
                if bytes >= TARGET_RESPONSE_BYTES || revisions >= MAX_RESPONSE_REVISIONS {
                    close(&mut pending, last);
                    bytes = 0;
                    revisions = 0;
                }
                revisions += 1;
                last = revision;
            }
            if spec.is_local {
                let previous = match spec.prev_kv {
                    true => previous(change, revision, reader)?,
                    false => None,
                };
                let event = Unencoded {
                    record: change.record.clone(),
                    previous,
                    is_delete: change.is_delete,
                };
                bytes += event.len();
                pending.records.push(event);
            } else {
                let event = self.encode(*index, spec.prev_kv, reader)?;
                bytes += event.len();
                pending.events.push(event);
            }
        }
        if !(pending.events.is_empty() && pending.records.is_empty()) {
            close(&mut pending, last);
        }
        Ok(responses)
    }

    fn encode(
        &mut self,
        index: usize,
        prev_kv: bool,
        reader: &Reader,
    ) -> Result<Bytes, StoreError> {
        let event = &mut self.events[index];
        if !prev_kv {
            return Ok(event
                .plain
                .get_or_insert_with(|| encode(event.change, None))
                .clone());
        }
        if let Some(encoded) = &event.prev_kv {
            return Ok(encoded.clone());
        }
        let encoded = match previous(event.change, event.revision, reader)? {
            Some(record) => encode(event.change, Some(&record)),
            None => event
                .plain
                .get_or_insert_with(|| encode(event.change, None))
                .clone(),
        };
        event.prev_kv = Some(encoded.clone());
        Ok(encoded)
    }
}

/// Splits an oversized response at event boundaries, if `fragment` is set.
fn fragments(
    events: &[Bytes],
    fragment: bool,
    message_bytes: usize,
    budget: &Arc<Budget>,
) -> SmallVec<[Arc<Payload>; 1]> {
    let max_len = message_bytes.saturating_sub(MAX_HEADER_BYTES);
    let mut fragments = SmallVec::new();
    let mut start = 0;
    if fragment && events.iter().map(Bytes::len).sum::<usize>() >= max_len {
        let mut bytes = 0;
        for (index, event) in events.iter().enumerate() {
            if index > start && bytes + event.len() >= max_len {
                fragments.push(Arc::new(Payload::new(&events[start..index], budget)));
                start = index;
                bytes = 0;
            }
            bytes += event.len();
        }
    }
    fragments.push(Arc::new(Payload::new(&events[start..], budget)));
    fragments
}

/// Returns whether the key existed before the change.
fn has_previous(change: &Change, revision: i64) -> bool {
    change.is_delete || change.record.create_revision() != revision
}

/// Returns whether the previous value must be read from the store: it was not cached, or the change came from history.
pub(super) fn needs_prev_kv_read(change: &Change, revision: i64) -> bool {
    let previous = change.previous.as_ref();
    has_previous(change, revision) && previous.is_none_or(|previous| previous.record.is_none())
}

/// Returns the previous value, or `None` if the key did not exist or that version is compacted.
fn previous(change: &Change, revision: i64, reader: &Reader) -> Result<Option<Record>, StoreError> {
    if !has_previous(change, revision) {
        return Ok(None);
    }
    if let Some(record) = change
        .previous
        .as_ref()
        .and_then(|previous| previous.record.as_ref())
    {
        return Ok(Some(record.clone()));
    }
    reader.previous(change.record.key(), revision)
}

fn encode(change: &Change, previous: Option<&Record>) -> Bytes {
    let record = change.record.encoded();
    let previous = previous.map(Record::encoded);
    let field = |bytes: &[u8]| 1 + encoded_len_varint(bytes.len() as u64) + bytes.len();
    let type_len = if change.is_delete {
        EVENT_TYPE.len()
    } else {
        0
    };
    let len = type_len + field(record) + previous.map_or(0, field);
    // Allocate exactly, so that the vector converts to `Bytes` without a copy.
    let mut out = Vec::with_capacity(1 + encoded_len_varint(len as u64) + len);
    out.put_u8(EVENTS);
    encode_varint(len as u64, &mut out);
    if change.is_delete {
        out.put_slice(&EVENT_TYPE);
    }
    let mut put = |tag: u8, bytes: &[u8]| {
        out.put_u8(tag);
        encode_varint(bytes.len() as u64, &mut out);
        out.put_slice(bytes);
    };
    put(EVENT_KV, record);
    if let Some(previous) = previous {
        put(EVENT_PREV_KV, previous);
    }
    Bytes::from(out)
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::WatchResponse;
    use holdfast_proto::etcd::mvccpb::Event;
    use holdfast_state::types::record::Fields;
    use prost::Message;

    use super::*;

    fn record(value: &[u8]) -> Record {
        Record::new(&Fields {
            key: b"k",
            create_revision: 2,
            mod_revision: 3,
            version: 2,
            value,
            lease: 0,
        })
    }

    #[test]
    fn a_framed_event_is_field_eleven_of_a_response() {
        let change = Change {
            record: record(b"new"),
            is_delete: false,
            previous: None,
        };
        let framed = encode(&change, Some(&record(b"old")));
        let expected = WatchResponse {
            events: vec![Event {
                r#type: 0,
                kv: Some(record(b"new").to_key_value()),
                prev_kv: Some(record(b"old").to_key_value()),
            }],
            ..WatchResponse::default()
        };
        assert_eq!(framed, expected.encode_to_vec());
        let tombstone = Record::new(&Fields {
            key: b"k",
            mod_revision: 4,
            ..Fields::default()
        });
        let framed = encode(
            &Change {
                record: tombstone.clone(),
                is_delete: true,
                previous: None,
            },
            None,
        );
        let expected = WatchResponse {
            events: vec![Event {
                r#type: 1,
                kv: Some(tombstone.to_key_value()),
                prev_kv: None,
            }],
            ..WatchResponse::default()
        };
        assert_eq!(framed, expected.encode_to_vec());
    }

    #[test]
    fn short_events_are_joined_and_long_events_are_not_copied() {
        let short = Bytes::from(vec![1; 10]);
        let long = Bytes::from(vec![2; SHARED_BYTES]);
        let events = [
            short.clone(),
            short.clone(),
            long.clone(),
            long.clone(),
            short,
        ];
        let payload = Payload::new(&events, &Budget::new(0, 0));
        let lengths: Vec<usize> = payload.parts().iter().map(Bytes::len).collect();
        assert_eq!(lengths, [20, SHARED_BYTES, SHARED_BYTES, 10]);
        assert_eq!(payload.parts()[1].as_ptr(), long.as_ptr());
        assert_eq!(payload.len(), 30 + 2 * SHARED_BYTES);
        assert_eq!(payload.events(), 5);
    }

    #[test]
    fn fragments_stay_below_the_limit_and_hold_every_event() {
        let events: Vec<Bytes> = (0..20).map(|index| Bytes::from(vec![index; 100])).collect();
        let budget = Budget::new(0, 0);
        let whole = fragments(&events, false, 500, &budget);
        assert_eq!(whole.len(), 1);
        let fragments = fragments(&events, true, 500, &budget);
        assert!(fragments.len() > 1);
        assert!(
            fragments
                .iter()
                .all(|fragment| fragment.len() + MAX_HEADER_BYTES < 500)
        );
        let joined: Vec<u8> = fragments
            .iter()
            .flat_map(|fragment| fragment.parts().concat())
            .collect();
        assert_eq!(joined, events.concat());
        let huge = [Bytes::from(vec![1; 1000]), Bytes::from(vec![2; 1000])];
        assert_eq!(super::fragments(&huge, true, 500, &budget).len(), 2);
    }
}
