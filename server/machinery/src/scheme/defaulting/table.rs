//! The tables of defaults and forms, read once and arranged by definition.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use serde::Deserialize;

use super::rules::{self, Rule};
use crate::json::{Map, Text, Value};
use crate::scheme::schema::{Definition, Format, Schema, Schemas, Shape};

/// Rows of defaults.
const DEFAULTS: &str = include_str!("../../../data/defaults.yaml");

/// Which fields Go's types write, and which they do not.
const FORMS: &str = include_str!("../../../data/forms.yaml");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DefaultsFile {
    defaults: Vec<RowText>,
    unrounded: Vec<String>,
    created: Vec<CreatedText>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RowText {
    at: Vec<String>,
    #[serde(default)]
    when: WhenText,
    set: Map,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct WhenText {
    #[serde(default)]
    is: Map,
    #[serde(default)]
    has: Vec<String>,
    #[serde(default)]
    lacks: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreatedText {
    at: Vec<String>,
    status: Value,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct FormText {
    #[serde(default)]
    kept: HashSet<String>,
    #[serde(default)]
    dropped: HashSet<String>,
    #[serde(default)]
    objects: Vec<String>,
    #[serde(default)]
    zeros: Map,
}

/// Names of fields, from the outermost on.
type Path = Vec<Text>;

fn path(text: &str) -> Path {
    text.split('.').map(Into::into).collect()
}

/// A field of an object, or of an object in it.
#[derive(Clone)]
struct Place {
    path: Path,
    /// Whether an empty value counts as missing, as it does in Go without a pointer.
    is_missing_if_empty: bool,
}

impl Place {
    fn value<'a>(&self, object: &'a Map) -> Option<&'a Value> {
        let (last, above) = self.path.split_last()?;
        let mut object = object;
        for name in above {
            object = super::object_at(object, name)?;
        }
        object
            .get(last)
            .filter(|value| !(self.is_missing_if_empty && is_empty(value)))
    }

    /// Sets the field if it is missing, unless a value on the way to it is not an object.
    fn set(&self, object: &mut Map, value: &Value) {
        let Some((last, above)) = self.path.split_last() else {
            return;
        };
        if self.value(object).is_some() {
            return;
        }
        let mut object = object;
        for name in above {
            let Some(next) = super::object_of(object, name) else {
                return;
            };
            object = next;
        }
        object.insert(&**last, value.clone());
    }
}

/// Fields that are set if a condition holds.
#[derive(Clone)]
struct Row {
    is: Vec<(Place, Vec<Value>)>,
    has: Vec<Place>,
    lacks: Vec<Place>,
    set: Vec<(Place, Value)>,
}

impl Row {
    fn apply(&self, object: &mut Map) {
        let is_one_of = |(place, values): &(Place, Vec<Value>)| {
            place
                .value(object)
                .is_some_and(|value| values.contains(value))
        };
        let holds = self.is.iter().all(is_one_of)
            && self.has.iter().all(|place| place.value(object).is_some())
            && self.lacks.iter().all(|place| place.value(object).is_none());
        if holds {
            for (place, value) in &self.set {
                place.set(object, value);
            }
        }
    }
}

/// Whether a value is the zero value of Go's type.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// What is to be done with objects of a definition.
#[derive(Default)]
pub(super) struct Plan {
    /// Fields that are removed if they are empty.
    dropped: HashSet<Box<str>>,
    rows: Vec<Row>,
    rule: Option<Rule>,
    /// Whether amounts in its maps keep parts that are smaller than a thousandth.
    pub(super) is_unrounded: bool,
    /// Fields that are added, each with its value.
    added: Vec<(Text, Value)>,
}

impl Plan {
    /// Carries out the plan, in the order that [`super`] describes. Null counts as missing, as for pointers in Go.
    pub(super) fn apply(&self, object: &mut Map, has_defaults: bool) {
        object.retain(|name, value| {
            let is_dropped = is_empty(value) && self.dropped.contains(name.as_str());
            !is_dropped && !value.is_null()
        });
        if has_defaults {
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

/// All plans.
pub(super) struct Table {
    /// By the number of the definition.
    plans: Vec<Option<Plan>>,
    created: HashMap<Definition, Value>,
    /// The definition of times that are written with their microseconds.
    pub(super) micro_time: Option<Definition>,
}

impl Table {
    /// The tables that ship with the binary.
    ///
    /// # Panics
    ///
    /// If a table in the binary is damaged.
    pub(super) fn builtin() -> &'static Self {
        static BUILTIN: LazyLock<Table> = LazyLock::new(|| {
            let defaults = serde_saphyr::from_str(DEFAULTS)
                .expect("the table of defaults is part of the binary");
            let forms =
                serde_saphyr::from_str(FORMS).expect("the table of forms is part of the binary");
            Table::of(defaults, &forms, Schemas::builtin())
        });
        &BUILTIN
    }

    fn of(file: DefaultsFile, forms: &HashMap<String, FormText>, schemas: &Schemas) -> Self {
        let forms: HashMap<Definition, &FormText> = forms
            .iter()
            .filter_map(|(name, form)| Some((schemas.short(name)?, form)))
            .collect();
        let mut plans: HashMap<Definition, Plan> = HashMap::new();
        for definition in reachable(schemas, forms.keys().copied()) {
            let plan = form_plan(schemas, definition, forms.get(&definition).copied());
            plans.insert(definition, plan);
        }
        for row in file.defaults {
            for definition in row.at.iter().filter_map(|name| schemas.short(name)) {
                let row = compile(&row, definition, &forms, schemas);
                plans.entry(definition).or_default().rows.push(row);
            }
        }
        for definition in file.unrounded.iter().filter_map(|name| schemas.short(name)) {
            plans.entry(definition).or_default().is_unrounded = true;
        }
        for (name, rule) in rules::RULES {
            if let Some(definition) = schemas.short(name) {
                plans.entry(definition).or_default().rule = Some(*rule);
            }
        }
        let created = file.created.into_iter().flat_map(|created| {
            let definitions = created.at.into_iter();
            definitions
                .filter_map(move |name| Some((schemas.short(&name)?, created.status.clone())))
        });
        let mut numbered = Vec::new();
        for (definition, plan) in plans {
            numbered.resize_with(numbered.len().max(definition.number() + 1), || None);
            numbered[definition.number()] = Some(plan);
        }
        Self {
            plans: numbered,
            created: created.collect(),
            micro_time: schemas.short("io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime"),
        }
    }

    /// What is to be done with objects of a definition, if anything.
    pub(super) fn plan(&self, definition: Definition) -> Option<&Plan> {
        self.plans.get(definition.number())?.as_ref()
    }

    /// The status of a new object. `None` if the status stays as the client sent it.
    pub(super) fn created_status(&self, definition: Definition) -> Option<&Value> {
        self.created.get(&definition)
    }
}

/// Some definitions, and all definitions that they refer to.
fn reachable(schemas: &Schemas, from: impl Iterator<Item = Definition>) -> HashSet<Definition> {
    let mut found: HashSet<Definition> = from.collect();
    let mut next: Vec<&Schema> = found
        .iter()
        .map(|definition| schemas.get(*definition))
        .collect();
    while let Some(schema) = next.pop() {
        match &schema.shape {
            Shape::Defined(definition) if found.insert(*definition) => {
                next.push(schemas.get(*definition))
            }
            Shape::List(schema) | Shape::Map(schema) => next.push(schema),
            Shape::Object(fields) => next.extend(fields.fields.values()),
            _ => {}
        }
    }
    found
}

/// Whether Go needs a pointer to tell an empty value of this shape from a missing one.
fn has_empty_value(schemas: &Schemas, shape: &Shape) -> bool {
    match shape {
        Shape::Boolean | Shape::Integer { .. } | Shape::Number => true,
        Shape::Text(format) => *format != Format::DateTime,
        Shape::List(_) | Shape::Map(_) => true,
        Shape::Defined(definition) => {
            matches!(
                schemas.get(*definition).shape,
                Shape::List(_) | Shape::Map(_)
            )
        }
        _ => false,
    }
}

/// The part of a plan that comes from Go's types.
fn form_plan(schemas: &Schemas, definition: Definition, form: Option<&FormText>) -> Plan {
    let Shape::Object(fields) = &schemas.get(definition).shape else {
        return Plan::default();
    };
    let is_kept = |name: &str| {
        form.is_some_and(|form| form.kept.contains(name) || form.zeros.contains_key(name))
    };
    let is_dropped = |name: &str| form.is_some_and(|form| form.dropped.contains(name));
    let dropped = fields.fields.iter().filter(|(name, field)| {
        let is_written = is_kept(name)
            || (fields.required.iter().any(|one| **one == **name) && !is_dropped(name));
        !is_written && has_empty_value(schemas, &field.shape)
    });
    let objects = form.into_iter().flat_map(|form| &form.objects);
    let zeros = form.into_iter().flat_map(|form| &form.zeros);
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
    row: &RowText,
    definition: Definition,
    forms: &HashMap<Definition, &FormText>,
    schemas: &Schemas,
) -> Row {
    let place = |text: &str| {
        let path = path(text);
        let (owner, field) = resolve(schemas, definition, &path);
        let is_kept = path.last().is_some_and(|last| {
            let form = owner.and_then(|owner| forms.get(&owner));
            form.is_some_and(|form| form.kept.contains(&**last))
        });
        Place {
            path,
            is_missing_if_empty: !is_kept
                && field.is_some_and(|field| has_empty_value(schemas, &field.shape)),
        }
    };
    let values = |value: &Value| value.as_array().cloned().unwrap_or_default();
    Row {
        is: row
            .when
            .is
            .iter()
            .map(|(text, value)| (place(text), values(value)))
            .collect(),
        has: row.when.has.iter().map(|text| place(text)).collect(),
        lacks: row.when.lacks.iter().map(|text| place(text)).collect(),
        set: row
            .set
            .iter()
            .map(|(text, value)| (place(text), value.clone()))
            .collect(),
    }
}

/// The definition that a path ends in, and the field there.
fn resolve<'a>(
    schemas: &'a Schemas,
    definition: Definition,
    path: &[Text],
) -> (Option<Definition>, Option<&'a Schema>) {
    let mut owner = Some(definition);
    let mut field = None;
    let mut schema = schemas.get(definition);
    for (place, name) in path.iter().enumerate() {
        field = schemas.field(schema, name);
        let Some(found) = field else {
            return (None, None);
        };
        if place + 1 < path.len() {
            owner = match found.shape {
                Shape::Defined(definition) => Some(definition),
                _ => None,
            };
        }
        schema = found;
    }
    (owner, field)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defaults() -> DefaultsFile {
        serde_saphyr::from_str(DEFAULTS).unwrap()
    }

    #[test]
    fn every_definition_in_the_tables_exists() {
        let schemas = Schemas::builtin();
        let file = defaults();
        let forms: HashMap<String, FormText> = serde_saphyr::from_str(FORMS).unwrap();
        let names = file.defaults.iter().flat_map(|row| &row.at);
        let names = names.chain(file.created.iter().flat_map(|row| &row.at));
        let names = names.chain(&file.unrounded);
        for name in names.chain(forms.keys()) {
            assert!(schemas.short(name).is_some(), "{name}");
        }
        for (name, _) in rules::RULES {
            assert!(schemas.short(name).is_some(), "{name}");
        }
    }

    #[test]
    fn every_path_in_the_default_rows_is_a_field() {
        let schemas = Schemas::builtin();
        for row in defaults().defaults {
            for name in &row.at {
                let definition = schemas.short(name).unwrap();
                let conditions = row.when.is.keys().map(|name| name.as_str()).chain(
                    row.when
                        .has
                        .iter()
                        .chain(&row.when.lacks)
                        .map(String::as_str),
                );
                for text in row.set.keys().map(|name| name.as_str()).chain(conditions) {
                    let (_, field) = resolve(schemas, definition, &path(text));
                    assert!(field.is_some(), "{name} {text}");
                }
            }
        }
    }

    #[test]
    fn every_field_in_the_forms_exists() {
        let schemas = Schemas::builtin();
        let forms: HashMap<String, FormText> = serde_saphyr::from_str(FORMS).unwrap();
        for (name, form) in &forms {
            let definition = schemas.get(schemas.short(name).unwrap());
            let fields = form
                .kept
                .iter()
                .chain(&form.objects)
                .map(String::as_str)
                .chain(form.zeros.keys().map(|name| name.as_str()));
            for field in fields {
                assert!(schemas.field(definition, field).is_some(), "{name} {field}");
            }
        }
    }
}
