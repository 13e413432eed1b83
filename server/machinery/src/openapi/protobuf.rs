//! Writes a document of version 2 in protobuf: the messages of gnostic's `OpenAPIv2.proto`, as kube-apiserver sends them.
//!
//! The tables have what [`super::version_2`] writes and what schemas may have. Extensions, defaults and the like are
//! YAML there, which `yaml` writes.

use super::yaml;
use crate::json::{Map, Value};
use crate::serializer::encode::protobuf::{bytes, varint};

/// A field: its number, its name in JSON, and what it is in protobuf.
type Field = (u32, &'static str, How);

/// How a value is written.
#[derive(Clone, Copy)]
enum How {
    Text,
    Whole,
    Number,
    True,
    /// Any value, as YAML.
    Any,
    /// One text or many.
    Types,
    Schema,
    /// A schema, or whether anything is allowed.
    SchemaOr,
    Parameter,
    Message(&'static [Field]),
    /// A message that has the value as its field of this number.
    Within(u32, &'static How),
    /// A message for the entries of an object. Each becomes a message with a name and a value, in the field of this number.
    Named(u32, &'static How),
    /// Each value of a list.
    Each(&'static How),
}

/// The field that has all extensions: names that begin with `x-`.
const EXTENSIONS: &str = "x-";

const DOCUMENT: &[Field] = &[
    (1, "swagger", How::Text),
    (2, "info", How::Message(INFO)),
    (8, "paths", How::Named(2, &How::Message(PATH))),
    (9, "definitions", How::Named(1, &How::Schema)),
    (
        12,
        "security",
        How::Each(&How::Named(1, &How::Within(1, &How::Each(&How::Text)))),
    ),
    (
        13,
        "securityDefinitions",
        How::Named(1, &How::Within(2, &How::Message(KEY))),
    ),
];

const INFO: &[Field] = &[
    (1, "title", How::Text),
    (2, "version", How::Text),
    (3, "description", How::Text),
];

const KEY: &[Field] = &[
    (1, "type", How::Text),
    (2, "name", How::Text),
    (3, "in", How::Text),
    (4, "description", How::Text),
];

const PATH: &[Field] = &[
    (2, "get", How::Message(OPERATION)),
    (3, "put", How::Message(OPERATION)),
    (4, "post", How::Message(OPERATION)),
    (5, "delete", How::Message(OPERATION)),
    (6, "options", How::Message(OPERATION)),
    (7, "head", How::Message(OPERATION)),
    (8, "patch", How::Message(OPERATION)),
    (9, "parameters", How::Each(&How::Parameter)),
];

const OPERATION: &[Field] = &[
    (1, "tags", How::Each(&How::Text)),
    (2, "summary", How::Text),
    (3, "description", How::Text),
    (5, "operationId", How::Text),
    (6, "produces", How::Each(&How::Text)),
    (7, "consumes", How::Each(&How::Text)),
    (8, "parameters", How::Each(&How::Parameter)),
    (
        9,
        "responses",
        How::Named(1, &How::Within(1, &How::Message(RESPONSE))),
    ),
    (10, "schemes", How::Each(&How::Text)),
    (11, "deprecated", How::True),
    (13, EXTENSIONS, How::Any),
];

const RESPONSE: &[Field] = &[
    (1, "description", How::Text),
    (2, "schema", How::Within(1, &How::Schema)),
];

const IN_BODY: &[Field] = &[
    (1, "description", How::Text),
    (2, "name", How::Text),
    (3, "in", How::Text),
    (4, "required", How::True),
    (5, "schema", How::Schema),
];

const IN_QUERY: &[Field] = &[
    (1, "required", How::True),
    (2, "in", How::Text),
    (3, "description", How::Text),
    (4, "name", How::Text),
    (6, "type", How::Text),
    (7, "format", How::Text),
    (20, "uniqueItems", How::True),
];

const IN_PATH: &[Field] = &[
    (1, "required", How::True),
    (2, "in", How::Text),
    (3, "description", How::Text),
    (4, "name", How::Text),
    (5, "type", How::Text),
    (6, "format", How::Text),
    (19, "uniqueItems", How::True),
];

const SCHEMA: &[Field] = &[
    (1, "$ref", How::Text),
    (2, "format", How::Text),
    (3, "title", How::Text),
    (4, "description", How::Text),
    (5, "default", How::Any),
    (6, "multipleOf", How::Number),
    (7, "maximum", How::Number),
    (8, "exclusiveMaximum", How::True),
    (9, "minimum", How::Number),
    (10, "exclusiveMinimum", How::True),
    (11, "maxLength", How::Whole),
    (12, "minLength", How::Whole),
    (13, "pattern", How::Text),
    (14, "maxItems", How::Whole),
    (15, "minItems", How::Whole),
    (16, "uniqueItems", How::True),
    (17, "maxProperties", How::Whole),
    (18, "minProperties", How::Whole),
    (19, "required", How::Each(&How::Text)),
    (20, "enum", How::Each(&How::Any)),
    (21, "additionalProperties", How::SchemaOr),
    (22, "type", How::Types),
    (23, "items", How::Within(1, &How::Schema)),
    (24, "allOf", How::Each(&How::Schema)),
    (25, "properties", How::Named(1, &How::Schema)),
    (30, "example", How::Any),
    (31, EXTENSIONS, How::Any),
];

pub(super) fn document(document: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    message(DOCUMENT, document, &mut out);
    out
}

fn message(fields: &[Field], value: &Value, out: &mut Vec<u8>) {
    let nothing = Map::new();
    let values = value.as_object().unwrap_or(&nothing);
    for (number, name, how) in fields {
        if *name == EXTENSIONS {
            for (name, value) in values
                .iter()
                .filter(|(name, _)| name.starts_with(EXTENSIONS))
            {
                named(*number, name, *how, value, out);
            }
        } else if let Some(value) = values.get(name) {
            write(*number, *how, value, out);
        }
    }
}

/// Writes a value into the field of a number. What is empty or false is left out, as all clients read it so.
fn write(number: u32, how: How, value: &Value, out: &mut Vec<u8>) {
    match how {
        How::Text => {
            if let Some(text) = value.as_str().filter(|text| !text.is_empty()) {
                bytes(number << 3 | 2, text.as_bytes(), out);
            }
        }
        How::Whole => {
            if let Some(whole) = value.as_u64().filter(|whole| *whole != 0) {
                varint((number << 3).into(), out);
                varint(whole, out);
            }
        }
        How::Number => {
            if let Some(float) = value.as_f64().filter(|float| *float != 0.0) {
                varint((number << 3 | 1).into(), out);
                out.extend(float.to_le_bytes());
            }
        }
        How::True => {
            if value == &Value::Bool(true) {
                varint((number << 3).into(), out);
                out.push(1);
            }
        }
        How::Any => within(number, out, |out| {
            bytes(2 << 3 | 2, yaml::write(value).as_bytes(), out);
        }),
        How::Types => within(number, out, |out| {
            write(1, How::Text, value, out);
            write(1, How::Each(&How::Text), value, out);
        }),
        How::Schema => within(number, out, |out| message(SCHEMA, value, out)),
        How::SchemaOr => within(number, out, |out| match value {
            Value::Bool(_) => write(2, How::True, value, out),
            _ => write(1, How::Schema, value, out),
        }),
        How::Parameter => {
            let how = match value["in"].as_str() {
                Some("body") => How::Within(1, &How::Message(IN_BODY)),
                Some("path") => How::Within(2, &How::Within(4, &How::Message(IN_PATH))),
                _ => How::Within(2, &How::Within(3, &How::Message(IN_QUERY))),
            };
            within(number, out, |out| write(1, how, value, out));
        }
        How::Message(fields) => within(number, out, |out| message(fields, value, out)),
        How::Within(inner, how) => within(number, out, |out| write(inner, *how, value, out)),
        How::Named(inner, how) => within(number, out, |out| {
            for (name, value) in value.as_object().into_iter().flatten() {
                named(inner, name, *how, value, out);
            }
        }),
        How::Each(how) => {
            for item in value.as_array().into_iter().flatten() {
                write(number, *how, item, out);
            }
        }
    }
}

/// A message with a name and a value.
fn named(number: u32, name: &str, how: How, value: &Value, out: &mut Vec<u8>) {
    within(number, out, |out| {
        bytes(1 << 3 | 2, name.as_bytes(), out);
        write(2, how, value, out);
    });
}

/// A field with a message. Its length goes in front once it is known.
fn within(number: u32, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    varint((number << 3 | 2).into(), out);
    let start = out.len();
    write(out);
    let mut length = Vec::new();
    varint((out.len() - start) as u64, &mut length);
    out.splice(start..start, length);
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    /// A document with every kind of field that ours have, and what gnostic 0.7.0 makes of it, each with its length in
    /// front.
    const WRITTEN: &[u8] = include_bytes!("written.gz");

    #[test]
    fn the_bytes_are_the_same_as_gnostics() {
        let mut all = Vec::new();
        let mut source = flate2::read::GzDecoder::new(WRITTEN);
        source.read_to_end(&mut all).unwrap();
        let (length, rest) = all.split_first_chunk::<4>().unwrap();
        let (json, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
        let written = document(&serde_json::from_slice(json).unwrap());
        assert!(written == rest[4..], "{}", written.escape_ascii());
    }
}
