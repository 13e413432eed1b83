//! Definitions of custom kinds: completes and checks them, and decides which names each one gets.
//!
//! Defaults of definitions are filled in by [`crate::scheme::defaulting`], as for all kinds that ship with the binary. `check` has
//! the rules for definitions: `version` and `conversion` for what is around the schemas; `structural` with `restrictions`,
//! `words`, `defaults`, `rules` and `expressions` for the schemas. `ratchet` relaxes rules that the old definition broke already.
//! [`settle`] decides about names, and writes the status.

mod approval;
mod certificates;
mod conversion;
mod defaults;
mod expressions;
pub(super) mod field;
mod names;
mod node;
pub(crate) mod pattern;
mod ratchet;
mod restrictions;
mod rules;
mod structural;
#[cfg(test)]
mod tests;
mod version;
mod words;

use std::collections::{HashMap, HashSet};

use approval::Approval;
pub use names::settle;
use node::Node;
use ratchet::Strictness;
use version::Parts;

use crate::json::{Value, json};
use crate::scheme::kind::NameRule;
use crate::validation::{Place, Report, name_errors};

/// Keeps a definition until all objects of its kind are deleted.
pub const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";

/// A condition in the status of a definition.
fn condition<'a>(definition: &Place<'a>, name: &str) -> Option<Place<'a>> {
    let mut conditions = definition.at("status.conditions").items();
    conditions.find(|condition| condition.at("type").text() == name)
}

/// Whether a condition holds.
pub(super) fn is_true(definition: &Place<'_>, name: &str) -> bool {
    condition(definition, name).is_some_and(|condition| condition.at("status").text() == "True")
}

/// Rules for definitions of custom kinds.
pub(crate) fn check(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let spec = new.at("spec");
    let (group, plural) = (spec.at("group"), spec.at("names.plural"));
    let name = new.at("metadata.name");
    if old.is_none() && name.text() != format!("{}.{}", plural.text(), group.text()) {
        report.invalid_text(&name, "must be spec.names.plural+\".\"+spec.group");
    }
    check_spec(&spec, &Strictness::of(new, old), report);
    if let Some(old) = old {
        let before = old.at("spec");
        let fixed: &[&str] = match is_true(old, "Established") {
            true => &["scope", "names.kind", "group", "names.plural"],
            false => &["group", "names.plural"],
        };
        for field in fixed {
            report.check_unchanged(&spec.at(field), &before.at(field));
        }
    }
    check_patterns(&spec.at("versions"), report);
    check_status(new, report);
    check_stored(
        &new.at("status.storedVersions"),
        &spec.at("versions"),
        report,
    );
    check_approval(new, old, report);
    let keeps = |definition: &Place<'_>| definition.at("spec.preserveUnknownFields").is_true();
    if keeps(new) && !old.is_some_and(keeps) {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
                      spec.versions[*].schema instead";
        report.invalid(&spec.at("preserveUnknownFields"), detail);
    }
}

/// Our own limit: large patterns would take the time and the memory of everybody. Equal ones count once.
fn check_patterns(versions: &Place<'_>, report: &mut Report) {
    let mut known = HashSet::new();
    let mut size = 0;
    for version in versions.items() {
        let schema = version.at("schema.openAPIV3Schema");
        let too_large = node::find(schema.value, |node| {
            let text = node.text("pattern").to_owned();
            if text.is_empty() || !known.insert(text.clone()) {
                return None;
            }
            // Those that Go cannot read are reported elsewhere.
            let own = super::pattern::size(&text);
            size = own.map_or(u64::MAX, |own| own.saturating_add(size));
            let is_readable = pattern::fault(&text).is_none();
            (size > super::pattern::MOST_SIZE && is_readable).then_some(text)
        });
        if let Some(text) = too_large {
            let detail = "this server cannot use the pattern, because it is too large, alone or together with those before it";
            report.invalid_value(&schema, json!(text), detail);
            return;
        }
    }
}

/// Rules for the status of a definition.
pub(crate) fn check_status(definition: &Place<'_>, report: &mut Report) {
    // Names are accepted in the same write, so their faults would be told twice.
    let accepted = definition.at("status.acceptedNames");
    if accepted.value != definition.at("spec.names").value {
        check_names(&accepted, report);
    }
}

