//! The state that all services share, and the request pipeline around their handlers: metadata, authentication,
//! authorization, decoding and metrics.

mod defragmenter;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use defragmenter::Defragmenter;
use futures_util::{Stream, TryStreamExt as _};
use holdfast_net::body::Body;
use holdfast_net::listener::Peer;
use holdfast_net::offload::Offload;
use holdfast_proto::etcd::etcdserverpb::ResponseHeader;
use holdfast_state::auth::Access;
use holdfast_store::Store;
use holdfast_store::auth::{Caller, Enforcement};
use holdfast_store::request::RequestContext;
use http::{HeaderMap, HeaderValue, Request, Response};
use prost::Message;
use tokio::sync::Semaphore;
use tokio::sync::watch::Receiver;
use tonic::Code;

use crate::authentication::{Authenticator, ConnectionAuth};
use crate::grpc::backpressure::MemoryBudget;
use crate::grpc::cancel::Cancellable;
use crate::grpc::codec::ResponseStream;
use crate::grpc::metrics::MethodMetrics;
use crate::grpc::{
    AuthRule, GrpcBody, Rpc, Status, codec, lazy_timeout, metrics, parse_timeout, status,
};
use crate::registry_guard::{Privilege, RegistryGuard};

/// The Kubernetes administrators group. A certificate with this organization has full access.
const SYSTEM_MASTERS: &str = "system:masters";

/// How far a message may exceed `--max-request-bytes` before it is rejected without being read.
pub(crate) const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

/// The maximum cost of a read on a shard, in the units of [`holdfast_state::Reader::range_with_budget`]: a few
/// milliseconds.
pub(crate) const MAX_INLINE_READ_COST: u64 = 10_000;

/// Configuration of the gRPC services.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long a large response is kept while its client reads nothing.
    pub response_idle_timeout: Duration,
    /// Requests that take longer than this are logged.
    pub slow_request: Duration,
    /// Whether the latency of each gRPC method is recorded in a histogram.
    pub has_extensive_metrics: bool,
    /// When the registry guard protects `/registry/`.
    pub guard: Enforcement,
    /// Whether the client port has no certificates of its own and uses those of the Kubernetes API. That CA also signs
    /// for kubelets and tenants, so only its administrator certificates grant privileges.
    pub uses_kubernetes_ca: bool,
    /// A command that saves a snapshot as an administrator. It is suggested to local clients that are denied one.
    pub snapshot_command: Option<String>,
    /// A problem that `Status` reports among its errors.
    pub warning: Receiver<Option<&'static str>>,
}

/// The state of the gRPC services. There is one per node, shared by all connections.
pub(crate) struct Service {
    pub(crate) store: Store,
    /// The metrics of each method, indexed by [`Rpc`].
    methods: Vec<MethodMetrics>,
    pub(crate) options: Options,
    /// Becomes true once the clients have been told to reconnect elsewhere.
    pub(crate) draining: Receiver<bool>,
    /// Computes hashes, each of which reads the whole store.
    pub(crate) hashes: Offload,
    /// Runs reads that are too large for a shard.
    pub(crate) large_reads: Arc<Offload>,
    /// Scans long queues of lock waiters and election candidates, separately from other large reads.
    pub(crate) queue_scans: Arc<Offload>,
    /// The memory budget of large range responses.
    pub(crate) range_memory: Arc<MemoryBudget>,
    pub(crate) defragmenter: Defragmenter,
    /// Limits the snapshots in progress.
    pub(crate) snapshots: Arc<Semaphore>,
    pub(crate) authenticator: Authenticator,
}

/// The metadata key with which a client requires a leader.
const HAS_LEADER: &str = "hasleader";

/// More concurrent hashes would only take disk bandwidth from other requests.
const MAX_CONCURRENT_HASHES: usize = 1;

/// Limited for the same reason as hashes.
const MAX_CONCURRENT_LARGE_READS: usize = 2;

/// The size of [`Service::range_memory`].
pub(crate) const RANGE_MEMORY_KIB: u32 = 64 << 10;

/// Each snapshot in progress takes as much disk space as the whole state.
const MAX_CONCURRENT_SNAPSHOTS: usize = 2;

