//! Custom kinds: people define them with a `CustomResourceDefinition`, which brings schema, names and columns.
//!
//! - `definition`: completes and checks definitions, and decides which names a definition gets;
//! - `kinds`: the kinds that a definition serves, with `versions` for their order and `document` for their schema;
//! - `read`: reads the schema of a version; `rules`: what a schema says of values, beyond their type; `pattern` and
//!   `formats`: which text it allows; `validations`: its rules in CEL;
//! - `prune`, `fill`, `check`: what happens to objects, in this order; `place`: where something is wrong;
//! - `convert`: objects in another version, if a webhook makes them.

mod conversion;
pub mod crd;
mod defaulting;
mod document;
mod formats;
mod kinds;
mod pattern;
mod place;
mod pruning;
mod read;
mod rules;
#[cfg(test)]
mod tests;
mod validation;
mod validations;
mod versions;

use std::sync::Arc;

pub use conversion::{Conversion, Review, in_place};
pub use defaulting::fill;
pub use document::{Document, without_schemas};
pub use formats::Check;
pub(crate) use formats::has_format;
pub use kinds::kinds;
pub(crate) use pattern::MOST_SIZE as MOST_PATTERN_SIZE;
pub use pattern::Pattern;
pub use pruning::{conform, settle_numbers};
pub(crate) use pruning::{conform_applied, prune};
pub(crate) use read::list_kind;
pub use read::schema;
pub use rules::{Bound, Format, Inside, Range, Rules};
pub use validation::{created, follow_rules, updated};
pub use validations::Validations;
pub(crate) use versions::VersionRank;

use crate::json::Value;
use crate::printers::Column;
use crate::scheme::schema::Schema;

/// What a custom kind has, and kinds that ship with the binary have not.
#[derive(Clone, Debug, Default)]
pub struct Custom {
    /// The name of its definition: `crontabs.stable.example.com`.
    pub definition: String,
    /// The revision of its definition. Objects that were written later have been completed by this schema.
    pub revision: i64,
    /// The schema of its objects, with `apiVersion`, `kind` and `metadata`. All versions with the same schema share it.
    pub schema: Document,
    /// Its rules in CEL.
    pub validations: Validations,
    /// The columns of its tables.
    pub columns: Vec<Column>,
    /// Where the subresource `scale` finds its numbers.
    pub scale: Option<Scale>,
    /// How its objects get from one version to another.
    pub conversion: Conversion,
    /// Whether the definition is being deleted: then no object can be created any more.
    pub is_ending: bool,
    /// All versions of its definition, also those that are not served.
    pub versions: Arc<[Version]>,
}

impl Custom {
    /// The schema of the version that an object is in.
    pub(crate) fn schema_of(&self, object: &Value) -> Option<&Schema> {
        let version = self
            .versions
            .iter()
            .find(|version| object["apiVersion"] == version.api_version)?;
        Some(&version.schema)
    }
}

/// Brings a stored object up to the present schema of its version: fields that are gone go, and new defaults come.
///
/// # Errors
///
/// If its metadata is damaged, or the defaults make it too large.
pub fn refresh(custom: &Custom, object: &mut Value) -> Result<(), String> {
    let schema = custom.schema_of(object).unwrap_or(&custom.schema);
    prune(schema, object)?;
    let why = "the defaults in its definition make it larger than objects may be";
    defaulting::fill_by(schema, object)
        .then_some(())
        .ok_or_else(|| why.to_owned())
}

/// A version in which fields may have owners.
#[derive(Clone, Debug)]
pub struct Version {
    /// With its group.
    pub api_version: String,
    /// The schema of its objects.
    pub schema: Document,
    /// `specReplicasPath`, if it has the subresource `scale`.
    pub replicas: Option<Vec<String>>,
}

/// Where the subresource `scale` finds its numbers: the names on the way to each field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scale {
    /// `specReplicasPath`.
    pub wanted: Vec<String>,
    /// `statusReplicasPath`.
    pub current: Vec<String>,
    /// `labelSelectorPath`, if it is given. The field there is text.
    pub selector: Option<Vec<String>>,
}
