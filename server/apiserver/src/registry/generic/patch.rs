//! Decodes and applies patches, and decodes apply configurations.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Status};
use holdfast_machinery::patch::PatchType;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode, decode_value, from_unstructured};
use holdfast_machinery::{apiextensions, patch};

use crate::error::REDACTED;
use crate::request::{Request, type_mismatch};

/// Decodes the body of a server-side apply.
pub(crate) fn decode_apply_body(
    request: &Request,
    warnings: &mut Vec<String>,
) -> Result<Value, Status> {
    let decode_as = |media_type| decode(media_type, &request.body, Models::builtin(), None);
    // Most clients send JSON, which parses much faster than YAML.
    let decoded = decode_as(MediaType::Json).or_else(|_| decode_as(MediaType::Yaml));
    let mut decoded = decoded
        .map_err(|error| Status::bad_request(format!("error decoding patch: {}", error.message)))?;
    request
        .handle_strict_errors(decoded.strict_errors, warnings)
        .map_err(|message| {
            Status::bad_request(format!("error strict decoding patch: {message}"))
        })?;
    apiextensions::normalize_numbers(&mut decoded.value);
    Ok(decoded.value)
}

/// A decoded patch.
pub(crate) struct Patch {
    patch_type: PatchType,
    value: Value,
    /// Its strict decoding errors.
    strict_errors: Vec<String>,
}

impl Patch {
    /// Decodes a body.
    pub(crate) fn decode(patch_type: PatchType, body: &[u8]) -> Result<Self, Status> {
        let decoded = decode(MediaType::Json, body, Models::builtin(), None).map_err(|error| {
            // Omit the quoted start of the body: the client knows what it sent.
            let message = error
                .message
                .rsplit_once(" (")
                .map_or("", |(message, _)| message);
            let message = message
                .rsplit("json parse error: ")
                .next()
                .unwrap_or(message);
            Status::bad_request(format!("error decoding patch: {message}"))
        })?;
        Ok(Self {
            patch_type,
            value: decoded.value,
            strict_errors: decoded.strict_errors,
        })
    }

    /// Returns whether the patch may read `managedFields`. Other patches can only replace them.
    pub(crate) fn needs_managed_fields(&self) -> bool {
        let operations = self.value.as_array().into_iter().flatten();
        let mut paths = operations
            .flat_map(|item| [&item["path"], &item["from"]])
            .filter_map(Value::as_str);
        paths.any(|path| {
            matches!(path, "" | "/metadata") || path.starts_with("/metadata/managedFields")
        })
    }

    /// Applies the patch. Afterwards, the object must still have the same group, version and kind. Errors do not quote
    /// a confidential object, because clients log them.
    pub(crate) fn apply(
        &self,
        request: &Request,
        old: &Value,
        (group, version, kind): (&str, &str, &str),
        is_confidential: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Value, Status> {
        let models = Models::builtin();
        let model = models.by_gvk(group, version, kind);
        let mut new = patch::apply(self.patch_type, old, &self.value, models, model)?;
        let invalid_patch = |quoted: String, message: String| {
            let quoted = if is_confidential { REDACTED } else { &quoted };
            let error = FieldError::new("patch", ErrorType::Invalid, message).with_value(quoted);
            Status::invalid(ObjectRef::default(), &[error])
        };
        let new_field = |name: &str| new.get(name).and_then(Value::as_str).unwrap_or_default();
        let old_field = |name: &str| old[name].as_str().unwrap_or_default();
        let or_old = |name| {
            Some(new_field(name))
                .filter(|sent| !sent.is_empty())
                .unwrap_or(old_field(name))
        };
        // As in upstream, a strategic patch cannot change the kind, so there is nothing to check.
        if self.patch_type != PatchType::Strategic
            && let Some(message) =
                type_mismatch(or_old("apiVersion"), or_old("kind"), (group, version, kind))
        {
            return Err(invalid_patch(new.to_string(), message));
        }
        if let Some(fields) = new.as_object_mut() {
            for name in ["apiVersion", "kind"] {
                fields.insert(name, old[name].clone());
            }
        }
        let Some(model) = model else {
            return self
                .coerce(request, new, warnings)
                .map_err(|(new, message)| invalid_patch(new.to_string(), message));
        };
        // As in upstream, errors quote a strategic merge patch itself, but the result of any other patch.
        let (result, checked) = if self.patch_type == PatchType::Strategic {
            (None, from_unstructured(new, models, model))
        } else {
            (Some(new.clone()), decode_value(new, models, model))
        };
        let quoted = || match &result {
            Some(result) => result.to_string(),
            None => patch::go_string(&self.value),
        };
        let decoded = checked.map_err(|error| {
            let (_, message) = error.message.split_once(": ").unwrap_or_default();
            invalid_patch(quoted(), message.to_owned())
        })?;
        let strict_errors = [self.strict_errors.as_slice(), &decoded.strict_errors].concat();
        request
            .handle_strict_errors(strict_errors, warnings)
            .map_err(|message| invalid_patch(quoted(), message))?;
        Ok(decoded.value)
    }

    /// Prunes the unknown fields of a custom resource. The error includes the object.
    fn coerce(
        &self,
        request: &Request,
        new: Value,
        warnings: &mut Vec<String>,
    ) -> Result<Value, (Value, String)> {
        let Some(crd_info) = &request.resource.custom else {
            return Ok(new);
        };
        let decoded = match apiextensions::coerce(crd_info, new.clone()) {
            Ok(decoded) => decoded,
            Err(error) => return Err((new, error.message)),
        };
        let strict_errors = [self.strict_errors.as_slice(), &decoded.strict_errors].concat();
        request
            .handle_strict_errors(strict_errors, warnings)
            .map_err(|message| (new, message))?;
        Ok(decoded.value)
    }
}
