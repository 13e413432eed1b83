//! The gRPC peer client. Each link has its own connection, which is maintained until the link is dropped.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt as _, TryFutureExt as _};
use holdfast_net::dialer::{Channel, Connection, Connector};
use holdfast_net::{BoxFuture, dialer};
use holdfast_proto::peer::peer_client::PeerClient;
use holdfast_proto::peer::{MembersRequest, MembersResponse};
use parking_lot::Mutex;
use prometheus::{Histogram, IntCounter};
use tokio::sync::watch;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status};

use super::addresses::PeerAddresses;
use super::handshake::{Handshaker, PendingHandshake};
use super::rpc::{self, with_rpcs};
use super::server::{
    CLUSTER_HEADER, FROM_HEADER, MAX_MESSAGE_BYTES, MEMBER_REMOVED_CODE, TO_HEADER,
};
use super::{Peer, PeerError, RequestStream, Transport};
use crate::metrics::Metrics;
use crate::runtime::supervised;
use crate::storage::data_dir::superseded_message;

/// The initial and maximum backoff between connection attempts.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Probes wait for the next attempt, so the shared link backs off less than they are patient.
const MAX_CONTROL_BACKOFF: Duration = Duration::from_millis(100);

/// After a timeout, another attempt runs beside the usual ones, with timeouts that are this many times longer.
pub(crate) const SLOW_LINK_FACTOR: u32 = 8;

/// No warning is logged for a peer that reconnects, or finishes starting, within this time.
const WARNING_DELAY: Duration = Duration::from_secs(2);
/// How often that warning is repeated.
const REMINDER_INTERVAL: Duration = Duration::from_secs(300);

/// The minimum time that an RPC waits for the connection to be established.
const MIN_CONNECT_WAIT: Duration = Duration::from_millis(500);

/// The identity and timeout with which this member calls its peers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerClientConfig {
    /// Whether TLS authenticates the peers that have a secure URL.
    pub(crate) verifies_peers: bool,
    /// The cluster ID.
    pub cluster_id: u64,
    /// The local member ID.
    pub member_id: u64,
    /// The connect timeout, and how long a peer may be silent before its connection is considered dead.
    pub timeout: Duration,
}

/// The purpose of the link that all small RPCs to a member share.
const CONTROL: &str = "control";

struct Shared {
    config: PeerClientConfig,
    addresses: Arc<PeerAddresses>,
    handshaker: Arc<Handshaker>,
    metrics: Arc<Metrics>,
    connector: Arc<dyn Connector>,
    /// The time since which each member has been connected. Every live connection holds a strong reference.
    connected_since: Mutex<BTreeMap<u64, Weak<Instant>>>,
}

impl Shared {
    fn request<T>(&self, to: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let headers = request.metadata_mut();
        let PeerClientConfig {
            cluster_id,
            member_id,
            ..
        } = self.config;
        for (name, id) in [
            (CLUSTER_HEADER, cluster_id),
            (FROM_HEADER, member_id),
            (TO_HEADER, to),
        ] {
            if let Ok(value) = AsciiMetadataValue::try_from(format!("{id:x}")) {
                headers.insert(name, value);
            }
        }
        request
    }

    /// Marks a member as connected for as long as the returned value is held.
    fn hold_connected(&self, to: u64) -> Arc<Instant> {
        let mut all = self.connected_since.lock();
        let since = all.get(&to).and_then(Weak::upgrade);
        let since = since.unwrap_or_else(|| Arc::new(Instant::now()));
        all.insert(to, Arc::downgrade(&since));
        since
    }

    /// Handles a peer's report that this cluster was superseded. Without TLS, anybody could have sent it.
    fn superseded(&self, handshake: PendingHandshake, to: u64, url: &str) {
        let message = format!(
            "{} (reported by member {to:x} at {url})",
            superseded_message(self.config.cluster_id)
        );
        let is_secure = url.starts_with("https://") || url.starts_with("unixs://");
        if is_secure && self.config.verifies_peers {
            handshake.quarantine(message);
        } else if self.metrics.superseded.get() == 0 {
            self.metrics.superseded.set(1);
            tracing::error!(
                "{message}. This member keeps serving, because TLS has not authenticated that peer. If the report is true, \
                 stop it now: the new cluster will never see its writes"
            );
        }
    }

