//! Listeners: read requests from the connections of a socket, whichever protocol they speak.
//!
//! One task accepts and hands the connections round-robin to the shards; a connection lives on its shard until it
//! ends. Clients speak HTTP/2 or HTTP/1.1 on the same port, and on some with or without TLS: the first bytes tell which.
//!
//! Limits, and what happens at each:
//! - connections: near the limit the longest idle ones are closed, and the last places are for this machine;
//! - requests that have not arrived as a whole: over the budget, the one that was silent for longest is given up;
//! - time until a connection has ended its handshake and sent the first byte of a request, and between two HTTP/1.1
//!   requests: the connection is closed;
//! - concurrent streams of a connection: the client is told, and waits or is refused that stream;
//! - open requests of a shard: a connection that has more of them than are left gets no more;
//! - bytes waiting to be sent on a stream: the stream's body is not asked for more.

mod coalesce;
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
use coalesce::Gathering;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode};
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use limiter::{Answer, Busy, Place, Places, Usage};
use parking_lot::Mutex;
use request_body::Budget;
pub use request_body::{Arriving, Broken};
pub use socket::{Bound, Socket, Speech};
use socket::{Listening, Moving, Raw};
use tokio::io::AsyncBufReadExt as _;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use crate::body::Body;
use crate::tls::{Shown, Tls};

/// What every HTTP/2 connection begins with.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A put of the largest size fits a stream's window, several fit the connection's.
const STREAM_WINDOW: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
const MAX_FRAME: u32 = 1024 * 1024;

/// How much of a stream is encoded ahead of what the client takes.
const SEND_BUFFER: usize = 1024 * 1024;

/// Room for tokens in the headers.
const MAX_HEADERS: u32 = 64 * 1024;

/// What every TLS connection begins with: the type of a handshake's record.
const HANDSHAKE: u8 = 0x16;

/// How long an HTTP/1.1 connection may be idle, or take to send the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait after `accept` failed for lack of something, such as descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a connection that must make room may take to finish its requests.
const FAREWELL: Duration = Duration::from_secs(2);

/// How long an idle connection that must make room may take to close. An HTTP/2 client gets a GOAWAY, but one that ignores
/// it must not keep new clients waiting.
const EVICTION_GRACE: Duration = Duration::from_millis(5);

/// When to look again at a connection that has sent only a part of the preface: first soon, and then after twice as
/// long each time, up to the second duration. Somebody who sends no more must cost next to nothing.
const SNIFF_PAUSES: [Duration; 2] = [Duration::from_millis(5), Duration::from_secs(1)];

/// Shortest time between two warnings about refused connections: anybody can make any number of them.
const TELL: Duration = Duration::from_secs(1);

/// Limits of a listener.
#[derive(Clone, Debug)]
pub struct Options {
    /// Connections of all sockets together.
    pub max_connections: usize,
    /// Bytes of all requests together that have not arrived as a whole.
    pub max_unfinished: usize,
    /// Streams that a client may have open on one connection.
    pub max_concurrent_streams: u32,
    /// How often an idle client is asked for a sign of life; nothing for never.
    pub keepalive_interval: Option<Duration>,
    /// How long the client may take to give one.
    pub keepalive_timeout: Duration,
    /// How long a new connection may take to show its protocol, and for the handshake of TLS.
    pub handshake_timeout: Duration,
    /// Who connects there, for the log.
    pub endpoint: &'static str,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            max_connections: 65_536,
            max_unfinished: 256 * 1024 * 1024,
            max_concurrent_streams: u32::MAX,
            keepalive_interval: Some(Duration::from_secs(2 * 60 * 60)),
            keepalive_timeout: Duration::from_secs(20),
            handshake_timeout: Duration::from_secs(10),
            endpoint: "client",
        }
    }
}

/// Who is at the other end.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Where it connects from.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// The client's certificate, if it was asked for one.
    pub shown: Option<Shown>,
    /// The user whom the certificate names, if the port takes users from certificates (`--client-cert-auth`). Calls of
    /// the JSON gateway have none, as in etcd.
    pub user: Option<Arc<str>>,
    /// See [`Peer::state`].
    pub state: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
}

