//! REST requests on an HTTP/2 connection, with streamed response bodies.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use h2::RecvStream;
use http::{Request, StatusCode};

use crate::wire::client::Channel;

/// How much of an error response's body is included in the error.
const MAX_ERROR_BYTES: usize = 1_000;

impl Channel {
    /// Sends a request and waits for the response headers. Fails unless the status is 200 or 201.
    pub(crate) async fn send_http(&mut self, head: Request<()>, body: Bytes) -> Result<Body> {
        let end_of_stream = body.is_empty();
        let (response, mut stream) = self.begin(head, end_of_stream).await?;
        if !end_of_stream {
            stream.send_data(body, true).context("sending a request")?;
        }
        let response = response.await.context("waiting for a response")?;
        let status = response.status();
        let mut body = Body(response.into_body());
        if ![StatusCode::OK, StatusCode::CREATED].contains(&status) {
            let mut text = Vec::new();
            while let Some(chunk) = body.next().await? {
                text.extend_from_slice(&chunk);
                if text.len() >= MAX_ERROR_BYTES {
                    text.truncate(MAX_ERROR_BYTES);
                    break;
                }
            }
            bail!("HTTP status {status}: {}", String::from_utf8_lossy(&text));
        }
        Ok(body)
    }
}

/// A response body.
pub(crate) struct Body(RecvStream);

impl Body {
    /// Returns the next chunk, or `None` at the end of the body. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        let Some(chunk) = self.0.data().await else {
            return Ok(None);
        };
        let chunk = chunk.context("receiving a response")?;
        let flow = self.0.flow_control();
        flow.release_capacity(chunk.len())
            .context("releasing window")?;
        Ok(Some(chunk))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use anyhow::Result;
    use bytes::Bytes;
    use http::{Request, Response, StatusCode};
    use tokio::net::TcpListener;

    use crate::wire::connect;

    /// Serves one connection, and echoes each request body with a prefix.
    async fn echo(status: StatusCode) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (socket, _) = listener.accept().await.unwrap();
            let mut connection = h2::server::handshake(socket).await.unwrap();
            while let Some(Ok((mut request, mut respond))) = connection.accept().await {
                tokio::spawn(async move {
                    let head = Response::builder().status(status).body(()).unwrap();
                    let mut response = respond.send_response(head, false).unwrap();
                    response.send_data(Bytes::from("echo: "), false).unwrap();
                    while let Some(chunk) = request.body_mut().data().await {
                        response.send_data(chunk.unwrap(), false).unwrap();
                    }
                    response.send_data(Bytes::new(), true).unwrap();
                });
            }
        });
        address
    }

    async fn post(status: StatusCode, text: &'static str) -> Result<String> {
        let address = echo(status).await;
        let head = Request::post(format!("http://{address}/echo")).body(())?;
        let mut body = connect(address.into())
            .await?
            .send_http(head, text.into())
            .await?;
        let mut whole = Vec::new();
        while let Some(chunk) = body.next().await? {
            whole.extend_from_slice(&chunk);
        }
        Ok(String::from_utf8(whole)?)
    }

    #[tokio::test]
    async fn a_successful_request_returns_the_whole_body() {
        let body = post(StatusCode::CREATED, "a b").await.unwrap();
        assert_eq!(body, "echo: a b");
        assert_eq!(post(StatusCode::OK, "").await.unwrap(), "echo: ");
    }

    #[tokio::test]
    async fn a_failed_request_returns_the_error_text_of_the_server() {
        let error = post(StatusCode::CONFLICT, "no").await.unwrap_err();
        assert_eq!(error.to_string(), "HTTP status 409 Conflict: echo: no");
    }
}
