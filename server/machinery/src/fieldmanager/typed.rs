//! A schema as server-side apply sees it: which values are owned as a whole, and how the items of a list are told apart.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::set::{By, Step, write_escaped};
use super::table::{Facts, TABLE};
use crate::json::Value;
use crate::patch;
use crate::scheme::schema::{Definition, Format, ListKind, Schema, Schemas, Shape};

static ANYTHING: LazyLock<Schema> = LazyLock::new(Schema::default);

/// No more errors are collected once they have this many bytes.
pub(super) const MOST_TOLD: usize = 256 * 1024;

/// The type of a value.
#[derive(Clone, Copy)]
pub(super) struct Type<'s> {
    schema: &'s Schema,
    facts: Option<&'static Facts>,
    is_atomic: bool,
    /// Unknown fields are kept, here or further up.
    is_open: bool,
}

/// How a value is owned.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Whole,
    ByFields,
    ByItems,
}

impl<'s> Type<'s> {
    pub(super) fn of(schema: &'s Schema) -> Self {
        Self::inside(schema, false)
    }

    pub(super) fn defined(definition: Definition) -> Self {
        let schema = Schemas::builtin().get(definition);
        Self {
            schema,
            facts: TABLE.facts(definition),
            is_atomic: schema.is_atomic || Some(definition) == TABLE.raw,
            is_open: false,
        }
    }

    pub(super) fn anything() -> Self {
        Self::of(&ANYTHING)
    }

    fn inside(schema: &'s Schema, is_open: bool) -> Self {
        if let Shape::Defined(definition) = schema.shape {
            return Self::defined(definition);
        }
        let keeps_unknown = schema
            .rules
            .as_ref()
            .is_some_and(|rules| rules.keeps_unknown);
        Self {
            schema,
            facts: None,
            is_atomic: schema.is_atomic,
            is_open: is_open || keeps_unknown,
        }
    }

    fn is_untyped(self) -> bool {
        matches!(self.schema.shape, Shape::Any | Shape::IntOrString)
            || self
                .schema
                .rules
                .as_ref()
                .is_some_and(|rules| rules.is_untyped)
    }

    /// How a value of this type is owned. The value only matters if the schema names no type.
    pub(super) fn form(self, value: &Value) -> Form {
        let (is_map, is_list) = match &self.schema.shape {
            _ if self.is_untyped() => (value.is_object() || value.is_null(), value.is_array()),
            Shape::Object(_) | Shape::Map(_) => (true, false),
            shape => (false, matches!(shape, Shape::List(_))),
        };
        if is_map && !self.is_atomic {
            Form::ByFields
        } else if is_list && self.schema.list != ListKind::Atomic {
            Form::ByItems
        } else {
            Form::Whole
        }
    }

    /// Whether the schema says that this is a list or a map, and owned as a whole.
    pub(super) fn is_declared_whole(self) -> bool {
        match &self.schema.shape {
            Shape::List(_) => self.schema.list == ListKind::Atomic,
            Shape::Object(fields) => self.is_atomic && !fields.fields.is_empty(),
            _ => self.is_atomic,
        }
    }

    /// The type of a field, and whether the schema names the field.
    pub(super) fn field(self, name: &str) -> (Self, bool) {
        let (schema, is_named) = match &self.schema.shape {
            Shape::Object(fields) => fields
                .fields
                .get(name)
                .map_or((&*ANYTHING, false), |field| (field, true)),
            Shape::Map(values) => (&**values, false),
            _ => (&*ANYTHING, false),
        };
        let mut field = Self::inside(schema, self.is_open);
        field.is_atomic &= !self
            .facts
            .is_some_and(|facts| facts.granular.iter().any(|one| one == name));
        (field, is_named)
    }

    pub(super) fn items(self) -> Self {
        match &self.schema.shape {
            Shape::List(items) => Self::inside(items, self.is_open),
            _ => Self::anything(),
        }
    }

    /// The type of a part, and whether it is a field that the schema names.
    pub(super) fn part(self, step: &Step) -> (Self, bool) {
        match step.by {
            By::Name => self.field(&step.text),
            _ => (self.items(), false),
        }
    }

