//! Accepts connections and serves HTTP requests on them.
//!
//! One task accepts connections and distributes them round-robin to the shards; a connection stays on its shard. A port
//! serves both HTTP/2 and HTTP/1.1, and optionally both TLS and plaintext. The first bytes determine the protocol.
//!
//! Limits, and what happens when each is reached:
//! - connections: those of a client that has very many are evicted, or else the longest idle ones, and the last slots are
//!   reserved for loopback;
//! - bytes read from one client without a pause: its connections take turns;
//! - memory for partially received requests: the request that has been idle longest fails;
//! - time to complete the handshake and send the first byte, and between two HTTP/1.1 requests: the connection is
//!   closed;
//! - concurrent streams per connection: the limit is advertised, and the client waits or the stream is rejected;
//! - open requests per shard: a connection that has more than the remaining capacity gets status 429, unless its client has few;
//! - bytes buffered for sending on a stream: the body is not polled.
//!
//! A panic in a handler or in its response body fails only that request.

mod client;
mod coalesce;
mod fair_queue;
mod limiter;
mod request_body;
mod socket;

use std::any::Any;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
pub use client::Client;
use coalesce::Coalescing;
use fair_queue::FairStream;
use futures_util::future::BoxFuture;
use http::header::{CONNECTION, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use limiter::{ActiveRequest, ConnectionLimiter, ConnectionSlot, ConnectionState, ResponseBody};
use parking_lot::Mutex;
use request_body::Budget;
pub use request_body::{RequestBody, RequestBodyError};
pub use socket::{AllowedSchemes, BoundAddress, Socket};
use socket::{DetachedStream, Listening, RawStream};
use tokio::io::AsyncBufReadExt as _;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use crate::body::{Body, UpgradeHandler, panic_trailers};
use crate::panics::{self, Panicked};
use crate::tls::{PresentedCertificate, Tls};

/// The HTTP/2 connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The largest put fits in the stream window, and several fit in the default connection window.
const STREAM_WINDOW: u32 = 4 * 1024 * 1024;

/// How much of a stream is encoded ahead of what the client has read.
const SEND_BUFFER: usize = 1024 * 1024;

/// Large enough for tokens in the headers.
const MAX_HEADER_BYTES: u32 = 64 * 1024;

/// The first byte of a TLS connection: the content type of a handshake record.
const HANDSHAKE: u8 = 0x16;

/// How long an HTTP/1.1 connection may be idle, or take to send the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);

/// The backoff after `accept` fails for lack of resources, such as file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// How long an evicted connection may take to finish its requests.
const EVICTION_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an evicted idle connection may take to close. An HTTP/2 client gets a GOAWAY, but one that ignores it must
/// not block new clients.
const EVICTION_GRACE: Duration = Duration::from_millis(5);

/// The initial and maximum delay between checks of a connection that has sent only part of the preface. The delay
/// doubles each time, so that a stalled client costs almost nothing.
const SNIFF_BACKOFF: [Duration; 2] = [Duration::from_millis(5), Duration::from_secs(1)];

/// The minimum interval between warnings about rejected connections, which any client can trigger.
const WARN_INTERVAL: Duration = Duration::from_secs(1);

/// Limits of a listener.
#[derive(Clone, Debug)]
pub struct Options {
    /// The maximum number of connections across all sockets.
    pub max_connections: usize,
    /// The maximum total size of partially received request bodies.
    pub max_partial_body_bytes: usize,
    /// The maximum number of concurrent streams per connection.
    pub max_concurrent_streams: u32,
    /// The interval between keepalive pings to an idle client. `None` disables them.
    pub keepalive_interval: Option<Duration>,
    /// How long the client may take to acknowledge a ping.
    pub keepalive_timeout: Duration,
    /// The timeout for protocol detection and the TLS handshake.
    pub handshake_timeout: Duration,
    /// The largest HTTP/2 frame. A header or a piece of a body can keep a read buffer of this size alive.
    pub max_frame_bytes: u32,
    /// How many bytes of request bodies an HTTP/2 connection buffers until they are read.
    pub connection_window: u32,
    /// The name of the endpoint in log messages.
    pub endpoint: &'static str,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            max_connections: 65_536,
            max_partial_body_bytes: 256 * 1024 * 1024,
            max_concurrent_streams: u32::MAX,
            keepalive_interval: Some(Duration::from_secs(2 * 60 * 60)),
            keepalive_timeout: Duration::from_secs(20),
            handshake_timeout: Duration::from_secs(10),
            max_frame_bytes: 16 * 1024,
            connection_window: 4 * STREAM_WINDOW,
            endpoint: "client",
        }
    }
}

