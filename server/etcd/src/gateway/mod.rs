//! The JSON gateway: etcd's calls as POST requests below `/v3/`, with messages as JSON.
//!
//! Each request becomes a gRPC call, which is handled like one from the wire, and the answer becomes JSON. So checks,
//! limits, deadlines, errors and counters are those of gRPC. Calls that come by gRPC do not pass through here.

mod request;
mod response;
mod read;
mod write;

use std::collections::HashMap;
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::task::Poll;

use bytes::{BufMut, Bytes, BytesMut};
use holdfast_net::body::{Body, BrokenOff};
use holdfast_net::listener::{Arriving, Peer};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, Full};
use prost::Message as _;
use prost_reflect::{DescriptorPool, MessageDescriptor};
use request::ErrorSlot;
use request::RequestFrames;
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use crate::grpc::codec::InboundBody;
use crate::grpc::codec::PREFIX_LEN;
use crate::grpc::codec::put_prefix;
use crate::grpc::GrpcBody;
use crate::service::GRPC_OVERHEAD_BYTES;
use crate::grpc::Rpc;
use crate::service::Service;
use crate::grpc::Status;
use crate::grpc::status;
use crate::grpc::parse_timeout;
use crate::grpc::lazy_timeout;

/// How much longer than the longest message its JSON may be: base64 takes a third more, names and blanks the rest.
const JSON_SIZE_FACTOR: usize = 2;

/// HTTP headers that become metadata of the call carry this prefix.
const METADATA_PREFIX: &str = "grpc-metadata-";

static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
static JSON: HeaderValue = HeaderValue::from_static("application/json");

/// All paths of the gateway.
pub(super) struct Gateway {
    routes: HashMap<&'static str, Route>,
}

/// One path.
struct Route {
    call: Uri,
    request: MessageDescriptor,
    answer: MessageDescriptor,
    is_client_streaming: bool,
    is_server_streaming: bool,
}

