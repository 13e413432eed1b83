//! The Kubernetes authorization library, as in `authorizer.group('').resource('pods').check('get').allowed()`.
//!
//! Evaluation is pure, so it cannot ask an authorizer. A check without a known decision interrupts the evaluation. The
//! caller then gets the decision, and evaluates again.

use super::CostModel::{Authorize, Scan, Unit};
use super::Val::{Authorizer, Bool, Decision, Str};
use super::{EvalError, EvalResult, Function, Meter};
use crate::json::Value;

pub(crate) const AUTHORIZER: &str = "kubernetes.authorization.Authorizer";
pub(crate) const RESOURCE_CHECK: &str = "kubernetes.authorization.ResourceCheck";

/// A permission that an expression asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of `auth::Attributes`")]
pub struct AuthorizationCheck<S = String> {
    /// The namespace and name of the service account to check, instead of the user of the request.
    pub service_account: Option<(S, S)>,
    pub verb: S,
    pub path: Option<S>,
    pub group: S,
    pub resource: S,
    pub subresource: S,
    pub namespace: S,
    pub name: S,
    pub field_selector: S,
}

/// The result of an [`AuthorizationCheck`].
#[derive(Clone, Debug, Default)]
pub struct AuthorizationDecision {
    /// Whether the request is allowed.
    pub is_allowed: bool,
    /// The authorizer's explanation.
    pub reason: String,
    /// Why an authorizer failed.
    pub error: Option<String>,
}

/// A check that an expression is building.
pub(in crate::cel) type Check<'a> = AuthorizationCheck<&'a str>;

/// Declares a method that sets one field of a check.
macro_rules! setter {
    ($name:literal, $signature:literal, $cost_model:expr, $field:ident) => {
        function!($name, $signature, $cost_model, |meter| [Authorizer(check), Str($field)] => meter.alloc(Check { $field, ..*check }).map(Authorizer))
    };
}

pub(super) static ALL: &[Function] = &[
    function!("path", ".(authorizer,string)pathcheck", Unit, |meter|
        [_, Str(path)] if path.trim().is_empty() => Err("path must not be empty".into()),
        [Authorizer(check), Str(path)] => meter.alloc(Check { path: Some(path), ..*check }).map(Authorizer)),
    function!("serviceAccount", ".(authorizer,string,string)authorizer", Unit, |meter|
        [Authorizer(check), Str(namespace), Str(name)] => meter.alloc(Check { service_account: Some((namespace, name)), ..*check }).map(Authorizer)),
    function!("resource", ".(groupcheck,string)resourcecheck", Unit, |meter|
        [_, Str(resource)] if resource.trim().is_empty() => Err("resource must not be empty".into()),
        [Authorizer(check), Str(resource)] => meter.alloc(Check { resource, ..*check }).map(Authorizer)),
    setter!("group", ".(authorizer,string)groupcheck", Unit, group),
    setter!(
        "subresource",
        ".(resourcecheck,string)resourcecheck",
        Unit,
        subresource
    ),
    setter!(
        "namespace",
        ".(resourcecheck,string)resourcecheck",
        Unit,
        namespace
    ),
    setter!("name", ".(resourcecheck,string)resourcecheck", Unit, name),
    setter!(
        "fieldSelector",
        ".(resourcecheck,string)resourcecheck",
        Scan(1),
        field_selector
    ),
    // No authorizer is given label selectors. They can only narrow a request, so the check is stricter without them.
    function!("labelSelector", ".(resourcecheck,string)resourcecheck", Scan(1), |_| [check @ Authorizer(_), Str(_)] => Ok(check)),
    function!("check", "pathcheck resourcecheck: .($,string)decision", Authorize, |meter| [Authorizer(check), Str(verb)] => decide(meter, Check { verb, ..*check })),
    function!("allowed", ".(decision)bool", Unit, |_| [Decision(decision)] => Ok(Bool(decision.is_allowed))),
    function!("reason", ".(decision)string", Unit, |_| [Decision(decision)] => Ok(Str(&decision.reason))),
    function!("errored", ".(decision)bool", Unit, |_| [Decision(decision)] => Ok(Bool(decision.error.is_some()))),
    function!("error", ".(decision)string", Unit, |_| [Decision(decision)] => Ok(Str(decision.error.as_deref().unwrap_or_default()))),
];

/// Returns the check for the resource of an `AdmissionRequest`.
pub(in crate::cel) fn request_resource(request: &Value) -> Check<'_> {
    fn text(value: &Value) -> &str {
        value.as_str().unwrap_or_default()
    }
    Check {
        group: text(&request["requestResource"]["group"]),
        resource: text(&request["requestResource"]["resource"]),
        subresource: text(&request["requestSubResource"]),
        namespace: text(&request["namespace"]),
        name: text(&request["name"]),
        ..Check::default()
    }
}

fn decide<'a>(meter: &Meter<'a>, check: Check<'_>) -> EvalResult<'a> {
    let check = AuthorizationCheck {
        service_account: check
            .service_account
            .map(|(namespace, name)| (namespace.to_owned(), name.to_owned())),
        verb: check.verb.to_owned(),
        path: check.path.map(str::to_owned),
        group: check.group.to_owned(),
        resource: check.resource.to_owned(),
        subresource: check.subresource.to_owned(),
        namespace: check.namespace.to_owned(),
        name: check.name.to_owned(),
        field_selector: check.field_selector.to_owned(),
    };
    match meter.decisions.iter().find(|(known, _)| *known == check) {
        Some((_, decision)) => Ok(Decision(decision)),
        None => Err(EvalError::NeedsAuthorization(Box::new(check))),
    }
}
