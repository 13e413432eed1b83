//! Runs the rules in CEL on an object.

use std::cell::LazyCell;

use super::before::Before;
use super::report::Report;
use crate::apiextensions::Custom;
use crate::apiextensions::place::Place;
use crate::apiextensions::validations::{Rule, Tree};
use crate::cel::{self, Budget};
use crate::json::Value;
use crate::meta::status::{Fault, FieldError};

/// The longest text that a `messageExpression` may make.
const LONGEST_MESSAGE: usize = 5 * 1024;

const NO_FURTHER: &str = "no further validation rules will be run";

/// Adds the errors of the rules to those that were found before. If a value breaks a rule and has not changed, that is only
/// a warning; these are returned.
pub fn follow_rules(
    custom: &Custom,
    new: &Value,
    old: Option<&Value>,
    errors: &mut Vec<FieldError>,
) -> Vec<String> {
    let Some(tree) = custom.validations.get(&custom.schema) else {
        return Vec::new();
    };
    // Rules rely on the types and sizes that the schema promises.
    let blocks = |error: &FieldError| {
        matches!(
            error.fault,
            Fault::NotSupported
                | Fault::Required
                | Fault::TooLong
                | Fault::TooMany
                | Fault::TypeInvalid
        )
    };
    if errors.iter().any(blocks) {
        let detail = "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation";
        errors.push(FieldError::new("<nil>", Fault::Invalid, detail).of(Value::Null));
        return Vec::new();
    }
    let mut walk = Walk::default();
    walk.visit(
        tree,
        new,
        old.map(|value| Before {
            value,
            schema: &custom.schema,
        }),
        &|| false,
        &Place::Root,
    );
    errors.extend(walk.errors.into_errors());
    let tolerated = walk.tolerated.into_errors().into_iter();
    tolerated
        .map(|error| format!("{}: {}", error.field, error.body()))
        .collect()
}

/// The errors of a default in a schema. It counts as its own old value.
pub(in crate::apiextensions) fn of_default(
    tree: &Tree,
    default: &Value,
    path: &str,
    budget: &mut Budget,
) -> Vec<FieldError> {
    let mut walk = Walk {
        budget: budget.clone(),
        is_default: true,
        ..Walk::default()
    };
    walk.visit(
        tree,
        default,
        None,
        &|| false,
        &Place::Field(&Place::Root, path),
    );
    *budget = walk.budget;
    walk.errors.into_errors()
}

#[derive(Default)]
struct Walk {
    budget: Budget,
    is_default: bool,
    /// Something has cost too much.
    is_over: bool,
    errors: Report,
    tolerated: Report,
}

impl Walk {
    /// `is_outer_same` is about the nearest value further up that has an old one.
    fn visit(
        &mut self,
        tree: &Tree,
        value: &Value,
        before: Option<Before<'_>>,
        is_outer_same: &dyn Fn() -> bool,
        place: &Place<'_>,
    ) {
        if value.is_null() || self.is_over {
            return;
        }
        let is_same =
            LazyCell::new(|| before.map_or_else(is_outer_same, |before| before.is_same(value)));
        let is_same = || *is_same;
        let old = before
            .map(|before| before.value)
            .filter(|old| !old.is_null())
            .or(self.is_default.then_some(value));
        for rule in &tree.rules {
            if self.is_over || old.is_none() && rule.uses_old() && !rule.has_optional_old {
                continue;
            }
            let Some((mut error, is_broken)) = self.judge(tree, rule, &[Some(value), old]) else {
                continue;
            };
            let field = if is_broken && !rule.field.is_empty() {
                &Place::Field(place, &rule.field)
            } else {
                place
            };
            error.field = if field.is_root() {
                "<nil>".to_owned()
            } else {
                field.path()
            };
            let is_tolerated = is_broken && !rule.uses_old() && is_same();
            if is_tolerated {
                &mut self.tolerated
            } else {
                &mut self.errors
            }
            .push(error);
            self.is_over |= self.errors.is_full();
        }
        let field = |name| before.and_then(|before| before.field(name));
        for (name, below) in &tree.fields {
            self.visit(
                below,
                &value[name],
                field(name),
                &is_same,
                &Place::Field(place, name),
            );
        }
        let Some(inner) = &tree.inner else { return };
        for (key, entry) in value.as_object().into_iter().flatten() {
            self.visit(inner, entry, field(key), &is_same, &Place::Key(place, key));
        }
        let items = before.and_then(Before::items);
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            self.visit(
                inner,
                item,
                items.as_ref().and_then(|items| items.get(item)),
                &is_same,
                &Place::Index(place, index),
            );
        }
    }

    /// The error of a rule, without its field; and whether the rule is broken, rather than could not be run.
    fn judge(
        &mut self,
        tree: &Tree,
        rule: &Rule,
        values: &[Option<&Value>; 2],
    ) -> Option<(FieldError, bool)> {
        let failed = |detail: String| {
            Some((
                FieldError::new("", Fault::Invalid, detail).of(&*tree.type_name),
                false,
            ))
        };
        let outcome = match &rule.program {
            Ok(program) => program.run(values, &mut self.budget),
            Err(why) => return failed(format!("rule compile error: {why}")),
        };
        if outcome == Ok(Value::Bool(true)) {
            return None;
        }
        let message = Some(rule.text("message")).filter(|message| !message.is_empty());
        let name = message.unwrap_or(rule.text("rule"));
        if let Err(fault) = outcome {
            self.is_over = fault.is_final();
            return failed(match fault {
                cel::Fault::Error(_) => format!("{fault} evaluating rule: {name}"),
                cel::Fault::NoOverload => format!(
                    "'{fault}': call arguments did not match a supported operator, function or macro signature for rule: {name}"
                ),
                cel::Fault::TooExpensive => format!(
                    "'{fault}': {NO_FURTHER} due to call cost exceeds limit for rule: {name}"
                ),
                cel::Fault::OutOfBudget => {
                    format!("validation failed due to running out of cost budget, {NO_FURTHER}")
                }
            });
        }
        let made = rule
            .message
            .iter()
            .flatten()
            .next()
            .map(|program| program.run(values, &mut self.budget));
        self.is_over = matches!(&made, Some(Err(fault)) if fault.is_final());
        let detail = match made {
            Some(Err(cel::Fault::OutOfBudget)) => {
                return failed(format!(
                    "messageExpression evaluation failed due to running out of cost budget, {NO_FURTHER}"
                ));
            }
            Some(Err(cel::Fault::TooExpensive)) => {
                return failed(format!(
                    "{NO_FURTHER} due to call cost exceeds limit for messageExpression: {:?}",
                    rule.text("messageExpression")
                ));
            }
            Some(Ok(Value::String(text)))
                if (1..=LONGEST_MESSAGE).contains(&text.trim().len())
                    && !text.trim().contains('\n') =>
            {
                text.trim().to_owned()
            }
            _ => message.map_or_else(|| format!("failed rule: {name}"), str::to_owned),
        };
        let mut error = match rule.text("reason") {
            "FieldValueForbidden" => FieldError::new("", Fault::Forbidden, detail),
            "FieldValueRequired" => FieldError::new("", Fault::Required, detail),
            "FieldValueDuplicate" => FieldError::new("", Fault::Duplicate, ""),
            _ => FieldError::new("", Fault::Invalid, detail),
        };
        error.value = values[0]
            .filter(|value| !value.is_object() && !value.is_array())
            .cloned();
        Some((error, true))
    }
}
