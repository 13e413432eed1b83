//! Turns the fields of an object into protobuf while JSON is read, without a tree in between.
//!
//! JSON has fields in the order of their names, and protobuf in that of their numbers. So the fields of a message are
//! written into a buffer as they come, and copied in their right order once the message is complete. The messages in it
//! are written into a second buffer in the meantime, those in them into the first again, and so on.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::plan::{Field, One, Plan, Span, varint, varint_length};
use crate::meta::time::{Precision, Time};
use crate::serializer::decode::protobuf::table::{Form, Kept, Type};

/// Seconds of Go's zero time: the beginning of the year 1.
const ZERO_TIME: i64 = -62_135_596_800;

/// Buffers for the parts of one object.
#[derive(Debug, Default)]
pub(super) struct Buffers {
    bytes: [Vec<u8>; 2],
    /// The fields of all messages that are not complete yet.
    spans: Vec<Span>,
}

/// A message whose fields have been read.
#[derive(Clone, Copy)]
pub(super) struct Open {
    plan: &'static Plan,
    /// Which buffer has its fields, and where they begin.
    buffer: usize,
    from: usize,
    first: usize,
}

impl Buffers {
    pub(super) fn clear(&mut self) {
        self.bytes.iter_mut().for_each(Vec::clear);
        self.spans.clear();
    }

    fn open(&mut self, plan: &'static Plan, buffer: usize) -> Open {
        let first = self.spans.len();
        self.spans.resize(first + plan.places, Span::UNSET);
        Open {
            plan,
            buffer,
            from: self.bytes[buffer].len(),
            first,
        }
    }

    /// Reads the fields of a message. Those that protobuf does not have are skipped.
    pub(super) fn read<'de, A: MapAccess<'de>>(
        &mut self,
        plan: &'static Plan,
        buffer: usize,
        mut map: A,
    ) -> Result<Open, A::Error> {
        let open = self.open(plan, buffer);
        let mut next = 0;
        while let Some(field) = map.next_key_seed(Name(plan, &mut next))? {
            match field {
                Some(field) => {
                    let from = self.bytes[buffer].len();
                    if map.next_value_seed(self.value(field, buffer))? {
                        self.set(open, field, from);
                    }
                }
                None => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(open)
    }

    fn value(&mut self, field: &Field, buffer: usize) -> Value<'_> {
        Value {
            buffers: self,
            buffer,
            kept: field.kept,
            one: field.one,
        }
    }

    /// Notes that a field has been written.
    fn set(&mut self, open: Open, field: &Field, from: usize) {
        let to = self.bytes[open.buffer].len();
        self.spans[open.first + field.place] = Span { from, to };
    }

    pub(super) fn length(&self, open: Open) -> usize {
        open.plan.length(&self.spans[open.first..])
    }

    /// Writes a message whose fields have been read, without its tag and length.
    pub(super) fn write(&self, open: Open, out: &mut Vec<u8>) {
        let from = &self.bytes[open.buffer];
        open.plan.write(&self.spans[open.first..], from, out);
    }

    /// Completes a message: it becomes a field in the other buffer.
    fn close(&mut self, open: Open, tag: u32) {
        let length = self.length(open);
        let [first, second] = &mut self.bytes;
        let (from, out) = in_order(first, second, open.buffer);
        varint(tag.into(), out);
        varint(length as u64, out);
        open.plan.write(&self.spans[open.first..], from, out);
        from.truncate(open.from);
        self.spans.truncate(open.first);
    }

    /// A buffer, and the other one.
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

/// Finds the field of a name.
struct Name<'n>(&'static Plan, &'n mut usize);

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<Self::Value, D::Error> {
        source.deserialize_str(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = Option<&'static Field>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.field(name, self.1))
    }
}

/// Writes the name of an entry of a map.
struct Key<'b>(&'b mut Vec<u8>);

impl<'de> DeserializeSeed<'de> for Key<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<(), D::Error> {
        source.deserialize_str(self)
    }
}

