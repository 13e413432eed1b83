//! Protobuf responses.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::serializer::encode::protobuf::{ENVELOPE_SUFFIX, MessageType};
use http::{HeaderValue, StatusCode};

use super::{CHUNK_SIZE, Content, List, RestResponse};
use crate::request::negotiation::Representation;
use crate::storage::codec;
use crate::storage::list::{Cursor, MAX_BUFFERED_BYTES, TimeSlice};
use crate::storage::protobuf::{ObjectEncoder, encode_error, no_protobuf_form};

/// The media types of a response and of a watch stream.
pub(crate) static MEDIA: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf");

pub(crate) static WATCH: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf;stream=watch");

impl List<'_> {
    /// Builds the response for stored objects, or for their metadata. The total length precedes the items, so those
    /// that do not fit into the buffer are encoded twice: to measure them, and again while the client reads.
    pub(super) async fn protobuf_response(
        &self,
        cursor: Cursor,
        representation: Representation,
    ) -> Result<RestResponse, Status> {
        let mut items = ProtobufItems {
            cursor,
            resource: self.resource.clone(),
            encoder: ObjectEncoder::new(self.resource, representation == Representation::Metadata)?,
            slice: TimeSlice::start(),
        };
        let (mut chunks, mut buffered, mut unbuffered) = (Vec::new(), 0, 0);
        while buffered < MAX_BUFFERED_BYTES
            && let Some(chunk) = items.next().await?
        {
            buffered += chunk.len();
            chunks.push(chunk);
        }
        let rest = items.cursor.clone();
        while let Some(chunk) = items.next().await? {
            unbuffered += chunk.len();
        }
        items.cursor = rest;
        let (version, kind) = match representation {
            Representation::Metadata => (
                "meta.k8s.io/v1".to_owned(),
                "PartialObjectMetadataList".to_owned(),
            ),
            Representation::Object | Representation::Table => {
                (self.resource.api_version(), self.resource.list_kind())
            }
        };
        let message_type =
            MessageType::for_kind(&version, &kind).ok_or_else(|| no_protobuf_form(&kind))?;
        let list = codec::to_json(&self.to_value_without_items());
        let mut head = Vec::new();
        let result =
            items
                .encoder
                .encoder
                .begin_list(message_type, &list, buffered + unbuffered, &mut head);
        result.map_err(|error| encode_error(&error))?;
        chunks.insert(0, head);
        if buffered < CHUNK_SIZE {
            chunks.push(ENVELOPE_SUFFIX.to_vec());
            return Ok(RestResponse::new(
                StatusCode::OK,
                Content::Protobuf(chunks.concat()),
            ));
        }
        let held = buffered + items.cursor.buffered_bytes();
        let rest = stream::try_unfold((items, unbuffered), |(mut items, left)| async move {
            match items.next().await? {
                None if left == 0 => Ok(None),
                Some(chunk) if chunk.len() <= left => {
                    let left = left - chunk.len();
                    Ok(Some((chunk, (items, left))))
                }
                _ => Err(Status::internal_error(
                    "a conversion webhook returned different results for the same object",
                )),
            }
        });
        let chunks = stream::iter(chunks)
            .map(Ok)
            .chain(rest)
            .chain(stream::iter([Ok(ENVELOPE_SUFFIX.to_vec())]));
        Ok(RestResponse::new(
            StatusCode::OK,
            Content::Streamed(chunks.boxed(), held),
        ))
    }
}

/// Encodes the items of a list in chunks.
struct ProtobufItems {
    cursor: Cursor,
    resource: Arc<ApiResource>,
    encoder: ObjectEncoder,
    slice: TimeSlice,
}

impl ProtobufItems {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_SIZE
            && let Some(record) = self.cursor.next().await?
        {
            if chunk.is_empty() {
                chunk.reserve(CHUNK_SIZE + CHUNK_SIZE / 8);
            }
            self.encoder
                .item(&record, &self.resource, &mut chunk)
                .map_err(codec::with_key(&record))?;
            self.slice.yield_if_used().await;
        }
        Ok((!chunk.is_empty()).then_some(chunk))
    }
}
