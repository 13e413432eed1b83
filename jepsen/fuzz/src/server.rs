//! An in-memory server in this process, so that its coverage counts, and an HTTP/2 client for its ports.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use holdfast_server::{Config, Running};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

/// How long the client stays for a request that may rightly never finish, such as a watch.
const STREAM_TIMEOUT: Duration = Duration::from_millis(10);

/// The server resets a stream with much larger headers.
const MAX_HEAD_BYTES: usize = 60_000;

pub(crate) static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build().unwrap());

pub(crate) struct Server(Option<Running>);

impl Server {
    pub(crate) fn start(flags: &[(&str, &str)]) -> Self {
        let common = [
            ("listen-client-urls", "http://127.0.0.1:0"),
            ("advertise-client-urls", "http://127.0.0.1:0"),
            ("bcrypt-cost", "4"),
        ];
        let config = Config::in_memory(&[&common, flags].concat()).unwrap();
        Self(Some(holdfast_server::start(config).unwrap()))
    }

    pub(crate) fn running(&self) -> &Running {
        self.0.as_ref().unwrap()
    }

    pub(crate) fn assert_healthy(&self) {
        assert_eq!(self.running().store().failure(), None);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        RUNTIME.block_on(self.0.take().unwrap().stop_within(Duration::ZERO));
    }
}

pub(crate) struct Client(SendRequest<Full<Bytes>>);

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        RUNTIME.block_on(async {
            let stream = tokio::net::TcpStream::connect(address).await.unwrap();
            stream.set_nodelay(true).unwrap();
            let mut builder = http2::Builder::new(TokioExecutor::new());
            let handshake = builder
                .max_header_list_size(1 << 20)
                .handshake(TokioIo::new(stream));
            let (sender, connection) = handshake.await.unwrap();
            tokio::spawn(connection);
            Self(sender)
        })
    }

    /// Returns `None` if the request is not valid HTTP, or if it `may_block` and did not finish at once.
    pub(crate) fn send(
        &mut self,
        head: http::request::Builder,
        body: Vec<u8>,
        may_block: bool,
    ) -> Option<Response<Bytes>> {
        let mut request: Request<Full<Bytes>> = head.body(body.into()).ok()?;
        request.headers_mut().remove("content-length");
        let headers = request
            .headers()
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 32);
        let size = request.method().as_str().len()
            + request.uri().to_string().len()
            + headers.sum::<usize>();
        if size > MAX_HEAD_BYTES || ["CONNECT", "HEAD"].contains(&request.method().as_str()) {
            return None;
        }
        let exchange = async {
            let (head, body) = self.0.send_request(request).await?.into_parts();
            hyper::Result::Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
        };
        RUNTIME.block_on(async {
            match may_block {
                true => timeout(STREAM_TIMEOUT, exchange).await.ok()?.ok(),
                false => Some(exchange.await.unwrap()),
            }
        })
    }
}
