//! The JSON gateway: etcd's RPCs as POST requests under `/v3/`, with JSON messages.
//!
//! Each request is translated to a gRPC call and dispatched like any other, and the response is translated back.
//! Validation, limits, deadlines, errors and metrics are therefore the same as for gRPC.

mod json;
mod request;
mod response;

use std::collections::HashMap;
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::task::Poll;

use bytes::Bytes;
use holdfast_net::body::{Body, BodyAborted};
use holdfast_net::listener::{Peer, RequestBody};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, Full};
use prost_reflect::{DescriptorPool, MessageDescriptor};
use request::{ErrorSlot, RequestFrames};
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use crate::dispatch::dispatch;
use crate::grpc::codec::{self, InboundBody};
use crate::grpc::{GrpcBody, Rpc, Status, lazy_timeout, parse_timeout, status};
use crate::service::{GRPC_OVERHEAD_BYTES, Service};

/// The maximum size of a JSON request relative to the gRPC limit. Base64 adds a third, and the rest is for field names
/// and whitespace.
const JSON_SIZE_FACTOR: usize = 2;

/// The prefix of HTTP headers that are forwarded as gRPC metadata.
const METADATA_PREFIX: &str = "grpc-metadata-";

static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
static JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The gateway's routing table.
pub(crate) struct Gateway {
    routes: HashMap<&'static str, Route>,
}

/// The RPC behind a gateway path.
struct Route {
    grpc_uri: Uri,
    request: MessageDescriptor,
    response: MessageDescriptor,
    is_client_streaming: bool,
    is_server_streaming: bool,
}

impl Gateway {
    /// Returns the process-wide gateway, which is built on first use.
    pub(crate) fn get() -> &'static Self {
        static GATEWAY: LazyLock<Gateway> = LazyLock::new(Gateway::new);
        &GATEWAY
    }

    /// Builds the routes from the RPC table and the protobuf descriptors.
    fn new() -> Self {
        let pool = DescriptorPool::decode(holdfast_proto::DESCRIPTORS)
            .expect("the embedded descriptors are valid");
        let route = |(path, rpc): (&'static str, Rpc)| {
            let (service, name) = rpc.names();
            let service = pool.get_service_by_name(service)?;
            let method = service.methods().find(|method| method.name() == name)?;
            let route = Route {
                grpc_uri: Uri::from_static(rpc.path()),
                request: method.input(),
                response: method.output(),
                is_client_streaming: method.is_client_streaming(),
                is_server_streaming: method.is_server_streaming(),
            };
            Some((path, route))
        };
        let paths = Rpc::ALL
            .iter()
            .flat_map(|&rpc| rpc.gateway_paths().iter().map(move |&path| (path, rpc)));
        Self {
            routes: paths.filter_map(route).collect(),
        }
    }

    /// Returns whether a path belongs to the gateway.
    pub(crate) fn serves(path: &str) -> bool {
        route_path(path).is_some()
    }

    /// Handles a request for a gateway path.
    pub(crate) async fn respond(
        &self,
        service: &Service,
        peer: &Peer,
        request: Request<RequestBody>,
    ) -> Response<Body> {
        let route = route_path(request.uri().path()).and_then(|path| self.routes.get(path));
        let response = match route {
            None => Err(status::NO_ROUTE),
            Some(_) if request.method() != Method::POST => Err(status::METHOD_NOT_ALLOWED),
            Some(route) => Box::pin(route.respond(service, peer, request)).await,
        };
        response.unwrap_or_else(|status| error_response(&status))
    }
}

/// Strips the version prefix from a path.
fn route_path(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/")
        .or_else(|| path.strip_prefix("/v3beta/"))
}

impl Route {
    async fn respond(
        &self,
        service: &Service,
        peer: &Peer,
        request: Request<RequestBody>,
    ) -> Result<Response<Body>, Status> {
        let metadata = metadata(request.headers())?;
        let deadline = deadline(&metadata);
        let limit =
            JSON_SIZE_FACTOR * (service.store.config().max_request_bytes + GRPC_OVERHEAD_BYTES);
        let request_error = ErrorSlot::default();
        let started = if self.is_client_streaming {
            let requests = RequestFrames::new(
                request.into_body(),
                self.request.clone(),
                limit,
                request_error.clone(),
            );
            let call = dispatch(service, peer, self.grpc_request(metadata, requests));
            Box::pin(with_deadline(deadline, await_start(call, &request_error))).await
        } else {
            let timeout = service.store.config().request_timeout;
            let json = lazy_timeout(read_all(request.into_body(), limit), timeout).await??;
            let frame = encode_request(&self.request, &json)?;
            let call = dispatch(service, peer, self.grpc_request(metadata, Full::new(frame)));
            with_deadline(deadline, await_start(call, &request_error)).await
        };
        match started {
            Ok(started) => self.http_response(started, deadline, request_error),
            Err(status) if self.is_server_streaming => Ok(stream_error_response(&status)),
            Err(status) => Err(status),
        }
    }

    /// Builds the gRPC request.
    fn grpc_request(
        &self,
        metadata: HeaderMap,
        body: impl InboundBody + Send + 'static,
    ) -> Request<GrpcBody> {
        let mut call = Request::new(GrpcBody::from_gateway(body));
        *call.method_mut() = Method::POST;
        *call.uri_mut() = self.grpc_uri.clone();
        *call.headers_mut() = metadata;
        call
    }

