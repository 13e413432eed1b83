//! Validation and status of CustomResourceDefinitions.
//!
//! CRDs are defaulted by [`crate::scheme::defaulting`], like all built-in resources. `version` and `conversion`
//! validate the fields around the schemas. `structural`, `value_validation`, `keywords`, `defaults`, `cel_fields` and
//! `cel_compilation` validate the schemas. `ratcheting` relaxes the rules that the old CRD already violated.
//! [`update_status`] resolves name conflicts and sets the conditions.

mod approval;
mod ca_bundle;
mod cel_compilation;
mod cel_fields;
mod conversion;
mod defaults;
pub(super) mod field_path;
mod keywords;
mod names;
mod node;
mod ratcheting;
mod structural;
#[cfg(test)]
mod tests;
mod value_validation;
mod version;

use std::collections::{HashMap, HashSet};

use approval::Approval;
pub use names::update_status;
use node::Node;
use ratcheting::ValidationOptions;
use version::VersionFields;

use crate::json::{Value, json};
use crate::scheme::api_resource::NameRule;
use crate::validation::{ErrorList, Field, name_errors};

/// The finalizer that blocks the deletion of a CRD until all of its custom resources are deleted.
pub const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

/// Returns a status condition of a CRD.
fn condition<'a>(crd: &Field<'a>, name: &str) -> Option<Field<'a>> {
    let mut conditions = crd.at("status.conditions").items();
    conditions.find(|condition| condition.at("type").as_str() == name)
}

/// Returns whether a status condition is `True`.
pub(super) fn is_true(crd: &Field<'_>, name: &str) -> bool {
    condition(crd, name).is_some_and(|condition| condition.at("status").as_str() == "True")
}

/// Validates a new or updated CRD.
pub(crate) fn validate(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let spec = new.at("spec");
    let (group, plural) = (spec.at("group"), spec.at("names.plural"));
    let name = new.at("metadata.name");
    if old.is_none() && name.as_str() != format!("{}.{}", plural.as_str(), group.as_str()) {
        errs.invalid_str(&name, "must be spec.names.plural+\".\"+spec.group");
    }
    check_spec(&spec, &ValidationOptions::new(new, old), errs);
    if let Some(old) = old {
        let previous = old.at("spec");
        let immutable: &[&str] = match is_true(old, "Established") {
            true => &["scope", "names.kind", "group", "names.plural"],
            false => &["group", "names.plural"],
        };
        for field in immutable {
            errs.check_immutable(&spec.at(field), &previous.at(field));
        }
    }
    check_list_lengths(&spec, errs);
    check_patterns(&spec.at("versions"), errs);
    validate_status(new, errs);
    check_stored_versions(&new.at("status.storedVersions"), &spec.at("versions"), errs);
    check_approval(new, old, errs);
    let keeps = |crd: &Field<'_>| crd.at("spec.preserveUnknownFields").is_true();
    if keeps(new) && !old.is_some_and(keeps) {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
                      spec.versions[*].schema instead";
        errs.invalid(&spec.at("preserveUnknownFields"), detail);
    }
}

/// Enforces limits that upstream does not have. Every member keeps the names once for each version, and a table has each
/// column once for each object.
fn check_list_lengths(spec: &Field<'_>, errs: &mut ErrorList) {
    const MAX_ITEMS: usize = 128;
    let lists = ["versions", "names.shortNames", "names.categories"].map(|path| spec.at(path));
    let columns = spec
        .at("versions")
        .items()
        .map(|version| version.at("additionalPrinterColumns"));
    for list in columns.chain(lists).filter(|list| list.len() > MAX_ITEMS) {
        errs.too_many_with_count(&list, list.len(), MAX_ITEMS);
    }
}

