//! Incrementally scans gRPC responses without decoding or buffering them.
//!
//! Every etcd response has its header in field 1. Of the other fields, a run only needs varint values and the length of
//! repeated fields. One scanner therefore serves all RPCs, skipping payloads without allocating. Watch events are only
//! passed to callers that request them, and only copied if they span chunks.

use anyhow::{Result, bail};

use crate::wire::event::Event;
use crate::wire::fields::{Content, Fields, varint};

/// Fields below this number are recorded, and others skipped. `WatchResponse.events` is the highest one needed.
const FIELDS: usize = 12;
/// `WatchResponse.events`.
const EVENTS: usize = 11;
/// `ResponseHeader.revision`.
const REVISION: u64 = 3;
/// A `ResponseHeader` is at most four fields of eleven bytes.
const HEADER_BYTES: usize = 64;

/// What the scanner extracts from one response.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResponseSummary {
    /// `header.revision`.
    pub(crate) revision: i64,
    /// The value of each varint field, by field number.
    pub(crate) numbers: [u64; FIELDS],
    /// The number of occurrences of each length-delimited field, by field number.
    pub(crate) counts: [u32; FIELDS],
}

/// Called for each watch event, with the fields that preceded it in its response.
pub(crate) type OnEvent<'a> =
    &'a mut (dyn FnMut(&ResponseSummary, &Event<'_>) -> Result<()> + Send);

/// The scanner's position within a message.
enum State {
    Tag {
        value: u64,
        shift: u32,
    },
    Number {
        field: usize,
        value: u64,
        shift: u32,
    },
    Length {
        field: usize,
        value: u64,
        shift: u32,
    },
    Skip {
        remaining: u64,
    },
    Header {
        filled: usize,
        length: usize,
        bytes: [u8; HEADER_BYTES],
    },
    Event {
        length: usize,
    },
}

const BETWEEN_FIELDS: State = State::Tag { value: 0, shift: 0 };

/// Scans a sequence of gRPC messages.
pub(crate) struct Scanner {
    prefix: [u8; 5],
    filled: usize,
    remaining: usize,
    state: State,
    response: ResponseSummary,
    /// Buffers an event that spans chunks.
    event: Vec<u8>,
}

impl Scanner {
    /// Creates a scanner that is positioned at a message boundary.
    pub(crate) fn new() -> Scanner {
        Scanner {
            prefix: [0; 5],
            filled: 0,
            remaining: 0,
            state: BETWEEN_FIELDS,
            response: ResponseSummary::default(),
            event: Vec::new(),
        }
    }

    /// Scans the next chunk. Calls `on_event` for each event and `on_message` for each message that it completes.
    pub(crate) fn feed(
        &mut self,
        mut bytes: &[u8],
        mut on_event: Option<OnEvent<'_>>,
        mut on_message: impl FnMut(&ResponseSummary) -> Result<()>,
    ) -> Result<()> {
        while !bytes.is_empty() {
            if self.filled < self.prefix.len() {
                self.prefix[self.filled] = bytes[0];
                self.filled += 1;
                bytes = &bytes[1..];
                if self.filled < self.prefix.len() {
                    continue;
                }
                let [compressed, length @ ..] = self.prefix;
                if compressed != 0 {
                    bail!("a compressed message, although compression was not negotiated");
                }
                self.remaining = usize::try_from(u32::from_be_bytes(length))?;
                self.response = ResponseSummary::default();
            }
            let (body, rest) = bytes.split_at(self.remaining.min(bytes.len()));
            self.scan(body, &mut on_event)?;
            self.remaining -= body.len();
            bytes = rest;
            if self.remaining == 0 {
                if !matches!(self.state, State::Tag { shift: 0, .. }) {
                    bail!("a message ends in the middle of a field");
                }
                self.filled = 0;
                on_message(&self.response)?;
            }
        }
        Ok(())
    }

    /// Returns whether the scanner is at a message boundary.
    pub(crate) fn is_between_messages(&self) -> bool {
        self.filled == 0
    }

