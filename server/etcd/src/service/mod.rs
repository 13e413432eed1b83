//! The etcd v3 API of a node: passes each request to the handler of its method, and returns the answer.
//!
//! Dispatch is one match on the RPC (`rpcs.rs`, which also says who may call it). A unary call is read, handled and
//! answered in the task of its stream: there are no layers, and only what is rare is boxed.

mod auth;
mod big_list;
pub mod cluster;
pub mod codec;
mod defragment;
mod election;
mod ending;
pub mod error;
mod follow;
mod frames;
mod guard;
mod hash;
pub mod health;
pub mod kv;
mod lease;
mod lock;
pub mod maintenance;
mod messages;
mod range_stream;
mod rpcs;
mod snapshot;
mod unread;
pub mod watch;

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use codec::Pieces;
use defragment::Defragments;
use ending::{Cuts, Ending};
pub use error::Status;
pub(crate) use frames::Frames;
use futures_util::{Stream, TryStreamExt as _};
use guard::{Guard, Privilege};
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
pub use rpcs::{Rpc, Rule};
use tokio::sync::Semaphore;
use tokio::sync::watch::Receiver;
use tonic::Code;
use unread::ListMemory;

use crate::authentication::{ConnectionAuth, Login};
use crate::http::Web;
use crate::metrics::GrpcMethod;

/// The group of Kubernetes' administrators. A certificate with this organization has full access.
const SYSTEM_MASTERS: &str = "system:masters";

/// How much longer than `--max-request-bytes` a message may be before it is not even read.
pub(crate) const RECEIVE_SLACK: usize = 512 * 1024;

/// The settings of the services.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long the rest of a long answer is kept while its client reads nothing.
    pub unread_timeout: Duration,
    /// A request that takes longer is logged.
    pub slow_request: Duration,
    /// Whether the latency of each gRPC method is recorded in a histogram.
    pub has_extensive_metrics: bool,
    /// When `/registry/` is guarded.
    pub guard: Enforcement,
    /// Whether the client port has the resource API's certificates, for lack of its own. That authority also signs for
    /// kubelets and tenants, so only its administrators count here.
    pub borrows_tls: bool,
}

/// Everything that answers on the client port; one for a node, shared by all connections.
pub struct Service {
    pub(crate) member: MemberHandle,
    pub(crate) node: Node,
    /// The metrics of each method, indexed by [`Rpc`].
    methods: Vec<GrpcMethod>,
    pub(crate) options: Options,
    /// True from the moment on when the server begins to stop.
    pub(crate) stopping: Receiver<bool>,
    /// Runs hashes; each one reads the whole store.
    hashes: Offload,
    /// Runs reads that are too long for a shard.
    long_reads: Arc<Offload>,
    /// Searches long queues of lock waiters and election candidates, apart from other long reads.
    queue_scans: Arc<Offload>,
    /// Memory of the answers that are sent while they are read, in KiB.
    list_memory: Arc<ListMemory>,
    defragments: Defragments,
    /// Snapshots being made or sent.
    snapshots: Arc<Semaphore>,
    /// Cuts streams that asked for a leader.
    cuts: Cuts,
    login: Login,
    web: Web,
}

/// What a learner answers; of the reads, only serializable ones.
const LEARNERS: [Rpc; 6] = [
    Rpc::Range,
    Rpc::RangeStream,
    Rpc::Status,
    Rpc::Snapshot,
    Rpc::HealthCheck,
    Rpc::HealthWatch,
];

/// The metadata with which a client says that it needs a leader.
const HAS_LEADER: &str = "hasleader";

/// Hashes that may run at once; more would only take the disk from everybody else.
const HASHES: usize = 1;

/// Long reads that run at once, for the same reason.
const LONG_READS: usize = 2;

/// See [`Service::list_memory`].
const LIST_MEMORY_KIB: u32 = 64 << 10;

/// Snapshots that may be made or sent at once: each takes disk space for the whole state.
const SNAPSHOTS: usize = 2;

/// What a handler knows besides its request.
pub(crate) struct Context {
    pub(crate) call: Call,
    guard: Guard,
    /// The length of the encoded request.
    pub(crate) received: usize,
    started: Instant,
    peer: SocketAddr,
    /// The client's deadline comes before the server's.
    is_client_deadline: bool,
    /// The client's deadline, if it has one.
    client_timeout: Option<Duration>,
}

/// What a handler gives back.
pub(crate) enum Outcome {
    /// The one message of the answer.
    Message(Body),
    /// Messages that are made while they are sent, and counted there.
    Pieces(Pieces),
}

