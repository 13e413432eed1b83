//! Answers on their way out: objects, lists and errors as bytes, in the form that the client asked for.

pub(crate) mod binary;

use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{StreamExt as _, stream};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::printers;
use holdfast_machinery::printers::{Include, ListRows};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_net::body::{Body, BrokenOff};
use holdfast_state::Record;
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, HeaderName, RETRY_AFTER, VARY, WARNING,
};
use http::{HeaderValue, Response, StatusCode};
use http_body::Frame;
use http_body_util::{Full, StreamBody};

use crate::resource::access::fairness::STREAMED_BYTES;
use crate::resource::objects::stored;
use crate::resource::request::negotiate::Form;

/// A long list is sent in pieces of about this size.
pub(crate) const PIECE: usize = 128 * 1024;

/// How long a list is encoded before other connections of the thread get their turn.
const YIELD_INTERVAL: Duration = Duration::from_millis(2);

/// The most bytes of warnings in one answer: clients refuse headers that are too long.
const MAX_WARNINGS: usize = 4096;

/// Answers of this length or more are compressed, if the client accepts that.
const COMPRESSED_FROM: usize = 128 * 1024;

pub(crate) static AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");
static JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The form in which a client wants its answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wish {
    pub(crate) form: Form,
    /// As protobuf, and not as JSON.
    pub(crate) is_binary: bool,
    pub(crate) include: Include,
    pub(crate) takes_gzip: bool,
    /// Seconds since 1970.
    pub(crate) now: i64,
}

/// An answer to any request but a watch.
pub(crate) struct Reply {
    code: StatusCode,
    content: Content,
    pub(crate) warnings: Vec<String>,
}

enum Content {
    /// JSON, which becomes protobuf if the client wants that.
    Whole(Vec<u8>),
    /// Pieces of protobuf.
    Binary(Vec<Vec<u8>>),
    /// Encoded piece by piece, while the client reads.
    Items(Items),
}

/// Encodes a list of stored objects in pieces.
struct Items {
    kind: Arc<Kind>,
    /// Bytes that belong before the next piece.
    head: Vec<u8>,
    records: std::vec::IntoIter<Record>,
    is_first: bool,
    is_over: bool,
}

impl Iterator for Items {
    type Item = Result<Vec<u8>, Status>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let mut piece = std::mem::take(&mut self.head);
        piece.reserve(PIECE + PIECE / 8);
        while piece.len() < PIECE {
            let Some(record) = self.records.next() else {
                self.is_over = true;
                piece.extend_from_slice(b"]}");
                break;
            };
            if !std::mem::take(&mut self.is_first) {
                piece.push(b',');
            }
            let fields = record.fields();
            let written =
                stored::write_item(fields.value, fields.mod_revision, &self.kind, &mut piece);
            if let Err(error) = written {
                self.is_over = true;
                return Some(Err(error));
            }
        }
        Some(Ok(piece))
    }
}

impl Reply {
    fn new(code: StatusCode, content: Content) -> Self {
        Self {
            code,
            content,
            warnings: Vec::new(),
        }
    }

    pub(crate) fn json(code: StatusCode, json: Vec<u8>) -> Self {
        Self::new(code, Content::Whole(json))
    }

    /// The JSON of the answer, unless it is a list that is sent in pieces.
    pub(crate) fn whole_json(&self) -> Option<&[u8]> {
        match &self.content {
            Content::Whole(json) => Some(json),
            Content::Binary(_) | Content::Items(_) => None,
        }
    }

    /// How many bytes it counts for until the client has read it.
    pub(crate) fn length(&self) -> usize {
        match &self.content {
            Content::Whole(json) => json.len(),
            Content::Binary(pieces) => pieces.iter().map(Vec::len).sum(),
            Content::Items(_) => STREAMED_BYTES,
        }
    }

    /// A list in protobuf, in pieces.
    pub(crate) fn binary(code: StatusCode, pieces: Vec<Vec<u8>>) -> Self {
        Self::new(code, Content::Binary(pieces))
    }

