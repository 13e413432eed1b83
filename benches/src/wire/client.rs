//! Unary calls and watch streams on an `h2` connection, with the settings of a Go client.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderName, Request, StatusCode};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::wire::Endpoint;
use crate::wire::buffered::Buffered;
use crate::wire::scan::{OnEvent, ResponseSummary, Scanner};

// grpc-go, as Kubernetes and etcdctl use it, keeps the default frame size and grows its windows with the measured
// bandwidth. These windows match the grown ones, so that flow control never throttles a list.
const FRAME_BYTES: u32 = 16 * 1024;
/// The default flow-control window of a stream.
pub(crate) const STREAM_WINDOW: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;

// Static, to avoid parsing the names for each response.
static STATUS: HeaderName = HeaderName::from_static("grpc-status");
static MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// One connection, shared by clones.
#[derive(Clone)]
pub(crate) struct Channel {
    sender: SendRequest<Bytes>,
}

/// The prebuilt request headers of one RPC.
#[derive(Clone)]
pub(crate) struct Method {
    head: Request<()>,
}

impl Method {
    /// `path` is `/package.Service/Method`. The same `:authority` is sent to all members, because servers ignore it.
    pub(crate) fn new(endpoint: Endpoint, path: &str) -> Result<Method> {
        let mut head = Request::post(endpoint.url() + path)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("user-agent", "holdfast-bench");
        if let Some(token) = endpoint.token {
            head = head.header("token", token);
        }
        let head = head.body(()).context("building a request head")?;
        Ok(Method { head })
    }
}

/// Connects, and drives the connection on the current runtime until all clones of the channel are dropped.
pub(crate) async fn connect(endpoint: Endpoint) -> Result<Channel> {
    connect_with(endpoint, STREAM_WINDOW).await
}

/// Like [`connect`], with a custom stream window.
pub(crate) async fn connect_with(endpoint: Endpoint, stream_window: u32) -> Result<Channel> {
    let address = endpoint.address;
    let socket = TcpStream::connect(address)
        .await
        .with_context(|| format!("connecting to {address}"))?;
    socket.set_nodelay(true)?;
    let Some(tls) = endpoint.tls else {
        return open(socket, stream_window).await;
    };
    let tls = TlsConnector::from(tls.clone());
    let stream = tls.connect(endpoint.server_name()?, socket).await;
    // The TLS state exceeds a kilobyte, so box it to avoid moving it several times.
    let stream = Box::new(stream.context("TLS handshake")?);
    open(stream, stream_window).await
}

/// Performs the HTTP/2 handshake on a connection.
pub(super) async fn open<S>(stream: S, stream_window: u32) -> Result<Channel>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (sender, connection) = Builder::new()
        .enable_push(false)
        .max_frame_size(FRAME_BYTES)
        .initial_window_size(stream_window)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .handshake(Buffered::new(stream))
        .await
        .context("HTTP/2 handshake")?;
    // Connection errors also reach every call on the connection, and are reported there.
    tokio::spawn(connection);
    Ok(Channel { sender })
}

impl Channel {
    /// Makes a unary call.
    pub(crate) async fn call(
        &mut self,
        method: &Method,
        request: Bytes,
    ) -> Result<ResponseSummary> {
        let (response, mut body) = self.begin(method.head.clone(), false).await?;
        body.send_data(request, true).context("sending a request")?;
        let mut responses = ResponseStream::open(response).await?;
        let mut found = None;
        while responses
            .receive(None, |response| store_once(&mut found, response))
            .await?
        {}
        found.context("a response without a message")
    }

