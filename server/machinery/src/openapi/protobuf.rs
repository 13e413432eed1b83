//! Encodes the v2 document with gnostic's `OpenAPIv2.proto`, as kube-apiserver does.
//!
//! The field tables cover the output of [`super::v2`] and all schema keywords. Extensions, defaults and similar values
//! are embedded as YAML.

use super::yaml;
use crate::json::{Map, Value};
use crate::serializer::encode::protobuf::{bytes, varint};

/// A field's number, JSON name and encoding.
type Field = (u32, &'static str, Encoding);

/// The protobuf encoding of a JSON value.
#[derive(Clone, Copy)]
enum Encoding {
    String,
    Integer,
    Double,
    Bool,
    /// An arbitrary value, as YAML.
    Any,
    /// A string or a list of strings.
    Types,
    Schema,
    /// A schema or a boolean.
    SchemaOrBool,
    Parameter,
    Message(&'static [Field]),
    /// A wrapper message that holds the value in the field with this number.
    Wrapped(u32, &'static Encoding),
    /// A message for an object. Each entry becomes a name-value message in the field with this number.
    Named(u32, &'static Encoding),
    /// A repeated field.
    Repeated(&'static Encoding),
}

/// The pseudo-field for all vendor extensions, whose names start with `x-`.
const EXTENSIONS: &str = "x-";

const DOCUMENT: &[Field] = &[
    (1, "swagger", Encoding::String),
    (2, "info", Encoding::Message(INFO)),
    (8, "paths", Encoding::Named(2, &Encoding::Message(PATH))),
    (9, "definitions", Encoding::Named(1, &Encoding::Schema)),
    (
        12,
        "security",
        Encoding::Repeated(&Encoding::Named(
            1,
            &Encoding::Wrapped(1, &Encoding::Repeated(&Encoding::String)),
        )),
    ),
    (
        13,
        "securityDefinitions",
        Encoding::Named(1, &Encoding::Wrapped(2, &Encoding::Message(KEY))),
    ),
];

const INFO: &[Field] = &[
    (1, "title", Encoding::String),
    (2, "version", Encoding::String),
    (3, "description", Encoding::String),
];

const KEY: &[Field] = &[
    (1, "type", Encoding::String),
    (2, "name", Encoding::String),
    (3, "in", Encoding::String),
    (4, "description", Encoding::String),
];

const PATH: &[Field] = &[
    (2, "get", Encoding::Message(OPERATION)),
    (3, "put", Encoding::Message(OPERATION)),
    (4, "post", Encoding::Message(OPERATION)),
    (5, "delete", Encoding::Message(OPERATION)),
    (6, "options", Encoding::Message(OPERATION)),
    (7, "head", Encoding::Message(OPERATION)),
    (8, "patch", Encoding::Message(OPERATION)),
    (9, "parameters", Encoding::Repeated(&Encoding::Parameter)),
];

const OPERATION: &[Field] = &[
    (1, "tags", Encoding::Repeated(&Encoding::String)),
    (2, "summary", Encoding::String),
    (3, "description", Encoding::String),
    (5, "operationId", Encoding::String),
    (6, "produces", Encoding::Repeated(&Encoding::String)),
    (7, "consumes", Encoding::Repeated(&Encoding::String)),
    (8, "parameters", Encoding::Repeated(&Encoding::Parameter)),
    (
        9,
        "responses",
        Encoding::Named(1, &Encoding::Wrapped(1, &Encoding::Message(RESPONSE))),
    ),
    (10, "schemes", Encoding::Repeated(&Encoding::String)),
    (11, "deprecated", Encoding::Bool),
    (13, EXTENSIONS, Encoding::Any),
];

const RESPONSE: &[Field] = &[
    (1, "description", Encoding::String),
    (2, "schema", Encoding::Wrapped(1, &Encoding::Schema)),
];

const IN_BODY: &[Field] = &[
    (1, "description", Encoding::String),
    (2, "name", Encoding::String),
    (3, "in", Encoding::String),
    (4, "required", Encoding::Bool),
    (5, "schema", Encoding::Schema),
];

const IN_QUERY: &[Field] = &[
    (1, "required", Encoding::Bool),
    (2, "in", Encoding::String),
    (3, "description", Encoding::String),
    (4, "name", Encoding::String),
    (6, "type", Encoding::String),
    (7, "format", Encoding::String),
    (20, "uniqueItems", Encoding::Bool),
];

const IN_PATH: &[Field] = &[
    (1, "required", Encoding::Bool),
    (2, "in", Encoding::String),
    (3, "description", Encoding::String),
    (4, "name", Encoding::String),
    (5, "type", Encoding::String),
    (6, "format", Encoding::String),
    (19, "uniqueItems", Encoding::Bool),
];

const SCHEMA: &[Field] = &[
    (1, "$ref", Encoding::String),
    (2, "format", Encoding::String),
    (3, "title", Encoding::String),
    (4, "description", Encoding::String),
    (5, "default", Encoding::Any),
    (6, "multipleOf", Encoding::Double),
    (7, "maximum", Encoding::Double),
    (8, "exclusiveMaximum", Encoding::Bool),
    (9, "minimum", Encoding::Double),
    (10, "exclusiveMinimum", Encoding::Bool),
    (11, "maxLength", Encoding::Integer),
    (12, "minLength", Encoding::Integer),
    (13, "pattern", Encoding::String),
    (14, "maxItems", Encoding::Integer),
    (15, "minItems", Encoding::Integer),
    (16, "uniqueItems", Encoding::Bool),
    (17, "maxProperties", Encoding::Integer),
    (18, "minProperties", Encoding::Integer),
    (19, "required", Encoding::Repeated(&Encoding::String)),
    (20, "enum", Encoding::Repeated(&Encoding::Any)),
    (21, "additionalProperties", Encoding::SchemaOrBool),
    (22, "type", Encoding::Types),
    (23, "items", Encoding::Wrapped(1, &Encoding::Schema)),
    (24, "allOf", Encoding::Repeated(&Encoding::Schema)),
    (25, "properties", Encoding::Named(1, &Encoding::Schema)),
    (30, "example", Encoding::Any),
    (31, EXTENSIONS, Encoding::Any),
];

pub(super) fn document(document: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    message(DOCUMENT, document, &mut out);
    out
}

fn message(fields: &[Field], value: &Value, out: &mut Vec<u8>) {
    let empty = Map::new();
    let values = value.as_object().unwrap_or(&empty);
    for (number, name, encoding) in fields {
        if *name == EXTENSIONS {
            for (name, value) in values
                .iter()
                .filter(|(name, _)| name.starts_with(EXTENSIONS))
            {
                named(*number, name, *encoding, value, out);
            }
        } else if let Some(value) = values.get(name) {
            write(*number, *encoding, value, out);
        }
    }
}

/// Writes a value to field `number`. Zero values are omitted, as in proto3.
fn write(number: u32, encoding: Encoding, value: &Value, out: &mut Vec<u8>) {
    match encoding {
        Encoding::String => {
            if let Some(string) = value.as_str().filter(|string| !string.is_empty()) {
                bytes(number << 3 | 2, string.as_bytes(), out);
            }
        }
        Encoding::Integer => {
            if let Some(integer) = value.as_u64().filter(|integer| *integer != 0) {
                varint((number << 3).into(), out);
                varint(integer, out);
            }
        }
        Encoding::Double => {
            if let Some(float) = value.as_f64().filter(|float| *float != 0.0) {
                varint((number << 3 | 1).into(), out);
                out.extend(float.to_le_bytes());
            }
        }
        Encoding::Bool => {
            if value == &Value::Bool(true) {
                varint((number << 3).into(), out);
                out.push(1);
            }
        }
        Encoding::Any => nested(number, out, |out| {
            bytes(2 << 3 | 2, yaml::write(value).as_bytes(), out);
        }),
        Encoding::Types => nested(number, out, |out| {
            write(1, Encoding::String, value, out);
            write(1, Encoding::Repeated(&Encoding::String), value, out);
        }),
        Encoding::Schema => nested(number, out, |out| message(SCHEMA, value, out)),
        Encoding::SchemaOrBool => nested(number, out, |out| match value {
            Value::Bool(_) => write(2, Encoding::Bool, value, out),
            _ => write(1, Encoding::Schema, value, out),
        }),
        Encoding::Parameter => {
            let encoding = match value["in"].as_str() {
                Some("body") => Encoding::Wrapped(1, &Encoding::Message(IN_BODY)),
                Some("path") => {
                    Encoding::Wrapped(2, &Encoding::Wrapped(4, &Encoding::Message(IN_PATH)))
                }
                _ => Encoding::Wrapped(2, &Encoding::Wrapped(3, &Encoding::Message(IN_QUERY))),
            };
            nested(number, out, |out| write(1, encoding, value, out));
        }
        Encoding::Message(fields) => nested(number, out, |out| message(fields, value, out)),
        Encoding::Wrapped(inner, encoding) => {
            nested(number, out, |out| write(inner, *encoding, value, out))
        }
        Encoding::Named(inner, encoding) => nested(number, out, |out| {
            for (name, value) in value.as_object().into_iter().flatten() {
                named(inner, name, *encoding, value, out);
            }
        }),
        Encoding::Repeated(encoding) => {
            for item in value.as_array().into_iter().flatten() {
                write(number, *encoding, item, out);
            }
        }
    }
}

/// Writes a name-value message.
fn named(number: u32, name: &str, encoding: Encoding, value: &Value, out: &mut Vec<u8>) {
    nested(number, out, |out| {
        bytes(1 << 3 | 2, name.as_bytes(), out);
        write(2, encoding, value, out);
    });
}

/// Writes a nested message and then inserts its length prefix.
fn nested(number: u32, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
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

    /// A document that uses every field type we generate, followed by its encoding by gnostic 0.7.0. Both are
    /// length-prefixed.
    const GOLDEN: &[u8] = include_bytes!("gnostic_golden.gz");

    #[test]
    fn the_bytes_are_the_same_as_gnostics() {
        let mut all = Vec::new();
        let mut source = flate2::read::GzDecoder::new(GOLDEN);
        source.read_to_end(&mut all).unwrap();
        let (length, rest) = all.split_first_chunk::<4>().unwrap();
        let (json, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
        let encoded = document(&serde_json::from_slice(json).unwrap());
        assert!(encoded == rest[4..], "{}", encoded.escape_ascii());
    }
}
