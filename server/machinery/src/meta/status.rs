//! API errors: the `Status` object, its reasons, and field errors.

use crate::budget;
use crate::json::{Value, json};

/// The reason for a failure (`StatusReason`). It determines the HTTP status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// 400
    BadRequest,
    /// 401
    Unauthorized,
    /// 403
    Forbidden,
    /// 404
    NotFound,
    /// 405
    MethodNotAllowed,
    /// 406
    NotAcceptable,
    /// 409, on create
    AlreadyExists,
    /// 409
    Conflict,
    /// 410, the requested history was compacted
    Gone,
    /// 410, a continue token has expired
    Expired,
    /// 413
    RequestEntityTooLarge,
    /// 415
    UnsupportedMediaType,
    /// 422
    Invalid,
    /// 429
    TooManyRequests,
    /// 500
    InternalError,
    /// 500, with an empty reason
    Unknown,
    /// 503
    ServiceUnavailable,
    /// 504
    Timeout,
}

impl Reason {
    /// Returns the HTTP status code.
    #[must_use]
    pub fn code(self) -> u16 {
        match self {
            Self::BadRequest => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::NotAcceptable => 406,
            Self::AlreadyExists | Self::Conflict => 409,
            Self::Gone | Self::Expired => 410,
            Self::RequestEntityTooLarge => 413,
            Self::UnsupportedMediaType => 415,
            Self::Invalid => 422,
            Self::TooManyRequests => 429,
            Self::InternalError | Self::Unknown => 500,
            Self::ServiceUnavailable => 503,
            Self::Timeout => 504,
        }
    }

    /// Returns the value of `reason`; empty for [`Self::Unknown`].
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::BadRequest => "BadRequest",
            Self::Unauthorized => "Unauthorized",
            Self::Forbidden => "Forbidden",
            Self::NotFound => "NotFound",
            Self::MethodNotAllowed => "MethodNotAllowed",
            Self::NotAcceptable => "NotAcceptable",
            Self::AlreadyExists => "AlreadyExists",
            Self::Conflict => "Conflict",
            Self::Gone => "Gone",
            Self::Expired => "Expired",
            Self::RequestEntityTooLarge => "RequestEntityTooLarge",
            Self::UnsupportedMediaType => "UnsupportedMediaType",
            Self::Invalid => "Invalid",
            Self::TooManyRequests => "TooManyRequests",
            Self::InternalError => "InternalError",
            Self::Unknown => "",
            Self::ServiceUnavailable => "ServiceUnavailable",
            Self::Timeout => "Timeout",
        }
    }
}

/// The type of a field error, like upstream's `field.ErrorType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorType {
    /// The field is missing.
    Required,
    /// The value is invalid.
    Invalid,
    /// Another item has the same value.
    Duplicate,
    /// The value is not one of the supported values.
    NotSupported,
    /// The field must not be set or changed.
    Forbidden,
    /// The value is too long.
    TooLong,
    /// The list or map has too many items.
    TooMany,
    /// The field refers to something that does not exist.
    NotFound,
    /// The value has the wrong type.
    TypeInvalid,
}

impl ErrorType {
    /// Returns the `reason` used in `details.causes`.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::Required => "FieldValueRequired",
            Self::Invalid => "FieldValueInvalid",
            Self::Duplicate => "FieldValueDuplicate",
            Self::NotSupported => "FieldValueNotSupported",
            Self::Forbidden => "FieldValueForbidden",
            Self::TooLong => "FieldValueTooLong",
            Self::TooMany => "FieldValueTooMany",
            Self::NotFound => "FieldValueNotFound",
            Self::TypeInvalid => "FieldValueTypeInvalid",
        }
    }

    /// Returns the description used in error messages.
    fn description(self) -> &'static str {
        match self {
            Self::Required => "Required value",
            Self::Invalid | Self::TypeInvalid => "Invalid value",
            Self::Duplicate => "Duplicate value",
            Self::NotSupported => "Unsupported value",
            Self::Forbidden => "Forbidden",
            Self::TooLong => "Too long",
            Self::TooMany => "Too many",
            Self::NotFound => "Not found",
        }
    }
}

/// A validation error for one field, like upstream's `field.Error`.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldError {
    /// The field path, such as `spec.containers[0].name`.
    pub field: String,
    /// The type of the error.
    pub error_type: ErrorType,
    /// The offending value, if the message includes it.
    pub value: Option<Value>,
    /// An explanation of the error.
    pub detail: String,
}

impl FieldError {
    /// Estimates the size of the message.
    pub(crate) fn size(&self) -> usize {
        self.field.len() + self.detail.len() + self.value.as_ref().map_or(0, Value::estimated_size)
    }

    /// Creates an error without a value.
    pub fn new(field: impl Into<String>, error_type: ErrorType, detail: impl Into<String>) -> Self {
        let (field, detail) = (field.into(), detail.into());
        budget::charge_bytes(field.len() + detail.len());
        Self {
            field,
            error_type,
            value: None,
            detail,
        }
    }

