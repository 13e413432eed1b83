//! Estimates how many keys a transaction scans before it is proposed: every member has to do that work serially.

use holdfast_proto::etcd::etcdserverpb::compare::CompareTarget;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{Compare, RangeRequest, TxnRequest};

use super::index::Index;
use super::range::{RangeOptions, Selection};

/// A key that is read from the engine counts as this many in memory.
const ENGINE_KEY_COST: u64 = 8;

/// Estimates the keys that the compares and operations of a transaction scan, over all branches.
pub(crate) fn estimate_scanned_keys(index: &Index, request: &TxnRequest) -> u64 {
    let compares = request.compare.iter().map(|one| for_compare(index, one));
    let ops = request.success.iter().chain(&request.failure);
    let ops = ops.map(|op| match &op.request {
        Some(Request::RequestRange(range)) => for_range(index, range),
        Some(Request::RequestDeleteRange(delete)) => keys(index, &delete.key, &delete.range_end),
        Some(Request::RequestTxn(nested)) => estimate_scanned_keys(index, nested),
        Some(Request::RequestPut(_)) | None => 0,
    });
    compares.chain(ops).fold(0, u64::saturating_add)
}

fn keys(index: &Index, key: &[u8], range_end: &[u8]) -> u64 {
    match Selection::new(key, range_end) {
        Selection::Key(_) => 1,
        Selection::Interval(interval) => index.count(&interval) as u64,
    }
}

fn for_compare(index: &Index, compare: &Compare) -> u64 {
    let keys = keys(index, &compare.key, &compare.range_end);
    match compare.target() {
        CompareTarget::Value => keys * ENGINE_KEY_COST,
        _ => keys,
    }
}

fn for_range(index: &Index, request: &RangeRequest) -> u64 {
    let keys = keys(index, &request.key, &request.range_end);
    if request.revision > 0 {
        // A past revision is read from the engine, even for the count.
        keys * ENGINE_KEY_COST
    } else if request.count_only {
        1
    } else {
        RangeOptions::new(request).keys_examined(keys)
    }
}
