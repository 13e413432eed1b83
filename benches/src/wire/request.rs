//! Request templates that are encoded once. Each call only overwrites the key, value and revision.

use bytes::{Bytes, BytesMut};
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Op;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
};
use prost::Message;
use rand::Rng as _;
use rand::rngs::SmallRng;

use crate::wire::{event, framed};

/// Every key is a prefix and this many decimal digits.
pub(crate) const KEY_DIGITS: usize = 10;

// Placeholders that each call overwrites. These byte patterns occur nowhere else in a template.
const KEY: [u8; KEY_DIGITS] = *b"##########";
const VALUE_BYTE: u8 = 0xa5;
/// Encodes to a five-byte varint. All revisions are padded to five bytes, which protobuf allows, so that the enclosing
/// lengths stay fixed. No run reaches 2^35 revisions.
const REVISION: i64 = 0x5_5aa5_5aa5;
const REVISION_BYTES: usize = 5;

/// An encoded gRPC message, with the offsets of the placeholders that each call fills in.
#[derive(Clone)]
pub(crate) struct Request {
    template: Bytes,
    keys: Vec<usize>,
    values: Vec<(usize, usize)>,
    revisions: Vec<usize>,
    /// Reused as soon as the transport has released the last request.
    buffer: BytesMut,
}

impl Request {
    /// Puts a value of `value_size` random bytes.
    pub(crate) fn put(prefix: &str, value_size: usize) -> Request {
        Request::from_message(&put(prefix, value_size), value_size)
    }

    /// Kubernetes' update: puts the key if it has the expected mod revision, and otherwise gets it.
    pub(crate) fn update(prefix: &str, value_size: usize) -> Request {
        Request::put_if(prefix, value_size, CompareResult::Equal, REVISION)
    }

    /// Like [`Self::update`], but matches any revision, so that clients can share keys. The server cost is the same.
    pub(crate) fn unconditional_update(prefix: &str, value_size: usize) -> Request {
        Request::put_if(prefix, value_size, CompareResult::Greater, -1)
    }

    fn put_if(prefix: &str, value_size: usize, result: CompareResult, revision: i64) -> Request {
        let compare = Compare {
            result: result.into(),
            target: CompareTarget::Mod.into(),
            key: key(prefix),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::ModRevision(revision)),
        };
        let get = RangeRequest {
            key: key(prefix),
            ..RangeRequest::default()
        };
        let txn = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp {
                request: Some(Op::RequestPut(put(prefix, value_size))),
            }],
            failure: vec![RequestOp {
                request: Some(Op::RequestRange(get)),
            }],
        };
        Request::from_message(&txn, value_size)
    }

    /// Gets one key.
    pub(crate) fn get(prefix: &str, serializable: bool) -> Request {
        let get = RangeRequest {
            key: key(prefix),
            serializable,
            ..RangeRequest::default()
        };
        Request::from_message(&get, 0)
    }

    /// Lists all keys of a prefix, or the first `limit` of them if that is not 0.
    pub(crate) fn list(prefix: &str, limit: i64) -> Request {
        let list = RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: prefix_end(prefix),
            limit,
            ..RangeRequest::default()
        };
        Request::from_message(&list, 0)
    }

    /// Lists the next page like Kubernetes: after the last key seen, at the revision of the first page.
    pub(crate) fn next_page(prefix: &str, limit: i64) -> Request {
        let mut start = key(prefix).to_vec();
        start.push(0);
        let list = RangeRequest {
            key: start.into(),
            range_end: prefix_end(prefix),
            limit,
            revision: REVISION,
            ..RangeRequest::default()
        };
        Request::from_message(&list, 0)
    }

    /// Lists up to `limit` keys, from the filled-in key to the key number `end`, exclusive.
    pub(crate) fn page(prefix: &str, end: u64, limit: i64) -> Request {
        let list = RangeRequest {
            key: key(prefix),
            range_end: key_at(prefix, end),
            limit,
            ..RangeRequest::default()
        };
        Request::from_message(&list, 0)
    }

    /// Like [`Self::fill`] for a put, but starts the value with the timestamp `number` for watchers to read.
    pub(crate) fn fill_with_timestamp(
        &mut self,
        key: u64,
        number: u64,
        random: &mut SmallRng,
    ) -> Bytes {
        self.write(key, 0, random);
        for (offset, length) in &self.values {
            event::write_timestamp(&mut self.buffer[*offset..*offset + *length], number);
        }
        self.buffer.split().freeze()
    }

    /// Fills the placeholders with the key number, random value bytes and the revision.
    pub(crate) fn fill(&mut self, key: u64, revision: i64, random: &mut SmallRng) -> Bytes {
        self.write(key, revision, random);
        self.buffer.split().freeze()
    }

    fn write(&mut self, key: u64, revision: i64, random: &mut SmallRng) {
        self.buffer.clear();
        self.buffer.extend_from_slice(&self.template);
        let bytes = &mut self.buffer[..];
        for offset in &self.keys {
            let mut remaining = key;
            for digit in bytes[*offset..*offset + KEY_DIGITS].iter_mut().rev() {
                *digit = b"0123456789"[(remaining % 10) as usize];
                remaining /= 10;
            }
        }
        for (offset, length) in &self.values {
            random.fill(&mut bytes[*offset..*offset + *length]);
        }
        for offset in &self.revisions {
            bytes[*offset..*offset + REVISION_BYTES].copy_from_slice(&five_bytes(revision));
        }
    }

    /// Returns the template unchanged, for requests without placeholders.
    pub(crate) fn fixed(&self) -> Bytes {
        self.template.clone()
    }

    fn from_message(message: &impl Message, value_size: usize) -> Request {
        let template = framed(message);
        let values = if value_size == 0 {
            Vec::new()
        } else {
            offsets(&template, &vec![VALUE_BYTE; value_size])
        };
        Request {
            keys: offsets(&template, &KEY),
            values: values
                .into_iter()
                .map(|offset| (offset, value_size))
                .collect(),
            revisions: offsets(&template, &five_bytes(REVISION)),
            template,
            buffer: BytesMut::new(),
        }
    }
}

