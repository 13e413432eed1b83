//! Validates `anyOf`, `oneOf`, `allOf` and `not`.
//!
//! It is normal for a value to fail some of the subschemas. So it is first validated without building errors, and a
//! second time only if the errors are needed.

use super::errors::ErrorCollector;
use super::validator::Validator;
use crate::json::Value;
use crate::scheme::schema::Schema;
use crate::scheme::schema::constraints::Constraints;
use crate::scheme::schema::path::FieldPath;

/// The result of validating against one subschema.
struct Attempt {
    errs: ErrorCollector,
    passed: usize,
}

impl Validator {
    /// Validates all combinators and returns the number of passed checks. Ratcheting does not apply inside them.
    pub(super) fn check_combinators(
        &mut self,
        value: &Value,
        constraints: &Constraints,
        at: &FieldPath<'_>,
    ) -> usize {
        let mut passed = 0;
        if !constraints.any_of.is_empty() {
            passed += self.check_any(value, &constraints.any_of, at);
        }
        if !constraints.one_of.is_empty() {
            passed += self.check_one(value, &constraints.one_of, at);
        }
        if !constraints.all_of.is_empty() {
            passed += self.check_all(value, &constraints.all_of, at);
        }
        if let Some(not) = &constraints.not
            && self.try_match(value, not, at).is_some()
        {
            self.errs.add_without_field(at, |path| {
                format!("{path:?} must not validate the schema (not)")
            });
        }
        passed
    }

    fn check_any(&mut self, value: &Value, schemas: &[Schema], at: &FieldPath<'_>) -> usize {
        let matching = schemas
            .iter()
            .find_map(|schema| self.try_match(value, schema, at));
        if let Some(passed) = matching {
            return passed;
        }
        self.errs.add_without_field(at, |path| {
            format!("{path:?} must validate at least one schema (anyOf)")
        });
        self.take_best(value, schemas, at)
    }

    fn check_one(&mut self, value: &Value, schemas: &[Schema], at: &FieldPath<'_>) -> usize {
        let matching = schemas
            .iter()
            .filter_map(|schema| self.try_match(value, schema, at));
        let matching: Vec<usize> = matching.collect();
        let found = match matching[..] {
            [passed] => return passed,
            [] => "Found none valid".to_owned(),
            _ => format!("Found {} valid alternatives", matching.len()),
        };
        self.errs.add_without_field(at, |path| {
            format!("{path:?} must validate one and only one schema (oneOf). {found}")
        });
        match matching[..] {
            [] => self.take_best(value, schemas, at),
            _ => 0,
        }
    }

    fn check_all(&mut self, value: &Value, schemas: &[Schema], at: &FieldPath<'_>) -> usize {
        let (mut passed, mut wrong) = (0, 0);
        for schema in schemas {
            let attempt = self.attempt(value, schema, at, self.errs.is_quiet);
            wrong += usize::from(!attempt.errs.is_empty());
            passed += self.take(attempt);
        }
        if wrong > 0 {
            let rest = match wrong == schemas.len() {
                true => ". None validated",
                false => "",
            };
            self.errs.add_without_field(at, |path| {
                format!("{path:?} must validate all the schemas (allOf){rest}")
            });
        }
        passed
    }

    /// Returns the number of passed checks if the value is valid against the schema.
    fn try_match(&self, value: &Value, schema: &Schema, at: &FieldPath<'_>) -> Option<usize> {
        let attempt = self.attempt(value, schema, at, true);
        attempt.errs.is_empty().then_some(attempt.passed)
    }

    fn attempt(
        &self,
        value: &Value,
        schema: &Schema,
        at: &FieldPath<'_>,
        is_quiet: bool,
    ) -> Attempt {
        let mut validator = Validator::child(self.errs.base);
        validator.errs.is_quiet = is_quiet || self.errs.is_full();
        let passed = validator.value(value, schema, None, at);
        Attempt {
            errs: validator.errs,
            passed,
        }
    }

    /// Reports the errors of the subschema with the most passed checks, which is most likely the intended one.
    fn take_best(&mut self, value: &Value, schemas: &[Schema], at: &FieldPath<'_>) -> usize {
        if self.errs.is_quiet {
            return 0;
        }
        let attempts = schemas
            .iter()
            .map(|schema| self.attempt(value, schema, at, false));
        let best = attempts.reduce(|best, next| match next.passed > best.passed {
            true => next,
            false => best,
        });
        best.map_or(0, |best| self.take(best))
    }

    fn take(&mut self, attempt: Attempt) -> usize {
        self.errs.append(attempt.errs);
        attempt.passed
    }
}