    /// Connects to a member, and performs the handshake.
    async fn connect(
        &self,
        to: u64,
        attempt: usize,
        timeout: Duration,
    ) -> io::Result<(Channel, Connection)> {
        let urls = self.addresses.peer_urls(to);
        let unknown = || io::Error::new(io::ErrorKind::NotFound, "its address is not known");
        let url = urls.get(attempt % urls.len().max(1)).ok_or_else(unknown)?;
        let (channel, mut connection) = dialer::open(&*self.connector, url, timeout).await?;
        let sent = self
            .metrics
            .peer_sent_bytes
            .with_label_values(&[&format!("{to:x}")]);
        let channel = channel.with_sent_counter(sent);
        let rejected = |error: PeerError| io::Error::other(error.to_string());
        let handshake = self.handshaker.begin(to).map_err(rejected)?;
        let mut client = PeerClient::new(channel.clone());
        let hello = client.hello(self.request(to, handshake.request()));
        let hello = tokio::time::timeout(timeout, hello);
        let response = tokio::select! {
            biased;
            reason = &mut connection => return Err(reason),
            response = hello => response.map_err(|_| io::ErrorKind::TimedOut)?,
        };
        let response = match response {
            Ok(response) => response.into_inner(),
            Err(status) => {
                if status.code() == MEMBER_REMOVED_CODE {
                    handshake.rejected_as_removed();
                } else if status
                    .message()
                    .contains(&superseded_message(self.config.cluster_id))
                {
                    self.superseded(handshake, to, url);
                }
                return Err(io::Error::other(status.message().to_owned()));
            }
        };
        let result = self.handshaker.finish(handshake, response);
        result.await.map_err(rejected)?;
        Ok((channel, connection))
    }
}

/// The gRPC transport. It must be used on a single tokio runtime.
pub(crate) struct GrpcTransport {
    shared: Arc<Shared>,
    controls: Mutex<BTreeMap<u64, Arc<PeerConnection>>>,
}

impl GrpcTransport {
    /// Creates a transport to the members in `addresses`.
    pub(crate) fn new(
        config: PeerClientConfig,
        addresses: Arc<PeerAddresses>,
        handshaker: Arc<Handshaker>,
        metrics: Arc<Metrics>,
        connector: Arc<dyn Connector>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                config,
                addresses,
                handshaker,
                metrics,
                connector,
                connected_since: Mutex::default(),
            }),
            controls: Mutex::default(),
        }
    }

    fn new_connection(&self, to: u64, purpose: &'static str) -> Arc<PeerConnection> {
        let (peer, metrics) = (format!("{to:x}"), &self.shared.metrics);
        Arc::new(PeerConnection {
            shared: self.shared.clone(),
            to,
            purpose,
            failures: metrics.peer_sent_failures.with_label_values(&[&peer]),
            round_trips: metrics.peer_round_trip.with_label_values(&[&peer]),
            connection: OnceLock::new(),
        })
    }
}

impl Transport for GrpcTransport {
    fn peer_client(&self, to: u64, purpose: &'static str) -> Arc<dyn Peer> {
        self.new_connection(to, purpose)
    }

    fn control(&self, to: u64) -> Arc<dyn Peer> {
        let mut controls = self.controls.lock();
        if controls.get(&to).is_some_and(|link| link.has_ended()) {
            controls.remove(&to);
        }
        let link = controls
            .entry(to)
            .or_insert_with(|| self.new_connection(to, CONTROL));
        link.clone()
    }

