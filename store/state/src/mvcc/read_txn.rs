//! Read-only transactions: evaluated on one view, by the same rules as write transactions.

use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    RangeResponse, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};

use super::range::{self, RangeTotals, Source};
use super::txn::{self, Path, PathStep};
use super::writer::header;
use crate::types::error::StoreError;
use crate::types::record::Record;
use crate::types::response::RequestError;

/// Returns the lowest explicit revision of any range in a transaction, on any branch.
pub(crate) fn lowest_revision(request: &TxnRequest) -> Option<i64> {
    let ops = request.success.iter().chain(&request.failure);
    let named = ops.filter_map(|op| match op.request.as_ref()? {
        Request::RequestRange(range) => Some(range.revision).filter(|&revision| revision > 0),
        Request::RequestTxn(nested) => lowest_revision(nested),
        Request::RequestPut(_) | Request::RequestDeleteRange(_) => None,
    });
    named.min()
}

/// Evaluates a transaction. Write operations get empty responses: the caller has ruled them out.
pub(crate) fn read_txn(
    source: &Source<'_>,
    request: &TxnRequest,
) -> Result<Result<TxnResponse, RequestError>, StoreError> {
    let path = txn::compare_to_path(source, request)?;
    // The whole path is validated before any of it is read.
    if let Err(error) = check(source, &path) {
        return Ok(Err(error));
    }
    let mut response = run(source, &path)?;
    response.header = header(source.revision);
    Ok(Ok(response))
}

fn check(source: &Source<'_>, path: &Path<'_>) -> Result<(), RequestError> {
    path.steps.iter().try_for_each(|step| match step {
        PathStep::Range(request) => txn::check_range(source, request),
        PathStep::Txn(path) => check(source, path),
        PathStep::Put(_) | PathStep::DeleteRange(_) | PathStep::Nothing => Ok(()),
    })
}

fn run(source: &Source<'_>, path: &Path<'_>) -> Result<TxnResponse, StoreError> {
    let mut responses = Vec::with_capacity(path.steps.len());
    for step in &path.steps {
        let response = match step {
            PathStep::Range(request) => {
                let mut kvs = Vec::new();
                let mut visit = |record: &Record| kvs.push(record.to_key_value());
                // Revisions were checked above.
                let RangeTotals { count, more } =
                    range::range(source, request, &mut visit)?.unwrap_or_default();
                Some(Response::ResponseRange(RangeResponse {
                    header: header(source.revision),
                    kvs,
                    more,
                    count,
                }))
            }
            PathStep::Txn(path) => Some(Response::ResponseTxn(run(source, path)?)),
            PathStep::Put(_) | PathStep::DeleteRange(_) | PathStep::Nothing => None,
        };
        responses.push(ResponseOp { response });
    }
    // The header of a nested transaction stays empty.
    Ok(TxnResponse {
        header: Some(ResponseHeader::default()),
        succeeded: path.succeeded,
        responses,
    })
}
