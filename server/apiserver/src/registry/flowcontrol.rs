//! FlowSchemas and PriorityLevelConfigurations. Those named `exempt` and `catch-all` have a fixed spec.

use holdfast_machinery::budget::Lazy;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{ErrorType, FieldError, Status};

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::Txn;

/// The built-in objects of both kinds.
pub(crate) static BUILTIN: Lazy<Vec<Value>> = Lazy::new(|| {
    serde_saphyr::from_str(include_str!("flowcontrol.yaml"))
        .expect("the embedded flowcontrol.yaml is valid")
});

pub(crate) struct FlowControlStrategy;

impl Strategy for FlowControlStrategy {
    fn prepare_for_create(
        &self,
        _registry: &Registry,
        request: &Request,
        object: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        validate_mandatory(request, object)
    }

    fn begin_update(
        &self,
        _registry: &Registry,
        request: &Request,
        _old: &Value,
        new: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        validate_mandatory(request, new)
    }
}

fn validate_mandatory(request: &Request, object: &Value) -> Result<(), Status> {
    let (resource, name) = (&request.resource, meta::field(object, "name"));
    let mandatory = BUILTIN.iter().find(|builtin| {
        matches!(name, "exempt" | "catch-all")
            && builtin["kind"] == resource.kind
            && meta::field(builtin, "name") == name
    });
    let Some(mut expected) = mandatory.map(|builtin| builtin["spec"].clone()) else {
        return Ok(());
    };
    let mut exception = "";
    if let Some(exempt) = expected.get_mut("exempt") {
        *exempt = object["spec"]["exempt"].clone();
        exception = " except the 'spec.exempt' field";
    }
    if expected == object["spec"] {
        return Ok(());
    }
    let detail = format!("spec of '{name}'{exception} must equal the fixed value");
    let error = FieldError::new("spec", ErrorType::Invalid, detail);
    Err(meta::invalid(
        resource,
        name,
        &[error.with_value(object["spec"].clone())],
    ))
}