    /// Builds the HTTP response of a started call. The deadline only applies to streams from here on.
    fn http_response(
        &self,
        StartedCall { first, body }: StartedCall,
        deadline: Option<Instant>,
        request_error: ErrorSlot,
    ) -> Result<Response<Body>, Status> {
        let body: Body = if self.is_server_streaming {
            let lines = response::JsonLines::new(
                body,
                first,
                self.response.clone(),
                deadline,
                request_error,
            );
            Body::Other(Box::pin(lines))
        } else {
            response::unary_body(body, first, &self.response)?
        };
        let mut response = Response::new(body);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, JSON.clone());
        headers.insert(
            HeaderName::from_static("grpc-metadata-content-type"),
            HeaderValue::from_static("application/grpc"),
        );
        Ok(response)
    }
}

/// A call whose response has started.
struct StartedCall {
    /// The data already read from `body`.
    first: Bytes,
    body: Body,
}

/// Waits for the first frame of the response, which determines the HTTP status.
async fn await_start(
    call: impl Future<Output = Response<Body>>,
    request_error: &ErrorSlot,
) -> Result<StartedCall, Status> {
    let (head, mut body) = call.await.into_parts();
    check_status(&head.headers)?;
    let first = std::future::poll_fn(|context| {
        // Polling the response also reads the requests, which may turn out to be invalid.
        match (Pin::new(&mut body).poll_frame(context), request_error.get()) {
            (Poll::Pending, Some(status)) => Poll::Ready(Err(status.clone())),
            (polled, _) => polled.map(Ok),
        }
    });
    let first = first.await?.transpose();
    let first = first.map_err(|BodyAborted| status::STORE_FAILURE)?;
    let first = match first.map(Frame::into_data) {
        Some(Ok(data)) => data,
        Some(Err(frame)) => {
            frame.trailers_ref().map_or(Ok(()), check_status)?;
            Bytes::new()
        }
        None => Bytes::new(),
    };
    Ok(StartedCall { first, body })
}

/// Awaits `call` until the deadline. If that has already passed, the call is never started.
async fn with_deadline<T>(
    deadline: Option<Instant>,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let call = pin!(call);
    let result = match deadline {
        None => return call.await,
        Some(deadline) if deadline <= Instant::now() => None,
        Some(deadline) => timeout_at(deadline, call).await.ok(),
    };
    result.unwrap_or(Err(status::DEADLINE_EXCEEDED))
}

/// Returns the client's deadline, if any. The gateway must enforce it, because some handlers rely on a gRPC client
/// canceling the call.
fn deadline(metadata: &HeaderMap) -> Option<Instant> {
    let header = metadata.get(&GRPC_TIMEOUT)?.to_str().ok()?;
    Some(Instant::now() + parse_timeout(header)?)
}

/// Builds the gRPC metadata from those headers that grpc-gateway forwards and the node uses.
fn metadata(headers: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        if name == GRPC_TIMEOUT {
            let header = value.to_str().unwrap_or_default();
            if parse_timeout(header).is_none() {
                return Err(status::invalid_timeout(header));
            }
            metadata.insert(name.clone(), value.clone());
        } else if name == AUTHORIZATION {
            metadata.append(name.clone(), value.clone());
        } else if let Some(rest) = name.as_str().strip_prefix(METADATA_PREFIX)
            // The timeout is only accepted in its own header.
            && rest != GRPC_TIMEOUT
            && let Ok(name) = HeaderName::from_bytes(rest.as_bytes())
        {
            metadata.append(name, value.clone());
        }
    }
    Ok(metadata)
}

/// Reads a whole body of at most `limit` bytes.
async fn read_all(mut body: RequestBody, limit: usize) -> Result<Bytes, Status> {
    let mut chunks = Vec::new();
    let mut length = 0;
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame?.into_data() {
            length += data.len();
            if length > limit {
                return Err(status::request_message_too_large(length, limit));
            }
            chunks.push(data);
        }
    }
    Ok(chunks.concat().into())
}

/// Converts the first JSON value to a length-prefixed gRPC message.
fn encode_request(descriptor: &MessageDescriptor, json: &[u8]) -> Result<Bytes, Status> {
    let message = json::decode(descriptor, json).map_err(|error| status::invalid_json(&error))?;
    Ok(codec::frame(&message))
}

/// Fails if the headers or trailers of a gRPC response report a failure.
fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    match tonic::Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => {
            Err(Status::new(status.code(), status.message().to_owned()))
        }
        _ => Ok(()),
    }
}

/// Builds an error response like that of etcd's gateway.
fn error_response(status: &Status) -> Response<Body> {
    let json = response::error_json(status).into_bytes();
    let mut response = json_error(status, json);
    if status.code() == Code::Unauthenticated {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, status.encoded_message());
    }
    response
}

/// Builds the response of a stream that failed before its first message. The error is its only line.
fn stream_error_response(status: &Status) -> Response<Body> {
    json_error(status, response::error_line(status))
}

fn json_error(status: &Status, json: Vec<u8>) -> Response<Body> {
    let mut response = Response::new(Body::Other(Box::pin(Full::from(json))));
    *response.status_mut() = http_status(status.code());
    response.headers_mut().insert(CONTENT_TYPE, JSON.clone());
    response
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        // 499 Client Closed Request, which no connected client receives.
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

#[cfg(test)]
mod tests;
