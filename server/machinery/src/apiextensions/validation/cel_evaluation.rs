//! Evaluates the CEL rules of a schema against an object.

use std::cell::LazyCell;

use super::correlation::OldValue;
use super::errors::ErrorCollector;
use crate::apiextensions::CrdInfo;
use crate::apiextensions::cel_rules::{Rule, RuleTree};
use crate::budget;
use crate::cel::{self, Budget};
use crate::json::Value;
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::schema::path::FieldPath;

/// The maximum length of the result of a `messageExpression`.
const MAX_MESSAGE_LEN: usize = 5 * 1024;

const NO_FURTHER: &str = "no further validation rules will be run";

/// Evaluates the CEL rules and appends their errors to `errors`. Violations by unchanged values are ratcheted, and
/// returned as warnings instead.
pub fn validate_cel_rules(
    custom: &CrdInfo,
    new: &Value,
    old: Option<&Value>,
    errors: &mut Vec<FieldError>,
) -> Vec<String> {
    let Some(tree) = crate::apiextensions::cel_rules::compiled(custom) else {
        return Vec::new();
    };
    // Rules rely on the types and sizes that the schema guarantees.
    let blocks = |error: &FieldError| {
        matches!(
            error.error_type,
            ErrorType::NotSupported
                | ErrorType::Required
                | ErrorType::TooLong
                | ErrorType::TooMany
                | ErrorType::TypeInvalid
        )
    };
    if errors.iter().any(blocks) {
        let detail = "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation";
        errors.push(FieldError::new("<nil>", ErrorType::Invalid, detail).with_value(Value::Null));
        return Vec::new();
    }
    let mut validator = Validator::default();
    validator.visit(
        tree,
        new,
        old.map(|value| OldValue {
            value,
            schema: &custom.schema,
        }),
        &|| false,
        &FieldPath::Root,
    );
    errors.extend(validator.errors.into_errors());
    let ratcheted = validator.ratcheted.into_errors().into_iter();
    ratcheted
        .map(|error| format!("{}: {}", error.field, error.body()))
        .collect()
}

/// Evaluates the rules against a schema default, which also serves as `oldSelf`.
pub(in crate::apiextensions) fn validate_default(
    tree: &RuleTree,
    default: &Value,
    path: &str,
    budget: &mut Budget,
) -> Vec<FieldError> {
    let mut validator = Validator {
        budget: budget.clone(),
        is_default: true,
        ..Validator::default()
    };
    validator.visit(
        tree,
        default,
        None,
        &|| false,
        &FieldPath::Field(&FieldPath::Root, path),
    );
    *budget = validator.budget;
    validator.errors.into_errors()
}

#[derive(Default)]
struct Validator {
    budget: Budget,
    is_default: bool,
    /// Whether evaluation has stopped because a cost limit or the error limit was reached.
    is_stopped: bool,
    errors: ErrorCollector,
    ratcheted: ErrorCollector,
}

