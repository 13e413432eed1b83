//! Evaluates the declarative rules in `data/rules/`, whose README documents the format.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::OnceLock;

use regex::Regex;
use serde::Deserialize;

use super::checks::{self, Check, Comparison};
use super::error_list::ErrorList;
use super::field::Field;
use crate::budget::Lazy;
use crate::json::{Text, Value};
use crate::scheme::api_resource::ApiResource;

/// The embedded rule files.
const FILES: [&str; 9] = [
    include_str!("../../data/rules/access.yaml"),
    include_str!("../../data/rules/cluster.yaml"),
    include_str!("../../data/rules/devices.yaml"),
    include_str!("../../data/rules/networking.yaml"),
    include_str!("../../data/rules/pods.yaml"),
    include_str!("../../data/rules/storage.yaml"),
    include_str!("../../data/rules/volumes.yaml"),
    include_str!("../../data/rules/warnings.yaml"),
    include_str!("../../data/rules/workloads.yaml"),
];

/// One rule. `data/rules/README.md` documents the fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Rule {
    at: Paths,
    when: When,
    required: Option<String>,
    forbidden: Option<String>,
    invalid: Option<String>,
    one_of: Vec<String>,
    #[serde(rename = "least")]
    min: Option<i64>,
    #[serde(rename = "most")]
    max: Option<i64>,
    #[serde(rename = "says")]
    message: Option<String>,
    matches: Option<Pattern>,
    max_bytes: Option<usize>,
    max_items: Option<usize>,
    unique_by: Option<FieldPath>,
    set_by: Option<Vec<FieldPath>>,
    check: Option<CheckRef>,
    immutable: bool,
    forbids_change: Option<String>,
    warns: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct When {
    is: BTreeMap<FieldPath, Vec<String>>,
    not: BTreeMap<FieldPath, Vec<String>>,
    has: Vec<FieldPath>,
    lacks: Vec<FieldPath>,
}

#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
struct Pattern(Regex);

impl TryFrom<String> for Pattern {
    type Error = regex::Error;

    fn try_from(pattern: String) -> Result<Self, Self::Error> {
        Regex::new(&pattern).map(Self)
    }
}

/// A dotted path such as `a.b`. It is split only once, because hundreds of rules run on each object.
#[derive(Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(from = "String")]
struct FieldPath {
    path: String,
    names: Vec<Text>,
}

impl From<String> for FieldPath {
    fn from(path: String) -> Self {
        let names = path.split('.').map(Into::into).collect();
        Self { path, names }
    }
}

impl FieldPath {
    fn value<'a>(&self, object: &Field<'a>) -> &'a Value {
        let mut names = self.names.iter();
        let value = names.try_fold(object.value, |value, name| value.get(name));
        value.unwrap_or(&Value::Null)
    }

    fn resolve<'a>(&self, object: &Field<'a>) -> Field<'a> {
        object.child(&self.path, self.value(object))
    }
}

#[derive(Debug)]
enum Step {
    Field(FieldPath),
    /// `[]`
    Items,
    /// `[*]`
    Entries,
    /// `[key]`
    Key(Box<str>),
    /// `!`
    AllowMissing,
}

/// The paths that a rule applies to. The path of the object itself has no steps.
#[derive(Debug, Deserialize)]
#[serde(from = "String")]
struct Paths(Vec<Vec<Step>>);

impl Default for Paths {
    fn default() -> Self {
        Self(vec![Vec::new()])
    }
}

impl From<String> for Paths {
    fn from(value: String) -> Self {
        Self(value.split(' ').map(steps).collect())
    }
}

