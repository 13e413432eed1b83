//! The state that all services share, and the request pipeline around their handlers: metadata, authentication,
//! authorization, decoding and metrics.

mod defragmenter;


use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use crate::grpc::codec::ResponseStream;
use defragmenter::Defragmenter;
use crate::grpc::cancel::LeaderLossNotifier;
use crate::grpc::cancel::Cancellable;
pub use crate::grpc::status::Status;
pub(crate) use crate::grpc::body::GrpcBody;
use futures_util::{Stream, TryStreamExt as _};
use crate::registry_guard::RegistryGuard;
use crate::registry_guard::Privilege;
pub use holdfast_net::body::Body;
use holdfast_net::listener::{Arriving, Peer, Serve};
use holdfast_net::offload::Offload;
use holdfast_state::auth::Access;
use holdfast_store::auth::Caller;
use holdfast_store::auth::registry_guard::Enforcement;
use holdfast_store::bootstrap::MemberHandle;
use holdfast_store::raft::node::{Call, Node};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method as HttpMethod, Request, Response, Version};
use prost::Message;
pub use crate::grpc::rpc::Rpc;
pub use crate::grpc::rpc::AuthRule;
use tokio::sync::Semaphore;
use tokio::sync::watch::Receiver;
use tonic::Code;
use crate::grpc::backpressure::MemoryBudget;

use crate::authentication::{ConnectionAuth, Authenticator};
use crate::http::HttpHandler;
use crate::grpc::metrics::MethodMetrics;

/// The Kubernetes administrators group. A certificate with this organization has full access.
const SYSTEM_MASTERS: &str = "system:masters";

/// How far a message may exceed `--max-request-bytes` before it is rejected without being read.
pub(crate) const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

/// Configuration of the gRPC services.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long a large response is kept while its client reads nothing.
    pub unread_timeout: Duration,
    /// Requests that take longer than this are logged.
    pub slow_request: Duration,
    /// Whether the latency of each gRPC method is recorded in a histogram.
    pub has_extensive_metrics: bool,
    /// When the registry guard protects `/registry/`.
    pub guard: Enforcement,
    /// Whether the client port has no certificates of its own and uses those of the Kubernetes API. That CA also signs
    /// for kubelets and tenants, so only its administrator certificates grant privileges.
    pub uses_kubernetes_ca: bool,
}

/// The state of the gRPC services. There is one per node, shared by all connections.
pub struct Service {
    pub(crate) member: MemberHandle,
    pub(crate) node: Node,
    /// The metrics of each method, indexed by [`Rpc`].
    methods: Vec<MethodMetrics>,
    pub(crate) options: Options,
    /// Becomes true when shutdown begins.
    pub(crate) stopping: Receiver<bool>,
    /// Computes hashes, each of which reads the whole store.
    hashes: Offload,
    /// Runs reads that are too large for a shard.
    large_reads: Arc<Offload>,
    /// Scans long queues of lock waiters and election candidates, separately from other large reads.
    queue_scans: Arc<Offload>,
    /// The memory budget of large range responses.
    range_memory: Arc<MemoryBudget>,
    defragmenter: Defragmenter,
    /// Limits the snapshots in progress.
    snapshots: Arc<Semaphore>,
    /// Cancels the streams that require a leader.
    leader_loss: LeaderLossNotifier,
    authenticator: Authenticator,
    http: HttpHandler,
}

/// The RPCs that a learner serves. Reads must be serializable.
const LEARNER_RPCS: [Rpc; 6] = [
    Rpc::Range,
    Rpc::RangeStream,
    Rpc::Status,
    Rpc::Snapshot,
    Rpc::HealthCheck,
    Rpc::HealthWatch,
];

/// The metadata key with which a client requires a leader.
const HAS_LEADER: &str = "hasleader";

/// More concurrent hashes would only take disk bandwidth from other requests.
const MAX_CONCURRENT_HASHES: usize = 1;

/// Limited for the same reason as hashes.
const MAX_CONCURRENT_LARGE_READS: usize = 2;

/// See [`Service::range_memory`].
const RANGE_MEMORY_KIB: u32 = 64 << 10;

/// Each snapshot in progress takes as much disk space as the whole state.
const MAX_CONCURRENT_SNAPSHOTS: usize = 2;

