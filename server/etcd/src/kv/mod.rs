//! The KV service: executes requests on the store, and encodes the responses.

mod large_range;
mod range_stream;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::body::Body;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::range_request::SortTarget;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse,
};
use holdfast_state::mvcc::range::Selection;
use holdfast_state::{CommandResponse, SelectedKeys, View};
use holdfast_store::request::{NodeError, Read, is_read_only};
use large_range::LargeRange;
use prost::Message;
use range_stream::RangeStream;
use tokio::sync::OwnedSemaphorePermit;

use crate::grpc::backpressure::IdleTimeout;
use crate::grpc::codec::RangeSummary;
use crate::grpc::{Rpc, Status, codec, status};
use crate::service::{
    Context, MAX_INLINE_READ_COST, Reply, RequestSummary, Service, fill_header, store_failure,
    unexpected_response,
};

/// Handles `Range`.
pub(crate) async fn range(
    service: &Service,
    context: &Context,
    request: RangeRequest,
) -> Result<Reply, Status> {
    range_as_one_message(service, context, request, false).await
}

/// Responds to a range with a single message. If `is_stream`, it is wrapped as a `RangeStream` response.
async fn range_as_one_message(
    service: &Service,
    context: &Context,
    request: RangeRequest,
    is_stream: bool,
) -> Result<Reply, Status> {
    let read = if is_stream {
        Read::RangeStream
    } else {
        Read::Range
    };
    let view = read_view(service, context, read(&request)).await?;
    let read_start = context.elapsed();
    let reader = service.store.reader();
    let response = reader
        .range_with_budget(&view, &request, MAX_INLINE_READ_COST, &|| true)
        .map_err(|error| store_failure(&service.store, &error))?
        .map_err(|rejection| Status::from(&rejection))?;
    let Some(response) = response else {
        let large = large_range(service, context, view, request, read_start, is_stream);
        return Box::pin(large).await;
    };
    if response.more || request.revision > 0 {
        service.store.record_page(&view, &request, response.more);
    }
    let summary = RangeSummary {
        header: Some(service.store.header(view.revision)),
        more: response.more,
        count: response.count,
    };
    let reply = Reply::Message(codec::range_response(
        &summary,
        response.records,
        is_stream,
    )?);
    context.log_if_slow(
        service,
        "Range",
        Some(read_start),
        reply.encoded_len(),
        || RequestSummary {
            key: &request.key,
            range_end: &request.range_end,
            count: response.count,
        },
    );
    Ok(reply)
}

/// Handles a range that is too large to read on the connection's thread.
async fn large_range(
    service: &Service,
    context: &Context,
    view: Arc<View>,
    request: RangeRequest,
    read_start: Duration,
    is_stream: bool,
) -> Result<Reply, Status> {
    let (selected, memory) = select_keys(service, context, &view, &request).await?;
    let totals = selected.totals;
    if totals.more || request.revision > 0 {
        service.store.record_page(&view, &request, totals.more);
    }
    let summary = RangeSummary {
        header: Some(service.store.header(view.revision)),
        more: totals.more,
        count: totals.count,
    };
    let (store, offload) = (service.store.clone(), service.large_reads.clone());
    let range = LargeRange::new(store, offload, selected, (&summary, is_stream), memory)?;
    let sent = range.remaining();
    let rpc = if is_stream {
        Rpc::RangeStream
    } else {
        Rpc::Range
    };
    service.method_metrics(rpc).sent(sent);
    context.log_if_slow(service, "Range", Some(read_start), sent, || {
        RequestSummary {
            key: &request.key,
            range_end: &request.range_end,
            count: totals.count,
        }
    });
    let timeout = service.options.response_idle_timeout;
    let memory = Some(service.range_memory.clone());
    let aborted = history_reclaimed(service, &view, &request);
    let chunks = IdleTimeout::new(range.into_stream(), timeout, memory, context.peer, aborted);
    Ok(Reply::Stream(Box::pin(chunks)))
}

/// Resolves when writes need the space of the compacted history that a streamed range pins.
fn history_reclaimed(
    service: &Service,
    view: &View,
    request: &RangeRequest,
) -> impl Future<Output = Status> + use<> {
    let store = service.store.clone();
    let revision = match request.revision {
        ..=0 => view.revision,
        revision => revision,
    };
    async move {
        store.history_reclaimed(revision).await;
        status::COMPACTED
    }
}