    /// Sets the offending value.
    #[must_use]
    pub fn with_value(mut self, value: impl Into<Value>) -> Self {
        self.value = Some(value.into());
        self
    }

    /// Returns the message without the field path, like upstream's `ErrorBody`.
    #[must_use]
    pub fn body(&self) -> String {
        let mut text = self.error_type.description().to_owned();
        let shows_value = !matches!(
            self.error_type,
            ErrorType::Required | ErrorType::Forbidden | ErrorType::TooLong
        );
        if shows_value && let Some(value) = &self.value {
            text.push_str(": ");
            match value {
                Value::Object(_) | Value::Array(_) => text.push_str(&value.to_string()),
                Value::String(string) => text.push_str(&format!("{string:?}")),
                Value::Number(number) if number.is_f64() => {
                    text.push_str(&format_float(number.as_f64().unwrap_or_default()));
                }
                other => text.push_str(&other.to_string()),
            }
        }
        if !self.detail.is_empty() {
            text.push_str(": ");
            text.push_str(&self.detail);
        }
        text
    }
}

/// Escapes `<`, `>` and `&` in JSON, as Go's encoder does.
pub(crate) fn escape_html(json: &str) -> String {
    json.replace('<', "\\u003c")
        .replace('>', "\\u003e")
        .replace('&', "\\u0026")
}

/// Formats a float as Go's `%v` does, with an exponent for very large and very small numbers.
pub(crate) fn format_float(number: f64) -> String {
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or_default();
    if (-4..6).contains(&exponent) {
        return number.to_string();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{digits}e{sign}{:02}", exponent.abs())
}

/// The group, resource and name of the object that an error refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectRef {
    /// The API group; empty for the core group.
    pub group: String,
    /// The plural resource name, or the kind for [`Status::invalid`], as in upstream's `StatusDetails.Kind`.
    pub kind: String,
    /// The name of the object; empty if the error refers to the whole resource.
    pub name: String,
}

impl ObjectRef {
    /// Returns the group-qualified name, such as `deployments.apps` or `pods`.
    fn qualified(&self) -> String {
        if self.group.is_empty() {
            self.kind.clone()
        } else {
            format!("{}.{}", self.kind, self.group)
        }
    }
}

/// An API error, which is sent to the client as a `Status` object.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    /// The machine-readable reason.
    pub reason: Reason,
    /// The human-readable message.
    pub message: String,
    /// Additional data.
    pub details: Box<Details>,
}

/// Additional data of a [`Status`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Details {
    /// The object that the error refers to.
    pub object_ref: Option<ObjectRef>,
    /// The UID of that object, if relevant.
    pub uid: String,
    /// `details.causes`.
    pub causes: Vec<Cause>,
    /// The number of seconds after which the client should retry.
    pub retry_after: Option<u32>,
    /// A token that continues an expired list at the latest revision.
    pub continue_token: Option<String>,
    /// The status code and the reason that are sent instead of those of [`Status::reason`].
    pub replacement: Option<(u16, String)>,
}

/// An entry of `details.causes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cause {
    /// The machine-readable cause type.
    pub reason: String,
    /// The human-readable message.
    pub message: String,
    /// The field path, if any.
    pub field: String,
}