/// The per-request state passed to a handler.
pub(crate) struct Context {
    pub(crate) call: Call,
    guard: RegistryGuard,
    /// The length of the encoded request.
    pub(crate) received: usize,
    started: Instant,
    peer: SocketAddr,
    /// Whether the client's deadline is earlier than the server's.
    is_client_deadline: bool,
    /// The client's timeout, if it set one.
    client_timeout: Option<Duration>,
}

/// The successful result of a handler.
pub(crate) enum Reply {
    /// A single message.
    Message(Body),
    /// Messages that are produced while they are sent. The producer records them in the metrics.
    Stream(ResponseStream),
}

/// Describes a request in the slow request log.
struct RequestSummary<'a> {
    key: &'a [u8],
    range_end: &'a [u8],
    count: i64,
}

impl Reply {
    /// Replies with a single message of bounded size.
    fn unary(message: &impl Message) -> Self {
        Self::Message(Body::Message(crate::grpc::codec::frame(message)))
    }

    /// Replies with a stream of encoded messages, and records each in `method`.
    fn streaming<S>(method: &MethodMetrics, messages: S) -> Self
    where
        S: Stream<Item = Result<Bytes, Status>> + Send + 'static,
    {
        let method = method.clone();
        let counted = messages.inspect_ok(move |message| method.sent(message.len()));
        Self::Stream(Box::pin(counted))
    }

    /// Returns the size of a single message, or 0 for a stream.
    fn encoded_len(&self) -> usize {
        match self {
            Self::Message(Body::Message(message)) => message.len(),
            Self::Message(Body::Chunked(chunks)) => chunks.remaining(),
            Self::Message(_) | Self::Stream(_) => 0,
        }
    }
}

impl Context {
    /// Returns the time since the request was read.
    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the time until the request times out.
    fn remaining(&self) -> Duration {
        self.call.timeout.saturating_sub(self.elapsed())
    }

    /// Returns the time until the client's deadline, for requests that the server's timeout does not limit.
    fn client_remaining(&self) -> Option<Duration> {
        let timeout = self.client_timeout?;
        Some(timeout.saturating_sub(self.elapsed()))
    }

    /// Logs the request if it was slow. `read_start` is the elapsed time at which it began to read the store.
    fn log_if_slow<'a>(
        &self,
        service: &Service,
        method: &'static str,
        read_start: Option<Duration>,
        sent: usize,
        summary: impl FnOnce() -> RequestSummary<'a>,
    ) {
        let took = self.elapsed();
        if took < service.options.slow_request {
            return;
        }
        let summary = summary();
        let [(_, queued), (_, committed), (_, applied)] = self.call.timings.stages();
        tracing::warn!(
            method,
            key = %summary.key.escape_ascii(),
            range_end = %summary.range_end.escape_ascii(),
            count = summary.count,
            request_bytes = self.received,
            response_bytes = sent,
            took_ms = millis(took),
            // For a write: the time spent in the proposal queue, on the commit, and in the state machine.
            queued_ms = millis(queued),
            committed_ms = millis(committed),
            applied_ms = millis(applied),
            // For a read: the time until it was confirmed, then the time to read and encode.
            confirmed_ms = millis(read_start.unwrap_or_default()),
            read_ms = millis(read_start.map_or(Duration::ZERO, |from| took.saturating_sub(from))),
            user = self.call.caller.name(),
            peer = %self.peer,
            "slow request"
        );
    }
}

fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

impl Service {
    /// Returns the registry guard for a client. If etcd's authentication is enabled, its roles apply as well.
    fn guard_for(&self, peer: &Peer, caller: &Caller) -> RegistryGuard {
        let (by_certificate, by_user) = (
            self.certificate_privilege(peer),
            self.user_privilege(caller),
        );
        RegistryGuard::new(
            self.node.reader().clone(),
            self.options.guard,
            by_certificate,
            by_user,
        )
    }

    fn certificate_privilege(&self, peer: &Peer) -> Privilege {
        if peer.certificate().is_none() {
            return Privilege::Anonymous;
        }
        match ConnectionAuth::subject(peer) {
            Some(subject)
                if subject
                    .organizations
                    .iter()
                    .any(|group| group == SYSTEM_MASTERS) =>
            {
                Privilege::Admin
            }
            _ if self.options.uses_kubernetes_ca => Privilege::Anonymous,
            Some(subject) if subject.name == "root" => Privilege::Admin,
            _ => Privilege::Authenticated,
        }
    }