/// The per-request state passed to a handler.
pub(crate) struct Context {
    pub(crate) ctx: RequestContext,
    pub(crate) guard: RegistryGuard,
    /// The length of the encoded request.
    pub(crate) received: usize,
    started: Instant,
    pub(crate) peer: SocketAddr,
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
pub(crate) struct RequestSummary<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) range_end: &'a [u8],
    pub(crate) count: i64,
}

impl Reply {
    /// Replies with a single message of bounded size.
    pub(crate) fn unary(message: &impl Message) -> Self {
        Self::Message(Body::Message(codec::frame(message)))
    }

    /// Replies with a stream of encoded messages, and records each in `method`.
    pub(crate) fn streaming<S>(method: &MethodMetrics, messages: S) -> Self
    where
        S: Stream<Item = Result<Bytes, Status>> + Send + 'static,
    {
        let method = method.clone();
        let counted = messages.inspect_ok(move |message| method.sent(message.len()));
        Self::Stream(Box::pin(counted))
    }

    /// Returns the size of a single message, or 0 for a stream.
    pub(crate) fn encoded_len(&self) -> usize {
        match self {
            Self::Message(Body::Message(message)) => message.len(),
            Self::Message(Body::Chunked(chunks)) => chunks.remaining(),
            Self::Message(_) | Self::Stream(_) => 0,
        }
    }
}

impl Context {
    /// Returns the time since the request was read.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the time until the request times out.
    pub(crate) fn remaining(&self) -> Duration {
        self.ctx.timeout.saturating_sub(self.elapsed())
    }

    /// Returns the time until the client's deadline, for requests that the server's timeout does not limit.
    pub(crate) fn client_remaining(&self) -> Option<Duration> {
        let timeout = self.client_timeout?;
        Some(timeout.saturating_sub(self.elapsed()))
    }

