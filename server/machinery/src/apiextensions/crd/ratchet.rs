//! Which rules a changed definition must follow: not those that the old one broke already. Otherwise nobody could change a
//! definition that was accepted by an older server.

use std::collections::HashSet;

use super::{defaults, is_true, node, structural, version, words};
use crate::json::Value;
use crate::validation::Place;

/// The rules that may be left out.
pub(super) struct Strictness<'a> {
    /// Every version has a schema.
    pub(super) schemas: bool,
    /// Types exist.
    pub(super) types: bool,
    /// Schemas are structural. This may only be left out where unknown fields are kept.
    pub(super) structure: bool,
    /// Defaults have no unknown fields.
    pub(super) pruned_defaults: bool,
    /// Items of sets are owned as a whole.
    pub(super) atomic_sets: bool,
    /// Items of sets and maps can always be told apart.
    pub(super) map_keys: bool,
    /// Webhooks know a version of reviews that the server knows.
    pub(super) known_reviews: bool,
    /// The certificates of a webhook can be read.
    pub(super) certificates: bool,
    /// Versions that may keep more selectable fields than allowed.
    pub(super) many_fields: HashSet<&'a str>,
    /// The old schemas. Their expressions are not checked again.
    pub(super) former: Vec<&'a Value>,
}

impl<'a> Strictness<'a> {
    /// The rules for a definition, which may replace an old one.
    pub(super) fn of(new: &Place<'a>, old: Option<&Place<'a>>) -> Self {
        let Some(old) = old else {
            return Self {
                schemas: true,
                types: true,
                structure: true,
                pruned_defaults: true,
                atomic_sets: true,
                map_keys: true,
                known_reviews: true,
                certificates: false,
                many_fields: HashSet::new(),
                former: Vec::new(),
            };
        };
        let versions: Vec<Place<'_>> = old.at("spec.versions").items().collect();
        let schemas = versions.iter().map(|one| one.at("schema.openAPIV3Schema"));
        let schemas: Vec<&Value> = schemas.map(|schema| schema.value).collect();
        let has = |is_bad: fn(&Value) -> bool| schemas.iter().any(|schema| is_bad(schema));
        let webhook = old.at("spec.conversion.webhook");
        let reviews = webhook.at("conversionReviewVersions").texts();
        let bundle = webhook.at("clientConfig.caBundle");
        let may_keep_bundle =
            !bundle.is_empty() && super::certificates::fault(bundle.value).is_some();
        Self {
            schemas: !has(Value::is_null),
            types: !has(words::has_unknown_types),
            structure: !has(|schema| !schema.is_null() && !structural::is_structural(schema)),
            pruned_defaults: !has(defaults::has_unknown_fields),
            atomic_sets: !has(|schema| node::any(schema, words::has_loose_items)),
            map_keys: !has(words::has_loose_keys),
            known_reviews: reviews.is_empty()
                || reviews.iter().any(|one| ["v1", "v1beta1"].contains(one)),
            certificates: is_true(old, "Established") && !may_keep_bundle,
            many_fields: version::with_many_fields(new, &versions),
            former: schemas,
        }
    }
}