    fn user_privilege(&self, caller: &Caller) -> Privilege {
        if caller.name().is_empty() {
            return Privilege::Anonymous;
        }
        let view = self.node.reader().view();
        if !view.auth.is_enabled() {
            Privilege::Anonymous
        } else if self.node.judge(caller, Access::Root, &view.auth).is_ok() {
            Privilege::Admin
        } else {
            Privilege::Authenticated
        }
    }

    /// Creates the service state of a node. `stopping` becomes true when shutdown begins.
    pub fn new(
        member: MemberHandle,
        http: HttpHandler,
        authenticator: Authenticator,
        options: Options,
        stopping: Receiver<bool>,
    ) -> Arc<Self> {
        let node = member.node.clone();
        let methods =
            crate::grpc::metrics::methods(&node.metrics().registrar(), options.has_extensive_metrics);
        crate::grpc::metrics::export_range_total(&node, &methods);
        Arc::new(Self {
            member,
            node,
            methods,
            options,
            stopping,
            hashes: Offload::new(MAX_CONCURRENT_HASHES),
            large_reads: Arc::new(Offload::new(MAX_CONCURRENT_LARGE_READS)),
            queue_scans: Arc::new(Offload::new(1)),
            range_memory: Arc::new(MemoryBudget::new(RANGE_MEMORY_KIB)),
            defragmenter: Defragmenter::default(),
            snapshots: Arc::new(Semaphore::new(MAX_CONCURRENT_SNAPSHOTS)),
            leader_loss: LeaderLossNotifier::default(),
            authenticator,
            http,
        })
    }

    pub fn monitor_leader(
        self: &Arc<Self>,
        election_timeout: Duration,
    ) -> impl Future<Output = ()> + use<> {
        crate::grpc::cancel::monitor_leader(Arc::downgrade(self), election_timeout)
    }

