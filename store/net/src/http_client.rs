//! A pooled HTTP/1.1 client, for webhooks and for requests that are proxied.

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::UPGRADE;
use http::uri::Scheme;
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::BoxFuture;
use crate::body::{Body, BodyAborted, Upgraded};
use crate::tls::Tls;

/// The maximum number of idle connections that are kept for each address.
const MAX_IDLE_CONNECTIONS: usize = 64;

/// The timeout for name resolution, the connection and the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An error of [`HttpClient`].
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The response was not complete before the timeout.
    #[error("the request timed out")]
    Timeout,
    /// The connection or the TLS handshake failed, or the response is malformed or too large.
    #[error("{0}")]
    Failed(String),
}

impl HttpError {
    /// Keeps the root cause, because hyper's outer errors name only the phase that failed.
    fn root_cause(mut error: &dyn Error) -> Self {
        while let Some(source) = error.source() {
            error = source;
        }
        Self::Failed(error.to_string())
    }
}

/// An HTTP/1.1 client. It does not follow redirects.
pub struct HttpClient(Client<Connector, Full<Bytes>>);

impl HttpClient {
    /// Creates a client. The server's certificate must be valid for `server_name`, whatever address a request names.
    pub fn new(tls: Arc<Tls>, server_name: &str) -> Self {
        Self::with_connector(Connector {
            tls,
            server_name: Some(server_name.into()),
            is_allowed: |_| true,
        })
    }

    /// Creates a client for any host whose addresses are all allowed. A certificate must be valid for that host.
    pub fn for_any_host(tls: Arc<Tls>, is_allowed: fn(IpAddr) -> bool) -> Self {
        Self::with_connector(Connector {
            tls,
            server_name: None,
            is_allowed,
        })
    }

    fn with_connector(connector: Connector) -> Self {
        Self(
            Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
                .build(connector),
        )
    }

    /// Sends a request to the address in its URI, and reads the whole response.
    ///
    /// If an established connection fails before the response headers arrive, the request is retried once, because the
    /// server may have closed an idle connection. The server may therefore receive it twice.
    pub async fn send(
        &self,
        request: Request<Bytes>,
        timeout: Duration,
        max_response_bytes: usize,
    ) -> Result<Response<Bytes>, HttpError> {
        let request = request.map(Full::new);
        let round_trip = async {
            let response = match self.0.request(request.clone()).await {
                Err(error) if !error.is_connect() => self.0.request(request).await,
                result => result,
            };
            let (parts, body) = response
                .map_err(|error| HttpError::root_cause(&error))?
                .into_parts();
            let body = Limited::new(body, max_response_bytes).collect().await;
            let body = body.map_err(|error| HttpError::root_cause(&*error))?;
            Ok(Response::from_parts(parts, body.to_bytes()))
        };
        tokio::time::timeout(timeout, round_trip)
            .await
            .unwrap_or(Err(HttpError::Timeout))
    }

    /// Sends a request once, and returns the response when its headers have arrived. The body is read from the server as
    /// it is polled.
    ///
    /// If the server switches protocols, the body is a handler that copies bytes in both directions. Otherwise, the client
    /// gets no access to the connection.
    pub async fn forward(
        &self,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Response<Body>, HttpError> {
        let is_upgrade = request.headers().contains_key(UPGRADE);
        let response = tokio::time::timeout(timeout, self.0.request(request.map(Full::new))).await;
        let mut response = response
            .map_err(|_| HttpError::Timeout)?
            .map_err(|error| HttpError::root_cause(&error))?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(
                response.map(|body| Body::Abortable(Box::pin(body.map_err(|_| BodyAborted))))
            );
        }
        if !is_upgrade {
            return Err(HttpError::Failed(
                "the server switched protocols without being asked to".to_owned(),
            ));
        }
        let server = hyper::upgrade::on(&mut response).await;
        let server = TokioIo::new(server.map_err(|error| HttpError::root_cause(&error))?);
        Ok(response.map(|_| Body::Upgrade(Box::new(|client| Box::pin(splice(client, server))))))
    }
}

/// Copies bytes in both directions, until the server closes its connection or either one fails.
async fn splice(client: Upgraded, server: Upgraded) {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_server, mut to_server) = tokio::io::split(server);
    let upstream = async {
        tokio::io::copy(&mut from_client, &mut to_server).await?;
        to_server.shutdown().await?;
        // The client may still be reading, but a server that ignores the end of its input must not keep the connection.
        tokio::time::sleep(CONNECT_TIMEOUT).await;
        io::Result::Ok(())
    };
    let downstream = async {
        tokio::io::copy(&mut from_server, &mut to_client).await?;
        to_client.shutdown().await
    };
    // Neither side can be told about an error.
    tokio::select! {
        _ = upstream => {}
        _ = downstream => {}
    }
}

#[derive(Clone)]
struct Connector {
    tls: Arc<Tls>,
    server_name: Option<Arc<str>>,
    is_allowed: fn(IpAddr) -> bool,
}

impl Connector {
    async fn connect(self, uri: Uri) -> io::Result<Stream> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_plain = uri.scheme() == Some(&Scheme::HTTP);
        let port = uri.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
        // The name is resolved once, so that the addresses that are checked are the ones that are used.
        let addresses: Vec<_> = tokio::net::lookup_host((host, port)).await?.collect();
        if let Some(address) = addresses
            .iter()
            .find(|address| !(self.is_allowed)(address.ip()))
        {
            return Err(io::Error::other(format!(
                "address not allowed: {}",
                address.ip()
            )));
        }
        let stream = TcpStream::connect(&*addresses)
            .await
            .map_err(|error| match error.kind() {
                // Unlike the message of the OS, this one is the same on every platform.
                kind @ io::ErrorKind::ConnectionRefused => kind.into(),
                _ => error,
            })?;
        stream.set_nodelay(true)?;
        Ok(Stream(TokioIo::new(match is_plain {
            true => Either::Left(stream),
            false => Either::Right(
                self.tls
                    .connect(self.server_name.as_deref().unwrap_or(host), stream)
                    .await?,
            ),
        })))
    }
}

impl tower_service::Service<Uri> for Connector {
    type Response = Stream;
    type Error = io::Error;
    type Future = BoxFuture<io::Result<Stream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connect = tokio::time::timeout(CONNECT_TIMEOUT, self.clone().connect(uri));
        Box::pin(async {
            connect
                .await
                .map_err(|_| io::Error::other("the connection timed out"))?
        })
    }
}

struct Stream(TokioIo<Either<TcpStream, TlsStream<TcpStream>>>);

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, buffer)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
