//! The CEL environment of policies and of match conditions.

use std::sync::Arc;

use bumpalo::Bump;

use crate::budget::Lazy;
use crate::cel::{
    AUTHORIZER, AuthorizationCheck, AuthorizationDecision, Budget, Composition, DeclType,
    EvalError, Evaluator, Program, RESOURCE_CHECK, Type,
};
use crate::json::{Value, json};

/// The cost budget of all match conditions of a webhook or a policy.
const MATCH_CONDITIONS_BUDGET: u64 = 2_500_000;

/// The work of an evaluation that is short enough for a thread that serves connections: about two milliseconds.
const SHORT_WORK: u64 = 200_000;

const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// The values of the variables that expressions can use. Each is null if it does not apply.
#[derive(Clone, Copy)]
#[allow(missing_docs, reason = "the names are those of the variables")]
pub struct Inputs<'a> {
    pub object: &'a Value,
    pub old_object: &'a Value,
    pub request: &'a Value,
    pub namespace_object: &'a Value,
    pub params: &'a Value,
}

/// What the caller provides to an evaluation besides its inputs.
#[derive(Clone, Default)]
pub struct Session {
    /// The decisions for earlier [`Interrupt::NeedsAuthorization`].
    pub decisions: Vec<(AuthorizationCheck, AuthorizationDecision)>,
    /// Whether the evaluation may take up to the whole budget, which is about half a second.
    pub may_run_long: bool,
}

/// Why an evaluation must be repeated with another [`Session`].
#[derive(Debug)]
pub enum Interrupt {
    /// An expression asks the authorizer.
    NeedsAuthorization(Box<AuthorizationCheck>),
    /// The evaluation has exceeded its limit on work, which [`Session::may_run_long`] raises. No failure policy applies to
    /// this: the limit is Holdfast's own, and a client must not be able to skip a policy that upstream would evaluate.
    RunsLong,
}

/// The result of an expression, or the message of its error, to which the failure policy applies.
pub type Evaluated<T> = Result<Result<T, String>, Interrupt>;

/// A compiled expression. One that does not compile fails when it is evaluated.
pub(super) struct Expression {
    /// The field that holds it, relative to the webhook or to the spec.
    pub(super) path: String,
    pub(super) source: String,
    pub(super) program: Result<Program, String>,
}

/// What an expression is for.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    MatchCondition,
    Validation,
    Message,
    AuditAnnotation,
    ApplyConfiguration,
    JsonPatch,
}

/// Compiles the expressions of one webhook or policy.
pub(super) struct Compiler(pub(super) Composition);

impl Compiler {
    pub(super) fn for_webhook(is_stored: bool) -> Self {
        Self::new(&DeclType::any(), None, &Value::Null, is_stored)
    }

    /// `object` and `params` are the types of those inputs, and `variables` is the list in a policy.
    pub(super) fn new(
        object: &Arc<DeclType>,
        params: Option<Arc<DeclType>>,
        variables: &Value,
        is_stored: bool,
    ) -> Self {
        let [request, namespace, empty] = TYPES.clone();
        let inputs = [
            ("object", object.clone()),
            ("oldObject", object.clone()),
            ("request", request),
            ("namespaceObject", namespace),
            (
                params.as_ref().map_or("", |_| "params"),
                params.unwrap_or_else(DeclType::any),
            ),
            ("authorizer", DeclType::opaque(AUTHORIZER)),
            (
                "authorizer.requestResource",
                DeclType::opaque(RESOURCE_CHECK),
            ),
            // With this, an unknown variable is reported as an undefined field.
            (
                if variables.items().is_empty() {
                    ""
                } else {
                    "variables"
                },
                empty,
            ),
        ];
        let inputs = inputs.map(|(name, decl_type)| (name.to_owned(), decl_type));
        let variables = variables.items().iter();
        let variables: Vec<_> = variables
            .map(|variable| (variable["name"].text(), variable["expression"].text()))
            .collect();
        Self(Composition::new(inputs.into(), &variables, is_stored))
    }

    pub(super) fn compile(&self, path: String, source: &Value, purpose: Purpose) -> Expression {
        let (types, hidden): (_, &[_]) = match purpose {
            Purpose::MatchCondition => (vec![Type::BOOL], &["variables"]),
            Purpose::Validation => (vec![Type::BOOL], &[]),
            Purpose::Message => (vec![Type::STRING], &["authorizer"]),
            Purpose::AuditAnnotation => (vec![Type::STRING, Type::NULL], &[]),
            Purpose::ApplyConfiguration => (vec![Type::OBJECT], &[]),
            Purpose::JsonPatch => (vec![Type::list(Type::JSON_PATCH)], &[]),
        };
        let has_patch_types = matches!(purpose, Purpose::ApplyConfiguration | Purpose::JsonPatch);
        let program = self.0.compile(source.text(), has_patch_types, hidden);
        let program = program.and_then(|program| match (&types[..], &program.output_type) {
            (_, actual) if types.contains(actual) => Ok(program),
            ([expected], actual) => Err(format!("must evaluate to {expected} but got {actual}")),
            (_, actual) => Err(format!(
                "must evaluate to one of [string null_type] but got {actual}"
            )),
        });
        Expression {
            path,
            source: source.text().to_owned(),
            program,
        }
    }