    pub(crate) fn value(code: StatusCode, value: &Value) -> Self {
        Self::json(code, stored::write(value))
    }

    /// An object, in the form that was asked for.
    pub(crate) fn object(code: StatusCode, kind: &Kind, object: &Value, wish: &Wish) -> Self {
        match wish.form {
            Form::Whole => Self::value(code, object),
            Form::Table => {
                let metadata = json!({ "resourceVersion": object["metadata"]["resourceVersion"] });
                let table =
                    printers::table_of_one(kind, object, wish.include, true, metadata, wish.now);
                Self::value(code, &table)
            }
            Form::Metadata => Self::value(code, &printers::partial(object)),
        }
    }

    /// A `Scale`, in the form that was asked for.
    pub(crate) fn scale(scale: &Value, wish: &Wish) -> Self {
        let code = StatusCode::OK;
        match wish.form {
            Form::Whole => Self::value(code, scale),
            Form::Table => {
                let metadata = json!({ "resourceVersion": scale["metadata"]["resourceVersion"] });
                let table = printers::table_of_scale(scale, wish.include, true, metadata, wish.now);
                Self::value(code, &table)
            }
            Form::Metadata => Self::value(code, &printers::partial(scale)),
        }
    }

    pub(crate) fn into_response(self, wish: &Wish) -> Response<Body> {
        let mut response = match self.content {
            Content::Whole(json) => match wish.is_binary.then(|| binary::whole(&json)).flatten() {
                Some(bytes) => one_piece(self.code, &binary::MEDIA, bytes, wish),
                None => one_piece(self.code, &JSON, json, wish),
            },
            Content::Binary(pieces) if wish.takes_gzip || pieces.len() < 3 => {
                one_piece(self.code, &binary::MEDIA, pieces.concat(), wish)
            }
            Content::Binary(pieces) => {
                in_pieces(self.code, &binary::MEDIA, pieces.into_iter().map(Ok))
            }
            Content::Items(items) if wish.takes_gzip => {
                match items.collect::<Result<Vec<Vec<u8>>, Status>>() {
                    Ok(pieces) => one_piece(self.code, &JSON, pieces.concat(), wish),
                    Err(error) => status(&error, false),
                }
            }
            Content::Items(items) => in_pieces(self.code, &JSON, items),
        };
        let mut told = Vec::new();
        let mut length = 0;
        for warning in self.warnings {
            length += warning.len();
            if length > MAX_WARNINGS {
                break;
            }
            if told.contains(&warning) {
                continue;
            }
            if let Ok(text) = HeaderValue::from_str(&format!("299 - {warning:?}")) {
                response.headers_mut().append(WARNING, text);
            }
            told.push(warning);
        }
        response
    }
}

fn one_piece(code: StatusCode, media: &HeaderValue, bytes: Vec<u8>, wish: &Wish) -> Response<Body> {
    if !wish.takes_gzip || bytes.len() < COMPRESSED_FROM {
        return whole(code, media.clone(), bytes.into());
    }
    let mut response = whole(code, media.clone(), compress(&bytes).into());
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    response
}

fn in_pieces(
    code: StatusCode,
    media: &HeaderValue,
    pieces: impl Iterator<Item = Result<Vec<u8>, Status>> + Send + 'static,
) -> Response<Body> {
    let frames = stream::iter(pieces).map(|piece| match piece {
        Ok(piece) => Ok(Frame::data(Bytes::from(piece))),
        // Part of the answer is sent already, so break it off instead of reporting the error.
        Err(_) => Err(BrokenOff),
    });
    let mut response = Response::new(Body::Fragile(Box::pin(StreamBody::new(frames))));
    *response.status_mut() = code;
    head(&mut response, media.clone());
    response
}

