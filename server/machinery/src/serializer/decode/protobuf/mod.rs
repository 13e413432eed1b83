//! A table-driven protobuf decoder. Only messages with a custom JSON form are hard-coded.
//!
//! Go's generated code also encodes unset fields, unless they are pointers. The table records which fields are
//! pointers, so `replicas: 0` is kept and an empty `hostname` is dropped.

pub(crate) mod table;
mod wire;

#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use table::{Cardinality, Field, JsonForm, Table, Type};
use wire::{Fields, WireValue};

use super::errors::DecodeErrors;
use super::{MAX_DEPTH, json, quantity};
use crate::json::{Map, Number, Value};
use crate::meta::time::{Precision, Time};
use crate::scheme::schema::{Model, Models};

/// The magic number that prefixes every body.
pub(crate) const MAGIC: &[u8] = b"k8s\0";

/// Decodes an envelope and its message. Fails if the envelope is missing or the message type is unknown.
pub(super) fn read(
    body: &[u8],
    schemas: &Models,
    definition: Option<Model>,
    errors: &mut DecodeErrors<'_>,
) -> Result<Value, String> {
    let envelope = Envelope::parse(body)?;
    let index = envelope.message(schemas, definition)?;
    let mut reader = Reader {
        table: Table::builtin(),
        schemas,
        errors,
    };
    let mut object = Map::new();
    let read = reader.object(index, envelope.message, 0, &mut object);
    for (name, text) in [("apiVersion", envelope.version), ("kind", envelope.kind)] {
        if !text.is_empty() {
            object.insert(name, text.into());
        }
    }
    if let Err(reason) = read {
        errors.fail(|| reason);
    }
    Ok(Value::Object(object))
}

/// The `runtime.Unknown` that wraps every body.
#[derive(Default)]
struct Envelope<'b> {
    version: String,
    kind: String,
    message: &'b [u8],
}

impl<'b> Envelope<'b> {
    fn parse(body: &'b [u8]) -> Result<Self, String> {
        let unknown = body.strip_prefix(MAGIC).ok_or_else(|| {
            format!(
                "provided data does not appear to be a protobuf message, expected prefix {}",
                go_bytes(MAGIC)
            )
        })?;
        let mut envelope = Self::default();
        for field in Fields::new(unknown) {
            match field? {
                (1, WireValue::Bytes(type_meta)) => {
                    for field in Fields::new(type_meta) {
                        match field? {
                            (1, WireValue::Bytes(text)) => envelope.version = lossy(text),
                            (2, WireValue::Bytes(text)) => envelope.kind = lossy(text),
                            _ => {}
                        }
                    }
                }
                (2, WireValue::Bytes(message)) => envelope.message = message,
                // `contentEncoding` and `contentType` carry no new information.
                _ => {}
            }
        }
        Ok(envelope)
    }

    /// Returns the table index of the message type that the envelope declares, or else of the expected one.
    fn message(&self, schemas: &Models, definition: Option<Model>) -> Result<usize, String> {
        let (group, version) = self.version.split_once('/').unwrap_or(("", &self.version));
        let expected = definition.map_or("", |definition| schemas.name(definition));
        let named = schemas.by_gvk(group, version, &self.kind);
        let name = match named {
            Some(named) => schemas.name(named),
            None if self.kind.is_empty() || expected.rsplit('.').next() == Some(&*self.kind) => {
                expected
            }
            None => "",
        };
        Table::builtin().named(name).ok_or_else(|| {
            format!(
                "no kind {:?} is registered for version {:?} in scheme \"pkg/api/legacyscheme/scheme.go:30\"",
                self.kind, self.version
            )
        })
    }
}

struct Reader<'f, 's, 'g> {
    table: &'static Table,
    schemas: &'s Models,
    errors: &'f mut DecodeErrors<'g>,
}

