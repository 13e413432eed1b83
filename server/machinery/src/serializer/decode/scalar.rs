//! Checks scalar values against the schema and normalizes them.

use std::borrow::Cow;

use super::errors::{DecodeErrors, FieldPath};
use super::quantity;
use crate::json::{Map, Number, Value};
use crate::meta::time::{Precision, Time};
use crate::scheme::schema::{Format, Model, Models, Schema, Shape};

/// A scalar as parsed, before it is checked.
pub(super) enum Scalar<'a> {
    Bool(bool),
    Number(RawNumber<'a>),
    Text(Cow<'a, str>),
    /// An object where the schema does not allow one.
    Object,
    /// A list where the schema does not allow one.
    List,
}

/// A number as parsed, before it is checked.
pub(super) enum RawNumber<'a> {
    /// A literal from JSON source.
    Digits(&'a str),
    /// A number from an already parsed value.
    Number(Number),
}

impl RawNumber<'_> {
    fn text(&self) -> String {
        match self {
            Self::Digits(digits) => (*digits).to_owned(),
            Self::Number(number) => number.to_string(),
        }
    }

    /// Returns the value if it is written as an integer.
    fn integer(&self) -> Option<i64> {
        match self {
            Self::Digits(digits) => digits.parse().ok(),
            Self::Number(number) => number.as_i64(),
        }
    }

    /// Returns the value for a field that accepts any number, or `None` if it is out of range.
    pub(super) fn number(&self) -> Option<Number> {
        match self {
            Self::Number(number) => Some(number.clone()),
            Self::Digits(digits) => {
                if let Ok(integer) = digits.parse::<i64>() {
                    return Some(integer.into());
                }
                if let Ok(integer) = digits.parse::<u64>() {
                    return Some(integer.into());
                }
                digits.parse().ok().and_then(Number::from_f64)
            }
        }
    }
}

impl Scalar<'_> {
    /// Returns the type name used in Go's error messages.
    fn type_name(&self) -> &'static str {
        match self {
            Self::Bool(_) => "bool",
            Self::Number(_) => "number",
            Self::Text(_) => "string",
            Self::Object => "object",
            Self::List => "array",
        }
    }
}

/// Follows schema references. Returns the resolved shape and the last reference.
pub(super) fn resolve<'s>(schemas: &'s Models, schema: &'s Schema) -> (&'s Shape, Option<Model>) {
    let mut definition = None;
    let mut shape = &schema.shape;
    while let Shape::Ref(next) = shape {
        definition = Some(*next);
        shape = &schemas.get(*next).shape;
    }
    (shape, definition)
}

/// Returns Go's zero value, which replaces a `null` in a list or map.
pub(super) fn zero(shape: &Shape) -> Value {
    match shape {
        // Go's zero time is serialized as null.
        Shape::Any | Shape::Ref(_) | Shape::String(Format::DateTime) => Value::Null,
        Shape::Boolean => false.into(),
        Shape::Integer { .. } | Shape::Number | Shape::IntOrString => 0.into(),
        Shape::String(_) => "".into(),
        Shape::Quantity => "0".into(),
        Shape::List(_) => Value::Array(Vec::new()),
        Shape::Map(_) | Shape::Object(_) => Value::Object(Map::new()),
    }
}

/// Checks scalars against the schema.
#[derive(Clone, Copy)]
pub(super) struct ScalarDecoder {
    time: Option<Model>,
    micro_time: Option<Model>,
}

impl ScalarDecoder {
    pub(super) fn new(schemas: &Models) -> Self {
        Self {
            time: schemas.by_name("io.k8s.apimachinery.pkg.apis.meta.v1.Time"),
            micro_time: schemas.by_name("io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime"),
        }
    }

