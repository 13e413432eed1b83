//! Where a value is in an object. A place is on the stack, and gets a name only for errors.

use std::fmt::Write as _;

use crate::scheme::schema::{Schema, Shape};

/// A place, as steps from the inside out.
#[derive(Clone, Copy)]
pub(super) enum Place<'a> {
    /// The whole.
    Root,
    /// A field.
    Field(&'a Place<'a>, &'a str),
    /// A value of a map.
    Key(&'a Place<'a>, &'a str),
    /// An item of a list.
    Index(&'a Place<'a>, usize),
}

impl<'a> Place<'a> {
    /// A field of an object or a value of a map, as the schema of `outer` says.
    pub(super) fn below(outer: &'a Place<'a>, schema: &Schema, name: &'a str) -> Self {
        match schema.shape {
            Shape::Map(_) => Self::Key(outer, name),
            _ => Self::Field(outer, name),
        }
    }

    /// With the keys of maps as fields: `spec.labels.app`. A key of the whole has a dot in front, as upstream writes it.
    pub(super) fn dotted(&self) -> String {
        let mut path = String::new();
        self.write(&mut path, false);
        path
    }

    /// With the keys of maps in brackets: `spec.labels[app]`.
    pub(super) fn path(&self) -> String {
        let mut path = String::new();
        self.write(&mut path, true);
        path
    }

    pub(super) fn is_root(&self) -> bool {
        matches!(self, Self::Root)
    }

    fn write(&self, path: &mut String, has_brackets: bool) {
        let (outer, start, step, end) = match self {
            Self::Root => return,
            Self::Field(Place::Root, name) => (&Place::Root, "", *name, ""),
            Self::Field(outer, name) => (*outer, ".", *name, ""),
            Self::Key(outer, key) if has_brackets => (*outer, "[", *key, "]"),
            Self::Key(outer, key) => (*outer, ".", *key, ""),
            Self::Index(outer, index) => {
                outer.write(path, has_brackets);
                let _ = write!(path, "[{index}]");
                return;
            }
        };
        outer.write(path, has_brackets);
        for part in [start, step, end] {
            path.push_str(part);
        }
    }
}