impl Peer {
    /// The client's certificate in DER, if a trusted authority has signed it.
    pub fn certificate(&self) -> Option<&Bytes> {
        let shown = self.shown.as_ref().filter(|shown| shown.is_trusted);
        shown.map(|shown| &shown.certificate)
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

/// What HTTP runs on.
type Stream = Either<Raw, Box<TlsStream<Raw>>>;

/// A connection after its handshake.
struct Accepted {
    stream: Stream,
    protocol: Protocol,
    peer: Peer,
}

/// Which HTTP a connection speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2 from its first byte on.
    Http2,
}

/// Finds out what a new connection speaks, and does the handshake if that is TLS.
async fn welcome(
    stream: Raw,
    address: SocketAddr,
    speech: Speech,
    tls: Option<&Arc<Tls>>,
) -> io::Result<Accepted> {
    let mut first = [0; PREFACE.len()];
    let [mut pause, longest] = SNIFF_PAUSES;
    let protocol = loop {
        let length = socket::peek(&stream, &mut first).await?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(tls) = tls.filter(|_| speech.tls && first[0] == HANDSHAKE) {
            let mut secured = tls.accept(stream).await?;
            // Wait for its first byte here, within the time limit: nothing else ends a silent HTTP/2 client.
            if secured.stream.fill_buf().await?.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            return Ok(Accepted {
                stream: Either::Right(secured.stream),
                protocol: match secured.is_http2 {
                    true => Protocol::Http2,
                    false => Protocol::Http1,
                },
                peer: Peer {
                    address,
                    is_secure: true,
                    shown: secured.shown,
                    user: secured.user,
                    state: Arc::default(),
                },
            });
        }
        if !speech.plain {
            let text = "the client speaks without TLS, but this address needs it (https)";
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if let Some(protocol) = sniff(&first[..length]) {
            break protocol;
        }
        // The bytes stay unread, so the socket stays readable: nothing wakes us when more come.
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(longest);
    };
    Ok(Accepted {
        stream: Either::Left(stream),
        protocol,
        peer: Peer {
            address,
            is_secure: false,
            shown: None,
            user: None,
            state: Arc::default(),
        },
    })
}

/// The protocol that the first bytes of a connection show; none if they are too few.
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

/// Answers requests.
pub trait Serve: Send + Sync + 'static {
    /// Answers one request of a peer.
    fn respond(
        &self,
        peer: &Peer,
        request: Request<Arriving>,
    ) -> impl Future<Output = Response<Body>> + Send;
}

/// [`Serve`] with its future in a box. So HTTP is compiled once, and not once for each service. The future needs the box
/// anyway: it has some kilobytes, and would be copied four times on the way to its task.
trait ServeBoxed: Send + Sync {
    fn respond<'a>(
        &'a self,
        peer: &'a Peer,
        request: Request<Arriving>,
    ) -> BoxFuture<'a, Response<Body>>;
}

impl<S: Serve> ServeBoxed for S {
    fn respond<'a>(
        &'a self,
        peer: &'a Peer,
        request: Request<Arriving>,
    ) -> BoxFuture<'a, Response<Body>> {
        Box::pin(Serve::respond(self, peer, request))
    }
}

/// Sockets that are being served.
pub struct Listeners {
    bound: Vec<Bound>,
    stop: watch::Sender<bool>,
    places: Arc<Places>,
}

/// What all connections of a listener share.
struct Shared {
    tls: Option<Arc<Tls>>,
    service: Arc<dyn ServeBoxed>,
    options: Options,
    places: Arc<Places>,
    budget: Arc<Budget>,
    stop: watch::Receiver<bool>,
    /// When a refused connection was last logged as a warning.
    told: Mutex<Option<Instant>>,
}