/// For the log: what a request was about.
struct Subject<'a> {
    key: &'a [u8],
    range_end: &'a [u8],
    count: i64,
}

impl Outcome {
    /// The one message of an answer that is always short.
    fn of_message(message: &impl Message) -> Self {
        Self::Message(Body::Message(codec::frame(message)))
    }

    /// Many messages, each in one piece. `method` counts them.
    fn of_messages<S>(method: &GrpcMethod, messages: S) -> Self
    where
        S: Stream<Item = Result<Bytes, Status>> + Send + 'static,
    {
        let method = method.clone();
        let counted = messages.inspect_ok(move |message| method.sent(message.len()));
        Self::Pieces(Box::pin(counted))
    }

    /// Bytes of the one message.
    fn sent(&self) -> usize {
        match self {
            Self::Message(Body::Message(message)) => message.len(),
            Self::Message(Body::Chunked(chunks)) => chunks.remaining(),
            Self::Message(_) | Self::Pieces(_) => 0,
        }
    }
}

impl Context {
    /// Time since the request was read.
    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// What is left of the time that the request may take.
    fn left(&self) -> Duration {
        self.call.timeout.saturating_sub(self.elapsed())
    }

    /// The same by the client's own deadline alone, for requests that may take as long as the client likes.
    fn client_left(&self) -> Option<Duration> {
        let timeout = self.client_timeout?;
        Some(timeout.saturating_sub(self.elapsed()))
    }