/// The remote end of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The remote address.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// The client certificate, if one was requested and presented.
    pub client_certificate: Option<PresentedCertificate>,
    /// The user named by the certificate, if `--client-cert-auth` is set. As in etcd, JSON gateway requests have none.
    pub user: Option<Arc<str>>,
    /// The client that the connection counts against.
    pub client: Client,
    /// See [`Peer::state`].
    pub state: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
}

impl Peer {
    /// Returns the client certificate in DER, if a trusted CA signed it.
    pub fn certificate(&self) -> Option<&Bytes> {
        let presented = self
            .client_certificate
            .as_ref()
            .filter(|presented| presented.is_trusted);
        presented.map(|presented| &presented.certificate)
    }

    /// Per-connection state of the service, such as cached credentials. `init` runs on first use.
    ///
    /// # Panics
    ///
    /// If it is called with two different types for one connection.
    pub fn state<T: Any + Send + Sync>(&self, init: impl FnOnce() -> T) -> &T {
        let state = self.state.get_or_init(|| Box::new(init()));
        state
            .downcast_ref()
            .expect("a connection belongs to one service")
    }
}

/// The transport below HTTP.
type Stream = Either<FairStream<RawStream>, Box<TlsStream<FairStream<RawStream>>>>;

/// A connection after its handshake.
struct Accepted {
    stream: Stream,
    protocol: Protocol,
    peer: Peer,
}

/// The HTTP version of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2 with prior knowledge.
    Http2,
}

/// Detects the protocol of a new connection, and performs the TLS handshake if there is one.
async fn negotiate(
    stream: RawStream,
    address: SocketAddr,
    schemes: AllowedSchemes,
    tls: Option<&Arc<Tls>>,
    state: &ConnectionState,
) -> io::Result<Accepted> {
    let mut first = [0; PREFACE.len()];
    let [mut backoff, max_backoff] = SNIFF_BACKOFF;
    let protocol = loop {
        let length = socket::peek(&stream, &mut first).await?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(tls) = tls.filter(|_| schemes.tls && first[0] == HANDSHAKE) {
            let mut accepted = tls.accept(FairStream::new(stream)).await?;
            accepted
                .stream
                .get_mut()
                .0
                .join(state.queues.clone(), state.client.clone());
            // Wait for the first byte here, under the handshake timeout: nothing else would close a silent HTTP/2
            // connection.
            if accepted.stream.fill_buf().await?.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            return Ok(Accepted {
                stream: Either::Right(accepted.stream),
                protocol: match accepted.is_http2 {
                    true => Protocol::Http2,
                    false => Protocol::Http1,
                },
                peer: Peer {
                    address,
                    is_secure: true,
                    client_certificate: accepted.client_certificate,
                    user: accepted.user,
                    client: state.client.clone(),
                    state: Arc::default(),
                },
            });
        }
        if !schemes.plain {
            let message = "the client connected without TLS, but this address requires it (https)";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        if let Some(protocol) = sniff(&first[..length]) {
            break protocol;
        }
        // Peeking leaves the socket readable, so there is no wake-up when more bytes arrive.
        tokio::time::sleep(backoff).await;
        backoff = (2 * backoff).min(max_backoff);
    };
    let mut stream = FairStream::new(stream);
    stream.join(state.queues.clone(), state.client.clone());
    Ok(Accepted {
        stream: Either::Left(stream),
        protocol,
        peer: Peer {
            address,
            is_secure: false,
            client_certificate: None,
            user: None,
            client: state.client.clone(),
            state: Arc::default(),
        },
    })
}

/// Detects the protocol from the first bytes of a connection. Returns `None` if more bytes are needed.
fn sniff(first: &[u8]) -> Option<Protocol> {
    let length = first.len().min(PREFACE.len());
    if first[..length] != PREFACE[..length] {
        Some(Protocol::Http1)
    } else if length == PREFACE.len() {
        Some(Protocol::Http2)
    } else {
        None
    }
}

/// A request handler.
pub trait Serve: Send + Sync + 'static {
    /// Handles one request. A response with `Connection: close` closes the connection gracefully; HTTP/2 sends GOAWAY.
    fn respond(
        &self,
        peer: &Peer,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Response<Body>> + Send;
}

/// [`Serve`] with a boxed future, so that the HTTP stack is compiled once instead of once per service. The future needs
/// boxing anyway: it is several kilobytes large, and would be copied four times before it is spawned.
trait ServeBoxed: Send + Sync {
    fn respond<'a>(
        &'a self,
        peer: &'a Peer,
        request: Request<RequestBody>,
    ) -> BoxFuture<'a, Response<Body>>;
}