fn steps(mut path: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    while !path.is_empty() {
        if let Some(rest) = path.strip_prefix('[') {
            let (key, rest) = rest.split_once(']').unwrap_or((rest, ""));
            steps.push(match key {
                "" => Step::Items,
                "*" => Step::Entries,
                _ => Step::Key(key.into()),
            });
            path = rest;
        } else if let Some(rest) = path.strip_prefix('!') {
            steps.push(Step::AllowMissing);
            path = rest;
        } else {
            // `?` starts a new step, which is taken only if the preceding field is set.
            path = path.trim_start_matches(['?', '.']);
            let end = path.find(['[', '?', '!']).unwrap_or(path.len());
            steps.push(Step::Field(FieldPath::from(path[..end].to_owned())));
            path = &path[end..];
        }
    }
    steps
}

/// The target of a rule's `check`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
enum CheckRef {
    Value(Check),
    Object(Comparison),
    /// Another rule set, resolved on first use.
    RuleSet(String, OnceLock<&'static [Rule]>),
}

impl TryFrom<String> for CheckRef {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let value = checks::check(&name).map(Self::Value);
        let check = value.or_else(|| checks::comparison(&name).map(Self::Object));
        match check {
            Some(check) => Ok(check),
            None if name.starts_with(char::is_uppercase) => {
                Ok(Self::RuleSet(name, OnceLock::new()))
            }
            None => Err(format!("unknown check {name}")),
        }
    }
}

fn table() -> &'static HashMap<String, Vec<Rule>> {
    static TABLE: Lazy<HashMap<String, Vec<Rule>>> = Lazy::new(|| {
        let parse = |value| -> HashMap<String, Vec<Rule>> {
            serde_saphyr::from_str(value).expect("the embedded rules are valid")
        };
        FILES.into_iter().flat_map(parse).collect()
    });
    &TABLE
}

/// Returns the name of a resource's rule set.
pub(crate) fn rule_set_name(resource: &ApiResource) -> Cow<'_, str> {
    match resource.group.as_str() {
        "" => Cow::Borrowed(&resource.kind),
        group => Cow::Owned(format!("{group}/{}", resource.kind)),
    }
}

fn rules_for(name: &str) -> &'static [Rule] {
    table().get(name).map(Vec::as_slice).unwrap_or_default()
}

/// Checks an object against a rule set. `old` is the previous object on update.
pub(crate) fn check_object(
    kind: &str,
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    for rule in rules_for(kind) {
        rule.check(new, old, errs);
    }
}

/// Checks a nested field against a rule set.
pub(crate) fn check(rule_set: &str, field: &Field<'_>, errs: &mut ErrorList) {
    check_object(rule_set, field, None, errs);
}

/// Checks the immutability rules of a rule set.
pub(crate) fn check_update(kind: &str, new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    for rule in rules_for(kind) {
        for step in rule.at.0.iter().flatten() {
            let Step::Field(field) = step else { continue };
            if rule.immutable {
                errs.check_immutable(&field.resolve(new), &field.resolve(old));
            }
            if let Some(message) = &rule.forbids_change {
                errs.forbid_change(&field.resolve(new), &field.resolve(old), message);
            }
        }
    }
}

impl When {
    fn matches(&self, object: &Field<'_>) -> bool {
        let is_one_of = |(field, values): (&FieldPath, &Vec<String>)| {
            let value = match field.value(object) {
                value @ (Value::Bool(_) | Value::Number(_)) => Cow::Owned(value.to_string()),
                value => Cow::Borrowed(value.as_str().unwrap_or_default()),
            };
            values.iter().any(|one| *one == value)
        };
        let has = |field: &FieldPath| is_present(field.value(object));
        self.is.iter().all(is_one_of)
            && !self.not.iter().any(is_one_of)
            && self.has.iter().all(has)
            && !self.lacks.iter().any(has)
    }
}

/// Returns whether a value is set. An empty list counts as unset, because defaulting omits it.
fn is_present(value: &Value) -> bool {
    !value.is_null() && value.as_array().is_none_or(|items| !items.is_empty())
}

impl Rule {
    fn check(&self, object: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
        if !self.when.matches(object) {
            return;
        }
        if let Some(CheckRef::Object(check)) = &self.check {
            return check(object, old, errs);
        }
        for steps in &self.at.0 {
            self.check_at(object, steps, errs);
        }
    }

