//! The Lease service: grants, revokes, shows and keeps alive leases. The leader decides when a lease is over.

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
use holdfast_state::lease::MAX_TTL;
use holdfast_store::auth::Caller;
use holdfast_store::raft::node::{Call, Node};
use holdfast_store::types::{CallError, Renewed};
use prost::Message as _;

use super::codec::{self, Inbound};
use super::error::{self, Status};
use super::guard::Guard;
use super::messages::Messages;
use super::{Context, Outcome, Rpc, Service, kv};
use crate::metrics::GrpcMethod;

/// How many leases of one stream are kept alive at once. Later requests wait.
const AT_ONCE: usize = 1_000;

/// The pause before the next question about a lease that may be over.
const AGAIN: Duration = Duration::from_millis(20);

/// How long the keep-alives of a stream wait for one among them that is pending.
const MAX_ROUND_DELAY: Duration = Duration::from_millis(200);

/// The pause between two questions while leadership moves.
const PAUSE: Duration = Duration::from_millis(50);

/// Answers `LeaseGrant`.
pub(super) async fn grant(
    service: &Service,
    context: &Context,
    request: LeaseGrantRequest,
) -> Result<Outcome, Status> {
    context.guard.lease(request.id)?;
    let mut answer = service.grant_lease(&context.call, request).await?;
    kv::complete(service, &mut answer.header);
    Ok(Outcome::of_message(&answer))
}

/// Answers `LeaseRevoke`.
pub(super) async fn revoke(
    service: &Service,
    context: &Context,
    request: LeaseRevokeRequest,
) -> Result<Outcome, Status> {
    context.guard.lease(request.id)?;
    let op = Op::LeaseRevoke(request);
    let CommandResponse::LeaseRevoke(mut answer) = service.node.propose(&context.call, op).await?
    else {
        return Err(kv::mismatch());
    };
    kv::complete(service, &mut answer.header);
    Ok(Outcome::of_message(&answer))
}

/// Answers `LeaseTimeToLive`.
pub(super) async fn time_to_live(
    service: &Service,
    context: &Context,
    request: LeaseTimeToLiveRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    let id = request.id;
    node.permit(&context.call, Access::Authenticated).await?;
    let left = loop {
        match node.lease_left(id).await {
            Err(CallError::NoLeader) if context.left() > PAUSE => tokio::time::sleep(PAUSE).await,
            answer => break answer?,
        }
    };
    let mut answer = LeaseTimeToLiveResponse {
        id,
        ttl: -1,
        ..LeaseTimeToLiveResponse::default()
    };
    if let Some(left) = left {
        answer.ttl = i64::try_from(left.left.as_secs()).unwrap_or(i64::MAX);
        answer.granted_ttl = left.granted;
        if request.keys {
            // This member must have applied what the leader had applied when it answered.
            node.read_barrier(&context.call).await?;
            answer.keys = keys_of(service, context, id).await?;
        }
    }
    answer.header = Some(node.header(node.reader().view().revision));
    Ok(Outcome::of_message(&answer))
}

/// The keys of a lease, if the caller may read all of them.
async fn keys_of(service: &Service, context: &Context, id: i64) -> Result<Vec<Bytes>, Status> {
    let node = &service.node;
    node.permit(&context.call, Access::LeaseKeys(id)).await?;
    let keys = node.reader().leases().keys(id).unwrap_or_default();
    // A key may have come to the lease since then.
    let auth = &node.reader().view().auth;
    for key in &keys {
        context.guard.read(key, &[])?;
        node.judge(&context.call.caller, Access::Read(key, &[]), auth)?;
    }
    Ok(keys)
}

/// Answers `LeaseLeases`.
pub(super) async fn leases(
    service: &Service,
    context: &Context,
    _: LeaseLeasesRequest,
) -> Result<Outcome, Status> {
    let node = &service.node;
    node.permit(&context.call, Access::ListLeases).await?;
    let leases = node.leases().into_iter().map(|id| LeaseStatus { id });
    let answer = LeaseLeasesResponse {
        leases: leases.collect(),
        header: Some(node.header(node.reader().view().revision)),
    };
    Ok(Outcome::of_message(&answer))
}

impl Service {
    /// Grants a lease. Chooses an id if the request names none.
    pub(super) async fn grant_lease(
        &self,
        call: &Call,
        mut request: LeaseGrantRequest,
    ) -> Result<holdfast_proto::etcd::etcdserverpb::LeaseGrantResponse, Status> {
        if request.ttl > MAX_TTL {
            return Err(error::LEASE_TTL_TOO_LARGE);
        }
        request.ttl = request.ttl.max(self.member.config.min_lease_ttl());
        Ok(self.node.grant_lease(call, request).await?)
    }

