//! Validating and mutating admission policies, and their bindings.

use std::collections::BTreeMap;
use std::sync::Arc;

use bumpalo::Bump;

use super::decode_patched;
use super::expression::{Compiler, Evaluated, Expression, Inputs, Interrupt, Purpose, Session};
use super::matching::Matcher;
use crate::cel::DeclType;
use crate::json::{Value, json};
use crate::scheme::api_resource::{ApiResource, Scheme};
use crate::scheme::schema::Models;
use crate::selector::labels::LabelSelector;
use crate::{fieldmanager, patch};

/// A longer result of a `messageExpression` is not used.
const MAX_MESSAGE_BYTES: usize = 5 * 1024;

/// The value of an audit annotation is truncated to this length.
const MAX_ANNOTATION_BYTES: usize = 10 * 1024;

/// The maximum number of kinds against which a policy is type-checked.
const MAX_CHECKED_KINDS: usize = 10;

/// A ValidatingAdmissionPolicy or a MutatingAdmissionPolicy.
pub struct Policy {
    /// The name.
    pub name: String,
    /// The requests that it applies to.
    pub matcher: Matcher,
    /// The `paramKind`; null if there is none.
    pub param_kind: Value,
    /// Whether a request proceeds if the policy cannot be evaluated.
    pub ignores_failure: bool,
    /// Whether its mutations run again if the object changes later.
    pub is_reinvocable: bool,
    /// Whether an expression may read `managedFields`, which the caller otherwise need not decode.
    pub reads_managed_fields: bool,
    compiler: Compiler,
    conditions: Vec<Expression>,
    validations: Vec<Validation>,
    audit_annotations: Vec<(String, Expression)>,
    mutations: Vec<(Purpose, Expression)>,
}

struct Validation {
    expression: Expression,
    message_expression: Option<Expression>,
    message: String,
    reason: String,
}

/// The result of a validating policy.
#[derive(Default)]
pub struct Verdict {
    /// The failed validations. The actions of the binding apply to them.
    pub failures: Vec<Failure>,
    /// The key and value of each audit annotation, or an error that denies the request.
    pub audit_annotations: Vec<Result<(String, String), String>>,
}

/// A validation that is false, or that cannot be evaluated.
#[derive(Clone)]
pub struct Failure {
    /// The index of the validation.
    pub index: usize,
    /// The message for the client.
    pub message: String,
    /// The reason for the client.
    pub reason: String,
}

impl Failure {
    /// Creates the failure for an error.
    pub fn from_error(index: usize, message: String) -> Self {
        Self {
            index,
            message,
            reason: "Invalid".to_owned(),
        }
    }

    /// Returns the HTTP status code.
    pub fn code(&self) -> u16 {
        match self.reason.as_str() {
            "Unauthorized" => 401,
            "Forbidden" => 403,
            "RequestEntityTooLarge" => 413,
            _ => 422,
        }
    }
}

impl Policy {
    /// Compiles a policy. See [`crate::cel::Program::compile`] for `is_stored`.
    pub fn compile(policy: &Value, is_stored: bool) -> Self {
        let spec = &policy["spec"];
        let params = spec["paramKind"].is_object().then(DeclType::any);
        let compiler = Compiler::new(&DeclType::any(), params, &spec["variables"], is_stored);
        let list = |name: &str| spec[name].items().iter().enumerate();
        let validations = list("validations").map(|(index, validation)| {
            let compile = |field: &str, purpose| {
                compiler.compile(
                    format!("validations[{index}].{field}"),
                    &validation[field],
                    purpose,
                )
            };
            Validation {
                expression: compile("expression", Purpose::Validation),
                message_expression: (!validation["messageExpression"].text().is_empty())
                    .then(|| compile("messageExpression", Purpose::Message)),
                message: validation["message"].text().trim().to_owned(),
                reason: validation["reason"]
                    .as_str()
                    .unwrap_or("Invalid")
                    .to_owned(),
            }
        });
        let audit_annotations = list("auditAnnotations").map(|(index, annotation)| {
            let path = format!("auditAnnotations[{index}].valueExpression");
            let value = compiler.compile(
                path,
                &annotation["valueExpression"],
                Purpose::AuditAnnotation,
            );
            (annotation["key"].text().to_owned(), value)
        });
        let mutations = list("mutations").map(|(index, mutation)| {
            let (field, purpose) = match mutation["patchType"].text() {
                "JSONPatch" => ("jsonPatch", Purpose::JsonPatch),
                _ => ("applyConfiguration", Purpose::ApplyConfiguration),
            };
            let path = format!("mutations[{index}].{field}.expression");
            (
                purpose,
                compiler.compile(path, &mutation[field]["expression"], purpose),
            )
        });
        Self {
            name: policy["metadata"]["name"].text().to_owned(),
            matcher: Matcher::for_match_resources(&spec["matchConstraints"]),
            param_kind: spec["paramKind"].clone(),
            ignores_failure: spec["failurePolicy"] == "Ignore",
            is_reinvocable: spec["reinvocationPolicy"] == "IfNeeded",
            reads_managed_fields: spec.to_string().contains("managedFields"),
            conditions: compiler.conditions(&spec["matchConditions"]),
            validations: validations.collect(),
            audit_annotations: audit_annotations.collect(),
            mutations: mutations.collect(),
            compiler,
        }
    }

