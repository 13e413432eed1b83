//! What decoding finds wrong, and where, in the words of Go's decoder.

use super::protobuf::table::Table;
use super::{NESTED_LIMIT, too_many_nested};
use crate::scheme::schema::{Definition, Format, Schema, Schemas, Shape};

/// Upstream reports no more than these.
pub(super) const FAULTS_LIMIT: usize = 100;

/// The most bytes of all faults together, also of those reported before: each may contain a long key.
const FAULTS_BYTES: usize = 1 << 20;

/// A place in the decoded value, as steps from the inside out. It is on the stack, and gets a name only for errors.
#[derive(Clone, Copy)]
pub(super) enum Place<'a> {
    /// The whole.
    Root,
    /// A field, and the definition that has it.
    Field(&'a Place<'a>, &'a str, Option<Definition>),
    /// A value of a map.
    Key(&'a Place<'a>, &'a str),
    /// An item of a list.
    Index(&'a Place<'a>, usize),
}

impl<'a> Place<'a> {
    /// `spec.containers[0].name`.
    fn path(&self) -> String {
        let (outer, step) = match self {
            Self::Root => return String::new(),
            Self::Field(outer, name, _) | Self::Key(outer, name) => (outer, *name),
            Self::Index(outer, index) => return format!("{}[{index}]", outer.path()),
        };
        let mut path = outer.path();
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(step);
        path
    }

    /// The innermost field, with the definition that it is of.
    fn field(&self) -> Option<(&'a str, Option<Definition>)> {
        match *self {
            Self::Root => None,
            Self::Field(_, name, owner) => Some((name, owner)),
            Self::Key(outer, _) | Self::Index(outer, _) => outer.field(),
        }
    }

    /// `kind` or `apiVersion` of the whole.
    fn is_type_meta(&self) -> bool {
        matches!(self, Self::Field(Place::Root, "kind" | "apiVersion", _))
    }

    fn is_root(&self) -> bool {
        matches!(self, Self::Root)
    }
}

/// What decoding finds wrong.
pub(super) struct Findings<'s> {
    /// Faults that only matter for strict decoding.
    pub(super) faults: Vec<String>,
    /// How much of [`FAULTS_BYTES`] is used.
    told: usize,
    /// How many maps and lists there are so far.
    nested: usize,
    /// The first value that is wrong.
    pub(super) error: Option<String>,
    /// The same for `apiVersion` and `kind`, which upstream checks before anything else.
    pub(super) type_meta_error: Option<String>,
    /// Whether a tree is turned into an object: Go has other words for wrong types then.
    pub(super) is_restored: bool,
    schemas: &'s Schemas,
}

impl<'s> Findings<'s> {
    pub(super) fn new(schemas: &'s Schemas) -> Self {
        Self {
            faults: Vec::new(),
            told: 0,
            nested: 0,
            error: None,
            type_meta_error: None,
            is_restored: false,
            schemas,
        }
    }

    /// Counts a map or list. Fails if there are too many.
    pub(super) fn nest(&mut self) -> Result<(), String> {
        self.nested += 1;
        match self.nested <= NESTED_LIMIT {
            true => Ok(()),
            false => Err(too_many_nested()),
        }
    }

    /// A field that the schema does not have.
    pub(super) fn unknown(&mut self, outer: &Place<'_>, name: &str) {
        self.fault(|| format!("unknown field {:?}", Place::Key(outer, name).path()));
    }

    /// A field that is there twice.
    pub(super) fn duplicate(&mut self, outer: &Place<'_>, name: &str) {
        self.fault(|| format!("duplicate field {:?}", Place::Key(outer, name).path()));
    }

    /// A fault that only matters for strict decoding. Each is reported once.
    pub(super) fn fault(&mut self, fault: impl FnOnce() -> String) {
        if self.faults.len() >= FAULTS_LIMIT || self.told >= FAULTS_BYTES {
            return;
        }
        let fault = fault();
        self.told += fault.len();
        if !self.faults.contains(&fault) {
            self.faults.push(fault);
        }
    }

    /// A value that cannot be read, and why. Only the first one counts.
    pub(super) fn refuse(&mut self, why: impl FnOnce() -> String) {
        if self.error.is_none() {
            self.error = Some(why());
        }
    }

