//! The Lease service: grants, revokes, lists and renews leases. The leader decides when a lease expires.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::Stream;
use holdfast_net::listener::Peer;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, ResponseHeader,
};
use holdfast_state::CommandResponse;
use holdfast_state::auth::Access;
use holdfast_store::Store;
use holdfast_store::auth::Caller;
use holdfast_store::request::{KeepAliveResult, RequestContext};
use prost::Message as _;

use crate::grpc::codec::InboundBody;
use crate::grpc::metrics::MethodMetrics;
use crate::grpc::reader::MessageReader;
use crate::grpc::{Rpc, Status, codec, status};
use crate::registry_guard::RegistryGuard;
use crate::service::{
    Context, GRPC_OVERHEAD_BYTES, Reply, Service, fill_header, unexpected_response,
};

/// The maximum number of keep-alives per stream that are processed together. Further requests wait.
const MAX_BATCH_SIZE: usize = 1_000;

/// The delay before retrying the renewal of a lease that may have expired.
const RENEW_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// How long a batch of keep-alives waits for one that is still pending.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(200);

/// Handles `LeaseGrant`.
pub(crate) async fn grant(
    service: &Service,
    context: &Context,
    request: LeaseGrantRequest,
) -> Result<Reply, Status> {
    context.guard.check_lease(request.id)?;
    let mut response = service.store.grant_lease(&context.ctx, request).await?;
    fill_header(service, &mut response.header);
    Ok(Reply::unary(&response))
}

/// Handles `LeaseRevoke`.
pub(crate) async fn revoke(
    service: &Service,
    context: &Context,
    request: LeaseRevokeRequest,
) -> Result<Reply, Status> {
    context.guard.check_lease(request.id)?;
    let op = Op::LeaseRevoke(request);
    let CommandResponse::LeaseRevoke(mut response) =
        service.store.propose(&context.ctx, op).await?
    else {
        return Err(unexpected_response());
    };
    fill_header(service, &mut response.header);
    Ok(Reply::unary(&response))
}

/// Handles `LeaseTimeToLive`.
pub(crate) async fn time_to_live(
    service: &Service,
    context: &Context,
    request: LeaseTimeToLiveRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    let id = request.id;
    store.authorize(&context.ctx, Access::Authenticated).await?;
    let lifetime = store.lease_time_to_live(&context.ctx, id).await?;
    let mut response = LeaseTimeToLiveResponse {
        id,
        ttl: -1,
        ..LeaseTimeToLiveResponse::default()
    };
    if let Some(lifetime) = lifetime {
        response.ttl = i64::try_from(lifetime.remaining.as_secs()).unwrap_or(i64::MAX);
        response.granted_ttl = lifetime.granted_ttl;
        if request.keys {
            // This member must catch up with what the leader had applied when it responded.
            store.read_barrier(&context.ctx).await?;
            response.keys = attached_keys(service, context, id).await?;
        }
    }
    response.header = Some(store.header(store.reader().view().revision));
    Ok(Reply::unary(&response))
}

/// Returns the keys attached to a lease, if the caller may read all of them.
async fn attached_keys(
    service: &Service,
    context: &Context,
    id: i64,
) -> Result<Vec<Bytes>, Status> {
    let store = &service.store;
    store.authorize(&context.ctx, Access::LeaseKeys(id)).await?;
    let keys = store.reader().leases().keys(id).unwrap_or_default();
    // A key may have been attached since the check above.
    let auth = &store.reader().view().auth;
    for key in &keys {
        context.guard.check_read(key, &[])?;
        store.authorize_local(&context.ctx.caller, Access::Read(key, &[]), auth)?;
    }
    Ok(keys)
}

/// Handles `LeaseLeases`.
pub(crate) async fn leases(
    service: &Service,
    context: &Context,
    _: LeaseLeasesRequest,
) -> Result<Reply, Status> {
    let store = &service.store;
    store.authorize(&context.ctx, Access::ListLeases).await?;
    let leases = store.leases().into_iter().map(|id| LeaseStatus { id });
    let response = LeaseLeasesResponse {
        leases: leases.collect(),
        header: Some(store.header(store.reader().view().revision)),
    };
    Ok(Reply::unary(&response))
}

/// Handles `LeaseKeepAlive`.
pub(crate) fn keep_alive<B>(
    service: &Service,
    inbound: B,
    peer: &Peer,
    caller: Caller,
) -> Result<KeepAliveStream<B>, Status>
where
    B: InboundBody,
{
    let method = service.method_metrics(Rpc::LeaseKeepAlive);
    let limit = service.store.config().max_request_bytes + GRPC_OVERHEAD_BYTES;
    let mut draining = service.draining.clone();
    Ok(KeepAliveStream {
        draining: Box::pin(
            async move { drop(draining.wait_for(|is_draining| *is_draining).await) },
        ),
        messages: MessageReader::new(inbound, limit, method.clone()),
        is_half_closed: false,
        requests: Vec::new(),
        batch: None,
        guard: service.guard_for(peer, &caller),
        store: service.store.clone(),
        caller,
        timeout: service.store.config().request_timeout,
        method: method.clone(),
    })
}