    fn scan(&mut self, mut bytes: &[u8], on_event: &mut Option<OnEvent<'_>>) -> Result<()> {
        while let Some((&byte, rest)) = bytes.split_first() {
            match &mut self.state {
                State::Skip { remaining } => {
                    let step = usize::try_from(*remaining)?.min(bytes.len());
                    bytes = &bytes[step..];
                    *remaining -= step as u64;
                    if *remaining == 0 {
                        self.state = BETWEEN_FIELDS;
                    }
                    continue;
                }
                State::Header {
                    filled,
                    length,
                    bytes: header,
                } => {
                    let step = (*length - *filled).min(bytes.len());
                    header[*filled..*filled + step].copy_from_slice(&bytes[..step]);
                    bytes = &bytes[step..];
                    *filled += step;
                    if filled == length {
                        self.response.revision = revision(&header[..*length])?;
                        self.state = BETWEEN_FIELDS;
                    }
                    continue;
                }
                State::Event { length } => {
                    let step = (*length - self.event.len()).min(bytes.len());
                    let (chunk, rest) = bytes.split_at(step);
                    bytes = rest;
                    let whole = if step == *length {
                        chunk
                    } else {
                        self.event.extend_from_slice(chunk);
                        &self.event
                    };
                    if whole.len() == *length {
                        if let Some(on_event) = on_event {
                            on_event(&self.response, &Event::parse(whole)?)?;
                        }
                        self.event.clear();
                        self.state = BETWEEN_FIELDS;
                    }
                    continue;
                }
                State::Tag { value, shift } => {
                    if varint(value, shift, byte)? {
                        let field = usize::try_from(*value >> 3)?;
                        self.state = match *value & 7 {
                            0 => State::Number {
                                field,
                                value: 0,
                                shift: 0,
                            },
                            2 => State::Length {
                                field,
                                value: 0,
                                shift: 0,
                            },
                            kind => bail!(
                                "field {field} has the wire type {kind}, which etcd does not use"
                            ),
                        };
                    }
                }
                State::Number {
                    field,
                    value,
                    shift,
                } => {
                    if varint(value, shift, byte)? {
                        if let Some(number) = self.response.numbers.get_mut(*field) {
                            *number = *value;
                        }
                        self.state = BETWEEN_FIELDS;
                    }
                }
                State::Length {
                    field,
                    value,
                    shift,
                } => {
                    if varint(value, shift, byte)? {
                        if let Some(count) = self.response.counts.get_mut(*field) {
                            *count += 1;
                        }
                        self.state = match (*field, *value) {
                            (_, 0) => BETWEEN_FIELDS,
                            (1, length) if length <= HEADER_BYTES as u64 => State::Header {
                                filled: 0,
                                length: usize::try_from(length)?,
                                bytes: [0; HEADER_BYTES],
                            },
                            (1, length) => bail!("a header of {length} bytes"),
                            (EVENTS, length) if on_event.is_some() => State::Event {
                                length: usize::try_from(length)?,
                            },
                            (_, remaining) => State::Skip { remaining },
                        };
                    }
                }
            }
            bytes = rest;
        }
        Ok(())
    }
}