impl Gateway {
    /// The gateway of every node in this process, made for the first request.
    pub(super) fn get() -> &'static Self {
        static GATEWAY: LazyLock<Gateway> = LazyLock::new(Gateway::new);
        &GATEWAY
    }

    /// Reads the descriptions of all messages.
    fn new() -> Self {
        let pool = DescriptorPool::decode(holdfast_proto::DESCRIPTORS)
            .expect("the descriptors are those that the messages were made from");
        let route = |(path, rpc): (&'static str, Rpc)| {
            let (service, name) = rpc.names();
            let service = pool.get_service_by_name(service)?;
            let method = service.methods().find(|method| method.name() == name)?;
            let route = Route {
                call: Uri::from_static(rpc.path()),
                request: method.input(),
                answer: method.output(),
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

    /// Whether a path belongs to the gateway.
    pub(super) fn serves(path: &str) -> bool {
        route_path(path).is_some()
    }

    /// Answers a request for one of its paths.
    pub(super) async fn respond(
        &self,
        service: &Service,
        peer: &Peer,
        request: Request<Arriving>,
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

/// The path as the table of routes has it.
fn route_path(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/")
        .or_else(|| path.strip_prefix("/v3beta/"))
}

impl Route {
    async fn respond(
        &self,
        service: &Service,
        peer: &Peer,
        request: Request<Arriving>,
    ) -> Result<Response<Body>, Status> {
        let metadata = metadata(request.headers())?;
        let deadline = deadline(&metadata);
        let limit = JSON_SIZE_FACTOR * (service.member.config.max_request_bytes + GRPC_OVERHEAD_BYTES);
        let request_error = ErrorSlot::default();
        let started = if self.is_client_streaming {
            let requests = RequestFrames::new(
                request.into_body(),
                self.request.clone(),
                limit,
                request_error.clone(),
            );
            let call = service.grpc(peer, self.call(metadata, requests));
            Box::pin(with_deadline(deadline, await_start(call, &request_error))).await
        } else {
            let timeout = service.member.config.request_timeout;
            let json = lazy_timeout(read_all(request.into_body(), limit), timeout).await??;
            let frame = encode_request(&self.request, &json)?;
            let call = service.grpc(peer, self.call(metadata, Full::new(frame)));
            with_deadline(deadline, await_start(call, &request_error)).await
        };
        match started {
            Ok(started) => self.answer(started, deadline, request_error),
            Err(status) if self.is_server_streaming => Ok(stream_error_response(&status)),
            Err(status) => Err(status),
        }
    }

    /// The gRPC call that a request stands for.
    fn call(&self, metadata: HeaderMap, body: impl InboundBody + Send + 'static) -> Request<GrpcBody> {
        let mut call = Request::new(GrpcBody::from_gateway(body));
        *call.method_mut() = Method::POST;
        *call.uri_mut() = self.call.clone();
        *call.headers_mut() = metadata;
        call
    }

    /// Makes the response of a call that has begun to answer. Only a stream still needs the deadline.
    fn answer(
        &self,
        StartedCall { first, body }: StartedCall,
        deadline: Option<Instant>,
        request_error: ErrorSlot,
    ) -> Result<Response<Body>, Status> {
        let body: Body = if self.is_server_streaming {
            let lines = response::JsonLines::new(body, first, self.answer.clone(), deadline, request_error);
            Body::Other(Box::pin(lines))
        } else {
            response::unary_body(body, first, &self.answer)?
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

/// A call that has begun to answer.
struct StartedCall {
    /// What was taken from the body.
    first: Bytes,
    body: Body,
}

/// Waits for the beginning of a call's answer, because it decides on the status.
async fn await_start(
    call: impl Future<Output = Response<Body>>,
    request_error: &ErrorSlot,
) -> Result<StartedCall, Status> {
    let (head, mut body) = call.await.into_parts();
    check_status(&head.headers)?;
    let first = std::future::poll_fn(|context| {
        // The body reads the requests, too, and so may find an invalid one.
        match (Pin::new(&mut body).poll_frame(context), request_error.get()) {
            (Poll::Pending, Some(status)) => Poll::Ready(Err(status.clone())),
            (polled, _) => polled.map(Ok),
        }
    });
    let first = first.await?.transpose();
    let first = first.map_err(|BrokenOff| status::STORE_FAILURE)?;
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

/// Waits for `call` until the deadline. If that has passed already, the call is not even begun.
async fn with_deadline<T>(
    deadline: Option<Instant>,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let call = pin!(call);
    let reply = match deadline {
        None => return call.await,
        Some(deadline) if deadline <= Instant::now() => None,
        Some(deadline) => timeout_at(deadline, call).await.ok(),
    };
    reply.unwrap_or(Err(status::DEADLINE_EXCEEDED))
}

/// Until when the client waits, if it has said so. Not every method looks at this: a gRPC client goes away by itself.
fn deadline(metadata: &HeaderMap) -> Option<Instant> {
    let text = metadata.get(&GRPC_TIMEOUT)?.to_str().ok()?;
    Some(Instant::now() + parse_timeout(text)?)
}

/// The metadata of the call: the headers that grpc-gateway passes on, as far as the node reads them.
fn metadata(headers: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        if name == GRPC_TIMEOUT {
            let text = value.to_str().unwrap_or_default();
            if parse_timeout(text).is_none() {
                return Err(status::invalid_timeout(text));
            }
            metadata.insert(name.clone(), value.clone());
        } else if name == AUTHORIZATION {
            metadata.append(name.clone(), value.clone());
        } else if let Some(rest) = name.as_str().strip_prefix(METADATA_PREFIX)
            // A timeout has a header of its own.
            && rest != GRPC_TIMEOUT
            && let Ok(name) = HeaderName::from_bytes(rest.as_bytes())
        {
            metadata.append(name, value.clone());
        }
    }
    Ok(metadata)
}

/// All of a body, unless it is longer than `limit`.
async fn read_all(mut body: Arriving, limit: usize) -> Result<Bytes, Status> {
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

/// The first JSON value as a gRPC message with its prefix.
fn encode_request(descriptor: &MessageDescriptor, json: &[u8]) -> Result<Bytes, Status> {
    let message = read::message(descriptor, json).map_err(|error| status::invalid_json(&error))?;
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(PREFIX_LEN + length);
    put_prefix(&mut frame, length);
    frame.put_slice(&message.encode_to_vec());
    Ok(frame.freeze())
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

/// An error as etcd's gateway writes it.
fn error_response(status: &Status) -> Response<Body> {
    let mut json = Vec::new();
    response::put_error(status, &mut json);
    let mut response = json_error(status, json);
    if status.code() == Code::Unauthenticated {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, status.encoded_message());
    }
    response
}

/// The error of a stream that has sent nothing yet: its only line.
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
        // 499, which only a client that is gone would see.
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
