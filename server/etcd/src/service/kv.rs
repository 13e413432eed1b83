//! The KV service: shape checks, then the node, then the answer as bytes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::body::Body;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::range_request::SortTarget;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, ResponseHeader, TxnRequest,
    TxnResponse,
};
use holdfast_state::auth::Access;
use holdfast_state::mvcc::range::Selection;
use holdfast_state::{CommandResponse, SelectedKeys, View};
use holdfast_store::raft::node::Node;
use holdfast_store::types::CallError;
use holdfast_store::validation;
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;

use super::big_list::BigList;
use super::codec::RangeFrame;
use super::error::{self, Status};
use super::range_stream::RangeStream;
use super::unread::Impatient;
use super::{Context, Outcome, Rpc, Service, Subject, codec};

/// The most work of a shard for one read, in the units of [`holdfast_state::Reader::range_within`]: a few milliseconds.
pub(super) const SHORT_READ: u64 = 10_000;

/// Answers `Range`.
pub(super) async fn range(
    service: &Service,
    context: &Context,
    request: RangeRequest,
) -> Result<Outcome, Status> {
    validation::range(&request)?;
    whole_range(service, context, request, false).await
}

/// Answers a range with one message. If `is_stream`, it is the only message of a stream.
async fn whole_range(
    service: &Service,
    context: &Context,
    request: RangeRequest,
    is_stream: bool,
) -> Result<Outcome, Status> {
    let asked = Access::Read(&request.key, &request.range_end);
    let view = read_point(service, context, asked, request.serializable).await?;
    let read_from = context.elapsed();
    let reader = service.node.reader();
    let answer = reader
        .range_within(&view, &request, SHORT_READ, &|| true)
        .map_err(|error| fault(&service.node, &error))?
        .map_err(|refusal| Status::from(&refusal))?;
    let Some(answer) = answer else {
        let long = long_range(service, context, view, request, read_from, is_stream);
        return Box::pin(long).await;
    };
    if answer.more || request.revision > 0 {
        service.node.note_page(&view, &request, answer.more);
    }
    let frame = RangeFrame {
        header: Some(service.node.header(view.revision)),
        more: answer.more,
        count: answer.count,
    };
    let outcome = Outcome::Message(codec::range_response(&frame, answer.records, is_stream)?);
    context.watch_slow(service, "Range", Some(read_from), outcome.sent(), || {
        Subject {
            key: &request.key,
            range_end: &request.range_end,
            count: answer.count,
        }
    });
    Ok(outcome)
}

/// Answers a `Range` that is too much for the shard.
async fn long_range(
    service: &Service,
    context: &Context,
    view: Arc<View>,
    request: RangeRequest,
    read_from: Duration,
    is_stream: bool,
) -> Result<Outcome, Status> {
    let (chosen, memory) = choose(service, context, &view, &request).await?;
    let totals = chosen.totals;
    if totals.more || request.revision > 0 {
        service.node.note_page(&view, &request, totals.more);
    }
    let frame = RangeFrame {
        header: Some(service.node.header(view.revision)),
        more: totals.more,
        count: totals.count,
    };
    let (node, offload) = (service.node.clone(), service.long_reads.clone());
    let list = BigList::new(node, offload, chosen, (&frame, is_stream), memory)?;
    let sent = list.remaining();
    let rpc = if is_stream {
        Rpc::RangeStream
    } else {
        Rpc::Range
    };
    service.counters(rpc).sent(sent);
    context.watch_slow(service, "Range", Some(read_from), sent, || Subject {
        key: &request.key,
        range_end: &request.range_end,
        count: totals.count,
    });
    let patience = service.options.unread_timeout;
    let memory = Some(service.list_memory.clone());
    let pieces = Impatient::new(list.pieces(), patience, memory, context.peer);
    Ok(Outcome::Pieces(Box::pin(pieces)))
}