/// Enforces a size limit that upstream does not have, because large patterns can exhaust the server's CPU and memory.
/// Identical patterns count once.
fn check_patterns(versions: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    let mut size = 0;
    for version in versions.items() {
        let schema = version.at("schema.openAPIV3Schema");
        let too_large = node::find(schema.value, |node| {
            let str_value = node.str_value("pattern").to_owned();
            if str_value.is_empty() || !seen.insert(str_value.clone()) {
                return None;
            }
            // Syntax errors are reported elsewhere.
            let own = crate::regexp::size(&str_value);
            size = own.map_or(u64::MAX, |own| own.saturating_add(size));
            let is_valid = crate::regexp::syntax_error(&str_value).is_none();
            (size > crate::regexp::MAX_PATTERN_SIZE && is_valid).then_some(str_value)
        });
        if let Some(str_value) = too_large {
            let detail = "this server cannot use the pattern, because it is too large, alone or together with those before it";
            errs.invalid_value(&schema, json!(str_value), detail);
            return;
        }
    }
}

/// Validates the status of a CRD.
pub(crate) fn validate_status(crd: &Field<'_>, errs: &mut ErrorList) {
    // Names are accepted in the same write, so errors in them would be reported twice.
    let accepted = crd.at("status.acceptedNames");
    if accepted.value != crd.at("spec.names").value {
        check_names(&accepted, errs);
    }
}

fn check_spec(spec: &Field<'_>, options: &ValidationOptions<'_>, errs: &mut ErrorList) {
    let group = spec.at("group");
    match group.as_str() {
        "" => errs.required(&group, ""),
        str_value => {
            let errors = name_errors(NameRule::Subdomain, str_value);
            if !errors.is_empty() {
                errs.invalid(&group, errors.join(","));
            } else if !str_value.contains('.') {
                errs.invalid(&group, "should be a domain with at least one dot");
            }
        }
    }
    errs.check_required_enum(&spec.at("scope"), &["Cluster", "Namespaced"]);
    let versions = spec.at("versions");
    let preserves_unknown_fields = spec.at("preserveUnknownFields").is_true();
    for version in versions.items() {
        let schema = version.at("schema.openAPIV3Schema");
        if schema.is_set() {
            continue;
        }
        if options.schemas {
            errs.required(&schema, "");
        } else if !preserves_unknown_fields && version.at("served").is_true() {
            errs.required(&schema, "because otherwise all fields are pruned");
        }
    }
    let has_defaults = |version: Field<'_>| {
        let schema = version.at("schema.openAPIV3Schema");
        node::any(schema.value, |node| node.has("default"))
    };
    if preserves_unknown_fields && versions.items().any(has_defaults) {
        let detail = "must be false in order to use defaults in the schema";
        errs.invalid(&spec.at("preserveUnknownFields"), detail);
    }
    let shared = VersionFields::shared(spec);
    let checker = Checker {
        options,
        // Pruning drops everything that the schema does not declare, so it requires a structural schema.
        requires_structural: options.structure || !preserves_unknown_fields,
    };
    for version in versions.items() {
        let (name, label) = (version.at("name"), version.at("name").as_str());
        let errors = name_errors(NameRule::ServiceLabel, label);
        if !errors.is_empty() {
            errs.invalid_str(&name, errors.join(","));
        }
        version::check_warning(&version, errs);
        let has_status = version.at("subresources.status").is_set();
        let own = VersionFields::own(&version, &shared);
        checker.check_version_fields(&own, has_status, label, errs);
    }
    check_versions(&versions, errs);
    for field in ["plural", "singular", "kind", "listKind"] {
        errs.check_required(&spec.at("names").at(field));
    }
    check_names(&spec.at("names"), errs);
    let has_status = versions
        .items()
        .any(|version| version.at("subresources.status").is_set());
    checker.check_version_fields(&shared, has_status, "", errs);
    let conversion = spec.at("conversion");
    if preserves_unknown_fields && !["", "None"].contains(&conversion.at("strategy").as_str()) {
        let detail = "must be None if spec.preserveUnknownFields is true";
        errs.invalid(&conversion.at("strategy"), detail);
    }
    conversion::check(&conversion, options, errs);
}

