//! Outgoing HTTP/2 connections for the generated gRPC clients.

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
use crate::url::{parse_host_port, unix_path};

/// The flow control window. It fits several append requests, so the leader need not wait for the follower after each.
const WINDOW: u32 = 16 << 20;

/// A byte stream to a server.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Opens byte streams to URLs.
pub trait Connector: Send + Sync + 'static {
    /// Connects to `url`. The caller applies a timeout.
    fn connect(&self, url: &str) -> BoxFuture<io::Result<Box<dyn Io>>>;
}

/// Connects over TCP or a Unix socket, with TLS if the scheme is `https` or `unixs`.
#[derive(Clone, Default)]
pub struct Dialer {
    tls: Option<Arc<Tls>>,
}

impl Dialer {
    /// Creates a dialer. Without `tls`, it can only open plaintext connections.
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
                    let (host, port) = parse_host_port(&url)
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
                io::Error::other("the URL uses TLS, but no certificates are configured")
            })?;
            Ok(Box::new(AlertReporter {
                stream: tls.connect(host, stream).await?,
                failed: None,
            }) as Box<dyn Io>)
        })
    }
}

/// A TLS stream that reports the server's alert even if a write fails first.
///
/// With TLS 1.3, the client has already started writing when its certificate is rejected, so the write error races with
/// the alert. After a failed write, this stream therefore reads what the server sent first. HTTP/2 preserves the cause
/// only for read errors, so the write error is deferred to the next call.
struct AlertReporter<S> {
    stream: S,
    failed: Option<io::Error>,
}

impl<S: Io> AlertReporter<S> {
    fn write<T>(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        while self.failed.is_some() {
            let mut discarded = [0; 256];
            ready!(self.read(context, &mut ReadBuf::new(&mut discarded)))?;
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

impl<S: Io> AsyncRead for AlertReporter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.read(context, buffer)
    }
}

impl<S: Io> AsyncWrite for AlertReporter<S> {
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

/// The future that drives a connection. The caller must poll it. It resolves to the reason why the connection closed.
///
/// With TLS 1.3, a rejected client certificate is reported only here. Poll this before the call itself, whose error is
/// less specific.
pub type Connection = Pin<Box<dyn Future<Output = io::Error> + Send>>;

/// Converts the result of a connection into the reason why it closed.
pub fn close_reason(ended: hyper::Result<()>) -> io::Error {
    ended.map_or_else(io::Error::other, |()| io::ErrorKind::ConnectionReset.into())
}

/// Connects to `url`. `timeout` applies to connecting and to keepalive pings.
pub async fn open(
    connector: &dyn Connector,
    url: &str,
    timeout: Duration,
) -> io::Result<(Channel, Connection)> {
    let connect = async {
        let stream = connector.connect(url).await?;
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .max_frame_size(1 << 20)
            .keep_alive_interval(timeout / 2)
            .keep_alive_timeout(timeout)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        let connection: Connection = Box::pin(async move { close_reason(connection.await) });
        Ok((
            Channel {
                sender,
                base: base(url)?,
                sent: None,
            },
            connection,
        ))
    };
    tokio::time::timeout(timeout, connect)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Returns the scheme and authority, which HTTP/2 requires in every request.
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
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the URL has no scheme or host"))
}

/// Wraps `body` so that the length of its data frames is added to `counter`.
pub fn count_bytes<B: http_body::Body<Data = Bytes>>(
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
    /// Makes the channel add the bytes of its requests to `sent`.
    pub fn with_sent_counter(mut self, sent: IntCounter) -> Self {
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
            request = request.map(|body| Body::new(count_bytes(body, sent)));
        }
        Box::pin(self.sender.send_request(request))
    }
}
