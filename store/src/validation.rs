//! Stateless request validation, with the rules that etcd checks before proposing.

use std::collections::{BTreeMap, HashSet};
use std::ops::Bound;

use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use holdfast_state::lease::MAX_TTL;
use prost::encoding::encoded_len_varint;

/// Why a request is invalid regardless of the state of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRequest {
    /// The key is empty.
    #[error("the key is empty")]
    EmptyKey,
    /// The sort order or sort target is invalid.
    #[error("the sort order or sort target is invalid")]
    InvalidSortOption,
    /// A streamed range can only be sorted by key.
    #[error("a streamed range can only be sorted by key")]
    StreamSort,
    /// A streamed range cannot be filtered by revision.
    #[error("a streamed range cannot be filtered by revision")]
    StreamFilter,
    /// A value is provided together with `ignore_value`.
    #[error("a value is provided together with ignore_value")]
    ValueProvided,
    /// A lease is provided together with `ignore_lease`.
    #[error("a lease is provided together with ignore_lease")]
    LeaseProvided,
    /// The request is too large.
    #[error("the request is too large")]
    TooLarge,
    /// The transaction has too many operations or is nested too deeply.
    #[error("the transaction has too many operations or is nested too deeply")]
    TooManyOps,
    /// The transaction contains an empty operation.
    #[error("the transaction contains an empty operation")]
    EmptyOp,
    /// The transaction writes a key more than once.
    #[error("the transaction writes a key more than once")]
    DuplicateKey,
    /// The transaction would read this many keys, which is more than [`MAX_TXN_KEYS`].
    #[error("the transaction reads {0} keys, but only {MAX_TXN_KEYS} are allowed")]
    TooManyKeys(u64),
    /// The TTL of a lease is too large.
    #[error("the TTL of a lease must not exceed {MAX_TTL} seconds")]
    TtlTooLarge,
}

/// The maximum number of keys that a transaction may scan. That takes about a second, during which no other write is
/// applied.
pub const MAX_TXN_KEYS: u64 = 10_000_000;

/// Checks a range, alone or within a transaction.
pub fn range(request: &RangeRequest) -> Result<(), InvalidRequest> {
    if request.key.is_empty() {
        return Err(InvalidRequest::EmptyKey);
    }
    sort_order(request)?;
    Ok(())
}

/// Checks a streamed range. Only key order is allowed, whether explicit or implicit. As in etcd, a sort target without
/// an order is accepted.
pub(crate) fn range_stream(request: &RangeRequest) -> Result<(), InvalidRequest> {
    if request.key.is_empty() {
        return Err(InvalidRequest::EmptyKey);
    }
    let is_by_key = match sort_order(request)? {
        SortOrder::None => true,
        SortOrder::Ascend => request.sort_target() == SortTarget::Key,
        SortOrder::Descend => false,
    };
    if !is_by_key {
        return Err(InvalidRequest::StreamSort);
    }
    let bounds = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if bounds.iter().any(|&bound| bound != 0) {
        Err(InvalidRequest::StreamFilter)
    } else {
        Ok(())
    }
}

/// Returns the requested sort order, if both order and target are valid.
fn sort_order(request: &RangeRequest) -> Result<SortOrder, InvalidRequest> {
    SortTarget::try_from(request.sort_target).map_err(|_| InvalidRequest::InvalidSortOption)?;
    SortOrder::try_from(request.sort_order).map_err(|_| InvalidRequest::InvalidSortOption)
}