/// What a list says beside its items.
pub(crate) struct List<'a> {
    pub(crate) kind: &'a Arc<Kind>,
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

    /// The list itself.
    pub(crate) fn without_items(&self) -> Value {
        json!({
            "kind": self.kind.list_kind(),
            "apiVersion": self.kind.api_version(),
            "metadata": self.metadata(),
        })
    }

    /// The response for stored objects, in the form that the client accepts.
    pub(crate) async fn reply(&self, records: Vec<Record>, wish: &Wish) -> Result<Reply, Status> {
        match wish.form {
            form if wish.is_binary => self.in_protobuf(records, form).await,
            Form::Whole => self.of_records(records),
            Form::Table | Form::Metadata => {
                let parse = |record: &Record| {
                    stored::parse(record.value(), record.mod_revision(), self.kind)
                };
                self.decoded(&records, parse, wish).await
            }
        }
    }

    /// The response for objects that are sent whole.
    fn of_records(&self, records: Vec<Record>) -> Result<Reply, Status> {
        let mut items = Items {
            kind: self.kind.clone(),
            head: open_array(&self.without_items(), "items"),
            records: records.into_iter(),
            is_first: true,
            is_over: false,
        };
        let first = items.next().unwrap_or_else(|| Ok(Vec::new()))?;
        if items.is_over {
            return Ok(Reply::json(StatusCode::OK, first));
        }
        items.head = first;
        Ok(Reply::new(StatusCode::OK, Content::Items(items)))
    }

    /// The response in JSON for objects that must be decoded. Only one is held at a time.
    pub(crate) async fn decoded<T>(
        &self,
        objects: &[T],
        decode: impl Fn(&T) -> Result<Value, Status>,
        wish: &Wish,
    ) -> Result<Reply, Status> {
        let needs_list = wish.form == Form::Table && ListRows::needs_list(self.kind);
        let list = objects.iter().filter(|_| needs_list).map(&decode);
        let list: Vec<Value> = list.collect::<Result<_, _>>()?;
        let rows = ListRows::new(self.kind, &list, wish.include, wish.now);
        let mut json = match wish.form {
            Form::Whole => open_array(&self.without_items(), "items"),
            Form::Table => {
                let mut table = rows.table(Vec::new(), true, self.metadata());
                table.as_object_mut().map(|table| table.remove("rows"));
                open_array(&table, "rows")
            }
            Form::Metadata => {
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
            json.extend(match (wish.form, &decode(object)?) {
                (Form::Whole, object) => stored::write_typed(self.kind, object),
                (Form::Table, object) => stored::write(&rows.row(object)),
                (Form::Metadata, object) => stored::write(&printers::partial(object)),
            });
            json.push(b',');
            if running_since.elapsed() >= YIELD_INTERVAL {
                tokio::task::yield_now().await;
                running_since = Instant::now();
            }
        }
        json.pop_if(|last| *last == b',');
        json.extend_from_slice(b"]}");
        Ok(Reply::json(StatusCode::OK, json))
    }
}

/// The JSON of an object, up to the opening bracket of one more field that is an array.
fn open_array(object: &Value, field: &str) -> Vec<u8> {
    let mut json = stored::write(object);
    json.pop();
    json.extend_from_slice(format!(",\"{field}\":[").as_bytes());
    json
}

/// The answer for an error, as protobuf or as JSON.
pub(crate) fn status(status: &Status, is_binary: bool) -> Response<Body> {
    let code = StatusCode::from_u16(status.reason.code());
    let code = code.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let json = stored::write(&status.to_value());
    let mut response = match is_binary.then(|| binary::whole(&json)).flatten() {
        Some(bytes) => whole(code, binary::MEDIA.clone(), bytes.into()),
        None => whole(code, JSON.clone(), json.into()),
    };
    if let Some(seconds) = status.details.retry_after {
        response.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    response
}

/// An answer whose body is complete.
pub(crate) fn whole(code: StatusCode, media: HeaderValue, bytes: Bytes) -> Response<Body> {
    let mut response = Response::new(Body::Other(Box::pin(Full::new(bytes))));
    *response.status_mut() = code;
    head(&mut response, media);
    response
}

fn head(response: &mut Response<Body>, media: HeaderValue) {
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, media);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
}

/// Compresses quickly rather than well.
pub(crate) fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(bytes.len() / 4), Compression::fast());
    let written = encoder.write_all(bytes).and_then(|()| encoder.finish());
    written.expect("memory takes what is written to it")
}