impl Listeners {
    /// Serves the connections of `sockets` on `shards`. There must be at least one shard. `tls` is for the sockets whose
    /// connections may speak it.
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
            places: Places::new(options.max_connections, shards.len()),
            budget: Budget::new(options.max_unfinished),
            options,
            stop: stopped,
            told: Mutex::default(),
        });
        let mut bound = Vec::with_capacity(sockets.len());
        for (number, socket) in sockets.into_iter().enumerate() {
            let speech = socket.bound().speech;
            bound.push(socket.bound().clone());
            let accept = {
                let _on_shard = first.enter();
                let socket = socket.listen()?;
                accept(socket, speech, shared.clone(), shards.to_vec(), number)
            };
            first.spawn(accept);
        }
        Ok(Self {
            bound,
            stop,
            places: shared.places.clone(),
        })
    }

    /// Where the sockets are bound, in the order given.
    pub fn bound(&self) -> &[Bound] {
        &self.bound
    }

    /// Cuts every connection, as a network does that breaks. Clients may connect again.
    pub fn cut(&self) {
        self.places.cut();
    }

    /// Accepts nothing more, asks every connection to finish, and waits for that, though not longer than
    /// `patience`. Connections that remain end with their shards.
    pub async fn stop(self, patience: Duration) {
        self.stop.send_replace(true);
        let open = self.places.empty(patience).await;
        if open > 0 {
            tracing::info!(open, "closing the connections that did not end in time");
        }
    }
}