    fn connected_for(&self, to: u64) -> Duration {
        let since = self
            .shared
            .connected_since
            .lock()
            .get(&to)
            .and_then(Weak::upgrade);
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn disconnected(&self, to: u64) -> BoxFuture<()> {
        let state = self
            .controls
            .lock()
            .get(&to)
            .and_then(|link| link.connection.get().cloned());
        Box::pin(async move {
            match state.filter(|state| state.borrow().channel.is_some()) {
                Some(mut state) => drop(state.wait_for(|state| state.channel.is_none()).await),
                None => std::future::pending().await,
            }
        })
    }
}

/// A link to one member. It connects on first use.
struct PeerConnection {
    shared: Arc<Shared>,
    to: u64,
    purpose: &'static str,
    failures: IntCounter,
    round_trips: Histogram,
    /// Dropping the link ends the task that maintains its connection.
    connection: OnceLock<watch::Receiver<LinkState>>,
}

#[derive(Default)]
struct LinkState {
    /// The connection, while it is established.
    channel: Option<Channel>,
    /// The number of failed connection attempts.
    failures: u64,
}

type Client = PeerClient<Channel>;

/// A newtype for [`RequestStream`]. The compiler cannot prove that an RPC future is `Send` if it uses the boxed trait
/// directly.
struct OutgoingStream<T>(RequestStream<T>);

impl<T> Stream for OutgoingStream<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.as_mut().poll_next(context)
    }
}

impl PeerConnection {
    fn has_ended(&self) -> bool {
        self.connection
            .get()
            .is_some_and(|connection| connection.has_changed().is_err())
    }

    /// Returns a client once the connection is established. Fails if the next attempt to establish it fails.
    fn client(&self) -> impl Future<Output = Result<Client, PeerError>> + Send + use<> {
        let to = self.to;
        let connection = self.connection.get_or_init(|| {
            let (sender, receiver) = watch::channel(LinkState::default());
            tokio::spawn(supervised(maintain_connection(
                self.shared.clone(),
                to,
                self.purpose,
                sender,
            )));
            receiver
        });
        let mut connection = connection.clone();
        // TCP, TLS and the handshake take several round trips, so the wait grows with the election timeout.
        let wait = MIN_CONNECT_WAIT.max(self.shared.config.timeout / 2);
        async move {
            let failures = connection.borrow().failures;
            let decided =
                connection.wait_for(|state| state.channel.is_some() || state.failures > failures);
            let Ok(Ok(state)) = tokio::time::timeout(wait, decided).await else {
                return Err(PeerError::NotConnected(to));
            };
            let channel = state.channel.clone().ok_or(PeerError::NotConnected(to))?;
            Ok(PeerClient::new(channel)
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES))
        }
    }
}

impl Peer for PeerConnection {
    fn call(&self, request: rpc::Request) -> BoxFuture<Result<rpc::Response, PeerError>> {
        let (client, shared, to) = (self.client(), self.shared.clone(), self.to);
        let (failures, round_trips) = (self.failures.clone(), self.round_trips.clone());
        let send = async move {
            let (mut client, started) = (client.await?, Instant::now());
            macro_rules! send {
                ($($name:ident $method:ident($request:ident) -> $response:ident),*;
                 $($stream:ident $open:ident($sent:ident) -> $received:ident),*) => {
                    match request {
                        $(rpc::Request::$name(message) => {
                            let response = client.$method(shared.request(to, message)).await;
                            rpc::Response::$name(response.map_err(peer_error)?.into_inner())
                        })*
                        $(rpc::Request::$stream(requests) => {
                            let opened = client.$open(shared.request(to, OutgoingStream(requests))).await;
                            let responses = opened.map_err(peer_error)?.into_inner();
                            rpc::Response::$stream(responses.map(|response| response.map_err(peer_error)).boxed())
                        })*
                    }
                };
            }
            let response = with_rpcs!(send);
            if let rpc::Response::Hello(_) = response {
                round_trips.observe(started.elapsed().as_secs_f64());
            }
            Ok(response)
        };
        Box::pin(send.inspect_err(move |error| {
            if let PeerError::NotConnected(_) | PeerError::Interrupted(_) = error {
                failures.inc();
            }
        }))
    }
}

