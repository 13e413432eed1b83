//! A connection to a member, on which the generated clients of gRPC make their calls.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::Uri;
use http::uri::{Authority, Scheme};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use prometheus::IntCounter;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;
use tonic::body::Body;

use crate::BoxFuture;
use crate::tls::Tls;
use crate::url::{host_of, unix_path};

/// Several requests with entries fit, so that the leader need not wait for the follower after each one.
const WINDOW: u32 = 16 << 20;

/// A byte stream to a server.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Makes a byte stream to an address.
pub trait Connector: Send + Sync + 'static {
    /// Connects. The caller sets a time limit.
    fn connect(&self, url: &str) -> BoxFuture<io::Result<Box<dyn Io>>>;
}

/// Connects by TCP or to a unix socket, with TLS if the address says `https` or `unixs`.
#[derive(Clone, Default)]
pub struct Dialer {
    tls: Option<Arc<Tls>>,
}

impl Dialer {
    /// Connects with these certificates, or only without TLS if there are none.
    pub fn new(tls: Option<Arc<Tls>>) -> Self {
        Self { tls }
    }
}

impl Connector for Dialer {
    fn connect(&self, url: &str) -> BoxFuture<io::Result<Box<dyn Io>>> {
        let (tls, url) = (self.tls.clone(), url.to_owned());
        Box::pin(async move {
            let (stream, host) = match unix_path(&url) {
                Some(path) => (Either::Right(UnixStream::connect(path).await?), "localhost"),
                None => {
                    let (host, port) = host_of(&url)
                        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
                    let socket = TcpStream::connect((host, port)).await?;
                    socket.set_nodelay(true)?;
                    (Either::Left(socket), host)
                }
            };
            if !url.starts_with("https:") && !url.starts_with("unixs:") {
                return Ok(Box::new(stream) as Box<dyn Io>);
            }
            let tls = tls.ok_or_else(|| {
                io::Error::other("this address uses TLS, and there are no certificates for it here")
            })?;
            Ok(Box::new(Explained {
                stream: tls.connect(host, stream).await?,
                failed: None,
            }) as Box<dyn Io>)
        })
    }
}

/// A connection that says why it has ended, even if a write notices the end first.
///
/// With TLS 1.3, a client learns that its certificate is refused when it has already begun to write. Whether the write
/// fails first, or the refusal is read first, is chance. So after a failed write, what the server said is read first.
/// HTTP/2 keeps the reason only if a read fails; so a failed write returns its error at the next call.
struct Explained<S> {
    stream: S,
    failed: Option<io::Error>,
}

impl<S: Io> Explained<S> {
    fn write<T>(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        while self.failed.is_some() {
            let mut unused = [0; 256];
            ready!(self.read(context, &mut ReadBuf::new(&mut unused)))?;
        }
        match write(Pin::new(&mut self.stream), context) {
            Poll::Ready(Err(failed)) => {
                self.failed = Some(failed);
                context.waker().wake_by_ref();
                Poll::Pending
            }
            written => written,
        }
    }

    fn read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        let is_end = matches!(read, Poll::Ready(Ok(()))) && buffer.filled().len() == before;
        match self.failed.take_if(|_| is_end) {
            Some(failed) => Poll::Ready(Err(failed)),
            None => read,
        }
    }
}

impl<S: Io> AsyncRead for Explained<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.read(context, buffer)
    }
}

impl<S: Io> AsyncWrite for Explained<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| stream.poll_write(context, data))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(context, |stream, context| {
            stream.poll_write_vectored(context, data)
        })
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(context, |stream, context| stream.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// The task that moves a connection's bytes. The caller must run it; it ends with the connection, and says why.
///
/// With TLS 1.3, a client hears only here that the server refuses its certificate. So a caller must poll this before
/// its call: the call's own error says less.
pub type Connection = Pin<Box<dyn Future<Output = io::Error> + Send>>;

/// Why a connection has ended.
pub fn reason(ended: hyper::Result<()>) -> io::Error {
    ended.map_or_else(io::Error::other, |()| io::ErrorKind::ConnectionReset.into())
}

/// Connects to `url`. The connection ends if the other side gives no sign of life for as long as `patience`.
pub async fn open(
    connector: &dyn Connector,
    url: &str,
    patience: Duration,
) -> io::Result<(Channel, Connection)> {
    let made = async {
        let stream = connector.connect(url).await?;
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .max_frame_size(1 << 20)
            .keep_alive_interval(patience / 2)
            .keep_alive_timeout(patience)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        let connection: Connection = Box::pin(async move { reason(connection.await) });
        Ok((
            Channel {
                sender,
                base: base(url)?,
                sent: None,
            },
            connection,
        ))
    };
    tokio::time::timeout(patience, made)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// The scheme and the authority, which HTTP/2 needs with each call.
fn base(url: &str) -> io::Result<(Scheme, Authority)> {
    if unix_path(url).is_some() {
        return Ok((Scheme::HTTP, Authority::from_static("localhost")));
    }
    let uri = url
        .parse::<Uri>()
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?
        .into_parts();
    uri.scheme
        .zip(uri.authority)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not the address of a host"))
}

/// A body that adds the bytes of its data to `counter` as they pass.
pub fn counted<B: http_body::Body<Data = Bytes>>(
    body: B,
    counter: IntCounter,
) -> impl http_body::Body<Data = Bytes, Error = B::Error> {
    body.map_frame(move |frame| {
        let length = frame.data_ref().map_or(0, Bytes::len);
        counter.inc_by(length as u64);
        frame
    })
}

/// One connection, shared by clones.
#[derive(Clone)]
pub struct Channel {
    sender: http2::SendRequest<Body>,
    base: (Scheme, Authority),
    /// Counts the bytes of all requests, if set.
    sent: Option<IntCounter>,
}

impl Channel {
    /// The same channel, which also adds the bytes of its requests to `sent`.
    pub fn counting(mut self, sent: IntCounter) -> Self {
        self.sent = Some(sent);
        self
    }
}

impl tower_service::Service<http::Request<Body>> for Channel {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, hyper::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.sender.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        let (scheme, authority) = self.base.clone();
        (parts.scheme, parts.authority) = (Some(scheme), Some(authority));
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
        if let Some(sent) = self.sent.clone() {
            request = request.map(|body| Body::new(counted(body, sent)));
        }
        Box::pin(self.sender.send_request(request))
    }
}
