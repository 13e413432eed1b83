//! CRDs and custom resources, as in apiextensions-apiserver.
//!
//! - [`crd`] validates CRDs and maintains their status, including the accepted names;
//! - `resources` builds the API resources that a CRD serves;
//! - [`coerce`], `defaulting` and `validation` are applied to a custom resource, in this order;
//! - `cel_rules` compiles `x-kubernetes-validations`;
//! - `conversion` implements the protocol of conversion webhooks.
//!
//! The structural schema itself is in [`crate::scheme::schema`].

mod cel_rules;
mod conversion;
pub mod crd;
mod defaulting;
mod resources;
#[cfg(test)]
mod tests;
mod validation;

pub use conversion::{ConversionReview, without_conversion};
pub use defaulting::apply_defaults;
pub use resources::{served_resources, storage_resource};
pub use validation::{
    validate_cel_rules, validate_custom_resource, validate_custom_resource_update,
};

use crate::json::Value;
pub(crate) use crate::pruning::coerce_applied;
use crate::pruning::prune;
pub use crate::pruning::{coerce, normalize_numbers};
pub use crate::scheme::crd_info::{Conversion, CrdInfo, Scale, Version};
pub use crate::scheme::schema::{LazySchema, extract_schemas};

/// Prunes and defaults a stored object with the current schema of its version.
///
/// # Errors
///
/// Fails if the metadata is malformed, or if the defaults make the object too large.
pub fn prune_and_default(custom: &CrdInfo, object: &mut Value) -> Result<(), String> {
    let schema = custom.schema_of(object).unwrap_or(&custom.schema);
    prune(schema, object)?;
    let message = "with the defaults from its CRD, the object exceeds the maximum object size";
    defaulting::apply_schema_defaults(schema, object)
        .then_some(())
        .ok_or_else(|| message.to_owned())
}