/// Extracts the revision from an encoded `ResponseHeader`.
fn revision(header: &[u8]) -> Result<i64> {
    let (mut found, mut fields) = (0, Fields::new(header));
    while let Some(field) = fields.next()? {
        if let (REVISION, Content::Number(revision)) = field {
            found = revision.cast_signed();
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::{RangeResponse, ResponseHeader, WatchResponse};
    use holdfast_proto::etcd::mvccpb::{Event, KeyValue};

    use super::{ResponseSummary, Scanner};

    fn framed(message: &impl prost::Message) -> Vec<u8> {
        let body = message.encode_to_vec();
        let mut bytes = vec![0];
        bytes.extend_from_slice(&u32::try_from(body.len()).unwrap().to_be_bytes());
        bytes.extend_from_slice(&body);
        bytes
    }

    fn header() -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: u64::MAX,
            member_id: u64::MAX,
            revision: 1 << 40,
            raft_term: 3,
        })
    }

    fn key_value(size: usize) -> KeyValue {
        KeyValue {
            key: vec![0x0a; 20].into(),
            value: vec![0x12; size].into(),
            mod_revision: 7,
            ..KeyValue::default()
        }
    }

    fn scan(bytes: &[u8], chunk: usize) -> Result<Vec<ResponseSummary>, String> {
        let (mut scanner, mut responses) = (Scanner::new(), Vec::new());
        for chunk in bytes.chunks(chunk) {
            let record = |response: &ResponseSummary| {
                responses.push(*response);
                Ok(())
            };
            scanner
                .feed(chunk, None, record)
                .map_err(|error| error.to_string())?;
        }
        if scanner.is_between_messages() {
            Ok(responses)
        } else {
            Err("cut".to_owned())
        }
    }

    #[test]
    fn scanning_does_not_depend_on_the_chunk_size() {
        let kvs = vec![key_value(300), key_value(0), key_value(5)];
        let range = RangeResponse {
            header: header(),
            kvs,
            more: true,
            count: 900,
        };
        let watch = WatchResponse {
            header: header(),
            watch_id: 5,
            events: vec![
                Event {
                    kv: Some(key_value(256)),
                    ..Event::default()
                };
                27
            ],
            ..WatchResponse::default()
        };
        let bytes = [
            framed(&range),
            framed(&RangeResponse::default()),
            framed(&watch),
        ]
        .concat();
        for chunk in [1, 2, 3, 7, 100, bytes.len()] {
            let responses = scan(&bytes, chunk).unwrap();
            let [range, empty, watch] = responses.as_slice() else {
                panic!("{} responses", responses.len())
            };
            assert_eq!(
                (
                    range.revision,
                    range.counts[2],
                    range.numbers[3],
                    range.numbers[4]
                ),
                (1 << 40, 3, 1, 900)
            );
            assert_eq!((empty.revision, empty.counts[2]), (0, 0));
            assert_eq!((watch.numbers[2], watch.counts[11]), (5, 27));
        }
    }

    #[test]
    fn events_are_reassembled_for_every_chunk_size() {
        let event = |revision| Event {
            kv: Some(KeyValue {
                mod_revision: revision,
                ..key_value(256)
            }),
            ..Event::default()
        };
        let watch = |watch_id, revisions: [i64; 2]| WatchResponse {
            header: header(),
            watch_id,
            events: revisions.map(event).to_vec(),
            ..WatchResponse::default()
        };
        let bytes = [framed(&watch(5, [7, 8])), framed(&watch(6, [8, 9]))].concat();
        for chunk in [1, 2, 3, 7, 100, 300, bytes.len()] {
            let (mut scanner, mut seen, mut messages) = (Scanner::new(), Vec::new(), 0);
            for chunk in bytes.chunks(chunk) {
                let mut record = |response: &ResponseSummary, event: &super::Event<'_>| {
                    seen.push((response.numbers[2], event.revision()?));
                    Ok(())
                };
                let count = |response: &ResponseSummary| {
                    messages += response.counts[11];
                    Ok(())
                };
                scanner.feed(chunk, Some(&mut record), count).unwrap();
            }
            assert_eq!((seen, messages), (vec![(5, 7), (5, 8), (6, 8), (6, 9)], 4));
        }
    }

    #[test]
    fn corrupt_and_truncated_responses_are_errors() {
        assert!(
            scan(&[0, 0, 0, 0, 2, 0x12, 9], 9)
                .unwrap_err()
                .contains("middle of a field")
        );
        assert!(
            scan(&[1, 0, 0, 0, 0], 9)
                .unwrap_err()
                .contains("compressed")
        );
        assert!(
            scan(&[0, 0, 0, 0, 1, 0x0d], 9)
                .unwrap_err()
                .contains("wire type 5")
        );
        assert!(scan(&[0, 0, 0, 0, 3, 0x12], 9).unwrap_err().contains("cut"));
    }
}