impl Status {
    /// Creates an error without details.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            details: Box::default(),
        }
    }

    /// Creates a 400 error.
    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(Reason::BadRequest, message)
    }

    /// Creates an `InternalError` with its cause.
    pub fn internal_error(cause: &str) -> Self {
        let message = format!("Internal error occurred: {cause}");
        Self::new(Reason::InternalError, message).with_cause("", cause, "")
    }

    /// Sets the status code and the reason that the client gets. The server still acts on [`Self::reason`], so that it
    /// does not mistake a webhook's 404 for a missing object.
    #[must_use]
    pub fn sent_as(mut self, code: u16, reason: &str) -> Self {
        self.details.replacement = Some((code, reason.to_owned()));
        self
    }

    /// Returns the HTTP status code and the name of the reason.
    #[must_use]
    pub fn code_and_reason(&self) -> (u16, &str) {
        match &self.details.replacement {
            Some((code, reason)) => (*code, reason),
            None => (self.reason.code(), self.reason.name()),
        }
    }

    /// Sets the object that the error refers to.
    #[must_use]
    pub fn object_ref(mut self, object_ref: ObjectRef) -> Self {
        self.details.object_ref = Some(object_ref);
        self
    }

    /// Creates a `NotFound` error.
    #[must_use]
    pub fn not_found(object_ref: ObjectRef) -> Self {
        let message = format!("{} {:?} not found", object_ref.qualified(), object_ref.name);
        Self::new(Reason::NotFound, message).object_ref(object_ref)
    }

    /// Creates an `AlreadyExists` error.
    #[must_use]
    pub fn already_exists(object_ref: ObjectRef) -> Self {
        let message = format!(
            "{} {:?} already exists",
            object_ref.qualified(),
            object_ref.name
        );
        Self::new(Reason::AlreadyExists, message).object_ref(object_ref)
    }

    /// Creates a `Conflict` error, for a concurrent modification or a failed precondition.
    #[must_use]
    pub fn conflict(object_ref: ObjectRef, detail: &str) -> Self {
        let message = format!(
            "Operation cannot be fulfilled on {} {:?}: {detail}",
            object_ref.qualified(),
            object_ref.name
        );
        Self::new(Reason::Conflict, message).object_ref(object_ref)
    }

    /// Creates a `Forbidden` error.
    #[must_use]
    pub fn forbidden(object_ref: ObjectRef, detail: &str) -> Self {
        let message = match (object_ref.qualified().as_str(), object_ref.name.as_str()) {
            ("", _) => format!("forbidden: {detail}"),
            (resource, "") => format!("{resource} is forbidden: {detail}"),
            (resource, name) => format!("{resource} {name:?} is forbidden: {detail}"),
        };
        Self::new(Reason::Forbidden, message).object_ref(object_ref)
    }

    /// Creates an `Invalid` error from field errors. `object_ref.kind` must be the kind, not the resource.
    #[must_use]
    pub fn invalid(object_ref: ObjectRef, errors: &[FieldError]) -> Self {
        let lines: Vec<String> = errors
            .iter()
            .map(|error| format!("{}: {}", error.field, error.body()))
            .collect();
        let text = match lines.len() {
            1 => lines[0].clone(),
            _ => format!("[{}]", lines.join(", ")),
        };
        let message = format!(
            "{} {:?} is invalid: {text}",
            object_ref.qualified(),
            object_ref.name
        );
        let cause = |error: &FieldError| Cause {
            reason: error.error_type.reason().to_owned(),
            message: error.body(),
            field: error.field.clone(),
        };
        let mut status = Self::new(Reason::Invalid, message).object_ref(object_ref);
        status.details.causes = errors.iter().map(cause).collect();
        status
    }

    /// Adds a cause.
    #[must_use]
    pub fn with_cause(mut self, reason: &str, message: impl Into<String>, field: &str) -> Self {
        self.details.causes.push(Cause {
            reason: reason.to_owned(),
            message: message.into(),
            field: field.to_owned(),
        });
        self
    }

    /// Sets `retryAfterSeconds`.
    #[must_use]
    pub fn with_retry_after(mut self, seconds: u32) -> Self {
        self.details.retry_after = Some(seconds);
        self
    }

    /// Returns the `Status` object.
    #[must_use]
    pub fn to_value(&self) -> Value {
        let mut details = json!({});
        if let Some(object_ref) = &self.details.object_ref {
            for (name, text) in [
                ("name", &object_ref.name),
                ("group", &object_ref.group),
                ("kind", &object_ref.kind),
            ] {
                if !text.is_empty() {
                    details[name] = json!(text);
                }
            }
        }
        if !self.details.uid.is_empty() {
            details["uid"] = json!(self.details.uid);
        }
        if !self.details.causes.is_empty() {
            let cause = |cause: &Cause| {
                let fields = [
                    ("reason", &cause.reason),
                    ("message", &cause.message),
                    ("field", &cause.field),
                ];
                let fields = fields.into_iter().filter(|(_, text)| !text.is_empty());
                fields
                    .map(|(name, text)| (name, text.as_str()))
                    .collect::<Value>()
            };
            details["causes"] = self.details.causes.iter().map(cause).collect();
        }
        if let Some(seconds) = self.details.retry_after {
            details["retryAfterSeconds"] = json!(seconds);
        }
        let mut metadata = json!({});
        if let Some(token) = &self.details.continue_token {
            metadata["continue"] = json!(token);
        }
        let (code, reason) = self.code_and_reason();
        let mut status = json!({
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": metadata,
            "status": "Failure",
            "message": self.message,
            "code": code,
        });
        if !reason.is_empty() {
            status["reason"] = json!(reason);
        }
        if details
            .as_object()
            .is_some_and(|details| !details.is_empty())
        {
            status["details"] = details;
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_match_upstream() {
        let object_ref = |kind: &str| ObjectRef {
            group: "apps".into(),
            kind: kind.into(),
            name: "web".into(),
        };
        let status = Status::not_found(object_ref("deployments"));
        assert_eq!(status.message, "deployments.apps \"web\" not found");
        let error =
            FieldError::new("spec.replicas", ErrorType::Invalid, "must be >= 0").with_value(-1);
        let status = Status::invalid(object_ref("Deployment"), &[error]);
        assert_eq!(
            status.message,
            "Deployment.apps \"web\" is invalid: spec.replicas: Invalid value: -1: must be >= 0"
        );
        assert_eq!(
            status.to_value()["details"]["causes"][0]["field"],
            "spec.replicas"
        );
        assert_eq!(status.to_value()["code"], 422);
    }
}
