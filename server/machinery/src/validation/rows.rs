//! Rules that are data: reads `data/rules.yaml`, which explains its rows, and checks values by them.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::{LazyLock, OnceLock};

use serde::Deserialize;

use super::checks::{self, Check, Comparison};
use super::place::Place;
use super::report::Report;
use crate::json::{Text, Value};
use crate::scheme::kind::Kind;

/// The tables that ship with the binary.
const FILES: [&str; 2] = [
    include_str!("../../data/rules.yaml"),
    include_str!("../../data/warnings.yaml"),
];

/// One row. The file says what its fields mean.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Row {
    at: Paths,
    when: When,
    required: Option<String>,
    forbidden: Option<String>,
    invalid: Option<String>,
    one_of: Vec<String>,
    least: Option<i64>,
    most: Option<i64>,
    says: Option<String>,
    check: Option<Named>,
    immutable: bool,
    forbids_change: Option<String>,
    warns: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct When {
    is: BTreeMap<Field, Vec<String>>,
    not: BTreeMap<Field, Vec<String>>,
    has: Vec<Field>,
    lacks: Vec<Field>,
}

/// A field such as `a.b`. Its names are taken apart once, because each object is checked by hundreds of rows.
#[derive(Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(from = "String")]
struct Field {
    path: String,
    names: Vec<Text>,
}

impl From<String> for Field {
    fn from(path: String) -> Self {
        let names = path.split('.').map(Into::into).collect();
        Self { path, names }
    }
}

impl Field {
    fn value<'a>(&self, object: &Place<'a>) -> &'a Value {
        let mut names = self.names.iter();
        let value = names.try_fold(object.value, |value, name| value.get(name));
        value.unwrap_or(&Value::Null)
    }

    fn of<'a>(&self, object: &Place<'a>) -> Place<'a> {
        object.below(&self.path, self.value(object))
    }
}

#[derive(Debug)]
enum Step {
    Field(Field),
    /// `[]`
    Items,
    /// `[key]`
    Key(Box<str>),
    /// `!`
    MayBeMissing,
}

/// All paths of a row. That of the whole object has no steps.
#[derive(Debug, Deserialize)]
#[serde(from = "String")]
struct Paths(Vec<Vec<Step>>);

impl Default for Paths {
    fn default() -> Self {
        Self(vec![Vec::new()])
    }
}

impl From<String> for Paths {
    fn from(text: String) -> Self {
        Self(text.split(' ').map(steps).collect())
    }
}

fn steps(mut path: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    while !path.is_empty() {
        if let Some(rest) = path.strip_prefix('[') {
            let (key, rest) = rest.split_once(']').unwrap_or((rest, ""));
            steps.push(match key {
                "" => Step::Items,
                _ => Step::Key(key.into()),
            });
            path = rest;
        } else if let Some(rest) = path.strip_prefix('!') {
            steps.push(Step::MayBeMissing);
            path = rest;
        } else {
            // After `?`, a new step begins, which is only taken if the field before is there.
            path = path.trim_start_matches(['?', '.']);
            let end = path.find(['[', '?', '!']).unwrap_or(path.len());
            steps.push(Step::Field(Field::from(path[..end].to_owned())));
            path = &path[end..];
        }
    }
    steps
}

/// What a row names as its check.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
enum Named {
    Value(Check),
    Object(Comparison),
    /// Another part, and its rows once they were looked up.
    Part(String, OnceLock<&'static [Row]>),
}

impl TryFrom<String> for Named {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let value = checks::check(&name).map(Self::Value);
        let known = value.or_else(|| checks::comparison(&name).map(Self::Object));
        match known {
            Some(known) => Ok(known),
            None if name.starts_with(char::is_uppercase) => Ok(Self::Part(name, OnceLock::new())),
            None => Err(format!("there is no check {name}")),
        }
    }
}

fn table() -> &'static HashMap<String, Vec<Row>> {
    static TABLE: LazyLock<HashMap<String, Vec<Row>>> = LazyLock::new(|| {
        let read = |text| -> HashMap<String, Vec<Row>> {
            serde_saphyr::from_str(text).expect("the file is part of the binary, and tests read it")
        };
        FILES.into_iter().flat_map(read).collect()
    });
    &TABLE
}