impl Reader<'_, '_, '_> {
    /// Decodes a message's fields into an object. JSON's depth limit applies, because the object is stored as JSON.
    fn object(
        &mut self,
        index: usize,
        bytes: &[u8],
        depth: usize,
        object: &mut Map,
    ) -> Result<(), String> {
        if depth >= MAX_DEPTH {
            return Err("exceeded max depth".to_owned());
        }
        self.errors.count_container()?;
        let message = self.table.message(index);
        for field in Fields::new(bytes) {
            let (number, wire) = field?;
            let Some(field) = message.field(number) else {
                self.errors.strict_error(|| {
                    format!("unknown protobuf field {number} of {}", message.name)
                });
                continue;
            };
            let is_nested = matches!(field.cardinality, Cardinality::List | Cardinality::Map);
            if is_nested && !object.contains_key(field.name) {
                self.errors.count_container()?;
            }
            match field.cardinality {
                Cardinality::Inline => {
                    let (Type::Message(inner), WireValue::Bytes(bytes)) = (field.ty, wire) else {
                        return Err(wrong_type(field, wire));
                    };
                    self.object(inner, bytes, depth + 1, object)?;
                }
                Cardinality::List => {
                    let list = object
                        .entry(field.name)
                        .or_insert_with(|| Value::Array(Vec::new()));
                    if let Value::Array(list) = list {
                        self.items(field, wire, depth + 1, list)?;
                    }
                }
                Cardinality::Map => {
                    let (name, value) = self.map_entry(field, wire, depth + 1)?;
                    let map = object
                        .entry(field.name)
                        .or_insert_with(|| Value::Object(Map::new()));
                    if let Value::Object(map) = map {
                        map.insert(name, value);
                    }
                }
                Cardinality::Pointer | Cardinality::Value | Cardinality::Always => {
                    let value = self.value(field, wire, depth)?;
                    let is_unset = value.is_null()
                        || field.cardinality == Cardinality::Value && self.is_zero(field, &value);
                    if is_unset {
                        object.remove(field.name);
                    } else {
                        object.insert(field.name, value);
                    }
                }
            }
        }
        Ok(())
    }

    /// Decodes a repeated field. Packed encoding is accepted, although Go does not produce it.
    fn items(
        &mut self,
        field: &Field,
        wire: WireValue<'_>,
        depth: usize,
        list: &mut Vec<Value>,
    ) -> Result<(), String> {
        let is_packed = matches!(field.ty, Type::Boolean | Type::Integer { .. });
        let WireValue::Bytes(mut packed) = wire else {
            list.push(self.value(field, wire, depth)?);
            return Ok(());
        };
        if !is_packed {
            list.push(self.value(field, wire, depth)?);
            return Ok(());
        }
        while !packed.is_empty() {
            let (number, length) = wire::varint(packed)?;
            list.push(self.value(field, WireValue::Varint(number), depth)?);
            packed = &packed[length..];
        }
        Ok(())
    }

    /// Decodes a map entry. A missing key or value defaults to its zero value.
    fn map_entry(
        &mut self,
        field: &Field,
        wire: WireValue<'_>,
        depth: usize,
    ) -> Result<(String, Value), String> {
        let WireValue::Bytes(entry) = wire else {
            return Err(wrong_type(field, wire));
        };
        let mut name = String::new();
        let mut value = None;
        for part in Fields::new(entry) {
            match part? {
                (1, WireValue::Bytes(text)) => name = lossy(text),
                (2, wire) => value = Some(self.value(field, wire, depth)?),
                _ => {}
            }
        }
        let value = match (value, field.ty) {
            (Some(value), _) => value,
            (None, Type::Boolean | Type::Integer { .. }) => {
                self.value(field, WireValue::Varint(0), depth)?
            }
            (None, Type::Number) => self.value(field, WireValue::Fixed64(0), depth)?,
            (None, _) => self.value(field, WireValue::Bytes(&[]), depth)?,
        };
        Ok((name, value))
    }

    fn value(&mut self, field: &Field, wire: WireValue<'_>, depth: usize) -> Result<Value, String> {
        Ok(match (field.ty, wire) {
            (Type::Boolean, WireValue::Varint(value)) => (value != 0).into(),
            (Type::Integer { is_int64: true }, WireValue::Varint(value)) => {
                value.cast_signed().into()
            }
            (Type::Integer { is_int64: false }, WireValue::Varint(value)) => {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "the upper half is sign extension"
                )]
                let value = value as i32;
                value.into()
            }
            (Type::Number, WireValue::Fixed64(bits)) => float(f64::from_bits(bits))
                .ok_or_else(|| format!("json: unsupported value in {}", field.name))?,
            (Type::Text, WireValue::Bytes(text)) => lossy(text).into(),
            (Type::Bytes, WireValue::Bytes(bytes)) => STANDARD.encode(bytes).into(),
            (Type::Message(index), WireValue::Bytes(bytes)) => self.message(index, bytes, depth)?,
            _ => return Err(wrong_type(field, wire)),
        })
    }

    /// Decodes a message to its JSON form, which may be null if the message is empty.
    fn message(&mut self, index: usize, bytes: &[u8], depth: usize) -> Result<Value, String> {
        match self.table.message(index).json_form {
            JsonForm::Object => {
                let mut object = Map::new();
                self.object(index, bytes, depth + 1, &mut object)?;
                Ok(Value::Object(object))
            }
            JsonForm::Items => {
                let mut object = Map::new();
                self.object(index, bytes, depth + 1, &mut object)?;
                Ok(object
                    .remove("items")
                    .unwrap_or_else(|| Value::Array(Vec::new())))
            }
            JsonForm::SchemaOr => {
                let mut object = Map::new();
                self.object(index, bytes, depth + 1, &mut object)?;
                let names = ["schema", "jSONSchemas", "property", "allows"];
                let present = names.into_iter().find_map(|name| object.remove(name));
                Ok(present.unwrap_or(Value::Null))
            }
            JsonForm::Time => time(bytes, Precision::Seconds),
            JsonForm::MicroTime => time(bytes, Precision::Microseconds),
            JsonForm::Quantity => quantity_value(bytes),
            JsonForm::IntOrString => int_or_string(bytes),
            JsonForm::Raw => self.raw(bytes, depth + 1),
        }
    }

    /// Decodes a message that embeds raw JSON.
    fn raw(&mut self, bytes: &[u8], depth: usize) -> Result<Value, String> {
        let mut raw: &[u8] = &[];
        for field in Fields::new(bytes) {
            if let (1, WireValue::Bytes(bytes)) = field? {
                raw = bytes;
            }
        }
        if raw.is_empty() {
            return Ok(Value::Null);
        }
        json::read_any(raw, self.schemas, depth, self.errors)
    }

    /// Returns whether a field holds its Go type's zero value.
    fn is_zero(&self, field: &Field, value: &Value) -> bool {
        let is_quantity = matches!(field.ty, Type::Message(index) if self.table.message(index).json_form == JsonForm::Quantity);
        match value {
            Value::Null => true,
            Value::Bool(value) => !value,
            Value::Number(number) => number.as_f64() == Some(0.0),
            Value::String(text) => text.is_empty() || is_quantity && text == "0",
            Value::Array(list) => list.is_empty(),
            Value::Object(map) => map.is_empty(),
        }
    }
}

