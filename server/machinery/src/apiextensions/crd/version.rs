//! Validates the fields of a CRD version other than its schema: deprecation warning, printer columns, subresources and
//! selectable fields.

use std::collections::HashSet;

use super::field_path;
use super::ratcheting::ValidationOptions;
use crate::json::{Value, json};
use crate::serializer::decode::MAX_DEPTH;
use crate::validation::{ErrorList, Field};

/// The maximum number of selectable fields per version.
const MAX_SELECTABLE_FIELDS: usize = 8;

const COLUMN_TYPES: &str = "must be one of boolean,date,integer,number,string";
const COLUMN_FORMATS: &str = "must be one of byte,date,date-time,double,float,int32,int64,password";

/// Validates `deprecationWarning`.
pub(super) fn check_warning(version: &Field<'_>, errs: &mut ErrorList) {
    let warning = version.at("deprecationWarning");
    if !warning.is_set() {
        return;
    }
    if !version.at("deprecated").is_true() {
        return errs.invalid(&warning, "can only be set for deprecated versions");
    }
    if warning.len() > 256 {
        errs.invalid(&warning, "must be <= 256 characters long");
    }
    if warning.is_empty() {
        errs.invalid(&warning, "must not be an empty string");
    }
    let is_unprintable = |c: char| c != ' ' && (c.is_control() || c.is_whitespace());
    if let Some(at) = warning.as_str().find(is_unprintable) {
        let detail = format!(
            "must only contain printable UTF-8 characters; non-printable character found at index {at}"
        );
        errs.invalid(&warning, detail);
    }
}

/// Validates an entry of `additionalPrinterColumns`.
pub(super) fn check_column(column: &Field<'_>, errs: &mut ErrorList) {
    errs.check_required(&column.at("name"));
    let is_one_of = |str_value: &str, message: &str| {
        let seen = message.rsplit(' ').next().unwrap_or_default();
        seen.split(',').any(|item| item == str_value)
    };
    let (field_type, format) = (column.at("type"), column.at("format"));
    match field_type.as_str() {
        "" => errs.required(&field_type, COLUMN_TYPES),
        name if is_one_of(name, COLUMN_TYPES) => {}
        _ => errs.invalid(&field_type, COLUMN_TYPES),
    }
    if !format.is_empty() && !is_one_of(format.as_str(), COLUMN_FORMATS) {
        errs.invalid(&format, COLUMN_FORMATS);
    }
    let path = column.at("jsonPath").with_path(column.at("JSONPath").path);
    check_path(&path, &[""], "", errs);
}

/// Validates the paths of the `scale` subresource.
pub(super) fn check_subresources(subresources: &Field<'_>, errs: &mut ErrorList) {
    let scale = subresources.at("scale");
    if !scale.is_set() {
        return;
    }
    let wanted = "should be a json path under .spec";
    check_path(&scale.at("specReplicasPath"), &[".spec."], wanted, errs);
    let current = "should be a json path under .status";
    check_path(
        &scale.at("statusReplicasPath"),
        &[".status."],
        current,
        errs,
    );
    let selector = scale.at("labelSelectorPath");
    if !selector.is_empty() {
        let detail = "should be a json path under either .spec or .status";
        check_path(&selector, &[".spec.", ".status."], detail, errs);
    }
}

/// Checks that a path is set and has one of the given prefixes.
fn check_path(path: &Field<'_>, starts: &[&str], detail: &str, errs: &mut ErrorList) {
    let str_value = path.as_str();
    if str_value.is_empty() {
        errs.required(path, "");
    } else if !str_value.starts_with('.') {
        errs.invalid(path, "must be a simple json path starting with .");
    } else if !starts.iter().any(|start| str_value.starts_with(start)) {
        errs.invalid(path, detail);
    } else if str_value.matches('.').count() > MAX_DEPTH {
        errs.forbidden(path, format!("must have at most {MAX_DEPTH} segments"));
    }
}