async fn accept(
    socket: Listening,
    speech: Speech,
    shared: Arc<Shared>,
    shards: Vec<Handle>,
    mut turn: usize,
) {
    let mut stop = shared.stop.clone();
    loop {
        let accepted = async {
            let room = shared.places.room().await;
            let (stream, address) = socket.accept().await?;
            io::Result::Ok((room, stream, address))
        };
        let accepted = tokio::select! {
            biased;
            // A dropped sender is a stop, too.
            _ = stop.wait_for(|is_stopping| *is_stopping) => return,
            accepted = accepted => accepted,
        };
        match accepted {
            Ok((room, stream, address)) => {
                let shard = turn % shards.len();
                let Some(place) = shared.places.take(room, address, shard) else {
                    continue;
                };
                let shard = &shards[shard];
                turn = turn.wrapping_add(1);
                if let Err(error) = hand_over(&shared, place, (stream, address, speech), shard) {
                    tracing::debug!(%error, %address, "a connection ended before it was served");
                }
            }
            Err(error) => {
                // If a client reset its connection while it waited, go on at once. Other errors need a pause, or the
                // loop would spin.
                let is_transient = matches!(
                    error.kind(),
                    io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
                );
                if !is_transient {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

/// Moves a connection to its shard.
fn hand_over(
    shared: &Arc<Shared>,
    place: Place,
    (stream, address, speech): (Raw, SocketAddr, Speech),
    shard: &Handle,
) -> io::Result<()> {
    let stream = Moving::new(stream)?;
    let shared = shared.clone();
    shard.spawn(async move {
        let served = match stream.arrive() {
            Ok(stream) => serve(&shared, &place, (stream, address, speech)).await,
            Err(error) => Err(error.into()),
        };
        if let Err(error) = served {
            tracing::debug!(%error, %address, "a connection ended with an error");
        }
    });
    Ok(())
}

impl Shared {
    /// Logs why a connection was refused. Clients that only go away again are not worth a warning.
    fn tell_refusal(&self, error: &io::Error, address: SocketAddr) {
        let mut told = self.told.lock();
        if error.kind() == io::ErrorKind::InvalidData
            && told.is_none_or(|told| told.elapsed() >= TELL)
        {
            *told = Some(Instant::now());
            let endpoint = self.options.endpoint;
            tracing::warn!(%error, %address, "rejected connection on {endpoint} endpoint");
        }
    }
}

async fn serve(
    shared: &Arc<Shared>,
    place: &Place,
    (stream, address, speech): (Raw, SocketAddr, Speech),
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let options = &shared.options;
    let mut stop = shared.stop.clone();
    let welcome = welcome(stream, address, speech, shared.tls.as_ref());
    let accepted = tokio::select! {
        accepted = tokio::time::timeout(options.handshake_timeout, welcome) => accepted?,
        _ = stop.wait_for(|is_stopping| *is_stopping) => return Ok(()),
        () = place.is_needed() => return Ok(()),
    };
    let Accepted {
        stream,
        protocol,
        peer,
    } = accepted.inspect_err(|error| shared.tell_refusal(error, address))?;
    let connection = Arc::new((shared.service.clone(), peer));
    let (budget, usage) = (shared.budget.clone(), place.usage.clone());
    let service = service_fn(move |request| {
        let connection = connection.clone();
        let busy = Busy::new(&usage);
        let request = Arriving::of(request, &budget);
        async move {
            let (service, peer) = &*connection;
            let response = if busy.is_too_much() {
                too_many()
            } else {
                service.respond(peer, request).await
            };
            Ok::<_, Infallible>(response.map(|body| Answer::new(body, busy)))
        }
    });
    let ending = async move {
        tokio::select! {
            _ = stop.wait_for(|is_stopping| *is_stopping) => None,
            () = place.is_needed() => Some(&*place.usage),
        }
    };
    match protocol {
        Protocol::Http2 => {
            let work = |stream| {
                let served = hyper::server::conn::http2::Builder::new(OnShard)
                    .timer(TokioTimer::new())
                    .initial_stream_window_size(STREAM_WINDOW)
                    .initial_connection_window_size(CONNECTION_WINDOW)
                    .max_frame_size(MAX_FRAME)
                    .max_concurrent_streams(options.max_concurrent_streams)
                    .max_header_list_size(MAX_HEADERS)
                    .max_send_buf_size(SEND_BUFFER)
                    .keep_alive_interval(options.keepalive_interval)
                    .keep_alive_timeout(options.keepalive_timeout)
                    .auto_date_header(false)
                    .serve_connection(TokioIo::new(stream), service);
                until(ending, served, |served| served.graceful_shutdown())
            };
            Gathering::run(stream, work).await?
        }
        Protocol::Http1 => {
            let served = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADER_TIMEOUT)
                .max_buf_size(MAX_HEADERS as usize)
                .serve_connection(TokioIo::new(stream), service);
            until(ending, served, |served| served.graceful_shutdown()).await
        }
    }
}

/// Refuses a request. Clients of gRPC take this for `UNAVAILABLE`.
fn too_many() -> Response<Body> {
    let mut response = Response::new(Body::Empty);
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    response
}

/// Serves a connection until it ends, or until it is asked to finish. If the reason is that another one needs its
/// place, `ending` returns the connection's usage, and only a request that has begun gets time to finish.
async fn until<C: Future<Output = hyper::Result<()>>>(
    ending: impl Future<Output = Option<&Usage>>,
    served: C,
    finish: impl FnOnce(Pin<&mut C>),
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let mut served = pin!(served);
    let usage = tokio::select! {
        biased;
        ended = served.as_mut() => return Ok(ended?),
        usage = ending => usage,
    };
    if usage.is_some_and(Usage::is_cut) {
        return Ok(());
    }
    finish(served.as_mut());
    let Some(usage) = usage else {
        return Ok(served.await?);
    };
    match tokio::time::timeout(EVICTION_GRACE, served.as_mut()).await {
        Err(_) if usage.is_busy() => Ok(tokio::time::timeout(FAREWELL, served).await??),
        ended => Ok(ended??),
    }
}

/// Runs the streams of a connection where the connection runs.
#[derive(Clone, Copy)]
struct OnShard;

impl<F> Executor<F> for OnShard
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

    /// Tells by the status whether the connection uses TLS.
    struct Teller;

    impl Serve for Teller {
        async fn respond(&self, peer: &Peer, _: Request<Arriving>) -> Response<Body> {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = match peer.is_secure {
                true => StatusCode::ACCEPTED,
                false => StatusCode::OK,
            };
            response
        }
    }

    /// Serves one port whose connections may speak this.
    fn start(shards: &Shards, speech: Speech) -> (Listeners, tempfile::TempDir, Arc<Tls>) {
        let folder = tempfile::tempdir().unwrap();
        let authority = CertificateAuthority::new(folder.path(), "ca");
        authority.issue("server", &["127.0.0.1"]);
        let settings = Settings {
            identity: Some(Identity {
                certificate: authority.file("server.crt").into(),
                key: authority.file("server.key").into(),
            }),
            authorities: Some(authority.file("ca.crt").into()),
            ..Settings::default()
        };
        let tls = Tls::open(settings).unwrap();
        let mut socket = Socket::bind((Ipv4Addr::LOCALHOST, 0).into(), None).unwrap();
        for (is_spoken, is_secure) in [(speech.plain, false), (speech.tls, true)] {
            if is_spoken {
                socket.admit(is_secure);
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
            Arc::new(Teller),
            handles,
            options,
        );
        (listeners.unwrap(), folder, tls)
    }

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";

    #[tokio::test]
    async fn an_idle_connection_that_ignores_its_eviction_gets_less_time_than_a_busy_one() {
        let places = Places::new(10, 1);
        let place = places.take(places.room().await, (Ipv4Addr::LOCALHOST, 1).into(), 0);
        let place = place.unwrap();
        let evicted = std::future::ready(Some(&*place.usage));
        // Timers fire in the order of their deadlines, however busy the machine is.
        tokio::select! {
            biased;
            closed = until(evicted, std::future::pending(), |_| ()) => drop(closed.unwrap_err()),
            () = tokio::time::sleep(FAREWELL / 2) => panic!("it keeps the next client waiting"),
        }
    }

    #[tokio::test]
    async fn one_port_serves_connections_with_and_without_tls() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let shards = Shards::start(1).unwrap();
        for (plain, tls) in [(true, true), (true, false), (false, true)] {
            let (listeners, _folder, secure) = start(&shards, Speech { plain, tls });
            let address = listeners.bound()[0].address;
            let connect = || tokio::net::TcpStream::connect(address);
            let mut open = connect().await.unwrap();
            open.write_all(REQUEST).await.unwrap();
            let mut answer = String::new();
            // A refused connection may be reset.
            let _ = open.read_to_string(&mut answer).await;
            assert_eq!(answer.starts_with("HTTP/1.1 200"), plain, "{answer}");
            let stream = secure.connect("127.0.0.1", connect().await.unwrap()).await;
            assert_eq!(stream.is_ok(), tls);
        }
        shards.stop();
    }

    #[test]
    fn a_connection_that_sends_no_request_is_closed() {
        let shards = Shards::start(1).unwrap();
        let speech = Speech {
            plain: true,
            tls: true,
        };
        let (listeners, _folder, tls) = start(&shards, speech);
        for begun in [&[][..], &[HANDSHAKE], &PREFACE[..3]] {
            let mut stream = TcpStream::connect(listeners.bound()[0].address).unwrap();
            stream.write_all(begun).unwrap();
            let mut answer = [0];
            // The end of the stream, or a reset.
            assert!(!matches!(stream.read(&mut answer), Ok(1)));
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        // It says nothing after the handshake of TLS.
        let _silent = runtime.block_on(async {
            let address = listeners.bound()[0].address;
            let stream = tokio::net::TcpStream::connect(address).await.unwrap();
            tls.connect("127.0.0.1", stream).await
        });
        let taken = || runtime.block_on(listeners.places.empty(Duration::ZERO));
        // The listener holds one place for the next connection.
        holdfast_testkit::eventually("the silent client to be disconnected", || taken() <= 1);
        shards.stop();
    }

    #[tokio::test]
    async fn a_client_that_stops_within_the_preface_costs_next_to_nothing() {
        use tokio::io::AsyncWriteExt as _;
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
        client.write_all(&PREFACE[..1]).await.unwrap();
        let (stream, _) = socket.accept().await.unwrap();
        let speech = Speech {
            plain: true,
            tls: false,
        };
        let mut accepting = pin!(welcome(Either::Left(stream), address, speech, None));
        let mut looks = 0;
        let looking = std::future::poll_fn(|context| {
            looks += 1;
            accepting.as_mut().poll(context).map(drop)
        });
        let waited = tokio::time::timeout(Duration::from_millis(500), looking).await;
        assert!(waited.is_err(), "one byte does not show the protocol");
        assert!(looks < 20, "it was looked at {looks} times");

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