impl<S: Serve> ServeBoxed for S {
    fn respond<'a>(
        &'a self,
        peer: &'a Peer,
        request: Request<RequestBody>,
    ) -> BoxFuture<'a, Response<Body>> {
        Box::pin(Serve::respond(self, peer, request))
    }
}

/// Sockets that are being served.
pub struct Listeners {
    bound: Vec<BoundAddress>,
    stop: watch::Sender<bool>,
    limiter: Arc<ConnectionLimiter>,
}

/// State shared by all connections of a listener.
struct Shared {
    tls: Option<Arc<Tls>>,
    service: Arc<dyn ServeBoxed>,
    options: Options,
    limiter: Arc<ConnectionLimiter>,
    budget: Arc<Budget>,
    stop: watch::Receiver<bool>,
    /// When a rejected connection was last logged as a warning.
    last_warning: Mutex<Option<Instant>>,
}

impl Listeners {
    /// Serves the connections of `sockets` on `shards`, which must not be empty. `tls` is used by the sockets that
    /// allow TLS.
    pub fn start<S: Serve>(
        sockets: Vec<Socket>,
        tls: Option<Arc<Tls>>,
        service: Arc<S>,
        shards: &[Handle],
        options: Options,
    ) -> io::Result<Self> {
        let first = shards.first().ok_or(io::ErrorKind::InvalidInput)?;
        let (stop, stopped) = watch::channel(false);
        let shared = Arc::new(Shared {
            tls,
            service,
            limiter: ConnectionLimiter::new(options.max_connections, shards.len()),
            budget: Budget::new(options.max_partial_body_bytes),
            options,
            stop: stopped,
            last_warning: Mutex::default(),
        });
        let mut bound = Vec::with_capacity(sockets.len());
        for (number, socket) in sockets.into_iter().enumerate() {
            let schemes = socket.bound().schemes;
            bound.push(socket.bound().clone());
            let accept = {
                let _on_shard = first.enter();
                let socket = socket.listen()?;
                accept(socket, schemes, shared.clone(), shards.to_vec(), number)
            };
            first.spawn(accept);
        }
        Ok(Self {
            bound,
            stop,
            limiter: shared.limiter.clone(),
        })
    }

    /// Returns the bound addresses, in the order of the sockets.
    pub fn bound(&self) -> &[BoundAddress] {
        &self.bound
    }

    /// Aborts every connection, like a network failure. Clients may reconnect.
    pub fn abort_connections(&self) {
        self.limiter.abort_connections();
    }

    /// Stops accepting, and shuts every connection down gracefully.
    pub fn go_away(&self) {
        self.stop.send_replace(true);
    }

    /// Calls [`Self::go_away`], and waits up to `timeout` for the connections to close. Remaining connections are dropped
    /// with their shards.
    pub async fn stop(self, timeout: Duration) {
        self.go_away();
        let open = self.limiter.drain(timeout).await;
        if open > 0 {
            tracing::info!(open, "closing connections that did not finish in time");
        }
    }
}