    /// Reports the path, the source and the error of each expression that does not compile.
    pub(super) fn report_errors(&self, spec: &Value, report: &mut impl FnMut(String, &str, &str)) {
        for (index, variable) in spec["variables"].items().iter().enumerate() {
            if let Some(message) = self.compiler.0.variable_error(index) {
                let path = format!("spec.variables[{index}].expression");
                report(path, variable["expression"].text(), message);
            }
        }
        let validations = self.validations.iter().flat_map(|validation| {
            std::iter::once(&validation.expression).chain(&validation.message_expression)
        });
        let expressions = (self.conditions.iter().chain(validations))
            .chain(self.audit_annotations.iter().map(|(_, value)| value))
            .chain(self.mutations.iter().map(|(_, mutation)| mutation));
        for expression in expressions {
            if let Err(message) = &expression.program {
                report(
                    format!("spec.{}", expression.path),
                    &expression.source,
                    message,
                );
            }
        }
    }

    /// Evaluates the match conditions.
    pub fn matches_conditions(&self, inputs: Inputs<'_>, session: &Session) -> Evaluated<bool> {
        if self.conditions.is_empty() {
            return Ok(Ok(true));
        }
        self.compiler.matches(&self.conditions, inputs, session)
    }

    /// Evaluates a validating policy, including its match conditions, and applies the failure policy.
    pub fn validate(&self, inputs: Inputs<'_>, session: &Session) -> Result<Verdict, Interrupt> {
        let failure =
            |index, message| (!self.ignores_failure).then(|| Failure::from_error(index, message));
        let abort = |message| Verdict {
            failures: failure(0, message).into_iter().collect(),
            audit_annotations: Vec::new(),
        };
        let mut verdict = Verdict::default();
        match self.matches_conditions(inputs, session)? {
            Ok(true) => {}
            Ok(false) => return Ok(verdict),
            Err(message) => return Ok(abort(message)),
        }
        let arena = Bump::new();
        let mut evaluation = self.compiler.start(&arena, inputs, session);
        for (index, validation) in self.validations.iter().enumerate() {
            match evaluation.eval(&validation.expression)? {
                Ok(result) if result == true => {}
                Ok(_) => {
                    let computed = match &validation.message_expression {
                        Some(expression) => evaluation.eval(expression)?.unwrap_or_default(),
                        None => Value::Null,
                    };
                    verdict.failures.push(Failure {
                        index,
                        message: validation.message(computed.text().trim()),
                        reason: validation.reason.clone(),
                    });
                }
                Err(message) if evaluation.is_out_of_budget => return Ok(abort(message)),
                Err(message) => verdict.failures.extend(failure(index, message)),
            }
        }
        for (key, expression) in &self.audit_annotations {
            match evaluation.eval(expression)? {
                Ok(value) if value.text().trim().is_empty() => {}
                Ok(value) => {
                    let value = value.text().trim();
                    let value = &value[..value.floor_char_boundary(MAX_ANNOTATION_BYTES)];
                    verdict
                        .audit_annotations
                        .push(Ok((key.clone(), value.to_owned())));
                }
                Err(_) if self.ignores_failure => {}
                Err(message) => verdict.audit_annotations.push(Err(message)),
            }
        }
        Ok(verdict)
    }

    /// Returns the number of mutations.
    pub fn mutation_count(&self) -> usize {
        self.mutations.len()
    }

    /// Evaluates one mutation, and returns the object with it applied. The result is not defaulted.
    pub fn mutate(
        &self,
        index: usize,
        kind: &ApiResource,
        inputs: Inputs<'_>,
        session: &Session,
    ) -> Evaluated<Value> {
        let (purpose, expression) = &self.mutations[index];
        let arena = Bump::new();
        let change = self
            .compiler
            .start(&arena, inputs, session)
            .eval(expression)?;
        let patched = change.and_then(|change| match purpose {
            Purpose::JsonPatch => patch::apply_if_tests_pass(inputs.object, &change)
                .map(|patched| patched.unwrap_or_else(|| inputs.object.clone()))
                .map_err(|_| "JSON Patch: an operation does not apply to the object".to_owned()),
            _ => fieldmanager::merge_configuration(kind, inputs.object, &change)
                .map_err(|message| format!("error applying patch: {message}")),
        });
        let decoded = patched.and_then(|patched| decode_patched(kind, patched));
        Ok(
            decoded.and_then(|decoded| match decoded.strict_errors.is_empty() {
                true => Ok(decoded.value),
                false => Err(format!(
                    "strict decoding error: {}",
                    decoded.strict_errors.join(", ")
                )),
            }),
        )
    }
}

