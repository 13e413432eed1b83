//! Admission webhooks: their configuration, and the AdmissionReview protocol.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::decode_patched;
use super::expression::{Compiler, Evaluated, Expression, Inputs, Session};
use super::matching::Matcher;
use crate::json::{Value, json};
use crate::meta::status::{Cause, ObjectRef, Reason, Status};
use crate::patch::{self, PatchType};
use crate::scheme::api_resource::ApiResource;
use crate::scheme::schema::Models;

/// One webhook of a mutating or validating configuration.
pub struct Webhook {
    /// The name of the webhook.
    pub name: String,
    /// The name of its configuration.
    pub configuration: String,
    /// The requests that it receives.
    pub matcher: Matcher,
    /// The `clientConfig`.
    pub client_config: Value,
    /// The timeout of a call.
    pub timeout: Duration,
    /// Whether a request proceeds if the call fails.
    pub ignores_failure: bool,
    /// Whether it is called again if the object changes later.
    pub is_reinvocable: bool,
    /// Whether it may be called for a dry run.
    pub supports_dry_run: bool,
    is_mutating: bool,
    review_version: Option<&'static str>,
    /// `None` if there are no match conditions.
    conditions: Option<(Compiler, Vec<Expression>)>,
}

/// A valid response.
#[derive(Clone)]
pub struct Response {
    /// The error for the client, if the request is denied.
    pub denial: Option<Status>,
    /// The JSON patch; null if there is none.
    pub patch: Value,
    /// The warnings for the client.
    pub warnings: Vec<String>,
    /// The audit annotations, with the name of the webhook in their keys.
    pub audit_annotations: Vec<(String, String)>,
}

impl Webhook {
    /// Returns the webhooks of a stored configuration.
    pub fn parse_all(configuration: &Value, is_mutating: bool) -> Vec<Self> {
        let parse = |webhook: &Value| {
            let versions = webhook["admissionReviewVersions"].items().iter();
            let seconds = webhook["timeoutSeconds"].as_i64().unwrap_or(10);
            let conditions = &webhook["matchConditions"];
            Self {
                name: webhook["name"].text().to_owned(),
                configuration: configuration["metadata"]["name"].text().to_owned(),
                matcher: Matcher::for_webhook(webhook),
                client_config: webhook["clientConfig"].clone(),
                timeout: Duration::from_secs(seconds.clamp(1, 30).unsigned_abs()),
                ignores_failure: webhook["failurePolicy"] == "Ignore",
                is_reinvocable: webhook["reinvocationPolicy"] == "IfNeeded",
                supports_dry_run: matches!(webhook["sideEffects"].text(), "None" | "NoneOnDryRun"),
                is_mutating,
                review_version: versions.map(Value::text).find_map(|version| match version {
                    "v1" => Some(REVIEW_V1),
                    "v1beta1" => Some("admission.k8s.io/v1beta1"),
                    _ => None,
                }),
                conditions: (!conditions.items().is_empty()).then(|| {
                    let compiler = Compiler::for_webhook(true);
                    let conditions = compiler.conditions(conditions);
                    (compiler, conditions)
                }),
            }
        };
        configuration["webhooks"]
            .items()
            .iter()
            .map(parse)
            .collect()
    }

    /// Returns whether there are match conditions.
    pub fn has_conditions(&self) -> bool {
        self.conditions.is_some()
    }

    /// Evaluates the match conditions.
    pub fn matches_conditions(&self, inputs: Inputs<'_>, session: &Session) -> Evaluated<bool> {
        match &self.conditions {
            Some((compiler, conditions)) => compiler.matches(conditions, inputs, session),
            None => Ok(Ok(true)),
        }
    }

    /// Returns the AdmissionReview for an `AdmissionRequest`.
    pub fn review(&self, mut request: Value, uid: &str) -> Result<Value, String> {
        let version = self.review_version.ok_or(
            "could not create admission objects: webhook does not accept known AdmissionReview versions (v1, v1beta1)",
        )?;
        request["uid"] = uid.into();
        let mut review = json!({ "kind": "AdmissionReview", "apiVersion": version });
        review["request"] = request;
        Ok(review)
    }

    /// Checks the AdmissionReview that the webhook returned.
    pub fn parse_response(&self, review: &Value, uid: &str) -> Result<Response, String> {
        self.verify(review, uid)
            .map_err(|message| format!("received invalid webhook response: {message}"))?;
        let response = &review["response"];
        let is_allowed = response["allowed"] == true;
        let patch = match response["patch"].text() {
            encoded if is_allowed && self.is_mutating && !encoded.is_empty() => {
                decode_patch(encoded).map_err(|error| {
                    format!("received undecodable patch in webhook response: {error}")
                })?
            }
            _ => Value::Null,
        };
        let annotations = response["auditAnnotations"]
            .as_object()
            .into_iter()
            .flatten();
        let warnings = response["warnings"].items().iter();
        Ok(Response {
            denial: (!is_allowed).then(|| self.denial(&response["status"])),
            patch,
            warnings: warnings.map(|warning| warning.text().to_owned()).collect(),
            audit_annotations: annotations
                .map(|(key, value)| (format!("{}/{key}", self.name), value.text().to_owned()))
                .collect(),
        })
    }