    /// Returns the value in its stored form. For an invalid value, records an error and returns null.
    pub(super) fn coerce(
        self,
        scalar: Scalar<'_>,
        schema: &Schema,
        (shape, definition): (&Shape, Option<Model>),
        path: &FieldPath<'_>,
        errors: &mut DecodeErrors<'_>,
    ) -> Value {
        match (shape, scalar) {
            (Shape::Any | Shape::Boolean, Scalar::Bool(value)) => value.into(),
            (Shape::Any | Shape::Number, Scalar::Number(raw)) => match raw.number() {
                Some(number) => Value::Number(number),
                None => {
                    errors.type_mismatch(&format!("number {}", raw.text()), schema, path);
                    Value::Null
                }
            },
            (Shape::Integer { is_int64 }, Scalar::Number(raw)) => {
                integer(&raw, *is_int64, schema, path, errors)
            }
            (Shape::IntOrString, Scalar::Number(raw)) => integer(&raw, false, schema, path, errors),
            (Shape::Any | Shape::IntOrString, Scalar::Text(text)) => text.into(),
            (Shape::String(Format::Plain), Scalar::Text(text)) => text.into(),
            (Shape::String(Format::Bytes), Scalar::Text(text)) => bytes(text, errors),
            (Shape::String(Format::DateTime), Scalar::Text(text)) => {
                self.date_time(text, definition, errors)
            }
            (Shape::Quantity, Scalar::Text(text)) => quantity_value(text.trim(), errors),
            (Shape::Quantity, Scalar::Number(raw)) => quantity_value(&raw.text(), errors),
            (Shape::Quantity, _) => {
                errors.fail(|| quantity::FORMAT_ERROR.to_owned());
                Value::Null
            }
            (_, scalar) => {
                errors.type_mismatch(scalar.type_name(), schema, path);
                Value::Null
            }
        }
    }

    fn date_time(
        self,
        text: Cow<'_, str>,
        definition: Option<Model>,
        errors: &mut DecodeErrors<'_>,
    ) -> Value {
        let precision = match definition {
            None => return text.into(),
            found if found == self.time => Precision::Seconds,
            found if found == self.micro_time => Precision::Microseconds,
            Some(_) => return text.into(),
        };
        match Time::read(&text, precision) {
            Ok(time) => time.write(precision).into(),
            Err(reason) => {
                errors.fail(|| reason);
                Value::Null
            }
        }
    }
}

fn integer(
    raw: &RawNumber<'_>,
    is_int64: bool,
    schema: &Schema,
    path: &FieldPath<'_>,
    errors: &mut DecodeErrors<'_>,
) -> Value {
    match raw.integer() {
        Some(integer) if is_int64 || i32::try_from(integer).is_ok() => integer.into(),
        _ => {
            errors.type_mismatch(&format!("number {}", raw.text()), schema, path);
            Value::Null
        }
    }
}

fn quantity_value(text: &str, errors: &mut DecodeErrors<'_>) -> Value {
    match quantity::check(text) {
        Ok(()) => text.into(),
        Err(reason) => {
            errors.fail(|| reason.to_owned());
            Value::Null
        }
    }
}

/// Decodes base64 like Go, skipping line breaks and ignoring trailing bits, and returns the canonical encoding.
fn bytes(text: Cow<'_, str>, errors: &mut DecodeErrors<'_>) -> Value {
    use base64::Engine as _;
    use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
    const LENIENT: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
    );
    let has_breaks = text.bytes().any(|byte| matches!(byte, b'\r' | b'\n'));
    let joined = match has_breaks {
        true => Cow::Owned(text.replace(['\r', '\n'], "")),
        false => Cow::Borrowed(text.as_ref()),
    };
    if STANDARD.decode(joined.as_ref()).is_ok() {
        return joined.into_owned().into();
    }
    match LENIENT.decode(joined.as_ref()) {
        Ok(decoded) => STANDARD.encode(decoded).into(),
        Err(_) => {
            errors.fail(|| {
                format!(
                    "illegal base64 data at input byte {}",
                    first_illegal(text.as_bytes())
                )
            });
            Value::Null
        }
    }
}

/// Returns the offset that Go reports for invalid base64: the illegal byte, or the start of the incomplete group.
fn first_illegal(text: &[u8]) -> usize {
    let is_break = |byte: u8| matches!(byte, b'\r' | b'\n');
    let mut in_group = 0;
    let mut group_start = 0;
    let mut bytes = text
        .iter()
        .enumerate()
        .filter(|(_, byte)| !is_break(**byte));
    while let Some((offset, byte)) = bytes.next() {
        if in_group == 0 {
            group_start = offset;
        }
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'+' | b'/' => in_group = (in_group + 1) % 4,
            b'=' if in_group >= 2 => {
                if in_group == 2 {
                    match bytes.next() {
                        Some((_, b'=')) => {}
                        Some((offset, _)) => return offset.saturating_sub(1),
                        None => return text.len(),
                    }
                }
                return bytes.next().map_or(text.len(), |(offset, _)| offset);
            }
            _ => return offset,
        }
    }
    group_start
}