/// A keep-alive that has no response yet.
struct PendingKeepAlive {
    id: i64,
    deadline: Instant,
}

/// Resolves to the responses of a batch, and the requests that are still pending.
type BatchFuture = Pin<
    Box<
        dyn Future<Output = Result<(Vec<LeaseKeepAliveResponse>, Vec<PendingKeepAlive>), Status>>
            + Send,
    >,
>;

/// A `LeaseKeepAlive` stream. Requests that have arrived are processed as a batch and get their responses in order,
/// except that a lease waiting on a stalled log does not delay the others.
pub(crate) struct KeepAliveStream<B> {
    messages: MessageReader<B>,
    /// Whether the client has closed its side of the stream.
    is_half_closed: bool,
    requests: Vec<PendingKeepAlive>,
    batch: Option<BatchFuture>,
    /// Resolves when the client should open another stream, on another member.
    draining: Pin<Box<dyn Future<Output = ()> + Send>>,
    guard: RegistryGuard,
    store: Store,
    caller: Caller,
    timeout: Duration,
    method: MethodMetrics,
}

impl<B> Stream for KeepAliveStream<B>
where
    B: InboundBody,
{
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            while !this.is_half_closed && this.requests.len() < MAX_BATCH_SIZE {
                match this.messages.poll_next::<LeaseKeepAliveRequest>(context)? {
                    Poll::Ready(Some(request)) => {
                        this.guard.check_lease(request.id)?;
                        this.requests.push(PendingKeepAlive {
                            id: request.id,
                            deadline: Instant::now() + this.timeout,
                        });
                    }
                    Poll::Ready(None) => this.is_half_closed = true,
                    Poll::Pending => break,
                }
            }
            if this.batch.is_none() {
                if this.draining.as_mut().poll(context).is_ready() {
                    this.draining = Box::pin(std::future::ready(()));
                    return Poll::Ready(Some(Err(status::STOPPED)));
                }
                if this.requests.is_empty() {
                    return match this.is_half_closed {
                        true => Poll::Ready(None),
                        false => Poll::Pending,
                    };
                }
                let requests = std::mem::take(&mut this.requests);
                let ctx = RequestContext::for_caller(this.caller.clone(), this.timeout);
                this.batch = Some(Box::pin(renew_batch(this.store.clone(), ctx, requests)));
            }
            if let Some(batch) = &mut this.batch {
                let responses = ready!(batch.as_mut().poll(context));
                this.batch = None;
                let (responses, pending) = responses?;
                this.requests.splice(..0, pending);
                if responses.is_empty() {
                    continue;
                }
                let mut data = BytesMut::new();
                for response in &responses {
                    codec::put_prefix(&mut data, response.encoded_len());
                    response.encode_raw(&mut data);
                }
                this.method.sent_batch(responses.len(), data.len());
                return Poll::Ready(Some(Ok(data.freeze())));
            }
        }
    }
}

/// Renews a batch of leases. Pending renewals are retried for at most [`MAX_BATCH_DELAY`].
async fn renew_batch(
    store: Store,
    ctx: RequestContext,
    requests: Vec<PendingKeepAlive>,
) -> Result<(Vec<LeaseKeepAliveResponse>, Vec<PendingKeepAlive>), Status> {
    for request in &requests {
        store
            .authorize(&ctx, Access::LeaseRenew(request.id))
            .await?;
    }
    let retry_deadline = Instant::now() + MAX_BATCH_DELAY;
    // Read the revision before the renewal, so that the lease is known to be alive at that revision.
    let header: ResponseHeader = store.header(store.reader().view().revision);
    let mut ttls = vec![None; requests.len()];
    let mut unresolved: Vec<usize> = (0..requests.len()).collect();
    loop {
        let ids = unresolved.iter().map(|&index| requests[index].id).collect();
        for (&index, renewed) in unresolved.iter().zip(store.keep_alive(&ctx, ids).await?) {
            if let KeepAliveResult::Ttl(ttl) = renewed {
                ttls[index] = Some(ttl);
            }
        }
        unresolved.retain(|&index| ttls[index].is_none());
        if unresolved.is_empty() || Instant::now() >= retry_deadline {
            break;
        }
        tokio::time::sleep(RENEW_RETRY_INTERVAL).await;
    }
    let (mut responses, mut pending) = (Vec::new(), Vec::new());
    for (request, ttl) in requests.into_iter().zip(ttls) {
        match ttl {
            Some(ttl) => responses.push(LeaseKeepAliveResponse {
                header: Some(header),
                id: request.id,
                ttl,
            }),
            // A command for this lease is still in flight, so it is unknown whether the lease is alive.
            None if Instant::now() >= request.deadline => return Err(status::TIMEOUT),
            None => pending.push(request),
        }
    }
    Ok((responses, pending))
}
