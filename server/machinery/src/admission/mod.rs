//! The logic of admission control. These functions are pure: the caller fetches the objects that they need, calls
//! webhooks, and asks the authorizer.
//!
//! - Built-in plugins: [`limitranger`], [`noderestriction`], [`podresize`], [`podsecurity`], [`resourcequota`].
//! - Webhooks and policies: [`matching`] selects the requests, [`expression`] evaluates CEL, [`webhook`] has the
//!   AdmissionReview protocol, and [`policy`] the policies and their bindings.

mod attributes;
pub mod expression;
pub mod limitranger;
pub mod matching;
pub mod noderestriction;
pub mod podresize;
pub mod podsecurity;
pub mod policy;
pub mod resourcequota;
pub mod webhook;

pub use self::attributes::{Attributes, Operation};
use crate::json::Value;
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::api_resource::ApiResource;
use crate::scheme::schema::Models;
use crate::serializer::decode::{Decoded, decode_value};

/// The API group of webhook configurations, policies and bindings.
pub const GROUP: &str = "admissionregistration.k8s.io";

/// Compiles the expressions of a webhook configuration or a policy that is being written, and returns the errors.
pub(crate) fn compile_errors(kind: &str, object: &Value, is_update: bool) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut report = |path: String, source: &str, message: &str| {
        // Validation reports missing expressions.
        if !source.trim().is_empty() {
            errors.push(FieldError::new(path, ErrorType::Invalid, message).with_value(source));
        }
    };
    for (index, webhook) in object["webhooks"].items().iter().enumerate() {
        let compiler = expression::Compiler::for_webhook(is_update);
        for condition in compiler.conditions(&webhook["matchConditions"]) {
            if let Err(message) = &condition.program {
                let path = format!("webhooks[{index}].{}", condition.path);
                report(path, &condition.source, message);
            }
        }
    }
    if kind.ends_with("AdmissionPolicy") {
        policy::Policy::compile(object, is_update).report_errors(&object["spec"], &mut report);
    }
    errors
}

/// Decodes an object that a webhook or a policy has patched. Unknown fields are dropped, and reported as strict errors.
fn decode_patched(kind: &ApiResource, patched: Value) -> Result<Decoded, String> {
    if patched["apiVersion"] != kind.api_version() || patched["kind"] != kind.kind {
        return Err("apiVersion and kind cannot be changed".to_owned());
    }
    let decoded = match (&kind.custom, kind.schema) {
        (Some(crd), _) => crate::apiextensions::coerce(crd, patched),
        (None, Some(model)) => decode_value(patched, Models::builtin(), model),
        (None, None) => Ok(Decoded {
            value: patched,
            strict_errors: Vec::new(),
        }),
    };
    decoded.map_err(|error| error.message)
}