/// Checks a put.
pub fn put(request: &PutRequest) -> Result<(), InvalidRequest> {
    if request.key.is_empty() {
        return Err(InvalidRequest::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(InvalidRequest::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(InvalidRequest::LeaseProvided);
    }
    Ok(())
}

/// Checks a range delete.
pub fn delete_range(request: &DeleteRangeRequest) -> Result<(), InvalidRequest> {
    if request.key.is_empty() {
        Err(InvalidRequest::EmptyKey)
    } else {
        Ok(())
    }
}

/// Checks the exact size that a write would have in etcd's log: a one-byte tag, the length and the request, then a
/// two-byte tag and a header with the request ID. That ID starts with the low bits of the member ID.
pub(crate) fn size(request: usize, member_id: u64, limit: usize) -> Result<(), InvalidRequest> {
    let id = member_id << 48 | 1 << 47;
    let header = 1 + encoded_len_varint(id);
    let logged = 1 + encoded_len_varint(request as u64) + request + 2 + 1 + header;
    if logged > limit {
        Err(InvalidRequest::TooLarge)
    } else {
        Ok(())
    }
}

/// Checks a transaction: its size, each operation, and that no path writes a key twice.
pub fn txn(request: &TxnRequest, max_ops: usize) -> Result<(), InvalidRequest> {
    operations(request, max_ops, MAX_DEPTH, &mut { MAX_WORK })?;
    writes(&request.success)?;
    writes(&request.failure)?;
    Ok(())
}

/// Returns whether all operations of a transaction are ranges, so that it need not be proposed.
pub fn is_read_only(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// Returns whether all ranges of a read-only transaction are serializable. This is true if there are none.
pub(crate) fn is_serializable(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable))
}

/// The maximum nesting depth of transactions. The decoder allows 100 levels of messages, each transaction takes two,
/// and the log adds two more. Every logged entry must remain decodable on every member.
const MAX_DEPTH: usize = 32;

/// Like [`txn`], but allows any number of operations, and several writes of one key.
pub(crate) fn relaxed_txn(request: &TxnRequest) -> Result<(), InvalidRequest> {
    operations(request, usize::MAX, MAX_DEPTH, &mut { MAX_WORK })
}

/// The maximum number of operations in a transaction, weighted by nesting depth. The encoder visits an operation once
/// per level, on the thread that all writes share.
const MAX_WORK: usize = 500_000;

/// Checks all operations. A nested transaction may use only what the outer one leaves of `max_ops`, which bounds
/// nesting.
fn operations(
    request: &TxnRequest,
    max_ops: usize,
    depth: usize,
    work: &mut usize,
) -> Result<(), InvalidRequest> {
    let Some(deeper) = depth.checked_sub(1) else {
        return Err(InvalidRequest::TooManyOps);
    };
    let count = request.success.len() + request.failure.len();
    *work = work
        .checked_sub(count * (MAX_DEPTH - deeper))
        .ok_or(InvalidRequest::TooManyOps)?;
    let longest = request
        .compare
        .len()
        .max(request.success.len())
        .max(request.failure.len());
    let Some(remaining) = max_ops.checked_sub(longest) else {
        return Err(InvalidRequest::TooManyOps);
    };
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(InvalidRequest::EmptyKey);
    }
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Request::RequestRange(request)) => range(request)?,
            Some(Request::RequestPut(request)) => put(request)?,
            Some(Request::RequestDeleteRange(request)) => delete_range(request)?,
            Some(Request::RequestTxn(request)) => operations(request, remaining, deeper, work)?,
            None => return Err(InvalidRequest::EmptyOp),
        }
    }
    Ok(())
}

/// What one branch may write.
#[derive(Default)]
struct Writes<'a> {
    puts: HashSet<&'a [u8]>,
    deletes: Deletes<'a>,
}

/// Deleted keys: single keys, and disjoint half-open intervals by their start. Binary search keeps the check of a
/// hostile transaction from taking quadratic time.
#[derive(Default)]
struct Deletes<'a> {
    keys: HashSet<&'a [u8]>,
    ranges: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> Deletes<'a> {
    /// As in etcd, an end of one zero byte does not mean "to the last key" here, so such a delete covers nothing.
    fn add(&mut self, request: &'a DeleteRangeRequest) {
        if request.range_end.is_empty() {
            self.keys.insert(&request.key);
        } else {
            self.add_range(&request.key, &request.range_end);
        }
    }

    fn add_range(&mut self, mut start: &'a [u8], mut end: &'a [u8]) {
        if end <= start {
            return;
        }
        while let Some((&known_start, &known_end)) = self.ranges.range(..=end).next_back() {
            if known_end < start {
                break;
            }
            self.ranges.remove(known_start);
            start = start.min(known_start);
            end = end.max(known_end);
        }
        self.ranges.insert(start, end);
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn covers(&self, key: &[u8]) -> bool {
        if self.keys.contains(key) {
            return true;
        }
        let up_to_key = (Bound::Unbounded, Bound::Included(key));
        self.ranges
            .range::<[u8], _>(up_to_key)
            .next_back()
            .is_some_and(|(_, &end)| key < end)
    }

    fn len(&self) -> usize {
        self.keys.len() + self.ranges.len()
    }

    /// Merges the smaller set into the larger. Otherwise every nesting level would move everything again.
    fn append(&mut self, mut other: Self) {
        if other.len() > self.len() {
            std::mem::swap(self, &mut other);
        }
        self.keys.extend(other.keys);
        for (start, end) in other.ranges {
            self.add_range(start, end);
        }
    }
}