/// The name that a kind has in the files.
pub(crate) fn name_of(kind: &Kind) -> Cow<'_, str> {
    match kind.group.as_str() {
        "" => Cow::Borrowed(&kind.kind),
        group => Cow::Owned(format!("{group}/{}", kind.kind)),
    }
}

fn rows_of(name: &str) -> &'static [Row] {
    table().get(name).map(Vec::as_slice).unwrap_or_default()
}

/// Checks an object by the rows of its kind. `old` is the object that it replaces, if any.
pub(crate) fn check_object(
    kind: &str,
    new: &Place<'_>,
    old: Option<&Place<'_>>,
    report: &mut Report,
) {
    for row in rows_of(kind) {
        row.check(new, old, report);
    }
}

/// Checks a part of an object by its rows.
pub(crate) fn check(part: &str, place: &Place<'_>, report: &mut Report) {
    check_object(part, place, None, report);
}

/// Checks what may not change.
pub(crate) fn check_change(kind: &str, new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    for row in rows_of(kind) {
        for step in row.at.0.iter().flatten() {
            let Step::Field(field) = step else { continue };
            if row.immutable {
                report.check_unchanged(&field.of(new), &field.of(old));
            }
            if let Some(words) = &row.forbids_change {
                report.forbid_change(&field.of(new), &field.of(old), words);
            }
        }
    }
}

impl When {
    fn holds(&self, object: &Place<'_>) -> bool {
        let is_one_of = |(field, texts): (&Field, &Vec<String>)| {
            let text = field.value(object).as_str().unwrap_or_default();
            texts.iter().any(|one| one == text)
        };
        let has = |field: &Field| is_given(field.value(object));
        self.is.iter().all(is_one_of)
            && !self.not.iter().any(is_one_of)
            && self.has.iter().all(has)
            && !self.lacks.iter().any(has)
    }
}

/// Whether there is something. An empty list is nothing, because defaults leave it out.
fn is_given(value: &Value) -> bool {
    !value.is_null() && value.as_array().is_none_or(|items| !items.is_empty())
}

impl Row {
    fn check(&self, object: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
        if !self.when.holds(object) {
            return;
        }
        if let Some(Named::Object(check)) = &self.check {
            return check(object, old, report);
        }
        for steps in &self.at.0 {
            self.check_at(object, steps, report);
        }
    }

    /// Checks all places that a path leads to.
    fn check_at(&self, object: &Place<'_>, steps: &[Step], report: &mut Report) {
        let Some((step, rest)) = steps.split_first() else {
            return self.check_place(object, report);
        };
        match step {
            Step::Field(field) => {
                let may_be_missing = match rest {
                    [] => self.required.is_some(),
                    _ => matches!(rest, [Step::MayBeMissing]),
                };
                // Most fields of most objects are not there. This spares the work of naming them.
                let value = field.value(object);
                if may_be_missing || !value.is_null() {
                    self.check_at(&object.below(&field.path, value), rest, report);
                }
            }
            Step::Items => {
                for item in object.items() {
                    self.check_at(&item, rest, report);
                }
            }
            Step::Key(key) => {
                let entry = object.key(key);
                if entry.is_there() {
                    self.check_at(&entry, rest, report);
                }
            }
            Step::MayBeMissing => self.check_at(object, rest, report),
        }
    }

    fn check_place(&self, place: &Place<'_>, report: &mut Report) {
        if let Some(words) = &self.required {
            let is_empty = !is_given(place.value) || place.value == "";
            if is_empty || self.at.0.iter().any(Vec::is_empty) {
                return report.required(place, words);
            }
        }
        if let Some(words) = &self.forbidden {
            report.forbidden(place, words.as_str());
        }
        match &self.invalid {
            Some(words) if place.is_there() => report.invalid(place, words.as_str()),
            Some(words) => report.invalid_text(place, words.as_str()),
            None => {}
        }
        if !self.one_of.is_empty() && !self.one_of.iter().any(|one| one == place.text()) {
            report.unsupported(place, &self.one_of);
        }
        match (&self.warns, self.bounds_error(place)) {
            (None, Some(words)) => report.invalid(place, words),
            (Some(_), None) if self.least.or(self.most).is_some() => {}
            (Some(words), _) => report.warn(words.replace('$', &place.path)),
            (None, None) => {}
        }
        match &self.check {
            Some(Named::Value(check)) => check(place, report),
            Some(Named::Part(part, rows)) => {
                for row in *rows.get_or_init(|| rows_of(part)) {
                    row.check(place, None, report);
                }
            }
            _ => {}
        }
    }

