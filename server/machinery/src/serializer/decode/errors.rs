//! Collects decoding errors with their field paths. Messages match Go's decoder.

use super::protobuf::table::Table;
use super::{MAX_CONTAINERS, too_many_containers};
use crate::scheme::schema::{Format, Model, Models, Schema, Shape};

/// Upstream's limit on the number of strict decoding errors.
pub(super) const MAX_STRICT_ERRORS: usize = 100;

/// Limits the total size of strict decoding errors, including repeated ones, since each may contain a long key.
const MAX_STRICT_ERROR_BYTES: usize = 1 << 20;

/// A field path, as a linked list from the innermost segment outwards. It lives on the stack and is only formatted for
/// errors.
#[derive(Clone, Copy)]
pub(super) enum FieldPath<'a> {
    /// The root object.
    Root,
    /// A field, and the schema that declares it.
    Field(&'a FieldPath<'a>, &'a str, Option<Model>),
    /// A map value.
    Key(&'a FieldPath<'a>, &'a str),
    /// A list element.
    Index(&'a FieldPath<'a>, usize),
}

impl<'a> FieldPath<'a> {
    /// Formats the path, for example `spec.containers[0].name`.
    fn path(&self) -> String {
        let (parent, step) = match self {
            Self::Root => return String::new(),
            Self::Field(parent, name, _) | Self::Key(parent, name) => (parent, *name),
            Self::Index(parent, index) => return format!("{}[{index}]", parent.path()),
        };
        let mut path = parent.path();
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(step);
        path
    }

    /// Returns the innermost field and the schema that declares it.
    fn field(&self) -> Option<(&'a str, Option<Model>)> {
        match *self {
            Self::Root => None,
            Self::Field(_, name, owner) => Some((name, owner)),
            Self::Key(parent, _) | Self::Index(parent, _) => parent.field(),
        }
    }

    /// Returns whether this is the top-level `kind` or `apiVersion`.
    fn is_type_meta(&self) -> bool {
        matches!(self, Self::Field(FieldPath::Root, "kind" | "apiVersion", _))
    }

    fn is_root(&self) -> bool {
        matches!(self, Self::Root)
    }
}

/// The errors found while decoding one body.
pub(super) struct DecodeErrors<'s> {
    /// Errors that only fail strict decoding.
    pub(super) strict_errors: Vec<String>,
    /// Counted against [`MAX_STRICT_ERROR_BYTES`].
    strict_error_bytes: usize,
    /// The number of maps and lists decoded so far.
    containers: usize,
    /// The error for the first invalid value.
    pub(super) error: Option<String>,
    /// The error for an invalid `apiVersion` or `kind`, which upstream checks before anything else.
    pub(super) type_meta_error: Option<String>,
    /// Whether to use the type errors of Go's unstructured converter instead of its JSON decoder's.
    pub(super) is_unstructured: bool,
    schemas: &'s Models,
}

impl<'s> DecodeErrors<'s> {
    pub(super) fn new(schemas: &'s Models) -> Self {
        Self {
            strict_errors: Vec::new(),
            strict_error_bytes: 0,
            containers: 0,
            error: None,
            type_meta_error: None,
            is_unstructured: false,
            schemas,
        }
    }

    /// Counts a map or list. Fails if there are too many.
    pub(super) fn count_container(&mut self) -> Result<(), String> {
        self.containers += 1;
        match self.containers <= MAX_CONTAINERS {
            true => Ok(()),
            false => Err(too_many_containers()),
        }
    }

    /// Records an unknown field.
    pub(super) fn unknown(&mut self, parent: &FieldPath<'_>, name: &str) {
        self.strict_error(|| format!("unknown field {:?}", FieldPath::Key(parent, name).path()));
    }

    /// Records a duplicate field.
    pub(super) fn duplicate(&mut self, parent: &FieldPath<'_>, name: &str) {
        self.strict_error(|| format!("duplicate field {:?}", FieldPath::Key(parent, name).path()));
    }

    /// Records a strict decoding error, unless it has been recorded already.
    pub(super) fn strict_error(&mut self, strict_error: impl FnOnce() -> String) {
        if self.strict_errors.len() >= MAX_STRICT_ERRORS
            || self.strict_error_bytes >= MAX_STRICT_ERROR_BYTES
        {
            return;
        }
        let strict_error = strict_error();
        self.strict_error_bytes += strict_error.len();
        if !self.strict_errors.contains(&strict_error) {
            self.strict_errors.push(strict_error);
        }
    }

    /// Records an invalid value. Only the first error is kept.
    pub(super) fn fail(&mut self, reason: impl FnOnce() -> String) {
        if self.error.is_none() {
            self.error = Some(reason());
        }
    }