/// Merges two sets by moving the smaller one, as in [`Deletes::append`].
fn merge<'a>(into: &mut HashSet<&'a [u8]>, mut other: HashSet<&'a [u8]>) {
    if other.len() > into.len() {
        std::mem::swap(into, &mut other);
    }
    into.extend(other);
}

/// Collects the writes of one branch, nested ones included. A key may be put once on every path and must not be
/// deleted on it as well; the two branches of one transaction are never on the same path.
fn writes(ops: &[RequestOp]) -> Result<Writes<'_>, InvalidRequest> {
    let mut writes = Writes::default();
    // The usual transaction has one write in a branch: nothing can collide.
    if let [op] = ops
        && !matches!(op.request, Some(Request::RequestTxn(_)))
    {
        match &op.request {
            Some(Request::RequestPut(put)) => {
                writes.puts.insert(&put.key);
            }
            Some(Request::RequestDeleteRange(delete)) => writes.deletes.add(delete),
            _ => {}
        }
        return Ok(writes);
    }
    for op in ops {
        if let Some(Request::RequestDeleteRange(delete)) = &op.request {
            writes.deletes.add(delete);
        }
    }
    for op in ops {
        if let Some(Request::RequestTxn(nested)) = &op.request {
            let success = self::writes(&nested.success)?;
            let failure = self::writes(&nested.failure)?;
            let mut nested = success.puts;
            merge(&mut nested, failure.puts);
            let has_deletes = !writes.deletes.is_empty();
            if !writes.puts.is_disjoint(&nested)
                || (has_deletes && nested.iter().any(|key| writes.deletes.covers(key)))
            {
                return Err(InvalidRequest::DuplicateKey);
            }
            merge(&mut writes.puts, nested);
            writes.deletes.append(success.deletes);
            writes.deletes.append(failure.deletes);
        }
    }
    for op in ops {
        if let Some(Request::RequestPut(put)) = &op.request
            && (writes.deletes.covers(&put.key) || !writes.puts.insert(&put.key))
        {
            return Err(InvalidRequest::DuplicateKey);
        }
    }
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use holdfast_proto::etcd::etcdserverpb::Compare;

    use super::*;

    fn put_of(key: &'static str) -> RequestOp {
        let request = PutRequest {
            key: Bytes::from(key),
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestPut(request)),
        }
    }

    fn delete_of(key: &'static str, range_end: &'static str) -> RequestOp {
        let request = DeleteRangeRequest {
            key: Bytes::from(key),
            range_end: Bytes::from(range_end),
            prev_kv: false,
        };
        RequestOp {
            request: Some(Request::RequestDeleteRange(request)),
        }
    }

    fn range_of(key: &'static str) -> RequestOp {
        let request = RangeRequest {
            key: Bytes::from(key),
            ..Default::default()
        };
        RequestOp {
            request: Some(Request::RequestRange(request)),
        }
    }

    fn nested(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
        RequestOp {
            request: Some(Request::RequestTxn(TxnRequest {
                compare: vec![],
                success,
                failure,
            })),
        }
    }

    fn check(success: Vec<RequestOp>) -> Result<(), InvalidRequest> {
        txn(
            &TxnRequest {
                compare: vec![],
                success,
                failure: vec![],
            },
            128,
        )
    }

    #[test]
    fn empty_keys_are_rejected_everywhere() {
        assert_eq!(
            range(&RangeRequest::default()),
            Err(InvalidRequest::EmptyKey)
        );
        assert_eq!(
            range_stream(&RangeRequest::default()),
            Err(InvalidRequest::EmptyKey)
        );
        assert_eq!(put(&PutRequest::default()), Err(InvalidRequest::EmptyKey));
        assert_eq!(
            delete_range(&DeleteRangeRequest::default()),
            Err(InvalidRequest::EmptyKey)
        );
        for op in [put_of(""), delete_of("", "z"), range_of("")] {
            assert_eq!(
                check(vec![nested(vec![], vec![op])]),
                Err(InvalidRequest::EmptyKey)
            );
        }
        let compare = TxnRequest {
            compare: vec![Compare::default()],
            ..Default::default()
        };
        assert_eq!(txn(&compare, 128), Err(InvalidRequest::EmptyKey));
    }

    #[test]
    fn unknown_enum_values_are_an_invalid_sort_option() {
        let key = Bytes::from("a");
        for request in [
            RangeRequest {
                key: key.clone(),
                sort_order: 3,
                ..Default::default()
            },
            RangeRequest {
                key: key.clone(),
                sort_target: 5,
                ..Default::default()
            },
            RangeRequest {
                key,
                sort_target: -1,
                ..Default::default()
            },
        ] {
            assert_eq!(range(&request), Err(InvalidRequest::InvalidSortOption));
            assert_eq!(
                range_stream(&request),
                Err(InvalidRequest::InvalidSortOption)
            );
        }
    }

    #[test]
    fn a_range_stream_accepts_only_key_order_and_no_filter() {
        let key = Bytes::from("a");
        let target = RangeRequest {
            key: key.clone(),
            sort_target: 4,
            ..Default::default()
        };
        assert_eq!(range_stream(&target), Ok(()));
        for (sort_order, sort_target, expected) in [
            (1, 0, Ok(())),
            (1, 1, Err(InvalidRequest::StreamSort)),
            (2, 0, Err(InvalidRequest::StreamSort)),
        ] {
            let order = RangeRequest {
                key: key.clone(),
                sort_order,
                sort_target,
                ..Default::default()
            };
            assert_eq!(range_stream(&order), expected);
        }
        let filter = RangeRequest {
            key,
            min_create_revision: 1,
            ..Default::default()
        };
        assert_eq!(range_stream(&filter), Err(InvalidRequest::StreamFilter));
    }

    #[test]
    fn a_put_must_not_have_a_value_or_lease_that_it_ignores() {
        let key = Bytes::from("a");
        let value = PutRequest {
            key: key.clone(),
            value: "v".into(),
            ignore_value: true,
            ..Default::default()
        };
        assert_eq!(put(&value), Err(InvalidRequest::ValueProvided));
        let lease = PutRequest {
            key,
            lease: 1,
            ignore_lease: true,
            ..Default::default()
        };
        assert_eq!(put(&lease), Err(InvalidRequest::LeaseProvided));
    }

    #[test]
    fn an_empty_operation_is_a_missing_key() {
        assert_eq!(
            check(vec![RequestOp { request: None }]),
            Err(InvalidRequest::EmptyOp)
        );
    }

    #[test]
    fn nested_operations_count_towards_the_limit_of_a_transaction() {
        let of_three = |op: fn() -> RequestOp| vec![op(), op(), op()];
        let request = TxnRequest {
            success: of_three(|| range_of("a")),
            ..Default::default()
        };
        assert_eq!(txn(&request, 3), Ok(()));
        assert_eq!(txn(&request, 2), Err(InvalidRequest::TooManyOps));
        let outer = TxnRequest {
            success: vec![nested(of_three(|| range_of("a")), vec![])],
            ..Default::default()
        };
        assert_eq!(txn(&outer, 4), Ok(()));
        assert_eq!(txn(&outer, 3), Err(InvalidRequest::TooManyOps));
    }

    #[test]
    fn the_size_of_a_write_is_measured_as_in_etcd() {
        // Request IDs of ten, nine and seven bytes.
        for (member_id, overhead) in [(0xffff, 18), (0x7fff, 17), (0x10000, 15)] {
            let limit = 1_572_864;
            assert_eq!(size(limit - overhead, member_id, limit), Ok(()));
            let beyond = limit - overhead + 1;
            assert_eq!(
                size(beyond, member_id, limit),
                Err(InvalidRequest::TooLarge)
            );
        }
    }

    #[test]
    fn each_branch_of_a_transaction_may_put_a_key_only_once() {
        assert_eq!(check(vec![put_of("a"), put_of("b")]), Ok(()));
        assert_eq!(
            check(vec![put_of("a"), put_of("a")]),
            Err(InvalidRequest::DuplicateKey)
        );
        let both_branches = TxnRequest {
            compare: vec![],
            success: vec![put_of("a")],
            failure: vec![put_of("a")],
        };
        assert_eq!(txn(&both_branches, 128), Ok(()));
    }

    #[test]
    fn a_transaction_must_not_put_and_delete_the_same_key() {
        assert_eq!(
            check(vec![delete_of("a", ""), put_of("a")]),
            Err(InvalidRequest::DuplicateKey)
        );
        assert_eq!(
            check(vec![put_of("a"), delete_of("a", "")]),
            Err(InvalidRequest::DuplicateKey)
        );
        assert_eq!(
            check(vec![put_of("b"), delete_of("a", "c")]),
            Err(InvalidRequest::DuplicateKey)
        );
        assert_eq!(check(vec![put_of("c"), delete_of("a", "c")]), Ok(()));
        assert_eq!(check(vec![put_of("Z"), delete_of("a", "c")]), Ok(()));
    }

    #[test]
    fn overlapping_deletes_are_allowed_and_cover_all_their_keys() {
        let deletes = || {
            vec![
                delete_of("c", "e"),
                delete_of("a", "d"),
                delete_of("b", ""),
                delete_of("g", "h"),
            ]
        };
        assert_eq!(check(deletes()), Ok(()));
        for (key, is_covered) in [
            ("a", true),
            ("dz", true),
            ("e", false),
            ("f", false),
            ("gg", true),
            ("h", false),
        ] {
            let mut ops = deletes();
            ops.push(put_of(key));
            assert_eq!(check(ops).is_err(), is_covered, "{key}");
        }
    }

    #[test]
    fn an_open_ended_delete_does_not_conflict_with_a_put() {
        assert_eq!(check(vec![delete_of("a", "\0"), put_of("b")]), Ok(()));
    }

    #[test]
    fn nested_branches_conflict_with_the_outer_txn_but_not_with_each_other() {
        assert_eq!(
            check(vec![nested(vec![put_of("a")], vec![put_of("a")])]),
            Ok(())
        );
        assert_eq!(
            check(vec![
                nested(vec![put_of("a")], vec![put_of("a")]),
                put_of("a")
            ]),
            Err(InvalidRequest::DuplicateKey)
        );
        assert_eq!(
            check(vec![
                nested(vec![put_of("a")], vec![]),
                nested(vec![], vec![put_of("a")])
            ]),
            Err(InvalidRequest::DuplicateKey)
        );
        assert_eq!(
            check(vec![nested(vec![delete_of("a", "c")], vec![]), put_of("b")]),
            Err(InvalidRequest::DuplicateKey)
        );
        assert_eq!(
            check(vec![delete_of("a", "c"), nested(vec![], vec![put_of("b")])]),
            Err(InvalidRequest::DuplicateKey)
        );
    }

    #[test]
    fn only_ranges_at_the_top_level_make_a_txn_read_only() {
        let reads = TxnRequest {
            success: vec![range_of("a")],
            ..Default::default()
        };
        assert!(is_read_only(&reads) && !is_serializable(&reads));
        let deep = TxnRequest {
            success: vec![nested(vec![range_of("a")], vec![])],
            ..Default::default()
        };
        assert!(!is_read_only(&deep));
        let writes = TxnRequest {
            failure: vec![put_of("a")],
            ..Default::default()
        };
        assert!(!is_read_only(&writes));
        let empty = TxnRequest::default();
        assert!(is_read_only(&empty) && is_serializable(&empty));
    }
}
