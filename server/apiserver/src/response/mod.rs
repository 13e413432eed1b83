//! Response writers: serialize objects, lists and errors in the negotiated format.

mod list;
pub(crate) mod protobuf;
mod readable;

use std::io::Write as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::printers;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_net::body::{Body, BodyAborted};
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, HeaderName, RETRY_AFTER, VARY, WARNING,
};
use http::{HeaderValue, Response, StatusCode};
use http_body::Frame;
use http_body_util::{Full, StreamBody};

pub(crate) use self::list::List;
use crate::request::negotiation::{Encoding, MediaTypeOptions, Representation};
use crate::storage;
use crate::storage::codec;

/// A long list is sent in chunks of about this size.
pub(crate) const CHUNK_SIZE: usize = 128 * 1024;

/// The maximum size of the warnings in one response. Clients reject headers that are too large.
const MAX_WARNING_BYTES: usize = 4096;
const MIN_TRUNCATED_WARNING_BYTES: usize = 256;

/// Responses of at least this size are compressed, if the client accepts gzip.
const MIN_COMPRESSED_BYTES: usize = 128 * 1024;

pub(crate) static AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");
static JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The response to any resource request except a watch.
pub(crate) struct RestResponse {
    code: StatusCode,
    content: Content,
    pub(crate) warnings: Vec<String>,
}

enum Content {
    /// JSON, which is transcoded if the client accepts protobuf.
    Json(Vec<u8>),
    Protobuf(Vec<u8>),
    /// A list that is encoded while the client reads it, and the memory that it holds.
    Streamed(Chunks, usize),
}

/// The parts of a long body. Nothing may be read after an error.
type Chunks = BoxStream<'static, Result<Vec<u8>, Status>>;

impl RestResponse {
    fn new(code: StatusCode, content: Content) -> Self {
        Self {
            code,
            content,
            warnings: Vec::new(),
        }
    }

    pub(crate) fn json(code: StatusCode, json: Vec<u8>) -> Self {
        Self::new(code, Content::Json(json))
    }

    /// Returns the JSON body, unless the response is a chunked list.
    pub(crate) fn json_body(&self) -> Option<&[u8]> {
        match &self.content {
            Content::Json(json) => Some(json),
            Content::Protobuf(_) | Content::Streamed(..) => None,
        }
    }

    /// Returns the size that is charged to the response budget until the client has read it.
    pub(crate) fn budget_charge(&self) -> usize {
        match &self.content {
            Content::Json(bytes) | Content::Protobuf(bytes) => bytes.len(),
            Content::Streamed(_, held) => *held,
        }
    }

    pub(crate) fn value(code: StatusCode, value: &Value) -> Self {
        Self::json(code, codec::to_json(value))
    }

    /// Returns a response with an object in the negotiated representation.
    pub(crate) fn object(
        code: StatusCode,
        resource: &ApiResource,
        object: &Value,
        output: &MediaTypeOptions,
    ) -> Self {
        match output.representation {
            Representation::Object => Self::value(code, object),
            Representation::Table => {
                let metadata = json!({ "resourceVersion": object["metadata"]["resourceVersion"] });
                let table = printers::object_table(
                    resource,
                    object,
                    output.include,
                    true,
                    metadata,
                    output.now,
                );
                Self::value(code, &table)
            }
            Representation::Metadata => {
                Self::value(code, &printers::partial_object_metadata(object))
            }
        }
    }

    /// Returns a response with a `Scale` in the negotiated representation.
    pub(crate) fn scale(scale: &Value, output: &MediaTypeOptions) -> Self {
        let code = StatusCode::OK;
        match output.representation {
            Representation::Object => Self::value(code, scale),
            Representation::Table => {
                let metadata = json!({ "resourceVersion": scale["metadata"]["resourceVersion"] });
                let table =
                    printers::scale_table(scale, output.include, true, metadata, output.now);
                Self::value(code, &table)
            }
            Representation::Metadata => {
                Self::value(code, &printers::partial_object_metadata(scale))
            }
        }
    }

    pub(crate) fn into_response(self, output: &MediaTypeOptions) -> Response<Body> {
        // The state of a compressor is large, so it is only for responses that the budget is charged for.
        let accepts_gzip = output.accepts_gzip && self.budget_charge() >= MIN_COMPRESSED_BYTES;
        let output = &MediaTypeOptions {
            accepts_gzip,
            ..output.clone()
        };
        let is_for_people = matches!(output.encoding, Encoding::IndentedJson | Encoding::Yaml);
        let mut response = match self.content {
            Content::Json(json) if is_for_people => {
                readable::object_response(self.code, json, output)
            }
            Content::Streamed(chunks, _) if is_for_people => {
                readable::streamed_response(self.code, chunks, output)
            }
            Content::Json(json) => match output
                .is_protobuf()
                .then(|| storage::protobuf::encode_object(&json))
                .flatten()
            {
                Some(bytes) => buffered_response(self.code, &protobuf::MEDIA, bytes, output),
                None => buffered_response(self.code, &JSON, json, output),
            },
            Content::Protobuf(bytes) => {
                buffered_response(self.code, &protobuf::MEDIA, bytes, output)
            }
            Content::Streamed(chunks, _) if output.is_protobuf() => {
                long_response(self.code, &protobuf::MEDIA, chunks, output)
            }
            Content::Streamed(chunks, _) => long_response(self.code, &JSON, chunks, output),
        };
        add_warnings(&mut response, &self.warnings);
        response
    }
}