    /// Logs the request if it took long. `read_from` is when it began to read the store.
    fn watch_slow<'a>(
        &self,
        service: &Service,
        method: &'static str,
        read_from: Option<Duration>,
        sent: usize,
        subject: impl FnOnce() -> Subject<'a>,
    ) {
        let took = self.elapsed();
        if took < service.options.slow_request {
            return;
        }
        let subject = subject();
        let [(_, queued), (_, committed), (_, applied)] = self.call.timings.stages();
        tracing::warn!(
            method,
            key = %subject.key.escape_ascii(),
            range_end = %subject.range_end.escape_ascii(),
            count = subject.count,
            request_bytes = self.received,
            response_bytes = sent,
            took_ms = millis(took),
            // For a write: the time it waited for its turn, for the log, and for the state machine.
            queued_ms = millis(queued),
            committed_ms = millis(committed),
            applied_ms = millis(applied),
            // For a read: the time until it was allowed, then the time to read and encode.
            confirmed_ms = millis(read_from.unwrap_or_default()),
            read_ms = millis(read_from.map_or(Duration::ZERO, |from| took.saturating_sub(from))),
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
    /// The guard of `/registry/` for one client. If etcd's authentication is enabled, its roles apply as well.
    fn guard_of(&self, peer: &Peer, caller: &Caller) -> Guard {
        let (by_certificate, by_user) = (
            self.privilege_of_certificate(peer),
            self.privilege_of_user(caller),
        );
        Guard::new(
            self.node.reader().clone(),
            self.options.guard,
            by_certificate,
            by_user,
        )
    }

    fn privilege_of_certificate(&self, peer: &Peer) -> Privilege {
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
            _ if self.options.borrows_tls => Privilege::Anonymous,
            Some(subject) if subject.name == "root" => Privilege::Admin,
            _ => Privilege::Authenticated,
        }
    }

    fn privilege_of_user(&self, caller: &Caller) -> Privilege {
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

    /// A service for the connections of one node. `stopping` turns true when the server begins to stop.
    pub fn new(
        member: MemberHandle,
        web: Web,
        login: Login,
        options: Options,
        stopping: Receiver<bool>,
    ) -> Arc<Self> {
        let node = member.node.clone();
        let methods =
            crate::metrics::methods(&node.metrics().registrar(), options.has_extensive_metrics);
        crate::metrics::export_range_total(&node, &methods);
        Arc::new(Self {
            member,
            node,
            methods,
            options,
            stopping,
            hashes: Offload::new(HASHES),
            long_reads: Arc::new(Offload::new(LONG_READS)),
            queue_scans: Arc::new(Offload::new(1)),
            list_memory: Arc::new(ListMemory::new(LIST_MEMORY_KIB)),
            defragments: Defragments::default(),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS)),
            cuts: Cuts::default(),
            login,
            web,
        })
    }

    /// Ends streams that asked for a leader when there has been none for long. Runs as long as there is the service.
    pub fn look_after_leader(
        self: &Arc<Self>,
        election_timeout: Duration,
    ) -> impl Future<Output = ()> + use<> {
        ending::look_after_leader(Arc::downgrade(self), election_timeout)
    }

    /// Answers a gRPC call, whose frames come from the wire or from the JSON gateway.
    pub(crate) async fn grpc(&self, peer: &Peer, request: Request<Frames>) -> Response<Body> {
        if request.method() != HttpMethod::POST {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = http::StatusCode::METHOD_NOT_ALLOWED;
            return response;
        }
        let path = request.uri().path();
        let rpc = Rpc::find(path);
        if self.node.is_learner() && !rpc.is_some_and(|rpc| LEARNERS.contains(&rpc)) {
            return codec::refuse(&error::NOT_FOR_LEARNER);
        }
        let Some(rpc) = rpc else {
            return codec::refuse(&error::unknown_method(path));
        };
        // Rare calls and large futures are boxed: the task of every stream is as large as the largest arm.
        macro_rules! boxed {
            ($handler:expr) => {
                Box::pin(self.unary(rpc, peer, request, $handler)).await
            };
        }
        match rpc {
            Rpc::Range => self.unary(rpc, peer, request, kv::range).await,
            Rpc::Put => self.unary(rpc, peer, request, kv::put).await,
            Rpc::Txn => self.unary(rpc, peer, request, kv::txn).await,
            Rpc::Watch => {
                let open = |service: &Self, body, caller| service.watch(body, peer, caller);
                self.stream(rpc, peer, request, open).await
            }
            Rpc::LeaseKeepAlive => {
                let open = |service: &Self, body, caller| service.keep_alive(body, peer, caller);
                self.stream(rpc, peer, request, open).await
            }
            Rpc::DeleteRange => boxed!(kv::delete_range),
            Rpc::RangeStream => boxed!(kv::range_stream),
            Rpc::Compact => boxed!(kv::compact),
            Rpc::LeaseGrant => boxed!(lease::grant),
            Rpc::LeaseRevoke => boxed!(lease::revoke),
            Rpc::LeaseTimeToLive => boxed!(lease::time_to_live),
            Rpc::LeaseLeases => boxed!(lease::leases),
            Rpc::Lock => boxed!(lock::lock),
            Rpc::Unlock => boxed!(lock::unlock),
            Rpc::Campaign => boxed!(election::campaign),
            Rpc::Proclaim => boxed!(election::proclaim),
            Rpc::Leader => boxed!(election::leader),
            Rpc::Observe => boxed!(election::observe),
            Rpc::Resign => boxed!(election::resign),
            Rpc::MemberList => boxed!(cluster::member_list),
            Rpc::MemberAdd => boxed!(cluster::member_add),
            Rpc::MemberRemove => boxed!(cluster::member_remove),
            Rpc::MemberUpdate => boxed!(cluster::member_update),
            Rpc::MemberPromote => boxed!(cluster::member_promote),
            Rpc::Status => boxed!(maintenance::status),
            Rpc::MoveLeader => boxed!(maintenance::move_leader),
            Rpc::Alarm => boxed!(maintenance::alarm),
            Rpc::Downgrade => boxed!(maintenance::downgrade),
            Rpc::HashKV => boxed!(hash::hash_kv),
            Rpc::Hash => boxed!(hash::hash),
            Rpc::Defragment => boxed!(defragment::defragment),
            Rpc::Snapshot => boxed!(snapshot::snapshot),
            Rpc::HealthCheck => boxed!(health::check),
            Rpc::HealthWatch => boxed!(health::watch),
            Rpc::AuthEnable => boxed!(auth::enable),
            Rpc::AuthDisable => boxed!(auth::disable),
            Rpc::AuthStatus => boxed!(auth::status),
            Rpc::Authenticate => boxed!(auth::authenticate),
            Rpc::UserAdd => boxed!(auth::user_add),
            Rpc::UserGet => boxed!(auth::user_get),
            Rpc::UserList => boxed!(auth::user_list),
            Rpc::UserDelete => boxed!(auth::user_delete),
            Rpc::UserChangePassword => boxed!(auth::user_change_password),
            Rpc::UserGrantRole => boxed!(auth::user_grant_role),
            Rpc::UserRevokeRole => boxed!(auth::user_revoke_role),
            Rpc::RoleAdd => boxed!(auth::role_add),
            Rpc::RoleGet => boxed!(auth::role_get),
            Rpc::RoleList => boxed!(auth::role_list),
            Rpc::RoleDelete => boxed!(auth::role_delete),
            Rpc::RoleGrantPermission => boxed!(auth::role_grant_permission),
            Rpc::RoleRevokePermission => boxed!(auth::role_revoke_permission),
        }
    }

    /// The counters of an RPC.
    fn counters(&self, rpc: Rpc) -> &GrpcMethod {
        &self.methods[rpc as usize]
    }

    /// Reads the one message of a call, passes it to the handler, and counts the call.
    async fn unary<M, H>(
        &self,
        rpc: Rpc,
        peer: &Peer,
        request: Request<Frames>,
        handler: H,
    ) -> Response<Body>
    where
        M: Message + Default,
        H: AsyncFnOnce(&Self, &Context, M) -> Result<Outcome, Status>,
    {
        let method = self.counters(rpc);
        let mut call = method.begin();
        let decode =
            |(context, encoded)| Ok((context, M::decode(encoded).map_err(|_| error::MALFORMED)?));
        let outcome = match self.open(rpc, peer, request).await.and_then(decode) {
            Ok((context, message)) => {
                let outcome = match self.admit(rpc, &context).await {
                    Ok(()) => handler(self, &context, message).await,
                    Err(status) => Err(status),
                };
                match outcome {
                    // The client's own deadline has another code than the server's.
                    Err(status) if status == error::TIMEOUT && context.is_client_deadline => {
                        Err(error::DEADLINE_EXCEEDED)
                    }
                    outcome => outcome,
                }
            }
            Err(status) => Err(status),
        };
        let sent = outcome.as_ref().map_or(0, Outcome::sent);
        match outcome {
            Ok(Outcome::Message(body)) => {
                call.ended(Code::Ok);
                method.sent(sent);
                codec::respond(body)
            }
            Ok(Outcome::Pieces(pieces)) => codec::respond_in_pieces(pieces, call.into_owned()),
            Err(status) => {
                call.ended(status.code());
                codec::refuse(&status)
            }
        }
    }

    /// Everything before the handler: metadata, then the encoded message.
    async fn open(
        &self,
        rpc: Rpc,
        peer: &Peer,
        request: Request<Frames>,
    ) -> Result<(Context, Bytes), Status> {
        let (client_timeout, token) = self.metadata(request.headers())?;
        let caller = self.caller(rpc, peer, token).await;
        let own_timeout = self.member.config.request_timeout;
        let timeout = client_timeout.map_or(own_timeout, |timeout| timeout.min(own_timeout));
        let limit = self.member.config.max_request_bytes + RECEIVE_SLACK;
        // The message nearly always comes together with its headers. Only if not, the wait needs a timer.
        let encoded = promptly(codec::read(request.into_body(), limit), timeout).await??;
        let received = encoded.len();
        self.counters(rpc).received(received);
        let context = Context {
            guard: self.guard_of(peer, &caller),
            call: Call::of(caller, timeout),
            received,
            started: Instant::now(),
            peer: peer.address,
            is_client_deadline: client_timeout.is_some_and(|timeout| timeout < own_timeout),
            client_timeout,
        };
        Ok((context, encoded))
    }

    /// Finds out in whose name a call is made.
    async fn caller(&self, rpc: Rpc, peer: &Peer, token: Option<&HeaderValue>) -> Caller {
        if rpc.rule() == Rule::Anybody {
            return Caller::Nobody;
        }
        if let Some(caller) = self.login.caller(&self.node, peer, token) {
            return caller;
        }
        // Another member may have given out the token a moment ago.
        if self.node.reader().view().auth.is_enabled() {
            let call = Call::new(self.member.config.request_timeout);
            let _ = Box::pin(self.node.read_barrier(&call)).await;
        }
        let caller = self.login.caller(&self.node, peer, token);
        caller.unwrap_or(Caller::Stranger)
    }

    /// Refuses callers who may not use an RPC at all.
    async fn admit(&self, rpc: Rpc, context: &Context) -> Result<(), Status> {
        let asked = match rpc.rule() {
            Rule::User => Access::Authenticated,
            Rule::Root => Access::Root,
            Rule::Anybody | Rule::Request => return Ok(()),
        };
        self.node.permit(&context.call, asked).await?;
        context.guard.call(rpc)
    }

    /// Checks the metadata of a request. Returns the client's timeout, if there is one, and what it shows of itself.
    fn metadata<'a>(
        &self,
        headers: &'a HeaderMap,
    ) -> Result<(Option<Duration>, Option<&'a HeaderValue>), Status> {
        let (mut timeout, mut authorization, mut token) = (None, None, None);
        for (name, value) in headers {
            match name.as_str() {
                "grpc-timeout" => timeout = value.to_str().ok().and_then(parse_timeout),
                HAS_LEADER if value == "true" && !self.node.status().has_leader => {
                    return Err(error::NO_LEADER);
                }
                "token" => token = token.or(Some(value)),
                "authorization" => authorization = authorization.or(Some(value)),
                "client-api-version" if std::str::from_utf8(value.as_bytes()).is_err() => {
                    return Err(error::INVALID_CLIENT_API_VERSION);
                }
                _ => {}
            }
        }
        Ok((timeout, token.or(authorization)))
    }

    /// Answers a request that is not gRPC.
    pub(crate) async fn http(&self, peer: &Peer, request: Request<Arriving>) -> Response<Body> {
        Box::pin(self.web.respond(self, peer, request)).await
    }

    /// Answers a call with many messages in both directions, until the client's deadline. `open` makes the pieces of the
    /// answer from the body of the request.
    async fn stream<S>(
        &self,
        rpc: Rpc,
        peer: &Peer,
        request: Request<Frames>,
        open: impl FnOnce(&Self, Frames, Caller) -> Result<S, Status>,
    ) -> Response<Body>
    where
        S: Stream<Item = Result<Bytes, Status>> + Send + Unpin + 'static,
    {
        let mut call = self.counters(rpc).begin();
        let needs_leader = asks_for_leader(request.headers());
        let opened = match self.metadata(request.headers()) {
            Ok((timeout, token)) => {
                let caller = self.caller(rpc, peer, token).await;
                open(self, request.into_body(), caller).map(|pieces| (timeout, pieces))
            }
            Err(status) => Err(status),
        };
        let (timeout, pieces) = match opened {
            Ok(opened) => opened,
            Err(status) => {
                call.ended(status.code());
                return codec::refuse(&status);
            }
        };
        let call = call.into_owned();
        if timeout.is_some() || needs_leader {
            let ending = Ending::new(pieces, timeout, &self.cuts, needs_leader);
            codec::respond_in_pieces(ending, call)
        } else {
            codec::respond_in_pieces(pieces, call)
        }
    }

    fn watch(
        &self,
        inbound: Frames,
        peer: &Peer,
        caller: Caller,
    ) -> Result<watch::Call<Frames>, Status> {
        let hub = self.node.hub();
        if hub.is_full() {
            return Err(error::TOO_MANY_STREAMS);
        }
        let method = self.counters(Rpc::Watch).clone();
        let guard = self.guard_of(peer, &caller);
        Ok(watch::Call::new(inbound, hub, caller, method).guarded(guard))
    }
}

