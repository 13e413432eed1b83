//! Sends a response body as WebSocket messages, which is how clients in browsers read logs.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use holdfast_machinery::meta::status::Status;
use holdfast_net::body::{Body, Upgraded};
use http::{HeaderMap, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use ring::digest;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};

const BINARY: &str = "binary.k8s.io";
const BASE64: &str = "base64.binary.k8s.io";

/// The constant of the opening handshake in RFC 6455.
const GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The client has nothing to send but control frames.
const MAX_RECEIVED_BYTES: usize = 4096;

/// Returns whether a request opens a WebSocket.
pub(crate) fn is_requested(headers: &HeaderMap) -> bool {
    super::is_upgrade(headers)
        && headers[header::UPGRADE]
            .as_bytes()
            .eq_ignore_ascii_case(b"websocket")
}

/// Returns the token among the subprotocols. A browser cannot set other headers on a WebSocket.
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<String> {
    let encoded = super::elements(headers, header::SEC_WEBSOCKET_PROTOCOL)
        .find_map(|protocol| protocol.strip_prefix(super::BEARER_PROTOCOL))
        .filter(|_| is_requested(headers))?;
    // A token that cannot be decoded is invalid, not missing.
    let token = URL_SAFE_NO_PAD.decode(encoded).ok();
    Some(
        token
            .and_then(|token| String::from_utf8(token).ok())
            .unwrap_or_else(|| "?".to_owned()),
    )
}

/// Accepts the WebSocket of a request, and sends `body` over it.
pub(crate) fn respond(headers: &HeaderMap, body: Body) -> Result<Response<Body>, Status> {
    let key = headers
        .get(header::SEC_WEBSOCKET_KEY)
        .ok_or_else(|| Status::bad_request("the header Sec-WebSocket-Key is missing"))?;
    let accept = digest::digest(
        &digest::SHA1_FOR_LEGACY_USE_ONLY,
        &[key.as_bytes(), GUID].concat(),
    );
    let mut response = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_ACCEPT, STANDARD.encode(accept));
    let protocol = super::elements(headers, header::SEC_WEBSOCKET_PROTOCOL)
        .find(|protocol| [BINARY, BASE64].contains(protocol));
    match protocol {
        Some(protocol) => response = response.header(header::SEC_WEBSOCKET_PROTOCOL, protocol),
        None if headers.contains_key(header::SEC_WEBSOCKET_PROTOCOL) => {
            return Err(Status::bad_request(format!(
                "the supported WebSocket subprotocols are {BINARY} and {BASE64}"
            )));
        }
        None => {}
    }
    let is_base64 = protocol == Some(BASE64);
    let body = Body::Upgrade(Box::new(move |connection| {
        Box::pin(serve(connection, body, is_base64))
    }));
    response
        .body(body)
        .map_err(|error| Status::internal_error(&error.to_string()))
}

async fn serve(connection: Upgraded, mut body: Body, is_base64: bool) {
    let config = WebSocketConfig::default()
        .read_buffer_size(MAX_RECEIVED_BYTES)
        .max_frame_size(Some(MAX_RECEIVED_BYTES))
        .max_message_size(Some(MAX_RECEIVED_BYTES));
    let (mut sink, mut source) =
        WebSocketStream::from_raw_socket(connection, Role::Server, Some(config))
            .await
            .split();
    let message = |bytes: Bytes| match is_base64 {
        true => Message::text(STANDARD.encode(bytes)),
        false => Message::Binary(bytes),
    };
    let send = async {
        // As upstream, the first message is empty.
        sink.send(message(Bytes::new())).await?;
        while let Some(frame) = body.frame().await {
            // Without a close frame, the client can tell that the stream is incomplete.
            let frame = frame.map_err(|_| tungstenite::Error::ConnectionClosed)?;
            if let Ok(bytes) = frame.into_data() {
                sink.send(message(bytes)).await?;
            }
        }
        sink.close().await
    };
    // Reading also answers pings.
    let receive = async { while let Some(Ok(_)) = source.next().await {} };
    tokio::select! {
        _ = send => {}
        () = receive => {}
    }
}