fn key(prefix: &str) -> Bytes {
    [prefix.as_bytes(), &KEY].concat().into()
}

/// Returns the key for a key number.
pub(crate) fn key_at(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}{number:0KEY_DIGITS$}").into()
}

/// Builds a watch create request for a key or a range.
pub(crate) fn watch(key: Bytes, range_end: Bytes) -> Bytes {
    let create = WatchCreateRequest {
        key,
        range_end,
        ..WatchCreateRequest::default()
    };
    framed(&WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    })
}

fn put(prefix: &str, value_size: usize) -> PutRequest {
    PutRequest {
        key: key(prefix),
        value: vec![VALUE_BYTE; value_size].into(),
        ..PutRequest::default()
    }
}

/// Returns the `key` and `range_end` that cover a prefix.
pub(crate) fn range_of(prefix: &str) -> (Bytes, Bytes) {
    (
        Bytes::copy_from_slice(prefix.as_bytes()),
        prefix_end(prefix),
    )
}

fn prefix_end(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("prefixes of runs are not empty") += 1;
    end.into()
}

fn five_bytes(revision: i64) -> [u8; REVISION_BYTES] {
    let mut bytes = [0_u8; REVISION_BYTES];
    let mut remaining = revision.cast_unsigned();
    for byte in &mut bytes {
        *byte = (remaining & 0x7f) as u8 | 0x80;
        remaining >>= 7;
    }
    bytes[REVISION_BYTES - 1] &= 0x7f;
    bytes
}

