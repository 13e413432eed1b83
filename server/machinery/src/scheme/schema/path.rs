//! Field paths in custom resources. A path is a linked list on the stack, and is only formatted for errors.

use std::fmt::Write as _;

use super::{Schema, Shape};

/// A field path, linked from the last segment to the root.
#[derive(Clone, Copy)]
pub(crate) enum FieldPath<'a> {
    /// The root object.
    Root,
    /// A field.
    Field(&'a FieldPath<'a>, &'a str),
    /// A value of a map.
    Key(&'a FieldPath<'a>, &'a str),
    /// An item of a list.
    Index(&'a FieldPath<'a>, usize),
}

impl<'a> FieldPath<'a> {
    /// Returns the path of a property or a map value, depending on the schema of the parent.
    pub(crate) fn child(parent: &'a FieldPath<'a>, schema: &Schema, name: &'a str) -> Self {
        match schema.shape {
            Shape::Map(_) => Self::Key(parent, name),
            _ => Self::Field(parent, name),
        }
    }

    /// Formats map keys like fields: `spec.labels.app`. As in upstream, a map key at the root has a leading dot.
    pub(crate) fn dotted(&self) -> String {
        let mut path = String::new();
        self.write(&mut path, false);
        path
    }

    /// Formats map keys in brackets: `spec.labels[app]`.
    pub(crate) fn path(&self) -> String {
        let mut path = String::new();
        self.write(&mut path, true);
        path
    }

    pub(crate) fn is_root(&self) -> bool {
        matches!(self, Self::Root)
    }

    fn write(&self, path: &mut String, has_brackets: bool) {
        let (parent, start, segment, end) = match self {
            Self::Root => return,
            Self::Field(FieldPath::Root, name) => (&FieldPath::Root, "", *name, ""),
            Self::Field(parent, name) => (*parent, ".", *name, ""),
            Self::Key(parent, key) if has_brackets => (*parent, "[", *key, "]"),
            Self::Key(parent, key) => (*parent, ".", *key, ""),
            Self::Index(parent, index) => {
                parent.write(path, has_brackets);
                let _ = write!(path, "[{index}]");
                return;
            }
        };
        parent.write(path, has_brackets);
        for part in [start, segment, end] {
            path.push_str(part);
        }
    }
}