fn check_fields(fields: &Field<'_>, schema: &Value, may_exceed_limit: bool, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for item in fields.items() {
        let path = item.at("jsonPath");
        if path.is_empty() {
            errs.required(&path, "");
            continue;
        }
        let (names, found) = match field_path::find(schema, path.as_str(), false) {
            Ok(found) => found,
            Err(message) => {
                errs.invalid(&path, format!("is an invalid path: {message}"));
                continue;
            }
        };
        if names.first().is_some_and(|name| name == "metadata") {
            errs.invalid(&path, "must not point to fields in metadata");
        }
        let field_type = found["type"].as_str().unwrap_or_default();
        if !["string", "boolean", "integer"].contains(&field_type) {
            let detail = "must point to a field of type string, boolean or integer. Enum string fields and strings with \
                          formats are allowed.";
            errs.invalid(&path, detail);
        }
        if !seen.insert(names) {
            errs.duplicate(&path);
        }
    }
    if seen.len() > MAX_SELECTABLE_FIELDS && !may_exceed_limit {
        errs.too_many_with_count(fields, seen.len(), MAX_SELECTABLE_FIELDS);
    }
}

/// Returns the versions whose selectable fields already exceeded the limit and are unchanged. The empty name stands for
/// the fields that all versions share.
pub(super) fn versions_over_limit<'a>(new: &Field<'a>, old: &[Field<'a>]) -> HashSet<&'a str> {
    let is_same = |version: &Field<'_>| {
        let fields = version.at("selectableFields");
        old.iter().any(|old| {
            let previous = old.at("selectableFields");
            let is_same_version = old.at("name").as_str() == version.at("name").as_str();
            is_same_version
                && previous.len() > MAX_SELECTABLE_FIELDS
                && previous.value == fields.value
        })
    };
    let versions = new.at("spec.versions");
    let same = versions.items().filter(is_same);
    let mut names: HashSet<&str> = same.map(|version| version.at("name").as_str()).collect();
    if versions.items().all(|version| is_same(&version)) {
        names.insert("");
    }
    names
}

/// The fields that are either specific to a version or shared by all versions.
pub(super) struct VersionFields<'a> {
    pub(super) schema: Field<'a>,
    pub(super) subresources: Field<'a>,
    pub(super) columns: Field<'a>,
    pub(super) fields: Field<'a>,
}

impl<'a> VersionFields<'a> {
    /// Returns the fields that are identical in all versions. Upstream's internal type hoists them to the top of the
    /// spec, which shows in the field paths of errors.
    pub(super) fn shared(spec: &Field<'a>) -> Self {
        let versions: Vec<Field<'a>> = spec.at("versions").items().collect();
        let shared = |part: &str, name: &str| {
            let values: Vec<&'a Value> = versions.iter().map(|item| item.at(part).value).collect();
            let is_same = values.windows(2).all(|pair| pair[0] == pair[1]);
            Field {
                path: spec.at(name).path,
                value: values
                    .first()
                    .copied()
                    .filter(|_| is_same)
                    .unwrap_or(&Value::Null),
            }
        };
        Self {
            schema: shared("schema", "validation"),
            subresources: shared("subresources", "subresources"),
            columns: shared("additionalPrinterColumns", "additionalPrinterColumns"),
            fields: shared("selectableFields", "selectableFields"),
        }
    }

    /// Returns the fields of a version that are not shared.
    pub(super) fn own(version: &Field<'a>, shared: &Self) -> Self {
        let own = |part: &str, shared: &Field<'_>| {
            let at = version.at(part);
            Field {
                value: if shared.is_set() {
                    &Value::Null
                } else {
                    at.value
                },
                path: at.path,
            }
        };
        Self {
            schema: own("schema", &shared.schema),
            subresources: own("subresources", &shared.subresources),
            columns: own("additionalPrinterColumns", &shared.columns),
            fields: own("selectableFields", &shared.fields),
        }
    }
}

/// Validates `selectableFields`. `name` is the name of the version, or empty for the shared fields.
pub(super) fn check_selectable_fields(
    fields: &VersionFields<'_>,
    name: &str,
    options: &ValidationOptions<'_>,
    errs: &mut ErrorList,
) {
    let selectable = &fields.fields;
    if selectable.is_empty() {
        return;
    }
    let document = fields.schema.at("openAPIV3Schema");
    if !document.is_set() {
        let detail = match name {
            "" => "may only be set when validations.schema is included",
            _ => "may only be set when `version.schema.openAPIV3Schema` is not included",
        };
        return errs.invalid_value(selectable, json!(""), detail);
    }
    let may_exceed_limit = options.over_limit_versions.contains(name);
    check_fields(selectable, document.value, may_exceed_limit, errs);
}