fn check_versions(versions: &Field<'_>, errs: &mut ErrorList) {
    let names: Vec<&str> = versions
        .items()
        .map(|version| version.at("name").as_str())
        .collect();
    let unique: HashSet<&&str> = names.iter().collect();
    if unique.len() != names.len() {
        errs.invalid(versions, "must contain unique version names");
    }
    let stored = versions
        .items()
        .filter(|version| version.at("storage").is_true());
    if stored.count() != 1 {
        let detail = "must have exactly one version marked as storage version";
        errs.invalid(versions, detail);
    }
    // Upstream's internal type repeats the name of the first version in `spec.version`.
    let first = names.first().filter(|name| !name.is_empty());
    let errors = first.map(|name| name_errors(NameRule::ServiceLabel, name));
    if let (Some(name), Some(errors)) = (first, errors.filter(|errors| !errors.is_empty())) {
        let field_path = versions.with_path(versions.path.trim_end_matches('s'));
        errs.invalid_value(&field_path, json!(name), errors.join(","));
    }
}

/// Validates the per-version fields of a CRD, and those that all versions share.
struct Checker<'a> {
    options: &'a ValidationOptions<'a>,
    requires_structural: bool,
}

impl Checker<'_> {
    /// `name` is the name of the version, or empty for the shared fields.
    fn check_version_fields(
        &self,
        fields: &VersionFields<'_>,
        has_status: bool,
        name: &str,
        errs: &mut ErrorList,
    ) {
        let schema = fields.schema.at("openAPIV3Schema");
        self.check_schema(&schema, has_status, errs);
        version::check_subresources(&fields.subresources, errs);
        for column in fields.columns.items() {
            version::check_column(&column, errs);
        }
        version::check_selectable_fields(fields, name, self.options, errs);
    }

    fn check_schema(&self, field_path: &Field<'_>, has_status: bool, errs: &mut ErrorList) {
        if !field_path.is_set() {
            return;
        }
        let previous = errs.len();
        if has_status {
            check_root(field_path, errs);
        }
        let schema = Node::new(&field_path.path, field_path.value);
        if schema.is_true("nullable") {
            errs.forbidden(
                &schema.at("nullable").field_path(),
                "nullable cannot be true at the root",
            );
        }
        let unsupported = structural::unsupported(field_path.value);
        if self.requires_structural && unsupported.is_none() {
            let seen = errs.len();
            structural::check(&schema, errs);
            if errs.len() == seen {
                defaults::check(&schema, self.options.pruned_defaults, errs);
            }
        }
        keywords::check(&schema, self.options, errs);
        if let Some(message) = unsupported
            && self.requires_structural
            && errs.len() == previous
        {
            errs.invalid_value(field_path, json!(""), message);
        }
        if errs.len() == previous && !errs.is_full() {
            cel_compilation::check(&schema, &self.options.old_schemas, errs);
        }
    }
}

/// The keywords allowed at the root of a schema if the `status` subresource is enabled, with their Go field names.
const ROOT_KEYWORDS: [(&str, &str); 22] = [
    ("description", "Description"),
    ("type", "Type"),
    ("format", "Format"),
    ("title", "Title"),
    ("maximum", "Maximum"),
    ("exclusiveMaximum", "ExclusiveMaximum"),
    ("minimum", "Minimum"),
    ("exclusiveMinimum", "ExclusiveMinimum"),
    ("maxLength", "MaxLength"),
    ("minLength", "MinLength"),
    ("pattern", "Pattern"),
    ("maxItems", "MaxItems"),
    ("minItems", "MinItems"),
    ("uniqueItems", "UniqueItems"),
    ("multipleOf", "MultipleOf"),
    ("required", "Required"),
    ("items", "Items"),
    ("properties", "Properties"),
    ("externalDocs", "ExternalDocs"),
    ("example", "Example"),
    (
        "x-kubernetes-preserve-unknown-fields",
        "XPreserveUnknownFields",
    ),
    ("x-kubernetes-validations", "XValidations"),
];