async fn accept(
    socket: Listening,
    schemes: AllowedSchemes,
    shared: Arc<Shared>,
    shards: Vec<Handle>,
    mut next_shard: usize,
) {
    let mut stop = shared.stop.clone();
    loop {
        let accepted = async {
            let permit = shared.limiter.acquire().await;
            let (stream, address) = socket.accept().await?;
            io::Result::Ok((permit, stream, address))
        };
        let accepted = tokio::select! {
            biased;
            // A dropped sender also stops the loop.
            _ = stop.wait_for(|is_stopping| *is_stopping) => return,
            accepted = accepted => accepted,
        };
        match accepted {
            Ok((permit, stream, address)) => {
                let shard = next_shard % shards.len();
                let Some(slot) = shared.limiter.register(permit, address, shard) else {
                    continue;
                };
                let shard = &shards[shard];
                next_shard = next_shard.wrapping_add(1);
                if let Err(error) = dispatch(&shared, slot, (stream, address, schemes), shard) {
                    tracing::debug!(%error, %address, "connection closed before it was served");
                }
            }
            Err(error) => {
                // Continue immediately if a client reset its connection in the backlog. Other errors need a backoff, or
                // the loop would spin.
                let is_transient = matches!(
                    error.kind(),
                    io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
                );
                if !is_transient {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}

/// Moves a connection to its shard.
fn dispatch(
    shared: &Arc<Shared>,
    slot: ConnectionSlot,
    (stream, address, schemes): (RawStream, SocketAddr, AllowedSchemes),
    shard: &Handle,
) -> io::Result<()> {
    let stream = DetachedStream::new(stream)?;
    let shared = shared.clone();
    shard.spawn(async move {
        let served = match stream.attach() {
            Ok(stream) => {
                let served = pin!(serve(&shared, &slot, (stream, address, schemes)));
                panics::catch_async("connection", served)
                    .await
                    .unwrap_or(Ok(()))
            }
            Err(error) => Err(error.into()),
        };
        if let Err(error) = served {
            tracing::debug!(%error, %address, "connection closed with an error");
        }
    });
    Ok(())
}

impl Shared {
    /// Logs why a connection was rejected. Clients that merely disconnect are not logged.
    fn log_rejection(&self, error: &io::Error, address: SocketAddr) {
        let mut last_warning = self.last_warning.lock();
        if error.kind() == io::ErrorKind::InvalidData
            && last_warning.is_none_or(|last_warning| last_warning.elapsed() >= WARN_INTERVAL)
        {
            *last_warning = Some(Instant::now());
            let endpoint = self.options.endpoint;
            tracing::warn!(%error, %address, "rejected connection on {endpoint} endpoint");
        }
    }
}

async fn serve(
    shared: &Arc<Shared>,
    slot: &ConnectionSlot,
    (stream, address, schemes): (RawStream, SocketAddr, AllowedSchemes),
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let options = &shared.options;
    let mut stop = shared.stop.clone();
    let negotiate = negotiate(stream, address, schemes, shared.tls.as_ref(), &slot.state);
    let accepted = tokio::select! {
        accepted = tokio::time::timeout(options.handshake_timeout, negotiate) => accepted?,
        _ = stop.wait_for(|is_stopping| *is_stopping) => return Ok(()),
        () = slot.evicted() => return Ok(()),
    };
    let Accepted {
        stream,
        protocol,
        peer,
    } = accepted.inspect_err(|error| shared.log_rejection(error, address))?;
    let upgrade = Arc::new(PendingUpgrade::default());
    let go_away = Arc::new(Notify::new());
    let connection = Arc::new((
        shared.service.clone(),
        peer,
        upgrade.clone(),
        go_away.clone(),
    ));
    let (budget, state) = (shared.budget.clone(), slot.state.clone());
    let service = service_fn(move |request| {
        let connection = connection.clone();
        let mut busy = ActiveRequest::new(&state);
        let mut request = RequestBody::wrap(request, &budget);
        let content_type = request.headers().get(CONTENT_TYPE);
        let is_grpc =
            content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
        busy.charge_head(&request);
        let on_upgrade = request.extensions_mut().remove();
        async move {
            let (service, peer, upgrade, go_away) = &*connection;
            let mut response = if busy.exceeds_limit() {
                too_many_requests()
            } else {
                let mut handler = service.respond(peer, request);
                let handled = panics::catch_async("request", handler.as_mut()).await;
                handled.unwrap_or_else(|Panicked| internal_error(is_grpc))
            };
            upgrade.take_handler(on_upgrade, response.body_mut());
            if protocol == Protocol::Http2
                && response
                    .headers()
                    .get(CONNECTION)
                    .is_some_and(|value| value == "close")
            {
                go_away.notify_one();
            }
            Ok::<_, Infallible>(response.map(|body| ResponseBody::new(body, busy, is_grpc)))
        }
    });
    let shutdown = async move {
        tokio::select! {
            _ = stop.wait_for(|is_stopping| *is_stopping) => None,
            () = slot.evicted() => Some(&*slot.state),
        }
    };
    match protocol {
        Protocol::Http2 => {
            let work = |stream| {
                let served = hyper::server::conn::http2::Builder::new(ShardExecutor)
                    .timer(TokioTimer::new())
                    .initial_stream_window_size(STREAM_WINDOW)
                    .initial_connection_window_size(options.connection_window)
                    .max_frame_size(options.max_frame_bytes)
                    .max_concurrent_streams(options.max_concurrent_streams)
                    .max_header_list_size(MAX_HEADER_BYTES)
                    .max_send_buf_size(SEND_BUFFER)
                    .keep_alive_interval(options.keepalive_interval)
                    .keep_alive_timeout(options.keepalive_timeout)
                    .auto_date_header(false)
                    .serve_connection(TokioIo::new(stream), service);
                serve_until(shutdown, &go_away, served, |served| {
                    served.graceful_shutdown()
                })
            };
            Coalescing::run(stream, work).await?
        }
        Protocol::Http1 => {
            let served = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADER_TIMEOUT)
                .max_buf_size(MAX_HEADER_BYTES as usize)
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades();
            serve_until(shutdown, &go_away, served, |served| {
                served.graceful_shutdown()
            })
            .await?;
            Ok(upgrade.serve(slot, shared.stop.clone()).await?)
        }
    }
}

/// The handler of a connection that has sent status 101.
#[derive(Default)]
struct PendingUpgrade(Mutex<Option<(OnUpgrade, UpgradeHandler)>>);

impl PendingUpgrade {
    fn take_handler(&self, on_upgrade: Option<OnUpgrade>, body: &mut Body) {
        if matches!(body, Body::Upgrade(_))
            && let Body::Upgrade(handler) = std::mem::replace(body, Body::Empty)
        {
            *self.0.lock() = on_upgrade.map(|on_upgrade| (on_upgrade, handler));
        }
    }

    /// Runs the handler, if there is one. The connection keeps its slot, and counts as busy.
    async fn serve(
        &self,
        slot: &ConnectionSlot,
        mut stop: watch::Receiver<bool>,
    ) -> hyper::Result<()> {
        let Some((on_upgrade, handler)) = self.0.lock().take() else {
            return Ok(());
        };
        let _busy = ActiveRequest::new(&slot.state);
        let upgraded = TokioIo::new(on_upgrade.await?);
        tokio::select! {
            () = handler(upgraded) => {}
            _ = stop.wait_for(|is_stopping| *is_stopping) => {}
            () = slot.evicted() => {}
        }
        Ok(())
    }
}

/// Returns the response to a request whose handler panicked.
fn internal_error(is_grpc: bool) -> Response<Body> {
    let mut response = Response::new(Body::Empty);
    if is_grpc {
        *response.headers_mut() = panic_trailers();
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    } else {
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        *response.body_mut() = Body::Other(Box::pin(Full::from(Panicked::MESSAGE)));
    }
    response
}

/// Returns a 429 response, which gRPC clients map to `UNAVAILABLE`.
fn too_many_requests() -> Response<Body> {
    let mut response = Response::new(Body::Empty);
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    response
        .headers_mut()
        .insert(RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

/// Serves a connection until it closes or `shutdown` resolves. On eviction, `shutdown` returns the connection's state,
/// and only a connection with requests in progress gets time to finish. After `go_away`, it accepts no more requests,
/// and can still be evicted.
async fn serve_until<C: Future<Output = hyper::Result<()>>>(
    shutdown: impl Future<Output = Option<&ConnectionState>>,
    go_away: &Notify,
    served: C,
    finish: impl Fn(Pin<&mut C>),
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (mut served, mut shutdown) = (pin!(served), pin!(shutdown));
    let state = loop {
        tokio::select! {
            biased;
            ended = served.as_mut() => return Ok(ended?),
            state = shutdown.as_mut() => break state,
            () = go_away.notified() => finish(served.as_mut()),
        }
    };
    if state.is_some_and(ConnectionState::is_aborted) {
        return Ok(());
    }
    finish(served.as_mut());
    let Some(state) = state else {
        return Ok(served.await?);
    };
    match tokio::time::timeout(EVICTION_GRACE, served.as_mut()).await {
        Err(_) if state.is_busy() => {
            Ok(tokio::time::timeout(EVICTION_DRAIN_TIMEOUT, served).await??)
        }
        ended => Ok(ended??),
    }
}

/// Spawns the streams of a connection on the connection's own shard.
#[derive(Clone, Copy)]
struct ShardExecutor;

impl<F> Executor<F> for ShardExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, future: F) {
        tokio::spawn(future);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{Ipv4Addr, TcpStream};

    use holdfast_testkit::certificates::CertificateAuthority;

    use super::*;
    use crate::shard::Shards;
    use crate::tls::{Identity, Settings};

    /// Reports in the status code whether the connection uses TLS.
    struct TlsProbe;

    impl Serve for TlsProbe {
        async fn respond(&self, peer: &Peer, _: Request<RequestBody>) -> Response<Body> {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = match peer.is_secure {
                true => StatusCode::ACCEPTED,
                false => StatusCode::OK,
            };
            response
        }
    }

    /// Serves one port with the given schemes.
    fn start(shards: &Shards, schemes: AllowedSchemes) -> (Listeners, tempfile::TempDir, Arc<Tls>) {
        let dir = tempfile::tempdir().unwrap();
        let ca = CertificateAuthority::new(dir.path(), "ca");
        ca.issue("server", &["127.0.0.1"]);
        let settings = Settings {
            identity: Some(Identity {
                certificate: ca.file("server.crt").into(),
                key: ca.file("server.key").into(),
            }),
            ca_file: Some(ca.file("ca.crt").into()),
            ..Settings::default()
        };
        let tls = Tls::open(settings).unwrap();
        let mut socket = Socket::bind((Ipv4Addr::LOCALHOST, 0).into(), None).unwrap();
        for (is_allowed, is_secure) in [(schemes.plain, false), (schemes.tls, true)] {
            if is_allowed {
                socket.allow_scheme(is_secure);
            }
        }
        let options = Options {
            handshake_timeout: Duration::from_millis(300),
            ..Options::default()
        };
        let sockets = vec![socket];
        let handles = shards.handles();
        let listeners = Listeners::start(
            sockets,
            Some(tls.clone()),
            Arc::new(TlsProbe),
            handles,
            options,
        );
        (listeners.unwrap(), dir, tls)
    }

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";

    #[tokio::test]
    async fn an_idle_connection_that_ignores_its_eviction_gets_less_time_than_a_busy_one() {
        let limiter = ConnectionLimiter::new(10, 1);
        let slot = limiter.register(limiter.acquire().await, (Ipv4Addr::LOCALHOST, 1).into(), 0);
        let slot = slot.unwrap();
        let evicted = std::future::ready(Some(&*slot.state));
        let go_away = Notify::new();
        // Timers fire in the order of their deadlines, however busy the machine is.
        tokio::select! {
            biased;
            closed = serve_until(evicted, &go_away, std::future::pending(), |_| ()) => drop(closed.unwrap_err()),
            () = tokio::time::sleep(EVICTION_DRAIN_TIMEOUT / 2) => panic!("the next client is blocked"),
        }
    }

    #[tokio::test]
    async fn one_port_serves_connections_with_and_without_tls() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let shards = Shards::start(1).unwrap();
        for (plain, tls) in [(true, true), (true, false), (false, true)] {
            let (listeners, _dir, secure) = start(&shards, AllowedSchemes { plain, tls });
            let address = listeners.bound()[0].address;
            let connect = || tokio::net::TcpStream::connect(address);
            let mut open = connect().await.unwrap();
            open.write_all(REQUEST).await.unwrap();
            let mut response = String::new();
            // A rejected connection may be reset.
            let _ = open.read_to_string(&mut response).await;
            assert_eq!(response.starts_with("HTTP/1.1 200"), plain, "{response}");
            let stream = secure.connect("127.0.0.1", connect().await.unwrap()).await;
            assert_eq!(stream.is_ok(), tls);
        }
        shards.stop();
    }

    #[test]
    fn a_connection_that_sends_no_request_is_closed() {
        let shards = Shards::start(1).unwrap();
        let schemes = AllowedSchemes {
            plain: true,
            tls: true,
        };
        let (listeners, _dir, tls) = start(&shards, schemes);
        for prefix in [&[][..], &[HANDSHAKE], &PREFACE[..3]] {
            let mut stream = TcpStream::connect(listeners.bound()[0].address).unwrap();
            stream.write_all(prefix).unwrap();
            let mut response = [0];
            // The end of the stream, or a reset.
            assert!(!matches!(stream.read(&mut response), Ok(1)));
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        // This client sends nothing after the TLS handshake.
        let _silent = runtime.block_on(async {
            let address = listeners.bound()[0].address;
            let stream = tokio::net::TcpStream::connect(address).await.unwrap();
            tls.connect("127.0.0.1", stream).await
        });
        let taken = || runtime.block_on(listeners.limiter.drain(Duration::ZERO));
        // The listener holds one slot for the next connection.
        holdfast_testkit::eventually("the silent client to be disconnected", || taken() <= 1);
        shards.stop();
    }

    #[tokio::test]
    async fn a_client_that_stalls_in_the_preface_is_rarely_polled() {
        use tokio::io::AsyncWriteExt as _;
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
        client.write_all(&PREFACE[..1]).await.unwrap();
        let (stream, _) = socket.accept().await.unwrap();
        let schemes = AllowedSchemes {
            plain: true,
            tls: false,
        };
        let limiter = ConnectionLimiter::new(10, 1);
        let slot = limiter
            .register(limiter.acquire().await, address, 0)
            .unwrap();
        let mut accepting = pin!(negotiate(
            Either::Left(stream),
            address,
            schemes,
            None,
            &slot.state
        ));
        let mut polls = 0;
        let polling = std::future::poll_fn(|context| {
            polls += 1;
            accepting.as_mut().poll(context).map(drop)
        });
        let waited = tokio::time::timeout(Duration::from_millis(500), polling).await;
        assert!(waited.is_err(), "one byte does not determine the protocol");
        assert!(polls < 20, "polled {polls} times");

        client.write_all(&PREFACE[1..]).await.unwrap();
        let accepted = accepting.await.unwrap();
        assert_eq!(accepted.protocol, Protocol::Http2);
    }

    #[test]
    fn the_protocol_is_detected_from_as_few_bytes_as_possible() {
        assert_eq!(sniff(PREFACE), Some(Protocol::Http2));
        for length in 1..PREFACE.len() {
            assert_eq!(sniff(&PREFACE[..length]), None);
        }
        assert_eq!(sniff(b"G"), Some(Protocol::Http1));
        assert_eq!(sniff(b"PUT / HTTP/1.1\r\n"), Some(Protocol::Http1));
        assert_eq!(sniff(b"PRI * HTTP/1.1\r\n"), Some(Protocol::Http1));
        assert_eq!(sniff(b"\x16\x03\x01"), Some(Protocol::Http1));
    }
}