    pub(super) fn conditions(&self, conditions: &Value) -> Vec<Expression> {
        let compile = |(index, condition): (usize, &Value)| {
            let path = format!("matchConditions[{index}].expression");
            self.compile(path, &condition["expression"], Purpose::MatchCondition)
        };
        conditions.items().iter().enumerate().map(compile).collect()
    }

    /// Starts an evaluation. `arena` holds the values that it computes.
    pub(super) fn start<'a>(
        &'a self,
        arena: &'a Bump,
        inputs: Inputs<'a>,
        session: &'a Session,
    ) -> Evaluation<'a> {
        let values = [
            inputs.object,
            inputs.old_object,
            inputs.request,
            inputs.namespace_object,
            inputs.params,
            inputs.request,
            inputs.request,
            &Value::Null,
        ];
        let budget = Budget::default();
        let work = if session.may_run_long {
            budget.work
        } else {
            SHORT_WORK
        };
        Evaluation {
            evaluator: self.0.evaluator(arena, &values, &session.decisions, work),
            budget: budget.cost,
            is_out_of_budget: false,
        }
    }

    /// Returns whether all conditions are true. A false one takes precedence over errors in the others.
    pub(super) fn matches(
        &self,
        conditions: &[Expression],
        inputs: Inputs<'_>,
        session: &Session,
    ) -> Evaluated<bool> {
        let arena = Bump::new();
        let inputs = Inputs {
            namespace_object: &Value::Null,
            ..inputs
        };
        let mut evaluation = self.start(&arena, inputs, session);
        evaluation.budget = MATCH_CONDITIONS_BUDGET;
        let mut errors = Vec::new();
        for condition in conditions {
            match evaluation.eval(condition)? {
                Ok(result) if result == false => return Ok(Ok(false)),
                Ok(_) => {}
                Err(message) if evaluation.is_out_of_budget => return Ok(Err(message)),
                Err(message) => errors.push(message),
            }
        }
        Ok(match &errors[..] {
            [] => Ok(true),
            [error] => Err(error.clone()),
            _ => Err(format!("[{}]", errors.join(", "))),
        })
    }
}

/// Evaluates expressions with the same inputs and one budget.
pub(super) struct Evaluation<'a> {
    evaluator: Evaluator<'a>,
    budget: u64,
    /// If set, no further expression can be evaluated.
    pub(super) is_out_of_budget: bool,
}

impl<'a> Evaluation<'a> {
    pub(super) fn eval(&mut self, expression: &'a Expression) -> Evaluated<Value> {
        let program = match &expression.program {
            Ok(program) => program,
            Err(message) => return Ok(Err(format!("compilation error: {message}"))),
        };
        match self.evaluator.eval(program, &mut self.budget) {
            Ok(value) => Ok(Ok(value)),
            Err(EvalError::NeedsAuthorization(check)) => Err(Interrupt::NeedsAuthorization(check)),
            Err(_) if self.evaluator.remaining_work() == 0 => Err(Interrupt::RunsLong),
            Err(EvalError::OutOfBudget) => {
                self.is_out_of_budget = true;
                Ok(Err(OUT_OF_BUDGET.to_owned()))
            }
            Err(error) => Ok(Err(format!(
                "expression '{}' resulted in error: {error}",
                expression.source
            ))),
        }
    }
}

/// The types of `request`, of `namespaceObject`, and of an object without fields.
static TYPES: Lazy<[Arc<DeclType>; 3]> = Lazy::new(|| {
    let object = |properties: Value| json!({ "type": "object", "properties": properties });
    let list = |items: &Value| json!({ "type": "array", "items": items });
    let map = |values: &Value| json!({ "type": "object", "additionalProperties": values });
    let (string, integer) = (json!({ "type": "string" }), json!({ "type": "integer" }));
    let time = json!({ "type": "string", "format": "date-time" });
    let kind = object(json!({ "group": string, "version": string, "kind": string }));
    let resource = object(json!({ "group": string, "version": string, "resource": string }));
    let request = json!({
        "kind": kind, "resource": resource, "subResource": string,
        "requestKind": kind, "requestResource": resource, "requestSubResource": string,
        "name": string, "namespace": string, "operation": string,
        "userInfo": object(json!({ "username": string, "uid": string, "groups": list(&string), "extra": map(&list(&string)) })),
        "dryRun": { "type": "boolean" },
        "options": { "x-kubernetes-int-or-string": true },
    });
    let metadata = json!({
        "name": string, "generateName": string, "namespace": string, "UID": string, "resourceVersion": string,
        "labels": map(&string), "annotations": map(&string), "finalizers": list(&string), "generation": integer,
        "creationTimestamp": time, "deletionTimestamp": time, "deletionGracePeriodSeconds": integer,
    });
    let condition = json!({ "type": string, "status": string, "reason": string, "message": string, "lastTransitionTime": time });
    let namespace = json!({
        "metadata": object(metadata),
        "spec": object(json!({ "finalizers": list(&string) })),
        "status": object(json!({ "phase": string, "conditions": list(&object(condition)) })),
    });
    [request, namespace, json!({})].map(|properties| {
        DeclType::from_schema(&object(properties), false).expect("the schema has a type")
    })
});