    /// Answers `LeaseKeepAlive`.
    pub(super) fn keep_alive<B>(
        &self,
        inbound: B,
        peer: &Peer,
        caller: Caller,
    ) -> Result<KeepAlive<B>, Status>
    where
        B: Inbound,
    {
        let method = self.counters(Rpc::LeaseKeepAlive);
        let limit = self.member.config.max_request_bytes + super::RECEIVE_SLACK;
        Ok(KeepAlive {
            messages: Messages::new(inbound, limit, method.clone()),
            has_all: false,
            asked: Vec::new(),
            round: None,
            guard: self.guard_of(peer, &caller),
            node: self.node.clone(),
            caller,
            timeout: self.member.config.request_timeout,
            method: method.clone(),
        })
    }
}

/// A keep-alive that has no response yet.
struct Unanswered {
    id: i64,
    deadline: Instant,
}

/// Yields the responses, and the requests that are still pending.
type Round = Pin<
    Box<dyn Future<Output = Result<(Vec<LeaseKeepAliveResponse>, Vec<Unanswered>), Status>> + Send>,
>;

/// One stream of requests to keep leases alive. Those that are here are carried out together, and answered in order,
/// except that a lease which waits for a stalled log does not hold up the others.
pub(super) struct KeepAlive<B> {
    messages: Messages<B>,
    /// The client has ended its side of the stream.
    has_all: bool,
    asked: Vec<Unanswered>,
    round: Option<Round>,
    guard: Guard,
    node: Node,
    caller: Caller,
    timeout: Duration,
    method: GrpcMethod,
}

impl<B> Stream for KeepAlive<B>
where
    B: Inbound,
{
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            while !this.has_all && this.asked.len() < AT_ONCE {
                match this.messages.poll_next::<LeaseKeepAliveRequest>(context)? {
                    Poll::Ready(Some(request)) => {
                        this.guard.lease(request.id)?;
                        this.asked.push(Unanswered {
                            id: request.id,
                            deadline: Instant::now() + this.timeout,
                        });
                    }
                    Poll::Ready(None) => this.has_all = true,
                    Poll::Pending => break,
                }
            }
            if this.round.is_none() {
                if this.asked.is_empty() {
                    return match this.has_all {
                        true => Poll::Ready(None),
                        false => Poll::Pending,
                    };
                }
                let asked = std::mem::take(&mut this.asked);
                let call = Call::of(this.caller.clone(), this.timeout);
                this.round = Some(Box::pin(round(this.node.clone(), call, asked)));
            }
            if let Some(round) = &mut this.round {
                let answers = ready!(round.as_mut().poll(context));
                this.round = None;
                let (answers, pending) = answers?;
                this.asked.splice(..0, pending);
                if answers.is_empty() {
                    continue;
                }
                let mut data = BytesMut::new();
                for answer in &answers {
                    codec::put_prefix(&mut data, answer.encoded_len());
                    answer.encode_raw(&mut data);
                }
                this.method.sent_many(answers.len(), data.len());
                return Poll::Ready(Some(Ok(data.freeze())));
            }
        }
    }
}

/// Keeps leases alive. Asks again for the pending ones, but for no longer than [`MAX_ROUND_DELAY`].
async fn round(
    node: Node,
    call: Call,
    asked: Vec<Unanswered>,
) -> Result<(Vec<LeaseKeepAliveResponse>, Vec<Unanswered>), Status> {
    for request in &asked {
        node.permit(&call, Access::LeaseRenew(request.id)).await?;
    }
    let until = Instant::now() + MAX_ROUND_DELAY;
    // Take the revision before the renewal: the lease was alive then.
    let header: ResponseHeader = node.header(node.reader().view().revision);
    let mut ttls = vec![None; asked.len()];
    let mut open: Vec<usize> = (0..asked.len()).collect();
    loop {
        let ids = open.iter().map(|&index| asked[index].id).collect();
        for (&index, renewed) in open.iter().zip(node.keep_alive(&call, ids).await?) {
            if let Renewed::Ttl(ttl) = renewed {
                ttls[index] = Some(ttl);
            }
        }
        open.retain(|&index| ttls[index].is_none());
        if open.is_empty() || Instant::now() >= until {
            break;
        }
        tokio::time::sleep(AGAIN).await;
    }
    let (mut responses, mut pending) = (Vec::new(), Vec::new());
    for (request, ttl) in asked.into_iter().zip(ttls) {
        match ttl {
            Some(ttl) => responses.push(LeaseKeepAliveResponse {
                header: Some(header),
                id: request.id,
                ttl,
            }),
            // A command about the lease is stuck on its way to the log, so nobody can say whether it is alive.
            None if Instant::now() >= request.deadline => return Err(error::TIMEOUT),
            None => pending.push(request),
        }
    }
    Ok((responses, pending))
}
