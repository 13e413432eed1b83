//! Protobuf responses.

use holdfast_machinery::meta::status::Status;
use holdfast_machinery::serializer::encode::protobuf::{ENVELOPE_SUFFIX, MessageType};
use http::{HeaderValue, StatusCode};

use super::{CHUNK_SIZE, List, RestResponse};
use crate::request::negotiation::Representation;
use crate::storage::protobuf::{ObjectEncoder, encode_error, no_protobuf_form};
use crate::storage::{Records, codec};

/// The media types of a response and of a watch stream.
pub(crate) static MEDIA: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf");

pub(crate) static WATCH: HeaderValue =
    HeaderValue::from_static("application/vnd.kubernetes.protobuf;stream=watch");

impl List<'_> {
    /// Builds the response for stored objects, or for their metadata. The total length precedes the items, so all are
    /// encoded before the first is sent.
    pub(crate) async fn protobuf_response(
        &self,
        records: Records,
        representation: Representation,
    ) -> Result<RestResponse, Status> {
        let mut encoder =
            ObjectEncoder::new(self.resource, representation == Representation::Metadata)?;
        let mut chunks = Vec::new();
        let mut chunk = Vec::with_capacity(CHUNK_SIZE);
        for record in records {
            encoder
                .item(&record, self.resource, &mut chunk)
                .map_err(codec::with_key(&record))?;
            if chunk.len() >= CHUNK_SIZE {
                let next = Vec::with_capacity(CHUNK_SIZE + CHUNK_SIZE / 8);
                chunks.push(std::mem::replace(&mut chunk, next));
                // Yield to the other connections on this thread.
                tokio::task::yield_now().await;
            }
        }
        let length = chunks.iter().map(Vec::len).sum::<usize>() + chunk.len();
        chunk.extend(ENVELOPE_SUFFIX);
        chunks.push(chunk);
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
        let result = encoder
            .encoder
            .begin_list(message_type, &list, length, &mut head);
        result.map_err(|error| encode_error(&error))?;
        chunks.insert(0, head);
        Ok(RestResponse::protobuf_chunks(StatusCode::OK, chunks))
    }
}