/// Adds a `Warning` header for each distinct warning, up to a limit. A warning that exceeds it is truncated.
pub(crate) fn add_warnings(response: &mut Response<Body>, warnings: &[String]) {
    let mut remaining = MAX_WARNING_BYTES;
    for (index, warning) in warnings.iter().enumerate() {
        if remaining < warning.len().min(MIN_TRUNCATED_WARNING_BYTES) {
            break;
        }
        if warning.is_empty() || warnings[..index].contains(warning) {
            continue;
        }
        let warning = &warning[..warning.floor_char_boundary(remaining)];
        remaining -= warning.len();
        if let Ok(text) = HeaderValue::from_str(&format!("299 - {warning:?}")) {
            response.headers_mut().append(WARNING, text);
        }
    }
}

fn buffered_response(
    code: StatusCode,
    media_type: &HeaderValue,
    bytes: Vec<u8>,
    output: &MediaTypeOptions,
) -> Response<Body> {
    if !output.accepts_gzip || bytes.len() < MIN_COMPRESSED_BYTES {
        return bytes_response(code, media_type.clone(), bytes.into());
    }
    long_response(code, media_type, split(bytes), output)
}

/// Splits a buffer into chunks of about [`CHUNK_SIZE`]. It does not split a UTF-8 character.
fn split(bytes: Vec<u8>) -> Chunks {
    let mut start = 0;
    let chunks = std::iter::from_fn(move || {
        let mut end = bytes.len().min(start + CHUNK_SIZE);
        end += bytes[end..]
            .iter()
            .take(3)
            .take_while(|&byte| byte & 0xc0 == 0x80)
            .count();
        let chunk = &bytes[std::mem::replace(&mut start, end)..end];
        (!chunk.is_empty()).then(|| Ok(chunk.to_vec()))
    });
    stream::iter(chunks).boxed()
}

/// Sends a long body. If the client accepts gzip, each chunk is compressed when the client is ready for it.
fn long_response(
    code: StatusCode,
    media_type: &HeaderValue,
    chunks: Chunks,
    output: &MediaTypeOptions,
) -> Response<Body> {
    if !output.accepts_gzip {
        return chunked_response(code, media_type, chunks);
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let compressed = chunks
        .map_ok(Some)
        .chain(stream::iter([Ok(None)]))
        .map_ok(move |chunk| {
            let written = match chunk {
                Some(chunk) => encoder.write_all(&chunk).and_then(|()| encoder.flush()),
                None => encoder.try_finish(),
            };
            written.expect("writing to a Vec cannot fail");
            std::mem::take(encoder.get_mut())
        });
    let mut response = chunked_response(code, media_type, compressed.boxed());
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    response
}

fn chunked_response(code: StatusCode, media_type: &HeaderValue, chunks: Chunks) -> Response<Body> {
    let frames = chunks.then(async |chunk| {
        // Compressed chunks may be too small to make the connection wait.
        tokio::task::yield_now().await;
        chunk
    });
    let frames = frames.map(|chunk| match chunk {
        Ok(chunk) => Ok(Frame::data(Bytes::from(chunk))),
        // A part of the body has been sent, so abort the stream instead of reporting the error.
        Err(_) => Err(BodyAborted),
    });
    let mut response = Response::new(Body::Abortable(Box::pin(StreamBody::new(frames))));
    *response.status_mut() = code;
    set_headers(&mut response, media_type.clone());
    response
}

/// Returns the response for an error, as protobuf or as JSON.
pub(crate) fn status(status: &Status, is_protobuf: bool) -> Response<Body> {
    let code = StatusCode::from_u16(status.code_and_reason().0);
    let code = code.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let json = codec::to_json(&status.to_value());
    let mut response = match is_protobuf
        .then(|| storage::protobuf::encode_object(&json))
        .flatten()
    {
        Some(bytes) => bytes_response(code, protobuf::MEDIA.clone(), bytes.into()),
        None => bytes_response(code, JSON.clone(), json.into()),
    };
    if let Some(seconds) = status.details.retry_after {
        response.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    response
}

/// Returns an uncacheable response with a complete body.
pub fn bytes_response(code: StatusCode, media_type: HeaderValue, bytes: Bytes) -> Response<Body> {
    let mut response = Response::new(Body::Other(Box::pin(Full::new(bytes))));
    *response.status_mut() = code;
    set_headers(&mut response, media_type);
    response
}

fn set_headers(response: &mut Response<Body>, media_type: HeaderValue) {
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, media_type);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
}