    pub(crate) async fn grpc(&self, peer: &Peer, request: Request<GrpcBody>) -> Response<Body> {
        if request.method() != HttpMethod::POST {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = http::StatusCode::METHOD_NOT_ALLOWED;
            return response;
        }
        let path = request.uri().path();
        let rpc = Rpc::find(path);
        if self.node.is_learner() && !rpc.is_some_and(|rpc| LEARNER_RPCS.contains(&rpc)) {
            return crate::grpc::codec::error_response(&crate::grpc::status::NOT_SUPPORTED_FOR_LEARNER);
        }
        let Some(rpc) = rpc else {
            return crate::grpc::codec::error_response(&crate::grpc::status::unknown_method(path));
        };
        // Rare calls and large futures are boxed, because every stream's task is as large as the largest arm.
        macro_rules! boxed {
            ($handler:expr) => {
                Box::pin(self.unary(rpc, peer, request, $handler)).await
            };
        }
        match rpc {
            Rpc::Range => self.unary(rpc, peer, request, crate::kv::range).await,
            Rpc::Put => self.unary(rpc, peer, request, crate::kv::put).await,
            Rpc::Txn => self.unary(rpc, peer, request, crate::kv::txn).await,
            Rpc::Watch => {
                let open = |service: &Self, body, caller| service.watch(body, peer, caller);
                self.stream(rpc, peer, request, open).await
            }
            Rpc::LeaseKeepAlive => {
                let open = |service: &Self, body, caller| service.keep_alive(body, peer, caller);
                self.stream(rpc, peer, request, open).await
            }
            Rpc::DeleteRange => boxed!(crate::kv::delete_range),
            Rpc::RangeStream => boxed!(crate::kv::range_stream),
            Rpc::Compact => boxed!(crate::kv::compact),
            Rpc::LeaseGrant => boxed!(crate::lease::grant),
            Rpc::LeaseRevoke => boxed!(crate::lease::revoke),
            Rpc::LeaseTimeToLive => boxed!(crate::lease::time_to_live),
            Rpc::LeaseLeases => boxed!(crate::lease::leases),
            Rpc::Lock => boxed!(crate::lock::lock),
            Rpc::Unlock => boxed!(crate::lock::unlock),
            Rpc::Campaign => boxed!(crate::election::campaign),
            Rpc::Proclaim => boxed!(crate::election::proclaim),
            Rpc::Leader => boxed!(crate::election::leader),
            Rpc::Observe => boxed!(crate::election::observe),
            Rpc::Resign => boxed!(crate::election::resign),
            Rpc::MemberList => boxed!(crate::cluster::member_list),
            Rpc::MemberAdd => boxed!(crate::cluster::member_add),
            Rpc::MemberRemove => boxed!(crate::cluster::member_remove),
            Rpc::MemberUpdate => boxed!(crate::cluster::member_update),
            Rpc::MemberPromote => boxed!(crate::cluster::member_promote),
            Rpc::Status => boxed!(crate::maintenance::status),
            Rpc::MoveLeader => boxed!(crate::maintenance::move_leader),
            Rpc::Alarm => boxed!(crate::maintenance::alarm),
            Rpc::Downgrade => boxed!(crate::maintenance::downgrade),
            Rpc::HashKV => boxed!(crate::maintenance::hash::hash_kv),
            Rpc::Hash => boxed!(crate::maintenance::hash::hash),
            Rpc::Defragment => boxed!(defragmenter::defragment),
            Rpc::Snapshot => boxed!(crate::maintenance::snapshot::snapshot),
            Rpc::HealthCheck => boxed!(crate::health::check),
            Rpc::HealthWatch => boxed!(crate::health::watch),
            Rpc::AuthEnable => boxed!(crate::auth::enable),
            Rpc::AuthDisable => boxed!(crate::auth::disable),
            Rpc::AuthStatus => boxed!(crate::auth::status),
            Rpc::Authenticate => boxed!(crate::auth::authenticate),
            Rpc::UserAdd => boxed!(crate::auth::user_add),
            Rpc::UserGet => boxed!(crate::auth::user_get),
            Rpc::UserList => boxed!(crate::auth::user_list),
            Rpc::UserDelete => boxed!(crate::auth::user_delete),
            Rpc::UserChangePassword => boxed!(crate::auth::user_change_password),
            Rpc::UserGrantRole => boxed!(crate::auth::user_grant_role),
            Rpc::UserRevokeRole => boxed!(crate::auth::user_revoke_role),
            Rpc::RoleAdd => boxed!(crate::auth::role_add),
            Rpc::RoleGet => boxed!(crate::auth::role_get),
            Rpc::RoleList => boxed!(crate::auth::role_list),
            Rpc::RoleDelete => boxed!(crate::auth::role_delete),
            Rpc::RoleGrantPermission => boxed!(crate::auth::role_grant_permission),
            Rpc::RoleRevokePermission => boxed!(crate::auth::role_revoke_permission),
        }
    }

    /// Returns the metrics of an RPC.
    fn method_metrics(&self, rpc: Rpc) -> &MethodMetrics {
        &self.methods[rpc as usize]
    }

    /// Serves a call with a single request message: reads it, runs `handler`, and records the call.
    async fn unary<M, H>(
        &self,
        rpc: Rpc,
        peer: &Peer,
        request: Request<GrpcBody>,
        handler: H,
    ) -> Response<Body>
    where
        M: Message + Default,
        H: AsyncFnOnce(&Self, &Context, M) -> Result<Reply, Status>,
    {
        let method = self.method_metrics(rpc);
        let mut call = method.begin();
        let decode =
            |(context, encoded)| Ok((context, M::decode(encoded).map_err(|_| crate::grpc::status::MALFORMED)?));
        let reply = match self.read_request(rpc, peer, request).await.and_then(decode) {
            Ok((context, message)) => {
                let reply = match self.authorize(rpc, &context).await {
                    Ok(()) => handler(self, &context, message).await,
                    Err(status) => Err(status),
                };
                match reply {
                    // The client's deadline has a different code than the server's timeout.
                    Err(status) if status == crate::grpc::status::TIMEOUT && context.is_client_deadline => {
                        Err(crate::grpc::status::DEADLINE_EXCEEDED)
                    }
                    reply => reply,
                }
            }
            Err(status) => Err(status),
        };
        let sent = reply.as_ref().map_or(0, Reply::encoded_len);
        match reply {
            Ok(Reply::Message(body)) => {
                call.finish(Code::Ok);
                method.sent(sent);
                crate::grpc::codec::respond(body)
            }
            Ok(Reply::Stream(chunks)) => crate::grpc::codec::streaming_response(chunks, call.into_owned()),
            Err(status) => {
                call.finish(status.code());
                crate::grpc::codec::error_response(&status)
            }
        }
    }