impl Visitor<'_> for Key<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the name of an entry")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<(), E> {
        bytes(0x0a, name.as_bytes(), self.0);
        Ok(())
    }
}

/// Writes the value of a field, or one of its values. It returns whether there is any. Null is none, and neither is a value
/// of a wrong type: one odd object must not spoil a whole list.
struct Value<'b> {
    buffers: &'b mut Buffers,
    buffer: usize,
    kept: Kept,
    one: One,
}

impl Value<'_> {
    fn out(&mut self) -> &mut Vec<u8> {
        &mut self.buffers.bytes[self.buffer]
    }

    /// Whether many values are expected.
    fn is_many(&self) -> bool {
        matches!(self.kept, Kept::List | Kept::Map)
    }

    /// What a message is in JSON; `None` for other values.
    fn form(&self) -> Option<Form> {
        match self.one.of {
            Type::Message(place) if !self.is_many() => Some(Plan::of(place).form),
            _ => None,
        }
    }

    fn integer(mut self, value: i64) -> bool {
        let tag = self.one.tag.into();
        let out = self.out();
        varint(tag, out);
        varint(value.cast_unsigned(), out);
        true
    }

    fn float(mut self, value: f64) -> bool {
        let tag = self.one.tag.into();
        let out = self.out();
        varint(tag, out);
        out.extend(value.to_le_bytes());
        true
    }

    fn text(&mut self, text: &[u8]) -> bool {
        let tag = self.one.tag;
        bytes(tag, text, self.out());
        true
    }

    /// A message whose only field has these bytes: an amount, or JSON as it is.
    fn wrapped(&mut self, content: &[u8]) -> bool {
        let tag = self.one.tag.into();
        let out = self.out();
        varint(tag, out);
        varint(bytes_length(content) as u64, out);
        bytes(0x0a, content, out);
        true
    }

    /// A number or a text, as `IntOrString` has them.
    fn either(mut self, number: i64, text: Option<&str>) -> bool {
        let tag = self.one.tag.into();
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
        let tag = self.one.tag.into();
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

    /// A message around a single field, which JSON does not have: a list, or a schema and what may stand for it.
    fn around<E>(
        self,
        field: Option<&Field>,
        write: impl FnOnce(Value<'_>) -> Result<bool, E>,
    ) -> Result<bool, E> {
        let (Type::Message(place), Some(field)) = (self.one.of, field) else {
            return Ok(false);
        };
        let Self {
            buffers,
            buffer,
            one,
            ..
        } = self;
        let open = buffers.open(Plan::of(place), buffer ^ 1);
        write(buffers.value(field, open.buffer))?;
        buffers.set(open, field, open.from);
        // Whoever has a schema allows it.
        if let Some(allows) = open.plan.field("allows", &mut 0)
            && field.name == "schema"
        {
            let from = buffers.bytes[open.buffer].len();
            buffers.value(allows, open.buffer).integer(1);
            buffers.set(open, allows, from);
        }
        buffers.close(open, one.tag);
        Ok(true)
    }

    fn named(&self, name: &str) -> Option<&'static Field> {
        match self.one.of {
            Type::Message(place) => Plan::of(place).field(name, &mut 0),
            _ => None,
        }
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(mut self, source: D) -> Result<bool, D::Error> {
        if self.form() != Some(Form::Raw) {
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
        match self.one.of {
            Type::Boolean if !self.is_many() => Ok(self.integer(value.into())),
            _ if self.form() == Some(Form::SchemaOr) => {
                let allows = self.named("allows");
                self.around(allows, |allows| Ok(allows.integer(value.into())))
            }
            _ => Ok(false),
        }
    }

    fn visit_i64<E: Error>(mut self, value: i64) -> Result<bool, E> {
        match (self.one.of, self.form()) {
            (Type::Integer { .. }, _) if !self.is_many() => Ok(self.integer(value)),
            (Type::Number, _) if !self.is_many() => Ok(self.float(value as f64)),
            (_, Some(Form::IntOrString)) => Ok(self.either(value, None)),
            (_, Some(Form::Quantity)) => Ok(self.wrapped(value.to_string().as_bytes())),
            _ => Ok(false),
        }
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<bool, E> {
        i64::try_from(value).map_or(Ok(false), |value| self.visit_i64(value))
    }

    fn visit_f64<E: Error>(mut self, value: f64) -> Result<bool, E> {
        match (self.one.of, self.form()) {
            (Type::Number, _) if !self.is_many() => Ok(self.float(value)),
            (_, Some(Form::Quantity)) => Ok(self.wrapped(value.to_string().as_bytes())),
            _ => Ok(false),
        }
    }

    fn visit_str<E: Error>(mut self, text: &str) -> Result<bool, E> {
        match (self.one.of, self.form()) {
            (Type::Text, _) if !self.is_many() => Ok(self.text(text.as_bytes())),
            (Type::Bytes, _) if !self.is_many() => {
                let decoded = STANDARD.decode(text);
                Ok(decoded.is_ok_and(|decoded| self.text(&decoded)))
            }
            (_, Some(Form::Quantity)) => Ok(self.wrapped(text.as_bytes())),
            (_, Some(Form::IntOrString)) => Ok(self.either(0, Some(text))),
            (_, Some(Form::Time)) => Ok(self.time(text, Precision::Seconds)),
            (_, Some(Form::MicroTime)) => Ok(self.time(text, Precision::Microseconds)),
            _ => Ok(false),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        if let Some(Form::Items | Form::SchemaOr) = self.form()
            && let Type::Message(place) = self.one.of
        {
            return self.around(Plan::of(place).list(), |list| list.visit_seq(items));
        }
        if self.kept != Kept::List {
            while items.next_element::<IgnoredAny>()?.is_some() {}
            return Ok(false);
        }
        let Self {
            buffers,
            buffer,
            one,
            ..
        } = self;
        loop {
            let item = Value {
                buffers: &mut *buffers,
                buffer,
                kept: Kept::Always,
                one,
            };
            match items.next_element_seed(item)? {
                Some(true) => {}
                Some(false) => one.write_zero(&mut buffers.bytes[buffer]),
                None => return Ok(true),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<bool, A::Error> {
        match (self.form(), self.one.of) {
            (Some(Form::SchemaOr), _) => {
                let schema = self.named("schema");
                return self.around(schema, |schema| schema.visit_map(map));
            }
            (Some(Form::Object), Type::Message(place)) => {
                let inner = self.buffer ^ 1;
                let open = self.buffers.read(Plan::of(place), inner, map)?;
                self.buffers.close(open, self.one.tag);
                return Ok(true);
            }
            _ if self.kept != Kept::Map => {
                while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                return Ok(false);
            }
            _ => {}
        }
        let (buffers, inner) = (self.buffers, self.buffer ^ 1);
        let value = One::new(2, self.one.of);
        let from = buffers.bytes[inner].len();
        while map.next_key_seed(Key(&mut buffers.bytes[inner]))?.is_some() {
            let seed = Value {
                buffers: &mut *buffers,
                buffer: inner,
                kept: Kept::Always,
                one: value,
            };
            if !map.next_value_seed(seed)? {
                value.write_zero(&mut buffers.bytes[inner]);
            }
            let (entry, out) = buffers.pair(inner);
            bytes(self.one.tag, &entry[from..], out);
            entry.truncate(from);
        }
        Ok(true)
    }
}

/// Appends a field with bytes.
pub(crate) fn bytes(tag: u32, content: &[u8], out: &mut Vec<u8>) {
    varint(tag.into(), out);
    varint(content.len() as u64, out);
    out.extend_from_slice(content);
}

/// How long a field with these bytes is, if its tag takes one byte.
pub(super) fn bytes_length(content: &[u8]) -> usize {
    1 + varint_length(content.len() as u64) + content.len()
}
