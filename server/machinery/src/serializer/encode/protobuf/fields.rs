//! Transcodes JSON to protobuf in one pass, without building a tree.
//!
//! JSON fields are sorted by name and protobuf fields by number. A message's fields are therefore buffered as they
//! arrive and copied out in order once it is complete. Nested messages alternate between two buffers.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::plan::{Field, Plan, Span, WireField, varint, varint_length};
use crate::meta::time::{Precision, Time};
use crate::serializer::decode::protobuf::table::{Cardinality, JsonForm, Type};

/// Go's zero time (the start of the year 1), in seconds since the Unix epoch.
const ZERO_TIME: i64 = -62_135_596_800;

/// Scratch buffers for encoding one object.
#[derive(Debug, Default)]
pub(super) struct Buffers {
    bytes: [Vec<u8>; 2],
    /// The field spans of all pending messages.
    spans: Vec<Span>,
}

/// A message whose fields are buffered but not yet written out.
#[derive(Clone, Copy)]
pub(super) struct PendingMessage {
    plan: &'static Plan,
    /// The buffer that holds its fields, and their start offset.
    buffer: usize,
    from: usize,
    first: usize,
}

impl Buffers {
    pub(super) fn clear(&mut self) {
        self.bytes.iter_mut().for_each(Vec::clear);
        self.spans.clear();
    }

    fn begin(&mut self, plan: &'static Plan, buffer: usize) -> PendingMessage {
        let first = self.spans.len();
        self.spans.resize(first + plan.slots, Span::UNSET);
        PendingMessage {
            plan,
            buffer,
            from: self.bytes[buffer].len(),
            first,
        }
    }

    /// Reads the fields of a message, skipping those that protobuf does not define.
    pub(super) fn read<'de, A: MapAccess<'de>>(
        &mut self,
        plan: &'static Plan,
        buffer: usize,
        mut map: A,
    ) -> Result<PendingMessage, A::Error> {
        let pending = self.begin(plan, buffer);
        let mut next = 0;
        while let Some(field) = map.next_key_seed(FieldName(plan, &mut next))? {
            match field {
                Some(field) => {
                    let from = self.bytes[buffer].len();
                    if map.next_value_seed(self.value(field, buffer))? {
                        self.set(pending, field, from);
                    }
                }
                None => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(pending)
    }

    fn value(&mut self, field: &Field, buffer: usize) -> Value<'_> {
        Value {
            buffers: self,
            buffer,
            cardinality: field.cardinality,
            wire_field: field.wire_field,
        }
    }

    /// Records the span of a field that has just been written.
    fn set(&mut self, pending: PendingMessage, field: &Field, from: usize) {
        let to = self.bytes[pending.buffer].len();
        self.spans[pending.first + field.index] = Span { from, to };
    }

    pub(super) fn length(&self, pending: PendingMessage) -> usize {
        pending.plan.length(&self.spans[pending.first..])
    }

    /// Writes a buffered message, without its tag and length.
    pub(super) fn write(&self, pending: PendingMessage, out: &mut Vec<u8>) {
        let from = &self.bytes[pending.buffer];
        pending.plan.write(&self.spans[pending.first..], from, out);
    }

    /// Finishes a message by writing it as a field to the other buffer.
    fn close(&mut self, pending: PendingMessage, tag: u32) {
        let length = self.length(pending);
        let [first, second] = &mut self.bytes;
        let (from, out) = in_order(first, second, pending.buffer);
        varint(tag.into(), out);
        varint(length as u64, out);
        pending.plan.write(&self.spans[pending.first..], from, out);
        from.truncate(pending.from);
        self.spans.truncate(pending.first);
    }

    /// Returns the given buffer and the other one.
    fn pair(&mut self, buffer: usize) -> (&mut Vec<u8>, &mut Vec<u8>) {
        let [first, second] = &mut self.bytes;
        in_order(first, second, buffer)
    }
}

fn in_order<T>(first: T, second: T, begin: usize) -> (T, T) {
    match begin {
        0 => (first, second),
        _ => (second, first),
    }
}

/// Deserializes a field name and looks up the field.
struct FieldName<'n>(&'static Plan, &'n mut usize);

impl<'de> DeserializeSeed<'de> for FieldName<'_> {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<Self::Value, D::Error> {
        source.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName<'_> {
    type Value = Option<&'static Field>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a field name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.field(name, self.1))
    }
}

/// Encodes the key of a map entry.
struct MapKey<'b>(&'b mut Vec<u8>);

impl<'de> DeserializeSeed<'de> for MapKey<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<(), D::Error> {
        source.deserialize_str(self)
    }
}

impl Visitor<'_> for MapKey<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map key")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<(), E> {
        bytes(0x0a, name.as_bytes(), self.0);
        Ok(())
    }
}

