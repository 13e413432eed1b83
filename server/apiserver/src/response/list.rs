//! List responses. A long one is encoded while the client reads it.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::printers::{self, TableConvertor};
use holdfast_machinery::scheme::api_resource::ApiResource;
use http::StatusCode;

use super::{CHUNK_SIZE, Content, RestResponse};
use crate::request::negotiation::{MediaTypeOptions, Representation};
use crate::storage::list::{Cursor, MAX_BUFFERED_BYTES, TimeSlice};
use crate::storage::{KeyValue, codec};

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
        mut cursor: Cursor,
        output: &MediaTypeOptions,
    ) -> Result<RestResponse, Status> {
        if output.is_protobuf() {
            return self.protobuf_response(cursor, output.representation).await;
        }
        if output.representation == Representation::Table
            && TableConvertor::needs_list(self.resource)
        {
            let mut objects = Vec::new();
            while let Some(record) = cursor.next().await? {
                objects.push(decode(&record, self.resource)?);
            }
            return Ok(self.decoded_response(&objects, output));
        }
        let held = cursor.buffered_bytes();
        let mut items = JsonItems {
            cursor,
            resource: self.resource.clone(),
            output: output.clone(),
            is_first: true,
            is_done: false,
        };
        // An error can be reported only until the response begins, and objects that are decoded may cause one.
        let size = match output.representation {
            Representation::Object => CHUNK_SIZE,
            Representation::Table | Representation::Metadata => MAX_BUFFERED_BYTES,
        };
        let first = items.fill(self.open(output), size).await?;
        if items.is_done {
            return Ok(RestResponse::json(StatusCode::OK, first));
        }
        let held = held + first.len();
        let rest = stream::try_unfold(items, |mut items| async move {
            if items.is_done {
                return Ok(None);
            }
            Ok(Some((items.fill(Vec::new(), CHUNK_SIZE).await?, items)))
        });
        let chunks = super::split(first).chain(rest).boxed();
        Ok(RestResponse::new(
            StatusCode::OK,
            Content::Streamed(chunks, held),
        ))
    }

    /// Builds the JSON response for decoded objects.
    pub(crate) fn decoded_response(
        &self,
        objects: &[Value],
        output: &MediaTypeOptions,
    ) -> RestResponse {
        let rows = TableConvertor::new(self.resource, objects, output.include, output.now);
        let items: Vec<_> = objects
            .iter()
            .map(|object| item(object, self.resource, &rows, output))
            .collect();
        RestResponse::json(
            StatusCode::OK,
            [self.open(output), items.join(&b','), b"]}".to_vec()].concat(),
        )
    }

    /// Returns the JSON that precedes the first item.
    fn open(&self, output: &MediaTypeOptions) -> Vec<u8> {
        match output.representation {
            Representation::Object => open_array(&self.to_value_without_items(), "items"),
            Representation::Table => {
                let rows = TableConvertor::new(self.resource, &[], output.include, output.now);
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
        }
    }
}

/// Encodes the items of a JSON list, and its end.
struct JsonItems {
    cursor: Cursor,
    resource: Arc<ApiResource>,
    output: MediaTypeOptions,
    is_first: bool,
    is_done: bool,
}

impl JsonItems {
    /// Appends to a chunk until it has a size, or the list ends.
    async fn fill(&mut self, mut chunk: Vec<u8>, size: usize) -> Result<Vec<u8>, Status> {
        let (resource, output) = (&*self.resource, &self.output);
        let rows = (output.representation != Representation::Object)
            .then(|| TableConvertor::new(resource, &[], output.include, output.now));
        let mut slice = TimeSlice::start();
        chunk.reserve(CHUNK_SIZE + CHUNK_SIZE / 8);
        while chunk.len() < size {
            let Some(record) = self.cursor.next().await? else {
                self.is_done = true;
                chunk.extend_from_slice(b"]}");
                // The response budget is charged by length.
                chunk.shrink_to_fit();
                break;
            };
            if !std::mem::take(&mut self.is_first) {
                chunk.push(b',');
            }
            if let Some(rows) = &rows {
                chunk.extend(item(&decode(&record, resource)?, resource, rows, output));
                slice.yield_if_used().await;
            } else {
                codec::write_list_item(&record.value, record.mod_revision, resource, &mut chunk)
                    .map_err(codec::with_key(&record))?;
            }
        }
        Ok(chunk)
    }
}

fn decode(record: &KeyValue, resource: &ApiResource) -> Result<Value, Status> {
    codec::decode(&record.value, record.mod_revision, resource).map_err(codec::with_key(record))
}

fn item(
    object: &Value,
    resource: &ApiResource,
    rows: &TableConvertor<'_>,
    output: &MediaTypeOptions,
) -> Vec<u8> {
    match output.representation {
        Representation::Object => codec::to_list_item(resource, object),
        Representation::Table => codec::to_json(&rows.row(object)),
        Representation::Metadata => codec::to_json(&printers::partial_object_metadata(object)),
    }
}

/// Serializes an object up to the opening bracket of an additional array field.
fn open_array(object: &Value, field: &str) -> Vec<u8> {
    let mut json = codec::to_json(object);
    json.pop();
    json.extend_from_slice(format!(",\"{field}\":[").as_bytes());
    json
}