    fn verify(&self, review: &Value, uid: &str) -> Result<(), String> {
        let response = &review["response"];
        let has_patch = !response["patch"].text().is_empty();
        let message = match (has_patch, response["patchType"].as_str()) {
            _ if !response.is_object() => "webhook response was absent",
            _ if !response["patch"].is_null() && !response["patch"].is_string() => {
                "response.patch is not a base64 string"
            }
            // As in upstream, nothing else is required of the old version.
            _ if self.review_version != Some(REVIEW_V1) => return Ok(()),
            _ if response["uid"] != uid => {
                let actual = response["uid"].text();
                return Err(format!("expected response.uid={uid:?}, got {actual:?}"));
            }
            _ if review["apiVersion"] != REVIEW_V1 || review["kind"] != "AdmissionReview" => {
                "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview"
            }
            (false, None) => return Ok(()),
            (true, _) if !self.is_mutating => "validating webhook may not return response.patch",
            _ if !self.is_mutating => "validating webhook may not return response.patchType",
            (true, None) => "webhook returned response.patch but not response.patchType",
            (false, Some(_)) => "webhook returned response.patchType but not response.patch",
            (true, Some("JSONPatch")) => return Ok(()),
            (true, Some(other)) => return Err(format!("unsupported patch type {other:?}")),
        };
        Err(message.to_owned())
    }

    /// Converts the `status` of a denial. The client gets its code, reason and details.
    fn denial(&self, status: &Value) -> Status {
        let prefix = format!("admission webhook {:?} denied the request", self.name);
        let message = match (status["message"].text(), status["reason"].text()) {
            ("", "") => format!("{prefix} without explanation"),
            ("", explanation) | (explanation, _) => format!("{prefix}: {explanation}"),
        };
        let code = status["code"]
            .as_i64()
            .and_then(|code| u16::try_from(code).ok());
        let code = code
            .filter(|code| (400..1000).contains(code))
            .unwrap_or(400);
        let mut error =
            Status::new(Reason::Forbidden, message).sent_as(code, status["reason"].text());
        let (details, text) = (&status["details"], |value: &Value| value.text().to_owned());
        error.details.object_ref = Some(ObjectRef {
            group: text(&details["group"]),
            kind: text(&details["kind"]),
            name: text(&details["name"]),
        });
        let cause = |cause: &Value| Cause {
            reason: text(&cause["reason"]),
            message: text(&cause["message"]),
            field: text(&cause["field"]),
        };
        error.details.causes = details["causes"].items().iter().map(cause).collect();
        let seconds = details["retryAfterSeconds"].as_i64();
        error.details.retry_after = seconds.and_then(|seconds| u32::try_from(seconds).ok());
        error
    }

    /// Applies the patch of a response. The result is not defaulted.
    pub fn apply_patch(
        &self,
        kind: &ApiResource,
        object: &Value,
        patch: &Value,
    ) -> Result<Value, Status> {
        if object.is_null() {
            return Err(Status::internal_error(&format!(
                "admission webhook {:?} attempted to modify the object, which is not supported for this operation",
                self.name
            )));
        }
        let patched = patch::apply(PatchType::Json, object, patch, Models::builtin(), None);
        let patched = patched.map_err(|_| "an operation does not apply to the object".to_owned());
        patched
            .and_then(|patched| decode_patched(kind, patched))
            .map(|decoded| decoded.value)
            .map_err(|message| {
                let name = &self.name;
                Status::internal_error(&format!(
                    "admission webhook {name:?} returned an invalid patch: {message}"
                ))
            })
    }
}

const REVIEW_V1: &str = "admission.k8s.io/v1";

/// Returns null for a patch without operations.
fn decode_patch(encoded: &str) -> Result<Value, String> {
    let json = STANDARD
        .decode(encoded)
        .map_err(|error| error.to_string())?;
    match serde_json::from_slice(&json).map_err(|error| error.to_string())? {
        Value::Null => Ok(Value::Null),
        Value::Array(operations) if operations.is_empty() => Ok(Value::Null),
        Value::Array(operations) if operations.iter().all(Value::is_object) => {
            Ok(operations.into())
        }
        _ => Err("it is not a list of operations".to_owned()),
    }
}