/// Encodes a field value or one element of it, and returns whether anything was written. Nulls and values of the wrong
/// type are skipped, so that one bad object does not fail a whole list.
struct Value<'b> {
    buffers: &'b mut Buffers,
    buffer: usize,
    cardinality: Cardinality,
    wire_field: WireField,
}

impl Value<'_> {
    fn out(&mut self) -> &mut Vec<u8> {
        &mut self.buffers.bytes[self.buffer]
    }

    fn is_repeated(&self) -> bool {
        matches!(self.cardinality, Cardinality::List | Cardinality::Map)
    }

    /// Returns the JSON form of a singular message field, and `None` for other fields.
    fn json_form(&self) -> Option<JsonForm> {
        match self.wire_field.ty {
            Type::Message(index) if !self.is_repeated() => Some(Plan::get(index).json_form),
            _ => None,
        }
    }

    fn integer(mut self, value: i64) -> bool {
        let tag = self.wire_field.tag.into();
        let out = self.out();
        varint(tag, out);
        varint(value.cast_unsigned(), out);
        true
    }

    fn float(mut self, value: f64) -> bool {
        let tag = self.wire_field.tag.into();
        let out = self.out();
        varint(tag, out);
        out.extend(value.to_le_bytes());
        true
    }

    fn text(&mut self, text: &[u8]) -> bool {
        let tag = self.wire_field.tag;
        bytes(tag, text, self.out());
        true
    }

    /// Encodes a message with these bytes as its only field: a quantity or raw JSON.
    fn wrapped(&mut self, content: &[u8]) -> bool {
        let tag = self.wire_field.tag.into();
        let out = self.out();
        varint(tag, out);
        varint(bytes_length(content) as u64, out);
        bytes(0x0a, content, out);
        true
    }

    /// Encodes an `IntOrString`.
    fn int_or_string(mut self, number: i64, text: Option<&str>) -> bool {
        let tag = self.wire_field.tag.into();
        let number = number.cast_unsigned();
        let text = text.map(str::as_bytes);
        let length = 3 + varint_length(number) + bytes_length(text.unwrap_or_default());
        let out = self.out();
        varint(tag, out);
        varint(length as u64, out);
        out.extend([0x08, text.is_some().into(), 0x10]);
        varint(number, out);
        bytes(0x1a, text.unwrap_or_default(), out);
        true
    }

    fn time(mut self, text: &str, precision: Precision) -> bool {
        let Ok(time) = Time::read(text, precision) else {
            return false;
        };
        let (seconds, nanoseconds) = match precision {
            Precision::Seconds => (time.seconds, 0),
            Precision::Microseconds => (time.seconds, time.nanoseconds / 1000 * 1000),
        };
        let tag = self.wire_field.tag.into();
        let out = self.out();
        varint(tag, out);
        if (seconds, nanoseconds) == (ZERO_TIME, 0) {
            out.push(0);
            return true;
        }
        let (seconds, nanoseconds) = (seconds.cast_unsigned(), nanoseconds.into());
        let length = 2 + varint_length(seconds) + varint_length(nanoseconds);
        varint(length as u64, out);
        out.push(0x08);
        varint(seconds, out);
        out.push(0x10);
        varint(nanoseconds, out);
        true
    }

    /// Encodes a wrapper message that has no counterpart in JSON: around a list, or a schema or its alternative.
    fn wrapper<E>(
        self,
        field: Option<&Field>,
        write: impl FnOnce(Value<'_>) -> Result<bool, E>,
    ) -> Result<bool, E> {
        let (Type::Message(index), Some(field)) = (self.wire_field.ty, field) else {
            return Ok(false);
        };
        let Self {
            buffers,
            buffer,
            wire_field,
            ..
        } = self;
        let pending = buffers.begin(Plan::get(index), buffer ^ 1);
        write(buffers.value(field, pending.buffer))?;
        buffers.set(pending, field, pending.from);
        // A schema implies `allows: true`.
        if let Some(allows) = pending.plan.field("allows", &mut 0)
            && field.name == "schema"
        {
            let from = buffers.bytes[pending.buffer].len();
            buffers.value(allows, pending.buffer).integer(1);
            buffers.set(pending, allows, from);
        }
        buffers.close(pending, wire_field.tag);
        Ok(true)
    }

    fn named(&self, name: &str) -> Option<&'static Field> {
        match self.wire_field.ty {
            Type::Message(index) => Plan::get(index).field(name, &mut 0),
            _ => None,
        }
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(mut self, source: D) -> Result<bool, D::Error> {
        if self.json_form() != Some(JsonForm::Raw) {
            return source.deserialize_any(self);
        }
        let raw = <&RawValue>::deserialize(source)?.get().as_bytes();
        if raw == b"null" {
            return Ok(false);
        }
        Ok(self.wrapped(raw))
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = bool;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        match self.wire_field.ty {
            Type::Boolean if !self.is_repeated() => Ok(self.integer(value.into())),
            _ if self.json_form() == Some(JsonForm::SchemaOr) => {
                let allows = self.named("allows");
                self.wrapper(allows, |allows| Ok(allows.integer(value.into())))
            }
            _ => Ok(false),
        }
    }

    fn visit_i64<E: Error>(mut self, value: i64) -> Result<bool, E> {
        match (self.wire_field.ty, self.json_form()) {
            (Type::Integer { .. }, _) if !self.is_repeated() => Ok(self.integer(value)),
            (Type::Number, _) if !self.is_repeated() => Ok(self.float(value as f64)),
            (_, Some(JsonForm::IntOrString)) => Ok(self.int_or_string(value, None)),
            (_, Some(JsonForm::Quantity)) => Ok(self.wrapped(value.to_string().as_bytes())),
            _ => Ok(false),
        }
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<bool, E> {
        i64::try_from(value).map_or(Ok(false), |value| self.visit_i64(value))
    }

    fn visit_f64<E: Error>(mut self, value: f64) -> Result<bool, E> {
        match (self.wire_field.ty, self.json_form()) {
            (Type::Number, _) if !self.is_repeated() => Ok(self.float(value)),
            (_, Some(JsonForm::Quantity)) => Ok(self.wrapped(value.to_string().as_bytes())),
            _ => Ok(false),
        }
    }

    fn visit_str<E: Error>(mut self, text: &str) -> Result<bool, E> {
        match (self.wire_field.ty, self.json_form()) {
            (Type::Text, _) if !self.is_repeated() => Ok(self.text(text.as_bytes())),
            (Type::Bytes, _) if !self.is_repeated() => {
                let decoded = STANDARD.decode(text);
                Ok(decoded.is_ok_and(|decoded| self.text(&decoded)))
            }
            (_, Some(JsonForm::Quantity)) => Ok(self.wrapped(text.as_bytes())),
            (_, Some(JsonForm::IntOrString)) => Ok(self.int_or_string(0, Some(text))),
            (_, Some(JsonForm::Time)) => Ok(self.time(text, Precision::Seconds)),
            (_, Some(JsonForm::MicroTime)) => Ok(self.time(text, Precision::Microseconds)),
            _ => Ok(false),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        if let Some(JsonForm::Items | JsonForm::SchemaOr) = self.json_form()
            && let Type::Message(index) = self.wire_field.ty
        {
            return self.wrapper(Plan::get(index).list(), |list| list.visit_seq(items));
        }
        if self.cardinality != Cardinality::List {
            while items.next_element::<IgnoredAny>()?.is_some() {}
            return Ok(false);
        }
        let Self {
            buffers,
            buffer,
            wire_field,
            ..
        } = self;
        loop {
            let item = Value {
                buffers: &mut *buffers,
                buffer,
                cardinality: Cardinality::Always,
                wire_field,
            };
            match items.next_element_seed(item)? {
                Some(true) => {}
                Some(false) => wire_field.write_zero(&mut buffers.bytes[buffer]),
                None => return Ok(true),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<bool, A::Error> {
        match (self.json_form(), self.wire_field.ty) {
            (Some(JsonForm::SchemaOr), _) => {
                let schema = self.named("schema");
                return self.wrapper(schema, |schema| schema.visit_map(map));
            }
            (Some(JsonForm::Object), Type::Message(index)) => {
                let inner = self.buffer ^ 1;
                let pending = self.buffers.read(Plan::get(index), inner, map)?;
                self.buffers.close(pending, self.wire_field.tag);
                return Ok(true);
            }
            _ if self.cardinality != Cardinality::Map => {
                while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                return Ok(false);
            }
            _ => {}
        }
        let (buffers, inner) = (self.buffers, self.buffer ^ 1);
        let value = WireField::new(2, self.wire_field.ty);
        let from = buffers.bytes[inner].len();
        while map
            .next_key_seed(MapKey(&mut buffers.bytes[inner]))?
            .is_some()
        {
            let seed = Value {
                buffers: &mut *buffers,
                buffer: inner,
                cardinality: Cardinality::Always,
                wire_field: value,
            };
            if !map.next_value_seed(seed)? {
                value.write_zero(&mut buffers.bytes[inner]);
            }
            let (entry, out) = buffers.pair(inner);
            bytes(self.wire_field.tag, &entry[from..], out);
            entry.truncate(from);
        }
        Ok(true)
    }
}

/// Appends a length-delimited field.
pub(crate) fn bytes(tag: u32, content: &[u8], out: &mut Vec<u8>) {
    varint(tag.into(), out);
    varint(content.len() as u64, out);
    out.extend_from_slice(content);
}

/// Returns the encoded length of a length-delimited field with a one-byte tag.
pub(super) fn bytes_length(content: &[u8]) -> usize {
    1 + varint_length(content.len() as u64) + content.len()
}