    /// Records a value whose type does not match the schema. `found` describes the value: `string`, `number 1.5`.
    pub(super) fn type_mismatch(&mut self, found: &str, schema: &Schema, path: &FieldPath<'_>) {
        if path.is_root() {
            // The Go type that upstream first decodes every body into.
            const TYPE_META: &str = r#"struct { APIVersion string "json:\"apiVersion,omitempty\""; Kind string "json:\"kind,omitempty\"" }"#;
            self.type_meta_error = Some(format!(
                "couldn't get version/kind; json parse error: json: cannot unmarshal {found} into Go value of type {TYPE_META}"
            ));
            return;
        }
        if path.is_type_meta() {
            let (name, _) = path.field().unwrap_or_default();
            self.type_meta_error.get_or_insert_with(|| {
                format!(
                    "couldn't get version/kind; json parse error: json: cannot unmarshal {found} into Go struct field .{name} of type string"
                )
            });
            return;
        }
        if self.error.is_none() && self.is_unstructured {
            self.error = Some(self.unstructured_error(found, schema, path));
        }
        if self.error.is_none() {
            let (owner, go_path) = self.go_field(path);
            let go_type = self.go_type(schema, path);
            self.error = Some(format!(
                "json: cannot unmarshal {found} into Go struct field {owner}.{go_path} of type {go_type}"
            ));
        }
    }

    /// Returns the unstructured converter's error for a type mismatch.
    fn unstructured_error(&self, found: &str, schema: &Schema, path: &FieldPath<'_>) -> String {
        let from = match found {
            "object" => "map",
            "array" => "slice",
            found if found.starts_with("number") && found.contains('.') => "float64",
            found if found.starts_with("number") => "int64",
            found => found,
        };
        match (self.schemas.shape(schema), from) {
            (Shape::Object(_), _) => format!("cannot restore struct from: {from}"),
            (Shape::Map(_), _) => format!("cannot restore map from {from}"),
            (Shape::List(_), _) => format!("cannot restore slice from {from}"),
            (Shape::String(_), "int64") | (Shape::Integer { .. }, "float64") => {
                format!("cannot convert {from} to {}", self.go_type(schema, path))
            }
            _ => format!("unrecognized type: {}", self.plain_go_type(schema)),
        }
    }

    /// Returns the Go struct that declares a field, and the field's path without map keys and list indices. Embedded
    /// structs appear in the path even though JSON flattens them.
    fn go_field(&self, path: &FieldPath<'_>) -> (&str, String) {
        let mut names = Vec::new();
        let mut current = path;
        loop {
            current = match current {
                FieldPath::Root => break,
                FieldPath::Field(parent, name, owner) => {
                    names.push(*name);
                    let owner = owner.map_or("", |owner| self.schemas.name(owner));
                    names.extend(Table::builtin().embedding(owner, name).into_iter().rev());
                    parent
                }
                FieldPath::Key(parent, _) | FieldPath::Index(parent, _) => parent,
            };
        }
        names.reverse();
        let owner = path.field().and_then(|(_, owner)| owner);
        let owner = owner.map_or("", |owner| last_segment(self.schemas.name(owner)));
        (owner, names.join("."))
    }

    /// Returns the Go type name of a value.
    fn go_type(&self, schema: &Schema, path: &FieldPath<'_>) -> String {
        let named = path.field().and_then(|(name, owner)| {
            let (owner, name) = (self.schemas.name(owner?), name);
            Table::builtin().go_type(owner, name)
        });
        if let Some(named) = named {
            // The table holds the type of the field, or of its elements if the field is a list.
            let is_field = matches!(path, FieldPath::Field(..));
            let is_item = matches!(path, FieldPath::Index(..));
            match self.schemas.shape(schema) {
                Shape::List(_) if is_field => return format!("[]{named}"),
                Shape::String(Format::Plain) if is_field || is_item => return named.to_owned(),
                Shape::Map(_) if is_field => return named.to_owned(),
                _ => {}
            }
        }
        self.plain_go_type(schema)
    }

    fn plain_go_type(&self, schema: &Schema) -> String {
        if let Shape::Ref(definition) = schema.shape
            && let Shape::Object(_) = self.schemas.shape(schema)
        {
            let name = self.schemas.name(definition);
            let mut parts = name.rsplit('.');
            let kind = parts.next().unwrap_or_default();
            return format!("{}.{kind}", parts.next().unwrap_or_default());
        }
        match self.schemas.shape(schema) {
            Shape::Boolean => "bool".to_owned(),
            Shape::Integer { is_int64: false } | Shape::IntOrString => "int32".to_owned(),
            Shape::Integer { is_int64: true } => "int64".to_owned(),
            Shape::Number => "float64".to_owned(),
            Shape::String(Format::Bytes) => "[]uint8".to_owned(),
            Shape::String(_) => "string".to_owned(),
            Shape::Quantity => "resource.Quantity".to_owned(),
            Shape::List(items) => format!("[]{}", self.plain_go_type(items)),
            Shape::Map(values) => format!("map[string]{}", self.plain_go_type(values)),
            Shape::Any | Shape::Object(_) | Shape::Ref(_) => "interface {}".to_owned(),
        }
    }
}

fn last_segment(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}