    /// Reads the metadata and the encoded request, and builds the handler's context.
    async fn read_request(
        &self,
        rpc: Rpc,
        peer: &Peer,
        request: Request<GrpcBody>,
    ) -> Result<(Context, Bytes), Status> {
        let (client_timeout, token) = self.metadata(request.headers())?;
        let caller = self.caller(rpc, peer, token).await;
        let server_timeout = self.member.config.request_timeout;
        let timeout = client_timeout.map_or(server_timeout, |timeout| timeout.min(server_timeout));
        let limit = self.member.config.max_request_bytes + GRPC_OVERHEAD_BYTES;
        // The message almost always arrives with the headers, in which case no timer is needed.
        let encoded = lazy_timeout(crate::grpc::codec::read(request.into_body(), limit), timeout).await??;
        let received = encoded.len();
        self.method_metrics(rpc).received(received);
        let context = Context {
            guard: self.guard_for(peer, &caller),
            call: Call::of(caller, timeout),
            received,
            started: Instant::now(),
            peer: peer.address,
            is_client_deadline: client_timeout.is_some_and(|timeout| timeout < server_timeout),
            client_timeout,
        };
        Ok((context, encoded))
    }

    /// Authenticates the caller.
    async fn caller(&self, rpc: Rpc, peer: &Peer, token: Option<&HeaderValue>) -> Caller {
        if rpc.rule() == AuthRule::Public {
            return Caller::Nobody;
        }
        if let Some(caller) = self.authenticator.caller(&self.node, peer, token) {
            return caller;
        }
        // Another member may have issued the token just now.
        if self.node.reader().view().auth.is_enabled() {
            let call = Call::new(self.member.config.request_timeout);
            let _ = Box::pin(self.node.read_barrier(&call)).await;
        }
        let caller = self.authenticator.caller(&self.node, peer, token);
        caller.unwrap_or(Caller::Stranger)
    }

    /// Enforces the RPC's authorization rule.
    async fn authorize(&self, rpc: Rpc, context: &Context) -> Result<(), Status> {
        let access = match rpc.rule() {
            AuthRule::User => Access::Authenticated,
            AuthRule::Root => Access::Root,
            AuthRule::Public | AuthRule::Request => return Ok(()),
        };
        self.node.permit(&context.call, access).await?;
        context.guard.check_call(rpc)
    }

    /// Validates the request metadata. Returns the client's timeout and token, if present.
    fn metadata<'a>(
        &self,
        headers: &'a HeaderMap,
    ) -> Result<(Option<Duration>, Option<&'a HeaderValue>), Status> {
        let (mut timeout, mut authorization, mut token) = (None, None, None);
        for (name, value) in headers {
            match name.as_str() {
                "grpc-timeout" => timeout = value.to_str().ok().and_then(parse_timeout),
                HAS_LEADER if value == "true" && !self.node.status().has_leader => {
                    return Err(crate::grpc::status::NO_LEADER);
                }
                "token" => token = token.or(Some(value)),
                "authorization" => authorization = authorization.or(Some(value)),
                "client-api-version" if std::str::from_utf8(value.as_bytes()).is_err() => {
                    return Err(crate::grpc::status::INVALID_CLIENT_API_VERSION);
                }
                _ => {}
            }
        }
        Ok((timeout, token.or(authorization)))
    }

    pub(crate) async fn http(&self, peer: &Peer, request: Request<Arriving>) -> Response<Body> {
        Box::pin(self.http.respond(self, peer, request)).await
    }

    /// Serves a bidirectional streaming call until the client's deadline. `open` creates the response stream from the
    /// request body.
    async fn stream<S>(
        &self,
        rpc: Rpc,
        peer: &Peer,
        request: Request<GrpcBody>,
        open: impl FnOnce(&Self, GrpcBody, Caller) -> Result<S, Status>,
    ) -> Response<Body>
    where
        S: Stream<Item = Result<Bytes, Status>> + Send + Unpin + 'static,
    {
        let mut call = self.method_metrics(rpc).begin();
        let require_leader = requires_leader(request.headers());
        let opened = match self.metadata(request.headers()) {
            Ok((timeout, token)) => {
                let caller = self.caller(rpc, peer, token).await;
                open(self, request.into_body(), caller).map(|chunks| (timeout, chunks))
            }
            Err(status) => Err(status),
        };
        let (timeout, chunks) = match opened {
            Ok(opened) => opened,
            Err(status) => {
                call.finish(status.code());
                return crate::grpc::codec::error_response(&status);
            }
        };
        let call = call.into_owned();
        if timeout.is_some() || require_leader {
            let cancellable = Cancellable::new(chunks, timeout, &self.leader_loss, require_leader);
            crate::grpc::codec::streaming_response(cancellable, call)
        } else {
            crate::grpc::codec::streaming_response(chunks, call)
        }
    }

    fn watch(
        &self,
        inbound: GrpcBody,
        peer: &Peer,
        caller: Caller,
    ) -> Result<crate::watch::Call<GrpcBody>, Status> {
        let hub = self.node.hub();
        if hub.is_full() {
            return Err(crate::grpc::status::TOO_MANY_STREAMS);
        }
        let method = self.method_metrics(Rpc::Watch).clone();
        let guard = self.guard_for(peer, &caller);
        Ok(crate::watch::Call::new(inbound, hub, caller, method).guarded(guard))
    }
}