impl Validation {
    /// Returns the message of a failure, given the result of the `messageExpression`.
    fn message(&self, computed: &str) -> String {
        if !computed.is_empty() && computed.len() <= MAX_MESSAGE_BYTES && !computed.contains('\n') {
            computed.to_owned()
        } else if self.message.is_empty() {
            format!("failed expression: {}", self.expression.source.trim())
        } else {
            self.message.clone()
        }
    }
}

/// The binding of a validating or a mutating policy.
pub struct Binding {
    /// The name.
    pub name: String,
    /// The name of the policy.
    pub policy: String,
    /// Restricts the requests that the policy applies to.
    pub matcher: Matcher,
    /// The parameters.
    pub param_ref: Option<ParamRef>,
    /// The `validationActions`.
    pub actions: Vec<String>,
}

/// Selects the parameters of a policy.
pub struct ParamRef {
    /// Empty if the selector applies.
    pub name: String,
    /// Empty for the namespace of the request.
    pub namespace: String,
    /// `None` if the name applies.
    pub selector: Option<LabelSelector>,
    /// Whether it is an error if no object is selected.
    pub is_required: bool,
}

impl Binding {
    /// Parses a stored binding.
    pub fn parse(binding: &Value) -> Self {
        let (spec, text) = (&binding["spec"], |value: &Value| value.text().to_owned());
        let param_ref = &spec["paramRef"];
        Self {
            name: text(&binding["metadata"]["name"]),
            policy: text(&spec["policyName"]),
            matcher: Matcher::for_match_resources(&spec["matchResources"]),
            param_ref: param_ref.is_object().then(|| ParamRef {
                name: text(&param_ref["name"]),
                namespace: text(&param_ref["namespace"]),
                selector: param_ref
                    .get("selector")
                    .and_then(|selector| LabelSelector::from_value(selector).ok()),
                is_required: param_ref["parameterNotFoundAction"] == "Deny",
            }),
            actions: spec["validationActions"].items().iter().map(text).collect(),
        }
    }
}

/// Returns the resource that a `paramKind` names.
pub fn find_param_kind<'a>(scheme: &'a Scheme, param_kind: &Value) -> Option<&'a Arc<ApiResource>> {
    let api_version = param_kind["apiVersion"].text();
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let found = scheme.find_kind(group, version, param_kind["kind"].text())?;
    found.is_stored().then_some(found)
}

/// Returns `status.typeChecking` of a validating policy: the errors that its validations have for the kinds that it
/// names. They are only warnings, because objects are untyped at runtime.
pub fn check_types(spec: &Value, scheme: &Scheme) -> Value {
    let decl_type = |resource: &ApiResource| match (&resource.custom, resource.schema) {
        (Some(crd), _) => DeclType::from_resource_schema(&crd.schema),
        (None, Some(model)) => DeclType::from_resource_schema(Models::builtin().get(model)),
        (None, None) => DeclType::any(),
    };
    let is_named = |resource: &ApiResource| {
        spec["matchConstraints"]["resourceRules"]
            .items()
            .iter()
            .any(|rule| {
                let has =
                    |list: &str, name: &str| rule[list].items().iter().any(|item| *item == name);
                has("apiGroups", &resource.group)
                    && has("apiVersions", &resource.version)
                    && has("resources", &resource.plural)
            })
    };
    let params = spec["paramKind"].is_object().then(|| {
        find_param_kind(scheme, &spec["paramKind"])
            .map_or_else(DeclType::any, |kind| decl_type(kind))
    });
    let named = scheme.all().iter().filter(|resource| is_named(resource));
    let compilers: BTreeMap<_, _> = named
        .take(MAX_CHECKED_KINDS)
        .map(|resource| {
            let compiler = Compiler::new(
                &decl_type(resource),
                params.clone(),
                &spec["variables"],
                true,
            );
            (
                (&resource.group, &resource.version, &resource.kind),
                compiler,
            )
        })
        .collect();
    let mut warnings = Vec::new();
    for (index, validation) in spec["validations"].items().iter().enumerate() {
        for field in ["expression", "messageExpression"] {
            let Some(source) = validation[field].as_str() else {
                continue;
            };
            let errors = compilers
                .iter()
                .filter_map(|((group, version, kind), compiler)| {
                    let error = compiler.0.compile(source, false, &[]).err()?;
                    let error = error.trim_start_matches("compilation failed: ");
                    Some(format!("{group}/{version}, Kind={kind}: {error}\n"))
                });
            let errors: Vec<_> = errors.collect();
            if !errors.is_empty() {
                let field = format!("spec.validations[{index}].{field}");
                warnings.push(json!({ "fieldRef": field, "warning": errors.join("\n") }));
            }
        }
    }
    match warnings.is_empty() {
        true => json!({}),
        false => json!({ "expressionWarnings": warnings }),
    }
}
