//! The tables of defaults and of `omitempty` rules, parsed once and indexed by model.

use std::collections::{HashMap, HashSet};

use serde::Deserialize;

use super::rules::{self, Rule};
use crate::budget::Lazy;
use crate::json::{Map, Text, Value};
use crate::scheme::schema::{Format, Model, Models, Schema, Shape};

/// The table of defaults.
const DEFAULTS: &str = include_str!("../../../data/defaults.yaml");

/// The `omitempty` rules: which empty fields upstream's Go types serialize, and which they omit.
const OMITEMPTY_RULES: &str = include_str!("../../../data/omitempty.yaml");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DefaultsFile {
    defaults: Vec<RowSpec>,
    unrounded: Vec<String>,
    created: Vec<InitialStatusSpec>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RowSpec {
    at: Vec<String>,
    #[serde(default)]
    when: ConditionSpec,
    set: Map,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct ConditionSpec {
    #[serde(default)]
    is: Map,
    #[serde(default)]
    has: Vec<String>,
    #[serde(default)]
    lacks: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InitialStatusSpec {
    at: Vec<String>,
    status: Value,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct OmitemptySpec {
    #[serde(default)]
    kept: HashSet<String>,
    #[serde(default)]
    dropped: HashSet<String>,
    #[serde(default)]
    objects: Vec<String>,
    #[serde(default)]
    zeros: Map,
}

/// The segments of a field path.
type Path = Vec<Text>;

fn path(dotted: &str) -> Path {
    dotted.split('.').map(Into::into).collect()
}

/// A possibly nested field of an object.
#[derive(Clone)]
struct FieldRef {
    path: Path,
    /// Whether the zero value counts as missing, as it does for a non-pointer field in Go.
    zero_is_missing: bool,
}

impl FieldRef {
    fn value<'a>(&self, object: &'a Map) -> Option<&'a Value> {
        let (last, parents) = self.path.split_last()?;
        let mut object = object;
        for name in parents {
            object = super::object_at(object, name)?;
        }
        object
            .get(last)
            .filter(|value| !(value.is_null() || self.zero_is_missing && is_empty(value)))
    }

    /// Sets the field if it is missing, unless one of its ancestors is not an object.
    fn set(&self, object: &mut Map, value: &Value) {
        let Some((last, parents)) = self.path.split_last() else {
            return;
        };
        if self.value(object).is_some() {
            return;
        }
        let mut object = object;
        for name in parents {
            let Some(next) = super::ensure_object(object, name) else {
                return;
            };
            object = next;
        }
        object.insert(&**last, value.clone());
    }
}

/// Defaults that apply if a condition holds.
#[derive(Clone)]
struct Row {
    is: Vec<(FieldRef, Vec<Value>)>,
    has: Vec<FieldRef>,
    lacks: Vec<FieldRef>,
    set: Vec<(FieldRef, Value)>,
}

impl Row {
    fn apply(&self, object: &mut Map) {
        let is_one_of = |(field_ref, values): &(FieldRef, Vec<Value>)| {
            field_ref
                .value(object)
                .is_some_and(|value| values.contains(value))
        };
        let matches = self.is.iter().all(is_one_of)
            && self
                .has
                .iter()
                .all(|field_ref| field_ref.value(object).is_some())
            && self
                .lacks
                .iter()
                .all(|field_ref| field_ref.value(object).is_none());
        if matches {
            for (field_ref, value) in &self.set {
                field_ref.set(object, value);
            }
        }
    }
}

/// Returns whether a value is the zero value of its Go type.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(dotted) => dotted.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// The defaulting steps for the objects of one model.
#[derive(Default)]
pub(super) struct Plan {
    /// Fields that are removed if they are empty.
    dropped: HashSet<Box<str>>,
    rows: Vec<Row>,
    rule: Option<Rule>,
    /// Whether quantities in its maps keep their precision instead of being rounded to milli-units.
    pub(super) keeps_precision: bool,
    /// Fields that Go always serializes, with their zero values.
    added: Vec<(Text, Value)>,
}

impl Plan {
    /// Applies the steps in the order documented in [`super`]. Null counts as missing, like a nil pointer in Go.
    pub(super) fn apply(&self, object: &mut Map, applies_defaults: bool) {
        object.retain(|name, value| {
            let is_dropped = is_empty(value) && self.dropped.contains(name.as_str());
            !is_dropped && !value.is_null()
        });
        if applies_defaults {
            for row in &self.rows {
                row.apply(object);
            }
            if let Some(rule) = self.rule {
                rule(object);
            }
        }
        for (name, value) in &self.added {
            if !object.contains_key(name) {
                object.insert(&**name, value.clone());
            }
        }
    }
}

/// The plans of all models.
pub(super) struct Table {
    /// Indexed by [`Model::index`].
    plans: Vec<Option<Plan>>,
    created: HashMap<Model, Value>,
    /// The model of `MicroTime`.
    pub(super) micro_time: Option<Model>,
}

impl Table {
    /// Returns the table built from the embedded data files.
    ///
    /// # Panics
    ///
    /// Panics if an embedded table is malformed.
    pub(super) fn builtin() -> &'static Self {
        static BUILTIN: Lazy<Table> = Lazy::new(|| {
            let defaults =
                serde_saphyr::from_str(DEFAULTS).expect("the embedded defaults.yaml is valid");
            let omitempty_rules = serde_saphyr::from_str(OMITEMPTY_RULES)
                .expect("the embedded omitempty.yaml is valid");
            Table::new(defaults, &omitempty_rules, Models::builtin())
        });
        &BUILTIN
    }

    fn new(
        file: DefaultsFile,
        omitempty_rules: &HashMap<String, OmitemptySpec>,
        models: &Models,
    ) -> Self {
        let omitempty_rules: HashMap<Model, &OmitemptySpec> = omitempty_rules
            .iter()
            .filter_map(|(name, omitempty)| Some((models.by_short_name(name)?, omitempty)))
            .collect();
        let mut plans: HashMap<Model, Plan> = HashMap::new();
        for model in reachable(models, omitempty_rules.keys().copied()) {
            let plan = omitempty_plan(models, model, omitempty_rules.get(&model).copied());
            plans.insert(model, plan);
        }
        for row in file.defaults {
            for model in row.at.iter().filter_map(|name| models.by_short_name(name)) {
                let row = compile(&row, model, &omitempty_rules, models);
                plans.entry(model).or_default().rows.push(row);
            }
        }
        for model in file
            .unrounded
            .iter()
            .filter_map(|name| models.by_short_name(name))
        {
            plans.entry(model).or_default().keeps_precision = true;
        }
        for (name, rule) in rules::RULES {
            if let Some(model) = models.by_short_name(name) {
                plans.entry(model).or_default().rule = Some(*rule);
            }
        }
        let created = file.created.into_iter().flat_map(|created| {
            let names = created.at.into_iter();
            names.filter_map(move |name| {
                Some((models.by_short_name(&name)?, created.status.clone()))
            })
        });
        let mut indexed = Vec::new();
        for (model, plan) in plans {
            indexed.resize_with(indexed.len().max(model.index() + 1), || None);
            indexed[model.index()] = Some(plan);
        }
        Self {
            plans: indexed,
            created: created.collect(),
            micro_time: models.by_short_name("io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime"),
        }
    }

    /// Returns the plan of a model, if it has one.
    pub(super) fn plan(&self, model: Model) -> Option<&Plan> {
        self.plans.get(model.index())?.as_ref()
    }

    /// Returns the initial status of a new object, or `None` if the client's status is kept.
    pub(super) fn initial_status(&self, model: Model) -> Option<&Value> {
        self.created.get(&model)
    }
}

/// Returns the given models and all models that they reference, transitively.
fn reachable(models: &Models, from: impl Iterator<Item = Model>) -> HashSet<Model> {
    let mut found: HashSet<Model> = from.collect();
    let mut next: Vec<&Schema> = found.iter().map(|model| models.get(*model)).collect();
    while let Some(schema) = next.pop() {
        match &schema.shape {
            Shape::Ref(model) if found.insert(*model) => next.push(models.get(*model)),
            Shape::List(schema) | Shape::Map(schema) => next.push(schema),
            Shape::Object(fields) => next.extend(fields.fields.values()),
            _ => {}
        }
    }
    found
}

/// Returns whether Go needs a pointer to distinguish the zero value of this type from a missing value.
fn has_zero_value(models: &Models, shape: &Shape) -> bool {
    match shape {
        Shape::Boolean | Shape::Integer { .. } | Shape::Number => true,
        Shape::String(format) => *format != Format::DateTime,
        Shape::List(_) | Shape::Map(_) => true,
        Shape::Ref(model) => {
            matches!(models.get(*model).shape, Shape::List(_) | Shape::Map(_))
        }
        _ => false,
    }
}

/// Builds the steps that imitate the serialization of the Go type.
fn omitempty_plan(models: &Models, model: Model, omitempty: Option<&OmitemptySpec>) -> Plan {
    let Shape::Object(fields) = &models.get(model).shape else {
        return Plan::default();
    };
    let is_kept = |name: &str| {
        omitempty.is_some_and(|omitempty| {
            omitempty.kept.contains(name) || omitempty.zeros.contains_key(name)
        })
    };
    let is_dropped =
        |name: &str| omitempty.is_some_and(|omitempty| omitempty.dropped.contains(name));
    let dropped = fields.fields.iter().filter(|(name, field)| {
        let is_serialized = is_kept(name)
            || (fields.required.iter().any(|required| **required == **name) && !is_dropped(name));
        !is_serialized && has_zero_value(models, &field.shape)
    });
    let objects = omitempty
        .into_iter()
        .flat_map(|omitempty| &omitempty.objects);
    let zeros = omitempty.into_iter().flat_map(|omitempty| &omitempty.zeros);
    let added = objects
        .map(|name| (name.as_str().into(), Value::Object(Map::new())))
        .chain(zeros.map(|(name, value)| (name.as_str().into(), value.clone())));
    Plan {
        dropped: dropped.map(|(name, _)| name.into()).collect(),
        added: added.collect(),
        ..Plan::default()
    }
}

fn compile(
    row: &RowSpec,
    model: Model,
    omitempty_rules: &HashMap<Model, &OmitemptySpec>,
    models: &Models,
) -> Row {
    let field_ref = |dotted: &str| {
        let path = path(dotted);
        let (parent, field) = resolve(models, model, &path);
        let is_kept = path.last().is_some_and(|last| {
            let omitempty = parent.and_then(|parent| omitempty_rules.get(&parent));
            omitempty.is_some_and(|omitempty| omitempty.kept.contains(&**last))
        });
        FieldRef {
            path,
            zero_is_missing: !is_kept
                && field.is_some_and(|field| has_zero_value(models, &field.shape)),
        }
    };
    let values = |value: &Value| value.as_array().cloned().unwrap_or_default();
    Row {
        is: row
            .when
            .is
            .iter()
            .map(|(dotted, value)| (field_ref(dotted), values(value)))
            .collect(),
        has: row
            .when
            .has
            .iter()
            .map(|dotted| field_ref(dotted))
            .collect(),
        lacks: row
            .when
            .lacks
            .iter()
            .map(|dotted| field_ref(dotted))
            .collect(),
        set: row
            .set
            .iter()
            .map(|(dotted, value)| (field_ref(dotted), value.clone()))
            .collect(),
    }
}

/// Returns the model that contains the last segment of a path, and the schema of that field.
fn resolve<'a>(
    models: &'a Models,
    model: Model,
    path: &[Text],
) -> (Option<Model>, Option<&'a Schema>) {
    let mut parent = Some(model);
    let mut field = None;
    let mut schema = models.get(model);
    for (index, name) in path.iter().enumerate() {
        field = models.field(schema, name);
        let Some(found) = field else {
            return (None, None);
        };
        if index + 1 < path.len() {
            parent = match found.shape {
                Shape::Ref(model) => Some(model),
                _ => None,
            };
        }
        schema = found;
    }
    (parent, field)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defaults() -> DefaultsFile {
        serde_saphyr::from_str(DEFAULTS).unwrap()
    }

    #[test]
    fn every_model_in_the_tables_exists() {
        let models = Models::builtin();
        let file = defaults();
        let omitempty_rules: HashMap<String, OmitemptySpec> =
            serde_saphyr::from_str(OMITEMPTY_RULES).unwrap();
        let names = file.defaults.iter().flat_map(|row| &row.at);
        let names = names.chain(file.created.iter().flat_map(|row| &row.at));
        let names = names.chain(&file.unrounded);
        for name in names.chain(omitempty_rules.keys()) {
            assert!(models.by_short_name(name).is_some(), "{name}");
        }
        for (name, _) in rules::RULES {
            assert!(models.by_short_name(name).is_some(), "{name}");
        }
    }

    #[test]
    fn every_path_in_the_default_rows_is_a_field() {
        let models = Models::builtin();
        for row in defaults().defaults {
            for name in &row.at {
                let model = models.by_short_name(name).unwrap();
                let conditions = row.when.is.keys().map(|name| name.as_str()).chain(
                    row.when
                        .has
                        .iter()
                        .chain(&row.when.lacks)
                        .map(String::as_str),
                );
                for dotted in row.set.keys().map(|name| name.as_str()).chain(conditions) {
                    let (_, field) = resolve(models, model, &path(dotted));
                    assert!(field.is_some(), "{name} {dotted}");
                }
            }
        }
    }

    #[test]
    fn every_field_in_the_omitempty_rules_exists() {
        let models = Models::builtin();
        let omitempty_rules: HashMap<String, OmitemptySpec> =
            serde_saphyr::from_str(OMITEMPTY_RULES).unwrap();
        for (name, omitempty) in &omitempty_rules {
            let model = models.get(models.by_short_name(name).unwrap());
            let fields = omitempty
                .kept
                .iter()
                .chain(&omitempty.objects)
                .map(String::as_str)
                .chain(omitempty.zeros.keys().map(|name| name.as_str()));
            for field in fields {
                assert!(models.field(model, field).is_some(), "{name} {field}");
            }
        }
    }
}