    /// Checks all fields that a path matches.
    fn check_at(&self, object: &Field<'_>, steps: &[Step], errs: &mut ErrorList) {
        let Some((step, rest)) = steps.split_first() else {
            return self.check_field(object, errs);
        };
        match step {
            Step::Field(field) => {
                let may_be_missing = match rest {
                    [] => self.required.is_some(),
                    _ => matches!(rest, [Step::AllowMissing]),
                };
                // Most fields are unset, so avoid building their paths.
                let value = field.value(object);
                if may_be_missing || !value.is_null() {
                    self.check_at(&object.child(&field.path, value), rest, errs);
                }
            }
            Step::Items => {
                for item in object.items() {
                    self.check_at(&item, rest, errs);
                }
            }
            Step::Entries => {
                for (_, entry) in object.entries() {
                    self.check_at(&entry, rest, errs);
                }
            }
            Step::Key(key) => {
                let entry = object.key(key);
                if entry.is_set() {
                    self.check_at(&entry, rest, errs);
                }
            }
            Step::AllowMissing => self.check_at(object, rest, errs),
        }
    }

    fn check_field(&self, field: &Field<'_>, errs: &mut ErrorList) {
        if let Some(message) = &self.required {
            let is_empty = !is_present(field.value) || field.value == "";
            if is_empty || self.at.0.iter().any(Vec::is_empty) {
                return errs.required(field, message);
            }
        }
        if let Some(message) = &self.forbidden {
            errs.forbidden(field, message.as_str());
        }
        match &self.invalid {
            Some(message) if field.is_set() => errs.invalid(field, message.as_str()),
            Some(message) => errs.invalid_str(field, message.as_str()),
            None => {}
        }
        if !self.one_of.is_empty() && !self.one_of.iter().any(|one| one == field.as_str()) {
            errs.unsupported(field, &self.one_of);
        }
        if let Some(Pattern(pattern)) = &self.matches
            && !pattern.is_match(field.as_str())
        {
            errs.invalid_str(field, self.message.clone().unwrap_or_default());
        }
        if let Some(max) = self.max_bytes.filter(|max| field.len() > *max) {
            errs.too_long(field, max);
        }
        if let Some(max) = self.max_items.filter(|max| field.len() > *max) {
            return errs.too_many_with_count(field, field.len(), max);
        }
        self.check_duplicates(field, errs);
        match (&self.warns, self.bounds_error(field)) {
            (None, Some(message)) => errs.invalid(field, message),
            (Some(_), None) if self.min.or(self.max).is_some() => {}
            (Some(message), _) => errs.warn(message.replace('$', &field.path)),
            (None, None) => {}
        }
        match &self.check {
            Some(CheckRef::Value(check)) => check(field, errs),
            Some(CheckRef::RuleSet(rule_set, rules)) => {
                for rule in *rules.get_or_init(|| rules_for(rule_set)) {
                    rule.check(field, None, errs);
                }
            }
            _ => {}
        }
    }

    fn check_duplicates(&self, list: &Field<'_>, errs: &mut ErrorList) {
        if let Some(key) = &self.unique_by {
            let mut seen = HashSet::new();
            for key in list.items().map(|item| key.resolve(&item)) {
                if !seen.insert(key.as_str()) {
                    errs.duplicate(&key);
                }
            }
        }
        if let Some(keys) = &self.set_by {
            let mut seen = HashSet::new();
            for item in list.items() {
                let key = match keys.as_slice() {
                    [] => item.value.clone(),
                    [key] => key.value(&item).clone(),
                    _ => Value::Array(keys.iter().map(|key| key.value(&item).clone()).collect()),
                };
                if !seen.insert(key.to_string()) {
                    errs.duplicate_value(&item, key, "");
                }
            }
        }
    }

