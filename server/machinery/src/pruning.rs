//! Prunes the fields of custom resources that their schema does not declare.

use crate::json::{Map, Value};
use crate::meta::status::Status;
use crate::scheme::crd_info::CrdInfo;
use crate::scheme::schema::constraints::{FieldLookup, contains, default, field, is_nullable};
use crate::scheme::schema::path::FieldPath;
use crate::scheme::schema::structural::METADATA;
use crate::scheme::schema::{Schema, Shape};
use crate::serializer::decode;
use crate::serializer::decode::{Decoded, MAX_DEPTH};

/// The maximum total size of the strict decoding errors. Each may contain a long key.
const MAX_ERROR_BYTES: usize = 1 << 20;

/// The fields of `TypeMeta` and `ObjectMeta`.
const META_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// Prunes an object and coerces its metadata to `ObjectMeta`. The pruned fields are returned as strict decoding errors.
///
/// # Errors
///
/// Fails if the metadata has values of the wrong type.
pub fn coerce(custom: &CrdInfo, mut value: Value) -> Result<Decoded, Status> {
    match prune(&custom.schema, &mut value) {
        Ok(faults) => Ok(Decoded {
            value,
            strict_errors: faults,
        }),
        Err(message) => Err(decode_error(&value, &message)),
    }
}

/// Returns the error for an object that cannot be decoded.
fn decode_error(value: &Value, message: &str) -> Status {
    let str_field = |name: &str| value[name].as_str().unwrap_or_default();
    let kind = str_field("kind");
    let version = str_field("apiVersion")
        .rsplit('/')
        .next()
        .unwrap_or_default();
    Status::bad_request(format!(
        "{kind} in version {version:?} cannot be handled as a {kind}: {message}"
    ))
}

/// Like [`coerce`], but in place. Returns the strict decoding errors.
pub(crate) fn prune(schema: &Schema, value: &mut Value) -> Result<Vec<String>, String> {
    prune_with(Pruner::default(), schema, value)
}

/// Coerces the result of a server-side apply. As in upstream, nulls are kept, so that validation rejects them.
pub(crate) fn coerce_applied(custom: &CrdInfo, mut value: Value) -> Result<Value, Status> {
    let pruner = Pruner {
        keeps_nulls: true,
        ..Pruner::default()
    };
    prune_with(pruner, &custom.schema, &mut value)
        .map_err(|message| decode_error(&value, &message))?;
    Ok(value)
}

fn prune_with(
    mut pruner: Pruner,
    schema: &Schema,
    value: &mut Value,
) -> Result<Vec<String>, String> {
    if !normalize(value, MAX_DEPTH) {
        return Err("exceeded max depth".to_owned());
    }
    let Value::Object(object) = value else {
        return Err(format!(
            "json: cannot unmarshal {} into Go value of type map[string]interface {{}}",
            json_type(value)
        ));
    };
    let mut metadata = StrictErrors::default();
    if let Some(value) = object.get_mut("metadata") {
        metadata.coerce_metadata(value, &FieldPath::Root)?;
    }

    let preserve = preserves_unknown_fields(schema);
    pruner.object(object, schema, preserve, true, &FieldPath::Root);
    if let Some(message) = pruner.error {
        return Err(message);
    }
    // Each group of errors is sorted separately, because upstream finds them in separate passes.
    pruner.unknown.messages.sort_unstable();
    pruner.embedded.messages.sort_unstable();
    let mut faults = metadata.messages;
    faults.append(&mut pruner.unknown.messages);
    faults.append(&mut pruner.embedded.messages);
    Ok(faults)
}

/// Rewrites floats like `1.0` as integers throughout a value, as they would be stored.
pub fn normalize_numbers(value: &mut Value) {
    normalize(value, MAX_DEPTH);
}

/// Converts floats without a fractional part to integers. Returns false if the value is nested too deeply.
fn normalize(value: &mut Value, depth: usize) -> bool {
    match value {
        Value::Object(object) => {
            depth > 0 && object.values_mut().all(|value| normalize(value, depth - 1))
        }
        Value::Array(items) => depth > 0 && items.iter_mut().all(|item| normalize(item, depth - 1)),
        Value::Number(number) => {
            if number.is_f64()
                && let Some(float) = number.as_f64()
                && float.fract() == 0.0
                && float.abs() < 1e19
                && let Ok(integer) = format!("{float}").parse::<i64>()
            {
                *number = integer.into();
            }
            true
        }
        _ => true,
    }
}

