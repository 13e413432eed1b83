//! Decodes JSON, YAML and protobuf request bodies into JSON values, checked against their schema.
//!
//! `json` checks the schema while parsing. `yaml` parses first and then runs `tree`, which also checks patched objects.
//! `protobuf` is driven by a generated table. All of them record problems in `DecodeErrors`, and `scalar` checks
//! scalars.
//!
//! Syntax errors and type mismatches fail the request. Unknown and duplicate fields are dropped and returned as strict
//! decoding errors, which the caller handles according to `fieldValidation`.

mod errors;
mod json;
pub(crate) mod protobuf;
mod quantity;
mod scalar;
mod tree;
mod yaml;

#[cfg(test)]
mod tests;

use errors::DecodeErrors;
pub use tree::is_within;

use crate::json::Value;
use crate::meta::status::Status;
use crate::scheme::schema::{Model, Models};

/// The maximum nesting depth. Stored objects are later read by parsers that reject 128 levels.
pub const MAX_DEPTH: usize = 100;

/// The maximum number of maps and lists in a body. Each takes two bytes on the wire but a few kilobytes in memory after
/// defaulting. Large objects have a few tens of thousands.
const MAX_CONTAINERS: usize = 200_000;

/// Returns the error for exceeding [`MAX_CONTAINERS`].
fn too_many_containers() -> String {
    format!("exceeded max count of {MAX_CONTAINERS} maps and lists")
}

/// The media type of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaType {
    /// `application/json`.
    Json,
    /// `application/yaml`.
    Yaml,
    /// `application/vnd.kubernetes.protobuf`.
    Protobuf,
}

/// A decoded body.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The object, without unknown fields and nulls.
    pub value: Value,
    /// The strict decoding errors, in order: `unknown field "spec.x"`, `duplicate field "spec.y"`.
    pub strict_errors: Vec<String>,
}

/// Decodes a body. Without a schema, any JSON or YAML is accepted; protobuf declares its kind in the envelope.
///
/// A protobuf body that declares a kind is decoded as that kind. A caller that expects another must check `kind` and
/// `apiVersion`.
///
/// # Errors
///
/// Fails if the body is malformed or a value has the wrong type.
pub fn decode(
    media_type: MediaType,
    body: &[u8],
    schemas: &Models,
    definition: Option<Model>,
) -> Result<Decoded, Status> {
    let mut errors = DecodeErrors::new(schemas);
    let read = match media_type {
        MediaType::Json => json::read(body, schemas, definition, &mut errors),
        MediaType::Yaml => yaml::read(body, schemas, definition, &mut errors),
        MediaType::Protobuf => protobuf::read(body, schemas, definition, &mut errors),
    };
    let context = ErrorContext {
        schemas,
        definition,
        body,
    };
    let value = read.map_err(|reason| context.unrecognized(&reason))?;
    context.finish(value, errors)
}

/// Like [`decode`], for an already parsed value such as a patched object.
///
/// # Errors
///
/// Fails if a value has the wrong type.
pub fn decode_value(value: Value, schemas: &Models, definition: Model) -> Result<Decoded, Status> {
    check_tree(value, schemas, definition, DecodeErrors::new(schemas))
}

/// Like [`decode_value`], for the result of a strategic merge patch. Upstream passes that through its unstructured
/// converter instead of its JSON decoder, so type errors are worded differently.
///
/// # Errors
///
/// Fails if a value has the wrong type.
pub fn from_unstructured(
    value: Value,
    schemas: &Models,
    definition: Model,
) -> Result<Decoded, Status> {
    let mut errors = DecodeErrors::new(schemas);
    errors.is_unstructured = true;
    check_tree(value, schemas, definition, errors)
}