    /// Returns a message if a number or the length of a list is out of bounds.
    fn bounds_error(&self, field: &Field<'_>) -> Option<String> {
        let size = match field.value.as_array() {
            Some(items) => i64::try_from(items.len()).ok()?,
            None => field.as_i64()?,
        };
        let is_low = self.min.is_some_and(|min| size < min);
        let is_high = self.max.is_some_and(|max| size > max);
        let message = match (&self.message, self.min, self.max) {
            _ if !is_low && !is_high => return None,
            (Some(message), _, _) => message.clone(),
            (_, Some(min), Some(max)) => {
                format!("must be between {min} and {max}, inclusive")
            }
            (_, Some(min), _) => format!("must be greater than or equal to {min}"),
            (_, _, Some(max)) => format!("must be less than or equal to {max}"),
            _ => return None,
        };
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;
    use crate::scheme::schema::{Models, Schema};

    /// Returns the schema at a rule's path.
    fn schema_at<'a>(schema: &'a Schema, steps: &[Step]) -> &'a Schema {
        let schemas = Models::builtin();
        steps.iter().fold(schema, |schema, step| match step {
            Step::Field(field) => field_schema(schema, field),
            Step::Items => schemas.items(schema).unwrap(),
            Step::Entries => schemas.field(schema, "key").unwrap(),
            Step::Key(key) => schemas.field(schema, key).unwrap(),
            Step::AllowMissing => schema,
        })
    }

    fn field_schema<'a>(schema: &'a Schema, field: &FieldPath) -> &'a Schema {
        field.names.iter().fold(schema, |schema, name| {
            let found = Models::builtin().field(schema, name);
            found.unwrap_or_else(|| panic!("{name} of {field:?}"))
        })
    }

    /// Asserts that all fields in a rule set exist, following references to other rule sets.
    fn check_fields(name: &'static str, schema: &Schema, visited: &mut HashSet<&'static str>) {
        visited.insert(name);
        for rule in &table()[name] {
            let when = &rule.when;
            let conditions = when.is.keys().chain(when.not.keys());
            for field in conditions.chain(&when.has).chain(&when.lacks) {
                field_schema(schema, field);
            }
            for steps in &rule.at.0 {
                let found = schema_at(schema, steps);
                for key in rule.unique_by.iter().chain(rule.set_by.iter().flatten()) {
                    field_schema(schema_at(found, &[Step::Items]), key);
                }
                if let Some(CheckRef::RuleSet(rule_set, _)) = &rule.check {
                    check_fields(rule_set, found, visited);
                }
            }
        }
    }

    #[test]
    fn rules_refer_to_existing_fields() {
        let schemas = Models::builtin();
        let mut visited = HashSet::new();
        for name in table().keys() {
            let kind = name.split(' ').next().unwrap();
            let (group, kind) = kind.split_once('/').unwrap_or(("", kind));
            let mut versions = ["v2", "v1"].iter();
            let found = versions.find_map(|version| schemas.by_gvk(group, version, kind));
            // Some rule sets are referenced only from code.
            let mut packages = ["core.v1", "autoscaling.v2", "discovery.v1"].iter();
            let found = found.or_else(|| {
                packages
                    .find_map(|package| schemas.by_name(&format!("io.k8s.api.{package}.{kind}")))
            });
            if let Some(definition) = found {
                check_fields(name, schemas.get(definition), &mut visited);
            }
        }
        let unknown = table()
            .keys()
            .filter(|name| !visited.contains(name.as_str()));
        assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&String>::new());
    }

    #[test]
    fn rule_checks_every_item_of_a_list() {
        let rule = Rule::deserialize(&json!({ "at": "a[].b", "required": "why" })).unwrap();
        let object = json!({ "a": [{ "b": "x" }, {}] });
        let mut errs = ErrorList::default();
        rule.check(&Field::root(&object), None, &mut errs);
        let errors = errs.into_errors();
        assert_eq!(errors.len(), 1);
        assert_eq!(
            (errors[0].field.as_str(), errors[0].body().as_str()),
            ("a[1].b", "Required value: why")
        );
    }
}