/// Chooses the keys of a long answer, and takes memory for them from what all such answers share. It is for what is
/// kept of each key, and for a page of values.
async fn choose(
    service: &Service,
    context: &Context,
    view: &Arc<View>,
    request: &RangeRequest,
) -> Result<(SelectedKeys, OwnedSemaphorePermit), Status> {
    let reader = service.node.reader();
    let live = match Selection::new(&request.key, &request.range_end) {
        Selection::Key(_) => 1,
        Selection::Interval(interval) => view.index.count(&interval),
    };
    // For an older revision, the number of keys and their lengths are only guesses.
    let is_stored = request.revision > 0
        && request.revision < view.revision
        && reader.retained_view(view, request.revision).is_none();
    let mut kib = list_kib(live * if is_stored { 128 } else { 16 });
    loop {
        let mut memory = service.list_memory.take(kib, context.left()).await?;
        let (reader, from, asked) = (reader.clone(), view.clone(), request.clone());
        let chosen = service
            .long_reads
            .run(Some(context.left()), move |wanted| {
                reader.select_keys(&from, &asked, &|| wanted.holds())
            })
            .await?
            .map_err(|error| fault(&service.node, &error))?
            .map_err(|refusal| Status::from(&refusal))?
            .ok_or(error::CANCELED)?;
        let needed = list_kib(chosen.held_bytes);
        if needed <= kib {
            drop(memory.split((kib - needed) as usize));
            return Ok((chosen, memory));
        }
        if let Some(more) = service.list_memory.try_take(needed - kib) {
            memory.merge(more);
            return Ok((chosen, memory));
        }
        // Do not hold a part while waiting for the rest: others may do so, too. Wait for all of it, and choose again.
        kib = needed;
    }
}

/// The memory for a long answer whose keys take `bytes`. If it needs more than there is, it gets all of it alone.
fn list_kib(bytes: usize) -> u32 {
    const PAGE_KIB: usize = 2048;
    let kib = u32::try_from(PAGE_KIB + bytes / 1024).unwrap_or(u32::MAX);
    kib.min(super::LIST_MEMORY_KIB)
}

/// Answers `RangeStream`.
pub(super) async fn range_stream(
    service: &Service,
    context: &Context,
    request: RangeRequest,
) -> Result<Outcome, Status> {
    validation::range_stream(&request)?;
    if request.sort_target() != SortTarget::Key {
        // This target sorts the answer even without an order, as for a unary range. So it cannot be read page by page.
        return whole_range(service, context, request, true).await;
    }
    let asked = Access::Read(&request.key, &request.range_end);
    let view = read_point(service, context, asked, request.serializable).await?;
    let stream = RangeStream::start(service, context, view, request).await?;
    // A stream that is read to its end holds nothing that others wait for.
    if stream.is_read() {
        return Ok(Outcome::Pieces(stream.pieces()));
    }
    let patience = service.options.unread_timeout;
    let pieces = Impatient::new(stream.pieces(), patience, None, context.peer);
    Ok(Outcome::Pieces(Box::pin(pieces)))
}

/// Answers `Put`.
pub(super) async fn put(
    service: &Service,
    context: &Context,
    request: PutRequest,
) -> Result<Outcome, Status> {
    validation::put(&request)?;
    context.guard.put(&request.key)?;
    check_size(service, context)?;
    let key = request.key.clone();
    let CommandResponse::Put(mut answer) = service
        .node
        .propose(&context.call, Op::Put(request))
        .await?
    else {
        return Err(mismatch());
    };
    complete(service, &mut answer.header);
    let outcome = answered(&answer)?;
    context.watch_slow(service, "Put", None, outcome.sent(), || Subject {
        key: &key,
        range_end: &[],
        count: 1,
    });
    Ok(outcome)
}

/// Answers `DeleteRange`.
pub(super) async fn delete_range(
    service: &Service,
    context: &Context,
    request: DeleteRangeRequest,
) -> Result<Outcome, Status> {
    validation::delete_range(&request)?;
    context.guard.delete(&request)?;
    check_size(service, context)?;
    let (key, range_end) = (request.key.clone(), request.range_end.clone());
    let CommandResponse::DeleteRange(mut answer) = service
        .node
        .propose(&context.call, Op::DeleteRange(request))
        .await?
    else {
        return Err(mismatch());
    };
    complete(service, &mut answer.header);
    let outcome = answered(&answer)?;
    context.watch_slow(service, "DeleteRange", None, outcome.sent(), || Subject {
        key: &key,
        range_end: &range_end,
        count: answer.deleted,
    });
    Ok(outcome)
}