fn check_spec(spec: &Place<'_>, strictness: &Strictness<'_>, report: &mut Report) {
    let group = spec.at("group");
    match group.text() {
        "" => report.required(&group, ""),
        text => {
            let errors = name_errors(NameRule::Subdomain, text);
            if !errors.is_empty() {
                report.invalid(&group, errors.join(","));
            } else if !text.contains('.') {
                report.invalid(&group, "should be a domain with at least one dot");
            }
        }
    }
    report.check_needed_choice(&spec.at("scope"), &["Cluster", "Namespaced"]);
    let versions = spec.at("versions");
    let keeps_unknown = spec.at("preserveUnknownFields").is_true();
    for version in versions.items() {
        let schema = version.at("schema.openAPIV3Schema");
        if schema.is_there() {
            continue;
        }
        if strictness.schemas {
            report.required(&schema, "");
        } else if !keeps_unknown && version.at("served").is_true() {
            report.required(&schema, "because otherwise all fields are pruned");
        }
    }
    let has_defaults = |version: Place<'_>| {
        let schema = version.at("schema.openAPIV3Schema");
        node::any(schema.value, |node| node.has("default"))
    };
    if keeps_unknown && versions.items().any(has_defaults) {
        let detail = "must be false in order to use defaults in the schema";
        report.invalid(&spec.at("preserveUnknownFields"), detail);
    }
    let shared = Parts::shared(spec);
    let checker = Checker {
        strictness,
        // Whatever is not in the schema is left out of objects, so the schema must say what there is.
        needs_structure: strictness.structure || !keeps_unknown,
    };
    for version in versions.items() {
        let (name, label) = (version.at("name"), version.at("name").text());
        let errors = name_errors(NameRule::ServiceLabel, label);
        if !errors.is_empty() {
            report.invalid_text(&name, errors.join(","));
        }
        version::check_warning(&version, report);
        let has_status = version.at("subresources.status").is_there();
        let own = Parts::own(&version, &shared);
        checker.check_parts(&own, has_status, label, report);
    }
    check_versions(&versions, report);
    for field in ["plural", "singular", "kind", "listKind"] {
        report.check_there(&spec.at("names").at(field));
    }
    check_names(&spec.at("names"), report);
    let has_status = versions
        .items()
        .any(|version| version.at("subresources.status").is_there());
    checker.check_parts(&shared, has_status, "", report);
    let conversion = spec.at("conversion");
    if keeps_unknown && !["", "None"].contains(&conversion.at("strategy").text()) {
        let detail = "must be None if spec.preserveUnknownFields is true";
        report.invalid(&conversion.at("strategy"), detail);
    }
    conversion::check(&conversion, strictness, report);
}

fn check_versions(versions: &Place<'_>, report: &mut Report) {
    let names: Vec<&str> = versions
        .items()
        .map(|version| version.at("name").text())
        .collect();
    let unique: HashSet<&&str> = names.iter().collect();
    if unique.len() != names.len() {
        report.invalid(versions, "must contain unique version names");
    }
    let stored = versions
        .items()
        .filter(|version| version.at("storage").is_true());
    if stored.count() != 1 {
        let detail = "must have exactly one version marked as storage version";
        report.invalid(versions, detail);
    }
    // Upstream's internal form has the name of the first version a second time.
    let first = names.first().filter(|name| !name.is_empty());
    let errors = first.map(|name| name_errors(NameRule::ServiceLabel, name));
    if let (Some(name), Some(errors)) = (first, errors.filter(|errors| !errors.is_empty())) {
        let place = versions.called(versions.path.trim_end_matches('s'));
        report.invalid_value(&place, json!(name), errors.join(","));
    }
}

/// Checks what versions have of their own, and what all of them share.
struct Checker<'a> {
    strictness: &'a Strictness<'a>,
    needs_structure: bool,
}

impl Checker<'_> {
    /// `name` is that of the version; empty for what is shared.
    fn check_parts(&self, parts: &Parts<'_>, has_status: bool, name: &str, report: &mut Report) {
        let schema = parts.schema.at("openAPIV3Schema");
        self.check_schema(&schema, has_status, report);
        version::check_subresources(&parts.subresources, report);
        for column in parts.columns.items() {
            version::check_column(&column, report);
        }
        version::check_selection(parts, name, self.strictness, report);
    }

    fn check_schema(&self, place: &Place<'_>, has_status: bool, report: &mut Report) {
        if !place.is_there() {
            return;
        }
        let before = report.len();
        if has_status {
            check_root(place, report);
        }
        let schema = Node::new(&place.path, place.value);
        if schema.is_true("nullable") {
            report.forbidden(
                &schema.at("nullable").place(),
                "nullable cannot be true at the root",
            );
        }
        let unsupported = structural::unsupported(place.value);
        if self.needs_structure && unsupported.is_none() {
            let known = report.len();
            structural::check(&schema, report);
            if report.len() == known {
                defaults::check(&schema, self.strictness.pruned_defaults, report);
            }
        }
        words::check(&schema, self.strictness, report);
        if let Some(words) = unsupported
            && self.needs_structure
            && report.len() == before
        {
            report.invalid_value(place, json!(""), words);
        }
        if report.len() == before && !report.is_full() {
            expressions::check(&schema, &self.strictness.former, report);
        }
    }
}

