//! Several schemas for one value: `anyOf`, `oneOf`, `allOf` and `not`.
//!
//! Most values do not follow some of the schemas, which is fine. So a value is first tried without making errors; they
//! are made in a second attempt, if they are needed.

use super::report::Report;
use super::walk::Walk;
use crate::apiextensions::place::Place;
use crate::apiextensions::rules::Rules;
use crate::json::Value;
use crate::scheme::schema::Schema;

/// What came out of one schema.
struct Attempt {
    report: Report,
    passed: usize,
}

impl Walk {
    /// Checks all of them, and says how many checks were passed. What has not changed is not tolerated in there.
    pub(super) fn check_alternatives(
        &mut self,
        value: &Value,
        rules: &Rules,
        place: &Place<'_>,
    ) -> usize {
        let mut passed = 0;
        if !rules.any_of.is_empty() {
            passed += self.check_any(value, &rules.any_of, place);
        }
        if !rules.one_of.is_empty() {
            passed += self.check_one(value, &rules.one_of, place);
        }
        if !rules.all_of.is_empty() {
            passed += self.check_all(value, &rules.all_of, place);
        }
        if let Some(not) = &rules.not
            && self.fits(value, not, place).is_some()
        {
            self.report.add_unplaced(place, |path| {
                format!("{path:?} must not validate the schema (not)")
            });
        }
        passed
    }

    fn check_any(&mut self, value: &Value, schemas: &[Schema], place: &Place<'_>) -> usize {
        let fitting = schemas
            .iter()
            .find_map(|schema| self.fits(value, schema, place));
        if let Some(passed) = fitting {
            return passed;
        }
        self.report.add_unplaced(place, |path| {
            format!("{path:?} must validate at least one schema (anyOf)")
        });
        self.take_best(value, schemas, place)
    }

    fn check_one(&mut self, value: &Value, schemas: &[Schema], place: &Place<'_>) -> usize {
        let fitting = schemas
            .iter()
            .filter_map(|schema| self.fits(value, schema, place));
        let fitting: Vec<usize> = fitting.collect();
        let found = match fitting[..] {
            [passed] => return passed,
            [] => "Found none valid".to_owned(),
            _ => format!("Found {} valid alternatives", fitting.len()),
        };
        self.report.add_unplaced(place, |path| {
            format!("{path:?} must validate one and only one schema (oneOf). {found}")
        });
        match fitting[..] {
            [] => self.take_best(value, schemas, place),
            _ => 0,
        }
    }

    fn check_all(&mut self, value: &Value, schemas: &[Schema], place: &Place<'_>) -> usize {
        let (mut passed, mut wrong) = (0, 0);
        for schema in schemas {
            let attempt = self.attempt(value, schema, place, self.report.is_quiet);
            wrong += usize::from(!attempt.report.is_empty());
            passed += self.take(attempt);
        }
        if wrong > 0 {
            let rest = match wrong == schemas.len() {
                true => ". None validated",
                false => "",
            };
            self.report.add_unplaced(place, |path| {
                format!("{path:?} must validate all the schemas (allOf){rest}")
            });
        }
        passed
    }

    /// How many checks a value passes, if it follows a schema.
    fn fits(&self, value: &Value, schema: &Schema, place: &Place<'_>) -> Option<usize> {
        let attempt = self.attempt(value, schema, place, true);
        attempt.report.is_empty().then_some(attempt.passed)
    }

    fn attempt(
        &self,
        value: &Value,
        schema: &Schema,
        place: &Place<'_>,
        is_quiet: bool,
    ) -> Attempt {
        let mut walk = Walk::below(self.report.base);
        walk.report.is_quiet = is_quiet;
        let passed = walk.value(value, schema, None, place);
        Attempt {
            report: walk.report,
            passed,
        }
    }

    /// Takes over the errors of the schema with the most passed checks: people probably mean that one.
    fn take_best(&mut self, value: &Value, schemas: &[Schema], place: &Place<'_>) -> usize {
        if self.report.is_quiet {
            return 0;
        }
        let attempts = schemas
            .iter()
            .map(|schema| self.attempt(value, schema, place, false));
        let best = attempts.reduce(|best, next| match next.passed > best.passed {
            true => next,
            false => best,
        });
        best.map_or(0, |best| self.take(best))
    }

    fn take(&mut self, attempt: Attempt) -> usize {
        self.report.append(attempt.report);
        attempt.passed
    }
}