impl Serve for Service {
    async fn respond(&self, peer: &Peer, request: Request<Arriving>) -> Response<Body> {
        if is_grpc(&request) {
            self.grpc(peer, request.map(GrpcBody::Grpc)).await
        } else {
            self.http(peer, request).await
        }
    }
}

/// Returns whether the client wants the call to fail when this member has no leader.
fn requires_leader(headers: &HeaderMap) -> bool {
    headers
        .get_all(HAS_LEADER)
        .iter()
        .any(|value| value == "true")
}

/// Returns whether a request is gRPC: HTTP/2 with gRPC's content type, which may have a `+` or `;` suffix.
fn is_grpc(request: &Request<Arriving>) -> bool {
    request.version() == Version::HTTP_2
        && request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Like `tokio::time::timeout`, but only creates the timer if the first poll is pending.
pub(crate) async fn lazy_timeout<F: Future>(future: F, limit: Duration) -> Result<F::Output, Status> {
    let mut future = pin!(future);
    let first = std::future::poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await;
    match first {
        Poll::Ready(output) => Ok(output),
        Poll::Pending => tokio::time::timeout(limit, future)
            .await
            .map_err(|_| crate::grpc::status::DEADLINE_EXCEEDED),
    }
}

/// Parses a `grpc-timeout` header: up to eight digits and a unit. Returns `None` for anything else.
pub fn parse_timeout(header: &str) -> Option<Duration> {
    let (unit, digits) = header.as_bytes().split_last()?;
    if digits.is_empty() || digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let amount = digits
        .iter()
        .fold(0, |amount, digit| amount * 10 + u64::from(digit - b'0'));
    match unit {
        b'H' => Some(Duration::from_secs(amount * 3600)),
        b'M' => Some(Duration::from_secs(amount * 60)),
        b'S' => Some(Duration::from_secs(amount)),
        b'm' => Some(Duration::from_millis(amount)),
        b'u' => Some(Duration::from_micros(amount)),
        b'n' => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_parsed_in_all_units() {
        let table = [
            ("1H", Some(Duration::from_secs(3600))),
            ("2M", Some(Duration::from_secs(120))),
            ("3S", Some(Duration::from_secs(3))),
            ("99999999m", Some(Duration::from_millis(99_999_999))),
            ("5u", Some(Duration::from_micros(5))),
            ("6n", Some(Duration::from_nanos(6))),
            ("", None),
            ("S", None),
            ("1", None),
            ("-1S", None),
            ("1x", None),
            ("123456789S", None),
        ];
        for (text, duration) in table {
            assert_eq!(parse_timeout(text), duration, "{text:?}");
        }
    }

    #[tokio::test]
    async fn lazy_timeout_fails_with_deadline_exceeded() {
        assert_eq!(lazy_timeout(async { 1 }, Duration::ZERO).await, Ok(1));
        let never = lazy_timeout(std::future::pending::<()>(), Duration::from_millis(1));
        assert_eq!(never.await, Err(error::DEADLINE_EXCEEDED));
    }
}