impl Validator {
    /// `is_ancestor_unchanged` returns whether the nearest correlatable ancestor is unchanged.
    fn visit(
        &mut self,
        tree: &RuleTree,
        value: &Value,
        old_value: Option<OldValue<'_>>,
        is_ancestor_unchanged: &dyn Fn() -> bool,
        at: &FieldPath<'_>,
    ) {
        if value.is_null() || self.is_stopped {
            return;
        }
        let is_unchanged = LazyCell::new(|| {
            old_value.map_or_else(is_ancestor_unchanged, |old_value| {
                old_value.is_unchanged(value)
            })
        });
        let is_unchanged = || *is_unchanged;
        let old = old_value
            .map(|old_value| old_value.value)
            .filter(|old| !old.is_null())
            .or(self.is_default.then_some(value));
        for rule in &tree.rules {
            if self.is_stopped || old.is_none() && rule.uses_old_self() && !rule.optional_old_self {
                continue;
            }
            let Some((mut error, is_violated)) = self.evaluate(tree, rule, &[Some(value), old])
            else {
                continue;
            };
            let field = if is_violated && !rule.field.is_empty() {
                &FieldPath::Field(at, &rule.field)
            } else {
                at
            };
            error.field = if field.is_root() {
                "<nil>".to_owned()
            } else {
                field.path()
            };
            let is_ratcheted = is_violated && !rule.uses_old_self() && is_unchanged();
            if is_ratcheted {
                &mut self.ratcheted
            } else {
                &mut self.errors
            }
            .push(error);
            self.is_stopped |= self.errors.is_full();
        }
        let field = |name| old_value.and_then(|old_value| old_value.field(name));
        budget::charge_steps(tree.fields.len() * budget::NODE_STEPS);
        for (name, child) in &tree.fields {
            self.visit(
                child,
                &value[name],
                field(name),
                &is_unchanged,
                &FieldPath::Field(at, name),
            );
        }
        let Some(inner) = &tree.inner else { return };
        for (key, entry) in value.as_object().into_iter().flatten() {
            self.visit(
                inner,
                entry,
                field(key),
                &is_unchanged,
                &FieldPath::Key(at, key),
            );
        }
        let items = old_value.and_then(OldValue::items);
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            self.visit(
                inner,
                item,
                items.as_ref().and_then(|items| items.get(item)),
                &is_unchanged,
                &FieldPath::Index(at, index),
            );
        }
    }

    /// Evaluates a rule. On failure, returns the error without a field path, and whether the rule was violated as
    /// opposed to failing to evaluate.
    fn evaluate(
        &mut self,
        tree: &RuleTree,
        rule: &Rule,
        values: &[Option<&Value>; 2],
    ) -> Option<(FieldError, bool)> {
        let failed = |detail: String| {
            Some((
                FieldError::new("", ErrorType::Invalid, detail).with_value(&*tree.type_name),
                false,
            ))
        };
        let outcome = match &rule.program {
            Ok(program) => program.eval(values, &mut self.budget),
            Err(message) => return failed(format!("rule compile error: {message}")),
        };
        if outcome == Ok(Value::Bool(true)) {
            return None;
        }
        let message = Some(rule.str_field("message")).filter(|message| !message.is_empty());
        let name = message.unwrap_or(rule.str_field("rule"));
        if let Err(error) = outcome {
            self.is_stopped = error.is_fatal();
            return failed(match error {
                cel::EvalError::Error(_) | cel::EvalError::NeedsAuthorization(_) => {
                    format!("{error} evaluating rule: {name}")
                }
                cel::EvalError::NoOverload => format!(
                    "'{error}': call arguments did not match a supported operator, function or macro signature for rule: {name}"
                ),
                cel::EvalError::CostLimitExceeded => format!(
                    "'{error}': {NO_FURTHER} due to call cost exceeds limit for rule: {name}"
                ),
                cel::EvalError::OutOfBudget => {
                    format!("validation failed due to running out of cost budget, {NO_FURTHER}")
                }
            });
        }
        let computed = rule
            .message
            .iter()
            .flatten()
            .next()
            .map(|program| program.eval(values, &mut self.budget));
        self.is_stopped = matches!(&computed, Some(Err(error)) if error.is_fatal());
        let detail = match computed {
            Some(Err(cel::EvalError::OutOfBudget)) => {
                return failed(format!(
                    "messageExpression evaluation failed due to running out of cost budget, {NO_FURTHER}"
                ));
            }
            Some(Err(cel::EvalError::CostLimitExceeded)) => {
                return failed(format!(
                    "{NO_FURTHER} due to call cost exceeds limit for messageExpression: {:?}",
                    rule.str_field("messageExpression")
                ));
            }
            Some(Ok(Value::String(result)))
                if (1..=MAX_MESSAGE_LEN).contains(&result.trim().len())
                    && !result.trim().contains('\n') =>
            {
                result.trim().to_owned()
            }
            _ => message.map_or_else(|| format!("failed rule: {name}"), str::to_owned),
        };
        let mut error = match rule.str_field("reason") {
            "FieldValueForbidden" => FieldError::new("", ErrorType::Forbidden, detail),
            "FieldValueRequired" => FieldError::new("", ErrorType::Required, detail),
            "FieldValueDuplicate" => FieldError::new("", ErrorType::Duplicate, ""),
            _ => FieldError::new("", ErrorType::Invalid, detail),
        };
        error.value = values[0]
            .filter(|value| !value.is_object() && !value.is_array())
            .cloned();
        Some((error, true))
    }
}
