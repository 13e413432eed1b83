//! Response writers: serialize objects, lists and errors in the negotiated format.

pub(crate) mod protobuf;
mod readable;

use std::io::Write as _;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{StreamExt as _, stream};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::printers;
use holdfast_machinery::printers::TableConvertor;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_net::body::{Body, BodyAborted};
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, HeaderName, RETRY_AFTER, VARY, WARNING,
};
use http::{HeaderValue, Response, StatusCode};
use http_body::Frame;
use http_body_util::{Full, StreamBody};

use crate::request::negotiation::{Encoding, MediaTypeOptions, Representation};
use crate::storage;
use crate::storage::list::YIELD_INTERVAL;
use crate::storage::{KeyValue, Records, codec};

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
    /// Chunks of protobuf.
    Protobuf(Vec<Vec<u8>>),
    /// A JSON list that is encoded while the client reads it.
    ListChunks(ListChunks),
}

/// Encodes a list of stored objects in chunks.
struct ListChunks {
    resource: Arc<ApiResource>,
    /// Bytes that precede the next chunk.
    head: Vec<u8>,
    records: std::vec::IntoIter<KeyValue>,
    is_first: bool,
    is_done: bool,
}

impl Iterator for ListChunks {
    type Item = Result<Vec<u8>, Status>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        let mut chunk = std::mem::take(&mut self.head);
        chunk.reserve(CHUNK_SIZE + CHUNK_SIZE / 8);
        while chunk.len() < CHUNK_SIZE {
            let Some(record) = self.records.next() else {
                self.is_done = true;
                chunk.extend_from_slice(b"]}");
                break;
            };
            if !std::mem::take(&mut self.is_first) {
                chunk.push(b',');
            }

            let written = codec::write_list_item(
                &record.value,
                record.mod_revision,
                &self.resource,
                &mut chunk,
            );
            if let Err(error) = written.map_err(codec::with_key(&record)) {
                self.is_done = true;
                return Some(Err(error));
            }
        }
        Some(Ok(chunk))
    }
}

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
            Content::Protobuf(_) | Content::ListChunks(_) => None,
        }
    }

    /// Returns the size that is charged to the response budget until the client has read it.
    pub(crate) fn budget_charge(&self) -> usize {
        match &self.content {
            Content::Json(json) => json.len(),
            Content::Protobuf(chunks) => chunks.iter().map(Vec::len).sum(),
            Content::ListChunks(items) => {
                let sizes = items
                    .records
                    .as_slice()
                    .iter()
                    .map(|record| record.value.size());
                items.head.len() + sizes.sum::<usize>()
            }
        }
    }

    /// Returns a response with a protobuf list in chunks.
    pub(crate) fn protobuf_chunks(code: StatusCode, chunks: Vec<Vec<u8>>) -> Self {
        Self::new(code, Content::Protobuf(chunks))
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
        let is_for_people = matches!(output.encoding, Encoding::IndentedJson | Encoding::Yaml);
        let mut response = match self.content {
            Content::Json(json) if is_for_people => {
                readable::object_response(self.code, json, output)
            }
            Content::ListChunks(items) if is_for_people => {
                readable::streamed_response(self.code, items, output)
            }
            Content::Json(json) => match output
                .is_protobuf()
                .then(|| storage::protobuf::encode_object(&json))
                .flatten()
            {
                Some(bytes) => buffered_response(self.code, &protobuf::MEDIA, bytes, output),
                None => buffered_response(self.code, &JSON, json, output),
            },
            Content::Protobuf(chunks) if chunks.len() < 3 => {
                buffered_response(self.code, &protobuf::MEDIA, chunks.concat(), output)
            }
            Content::Protobuf(chunks) => long_response(
                self.code,
                &protobuf::MEDIA,
                chunks.into_iter().map(Ok),
                output,
            ),
            Content::ListChunks(items) => long_response(self.code, &JSON, items, output),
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
    let starts = (0..bytes.len()).step_by(CHUNK_SIZE);
    let chunks =
        starts.map(move |start| Ok(bytes[start..bytes.len().min(start + CHUNK_SIZE)].to_vec()));
    long_response(code, media_type, chunks, output)
}

/// Sends a long body. If the client accepts gzip, each chunk is compressed when the client is ready for it.
fn long_response(
    code: StatusCode,
    media_type: &HeaderValue,
    mut chunks: impl Iterator<Item = Result<Vec<u8>, Status>> + Send + 'static,
    output: &MediaTypeOptions,
) -> Response<Body> {
    if !output.accepts_gzip {
        return chunked_response(code, media_type, chunks);
    }
    let mut encoder = Some(GzEncoder::new(Vec::new(), Compression::fast()));
    let compressed = std::iter::from_fn(move || {
        let Some(chunk) = chunks.next() else {
            return Some(Ok(encoder
                .take()?
                .finish()
                .expect("writing to a Vec cannot fail")));
        };
        let encoder = encoder.as_mut()?;
        Some(chunk.map(|chunk| {
            let written = encoder.write_all(&chunk).and_then(|()| encoder.flush());
            written.expect("writing to a Vec cannot fail");
            std::mem::take(encoder.get_mut())
        }))
    });
    let mut response = chunked_response(code, media_type, compressed);
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    response
}

fn chunked_response(
    code: StatusCode,
    media_type: &HeaderValue,
    chunks: impl Iterator<Item = Result<Vec<u8>, Status>> + Send + 'static,
) -> Response<Body> {
    let frames = stream::iter(chunks).then(async |chunk| {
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

/// A list without its items.
pub(crate) struct List<'a> {
    pub(crate) resource: &'a Arc<ApiResource>,
    pub(crate) revision: i64,
    pub(crate) token: Option<String>,
    pub(crate) remaining: Option<i64>,
}

impl List<'_> {
    fn metadata(&self) -> Value {
        let mut metadata = json!({ "resourceVersion": self.revision.to_string() });
        if let Some(token) = &self.token {
            metadata["continue"] = json!(token);
        }
        if let Some(remaining) = self.remaining {
            metadata["remainingItemCount"] = json!(remaining);
        }
        metadata
    }

    /// Returns the list object without `items`.
    pub(crate) fn to_value_without_items(&self) -> Value {
        json!({
            "kind": self.resource.list_kind(),
            "apiVersion": self.resource.api_version(),
            "metadata": self.metadata(),
        })
    }

    /// Builds the response for stored objects, in the negotiated format.
    pub(crate) async fn response(
        &self,
        records: Records,
        output: &MediaTypeOptions,
    ) -> Result<RestResponse, Status> {
        match output.representation {
            representation if output.is_protobuf() => {
                self.protobuf_response(records, representation).await
            }
            Representation::Object => self.json_response(records),
            Representation::Table | Representation::Metadata => {
                let parse = |record: &KeyValue| {
                    codec::decode(&record.value, record.mod_revision, self.resource)
                        .map_err(codec::with_key(record))
                };
                let records: Vec<_> = records.collect();
                self.decoded_response(&records, parse, output).await
            }
        }
    }

    /// Builds the JSON response for complete objects.
    fn json_response(&self, records: Records) -> Result<RestResponse, Status> {
        let mut items = ListChunks {
            resource: self.resource.clone(),
            head: open_array(&self.to_value_without_items(), "items"),
            records: Vec::from_iter(records).into_iter(),
            is_first: true,
            is_done: false,
        };
        let first = items.next().unwrap_or_else(|| Ok(Vec::new()))?;
        if items.is_done {
            return Ok(RestResponse::json(StatusCode::OK, first));
        }
        items.head = first;
        Ok(RestResponse::new(
            StatusCode::OK,
            Content::ListChunks(items),
        ))
    }

    /// Builds the JSON response for objects that must be decoded. Only one is held in decoded form at a time.
    pub(crate) async fn decoded_response<T>(
        &self,
        objects: &[T],
        decode: impl Fn(&T) -> Result<Value, Status>,
        output: &MediaTypeOptions,
    ) -> Result<RestResponse, Status> {
        let needs_list = output.representation == Representation::Table
            && TableConvertor::needs_list(self.resource);
        let list = objects.iter().filter(|_| needs_list).map(&decode);
        let list: Vec<Value> = list.collect::<Result<_, _>>()?;
        let rows = TableConvertor::new(self.resource, &list, output.include, output.now);
        let mut json = match output.representation {
            Representation::Object => open_array(&self.to_value_without_items(), "items"),
            Representation::Table => {
                let mut table = rows.table(Vec::new(), true, self.metadata());
                table.as_object_mut().map(|table| table.remove("rows"));
                open_array(&table, "rows")
            }
            Representation::Metadata => {
                let list = json!({
                    "kind": "PartialObjectMetadataList",
                    "apiVersion": "meta.k8s.io/v1",
                    "metadata": self.metadata(),
                });
                open_array(&list, "items")
            }
        };
        let mut running_since = Instant::now();
        for object in objects {
            json.extend(match (output.representation, &decode(object)?) {
                (Representation::Object, object) => codec::to_list_item(self.resource, object),
                (Representation::Table, object) => codec::to_json(&rows.row(object)),
                (Representation::Metadata, object) => {
                    codec::to_json(&printers::partial_object_metadata(object))
                }
            });
            json.push(b',');
            if running_since.elapsed() >= YIELD_INTERVAL {
                tokio::task::yield_now().await;
                running_since = Instant::now();
            }
        }
        json.pop_if(|last| *last == b',');
        json.extend_from_slice(b"]}");
        Ok(RestResponse::json(StatusCode::OK, json))
    }
}

/// Serializes an object up to the opening bracket of an additional array field.
fn open_array(object: &Value, field: &str) -> Vec<u8> {
    let mut json = codec::to_json(object);
    json.pop();
    json.extend_from_slice(format!(",\"{field}\":[").as_bytes());
    json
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