/// Selects the keys of a large response, and reserves memory from the shared budget for the per-key state and one page
/// of values.
async fn select_keys(
    service: &Service,
    context: &Context,
    view: &Arc<View>,
    request: &RangeRequest,
) -> Result<(SelectedKeys, OwnedSemaphorePermit), Status> {
    let reader = service.store.reader();
    let live = match Selection::new(&request.key, &request.range_end) {
        Selection::Key(_) => 1,
        Selection::Interval(interval) => view.index.count(&interval),
    };
    // For a past revision, the number of keys and their lengths are only estimates.
    let is_stored = request.revision > 0
        && request.revision < view.revision
        && reader.retained_view(view, request.revision).is_none();
    let mut kib = memory_kib(live * if is_stored { 128 } else { 16 });
    loop {
        let mut memory = service
            .range_memory
            .acquire(kib, context.remaining())
            .await?;
        let (reader, from, owned_request) = (reader.clone(), view.clone(), request.clone());
        let selected = service
            .large_reads
            .run(Some(context.remaining()), move |caller| {
                reader.select_keys(&from, &owned_request, &|| !caller.is_cancelled())
            })
            .await?
            .map_err(|error| store_failure(&service.store, &error))?
            .map_err(|rejection| Status::from(&rejection))?
            .ok_or(status::CANCELED)?;
        let needed = memory_kib(selected.memory_bytes);
        if needed <= kib {
            drop(memory.split((kib - needed) as usize));
            return Ok((selected, memory));
        }
        if let Some(more) = service.range_memory.try_acquire(needed - kib) {
            memory.merge(more);
            return Ok((selected, memory));
        }
        // Waiting while holding a partial reservation could deadlock. Release it, wait for the full amount, and select
        // again.
        kib = needed;
    }
}

/// Returns the reservation for a response whose keys take `bytes`, capped at the whole budget.
fn memory_kib(bytes: usize) -> u32 {
    const PAGE_KIB: usize = 2048;
    let kib = u32::try_from(PAGE_KIB + bytes / 1024).unwrap_or(u32::MAX);
    kib.min(crate::service::RANGE_MEMORY_KIB)
}

/// Handles `RangeStream`.
pub(crate) async fn range_stream(
    service: &Service,
    context: &Context,
    request: RangeRequest,
) -> Result<Reply, Status> {
    if request.sort_target() != SortTarget::Key {
        // As in `Range`, this target sorts the result even without a sort order, so it cannot be read page by page.
        return range_as_one_message(service, context, request, true).await;
    }
    let view = read_view(service, context, Read::RangeStream(&request)).await?;
    let aborted = history_reclaimed(service, &view, &request);
    let stream = RangeStream::start(service, context, view, request).await?;
    // A fully read stream holds no shared resources, so it needs no idle timeout.
    if stream.is_fully_read() {
        return Ok(Reply::Stream(stream.into_stream()));
    }
    let timeout = service.options.response_idle_timeout;
    let chunks = IdleTimeout::new(stream.into_stream(), timeout, None, context.peer, aborted);
    Ok(Reply::Stream(Box::pin(chunks)))
}

/// Handles `Put`.
pub(crate) async fn put(
    service: &Service,
    context: &Context,
    request: PutRequest,
) -> Result<Reply, Status> {
    context.guard.check_put(&request.key)?;
    let key = request.key.clone();
    let CommandResponse::Put(mut response) = service
        .store
        .propose(&context.ctx, Op::Put(request))
        .await?
    else {
        return Err(unexpected_response());
    };
    fill_header(service, &mut response.header);
    let reply = checked_reply(&response)?;
    context.log_if_slow(service, "Put", None, reply.encoded_len(), || {
        RequestSummary {
            key: &key,
            range_end: &[],
            count: 1,
        }
    });
    Ok(reply)
}

/// Handles `DeleteRange`.
pub(crate) async fn delete_range(
    service: &Service,
    context: &Context,
    request: DeleteRangeRequest,
) -> Result<Reply, Status> {
    context.guard.check_delete(&request)?;
    let (key, range_end) = (request.key.clone(), request.range_end.clone());
    let CommandResponse::DeleteRange(mut response) = service
        .store
        .propose(&context.ctx, Op::DeleteRange(request))
        .await?
    else {
        return Err(unexpected_response());
    };
    fill_header(service, &mut response.header);
    let reply = checked_reply(&response)?;
    context.log_if_slow(service, "DeleteRange", None, reply.encoded_len(), || {
        RequestSummary {
            key: &key,
            range_end: &range_end,
            count: response.deleted,
        }
    });
    Ok(reply)
}

