//! A pooled HTTPS client for small requests to one server, such as a webhook.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::BoxFuture;
use crate::tls::Tls;

/// The maximum number of idle connections that are kept for each address.
const MAX_IDLE_CONNECTIONS: usize = 64;

/// An error of [`HttpClient::send`].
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

/// An HTTP/1.1 client that always uses TLS.
pub struct HttpClient(Client<Connector, Full<Bytes>>);

impl HttpClient {
    /// Creates a client. The server's certificate must be valid for `server_name`, whatever address a request names.
    pub fn new(tls: Arc<Tls>, server_name: &str) -> Self {
        let connector = Connector {
            tls,
            server_name: server_name.into(),
        };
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
}

#[derive(Clone)]
struct Connector {
    tls: Arc<Tls>,
    server_name: Arc<str>,
}

impl tower_service::Service<Uri> for Connector {
    type Response = TlsConnection;
    type Error = io::Error;
    type Future = BoxFuture<io::Result<TlsConnection>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self { tls, server_name } = self.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(443)))
                .await
                .map_err(|error| match error.kind() {
                    // Unlike the message of the OS, this one is the same on every platform.
                    kind @ io::ErrorKind::ConnectionRefused => kind.into(),
                    _ => error,
                })?;
            stream.set_nodelay(true)?;
            Ok(TlsConnection(TokioIo::new(
                tls.connect(&server_name, stream).await?,
            )))
        })
    }
}

struct TlsConnection(TokioIo<TlsStream<TcpStream>>);

impl Connection for TlsConnection {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for TlsConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for TlsConnection {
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
