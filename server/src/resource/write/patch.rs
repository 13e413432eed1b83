//! Patches and applied objects, as clients send them.

use holdfast_machinery::apiextensions;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{About, Fault, FieldError, Status};
use holdfast_machinery::patch::{self, PatchType};
use holdfast_machinery::scheme::schema::Schemas;
use holdfast_machinery::serializer::decode::{Media, conform, decode, restore};

use crate::resource::request::{Request, mismatch};

/// Decodes the body of an apply.
pub(super) fn applied(request: &Request, warnings: &mut Vec<String>) -> Result<Value, Status> {
    let read = |media| decode(media, &request.body, Schemas::builtin(), None);
    // Most clients send JSON, which is read much faster than YAML.
    let decoded = read(Media::Json).or_else(|_| read(Media::Yaml));
    let mut decoded = decoded
        .map_err(|error| Status::bad_request(format!("error decoding patch: {}", error.message)))?;
    request
        .judge(decoded.faults, warnings)
        .map_err(|why| Status::bad_request(format!("error strict decoding patch: {why}")))?;
    apiextensions::settle_numbers(&mut decoded.value);
    Ok(decoded.value)
}

/// A patch, as it came in.
pub(crate) struct Patch {
    patch_type: PatchType,
    value: Value,
    /// What strict decoding finds in it.
    faults: Vec<String>,
}

impl Patch {
    /// Decodes a body.
    pub(super) fn read(patch_type: PatchType, body: &[u8]) -> Result<Self, Status> {
        let decoded = decode(Media::Json, body, Schemas::builtin(), None).map_err(|error| {
            // Leave out the beginning of the body: the client knows what it sent.
            let why = error.message.rsplit_once(" (").map_or("", |(why, _)| why);
            let why = why.rsplit("json parse error: ").next().unwrap_or(why);
            Status::bad_request(format!("error decoding patch: {why}"))
        })?;
        Ok(Self {
            patch_type,
            value: decoded.value,
            faults: decoded.faults,
        })
    }

    /// Whether it may look into `managedFields`. Other patches can only replace them.
    pub(super) fn needs_owners(&self) -> bool {
        let operations = self.value.as_array().into_iter().flatten();
        let mut paths = operations
            .flat_map(|one| [&one["path"], &one["from"]])
            .filter_map(Value::as_str);
        paths.any(|path| {
            matches!(path, "" | "/metadata") || path.starts_with("/metadata/managedFields")
        })
    }

    /// Applies the patch. Afterwards, the object must still have the same group, version and kind.
    pub(super) fn apply(
        &self,
        request: &Request,
        old: &Value,
        (group, version, kind): (&str, &str, &str),
        warnings: &mut Vec<String>,
    ) -> Result<Value, Status> {
        let schemas = Schemas::builtin();
        let definition = schemas.of_kind(group, version, kind);
        let mut new = patch::apply(self.patch_type, old, &self.value, schemas, definition)?;
        let refused = |shown: String, why: String| {
            let error = FieldError::new("patch", Fault::Invalid, why).of(shown);
            Status::invalid(About::default(), &[error])
        };
        let said = |name: &str| new.get(name).and_then(Value::as_str).unwrap_or_default();
        let old_text = |name: &str| old[name].as_str().unwrap_or_default();
        let or_old = |name| {
            Some(said(name))
                .filter(|said| !said.is_empty())
                .unwrap_or(old_text(name))
        };
        // As in upstream, a strategic patch cannot change the kind, so there is nothing to check.
        if self.patch_type != PatchType::Strategic
            && let Some(why) =
                mismatch(or_old("apiVersion"), or_old("kind"), (group, version, kind))
        {
            return Err(refused(new.to_string(), why));
        }
        if let Some(fields) = new.as_object_mut() {
            for name in ["apiVersion", "kind"] {
                fields.insert(name, old[name].clone());
            }
        }
        let Some(definition) = definition else {
            return self
                .conform(request, new, warnings)
                .map_err(|(new, why)| refused(new.to_string(), why));
        };
        // As in upstream, errors show a strategic patch itself, but the result of any other.
        let (result, checked) = if self.patch_type == PatchType::Strategic {
            (None, restore(new, schemas, definition))
        } else {
            (Some(new.clone()), conform(new, schemas, definition))
        };
        let shown = || match &result {
            Some(result) => result.to_string(),
            None => patch::shown(&self.value),
        };
        let decoded = checked.map_err(|error| {
            let (_, why) = error.message.split_once(": ").unwrap_or_default();
            refused(shown(), why.to_owned())
        })?;
        let faults = [self.faults.as_slice(), &decoded.faults].concat();
        request
            .judge(faults, warnings)
            .map_err(|why| refused(shown(), why))?;
        Ok(decoded.value)
    }

    /// Leaves out what a custom kind does not have. The error has the object, too.
    fn conform(
        &self,
        request: &Request,
        new: Value,
        warnings: &mut Vec<String>,
    ) -> Result<Value, (Value, String)> {
        let Some(custom) = &request.kind.custom else {
            return Ok(new);
        };
        let decoded = match apiextensions::conform(custom, new.clone()) {
            Ok(decoded) => decoded,
            Err(error) => return Err((new, error.message)),
        };
        let faults = [self.faults.as_slice(), &decoded.faults].concat();
        request.judge(faults, warnings).map_err(|why| (new, why))?;
        Ok(decoded.value)
    }
}