    /// A value of another type than the schema says. `what` describes the value: `string`, `number 1.5`.
    pub(super) fn mistyped(&mut self, what: &str, schema: &Schema, place: &Place<'_>) {
        if place.is_root() {
            // The type that upstream first reads from every body, as Go prints it.
            const TYPE_META: &str = r#"struct { APIVersion string "json:\"apiVersion,omitempty\""; Kind string "json:\"kind,omitempty\"" }"#;
            self.type_meta_error = Some(format!(
                "couldn't get version/kind; json parse error: json: cannot unmarshal {what} into Go value of type {TYPE_META}"
            ));
            return;
        }
        if place.is_type_meta() {
            let (name, _) = place.field().unwrap_or_default();
            self.type_meta_error.get_or_insert_with(|| {
                format!(
                    "couldn't get version/kind; json parse error: json: cannot unmarshal {what} into Go struct field .{name} of type string"
                )
            });
            return;
        }
        if self.error.is_none() && self.is_restored {
            self.error = Some(self.not_restored(what, schema, place));
        }
        if self.error.is_none() {
            let (owner, path) = self.go_field(place);
            let go_type = self.go_type(schema, place);
            self.error = Some(format!(
                "json: cannot unmarshal {what} into Go struct field {owner}.{path} of type {go_type}"
            ));
        }
    }

    /// The error for a value that cannot be turned into Go's type.
    fn not_restored(&self, what: &str, schema: &Schema, place: &Place<'_>) -> String {
        let from = match what {
            "object" => "map",
            "array" => "slice",
            what if what.starts_with("number") && what.contains('.') => "float64",
            what if what.starts_with("number") => "int64",
            what => what,
        };
        match (self.schemas.shape(schema), from) {
            (Shape::Object(_), _) => format!("cannot restore struct from: {from}"),
            (Shape::Map(_), _) => format!("cannot restore map from {from}"),
            (Shape::List(_), _) => format!("cannot restore slice from {from}"),
            (Shape::Text(_), "int64") | (Shape::Integer { .. }, "float64") => {
                format!("cannot convert {from} to {}", self.go_type(schema, place))
            }
            _ => format!("unrecognized type: {}", self.plain_go_type(schema)),
        }
    }

    /// The Go struct that has a field, and the path to that field, without keys and places in lists. An embedded struct
    /// counts as a field, though JSON does not show it.
    fn go_field(&self, place: &Place<'_>) -> (&str, String) {
        let mut names = Vec::new();
        let mut at = place;
        loop {
            at = match at {
                Place::Root => break,
                Place::Field(outer, name, owner) => {
                    names.push(*name);
                    let owner = owner.map_or("", |owner| self.schemas.name(owner));
                    names.extend(Table::builtin().embedding(owner, name).into_iter().rev());
                    outer
                }
                Place::Key(outer, _) | Place::Index(outer, _) => outer,
            };
        }
        names.reverse();
        let owner = place.field().and_then(|(_, owner)| owner);
        let owner = owner.map_or("", |owner| last_part(self.schemas.name(owner)));
        (owner, names.join("."))
    }

    /// The type of a value as Go prints it.
    fn go_type(&self, schema: &Schema, place: &Place<'_>) -> String {
        let named = place.field().and_then(|(name, owner)| {
            let (owner, name) = (self.schemas.name(owner?), name);
            Table::builtin().go_type(owner, name)
        });
        if let Some(named) = named {
            // The table has the type of the field, or of its items if the field is a list.
            let is_field = matches!(place, Place::Field(..));
            let is_inside = matches!(place, Place::Index(..));
            match self.schemas.shape(schema) {
                Shape::List(_) if is_field => return format!("[]{named}"),
                Shape::Text(Format::Plain) if is_field || is_inside => return named.to_owned(),
                Shape::Map(_) if is_field => return named.to_owned(),
                _ => {}
            }
        }
        self.plain_go_type(schema)
    }

    fn plain_go_type(&self, schema: &Schema) -> String {
        if let Shape::Defined(definition) = schema.shape
            && let Shape::Object(_) = self.schemas.shape(schema)
        {
            let name = self.schemas.name(definition);
            let mut parts = name.rsplit('.');
            let kind = parts.next().unwrap_or_default();
            return format!("{}.{kind}", parts.next().unwrap_or_default());
        }
        match self.schemas.shape(schema) {
            Shape::Boolean => "bool".to_owned(),
            Shape::Integer { is_long: false } | Shape::IntOrString => "int32".to_owned(),
            Shape::Integer { is_long: true } => "int64".to_owned(),
            Shape::Number => "float64".to_owned(),
            Shape::Text(Format::Bytes) => "[]uint8".to_owned(),
            Shape::Text(_) => "string".to_owned(),
            Shape::Quantity => "resource.Quantity".to_owned(),
            Shape::List(items) => format!("[]{}", self.plain_go_type(items)),
            Shape::Map(values) => format!("map[string]{}", self.plain_go_type(values)),
            Shape::Any | Shape::Object(_) | Shape::Defined(_) => "interface {}".to_owned(),
        }
    }
}

fn last_part(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}