/// Classifies a failed RPC as either rejected or possibly executed.
fn peer_error(status: Status) -> PeerError {
    match status.code() {
        // The server returns these codes before the request has any effect.
        Code::FailedPrecondition | Code::PermissionDenied | Code::Unimplemented => {
            PeerError::Rejected(status.message().to_owned())
        }
        _ => PeerError::Interrupted(status.message().to_owned()),
    }
}

/// Requests the member list from the peer at `url`.
pub(crate) async fn members(connector: &dyn Connector, url: &str) -> io::Result<MembersResponse> {
    let (channel, connection) = dialer::open(connector, url, Duration::from_secs(5)).await?;
    let mut client = PeerClient::new(channel);
    let response = tokio::select! {
        biased;
        reason = connection => return Err(reason),
        response = client.members(MembersRequest {}) => response.map_err(io::Error::other)?,
    };
    Ok(response.into_inner())
}

/// Keeps a connection established until the link is dropped.
async fn maintain_connection(
    shared: Arc<Shared>,
    to: u64,
    purpose: &'static str,
    state: watch::Sender<LinkState>,
) {
    let maintain = async {
        while let Some((channel, connection)) = establish(&shared, to, purpose, &state).await {
            let _connected = shared.hold_connected(to);
            state.send_modify(|state| state.channel = Some(channel));
            connection.await;
            state.send_modify(|state| state.channel = None);
        }
    };
    tokio::select! {
        () = maintain => {}
        () = state.closed() => {}
    }
}

/// Connects, with as many attempts as it takes. Returns `None` if the member was removed.
async fn establish(
    shared: &Shared,
    to: u64,
    purpose: &'static str,
    state: &watch::Sender<LinkState>,
) -> Option<(Channel, Connection)> {
    let (peer, timeout, began) = (format!("{to:x}"), shared.config.timeout, Instant::now());
    let max_backoff = if purpose == CONTROL {
        MAX_CONTROL_BACKOFF
    } else {
        MAX_BACKOFF
    };
    let (mut backoff, mut warned_at) = (Duration::ZERO, None::<Instant>);
    let mut slow_attempts = FuturesUnordered::new();
    for attempt in 0.. {
        let connect = async {
            if !backoff.is_zero() {
                tokio::time::sleep(backoff).await;
            }
            shared.connect(to, attempt, timeout).await
        };
        let result = tokio::select! {
            biased;
            result = connect => result,
            Some(Ok(connected)) = slow_attempts.next() => Ok(connected),
        };
        let error = match result {
            Ok(connected) => {
                if warned_at.is_some() {
                    tracing::info!(peer, purpose, "the peer is reachable again");
                }
                return Some(connected);
            }
            Err(error) => error,
        };
        state.send_modify(|state| state.failures += 1);
        backoff = (backoff * 2).clamp(INITIAL_BACKOFF, max_backoff);
        // Control links are cached, so nothing would drop this one. If Raft still needs it, it gets a new one.
        if purpose == CONTROL && shared.addresses.is_removed(to) {
            tokio::time::sleep(backoff).await;
            tracing::info!(peer, "stopped connecting to a removed member");
            break;
        }
        if error.kind() == io::ErrorKind::TimedOut && slow_attempts.is_empty() {
            slow_attempts.push(shared.connect(to, attempt, timeout * SLOW_LINK_FACTOR));
        }
        // Every member has one control link to each peer, so only that one reports.
        if purpose == CONTROL
            && warned_at.map_or(began.elapsed() >= WARNING_DELAY, |at| {
                at.elapsed() >= REMINDER_INTERVAL
            })
        {
            tracing::warn!(
                peer,
                urls = shared.addresses.peer_urls(to).join(","),
                seconds = began.elapsed().as_secs(),
                error = crate::types::error_chain(&error),
                "cannot reach a peer; retrying until it responds"
            );
            warned_at = Some(Instant::now());
        }
    }
    None
}