/// Answers `Txn`.
pub(super) async fn txn(
    service: &Service,
    context: &Context,
    request: TxnRequest,
) -> Result<Outcome, Status> {
    validation::txn(&request, service.member.config.max_txn_ops)?;
    context.guard.txn(&request)?;
    let reach = service.node.reader().estimate_scanned_keys(&request);
    if reach > validation::MAX_TXN_KEYS {
        // How many keys there are is not for everybody.
        let asked = Access::Txn(&request);
        service.node.permit(&context.call, asked).await?;
        return Err(error::txn_reads_too_much(reach, validation::MAX_TXN_KEYS));
    }
    let key = first_key(&request);
    let operations = request.success.len().max(request.failure.len());
    let mut read_from = None;
    let mut answer = if validation::is_read_only(&request) {
        let (asked, is_serializable) =
            (Access::Txn(&request), validation::is_serializable(&request));
        let view = read_point(service, context, asked, is_serializable).await?;
        read_from = Some(context.elapsed());
        let reader = service.node.reader();
        let short = reader
            .txn_within(&view, &request, SHORT_READ, &|| true)
            .map_err(|error| fault(&service.node, &error))?
            .map_err(|refusal| Status::from(&refusal))?;
        let answer = match short {
            Some(answer) => answer,
            None => Box::pin(long_txn(service, context, view, request)).await?,
        };
        service.node.metrics().reads.lock().add_txn(&answer);
        answer
    } else {
        check_size(service, context)?;
        match service
            .node
            .propose(&context.call, Op::Txn(request))
            .await?
        {
            CommandResponse::Txn(answer) => answer,
            _ => return Err(mismatch()),
        }
    };
    complete(service, &mut answer.header);
    let outcome = answered(&answer)?;
    context.watch_slow(service, "Txn", read_from, outcome.sent(), || Subject {
        key: &key,
        range_end: &[],
        count: i64::try_from(operations).unwrap_or(i64::MAX),
    });
    Ok(outcome)
}

/// Evaluates a `Txn` that reads too much for the shard.
async fn long_txn(
    service: &Service,
    context: &Context,
    view: Arc<View>,
    request: TxnRequest,
) -> Result<TxnResponse, Status> {
    let reader = service.node.reader().clone();
    service
        .long_reads
        .run(Some(context.left()), move |wanted| {
            reader.txn_within(&view, &request, u64::MAX, &|| wanted.holds())
        })
        .await?
        .map_err(|error| fault(&service.node, &error))?
        .map_err(|refusal| Status::from(&refusal))?
        .ok_or(error::CANCELED)
}

/// Answers `Compact`. Compacted history can no longer be read from then on. With `physical`, the answer comes when it
/// is removed from this member's disk, too, and the client may wait as long as it likes.
pub(super) async fn compact(
    service: &Service,
    context: &Context,
    request: CompactionRequest,
) -> Result<Outcome, Status> {
    let CompactionRequest { revision, physical } = request;
    let CommandResponse::Compact(mut answer) = service
        .node
        .propose(&context.call, Op::Compact(request))
        .await?
    else {
        return Err(mismatch());
    };
    complete(service, &mut answer.header);
    if physical {
        let swept = service.node.swept(revision, context.client_left());
        swept.await.map_err(|error| match error {
            CallError::Timeout => error::DEADLINE_EXCEEDED,
            other => other.into(),
        })?;
    }
    let outcome = Outcome::of_message(&answer);
    context.watch_slow(service, "Compact", None, outcome.sent(), || Subject {
        key: &[],
        range_end: &[],
        count: 0,
    });
    Ok(outcome)
}

/// The state that a read is served from, if the caller may read what it asks for.
async fn read_point(
    service: &Service,
    context: &Context,
    asked: Access<'_>,
    is_serializable: bool,
) -> Result<Arc<View>, Status> {
    if !is_serializable && service.node.is_learner() {
        return Err(error::NOT_FOR_LEARNER);
    }
    let view = service
        .node
        .read(&context.call, asked, is_serializable)
        .await?;
    match asked {
        Access::Read(key, range_end) => context.guard.read(key, range_end)?,
        Access::Txn(request) => context.guard.txn(request)?,
        _ => {}
    }
    Ok(view)
}

/// The one message of an answer that may carry any number of keys.
fn answered(answer: &impl Message) -> Result<Outcome, Status> {
    let message = codec::frame_of_data(answer)?;
    Ok(Outcome::Message(Body::Message(message)))
}

fn check_size(service: &Service, context: &Context) -> Result<(), Status> {
    let member = &service.member;
    validation::size(
        context.received,
        member.own.id,
        member.config.max_request_bytes,
    )
    .map_err(Status::from)
}

/// Completes a header: the store sets the revision of an answer, and the node everything else.
pub(super) fn complete(service: &Service, header: &mut Option<ResponseHeader>) {
    let revision = header.as_ref().map_or(0, |header| header.revision);
    *header = Some(service.node.header(revision));
}

/// For the slow-request log: what the transaction is about.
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

/// Stops the node, because its store cannot be read. Returns the error for the client.
pub(super) fn fault(node: &Node, error: &holdfast_state::StoreError) -> Status {
    node.stop_for(format!(
        "the store cannot be read: {}",
        holdfast_store::types::error_chain(error)
    ));
    error::STORE_FAULT
}

/// The answer does not fit the command. This is a bug in the state machine.
pub(super) fn mismatch() -> Status {
    tracing::error!("a command got an answer of the wrong type");
    error::STORE_FAULT
}