/// Returns the offsets of the non-overlapping occurrences of `pattern`.
fn offsets(bytes: &[u8], pattern: &[u8]) -> Vec<usize> {
    let mut found: Vec<usize> = Vec::new();
    for (offset, window) in bytes.windows(pattern.len()).enumerate() {
        if window == pattern
            && found
                .last()
                .is_none_or(|last| offset >= last + pattern.len())
        {
            found.push(offset);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::compare::TargetUnion;
    use holdfast_proto::etcd::etcdserverpb::request_op::Request as Op;
    use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, TxnRequest};
    use prost::Message as _;
    use rand::SeedableRng as _;
    use rand::rngs::SmallRng;

    use super::{Request, five_bytes, key_at};

    #[test]
    fn an_update_request_has_the_form_that_kubernetes_sends() {
        let mut request = Request::update("/registry/pods/", 1024);
        let mut random = SmallRng::seed_from_u64(1);
        for (number, revision) in [(42, 1), (9_999_999_999, (1 << 35) - 1)] {
            let bytes = request.fill(number, revision, &mut random);
            let txn = TxnRequest::decode(&bytes[5..]).unwrap();
            let key = format!("/registry/pods/{number:010}");
            assert_eq!(txn.compare[0].key, key);
            assert_eq!(
                txn.compare[0].target_union,
                Some(TargetUnion::ModRevision(revision))
            );
            let Some(Op::RequestPut(put)) = &txn.success[0].request else {
                panic!("no put")
            };
            assert_eq!((&put.key[..], put.value.len()), (key.as_bytes(), 1024));
            assert!(put.value.iter().any(|byte| *byte != put.value[0]));
            let Some(Op::RequestRange(get)) = &txn.failure[0].request else {
                panic!("no get")
            };
            assert_eq!(get.key, key);
        }
    }

    #[test]
    fn an_unconditional_update_matches_any_revision_and_a_page_ends_at_its_bound() {
        let random = &mut SmallRng::seed_from_u64(1);
        let bytes = Request::unconditional_update("/a/", 300).fill_with_timestamp(7, 9, random);
        let txn = TxnRequest::decode(&bytes[5..]).unwrap();
        let any_revision = Some(TargetUnion::ModRevision(-1));
        assert_eq!(
            (&txn.compare[0].target_union, &txn.compare[0].key),
            (&any_revision, &key_at("/a/", 7))
        );
        let Some(Op::RequestPut(put)) = &txn.success[0].request else {
            panic!("no put")
        };
        assert_eq!(
            (put.value.len(), &put.value[..8]),
            (300, &9_u64.to_le_bytes()[..])
        );
        let bytes = Request::page("/a/", 20, 5).fill(7, 0, random);
        let page = RangeRequest::decode(&bytes[5..]).unwrap();
        assert_eq!(
            (page.key, page.range_end),
            (key_at("/a/", 7), key_at("/a/", 20))
        );
    }

    #[test]
    fn the_next_page_starts_after_the_last_key_at_the_same_revision() {
        let bytes = Request::next_page("/a/", 500).fill(499, 77, &mut SmallRng::seed_from_u64(1));
        let page = RangeRequest::decode(&bytes[5..]).unwrap();
        assert_eq!(page.key, &b"/a/0000000499\0"[..]);
        assert_eq!(
            (page.range_end, page.limit, page.revision),
            ("/a0".into(), 500, 77)
        );
        let first = RangeRequest::decode(&Request::list("/a/", 500).fixed()[5..]).unwrap();
        assert_eq!(
            (first.key, first.limit, first.revision),
            ("/a/".into(), 500, 0)
        );
    }

    #[test]
    fn a_put_has_the_timestamp_at_the_front_of_its_value() {
        let bytes = Request::put("/a/", 16).fill_with_timestamp(
            5,
            1 << 33,
            &mut SmallRng::seed_from_u64(1),
        );
        let put = PutRequest::decode(&bytes[5..]).unwrap();
        assert_eq!(put.key, "/a/0000000005");
        assert_eq!(put.value[..8], (1_u64 << 33).to_le_bytes());
        assert_ne!(put.value[8..], [super::VALUE_BYTE; 8]);
    }

    #[test]
    fn the_buffer_is_reused_after_the_request_is_dropped() {
        let mut request = Request::put("/a/", 256);
        let mut random = SmallRng::seed_from_u64(1);
        let offset = request.fill(1, 0, &mut random).as_ptr();
        let again = (0..50)
            .filter(|key| request.fill(*key, 0, &mut random).as_ptr() == offset)
            .count();
        assert!(again >= 49, "{again}");
    }

    #[test]
    fn a_revision_always_takes_five_bytes() {
        assert_eq!(five_bytes(1), [0x81, 0x80, 0x80, 0x80, 0]);
    }
}