impl Serve for Service {
    async fn respond(&self, peer: &Peer, request: Request<Arriving>) -> Response<Body> {
        if is_grpc(&request) {
            self.grpc(peer, request.map(Frames::Wire)).await
        } else {
            self.http(peer, request).await
        }
    }
}

/// Whether a client wants its call to fail when this member has no leader.
fn asks_for_leader(headers: &HeaderMap) -> bool {
    headers
        .get_all(HAS_LEADER)
        .iter()
        .any(|value| value == "true")
}

/// Whether a request is gRPC: it uses HTTP/2 and has gRPC's content type, which may go on after `+` or `;`.
fn is_grpc(request: &Request<Arriving>) -> bool {
    request.version() == Version::HTTP_2
        && request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Polls once before it arms a timer.
pub(crate) async fn promptly<F: Future>(future: F, limit: Duration) -> Result<F::Output, Status> {
    let mut future = pin!(future);
    let first = std::future::poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await;
    match first {
        Poll::Ready(output) => Ok(output),
        Poll::Pending => tokio::time::timeout(limit, future)
            .await
            .map_err(|_| error::DEADLINE_EXCEEDED),
    }
}

/// Reads a `grpc-timeout`: up to eight digits and a unit. Anything else counts as none.
pub fn parse_timeout(text: &str) -> Option<Duration> {
    let (unit, digits) = text.as_bytes().split_last()?;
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
    fn timeouts_of_all_units_are_read() {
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
    async fn a_call_that_takes_too_long_gets_a_deadline_error() {
        assert_eq!(promptly(async { 1 }, Duration::ZERO).await, Ok(1));
        let never = promptly(std::future::pending::<()>(), Duration::from_millis(1));
        assert_eq!(never.await, Err(error::DEADLINE_EXCEEDED));
    }
}