    /// Logs the request if it was slow. `read_start` is the elapsed time at which it began to read the store.
    pub(crate) fn log_if_slow<'a>(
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
        let [(_, queued), (_, committed), (_, applied)] = self.ctx.timings.stages();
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
            user = self.ctx.caller.name(),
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
    pub(crate) fn guard_for(&self, peer: &Peer, caller: &Caller) -> RegistryGuard {
        let (by_certificate, by_user) = (
            self.certificate_privilege(peer),
            self.user_privilege(caller),
        );
        RegistryGuard::new(
            self.store.reader().clone(),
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
        let view = self.store.reader().view();
        if !view.auth.is_enabled() {
            Privilege::Anonymous
        } else if self
            .store
            .authorize_local(caller, Access::Root, &view.auth)
            .is_ok()
        {
            Privilege::Admin
        } else {
            Privilege::Authenticated
        }
    }

    /// Creates the service state of a node. `draining` becomes true when shutdown begins.
    pub(crate) fn new(
        store: Store,
        authenticator: Authenticator,
        options: Options,
        draining: Receiver<bool>,
    ) -> Self {
        let methods = metrics::methods(&store.metrics().registrar(), options.has_extensive_metrics);
        metrics::export_range_total(&store, &methods);
        Self {
            store,
            methods,
            options,
            draining,
            hashes: Offload::new(MAX_CONCURRENT_HASHES),
            large_reads: Arc::new(Offload::new(MAX_CONCURRENT_LARGE_READS)),
            queue_scans: Arc::new(Offload::new(1)),
            range_memory: Arc::new(MemoryBudget::new(RANGE_MEMORY_KIB)),
            defragmenter: Defragmenter::default(),
            snapshots: Arc::new(Semaphore::new(MAX_CONCURRENT_SNAPSHOTS)),
            authenticator,
        }
    }

    /// Returns the metrics of an RPC.
    pub(crate) fn method_metrics(&self, rpc: Rpc) -> &MethodMetrics {
        &self.methods[rpc as usize]
    }

    /// Serves a call with a single request message: reads it, runs `handler`, and records the call.
    pub(crate) async fn unary<M, H>(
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
            |(context, encoded)| Ok((context, M::decode(encoded).map_err(|_| status::MALFORMED)?));
        let reply = match self.read_request(rpc, peer, request).await.and_then(decode) {
            Ok((context, message)) => {
                let reply = match self.authorize(rpc, &context).await {
                    Ok(()) => handler(self, &context, message).await,
                    Err(status) => Err(status),
                };
                match reply {
                    // The client's deadline has a different code than the server's timeout.
                    Err(status) if status == status::TIMEOUT && context.is_client_deadline => {
                        Err(status::DEADLINE_EXCEEDED)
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
                codec::respond(body)
            }
            Ok(Reply::Stream(chunks)) => codec::streaming_response(chunks, call.into_owned()),
            Err(status) => {
                call.finish(status.code());
                codec::error_response(&status)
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
        let server_timeout = self.store.config().request_timeout;
        let timeout = client_timeout.map_or(server_timeout, |timeout| timeout.min(server_timeout));
        let limit = self.store.config().max_request_bytes + GRPC_OVERHEAD_BYTES;
        // The message almost always arrives with the headers, in which case no timer is needed.
        let encoded = lazy_timeout(codec::read(request.into_body(), limit), timeout).await??;
        let received = encoded.len();
        self.method_metrics(rpc).received(received);
        let context = Context {
            guard: self.guard_for(peer, &caller),
            ctx: RequestContext::for_caller(caller, timeout),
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
            return Caller::Anonymous;
        }
        if let Some(caller) = self.authenticator.caller(&self.store, peer, token) {
            return caller;
        }
        // Another member may have issued the token just now.
        if self.store.reader().view().auth.is_enabled() {
            let ctx = RequestContext::new(self.store.config().request_timeout);
            let _ = Box::pin(self.store.read_barrier(&ctx)).await;
        }
        let caller = self.authenticator.caller(&self.store, peer, token);
        caller.unwrap_or(Caller::UnknownToken)
    }

    /// Enforces the RPC's authorization rule.
    async fn authorize(&self, rpc: Rpc, context: &Context) -> Result<(), Status> {
        let access = match rpc.rule() {
            AuthRule::User => Access::Authenticated,
            AuthRule::Root => Access::Root,
            AuthRule::Public | AuthRule::Request => return Ok(()),
        };
        self.store.authorize(&context.ctx, access).await?;
        context.guard.check_call(rpc).map_err(|error| match &self.options.snapshot_command {
            Some(command) if rpc == Rpc::Snapshot && context.peer.ip().is_loopback() => Status::new(
                error.code(),
                format!("etcdserver: permission denied: a snapshot contains Secrets, so it needs a certificate. Run: {command}"),
            ),
            _ => error,
        })
    }

    /// Delays the rejection of a read without a leader. Clients repeat it at once, up to 100 times, and log each attempt.
    pub(crate) async fn delay_retry(&self) {
        if self.store.is_isolated() {
            tokio::time::sleep(self.store.config().election_timeout).await;
        }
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
                HAS_LEADER
                    if value == "true" && (self.store.is_isolated() || self.store.is_cut_off()) =>
                {
                    return Err(status::NO_LEADER);
                }
                "token" => token = token.or(Some(value)),
                "authorization" => authorization = authorization.or(Some(value)),
                "client-api-version" if std::str::from_utf8(value.as_bytes()).is_err() => {
                    return Err(status::INVALID_CLIENT_API_VERSION);
                }
                _ => {}
            }
        }
        Ok((timeout, token.or(authorization)))
    }

    /// Serves a bidirectional streaming call until the client's deadline. `open` creates the response stream from the
    /// request body.
    pub(crate) async fn stream<S>(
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
                return codec::error_response(&status);
            }
        };
        let call = call.into_owned();
        if timeout.is_some() || require_leader {
            let cancellable = Cancellable::new(
                chunks,
                timeout,
                require_leader.then(|| self.store.cut_off()),
            );
            codec::streaming_response(cancellable, call)
        } else {
            codec::streaming_response(chunks, call)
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

/// Fills in a response header, in which the state machine has set only the revision.
pub(crate) fn fill_header(service: &Service, header: &mut Option<ResponseHeader>) {
    let revision = header.as_ref().map_or(0, |header| header.revision);
    *header = Some(service.store.header(revision));
}

/// Stops the node because its store cannot be read, and returns the status for the client.
pub(crate) fn store_failure(store: &Store, error: &holdfast_state::StoreError) -> Status {
    store.stop_with_error(format!(
        "the store cannot be read: {}",
        holdfast_api::error_chain(error)
    ));
    status::STORE_FAILURE
}

/// Reports a response that does not match its command, which is a bug in the state machine.
pub(crate) fn unexpected_response() -> Status {
    tracing::error!("a command returned a response of the wrong type");
    status::STORE_FAILURE
}