    /// What is wrong with a number or the length of a list, if there are bounds.
    fn bounds_error(&self, place: &Place<'_>) -> Option<String> {
        let size = match place.value.as_array() {
            Some(items) => i64::try_from(items.len()).ok()?,
            None => place.number()?,
        };
        let is_low = self.least.is_some_and(|least| size < least);
        let is_high = self.most.is_some_and(|most| size > most);
        let words = match (&self.says, self.least, self.most) {
            _ if !is_low && !is_high => return None,
            (Some(words), _, _) => words.clone(),
            (_, Some(least), Some(most)) => {
                format!("must be between {least} and {most}, inclusive")
            }
            (_, Some(least), _) => format!("must be greater than or equal to {least}"),
            (_, _, Some(most)) => format!("must be less than or equal to {most}"),
            _ => return None,
        };
        Some(words)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::json::json;
    use crate::scheme::schema::{Schema, Schemas};

    /// The schema at a path of a row.
    fn schema_at<'a>(schema: &'a Schema, steps: &[Step]) -> &'a Schema {
        let schemas = Schemas::builtin();
        steps.iter().fold(schema, |schema, step| match step {
            Step::Field(field) => field_of(schema, field),
            Step::Items => schemas.items(schema).unwrap(),
            Step::Key(key) => schemas.field(schema, key).unwrap(),
            Step::MayBeMissing => schema,
        })
    }

    fn field_of<'a>(schema: &'a Schema, field: &Field) -> &'a Schema {
        field.names.iter().fold(schema, |schema, name| {
            let found = Schemas::builtin().field(schema, name);
            found.unwrap_or_else(|| panic!("{name} of {field:?}"))
        })
    }

    /// Checks that all fields in the rows of a kind or part exist, and those of the parts that these name.
    fn check_fields(name: &'static str, schema: &Schema, known: &mut HashSet<&'static str>) {
        known.insert(name);
        for row in &table()[name] {
            let when = &row.when;
            let conditions = when.is.keys().chain(when.not.keys());
            for field in conditions.chain(&when.has).chain(&when.lacks) {
                field_of(schema, field);
            }
            for steps in &row.at.0 {
                let found = schema_at(schema, steps);
                if let Some(Named::Part(part, _)) = &row.check {
                    check_fields(part, found, known);
                }
            }
        }
    }

    #[test]
    fn rows_are_for_fields_that_exist() {
        let schemas = Schemas::builtin();
        let mut known = HashSet::new();
        for name in table().keys() {
            let kind = name.split(' ').next().unwrap();
            let (group, kind) = kind.split_once('/').unwrap_or(("", kind));
            let mut versions = ["v2", "v1"].iter();
            let found = versions.find_map(|version| schemas.of_kind(group, version, kind));
            // Only code names some parts.
            let mut packages = ["core.v1", "autoscaling.v2"].iter();
            let found = found.or_else(|| {
                packages.find_map(|package| schemas.named(&format!("io.k8s.api.{package}.{kind}")))
            });
            if let Some(definition) = found {
                check_fields(name, schemas.get(definition), &mut known);
            }
        }
        let unknown = table().keys().filter(|name| !known.contains(name.as_str()));
        assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&String>::new());
    }

    #[test]
    fn a_row_checks_every_item_of_a_list() {
        let row = Row::deserialize(&json!({ "at": "a[].b", "required": "why" })).unwrap();
        let object = json!({ "a": [{ "b": "x" }, {}] });
        let mut report = Report::default();
        row.check(&Place::whole(&object), None, &mut report);
        let errors = report.into_errors();
        assert_eq!(errors.len(), 1);
        assert_eq!(
            (errors[0].field.as_str(), errors[0].body().as_str()),
            ("a[1].b", "Required value: why")
        );
    }
}