    /// Makes a server-streaming call, and passes the raw response bytes, including gRPC framing, to `on_chunk`.
    pub(crate) async fn download(
        &mut self,
        method: &Method,
        request: Bytes,
        mut on_chunk: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let (response, mut body) = self.begin(method.head.clone(), false).await?;
        body.send_data(request, true).context("sending a request")?;
        let mut responses = ResponseStream::open(response).await?;
        while let Some(data) = responses.body.data().await {
            let data = data.context("receiving a response")?;
            on_chunk(&data)?;
            let flow = responses.body.flow_control();
            flow.release_capacity(data.len())
                .context("releasing window")?;
        }
        let trailers = responses.body.trailers().await;
        let trailers = trailers.context("receiving trailers")?;
        check_status(&trailers.context("a response without a status")?)
    }

    /// Opens a bidirectional stream.
    pub(crate) async fn stream(&mut self, method: &Method, first: Bytes) -> Result<Stream> {
        let (response, mut body) = self.begin(method.head.clone(), false).await?;
        body.send_data(first, false).context("sending a request")?;
        Ok(Stream {
            body,
            responses: ResponseStream::open(response).await?,
        })
    }

    /// Sends the request headers once the connection has capacity for another stream.
    pub(super) async fn begin(
        &mut self,
        head: Request<()>,
        end_of_stream: bool,
    ) -> Result<(ResponseFuture, SendStream<Bytes>)> {
        std::future::poll_fn(|context| self.sender.poll_ready(context))
            .await
            .context("waiting for the connection")?;
        self.sender
            .send_request(head, end_of_stream)
            .context("sending a request head")
    }
}

fn store_once(found: &mut Option<ResponseSummary>, response: &ResponseSummary) -> Result<()> {
    if found.replace(*response).is_some() {
        bail!("more than one message in a unary response");
    }
    Ok(())
}

/// A bidirectional gRPC stream.
pub(crate) struct Stream {
    body: SendStream<Bytes>,
    responses: ResponseStream,
}

impl Stream {
    /// Sends one more request.
    pub(crate) fn send(&mut self, request: Bytes) -> Result<()> {
        self.body
            .send_data(request, false)
            .context("sending on a stream")
    }

    /// Receives one chunk. Calls `on_event` for each watch event and `on_message` for each message that the chunk
    /// completes. Returns `false` at the end of the stream. Cancel safe.
    pub(crate) async fn receive(
        &mut self,
        on_event: Option<OnEvent<'_>>,
        on_message: impl FnMut(&ResponseSummary) -> Result<()>,
    ) -> Result<bool> {
        self.responses.receive(on_event, on_message).await
    }
}

/// The receiving half of a call.
struct ResponseStream {
    body: RecvStream,
    scanner: Scanner,
}

impl ResponseStream {
    async fn open(response: ResponseFuture) -> Result<ResponseStream> {
        let response = response.await.context("waiting for a response")?;
        if response.status() != StatusCode::OK {
            bail!("HTTP status {}", response.status());
        }
        // An error may arrive as a trailers-only response.
        if response.headers().contains_key(&STATUS) {
            check_status(response.headers())?;
        }
        Ok(ResponseStream {
            body: response.into_body(),
            scanner: Scanner::new(),
        })
    }

    async fn receive(
        &mut self,
        on_event: Option<OnEvent<'_>>,
        on_message: impl FnMut(&ResponseSummary) -> Result<()>,
    ) -> Result<bool> {
        if let Some(data) = self.body.data().await {
            let data = data.context("receiving a response")?;
            self.scanner.feed(&data, on_event, on_message)?;
            self.body
                .flow_control()
                .release_capacity(data.len())
                .context("releasing window")?;
            return Ok(true);
        }
        let trailers = self.body.trailers().await.context("receiving trailers")?;
        check_status(&trailers.context("a response without a status")?)?;
        if !self.scanner.is_between_messages() {
            bail!("a response ends in the middle of a message");
        }
        Ok(false)
    }
}

fn check_status(headers: &HeaderMap) -> Result<()> {
    let text = |name: &HeaderName| {
        headers
            .get(name)
            .map_or("", |value| value.to_str().unwrap_or("?"))
    };
    match text(&STATUS) {
        "0" => Ok(()),
        status => bail!("gRPC status {status}: {}", text(&MESSAGE)),
    }
}
