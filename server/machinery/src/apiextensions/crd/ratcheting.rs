//! Validation ratcheting for CRDs: an update is exempt from the rules that the old CRD already violated. Otherwise a
//! CRD accepted by an older server could never be updated.

use std::collections::HashSet;

use super::{defaults, is_true, keywords, node, structural, version};
use crate::json::Value;
use crate::validation::Field;

/// Which of the optional rules are enforced, like upstream's `validationOptions`.
pub(super) struct ValidationOptions<'a> {
    /// Every version must have a schema.
    pub(super) schemas: bool,
    /// Types must be valid OpenAPI types.
    pub(super) types: bool,
    /// Schemas must be structural. This can only be relaxed with `preserveUnknownFields`.
    pub(super) structure: bool,
    /// Defaults must not have unknown fields.
    pub(super) pruned_defaults: bool,
    /// Items of sets must be atomic.
    pub(super) atomic_sets: bool,
    /// Items of set and map lists must not be nullable, and map keys must be required or defaulted.
    pub(super) map_keys: bool,
    /// Webhooks must accept a supported `ConversionReview` version.
    pub(super) known_review_version: bool,
    /// The CA bundle of a webhook must be valid.
    pub(super) certificates: bool,
    /// The versions that may exceed the limit on selectable fields.
    pub(super) over_limit_versions: HashSet<&'a str>,
    /// The old schemas. Their CEL expressions are not validated again.
    pub(super) old_schemas: Vec<&'a Value>,
}

impl<'a> ValidationOptions<'a> {
    /// Returns the options for creating a CRD, or for updating `old`.
    pub(super) fn new(new: &Field<'a>, old: Option<&Field<'a>>) -> Self {
        let Some(old) = old else {
            return Self {
                schemas: true,
                types: true,
                structure: true,
                pruned_defaults: true,
                atomic_sets: true,
                map_keys: true,
                known_review_version: true,
                certificates: false,
                over_limit_versions: HashSet::new(),
                old_schemas: Vec::new(),
            };
        };
        let versions: Vec<Field<'_>> = old.at("spec.versions").items().collect();
        let schemas = versions
            .iter()
            .map(|item| item.at("schema.openAPIV3Schema"));
        let schemas: Vec<&Value> = schemas.map(|schema| schema.value).collect();
        let has =
            |is_violated: fn(&Value) -> bool| schemas.iter().any(|schema| is_violated(schema));
        let webhook = old.at("spec.conversion.webhook");
        let reviews = webhook.at("conversionReviewVersions").strings();
        let bundle = webhook.at("clientConfig.caBundle");
        let may_keep_bundle =
            !bundle.is_empty() && super::ca_bundle::error_message(bundle.value).is_some();
        Self {
            schemas: !has(Value::is_null),
            types: !has(keywords::has_unknown_types),
            structure: !has(|schema| !schema.is_null() && !structural::is_structural(schema)),
            pruned_defaults: !has(defaults::has_unknown_fields),
            atomic_sets: !has(|schema| node::any(schema, keywords::has_non_atomic_items)),
            map_keys: !has(keywords::has_invalid_map_keys),
            known_review_version: reviews.is_empty()
                || reviews.iter().any(|item| ["v1", "v1beta1"].contains(item)),
            certificates: is_true(old, "Established") && !may_keep_bundle,
            over_limit_versions: version::versions_over_limit(new, &versions),
            old_schemas: schemas,
        }
    }
}