/// The words that the root of a schema may have if there is a subresource `status`, with upstream's names for them.
const ROOT_WORDS: [(&str, &str); 22] = [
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

/// A status is checked by its own part of the schema. So the root may only have words that lose nothing by that.
fn check_root(schema: &Place<'_>, report: &mut Report) {
    let node = Node::new(&schema.path, schema.value);
    let mut words = schema.value.as_object().into_iter().flatten();
    let is_strange = |word: &str, value: &Value| {
        let says_something = node.has_some(word) && *value != json!(false);
        says_something && !ROOT_WORDS.iter().any(|(known, _)| *known == word)
    };
    let (of, comes_first) = (node.text("type"), ["id", "$schema", "$ref"]);
    if !of.is_empty() && of != "object" && !comes_first.iter().any(|word| node.has_some(word)) {
        let detail = "only \"object\" is allowed as the type at the root of the schema if the status subresource is enabled";
        report.invalid(&schema.at("type"), detail);
    } else if words.any(|(word, value)| is_strange(word, value)) {
        let known = ROOT_WORDS.map(|(_, name)| name).join(" ");
        let detail = format!(
            "only [{known}] fields are allowed at the root of the schema if the status subresource is enabled"
        );
        report.invalid(schema, detail);
    }
}

/// Rules for names, those that are wanted and those that were accepted.
fn check_names(names: &Place<'_>, report: &mut Report) {
    let check = |name: &Place<'_>, text: &str, words: &str, report: &mut Report| {
        let errors = name_errors(NameRule::ServiceLabel, text);
        if !errors.is_empty() {
            report.invalid_text(name, format!("{words}{}", errors.join(",")));
        }
    };
    for field in ["plural", "singular"] {
        let name = names.at(field);
        if !name.is_empty() {
            check(&name, name.text(), "", report);
        }
    }
    for field in ["kind", "listKind"] {
        let name = names.at(field);
        if !name.is_empty() {
            let words = "may have mixed case, but should otherwise match: ";
            check(&name, &name.text().to_lowercase(), words, report);
        }
    }
    for name in names.at("shortNames").items() {
        check(&name, name.text(), "", report);
    }
    let (kind, list) = (names.at("kind"), names.at("listKind"));
    if !kind.is_empty() && kind.text() == list.text() {
        report.invalid(&list, "kind and listKind may not be the same");
    }
    for name in names.at("categories").items() {
        check(&name, name.text(), "", report);
    }
}

/// Objects may still be stored in a version that was stored before, so it must stay.
fn check_stored(stored: &Place<'_>, versions: &Place<'_>, report: &mut Report) {
    if stored.is_empty() {
        return report.invalid(stored, "must have at least one stored version");
    }
    let known: HashMap<&str, bool> = versions
        .items()
        .map(|version| (version.at("name").text(), version.at("storage").is_true()))
        .collect();
    let listed = stored.texts();
    for (name, is_stored) in &known {
        if *is_stored && !listed.contains(name) {
            report.invalid(stored, format!("must have the storage version {name}"));
        }
    }
    for version in stored.items() {
        let name = version.text();
        if !known.contains_key(name) {
            let detail = format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions \
                 until a storage migration ensures no data remains persisted in {name} and removes {name} from \
                 status.storedVersions"
            );
            report.invalid(&version, detail);
        }
    }
}

/// Who defines kinds in a group of Kubernetes must name an approval. What is wrong already may stay so.
fn check_approval(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    if !approval::is_protected(new.at("spec.group").text()) {
        return;
    }
    let annotation = approval::annotation(new);
    let (approval, words) = Approval::read(annotation.text());
    let before = old.map(|old| Approval::read(approval::annotation(old).text()).0);
    if before == Some(approval) {
        return;
    }
    match approval {
        Approval::Missing => report.required(&annotation, &words),
        Approval::Invalid => report.invalid(&annotation, words),
        Approval::Approved | Approval::Bypassed => {}
    }
}