fn json_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn preserves_unknown_fields(schema: &Schema) -> bool {
    schema
        .constraints
        .as_ref()
        .is_some_and(|constraints| constraints.preserves_unknown_fields)
}

/// The strict decoding errors for pruned fields.
#[derive(Default)]
struct StrictErrors {
    messages: Vec<String>,
    bytes: usize,
}

impl StrictErrors {
    fn unknown(&mut self, path: impl FnOnce() -> String) {
        if self.bytes < MAX_ERROR_BYTES {
            let message = format!("unknown field \"{}\"", path());
            self.bytes += message.len();
            self.messages.push(message);
        }
    }

    /// Coerces the `metadata` of the object at a path.
    fn coerce_metadata(&mut self, value: &mut Value, at: &FieldPath<'_>) -> Result<(), String> {
        let Some(model) = *METADATA else {
            return Ok(());
        };
        for error in decode::decode_in_place(value, model)? {
            if self.bytes < MAX_ERROR_BYTES {
                let metadata = FieldPath::Field(at, "metadata").path();
                let message = error.replacen('"', &format!("\"{metadata}."), 1);
                self.bytes += message.len();
                self.messages.push(message);
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct Pruner {
    keeps_nulls: bool,
    unknown: StrictErrors,
    /// The unknown fields in the metadata of embedded resources.
    embedded: StrictErrors,
    error: Option<String>,
}

impl Pruner {
    /// Prunes a value. If `preserve` is set, unknown fields of the object, or of the objects in the list, are preserved.
    fn value(&mut self, value: &mut Value, schema: &Schema, preserve: bool, at: &FieldPath<'_>) {
        match value {
            Value::Object(object) => {
                let is_object = contains(schema).objects
                    && schema
                        .constraints
                        .as_ref()
                        .is_some_and(|constraints| constraints.is_object);
                self.object(object, schema, preserve, is_object, at);
            }
            Value::Array(items) => {
                let schema = match &schema.shape {
                    Shape::List(schema) => Some(&**schema),
                    _ => None,
                };
                for (index, item) in items.iter_mut().enumerate() {
                    let at = FieldPath::Index(at, index);
                    match schema {
                        Some(schema) => {
                            self.value(
                                item,
                                schema,
                                preserve || preserves_unknown_fields(schema),
                                &at,
                            );
                        }
                        None if preserve => {}
                        None => self.empty(item, &at),
                    }
                }
            }
            _ => {}
        }
    }

    fn object(
        &mut self,
        object: &mut Map,
        schema: &Schema,
        preserve: bool,
        is_object: bool,
        at: &FieldPath<'_>,
    ) {
        object.retain(|name, value| {
            let lookup = field(schema, name);
            let is_meta = is_object && META_FIELDS.contains(&name.as_str());
            if is_meta && at.is_root() {
                return true;
            }
            if let FieldLookup::Schema(inner) = lookup
                && value.is_null()
                && !self.keeps_nulls
                && !is_nullable(inner)
                && default(inner).is_none()
            {
                return false;
            }
            if is_meta {
                self.meta(name, value, at);
                return true;
            }
            let at = FieldPath::child(at, schema, name);
            match lookup {
                FieldLookup::Schema(inner) => {
                    self.value(value, inner, preserves_unknown_fields(inner), &at)
                }
                FieldLookup::Allowed => self.empty(value, &at),
                FieldLookup::Unknown if preserve => {}
                FieldLookup::Unknown => {
                    self.unknown.unknown(|| at.dotted());
                    return false;
                }
            }
            true
        });
    }

    /// Coerces `apiVersion`, `kind` or `metadata` of an embedded resource.
    fn meta(&mut self, name: &str, value: &mut Value, at: &FieldPath<'_>) {
        let original = value.clone();
        let checked = match (name, &*value) {
            ("metadata", _) => self.embedded.coerce_metadata(value, at),
            (_, Value::String(_)) => Ok(()),
            _ => Err("must be a string".to_owned()),
        };
        if let Err(message) = checked
            && self.error.is_none()
        {
            let path = FieldPath::Field(at, name).path();
            self.error = Some(format!("{path}: Invalid value: {original}: {message}"));
        }
    }

    /// Prunes all fields of a value that has no schema.
    fn empty(&mut self, value: &mut Value, at: &FieldPath<'_>) {
        match value {
            Value::Object(object) => {
                for name in std::mem::take(object).keys() {
                    self.unknown.unknown(|| FieldPath::Field(at, name).dotted());
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.empty(item, &FieldPath::Index(at, index));
                }
            }
            _ => {}
        }
    }
}