/// Like [`decode_value`], in place, for a nested value such as `metadata`. Returns the strict decoding errors, with
/// paths relative to that value.
///
/// # Errors
///
/// Fails if a value has the wrong type.
pub(crate) fn decode_in_place(value: &mut Value, definition: Model) -> Result<Vec<String>, String> {
    let schemas = Models::builtin();
    let found = match value {
        Value::Null | Value::Object(_) => None,
        Value::Bool(_) => Some("bool"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(_) => Some("array"),
    };
    if let Some(found) = found {
        let mut names = schemas.name(definition).rsplit('.');
        let kind = names.next().unwrap_or_default();
        let version = names.next().unwrap_or_default();
        return Err(format!(
            "json: cannot unmarshal {found} into Go value of type {version}.{kind}"
        ));
    }
    let mut errors = DecodeErrors::new(schemas);
    tree::coerce(value, schemas, definition, &mut errors);
    match errors.error {
        Some(reason) => Err(reason),
        None => Ok(errors.strict_errors),
    }
}

fn check_tree(
    mut value: Value,
    schemas: &Models,
    definition: Model,
    mut errors: DecodeErrors<'_>,
) -> Result<Decoded, Status> {
    tree::coerce(&mut value, schemas, definition, &mut errors);
    let context = ErrorContext {
        schemas,
        definition: Some(definition),
        body: &[],
    };
    context.finish(value, errors)
}

/// What error messages need to describe the body.
struct ErrorContext<'a> {
    schemas: &'a Models,
    definition: Option<Model>,
    body: &'a [u8],
}

impl ErrorContext<'_> {
    /// Returns the decoded value, or the recorded error if there is one.
    fn finish(&self, value: Value, errors: DecodeErrors<'_>) -> Result<Decoded, Status> {
        if let Some(reason) = errors.type_meta_error {
            return Err(self.unrecognized(&reason));
        }
        match errors.error {
            Some(reason) => Err(self.type_mismatch(&value, &reason)),
            None => Ok(Decoded {
                value,
                strict_errors: errors.strict_errors,
            }),
        }
    }

    /// Returns the error for a body whose kind cannot be determined.
    fn unrecognized(&self, reason: &str) -> Status {
        let (kind, _) = self.expected();
        let summary = summary(self.body);
        Status::bad_request(match kind {
            "" => format!("{reason} ({summary})"),
            _ => format!(
                "the object provided is unrecognized (must be of type {kind}): {reason} ({summary})"
            ),
        })
    }

    /// Returns the error for a body with a recognized kind but an invalid value.
    fn type_mismatch(&self, value: &Value, reason: &str) -> Status {
        let text = |name: &str| value[name].as_str().unwrap_or_default();
        let (expected_kind, expected_version) = self.expected();
        let kind = match text("kind") {
            "" => expected_kind,
            kind => kind,
        };
        let version = match text("apiVersion").rsplit('/').next() {
            None | Some("") => expected_version,
            Some(version) => version,
        };
        Status::bad_request(match expected_kind {
            "" => reason.to_owned(),
            _ => format!(
                "{kind} in version {version:?} cannot be handled as a {expected_kind}: {reason}"
            ),
        })
    }

    /// Returns the expected kind and version, which end a schema name such as `io.k8s.api.apps.v1.Deployment`.
    fn expected(&self) -> (&str, &str) {
        let name = self
            .definition
            .map_or("", |definition| self.schemas.name(definition));
        let mut parts = name.rsplit('.');
        (
            parts.next().unwrap_or_default(),
            parts.next().unwrap_or_default(),
        )
    }
}

/// Returns a prefix of the body for error messages.
fn summary(body: &[u8]) -> String {
    const MAX_BYTES: usize = 30;
    let prefix = &body[..body.len().min(MAX_BYTES)];
    let mut text = match body.first() {
        None => return "<empty>".to_owned(),
        Some(b'{') => String::from_utf8_lossy(prefix).into_owned(),
        Some(_) => prefix.iter().map(|byte| format!("{byte:02x}")).collect(),
    };
    if body.len() > MAX_BYTES {
        text.push_str(" ...");
    }
    text
}