/// Handles `Txn`.
pub(crate) async fn txn(
    service: &Service,
    context: &Context,
    request: TxnRequest,
) -> Result<Reply, Status> {
    context.guard.check_txn(&request)?;
    let key = first_key(&request);
    let operations = request.success.len().max(request.failure.len());
    let mut read_start = None;
    let mut response = if is_read_only(&request) {
        let view = read_view(service, context, Read::Txn(&request)).await?;
        read_start = Some(context.elapsed());
        let reader = service.store.reader();
        let inline = reader
            .txn_with_budget(&view, &request, MAX_INLINE_READ_COST, &|| true)
            .map_err(|error| store_failure(&service.store, &error))?
            .map_err(|rejection| Status::from(&rejection))?;
        let response = match inline {
            Some(response) => response,
            None => Box::pin(large_txn(service, context, view, request)).await?,
        };
        service.store.metrics().reads.lock().add_txn(&response);
        response
    } else {
        match service
            .store
            .propose(&context.ctx, Op::Txn(request))
            .await?
        {
            CommandResponse::Txn(response) => response,
            _ => return Err(unexpected_response()),
        }
    };
    fill_header(service, &mut response.header);
    let reply = checked_reply(&response)?;
    context.log_if_slow(service, "Txn", read_start, reply.encoded_len(), || {
        RequestSummary {
            key: &key,
            range_end: &[],
            count: i64::try_from(operations).unwrap_or(i64::MAX),
        }
    });
    Ok(reply)
}

/// Evaluates a read-only `Txn` that is too large to run on the connection's thread.
async fn large_txn(
    service: &Service,
    context: &Context,
    view: Arc<View>,
    request: TxnRequest,
) -> Result<TxnResponse, Status> {
    let reader = service.store.reader().clone();
    service
        .large_reads
        .run(Some(context.remaining()), move |caller| {
            reader.txn_with_budget(&view, &request, u64::MAX, &|| !caller.is_cancelled())
        })
        .await?
        .map_err(|error| store_failure(&service.store, &error))?
        .map_err(|rejection| Status::from(&rejection))?
        .ok_or(status::CANCELED)
}

/// Handles `Compact`. With `physical`, it responds only after the compacted revisions are removed from this member's
/// disk, and only the client's deadline limits that wait.
pub(crate) async fn compact(
    service: &Service,
    context: &Context,
    request: CompactionRequest,
) -> Result<Reply, Status> {
    let CompactionRequest { revision, physical } = request;
    let CommandResponse::Compact(mut response) = service
        .store
        .propose(&context.ctx, Op::Compact(request))
        .await?
    else {
        return Err(unexpected_response());
    };
    fill_header(service, &mut response.header);
    if physical {
        let collected = service
            .store
            .wait_for_gc(revision, context.client_remaining());
        collected.await.map_err(|error| match error {
            NodeError::Timeout => status::DEADLINE_EXCEEDED,
            other => other.into(),
        })?;
    }
    let reply = Reply::unary(&response);
    context.log_if_slow(service, "Compact", None, reply.encoded_len(), || {
        RequestSummary {
            key: &[],
            range_end: &[],
            count: 0,
        }
    });
    Ok(reply)
}

/// Authorizes a read and returns the view to serve it from.
async fn read_view(
    service: &Service,
    context: &Context,
    read: Read<'_>,
) -> Result<Arc<View>, Status> {
    if !read.is_serializable() && service.store.is_learner() {
        return Err(status::NOT_SUPPORTED_FOR_LEARNER);
    }
    let view = service.store.read_keys(&context.ctx, read).await;
    if matches!(view, Err(NodeError::NoLeader)) {
        Box::pin(service.delay_retry()).await;
    }
    let view = view?;
    match read {
        Read::Range(range) | Read::RangeStream(range) => {
            context.guard.check_read(&range.key, &range.range_end)?
        }
        Read::Txn(txn) => context.guard.check_txn(txn)?,
    }
    Ok(view)
}

/// Encodes a unary response of unbounded size.
fn checked_reply(response: &impl Message) -> Result<Reply, Status> {
    let message = codec::try_frame(response)?;
    Ok(Reply::Message(Body::Message(message)))
}

/// Returns the key that identifies a transaction in the slow request log.
fn first_key(request: &TxnRequest) -> Bytes {
    use holdfast_proto::etcd::etcdserverpb::request_op::Request;
    if let Some(compare) = request.compare.first() {
        return compare.key.clone();
    }
    match request.success.first().and_then(|op| op.request.as_ref()) {
        Some(Request::RequestRange(request)) => request.key.clone(),
        Some(Request::RequestPut(request)) => request.key.clone(),
        Some(Request::RequestDeleteRange(request)) => request.key.clone(),
        Some(Request::RequestTxn(_)) | None => Bytes::new(),
    }
}
