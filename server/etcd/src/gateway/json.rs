//! Converts between protobuf and its canonical JSON mapping, using `prost-reflect` with the options of etcd's gateway.

use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost_reflect::{
    DeserializeOptions, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions,
};

/// Unknown fields and unknown enum names are ignored.
const DESERIALIZE_OPTIONS: DeserializeOptions =
    DeserializeOptions::new().deny_unknown_fields(false);

/// Fields keep their protobuf names, 64-bit integers are strings, and default values are omitted.
const SERIALIZE_OPTIONS: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .stringify_64_bit_integers(true)
    .skip_default_fields(true);

/// A nested message larger than this is converted field by field, because a [`DynamicMessage`] can take many times
/// the memory of its encoding.
const MAX_DECODED_BYTES: usize = 64 * 1024;

/// A response could not be converted to JSON, which is a bug in the server.
#[derive(Debug, thiserror::Error)]
pub(super) enum EncodeError {
    #[error("the message is truncated or malformed")]
    Truncated,
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

/// Parses the first JSON value of `json` as a message, and ignores the rest. Empty input is an empty message.
/// `serde_json` limits nesting to 128 levels.
pub(super) fn decode(
    descriptor: &MessageDescriptor,
    json: &[u8],
) -> Result<DynamicMessage, serde_json::Error> {
    if json.trim_ascii().is_empty() {
        return Ok(DynamicMessage::new(descriptor.clone()));
    }
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    DynamicMessage::deserialize_with_options(
        descriptor.clone(),
        &mut deserializer,
        &DESERIALIZE_OPTIONS,
    )
}

/// Appends a complete protobuf message to `json`.
pub(super) fn encode(
    descriptor: &MessageDescriptor,
    protobuf: &[u8],
    json: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let mut encoder = Encoder::new(descriptor.clone(), json);
    if encoder.write(protobuf, json)? != protobuf.len() {
        return Err(EncodeError::Truncated);
    }
    encoder.finish(json);
    Ok(())
}

/// Converts a message to JSON one field at a time, so that a range response of any size needs bounded memory.
///
/// The elements of a repeated field must be adjacent, which holds for all messages that this server encodes.
pub(super) struct Encoder {
    descriptor: MessageDescriptor,
    /// The number of the repeated field whose array is still open.
    open_array: Option<u32>,
    is_empty: bool,
}

impl Encoder {
    /// Opens the JSON object.
    pub(super) fn new(descriptor: MessageDescriptor, json: &mut Vec<u8>) -> Self {
        json.push(b'{');
        Self {
            descriptor,
            open_array: None,
            is_empty: true,
        }
    }

    /// Converts the complete fields at the start of `protobuf`, and returns the number of bytes consumed.
    pub(super) fn write(
        &mut self,
        protobuf: &[u8],
        json: &mut Vec<u8>,
    ) -> Result<usize, EncodeError> {
        let mut rest = protobuf;
        while let Some((number, length)) = first_field(rest) {
            if let Some(field) = self.descriptor.get_field(number) {
                self.write_field(&field, &rest[..length], json)?;
            }
            rest = &rest[length..];
        }
        Ok(protobuf.len() - rest.len())
    }

    /// Closes the JSON object.
    pub(super) fn finish(mut self, json: &mut Vec<u8>) {
        self.close_array(json);
        json.push(b'}');
    }

    /// Converts one occurrence of a field. `protobuf` includes its key.
    fn write_field(
        &mut self,
        field: &FieldDescriptor,
        mut protobuf: &[u8],
        json: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        if protobuf.len() > MAX_DECODED_BYTES
            && let Kind::Message(nested) = field.kind()
        {
            decode_key(&mut protobuf)?;
            prost::decode_length_delimiter(&mut protobuf)?;
            self.start_value(field, json);
            return encode(&nested, protobuf, json);
        }
        // A single field is a valid message by itself. Serialize that, and keep only the value.
        let message = DynamicMessage::decode(self.descriptor.clone(), protobuf)?;
        let mut serializer = serde_json::Serializer::new(Vec::new());
        message.serialize_with_options(&mut serializer, &SERIALIZE_OPTIONS)?;
        let object = serializer.into_inner();
        let (open, close) = if field.is_list() {
            (r#"{"":["#, "]}")
        } else {
            (r#"{"":"#, "}")
        };
        // A default value serializes as `{}`, which has no such range.
        if let Some(value) = object.get(open.len() + field.name().len()..object.len() - close.len())
        {
            self.start_value(field, json);
            json.extend_from_slice(value);
        }
        Ok(())
    }

    /// Writes the separator and the key that precede a value of `field`.
    fn start_value(&mut self, field: &FieldDescriptor, json: &mut Vec<u8>) {
        if self.open_array == Some(field.number()) {
            json.push(b',');
            return;
        }
        self.close_array(json);
        if !std::mem::take(&mut self.is_empty) {
            json.push(b',');
        }
        // Protobuf identifiers need no escaping.
        json.push(b'"');
        json.extend_from_slice(field.name().as_bytes());
        json.extend_from_slice(b"\":");
        if field.is_list() {
            json.push(b'[');
            self.open_array = Some(field.number());
        }
    }

    fn close_array(&mut self, json: &mut Vec<u8>) {
        if self.open_array.take().is_some() {
            json.push(b']');
        }
    }
}

/// Returns the number and the encoded length of the first field, or `None` if it is incomplete or malformed.
fn first_field(protobuf: &[u8]) -> Option<(u32, usize)> {
    let mut rest = protobuf;
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
    Some((number, protobuf.len() - rest.len()))
}