    /// The fields that upstream has as null where we leave them out.
    pub(super) fn nulls(self) -> &'static [String] {
        self.facts.map_or(&[], |facts| &facts.nulls)
    }

    /// Whether a value lacks one of those fields, at any depth.
    pub(super) fn lacks_nulls(self, value: &Value) -> bool {
        match value {
            Value::Object(fields) => {
                let mut nested = fields
                    .iter()
                    .filter(|(_, one)| one.is_object() || one.is_array());
                self.nulls().iter().any(|name| !fields.contains_key(name))
                    || nested.any(|(name, field)| self.field(name).0.lacks_nulls(field))
            }
            Value::Array(items) => items.iter().any(|item| self.items().lacks_nulls(item)),
            _ => false,
        }
    }

    /// Adds them.
    pub(super) fn add_nulls(self, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (name, field) in fields
                    .iter_mut()
                    .filter(|(_, one)| one.is_object() || one.is_array())
                {
                    self.field(name).0.add_nulls(field);
                }
                for name in self.nulls() {
                    if !fields.contains_key(name) {
                        fields.insert(name.clone(), Value::Null);
                    }
                }
            }
            Value::Array(items) => items
                .iter_mut()
                .for_each(|item| self.items().add_nulls(item)),
            _ => {}
        }
    }

    /// The step to an item of this list.
    pub(super) fn step(self, item: &Value) -> Step {
        let ListKind::Map(keys) = &self.schema.list else {
            return Step::new(By::Value, item.to_string());
        };
        let items = self.items();
        let default = |name: &str| match items.facts {
            Some(facts) => facts.keys.get(name),
            None => items.field(name).0.schema.rules.as_ref()?.default.as_ref(),
        };
        let mut keys: Vec<&str> = keys.iter().map(|name| &**name).collect();
        keys.sort_unstable();
        let mut text = String::with_capacity(48);
        text.push('{');
        for name in keys {
            let Some(value) = item.get(name).or_else(|| default(name)) else {
                continue;
            };
            text.push_str(if text.len() > 1 { ",\"" } else { "\"" });
            write_escaped(name, &mut text);
            text.push_str("\":");
            text.push_str(&value.to_string());
        }
        text.push('}');
        Step::new(By::Keys, text)
    }

    /// Checks that an applied object fits. Errors are in upstream's words.
    pub(super) fn check(self, value: &Value) -> Result<(), String> {
        let mut check = Check::default();
        check.value(self, value);
        match check.errors.len() {
            0 => Ok(()),
            1 => Err(check.errors.concat()),
            _ => Err(format!("errors:\n  {}", check.errors.join("\n  "))),
        }
    }

    fn takes_other_fields(self) -> bool {
        let Shape::Object(fields) = &self.schema.shape else {
            return true;
        };
        let said = self.schema.rules.as_ref().and_then(|rules| rules.others);
        said.unwrap_or(self.is_open || fields.fields.is_empty())
    }

    /// What is wrong with the type of a value itself.
    fn misfit(self, value: &Value) -> Option<String> {
        let has_format = self.schema.rules.as_ref().is_some_and(|rules| {
            rules
                .format
                .as_ref()
                .is_some_and(|format| &*format.name != "byte")
        });
        let is_scalar = !value.is_object() && !value.is_array();
        let (fits, wanted) = match &self.schema.shape {
            _ if value.is_null() || self.is_untyped() => return None,
            Shape::Object(_) | Shape::Map(_) => (value.is_object(), "map"),
            Shape::List(_) => (value.is_array(), "list"),
            Shape::Boolean => (value.is_boolean(), "boolean"),
            Shape::Integer { .. } | Shape::Number => (value.is_number(), "numeric (int or float)"),
            Shape::Text(Format::Plain | Format::Bytes) if !has_format => {
                (value.is_string(), "string")
            }
            _ => (is_scalar, "any scalar"),
        };
        let got = || match (wanted, value) {
            ("string", _) => format!("&value.valueUnstructured{{Value:{value}}}"),
            ("numeric (int or float)", Value::String(_)) => "string".to_owned(),
            ("numeric (int or float)", Value::Bool(_)) => "bool".to_owned(),
            ("numeric (int or float)", Value::Array(_)) => "[]interface {}".to_owned(),
            ("numeric (int or float)", _) => "map[string]interface {}".to_owned(),
            _ => format!("&{{{}}}", patch::shown(value)),
        };
        (!fits).then(|| format!("expected {wanted}, got {}", got()))
    }

    /// Why an item of this list cannot be told from others.
    fn lacks_identity(self, item: &Value, step: &Step) -> Option<String> {
        Some(match (&self.schema.list, item) {
            (ListKind::Map(keys), Value::Object(_)) if &*step.text == "{}" => {
                let keys: Vec<_> = keys.iter().map(|key| format!("{key:?}")).collect();
                format!(
                    "with keys has an element that omits all key fields [{}] (and doesn't have default values for any key fields)",
                    keys.join(" ")
                )
            }
            (ListKind::Map(_), Value::Object(_)) => return None,
            (ListKind::Map(_), Value::Null) => "with keys may not have a null element".to_owned(),
            (ListKind::Map(_), _) => "with keys may not have non-map elements".to_owned(),
            (ListKind::Set, Value::Null) => {
                "without keys has an element that's an explicit null".to_owned()
            }
            _ => return None,
        })
    }
}

#[derive(Default)]
struct Check<'v> {
    path: Vec<Way<'v>>,
    errors: Vec<String>,
    told: usize,
}

enum Way<'v> {
    Field(&'v str),
    Item(Step),
}

impl<'v> Check<'v> {
    fn refuse(&mut self, why: &str) {
        if self.told > MOST_TOLD {
            return;
        }
        let path = self.path.iter().map(|way| match way {
            Way::Field(name) => format!(".{name}"),
            Way::Item(step) => step.to_string(),
        });
        let error = format!("{}: {why}", path.collect::<String>());
        self.told += error.len();
        self.errors.push(error);
    }

    fn value(&mut self, of: Type<'_>, value: &'v Value) {
        if let Some(why) = of.misfit(value) {
            return self.refuse(&why);
        }
        for (name, field) in value.as_object().into_iter().flatten() {
            self.path.push(Way::Field(name));
            match of.field(name) {
                (_, false) if !of.takes_other_fields() => {
                    self.refuse("field not declared in schema")
                }
                (inner, _) => self.value(inner, field),
            }
            self.path.pop();
        }
        let mut seen = BTreeSet::new();
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            let step = match of.schema.list {
                ListKind::Atomic => Step::new(By::Index, index.to_string()),
                _ => of.step(item),
            };
            if let Some(why) = of.lacks_identity(item, &step) {
                return self.refuse(&format!("element {index}: associative list {why}"));
            }
            if step.by != By::Index && !seen.insert(step.clone()) {
                self.refuse(&format!("duplicate entries for key {step}"));
            }
            self.path.push(Way::Item(step));
            self.value(of.items(), item);
            self.path.pop();
        }
    }
}