/// Validates the root of a schema. Status updates are validated against the `status` subschema alone, so the root may
/// only use keywords that this does not bypass.
fn check_root(schema: &Field<'_>, errs: &mut ErrorList) {
    let node = Node::new(&schema.path, schema.value);
    let mut keywords = schema.value.as_object().into_iter().flatten();
    let is_disallowed = |keyword: &str, value: &Value| {
        let is_specified = node.has_non_empty(keyword) && *value != json!(false);
        is_specified && !ROOT_KEYWORDS.iter().any(|(seen, _)| *seen == keyword)
    };
    let (of, comes_first) = (node.str_value("type"), ["id", "$schema", "$ref"]);
    if !of.is_empty()
        && of != "object"
        && !comes_first
            .iter()
            .any(|keyword| node.has_non_empty(keyword))
    {
        let detail = "only \"object\" is allowed as the type at the root of the schema if the status subresource is enabled";
        errs.invalid(&schema.at("type"), detail);
    } else if keywords.any(|(keyword, value)| is_disallowed(keyword, value)) {
        let seen = ROOT_KEYWORDS.map(|(_, name)| name).join(" ");
        let detail = format!(
            "only [{seen}] fields are allowed at the root of the schema if the status subresource is enabled"
        );
        errs.invalid(schema, detail);
    }
}

/// Validates `spec.names` or `status.acceptedNames`.
fn check_names(names: &Field<'_>, errs: &mut ErrorList) {
    let check = |name: &Field<'_>, str_value: &str, message: &str, errs: &mut ErrorList| {
        let errors = name_errors(NameRule::ServiceLabel, str_value);
        if !errors.is_empty() {
            errs.invalid_str(name, format!("{message}{}", errors.join(",")));
        }
    };
    for field in ["plural", "singular"] {
        let name = names.at(field);
        if !name.is_empty() {
            check(&name, name.as_str(), "", errs);
        }
    }
    for field in ["kind", "listKind"] {
        let name = names.at(field);
        if !name.is_empty() {
            let message = "may have mixed case, but should otherwise match: ";
            check(&name, &name.as_str().to_lowercase(), message, errs);
        }
    }
    for name in names.at("shortNames").items() {
        check(&name, name.as_str(), "", errs);
    }
    let (kind, list) = (names.at("kind"), names.at("listKind"));
    if !kind.is_empty() && kind.as_str() == list.as_str() {
        errs.invalid(&list, "kind and listKind may not be the same");
    }
    for name in names.at("categories").items() {
        check(&name, name.as_str(), "", errs);
    }
}

/// Validates `status.storedVersions`. A former storage version must stay in the spec, as objects may still use it.
fn check_stored_versions(stored: &Field<'_>, versions: &Field<'_>, errs: &mut ErrorList) {
    if stored.is_empty() {
        return errs.invalid(stored, "must have at least one stored version");
    }
    let seen: HashMap<&str, bool> = versions
        .items()
        .map(|version| (version.at("name").as_str(), version.at("storage").is_true()))
        .collect();
    let listed = stored.strings();
    for (name, is_stored) in &seen {
        if *is_stored && !listed.contains(name) {
            errs.invalid(stored, format!("must have the storage version {name}"));
        }
    }
    for version in stored.items() {
        let name = version.as_str();
        if !seen.contains_key(name) {
            let detail = format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions \
                 until a storage migration ensures no data remains persisted in {name} and removes {name} from \
                 status.storedVersions"
            );
            errs.invalid(&version, detail);
        }
    }
}

/// Requires the approval annotation in protected groups. An unchanged approval state is always accepted.
fn check_approval(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    if !approval::is_protected(new.at("spec.group").as_str()) {
        return;
    }
    let annotation = approval::annotation(new);
    let (approval, message) = Approval::parse(annotation.as_str());
    let previous = old.map(|old| Approval::parse(approval::annotation(old).as_str()).0);
    if previous == Some(approval) {
        return;
    }
    match approval {
        Approval::Missing => errs.required(&annotation, &message),
        Approval::Invalid => errs.invalid(&annotation, message),
        Approval::Approved | Approval::Bypassed => {}
    }
}