/// Converts a float like Go's JSON encoder, which omits a zero fraction. Returns `None` for NaN and infinities.
fn float(value: f64) -> Option<Value> {
    const MAX_SAFE_INTEGER: f64 = 9_007_199_254_740_992.0;
    if value.fract() == 0.0 && value.abs() < MAX_SAFE_INTEGER {
        #[expect(
            clippy::cast_possible_truncation,
            reason = "the value is an integer within range"
        )]
        return Some((value as i64).into());
    }
    Number::from_f64(value).map(Value::Number)
}

fn lossy(text: &[u8]) -> String {
    String::from_utf8_lossy(text).into_owned()
}

fn wrong_type(field: &Field, wire: WireValue<'_>) -> String {
    format!(
        "proto: wrong wireType = {} for field {}",
        wire.number(),
        field.name
    )
}

/// Formats bytes as Go prints them.
fn go_bytes(bytes: &[u8]) -> String {
    let numbers: Vec<String> = bytes.iter().map(u8::to_string).collect();
    format!("[{}]", numbers.join(" "))
}

/// Returns the varint fields 1 and 2 of a message, indexed by field number.
fn numbers(bytes: &[u8]) -> Result<[u64; 3], String> {
    let mut numbers = [0; 3];
    for field in Fields::new(bytes) {
        if let (number @ 1..=2, WireValue::Varint(value)) = field? {
            numbers[number as usize] = value;
        }
    }
    Ok(numbers)
}

/// An empty message is Go's zero time, which is null in JSON.
fn time(bytes: &[u8], precision: Precision) -> Result<Value, String> {
    let [_, seconds, nanoseconds] = numbers(bytes)?;
    if bytes.is_empty() {
        return Ok(Value::Null);
    }
    // Upstream keeps only the seconds of a `Time`.
    let nanoseconds = u32::try_from(nanoseconds)
        .ok()
        .filter(|_| precision == Precision::Microseconds);
    let time = Time::new(seconds.cast_signed(), nanoseconds.unwrap_or_default());
    if !time.is_in_range() {
        return Err(format!(
            "the time {} is not in the years 0 to 9999",
            time.seconds
        ));
    }
    Ok(time.write(precision).into())
}

fn quantity_value(bytes: &[u8]) -> Result<Value, String> {
    let mut quantity_value = String::new();
    for field in Fields::new(bytes) {
        if let (1, WireValue::Bytes(text)) = field? {
            quantity_value = lossy(text);
        }
    }
    if quantity_value.is_empty() {
        return Ok("0".into());
    }
    quantity::check(&quantity_value)?;
    Ok(quantity_value.into())
}

fn int_or_string(bytes: &[u8]) -> Result<Value, String> {
    let [_, kind, number] = numbers(bytes)?;
    if kind == 0 {
        #[expect(
            clippy::cast_possible_truncation,
            reason = "the upper half is sign extension"
        )]
        return Ok((number as i32).into());
    }
    let mut text = String::new();
    for field in Fields::new(bytes) {
        if let (3, WireValue::Bytes(bytes)) = field? {
            text = lossy(bytes);
        }
    }
    Ok(text.into())
}
